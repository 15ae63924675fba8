//! Files that the log no longer needs, and that a full disk has refused to remove. On btrfs and ZFS,
//! even a removal needs space. Until it succeeds, a start finds what a crash before it would leave.

use super::Disk;
use super::error::is_full;
use std::io::{self, ErrorKind};

#[derive(Default)]
pub(super) struct Discarded {
    /// Oldest first.
    names: Vec<String>,
}

impl Discarded {
    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Removes a file now, or else with [`Discarded::retry`].
    pub fn add<D: Disk>(&mut self, disk: &mut D, name: &str) -> io::Result<()> {
        self.names.retain(|it| it != name);
        match disk.remove(name) {
            Err(error) if is_full(&error) => {
                self.names.push(name.to_owned());
                Ok(())
            }
            removed => removed,
        }
    }

    /// Call this before another file gets the name, or a later retry would remove that file.
    pub fn vacate<D: Disk>(&mut self, disk: &mut D, name: &str) -> io::Result<()> {
        let Some(at) = self.names.iter().position(|it| it == name) else { return Ok(()) };
        match disk.remove(name) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => self.names.remove(at),
        };
        Ok(())
    }

    /// Returns whether a file is gone.
    pub fn retry<D: Disk>(&mut self, disk: &mut D) -> io::Result<bool> {
        let before = self.names.len();
        for name in self.names.clone() {
            match self.vacate(disk, &name) {
                Err(error) if is_full(&error) => {}
                removed => removed?,
            }
        }
        Ok(self.names.len() < before)
    }
}
