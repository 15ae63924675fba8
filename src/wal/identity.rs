//! The owner of a data folder. If a folder were mounted at the wrong node, that node would deny votes
//! that it gave. And a node with an empty folder and a known name is a new incarnation, not the node
//! that had the name before.
//!
//! The file `identity` is text, for people to read:
//!
//! ```text
//! raftkv identity 1
//! cluster 00000000000000ff
//! node 2
//! name raft-2
//! incarnation 0123456789abcdef
//! crc32c 89abcdef
//! ```
//!
//! The first line ends in the format version; the checksum is of all lines above it.
//!
//! An owner that leaves its cluster for good empties its folder. Another file says how far it is. The
//! file changes its name, so it is never in two states:
//!
//! - `leave`: an operator wants the node to leave when it is told to stop. A start removes the file.
//! - `leaving`: the node was told to stop, and may have asked for its removal. If it turns out to be
//!   removed, the folder is emptied, even after a crash.
//! - `left`: the removal is certain. The folder counts as empty, and the next start finishes the work.

use super::active::{UNFINISHED_RESERVE, UNFINISHED_SEGMENT, give_name, is_spare};
use super::{Disk, SET_ASIDE, Wal, WalError, marker, segment};
use raftkv_raft::NodeId;

pub(super) const FILE: &str = "identity";
const UNFINISHED_FILE: &str = "identity.tmp";
const TITLE: &str = "raftkv identity ";
const VERSION: u32 = 1;
/// Longest name of a node, in bytes.
pub const MAX_NAME_BYTES: usize = 255;

/// An operator writes it into the data folder of a node that shall leave for good.
pub const LEAVE_FILE: &str = "leave";
const LEAVING_FILE: &str = "leaving";
const LEFT_FILE: &str = "left";
/// The server keeps the hashes of its last `--requirepass` in it.
pub const PASSWORDS_FILE: &str = "passwords";
/// A single node notes a `CONFIG SET requirepass` in it.
pub const TRIED_PASSWORD_FILE: &str = "tried-password";
/// The names of the users that the settings of the last start have declared.
pub const DECLARED_USERS_FILE: &str = "declared-users";
/// That file for a node that has had no `--requirepass` yet, and so takes any as a new one.
pub const NO_EARLIER_PASSWORDS: &str = "raftkv passwords 1\nsetting\nseen\n";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: u64,
    pub node: NodeId,
    /// 1 to 255 bytes, without control characters.
    pub name: String,
    /// Drawn at random when the folder was new: tells a node from one of the same name that lost its
    /// disk.
    pub incarnation: u64,
}

impl Identity {
    /// The identity in the data folder. A folder without a log gets a new one, which is durable when
    /// this returns. Call it before [`super::Wal::open`].
    ///
    /// # Errors
    ///
    /// [`WalError::Foreign`] if the folder is another node's or another cluster's, or holds a log but no
    /// identity; [`WalError::Corrupt`] if the file is damaged; [`WalError::Io`].
    pub fn load_or_create<D: Disk>(
        disk: &mut D,
        cluster_id: u64,
        node: NodeId,
        name: &str,
        incarnation_if_new: u64,
    ) -> Result<Identity, WalError> {
        let wanted =
            Identity { cluster_id, node, name: name.to_owned(), incarnation: incarnation_if_new };
        let names = names_at_start(disk)?;
        if let Some(found) = wanted.load(disk, &names)? {
            return Ok(found);
        }
        wanted.create(disk, names.iter().any(|name| name == UNFINISHED_FILE))?;
        Ok(wanted)
    }

    /// The identity that the data folder holds; `None` if there is no log.
    ///
    /// # Errors
    ///
    /// As [`Identity::load_or_create`].
    pub fn load_existing<D: Disk>(
        disk: &mut D,
        cluster_id: u64,
        node: u64,
        name: &str,
    ) -> Result<Option<Identity>, WalError> {
        let wanted = Identity { cluster_id, node, name: name.to_owned(), incarnation: 0 };
        let names = names_at_start(disk)?;
        wanted.load(disk, &names)
    }

    /// The identity in the folder, if there is a log. Fails if it is that of another node or cluster.
    #[cold]
    fn load<D: Disk>(&self, disk: &mut D, names: &[String]) -> Result<Option<Self>, WalError> {
        if !names.iter().any(|name| name == FILE) {
            if names.iter().any(|name| segment::is_wal_name(name)) {
                let what = "holds a log, but no file that says whose it is";
                return Err(foreign(disk, what.to_owned()));
            }
            return Ok(None);
        }
        let bytes = disk.read(FILE).map_err(|e| WalError::io("read", disk.path(FILE), e))?;
        let found = parse(&bytes, disk)?;
        if (found.cluster_id, found.node, &found.name) != (self.cluster_id, self.node, &self.name) {
            // The id follows from the cluster's name, so it tells a person nothing.
            let cluster = match found.cluster_id == self.cluster_id {
                true => "",
                false => " of a cluster with another name (--cluster)",
            };
            return Err(foreign(disk, format!("belongs to {found}{cluster}, not to {self}")));
        }
        // There is no log: this incarnation never wrote one, or somebody removed it. What it promised is
        // gone, so the node needs a new incarnation. The exception is a log that was removed after the
        // loss was marked: the marker keeps the vote.
        let is_promised = |name: &String| segment::is_wal_name(name) || name == marker::FILE;
        if !names.iter().any(is_promised) {
            return Ok(None);
        }
        // The process that renamed the file may have ended before it synced the folder.
        disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))?;
        Ok(Some(found))
    }

    /// Writes the file under another name first, so that it is there as a whole or not at all.
    fn create<D: Disk>(&self, disk: &mut D, unfinished_exists: bool) -> Result<(), WalError> {
        if self.name.is_empty()
            || self.name.len() > MAX_NAME_BYTES
            || self.name.contains(char::is_control)
        {
            let what = format!(
                "cannot be given to a node called {:?}: a name has 1 to {MAX_NAME_BYTES} bytes \
                 and no control characters",
                self.name
            );
            return Err(foreign(disk, what));
        }
        if unfinished_exists {
            disk.remove(UNFINISHED_FILE)
                .map_err(|e| WalError::io("remove", disk.path(UNFINISHED_FILE), e))?;
        }
        let text = self.encode();
        let path = disk.path(UNFINISHED_FILE);
        let fail = |operation| {
            let path = path.clone();
            move |e| WalError::io(operation, path, e)
        };
        let mut file = disk.create(UNFINISHED_FILE, text.len() as u64).map_err(fail("create"))?;
        disk.write_at(&mut file, 0, text.as_bytes()).map_err(fail("write"))?;
        disk.sync_data(&mut file).map_err(fail("sync"))?;
        disk.rename(UNFINISHED_FILE, FILE).map_err(fail("rename"))?;
        disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))
    }

    fn encode(&self) -> String {
        let Identity { cluster_id, node, name, incarnation } = self;
        let text = format!(
            "{TITLE}{VERSION}\ncluster {cluster_id:016x}\nnode {node}\nname {name}\n\
             incarnation {incarnation:016x}\n"
        );
        let crc = crc32c::crc32c(text.as_bytes());
        format!("{text}crc32c {crc:08x}\n")
    }
}

impl<D: Disk> Wal<D> {
    /// Whether an operator wants this node to leave for good. The answer outlives a crash.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`].
    pub fn accept_leave(&mut self) -> Result<bool, WalError> {
        let is_wanted = list(&self.disk)?.iter().any(|name| name == LEAVE_FILE);
        if is_wanted {
            give_name(&mut self.disk, LEAVE_FILE, LEAVING_FILE)?;
        }
        Ok(is_wanted)
    }

    /// Whether this node has begun to leave, perhaps in an earlier process.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`].
    pub fn is_leaving(&self) -> Result<bool, WalError> {
        Ok(list(&self.disk)?.iter().any(|name| name == LEAVING_FILE))
    }

    /// The node stays after all.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`].
    pub fn stay(&mut self) -> Result<(), WalError> {
        remove(&mut self.disk, LEAVING_FILE)?;
        sync_dir(&mut self.disk)
    }

    /// Empties the folder of a node that was removed. [`Wal::is_leaving`] has to hold. The log accepts
    /// nothing any more.
    ///
    /// # Errors
    ///
    /// [`WalError::Io`]. The next start goes on with it.
    pub fn leave(&mut self) -> Result<(), WalError> {
        self.failed = Some("the node has left its cluster".to_owned());
        self.cancel_jobs();
        give_name(&mut self.disk, LEAVING_FILE, LEFT_FILE)?;
        empty(&mut self.disk)
    }
}

/// What the folder holds, after what an earlier process has left to do.
fn names_at_start<D: Disk>(disk: &mut D) -> Result<Vec<String>, WalError> {
    let names = list(disk)?;
    if names.iter().any(|name| name == LEFT_FILE) {
        empty(disk)?;
    } else if names.iter().any(|name| name == LEAVE_FILE) {
        // Nobody told that process to stop.
        remove(disk, LEAVE_FILE)?;
        sync_dir(disk)?;
    } else {
        return Ok(names);
    }
    list(disk)
}

/// Removes everything that a node writes. The file that demands it goes last.
fn empty<D: Disk>(disk: &mut D) -> Result<(), WalError> {
    let is_ours = |name: &str| {
        let single = [
            FILE,
            UNFINISHED_FILE,
            marker::FILE,
            marker::UNFINISHED_MARKER,
            UNFINISHED_SEGMENT,
            UNFINISHED_RESERVE,
            SET_ASIDE,
            LEAVE_FILE,
            LEAVING_FILE,
            PASSWORDS_FILE,
            super::committed_users::FILE,
            DECLARED_USERS_FILE,
            TRIED_PASSWORD_FILE,
            "passwords.tmp",
            "tried-password.tmp",
            "declared-users.tmp",
        ];
        let series = ["snapshot-", "reserve-"];
        single.contains(&name)
            || super::tail::is_tail(name)
            || segment::is_wal_name(name)
            || is_spare(name)
            || series.iter().any(|start| name.starts_with(start))
    };
    for name in list(disk)?.iter().filter(|name| is_ours(name)) {
        remove(disk, name)?;
    }
    sync_dir(disk)?;
    remove(disk, LEFT_FILE)?;
    sync_dir(disk)
}

fn list<D: Disk>(disk: &D) -> Result<Vec<String>, WalError> {
    disk.list().map_err(|e| WalError::io("list", disk.path(""), e))
}

fn remove<D: Disk>(disk: &mut D, name: &str) -> Result<(), WalError> {
    disk.remove(name).map_err(|e| WalError::io("remove", disk.path(name), e))
}

fn sync_dir<D: Disk>(disk: &mut D) -> Result<(), WalError> {
    disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {} (number {})", self.name, self.node)
    }
}

fn foreign<D: Disk>(disk: &D, what: String) -> WalError {
    WalError::Foreign { folder: disk.path(""), what }
}

/// Only what [`Identity::encode`] makes, byte for byte, is an identity; that covers the checksum too.
fn parse<D: Disk>(bytes: &[u8], disk: &D) -> Result<Identity, WalError> {
    let damaged = |offset, what| WalError::corrupt(disk.path(FILE), offset, what);
    let text = std::str::from_utf8(bytes)
        .map_err(|e| damaged(e.valid_up_to(), "the identity is not text"))?;
    let mut lines = text.lines();
    let mut field = |start: &str| lines.next().and_then(|line| line.strip_prefix(start));
    let version = field(TITLE).and_then(|digits| digits.parse::<u32>().ok());
    match version {
        None => return Err(damaged(0, "it does not begin like an identity")),
        Some(VERSION) => {}
        Some(version) => return Err(WalError::UnknownVersion { file: disk.path(FILE), version }),
    }
    let hex = |digits: &str| u64::from_str_radix(digits, 16).ok();
    let fields = (|| {
        Some(Identity {
            cluster_id: field("cluster ").and_then(hex)?,
            node: field("node ").and_then(|digits| digits.parse().ok())?,
            name: field("name ")?.to_owned(),
            incarnation: field("incarnation ").and_then(hex)?,
        })
    })();
    let Some(identity) = fields else {
        return Err(damaged(0, "a line of the identity is missing or unreadable"));
    };
    let expected = identity.encode();
    if expected.as_bytes() == bytes {
        return Ok(identity);
    }
    let same = expected.bytes().zip(bytes).take_while(|(a, b)| a == *b).count();
    Err(damaged(same, "the identity's checksum is wrong"))
}
