//! Configuration files in the format of `redis.conf`. A line is one of Redis's settings, or one of our
//! flags without its dashes.

use super::flags::Raw;
use super::typed::{self, Directive};
use super::{node_flags, split_name};
use raftkv_host::text_file::plain_text;
use raftkv_kv::glob;
use raftkv_protocol::redis::resp::split_line;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const STANDARD_INPUT: &str = "-";
/// Ends a file that includes itself.
const INCLUDE_DEPTH_MAX: usize = 8;
/// An ACL file with the most users and the longest rules fits.
const CONFIG_FILE_BYTES_MAX: u64 = 8 << 20;

/// Whether a word of the command line is a file rather than the node's name. `is_expected`: the word
/// stands where redis-server takes a file.
pub fn is_meant(word: &str, is_expected: bool) -> bool {
    if split_name(word).is_ok() {
        return word.contains('/') && Path::new(word).is_file();
    }
    let is_command = matches!(word, "help" | "version");
    (is_expected && !is_command)
        || word == STANDARD_INPUT
        || word.contains('/')
        || word.ends_with(".conf")
}

/// Applies a file that the command line names. `is_certain`: the word can mean nothing else.
pub fn load(raw: &mut Raw, word: &str, is_certain: bool) -> Result<(), String> {
    if word != STANDARD_INPUT {
        return apply_file(raw, Path::new(word), is_certain || word.ends_with(".conf"));
    }
    let text = read_text(&mut io::stdin()).map_err(|error| format!("standard input: {error}"))?;
    raw.redis.standard_input.extend_from_slice(&text);
    apply_text(raw, "standard input", &text)
}

/// The file's name may have wildcards, which need not match anything.
pub fn include(raw: &mut Raw, pattern: &str) -> Result<(), String> {
    if raw.redis.include_depth == INCLUDE_DEPTH_MAX {
        return Err("the files include each other".to_owned());
    }
    raw.redis.include_depth += 1;
    let has_wildcard = |text: &str| text.contains(['*', '?', '[']);
    let (directory, name) = pattern.split_at(pattern.rfind('/').map_or(0, |slash| slash + 1));
    let paths = if has_wildcard(name) && !has_wildcard(directory) {
        files_in(&raw.redis.directory().join(directory), name)?
    } else {
        vec![raw.redis.dir.join(pattern)]
    };
    for path in paths {
        apply_file(raw, &path, true)?;
    }
    raw.redis.include_depth -= 1;
    Ok(())
}

/// In the order of their names, and without hidden ones.
pub fn files_in(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, String> {
    let failed = |error| format!("{}: {error}", directory.display());
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(failed)?,
    };
    let mut names = BTreeSet::new();
    for entry in entries {
        let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
        if !name.starts_with('.') && glob::matches(pattern.as_bytes(), name.as_bytes()) {
            names.insert(name);
        }
    }
    Ok(names.iter().map(|name| directory.join(name)).filter(|path| !path.is_dir()).collect())
}

pub fn read(path: &Path) -> Result<Vec<u8>, String> {
    let text = File::open(path).and_then(|mut file| read_text(&mut file));
    text.map_err(|error| format!("cannot read {}: {error}", path.display()))
}

fn read_text(source: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(CONFIG_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64
        > CONFIG_FILE_BYTES_MAX
    {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(plain_text(&bytes))
}

/// Docker mounts a directory in the place of a missing file, and Redis reads that as an empty file.
fn apply_file(raw: &mut Raw, path: &Path, may_be_directory: bool) -> Result<(), String> {
    let source = path.to_string_lossy();
    if may_be_directory && path.is_dir() {
        raw.redis.warnings.push(format!("{source} is a directory, and counts as an empty file"));
        return Ok(());
    }
    apply_text(raw, &source, &read(path)?)
}

fn apply_text(raw: &mut Raw, source: &str, text: &[u8]) -> Result<(), String> {
    let flags = node_flags();
    for_each_line(source, text, &mut |line| typed::apply(raw, &flags, &parse_line(line)?, ""))
}

/// The lines with their numbers, without comments and empty ones.
pub fn lines(text: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let all = (1..).zip(text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii));
    all.filter(|(_, line)| !line.is_empty() && !line.starts_with(b"#"))
}

/// Adds the place to an error.
pub fn for_each_line(
    source: &str,
    text: &[u8],
    take: &mut dyn FnMut(&[u8]) -> Result<(), String>,
) -> Result<(), String> {
    for (number, line) in lines(text) {
        take(line).map_err(|why| format!("{source}, line {number}: {why}"))?;
    }
    Ok(())
}

pub fn parse_line(line: &[u8]) -> Result<Directive, String> {
    let mut values = Vec::new();
    for word in split_line(line).ok_or("unbalanced quotes")? {
        values.push(String::from_utf8(word).map_err(|_| "a value is not UTF-8 text")?);
    }
    if values.is_empty() {
        return Err("the name of a setting is missing".to_owned());
    }
    Ok(Directive { name: values.remove(0).to_ascii_lowercase(), values })
}
