//! Where an archive lies: named objects that appear whole or not at all.

use super::s3::S3Target;
use raftkv_host::private_files;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Ends the name of a file while it is written.
pub(super) const TEMPORARY: &str = ".tmp";
/// As in S3.
const PAGE_NAMES: usize = 1000;

/// An object's name, and its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stored<N> {
    pub name: N,
    pub bytes: u64,
}

pub(super) type VisitPage<'a> = &'a mut dyn FnMut(Vec<Stored<String>>) -> ControlFlow<()>;

#[derive(Debug)]
pub(super) enum PutError {
    /// Removing other objects would help.
    Full(String),
    Other(String),
}

impl From<PutError> for String {
    fn from(error: PutError) -> String {
        let (PutError::Full(why) | PutError::Other(why)) = error;
        why
    }
}

pub(super) trait Target: Send + Sync {
    /// Shows the names that sort after `after`, in their order, a page at a time.
    fn list(&self, after: &str, visit: VisitPage<'_>) -> Result<(), String>;
    fn get(&self, name: &str) -> Result<Vec<u8>, String>;
    /// The object is durable when this returns.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), PutError>;
    /// The object need not exist.
    fn remove(&self, name: &str) -> Result<(), String>;
    /// How many requests are worth making at the same time.
    fn concurrency(&self) -> usize;
    /// `None` if the space has no known end.
    fn free_bytes(&self) -> Option<u64>;
}

fn is_url(place: &Path) -> bool {
    place.to_str().is_some_and(|it| it.starts_with("s3://"))
}

/// `PLACE@CLUSTER` names the part of an archive that one cluster has written.
pub(super) fn split_cluster(place: &Path) -> (&Path, Option<u64>) {
    let split = place.to_str().and_then(|it| it.rsplit_once('@')).filter(|_| !place.exists());
    let parts = split
        .filter(|(_, id)| id.len() == 16)
        .and_then(|(place, id)| Some((Path::new(place), Some(u64::from_str_radix(id, 16).ok()?))));
    parts.unwrap_or((place, None))
}

/// Whether this names a directory or a bucket, and so no backup file.
pub(crate) fn is_place(place: &Path) -> bool {
    is_url(place) || split_cluster(place).0.is_dir()
}

/// Creates a missing directory, but not its parent, which may be a volume that is not mounted.
pub(super) fn create(place: &Path) -> Result<Arc<dyn Target>, String> {
    if split_cluster(place).1.is_some() {
        return Err(format!("{} names a part of an archive: leave out the @", place.display()));
    }
    if !is_url(place) && !place.exists() {
        private_files::create_dir(place)
            .map_err(|error| format!("cannot create {}: {error}", place.display()))?;
    }
    open(place)
}

pub(super) fn open(place: &Path) -> Result<Arc<dyn Target>, String> {
    if is_url(place) {
        return Ok(Arc::new(S3Target::open(&place.to_string_lossy())?));
    }
    if !place.is_dir() {
        return Err(format!("{} is neither a directory nor s3://BUCKET/PREFIX", place.display()));
    }
    Ok(Arc::new(Directory(place.to_owned())))
}

struct Directory(PathBuf);

impl Directory {
    fn list_pages(&self, after: &str, visit: VisitPage<'_>) -> io::Result<()> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            names.extend(entry?.file_name().into_string().ok().filter(|name| **name > *after));
        }
        names.sort_unstable();
        for names in names.chunks(PAGE_NAMES) {
            let mut page = Vec::new();
            for name in names {
                match fs::metadata(self.0.join(name)) {
                    Ok(file) => page.push(Stored { name: name.clone(), bytes: file.len() }),
                    // The archiver has removed it meanwhile.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
            if visit(page).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn write_and_rename(&self, temporary: &Path, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let mut file = private_files::create(temporary)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(temporary, path)?;
        File::open(&self.0)?.sync_all()
    }
}

impl Target for Directory {
    fn list(&self, after: &str, visit: VisitPage<'_>) -> Result<(), String> {
        let listed = self.list_pages(after, visit);
        listed.map_err(|error| format!("cannot list {}: {error}", self.0.display()))
    }

    fn get(&self, name: &str) -> Result<Vec<u8>, String> {
        let path = self.0.join(name);
        fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), PutError> {
        let temporary = self.0.join(format!("{name}{TEMPORARY}"));
        self.write_and_rename(&temporary, &self.0.join(name), bytes).map_err(|error| {
            // The file may not exist.
            let _ = fs::remove_file(&temporary);
            let why = format!("cannot write into {}: {error}", self.0.display());
            match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => PutError::Full(why),
                _ => PutError::Other(why),
            }
        })
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        let path = self.0.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(format!("cannot remove {}: {error}", path.display()))
            }
            _ => Ok(()),
        }
    }

    fn concurrency(&self) -> usize {
        1
    }

    fn free_bytes(&self) -> Option<u64> {
        // Some network file systems tell no size.
        let volume = rustix::fs::statvfs(&self.0).ok().filter(|it| it.f_blocks > 0)?;
        Some(volume.f_bavail.saturating_mul(volume.f_frsize))
    }
}

#[cfg(test)]
pub(super) mod testing {
    use super::*;
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    /// Its listings have pages of two names.
    #[derive(Default)]
    pub struct Memory {
        objects: Mutex<BTreeMap<String, Vec<u8>>>,
        removed: Mutex<Vec<String>>,
    }

    impl Memory {
        pub fn take_removed(&self) -> Vec<String> {
            std::mem::take(&mut self.removed.lock().unwrap())
        }
    }

    impl Target for Memory {
        fn list(&self, after: &str, visit: VisitPage<'_>) -> Result<(), String> {
            let objects = self.objects.lock().unwrap();
            let later = objects.iter().filter(|(name, _)| name.as_str() > after);
            let all: Vec<_> = later
                .map(|(name, it)| Stored { name: name.clone(), bytes: it.len() as u64 })
                .collect();
            let _ = all.chunks(2).try_for_each(|page| visit(page.to_vec()));
            Ok(())
        }

        fn get(&self, name: &str) -> Result<Vec<u8>, String> {
            self.objects.lock().unwrap().get(name).cloned().ok_or(format!("{name} is missing"))
        }

        fn put(&self, name: &str, bytes: &[u8]) -> Result<(), PutError> {
            self.objects.lock().unwrap().insert(name.to_owned(), bytes.to_vec());
            Ok(())
        }

        fn remove(&self, name: &str) -> Result<(), String> {
            self.objects.lock().unwrap().remove(name);
            self.removed.lock().unwrap().push(name.to_owned());
            Ok(())
        }

        fn concurrency(&self) -> usize {
            1
        }

        fn free_bytes(&self) -> Option<u64> {
            None
        }
    }
}
