//! `ACL LOG`: what this node has lately refused to users. Equal refusals count as one entry, so that
//! nobody floods it.

use super::Access;
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::redis::client_line::ClientActivity;
use crate::handlers::redis::clients::ClientInfo;
use log::warn;
use raftkv_host::stamp::unix_ms;
use raftkv_kv::DEFAULT_USER;
use raftkv_logging::clean;
use raftkv_net::ConnId;
use raftkv_protocol::acl::Denial;
use raftkv_protocol::redis::resp::{
    Version, put_array, put_bulk, put_fraction, put_integer, put_map,
};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The most entries, unless `acllog-max-len` is set. The oldest one goes first.
const DENIALS_MAX: usize = 128;
/// A higher setting counts as this one, because each denial looks at all entries.
const CONFIGURED_DENIALS_MAX: usize = 4096;
/// The longest name in an entry, in bytes.
const DENIED_NAME_BYTES_MAX: usize = 128;
/// Equal refusals within this time are one entry, and wrong passwords one line of the log.
const SAME_WITHIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct Denials {
    /// The newest first.
    entries: VecDeque<DenialEntry>,
    /// When the log was told of a wrong password.
    told_at: Option<Instant>,
    entries_max: Option<usize>,
    next_id: u64,
}

#[derive(Debug)]
struct DenialEntry {
    count: u64,
    reason: &'static str,
    context: &'static str,
    /// The command, key or channel.
    object: String,
    user: String,
    client: String,
    /// The time of the newest refusal.
    at: Instant,
    id: u64,
    /// Unix times of the first refusal and of the newest.
    created_ms: u64,
    updated_ms: u64,
}

impl Denials {
    fn note(&mut self, mut new: DenialEntry) {
        let is_same = |known: &DenialEntry| {
            (known.reason, known.context) == (new.reason, new.context)
                && (&known.object, &known.user) == (&new.object, &new.user)
                && new.at.saturating_duration_since(known.at) < SAME_WITHIN
        };
        match self.entries.iter().position(is_same).and_then(|at| self.entries.remove(at)) {
            Some(same) => {
                new.count += same.count;
                new.id = same.id;
                new.created_ms = same.created_ms;
            }
            None => self.next_id += 1,
        }
        self.entries.push_front(new);
        self.entries.truncate(self.entries_max());
    }

    pub fn entries_max(&self) -> usize {
        self.entries_max.unwrap_or(DENIALS_MAX)
    }

    pub fn set_entries_max(&mut self, entries_max: usize) {
        self.entries_max = Some(entries_max.min(CONFIGURED_DENIALS_MAX));
    }

    fn note_entry(
        &mut self,
        Asker { user, client, remote, at }: Asker<'_>,
        reason: &'static str,
        context: &'static str,
        object: &str,
    ) {
        let short = |name: &str| {
            clean(name).chars().take(DENIED_NAME_BYTES_MAX / char::MAX.len_utf8()).collect()
        };
        // A client of another protocol has no id. With a wrong password, it is not logged in.
        let login = if reason == "auth" { DEFAULT_USER } else { user };
        let of_other =
            || ClientInfo::new(0, remote, at).line(login, &ClientActivity::default(), at);
        let line = client.map_or_else(of_other, str::to_owned);
        let fields = line.split(' ').map(|it| &it[..it.floor_char_boundary(DENIED_NAME_BYTES_MAX)]);
        let now_ms = unix_ms();
        self.note(DenialEntry {
            count: 1,
            reason,
            context,
            object: short(object),
            user: short(user),
            client: fields.collect::<Vec<_>>().join(" "),
            at,
            id: self.next_id,
            created_ms: now_ms,
            updated_ms: now_ms,
        });
    }

    pub fn clear(&mut self) {
        self.entries.clear();
    }

    pub fn put(&self, out: &mut Vec<u8>, version: Version, entries_max: usize, now: Instant) {
        put_array(out, self.entries.len().min(entries_max));
        for entry in self.entries.iter().take(entries_max) {
            put_map(out, version, 10);
            put_bulk(out, b"count");
            put_integer(out, entry.count as i64);
            let texts = [
                ("reason", entry.reason),
                ("context", entry.context),
                ("object", &entry.object),
                ("username", &entry.user),
            ];
            for (name, text) in texts {
                put_bulk(out, name.as_bytes());
                put_bulk(out, text.as_bytes());
            }
            put_bulk(out, b"age-seconds");
            let age_ms = now.saturating_duration_since(entry.at).as_millis();
            put_fraction(out, version, age_ms as f64 / 1000.0);
            put_bulk(out, b"client-info");
            put_bulk(out, entry.client.as_bytes());
            let numbers = [
                ("entry-id", entry.id),
                ("timestamp-created", entry.created_ms),
                ("timestamp-last-updated", entry.updated_ms),
            ];
            for (name, number) in numbers {
                put_bulk(out, name.as_bytes());
                put_integer(out, number as i64);
            }
        }
    }
}

/// Who wanted something.
#[derive(Debug, Clone, Copy)]
pub struct Asker<'a> {
    pub user: &'a str,
    /// The line of a Redis client, as in `CLIENT INFO`.
    pub client: Option<&'a str>,
    pub remote: SocketAddr,
    pub at: Instant,
}

impl Access {
    /// Something was refused to a user.
    pub fn note_denial(
        &mut self,
        asker: Asker<'_>,
        denial: &Denial,
        context: &'static str,
        counts: &mut ClientCounts,
    ) {
        counts.denied += 1;
        counts.denied_keys += u64::from(matches!(denial, Denial::Key(_)));
        counts.denied_channels += u64::from(matches!(denial, Denial::Channel(_)));
        let (reason, object) = (denial.reason(), denial.object());
        self.audit_event(asker.remote, "denied", asker.user, reason, Some(object.as_bytes()));
        self.denials.note_entry(asker, reason, context, &object);
    }

    /// The connection is not read for a while. It is logged once a minute at most, so that
    /// nobody fills it.
    pub fn note_wrong_password(
        &mut self,
        conn: ConnId,
        asker: Asker<'_>,
        counts: &mut ClientCounts,
    ) {
        let Asker { user, remote, at, .. } = asker;
        counts.wrong_passwords += 1;
        self.penalties.begin(conn, at);
        let told_at = &mut self.denials.told_at;
        if told_at.is_none_or(|told| at.saturating_duration_since(told) >= SAME_WITHIN) {
            *told_at = Some(at);
            warn!(
                "wrong password for user {} from {remote}, {} since the start; ACL LOG shows the last \
                 ones",
                clean(user),
                counts.wrong_passwords
            );
        }
        self.audit_event(remote, "wrong password", user, "auth", None);
        self.denials.note_entry(asker, "auth", "toplevel", "AUTH");
    }
}

impl Context<'_> {
    /// Notes a denial for the client of this connection. `client`: its line, if it has one.
    pub fn note_denial(
        &mut self,
        user: &str,
        client: Option<&str>,
        denial: &Denial,
        context: &'static str,
    ) {
        let asker = Asker { user, client, remote: self.remote, at: self.now };
        self.shared.access.note_denial(asker, denial, context, &mut self.shared.counts);
    }

    /// Notes a wrong password of the client of this connection.
    pub fn note_wrong_password(&mut self, user: &str, client: Option<&str>) {
        let asker = Asker { user, client, remote: self.remote, at: self.now };
        self.shared.access.note_wrong_password(self.conn, asker, &mut self.shared.counts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(denials: &mut Denials, object: usize, at: Instant) {
        let client = format!("id=1 name={} db=0", "n".repeat(1000));
        let asker =
            Asker { user: "ann", client: Some(&client), remote: ([127, 0, 0, 1], 1).into(), at };
        denials.note_entry(asker, "key", "toplevel", &object.to_string());
    }

    #[test]
    fn equal_refusals_are_one_entry_and_the_oldest_goes_first() {
        let (mut denials, now) = (Denials::default(), Instant::now());
        note(&mut denials, 0, now);
        note(&mut denials, 0, now);
        let DenialEntry { id, client, .. } = &denials.entries[0];
        assert!(*id == 0 && client.len() < 2 * DENIED_NAME_BYTES_MAX && client.ends_with("n db=0"));
        assert_eq!((denials.entries.len(), denials.entries[0].count), (1, 2));
        note(&mut denials, 0, now + SAME_WITHIN);
        assert_eq!(denials.entries[0].id, 1);
        assert_eq!((denials.entries.len(), denials.entries[0].count), (2, 1));
        (1..=DENIALS_MAX).for_each(|object| note(&mut denials, object, now));
        assert_eq!(denials.entries.len(), DENIALS_MAX);
        assert_eq!(denials.entries.back().unwrap().object, "1");
    }
}
