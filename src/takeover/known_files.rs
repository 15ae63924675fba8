//! Tells the files that a node has written or taken over from those that somebody has put in their
//! place. The list is the file `saved-files`, which begins as a copy of the receipt of the takeover.
//!
//! ```text
//! raftkv saved-files 2
//! HASH NAME                    a file of Redis that was taken over
//! HASH NAME <tab> state STATE  a file of the node, and the digest of the data that it has saved
//! state STATE NAME             the digest of the data that were loaded from NAME
//! stamp STAMP                  of the file in the line above
//! list STAMP                   of this list
//! ```
//!
//! A copy of the latest save has the contents of that save, but another stamp (`stamp.rs`). A copy of
//! the whole volume also changes the stamp of the list. Then only contents count, until the next start
//! has noted the new stamps. Version 1 has no stamps, and its readers skip these lines.
//!
//! Version 0.7.0 has written times after the tab, and takes any other text there for a file of its own.
//!
//! A save lists each file before the file gets its name, and forgets the former one afterwards. So the
//! list has whichever of the two a crash leaves.

use super::journal::is_part_of_mark;
use super::stamp::{stamp_at, stamp_of};
use super::{RECEIPT_FILE, Syncs};
use raftkv_host::aio::SyncKind;
use raftkv_host::private_files;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::SystemTime;
use xxhash_rust::xxh3::xxh3_64;

pub const SAVED_FILES: &str = "saved-files";
const NEXT_LIST: &str = "saved-files.tmp";
const TITLE: &str = "raftkv saved-files 2\n";

#[derive(Default)]
pub struct KnownFiles {
    files: Vec<KnownFile>,
    /// The list has been copied since the node wrote it.
    pub is_copy: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct KnownFile {
    hash: u64,
    name: String,
    /// The node has written the file, and Redis has not.
    is_own: bool,
    /// See [`raftkv_kv::RdbStream::digest_of`].
    state: Option<u64>,
    stamp: Option<u64>,
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn parse_hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

impl KnownFile {
    pub fn own(path: &Path, hash: u64, state: Option<u64>, stamp: Option<u64>) -> Self {
        KnownFile { hash, name: name_of(path), is_own: true, state, stamp }
    }

    fn parse(line: &str) -> Option<Self> {
        let (hash, rest) = line.split_once(' ')?;
        let (name, note) = rest.rsplit_once('\t').unwrap_or((rest, ""));
        Some(KnownFile {
            hash: parse_hex(hash)?,
            name: name.to_owned(),
            is_own: !note.is_empty(),
            state: note.strip_prefix("state ").and_then(parse_hex),
            stamp: None,
        })
    }

    fn lines(&self) -> String {
        let KnownFile { hash, name, .. } = self;
        let lines = match (self.is_own, self.state) {
            (false, None) => format!("{hash:016x} {name}\n"),
            (false, Some(state)) => format!("{hash:016x} {name}\nstate {state:016x} {name}\n"),
            (true, None) => format!("{hash:016x} {name}\tsaved\n"),
            (true, Some(state)) => format!("{hash:016x} {name}\tstate {state:016x}\n"),
        };
        lines + &self.stamp.map_or(String::new(), |stamp| format!("stamp {stamp:016x}\n"))
    }
}

fn line_of_list(stamp: u64) -> String {
    format!("list {stamp:016x}\n")
}

impl KnownFiles {
    /// `None`: the node has neither taken over nor saved.
    pub fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        for path in [SAVED_FILES, RECEIPT_FILE].map(|name| data_dir.join(name)) {
            match fs::read_to_string(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                text => return Ok(Some(KnownFiles::parse(&text?, stamp_at(&path)))),
            }
        }
        Ok(None)
    }

    fn parse(text: &str, stamp_of_list: Option<u64>) -> Self {
        let is_unmoved = stamp_of_list.is_some_and(|stamp| text.ends_with(&line_of_list(stamp)));
        let mut files: Vec<KnownFile> = Vec::new();
        for line in text.lines() {
            if let Some((stamp, file)) = line.strip_prefix("stamp ").zip(files.last_mut()) {
                file.stamp = parse_hex(stamp).filter(|_| is_unmoved);
            }
            match line.strip_prefix("state ").and_then(|rest| rest.split_once(' ')) {
                Some((state, name)) => {
                    for file in files.iter_mut().filter(|it| it.name == name && !it.is_own) {
                        file.state = parse_hex(state);
                    }
                }
                None => files.extend(KnownFile::parse(line)),
            }
        }
        KnownFiles { files, is_copy: !is_unmoved && text.contains("\nlist ") }
    }

    /// The last line of a receipt.
    pub fn line_of_loaded(path: &Path, state: u64) -> String {
        format!("state {state:016x} {}\n", name_of(path))
    }

    fn named(&self, path: &Path) -> impl Iterator<Item = &KnownFile> {
        let name = name_of(path);
        self.files.iter().filter(move |file| file.name == name)
    }

    /// Whether the node has left this file. Any other file is a restore.
    pub fn has(&self, path: &Path, hash: u64) -> bool {
        // The node adds the mark to its increment between saves.
        let is_own_increment = |it: &KnownFile| it.is_own && it.name.ends_with(".incr.aof");
        if self.named(path).any(is_own_increment) && is_part_of_mark(hash) {
            return true;
        }
        // See `saving::retire_originals`.
        if hash == xxh3_64(b"") && path.extension().is_some_and(|it| it == "manifest") {
            return true;
        }
        let stamp = stamp_at(path);
        self.named(path).any(|it| it.hash == hash && (it.stamp.is_none() || it.stamp == stamp))
    }

    /// Whether the node has taken this file over, and nobody has touched it since. Reads no contents.
    pub(super) fn is_original(&self, path: &Path) -> bool {
        let stamp = stamp_at(path);
        stamp.is_some() && self.named(path).any(|it| !it.is_own && it.stamp == stamp)
    }

    /// The digest of the data in a file with these contents, which may be a copy.
    pub fn state_in(&self, path: &Path, hash: u64) -> Option<u64> {
        self.named(path).find(|file| file.hash == hash)?.state
    }

    /// Whether the node has left a file with these contents.
    pub fn has_contents(&self, path: &Path, hash: u64) -> bool {
        self.named(path).any(|file| file.hash == hash)
    }

    /// Takes these files, which have the given hashes, for the listed ones with those contents. Blocks
    /// until that is durable, so it is only for a node that does not serve yet.
    pub fn stamp(&mut self, found: &[(PathBuf, u64)], data_dir: &Path) -> io::Result<()> {
        let before = self.files.clone();
        for (path, hash) in found {
            let is_it = |file: &&mut KnownFile| file.name == name_of(path) && file.hash == *hash;
            self.files.iter_mut().filter(is_it).for_each(|file| file.stamp = stamp_at(path));
        }
        if self.files == before && !self.is_copy {
            return Ok(());
        }
        // Whoever has brought the files may not have synced them, and a power cut would then make them
        // look replaced. A read-only mount may refuse this.
        for path in found.iter().flat_map(|(path, _)| path.ancestors().take(3)) {
            let _ = File::open(path).and_then(|file| file.sync_all());
        }
        let mut syncs = Syncs::default();
        self.write_next(&[], data_dir, &mut syncs)?;
        syncs.finish()?;
        KnownFiles::name_next(data_dir, &mut syncs)?;
        syncs.finish()
    }

    /// The digest of the data that Redis would load from this file or manifest. After a crash during a
    /// save, the list has two files of that name, and the digest is unknown.
    pub fn state_of(&self, path: &Path) -> Option<u64> {
        let mut named = self.named(path);
        named.next().filter(|_| named.next().is_none())?.state
    }

    /// Whether a save has replaced the file that had this name at first.
    pub(super) fn is_replaced(&self, path: &Path) -> bool {
        self.named(path).next().is_some_and(|file| file.is_own)
    }

    /// Forgets the other files with the same name.
    pub(super) fn replace(&mut self, new: &KnownFile) {
        self.files.retain(|file| file.name != new.name);
        self.files.push(new.clone());
    }

    /// Writes the list and some further files under a temporary name. [`KnownFiles::name_next`] follows
    /// once `syncs` are complete.
    pub(super) fn write_next(
        &self,
        further: &[KnownFile],
        data_dir: &Path,
        syncs: &mut Syncs,
    ) -> io::Result<()> {
        let mut text = TITLE.to_owned();
        text.extend(self.files.iter().chain(further).map(KnownFile::lines));
        let mut file = private_files::create(&data_dir.join(NEXT_LIST))?;
        let now = SystemTime::now();
        // The list holds its own stamp, so writing must not change its time. Where times cannot be set,
        // the list counts as moved.
        let _ = file.set_modified(now);
        text += &line_of_list(stamp_of(&file)?);
        file.write_all(text.as_bytes())?;
        let _ = file.set_modified(now);
        syncs.add(&Rc::new(file), SyncKind::All);
        Ok(())
    }

    /// The new list is durable once `syncs` are complete.
    pub fn name_next(data_dir: &Path, syncs: &mut Syncs) -> io::Result<()> {
        fs::rename(data_dir.join(NEXT_LIST), data_dir.join(SAVED_FILES))?;
        syncs.add_directory(data_dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_0_7_0_is_read_without_its_times() {
        let known = KnownFiles::parse(
            "raftkv saved-files 1\n000000000000000a old log.aof\n000000000000000b dump.rdb\t17 16\n",
            None,
        );
        let [log, dump] = ["/data/old log.aof", "/data/dump.rdb"].map(Path::new);
        assert!(known.has(log, 10) && !known.is_replaced(log));
        assert!(known.has(dump, 11) && known.is_replaced(dump) && !known.has(dump, 10));
        assert_eq!(known.state_of(dump), None);
        let written: String = known.files.iter().map(KnownFile::lines).collect();
        assert_eq!(KnownFiles::parse(&written, None).files, known.files);
    }

    #[test]
    fn the_stamps_of_version_2_count_only_in_the_list_that_has_noted_them() {
        let text = "raftkv saved-files 2\n000000000000000a dump.rdb\nstate 0000000000000007 dump.rdb\n\
                    stamp 0000000000000008\nlist 0000000000000009\n";
        let (known, dump) = (KnownFiles::parse(text, Some(9)), Path::new("/none/dump.rdb"));
        assert!(!known.has(dump, 10) && known.state_in(dump, 10) == Some(7));
        assert_eq!([TITLE, &known.files[0].lines(), &line_of_list(9)].concat(), text);
        assert!(KnownFiles::parse(text, Some(1)).has(dump, 10));
    }

    #[test]
    fn the_state_of_a_file_is_unknown_while_a_save_replaces_it() {
        let dump = Path::new("dump.rdb");
        let receipt = format!("0a dump.rdb\n{}", KnownFiles::line_of_loaded(dump, 7));
        assert_eq!(KnownFiles::parse(&receipt, None).state_of(dump), Some(7));
        let new = KnownFile::own(dump, 11, Some(8), None);
        let mut known = KnownFiles::parse(&(receipt + &new.lines()), None);
        assert!(known.has(dump, 10) && known.has(dump, 11) && known.state_of(dump).is_none());
        known.replace(&new);
        assert_eq!((known.has(dump, 10), known.state_of(dump)), (false, Some(8)));
    }
}
