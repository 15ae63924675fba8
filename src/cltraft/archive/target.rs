//! Where an archive lies: named objects that appear whole or not at all.

use super::super::backup::write_whole;
use super::in_words;
use super::s3::S3Target;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

pub(super) trait Target: Send {
    fn list(&mut self) -> Result<Vec<String>, String>;
    fn get(&mut self, name: &str) -> Result<Vec<u8>, String>;
    /// The object is durable when this returns.
    fn put(&mut self, name: &str, bytes: &[u8]) -> Result<(), String>;
    /// The object need not exist.
    fn remove(&mut self, name: &str) -> Result<(), String>;
}

pub(in crate::cltraft) fn is_url(place: &Path) -> bool {
    place.to_str().is_some_and(|it| it.starts_with("s3://"))
}

pub(super) fn open(place: &Path) -> Result<Box<dyn Target>, String> {
    if is_url(place) {
        return Ok(Box::new(S3Target::open(&place.to_string_lossy())?));
    }
    if !place.is_dir() {
        return Err(format!("{} is neither a directory nor s3://BUCKET/PREFIX", place.display()));
    }
    Ok(Box::new(Directory(place.to_owned())))
}

struct Directory(PathBuf);

impl Target for Directory {
    fn list(&mut self) -> Result<Vec<String>, String> {
        let names = fs::read_dir(&self.0).and_then(|entries| {
            entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        });
        names.map_err(|error| format!("cannot list {}: {error}", self.0.display()))
    }

    fn get(&mut self, name: &str) -> Result<Vec<u8>, String> {
        let path = self.0.join(name);
        fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }

    fn put(&mut self, name: &str, bytes: &[u8]) -> Result<(), String> {
        let path = self.0.join(name);
        write_whole(&path, "it is not archived", |mut file, _| Ok(file.write_all(bytes)?))
            .map_err(in_words)
    }

    fn remove(&mut self, name: &str) -> Result<(), String> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {error}", path.display()))
            }
            _ => Ok(()),
        }
    }
}
