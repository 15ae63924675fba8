//! Where an archive lies: named objects that appear whole or not at all.

use super::super::backup::write_whole;
use super::in_words;
use super::s3::S3Target;
use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::PermissionsExt;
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

/// Creates a missing directory, but not its parent, which may be a volume that is not mounted.
pub(super) fn create(place: &Path) -> Result<Box<dyn Target>, String> {
    if !is_url(place) && !place.exists() {
        fs::create_dir(place)
            .map_err(|error| format!("cannot create {}: {error}", place.display()))?;
    }
    open(place)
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
        let written = write_whole(&path, "it is not archived", |mut file, _| {
            // It may have the hashes of passwords. Some file systems have no permissions.
            let _ = file.set_permissions(fs::Permissions::from_mode(0o640));
            Ok(file.write_all(bytes)?)
        });
        written.map_err(in_words)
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
