//! Converts a snapshot to an older version of the format, a piece at a time, for the `cltraft backup` of
//! an older release. That program loads what it fetches, and refuses a version that it does not know.
//!
//! The result has the same keys, values and expiry times. Version 4 also has users, leases and the
//! versions of keys. It has no sessions, because their outcomes may be of newer kinds. A revision offset
//! becomes part of the applied index. A state whose users, leases or functions would be lost is not
//! converted.
//! For a reader of version 5 only the head changes, because it knows no feature level above 6.
//! For a program of feature level 7 to 12 only the level of the members changes.
//!
//! From level 9 on, the reader may be `cltraft archive`. A restore applies the log to its snapshot,
//! which therefore keeps the real level and the state of an import.

use super::{
    Figures, HEAD_BYTES_MAX, Head, Incomplete, VERSION, VERSION_OF_KEYS, VERSION_OF_LOADS,
    VERSION_OF_USERS, next_field, read_head,
};
use crate::kv::entry::level::members_count_versions;
use crate::kv::following::FollowState;
use crate::kv::{
    COLLECTIONS_LEVEL, FeatureLevel, LARGE_LEVEL, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, LEVEL_12,
    LEVEL_13, Sessions, USERS_LEVEL,
};
use crate::raft::payload::{hide_level_above, put_membership};
use crate::raft::{Index, Membership};
use crate::util::codec::{Reader, put_sized};

/// A head begins with its version and four numbers.
const BEFORE_MEMBERS_BYTES: usize = 1 + 4 * 8;
/// The bytes of an item besides its key and value: two lengths, its last change and its lifetime.
const ITEM_BYTES: u64 = 4 + 8 + 8 + 4;
/// The revision that created an item, and its version.
const VERSION_BYTES: usize = 16;

#[derive(Debug)]
pub(crate) struct Downgrade {
    /// The version of the protocol that the reader speaks.
    protocol: FeatureLevel,
    /// The newest version that the reader knows.
    version: u8,
    /// The length of the snapshot that is converted.
    source_bytes: u64,
    unread: Vec<u8>,
    outline: Option<Outline>,
    /// Whether the items lose their versions.
    strips_versions: bool,
    /// Bytes of the present field that are still to be copied, and then to be skipped.
    copy: u64,
    skip: usize,
    is_at_key: bool,
    /// Bytes that the result still lacks. Whatever follows the last key is left out.
    missing: u64,
}

/// The applied index and the length of the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Outline {
    pub index: Index,
    pub bytes: u64,
}

/// A head and its `bytes` without the state of an import, a setback of the time, an exchange of
/// databases and the mark of an exclusive load, which no restore needs.
fn without_unneeded(mut head: Head, bytes: &[u8]) -> (Head, Vec<u8>) {
    let loads = &mut head.figures.loads;
    loads.is_exclusive = false;
    let dropped_bytes = loads.import.take().map_or(0, |_| FollowState::ENCODED_BYTES)
        + loads.setback.take().map_or(0, |_| super::Setback::ENCODED_BYTES)
        + loads.exchanged_at.take().map_or(0, |_| size_of::<u64>());
    let mut shorter = Vec::new();
    head.figures.put(&mut shorter, &head.membership, &head.sessions, &head.users, &head.leases);
    let rest = bytes.get(shorter.len() + dropped_bytes..);
    shorter.extend_from_slice(rest.unwrap_or_default());
    (head, shorter)
}

impl Downgrade {
    /// Whether a program that speaks this version of the protocol may need it.
    pub fn is_needed(protocol: FeatureLevel) -> bool {
        protocol < LEVEL_13
    }

    pub fn new(protocol: FeatureLevel, source_bytes: u64) -> Self {
        Downgrade {
            protocol,
            version: match protocol {
                COLLECTIONS_LEVEL.. => VERSION,
                LARGE_LEVEL.. => VERSION_OF_LOADS,
                USERS_LEVEL.. => VERSION_OF_USERS,
                _ => VERSION_OF_KEYS,
            },
            source_bytes,
            unread: Vec::new(),
            outline: None,
            strips_versions: false,
            copy: 0,
            skip: 0,
            is_at_key: true,
            missing: 0,
        }
    }

    /// Known once the head was fed.
    pub fn outline(&self) -> Option<Outline> {
        self.outline
    }

    /// The memory that it holds, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.unread.capacity()
    }

    /// Converts the next piece. The error says what the state has that the older version lacks.
    pub fn feed(&mut self, piece: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(piece);
        let mut rest = &unread[..];
        if self.outline.is_none() {
            let mut reader = Reader::new(rest);
            match read_head(&mut reader).and_then(|head| self.skip_deliveries(head, &mut reader)) {
                Ok(head) if self.protocol < LEVEL_12 && !head.definitions.is_empty() => {
                    return Err("search indexes");
                }
                Ok(head) if self.protocol < LEVEL_11 && head.users.have_database_rules() => {
                    return Err("users with rules for databases");
                }
                Ok(head) => {
                    let (bytes, after) = rest.split_at(rest.len() - reader.rest().len());
                    let loads = &head.figures.loads;
                    let has_level_10 = loads.setback.is_some()
                        || loads.exchanged_at.is_some()
                        || loads.is_exclusive;
                    if self.protocol < LEVEL_9 && loads.import.is_some()
                        || self.protocol < LEVEL_10 && has_level_10
                    {
                        let (head, shorter) = without_unneeded(head, bytes);
                        self.source_bytes =
                            self.source_bytes.saturating_sub((bytes.len() - shorter.len()) as u64);
                        self.convert_head(head, &shorter, out)?;
                    } else {
                        self.convert_head(head, bytes, out)?;
                    }
                    rest = after;
                }
                Err(Incomplete::NeedMore) if rest.len() < HEAD_BYTES_MAX => {
                    self.unread = unread;
                    return Ok(());
                }
                Err(_) => return Err("a snapshot that cannot be read"),
            }
        }
        self.unread = self.convert_items(rest, out).to_vec();
        Ok(())
    }

    /// A program below level 8 knows no holds. For it, the pops of waiting clients are simply done.
    fn skip_deliveries(&self, mut head: Head, reader: &mut Reader<'_>) -> Result<Head, Incomplete> {
        while self.protocol < LEVEL_8 && head.missing_holds > 0 && !head.queues.is_protecting() {
            let field = next_field(reader.rest()).map_err(Incomplete::Malformed)?;
            let (hold, after) = field.ok_or(Incomplete::NeedMore)?;
            head.queues.load_hold(hold).map_err(Incomplete::Malformed)?;
            head.queues.drop_deliveries(self.protocol);
            head.missing_holds -= 1;
            *reader = Reader::new(after);
        }
        Ok(head)
    }

    fn convert_head(
        &mut self,
        head: Head,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<(), &'static str> {
        if self.protocol >= LEVEL_8 {
            self.lower_level(&head, bytes, out);
            return Ok(());
        }
        if !head.functions.is_empty() {
            return Err("functions");
        }
        if head.users.have_selectors() {
            return Err("users with selectors");
        }
        if !head.queues.is_empty() || head.missing_holds > 0 {
            return Err("protected queues");
        }
        let source_item_bytes = self.source_bytes.saturating_sub(bytes.len() as u64);
        let (before, figures) = (out.len(), head.figures);
        if figures.version <= self.version {
            if self.version == VERSION {
                let level = head.membership.level.min(COLLECTIONS_LEVEL);
                let membership = Membership { level, ..Membership::clone(&head.membership) };
                Head { membership: membership.into(), ..head }.put(out);
            } else if figures.version == VERSION_OF_LOADS {
                let level = head.membership.level.min(LARGE_LEVEL);
                let membership = Membership { level, ..Membership::clone(&head.membership) };
                figures.put(out, &membership, &Sessions::default(), &head.users, &head.leases);
            } else {
                out.extend_from_slice(bytes);
            }
            self.missing = source_item_bytes;
            let bytes = (out.len() - before) as u64 + self.missing;
            self.outline = Some(Outline { index: figures.applied, bytes });
            return Ok(());
        }
        let has_only_keys = self.version == VERSION_OF_KEYS;
        if !head.databases.is_empty() {
            return Err("collections, or keys outside database 0");
        } else if figures.loads.is_incomplete() {
            return Err("an incomplete restore or import");
        } else if head.leases.has_negative_ids() {
            return Err("leases with negative ids");
        } else if has_only_keys && !head.leases.is_empty() {
            return Err("leases");
        } else if has_only_keys && !head.users.are_initial() {
            return Err("users");
        }
        let has_versions = members_count_versions(&head.membership);
        let version_bytes = if has_versions { figures.keys * VERSION_BYTES as u64 } else { 0 };
        let item_bytes = match figures.version {
            VERSION_OF_LOADS => {
                figures.key_and_value_bytes + figures.keys * ITEM_BYTES + version_bytes
            }
            _ => source_item_bytes,
        };
        self.strips_versions = has_versions && has_only_keys;
        let stripped_bytes = if self.strips_versions { version_bytes } else { 0 };
        self.missing = item_bytes.saturating_sub(stripped_bytes);
        let level = if has_only_keys { 0 } else { head.membership.level.min(USERS_LEVEL) };
        let membership = Membership { level, ..Membership::clone(&head.membership) };
        let index = figures.applied_revision();
        let figures = Figures { version: self.version, applied: index, ..figures };
        figures.put(out, &membership, &Sessions::default(), &head.users, &head.leases);
        self.outline = Some(Outline { index, bytes: (out.len() - before) as u64 + self.missing });
        Ok(())
    }

    /// Copies the `bytes` of a head, with the reader's level for the members.
    fn lower_level(&mut self, head: &Head, bytes: &[u8], out: &mut Vec<u8>) {
        let membership = hide_level_above(self.protocol, &head.membership);
        let mut after_members = Reader::new(&bytes[BEFORE_MEMBERS_BYTES..]);
        after_members.blob("members").expect("the head was read from these bytes");
        let before = out.len();
        out.extend_from_slice(&bytes[..BEFORE_MEMBERS_BYTES]);
        put_sized(out, |out| put_membership(out, &membership));
        out.extend_from_slice(after_members.rest());
        if self.protocol < LEVEL_10 && head.membership.level >= LEVEL_10 {
            out.truncate(out.len() - head.settings.encoded_bytes());
        }
        self.missing = self.source_bytes.saturating_sub(bytes.len() as u64);
        let bytes = (out.len() - before) as u64 + self.missing;
        self.outline = Some(Outline { index: head.figures.applied, bytes });
    }

    /// Returns the beginning of a length whose end is in the next piece.
    fn convert_items<'a>(&mut self, mut rest: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
        while self.missing > 0 && !rest.is_empty() {
            if !self.strips_versions {
                self.copy = self.missing;
            }
            if self.copy > 0 {
                let length = self.copy.min(self.missing).min(rest.len() as u64);
                let (copied, after) = rest.split_at(length as usize);
                out.extend_from_slice(copied);
                (self.copy, self.missing, rest) =
                    (self.copy - length, self.missing - length, after);
            } else if self.skip > 0 {
                let length = self.skip.min(rest.len());
                (self.skip, rest) = (self.skip - length, &rest[length..]);
            } else {
                let Ok(length) = Reader::new(rest).u32("length") else { return rest };
                (self.copy, self.skip) = match self.is_at_key {
                    true => (4 + u64::from(length) + 8 + 8, VERSION_BYTES),
                    false => (4 + u64::from(length), 0),
                };
                self.is_at_key = !self.is_at_key;
            }
        }
        &[]
    }
}
