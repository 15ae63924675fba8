//! Requests that the node answers itself. The store reads its own.

use super::status::RpcStatus;
use raftkv_util::codec::Malformed;
use raftkv_util::protobuf::{FieldValue, Fields};

/// No field of these requests has a higher number than this.
const HIGHEST_FIELD: usize = 8;

/// The fields of a request, by their numbers: 0 or empty if they are not there.
#[derive(Default)]
pub(super) struct Plain<'a> {
    pub numbers: [u64; HIGHEST_FIELD + 1],
    pub bytes: [&'a [u8]; HIGHEST_FIELD + 1],
}

impl<'a> Plain<'a> {
    pub fn read(request: &'a [u8]) -> Result<Self, Malformed> {
        let mut all = Plain::default();
        for field in Fields::new(request) {
            let (number, value) = field?;
            let number = usize::try_from(number).unwrap_or(usize::MAX);
            match value {
                _ if number > HIGHEST_FIELD => {}
                FieldValue::Number(value) => all.numbers[number] = value,
                FieldValue::Bytes(value) => all.bytes[number] = value,
            }
        }
        Ok(all)
    }

    pub fn text(&self, number: usize) -> Result<&'a str, Malformed> {
        utf8(self.bytes[number])
    }
}

fn utf8(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed("protobuf: a text"))
}

/// The number that is the whole request: the lease of LeaseRevoke and LeaseKeepAlive, the member of
/// MemberRemove, MemberPromote and MoveLeader, the revision of HashKV (0: the newest).
pub fn requested_number(request: &[u8]) -> Result<u64, Malformed> {
    Ok(Plain::read(request)?.numbers[1])
}

/// The bytes that are the whole request: the key of Unlock, the name of the election of Leader and
/// Observe.
pub fn requested_bytes(request: &[u8]) -> Result<&[u8], Malformed> {
    Ok(Plain::read(request)?.bytes[1])
}

/// A message of the stream that a client sends to Watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchRequest<'a> {
    Create(WatchCreate<'a>),
    Cancel {
        watch_id: i64,
    },
    /// Asks for an answer without events, whose header says how far all watches of the stream are.
    Progress,
    /// etcd does nothing then.
    Unknown,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchCreate<'a> {
    /// Empty: from the first key on.
    pub key: &'a [u8],
    /// Empty: only this key. `\0`: all keys from this one on.
    pub range_end: &'a [u8],
    /// 0: from now on. For etcd, a negative one is compacted.
    pub start_revision: i64,
    pub progress_notify: bool,
    pub without_puts: bool,
    pub without_deletes: bool,
    pub prev_kv: bool,
    /// 0: the node chooses one.
    pub watch_id: i64,
    /// Long answers may be sent in pieces.
    pub fragment: bool,
}

impl<'a> WatchRequest<'a> {
    pub fn read(request: &'a [u8]) -> Result<Self, Malformed> {
        // The last one counts, as in every message.
        let Some(field) = Fields::new(request).last() else { return Ok(WatchRequest::Unknown) };
        Ok(match field? {
            (1, create) => WatchRequest::Create(WatchCreate::read(create.bytes()?)?),
            (2, cancel) => {
                WatchRequest::Cancel { watch_id: requested_number(cancel.bytes()?)? as i64 }
            }
            (3, _) => WatchRequest::Progress,
            _ => WatchRequest::Unknown,
        })
    }
}

impl<'a> WatchCreate<'a> {
    fn read(request: &'a [u8]) -> Result<Self, Malformed> {
        let Plain { numbers, bytes } = Plain::read(request)?;
        let mut create = WatchCreate {
            key: bytes[1],
            range_end: bytes[2],
            start_revision: numbers[3] as i64,
            progress_notify: numbers[4] != 0,
            prev_kv: numbers[6] != 0,
            watch_id: numbers[7] as i64,
            fragment: numbers[8] != 0,
            ..WatchCreate::default()
        };
        for field in Fields::new(request) {
            match field? {
                (5, FieldValue::Number(filter)) => create.leave_out(filter),
                // A list of numbers may come as one field. These have one byte each.
                (5, FieldValue::Bytes(filters)) => {
                    filters.iter().for_each(|filter| create.leave_out(u64::from(*filter)));
                }
                _ => {}
            }
        }
        Ok(create)
    }

    fn leave_out(&mut self, filter: u64) {
        self.without_puts |= filter == 0;
        self.without_deletes |= filter == 1;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseGrant {
    /// In seconds.
    pub ttl: i64,
    /// 0: the node chooses one.
    pub id: i64,
}

impl LeaseGrant {
    pub fn read(request: &[u8]) -> Result<Self, Malformed> {
        let Plain { numbers, .. } = Plain::read(request)?;
        Ok(LeaseGrant { ttl: numbers[1] as i64, id: numbers[2] as i64 })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTimeToLive {
    pub id: i64,
    /// The answer shall name the keys of the lease.
    pub keys: bool,
}

impl LeaseTimeToLive {
    pub fn read(request: &[u8]) -> Result<Self, Malformed> {
        let Plain { numbers, .. } = Plain::read(request)?;
        Ok(LeaseTimeToLive { id: numbers[1] as i64, keys: numbers[2] != 0 })
    }
}

/// `host:port` in the first URL of MemberAdd (in its field 1) or MemberUpdate (field 2).
pub fn peer_address(request: &[u8], field: u64) -> Result<&str, RpcStatus> {
    let urls = Fields::new(request).flatten().filter(|(number, _)| *number == field);
    let url = urls.map(|(_, value)| utf8(value.bytes()?)).next().transpose()?.unwrap_or_default();
    let address = url.strip_prefix("http://").or(url.strip_prefix("https://"));
    let has_port = |address: &&str| {
        let parts = address.rsplit_once(':');
        parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    address.filter(has_port).ok_or(RpcStatus::BAD_MEMBER_URLS)
}

/// What Alarm shall do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlarmRequest {
    /// Lists alarms. `of_space`: also those for lack of space.
    List {
        of_space: bool,
    },
    Begin,
    End,
}

impl AlarmRequest {
    pub fn read(request: &[u8]) -> Result<Self, Malformed> {
        // Of any kind, or for lack of space.
        let Plain { numbers: [_, action, _, kind, ..], .. } = Plain::read(request)?;
        Ok(match action {
            0 => AlarmRequest::List { of_space: kind <= 1 },
            1 => AlarmRequest::Begin,
            _ => AlarmRequest::End,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactRequest {
    pub revision: i64,
    /// The answer shall wait until the memory is free.
    pub physical: bool,
}

impl CompactRequest {
    pub fn read(request: &[u8]) -> Result<Self, Malformed> {
        let Plain { numbers, .. } = Plain::read(request)?;
        Ok(CompactRequest { revision: numbers[1] as i64, physical: numbers[2] != 0 })
    }
}

/// The name and the password of Authenticate.
pub fn login(request: &[u8]) -> Result<(&str, &str), Malformed> {
    let fields = Plain::read(request)?;
    Ok((fields.text(1)?, fields.text(2)?))
}

/// Lock and Campaign: a lease asks for a name, and waits until it has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claim<'a> {
    /// The name of the lock or election.
    pub name: &'a [u8],
    /// 0: etcd makes one of 60 seconds for a lock.
    pub lease: i64,
    /// Only for Campaign.
    pub value: &'a [u8],
}

impl<'a> Claim<'a> {
    pub fn read(request: &'a [u8]) -> Result<Self, Malformed> {
        let Plain { numbers, bytes } = Plain::read(request)?;
        Ok(Claim { name: bytes[1], lease: numbers[2] as i64, value: bytes[3] })
    }
}

/// Proves that a client has won an election. It got this from Campaign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderKey<'a> {
    /// The name of the election.
    pub name: &'a [u8],
    pub key: &'a [u8],
    /// The revision that created the key.
    pub revision: u64,
    pub lease: i64,
}

impl<'a> LeaderKey<'a> {
    /// From a request of Proclaim or Resign. Proclaim also has a new value.
    pub fn read(request: &'a [u8]) -> Result<(Self, &'a [u8]), Malformed> {
        let outer = Plain::read(request)?;
        let Plain { numbers, bytes } = Plain::read(outer.bytes[1])?;
        let (name, key) = (bytes[1], bytes[2]);
        let leader = LeaderKey { name, key, revision: numbers[3], lease: numbers[4] as i64 };
        Ok((leader, outer.bytes[2]))
    }
}
