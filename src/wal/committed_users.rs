//! The file that says up to which entry the changes of users are committed. The log does not tell, and a
//! node that starts without a majority has to know whom it may admit.
//!
//! ```text
//! raftkv committed users 1
//! CLUSTER_ID INDEX TERM        each with 16 hexadecimal digits
//! ```
//!
//! The file fits into a sector, and is overwritten without a sync. Any content that it has ever had
//! stays true, so a lost write only makes a starting node admit fewer users.

use super::{Disk, Wal, WalError};
use raftkv_raft::Position;
use std::io;

pub const FILE: &str = "committed-users";
const TITLE: &str = "raftkv committed users 1";

fn encode(cluster_id: u64, Position { index, term }: Position) -> String {
    format!("{TITLE}\n{cluster_id:016x} {index:016x} {term:016x}\n")
}

fn decode(bytes: &[u8], cluster_id: u64) -> Option<Position> {
    let numbers = str::from_utf8(bytes).ok()?.strip_prefix(TITLE)?.split_whitespace();
    let mut numbers = numbers.skip(1).map(|word| u64::from_str_radix(word, 16).ok());
    let position = Position { index: numbers.next()??, term: numbers.next()?? };
    (encode(cluster_id, position).as_bytes() == bytes).then_some(position)
}

/// The entry that the file names, for whichever cluster.
pub(super) fn entry_in(disk: &impl Disk) -> Option<Position> {
    let bytes = disk.read(FILE).ok()?;
    let cluster_id = str::from_utf8(&bytes).ok()?.strip_prefix(TITLE)?.split_whitespace().next()?;
    decode(&bytes, u64::from_str_radix(cluster_id, 16).ok()?)
}

impl<D: Disk> Wal<D> {
    /// `None`: the file is missing, damaged, or of another cluster.
    pub fn committed_users(&self, cluster_id: u64) -> Option<Position> {
        decode(&self.disk.read(FILE).ok()?, cluster_id)
    }

    /// Any error but a full disk is final.
    pub fn note_committed_users(
        &mut self,
        cluster_id: u64,
        entry: Position,
    ) -> Result<(), WalError> {
        self.check_running()?;
        let written = self.write_committed_users(&encode(cluster_id, entry));
        match written.map_err(|e| WalError::io("write", self.disk.path(FILE), e)) {
            Err(error) if error.is_full() => Err(error),
            written => self.or_stop(written),
        }
    }

    fn write_committed_users(&mut self, text: &str) -> io::Result<()> {
        let mut file = match self.disk.list()?.iter().any(|name| name == FILE) {
            true => self.disk.open(FILE, text.len() as u64)?,
            false => self.disk.create(FILE, text.len() as u64)?,
        };
        self.disk.write_at(&mut file, 0, text.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_is_read_only_whole_and_for_its_cluster() {
        let file =
            b"raftkv committed users 1\n00000000000000ab 0000000000000011 0000000000000002\n";
        assert_eq!(decode(file, 0xab), Some(Position { index: 17, term: 2 }));
        assert_eq!(decode(file, 0xac), None);
        assert!((0..file.len()).all(|end| decode(&file[..end], 0xab).is_none()));
    }
}
