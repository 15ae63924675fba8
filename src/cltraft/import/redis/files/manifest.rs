//! Finds the files that belong to a path.
//!
//! Since Redis 7.0, the append-only file is a directory. Its manifest lists a base and the increments
//! that follow it, and no single file has all keys:
//!
//! ```text
//! file appendonly.aof.2.base.rdb seq 2 type b
//! file appendonly.aof.2.incr.aof seq 2 type i
//! ```

use super::input::InputFile;
use crate::command_line::backups::FileName;
use crate::complain;
use raftkv_host::text_file::plain_string;
use raftkv_protocol::redis::resp::split_line;
use std::ffi::OsString;
use std::fs;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

pub(super) enum Located {
    File(PathBuf),
    Manifest(Manifest),
}

pub(super) struct Manifest {
    pub path: PathBuf,
    /// The base, if there is one, and then the increments in their order.
    pub parts: Vec<PathBuf>,
}

/// A further `.gz` does not count.
pub(super) fn has_ending(path: &Path, ending: &str) -> bool {
    path.to_string_lossy().trim_end_matches(".gz").ends_with(ending)
}

/// Whether Redis gives such a name to one part of an append-only directory.
pub(super) fn is_named_as_part(path: &Path) -> bool {
    [".base.rdb", ".base.aof", ".incr.aof"].iter().any(|ending| has_ending(path, ending))
}

/// Leaves out hidden files, and those that Redis has not finished.
fn entries(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let is_wanted = |entry: &fs::DirEntry| {
        let name = entry.file_name().into_vec();
        !name.starts_with(b"temp-") && !name.starts_with(b".") && has_ending(&entry.path(), ending)
    };
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<_> = all.filter(is_wanted).map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// The manifests in a directory or right below it, or else the append-only files of Redis 6.
fn append_only_files(directory: &Path) -> Vec<PathBuf> {
    let mut found = entries(directory, ".manifest");
    if found.is_empty() {
        found.extend(entries(directory, "").iter().flat_map(|it| entries(it, ".manifest")));
    }
    if found.is_empty() { entries(directory, ".aof") } else { found }
}

/// The files that a manifest names.
pub(in crate::import) fn listed_parts(manifest: &Path) -> Result<Vec<PathBuf>, String> {
    Manifest::read(manifest).map(|it| it.parts)
}

pub(super) fn locate(path: &Path) -> Result<Located, String> {
    if path.is_dir() {
        return locate_file(&choose_in(path)?);
    }
    locate_file(path)
}

fn locate_file(path: &Path) -> Result<Located, String> {
    if has_ending(path, ".manifest") {
        return Manifest::read(path).map(Located::Manifest);
    }
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let directory = real.parent().unwrap_or(&real);
    for manifest in entries(directory, ".manifest") {
        match Manifest::read(&manifest) {
            Ok(manifest) if manifest.parts.contains(&real) => {
                return Ok(Located::Manifest(manifest));
            }
            Err(why) if is_named_as_part(&real) || has_ending(&real, ".aof") => return Err(why),
            _ => {}
        }
    }
    let beside = ["appendonlydir", "appendonly.aof"].map(|name| directory.join(name));
    if let Some(other) = beside.iter().find(|other| other.exists() && **other != real) {
        warn_of(other);
    }
    Ok(Located::File(path.to_owned()))
}

/// Only Redis's settings tell which of the two files it has kept up to date.
fn warn_of(other: &Path) {
    complain(&format!(
        "warning: {} is not read. The newest data are in the append-only file if Redis ran with \
         appendonly yes, and otherwise in the RDB file",
        other.display()
    ));
}

/// Does not choose between an append-only file and an RDB file, because either may be outdated.
fn choose_in(directory: &Path) -> Result<PathBuf, String> {
    let name = directory.display();
    fs::read_dir(directory).map_err(|error| format!("cannot open {name}: {error}"))?;
    let (mut found, snapshots) = (append_only_files(directory), entries(directory, ".rdb"));
    if found.iter().any(|path| is_named_as_part(path)) {
        return Err(format!("{name} lacks the manifest that lists its files: copy that too"));
    } else if found.is_empty() && directory.join("appendonlydir").is_dir() {
        return choose_in(&directory.join("appendonlydir"));
    } else if found.is_empty() {
        found = snapshots;
    } else if let Some(snapshot) = snapshots.iter().find(|path| !is_named_as_part(path)) {
        return Err(format!(
            "{name} has two copies: name {} if Redis ran with appendonly yes, and otherwise {}",
            found[0].display(),
            snapshot.display()
        ));
    }
    match &found[..] {
        [] => Err(format!("{name} has no append-only file and no RDB file")),
        [only] => Ok(only.clone()),
        [first, second, ..] => {
            Err(format!("{name} has {} and {}: name one", first.display(), second.display()))
        }
    }
}

impl Manifest {
    fn read(path: &Path) -> Result<Self, String> {
        let InputFile { name, mut bytes, .. } = InputFile::open(&FileName::Path(path.to_owned()))?;
        let mut text = Vec::new();
        bytes.read_to_end(&mut text).map_err(|error| format!("cannot read {name}: {error}"))?;
        let names = listed_names(&plain_string(&text))
            .map_err(|why| format!("{name} is damaged: {why}"))?;
        let beside = |name: OsString| {
            let plain = path.with_file_name(name);
            let packed = plain.with_added_extension("gz");
            if !plain.exists() && packed.exists() { packed } else { plain }
        };
        Ok(Manifest { path: path.to_owned(), parts: names.into_iter().map(beside).collect() })
    }

    /// An increment with writes that is newer than all listed ones. The manifest is then cut short, or
    /// was copied earlier than the other files.
    pub fn unlisted_increment(&self) -> Option<PathBuf> {
        let own_name = self.path.file_name()?.to_str()?;
        let prefix = own_name.trim_end_matches(".gz").strip_suffix("manifest")?;
        let sequence = |path: &PathBuf| {
            let rest = path.file_name()?.to_str()?.strip_prefix(prefix)?;
            rest.split_once(".incr.aof")?.0.parse::<u64>().ok()
        };
        let newest = self.parts.iter().filter_map(sequence).max();
        let has_writes = |path: &PathBuf| path.metadata().is_ok_and(|it| it.len() > 0);
        let increments = entries(&self.path.with_file_name("."), ".incr.aof");
        increments.into_iter().find(|path| sequence(path) > newest && has_writes(path))
    }
}

fn listed_names(text: &str) -> Result<Vec<OsString>, String> {
    let (mut base, mut increments, mut newest) = (None, Vec::new(), 0);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let wrong = || format!("line {number} makes no sense");
        let words = split_line(line.as_bytes()).ok_or_else(wrong)?;
        let field = |name: &[u8]| {
            let pair = words.as_chunks().0.iter().find(|[key, _]| key.eq_ignore_ascii_case(name));
            pair.map(|[_, value]| &value[..]).ok_or_else(wrong)
        };
        let sequence: u64 = String::from_utf8_lossy(field(b"seq")?).parse().map_err(|_| wrong())?;
        let name = Some(field(b"file")?).filter(|name| !name.contains(&b'/')).ok_or_else(wrong)?;
        let name = OsString::from_vec(name.to_vec());
        match field(b"type")? {
            b"b" if base.is_none() => base = Some(name),
            b"i" if sequence > newest => {
                newest = sequence;
                increments.push(name);
            }
            // A rewrite has replaced the files of the history.
            b"h" => {}
            _ => return Err(wrong()),
        }
    }
    let names: Vec<_> = base.into_iter().chain(increments).collect();
    if names.is_empty() { Err("it lists no file".to_owned()) } else { Ok(names) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_base_comes_first_and_the_history_is_left_out() {
        let text = "# note\r\nfile a seq 3 type i startoffset 9\r\nfile old seq 1 type h\n\
            seq 2 type b file \"my \\xc3\\xa4\"\n\nfile b seq 4 type i";
        assert_eq!(listed_names(text).unwrap(), ["my ä", "a", "b"]);
    }

    #[test]
    fn a_manifest_that_redis_refuses_is_refused() {
        for text in [
            "",
            "file a seq 1 type",
            "file ../a seq 1 type b",
            "file a seq 1 type b\nfile b seq 2 type b",
            "file a seq 2 type i\nfile b seq 2 type i",
        ] {
            assert!(listed_names(text).is_err(), "{text}");
        }
    }
}
