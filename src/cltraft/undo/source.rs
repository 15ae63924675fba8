//! The past of a running cluster: the snapshots and the log that its nodes still have, or those of an
//! archive or a data directory, and then the leader's log up to the present.

use crate::archive::read_entries;
use crate::backup::history::History;
use crate::command_line::units::format_bytes;
use crate::progress::ProgressLine;
use raftkv_client::Client;
use raftkv_kv::{HistoryLimits, Loader, Machine};
use raftkv_raft::{Entry, Index, Position};
use raftkv_util::codec::{Malformed, Reader};

/// A node's answer. wire-protocol.md has its format.
struct LogAnswer {
    cluster: u64,
    time_ms: u64,
    applied: Index,
    /// The node is still looking for the entry in its older files.
    is_searching: bool,
    rest: Vec<u8>,
}

impl LogAnswer {
    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        const WHAT: &str = "answer with a node's log";
        let mut reader = Reader::new(bytes);
        let (cluster, time_ms, applied) = (reader.u64(WHAT)?, reader.u64(WHAT)?, reader.u64(WHAT)?);
        let is_searching = reader.bool(WHAT)?;
        Ok(LogAnswer { cluster, time_ms, applied, is_searching, rest: reader.rest().to_vec() })
    }

    fn states(&self) -> Vec<Position> {
        let mut reader = Reader::new(&self.rest);
        let next =
            || Some(Position { index: reader.u64("index").ok()?, term: reader.u64("term").ok()? });
        std::iter::from_fn(next).collect()
    }
}

pub(super) struct ClusterHistory {
    pub client: Client,
    /// An archive or a data directory, which takes the place of the node's files.
    stored: Option<Box<dyn History>>,
    /// The node whose snapshots are read, and those.
    server: String,
    states: Vec<Position>,
    /// The leader has the entries after this one.
    leaders_oldest: Index,
    has_asked_others: bool,
    /// As of the leader's last answer.
    pub cluster: u64,
    pub time_ms: u64,
    applied: Index,
}

impl ClusterHistory {
    pub fn open(client: Client, stored: Option<Box<dyn History>>) -> Result<Self, String> {
        let mut history = ClusterHistory {
            client,
            stored,
            server: String::new(),
            states: Vec::new(),
            leaders_oldest: Index::MAX,
            has_asked_others: false,
            cluster: 0,
            time_ms: 0,
            applied: 0,
        };
        history.ask_leader_for_states()?;
        if history.states.is_empty() && history.stored.is_none() {
            return Err("the leader has no snapshot that its log continues".to_owned());
        }
        Ok(history)
    }

    fn ask_leader_for_states(&mut self) -> Result<(), String> {
        let states = self.ask(None, 0)?.states();
        self.leaders_oldest = states.first().map_or(Index::MAX, |it| it.index);
        if !states.is_empty() {
            self.server = self.client.servers_from_leader().swap_remove(0);
            self.states = states;
        }
        Ok(())
    }

    fn ask(&mut self, server: Option<&str>, first: Index) -> Result<LogAnswer, String> {
        loop {
            let bytes = self.client.past_log(server, first).map_err(|error| error.to_string())?;
            let answer = LogAnswer::read(&bytes).map_err(|it| it.to_string())?;
            if server.is_none() {
                (self.cluster, self.time_ms) = (answer.cluster, answer.time_ms);
                self.applied = answer.applied;
            }
            if !answer.is_searching {
                return Ok(answer);
            }
        }
    }

    fn entries_of(&mut self, server: Option<&str>, first: Index) -> Result<Vec<Entry>, String> {
        read_entries(first, &self.ask(server, first)?.rest).map_err(|it| it.to_string())
    }

    fn download(
        &mut self,
        position: Position,
        progress: &mut ProgressLine,
    ) -> Result<Machine, String> {
        let (mut loader, mut bytes) = (Loader::with_history(HistoryLimits::fixed(0)), 0);
        loop {
            let piece = self.client.past_snapshot(&self.server, position, bytes);
            let piece = piece.map_err(|it| it.to_string())?;
            if piece.is_empty() {
                return loader.finish().map_err(|it| it.to_string());
            }
            loader.feed(&piece).map_err(|it| it.to_string())?;
            bytes += piece.len() as u64;
            progress.line_or_log(|| format!("{} of a snapshot read", format_bytes(bytes)));
        }
    }
}

impl History for ClusterHistory {
    fn states(&self) -> Vec<Index> {
        let own = || self.states.iter().map(|it| it.index).collect();
        self.stored.as_ref().map_or_else(own, |stored| stored.states())
    }

    fn load(&mut self, index: Index) -> Result<(Position, Machine), String> {
        if let Some(stored) = &mut self.stored {
            return stored.load(index);
        }
        let position = self.states.iter().copied().find(|it| it.index == index);
        let position = position.expect("the caller has this index from `states`");
        if index == 0 {
            return Ok((position, Machine::default()));
        }
        let mut progress = ProgressLine::on_stderr();
        let machine = self.download(position, &mut progress);
        progress.end();
        Ok((position, machine?))
    }

    /// The leader comes first, because the last entries in a directory may never have been committed.
    fn entries(&mut self, first: Index) -> Result<Vec<Entry>, String> {
        if first > self.leaders_oldest || self.leaders_oldest == Index::MAX {
            let entries = self.entries_of(None, first)?;
            if !entries.is_empty() || first > self.applied {
                return Ok(entries);
            }
        }
        let entries = match &mut self.stored {
            Some(stored) => stored.entries(first)?,
            None => self.entries_of(Some(&self.server.clone()), first)?,
        };
        // The leader's log may begin some entries before its oldest snapshot.
        if entries.is_empty() { self.entries_of(None, first) } else { Ok(entries) }
    }

    fn last_index(&self) -> Index {
        self.applied
    }

    fn known_before(&self, time_ms: u64) -> Option<Index> {
        self.stored.as_ref()?.known_before(time_ms)
    }

    /// The snapshots of a node that has stopped are gone, too.
    fn forget_removed(&mut self) -> bool {
        if let Some(stored) = &mut self.stored {
            return stored.forget_removed();
        }
        let source = |it: &Self| (it.server.clone(), it.states.first().copied());
        let (before, may_repeat) = (source(self), !self.has_asked_others);
        may_repeat && self.ask_leader_for_states().is_ok() && source(self) != before
    }

    /// A node that has received a snapshot from a leader has nothing from before it.
    fn reach_further(&mut self) -> bool {
        if self.stored.is_some() || std::mem::replace(&mut self.has_asked_others, true) {
            return false;
        }
        let oldest = self.states[0].index;
        for server in self.client.servers_from_leader().into_iter().skip(1) {
            let answer = self.ask(Some(&server), 0).ok().filter(|it| it.cluster == self.cluster);
            let states = answer.map(|it| it.states()).unwrap_or_default();
            if states.first().is_some_and(|it| it.index < self.states[0].index) {
                (self.server, self.states) = (server, states);
            }
        }
        self.states[0].index < oldest
    }
}
