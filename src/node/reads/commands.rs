//! Redis's commands that only read. One takes its collections at the moment of the read, which costs
//! nothing, and writes its reply over as many turns as that takes. Writes go on meanwhile. A reply that
//! outgrows the free memory is left to the caller, which sends it in pieces.

use super::Wanted;
use crate::{Node, Origin, Ticket};
use raftkv_kv::redis::signature::Flag;
use raftkv_kv::redis::{Bounds, Db, Ended, Invocation, ReadOnly, Run, StreamedReply, Traces};
use raftkv_kv::{Answer, Found, LOOK_AHEAD_KEYS};
use raftkv_raft::{Index, number};
use std::collections::VecDeque;

/// The work ([`raftkv_kv::Needs`]) that a command does at once: enough for about a hundred elements.
const FIRST_WORK: u64 = 32 * 1024;
/// The work of all longer commands per turn, and of one before the next one goes on.
pub(crate) const COMMAND_WORK_PER_TURN: u64 = 2_000_000;
const SLICE_WORK: u64 = 250_000;
/// A reply of this length needs no free memory. One slice adds about as much to a longer one.
const SHORT_REPLY_BYTES: usize = 1024 * 1024;
/// How many commands write long replies at the same time. That bounds their memory.
const INTERLEAVED_COMMANDS: usize = 4;
/// `MGET` prefetches so many keys, which must still be in the cache when it reads them.
const PREFETCHED_KEYS_MAX: usize = 16 * LOOK_AHEAD_KEYS;

/// A command that has paused, with the index of the state that it reads.
#[derive(Debug)]
pub(crate) struct Unfinished {
    run: Run,
    /// The same read at its beginning, if its reply may become long.
    streamed: Option<Box<StreamedReply>>,
    index: Index,
    /// It fails if it still waits for memory at this tick.
    deadline_ticks: u64,
    /// What it had built before its last slice. It may have announced the rest, without taking it yet.
    built_before: usize,
}

/// Those that may be answered as soon as they end.
pub(crate) type LongCommands = VecDeque<(Origin, Box<Unfinished>)>;

impl Node {
    /// `seed` must differ for each call.
    pub(crate) fn begin_command(
        &self,
        origin: Origin,
        (db, invocation): (Db, Invocation<'_>),
        seed: u64,
    ) -> Wanted {
        let mut bounds = self.capacity.bounds_of_read();
        // The longest value waits for memory if that is taken now, instead of being refused.
        let longest = self.config.limits.value_bytes_max as usize + SHORT_REPLY_BYTES;
        bounds.reply_bytes = bounds.reply_bytes.max(longest);
        // The answer has to fit into a frame between nodes.
        if let Origin::Peer { .. } = origin {
            bounds.reply_bytes = bounds.reply_bytes.min(self.config.limits.answer_bytes_max());
        }
        if db == 0 && invocation.row.signature.name == "mget" {
            let keys = &mut invocation.arguments().take(PREFETCHED_KEYS_MAX);
            while self.machine.look_ahead(keys) == LOOK_AHEAD_KEYS {}
        }
        let (keyspace, index) = (&mut ReadOnly(Some(self.machine.store())), self.machine.applied());
        let count_lookups = |traces: &Traces| {
            if let Origin::Client { .. } = origin {
                self.count_lookups(traces);
            }
        };
        let moment = (self.now_ms(), seed);
        if let Some(Ended { reply, traces, .. }) =
            invocation.execute_plainly(db, moment, keyspace, &bounds)
        {
            count_lookups(&traces);
            return Wanted::Found(self.replied(reply, index));
        }
        let mut run = Run::long((db, &invocation), moment, keyspace, bounds);
        let reply = run.resume(keyspace, FIRST_WORK);
        count_lookups(&run.traces);
        match reply {
            Some(reply) => Wanted::Found(self.replied(reply, index)),
            None => {
                let deadline_ticks = self.now_ticks + self.config.forward_timeout_ticks;
                let may_stream = matches!(origin, Origin::Client { .. })
                    && !invocation.row.signature.has(Flag::Write)
                    && run.source_bytes > SHORT_REPLY_BYTES
                    && invocation.words.len() < SHORT_REPLY_BYTES;
                let again = |()| {
                    let mut run = Run::long((db, &invocation), moment, keyspace, bounds);
                    assert!(run.resume(keyspace, 0).is_none(), "it has paused with more work");
                    run
                };
                let streamed = may_stream.then(|| Box::new(StreamedReply::new([(); 2].map(again))));
                Wanted::Unfinished(Box::new(Unfinished {
                    run,
                    streamed,
                    index,
                    deadline_ticks,
                    built_before: 0,
                }))
            }
        }
    }

    pub(crate) fn count_lookups(&self, traces: &Traces) {
        let (hits, misses) = self.reads.lookups.get();
        self.reads.lookups.set((hits + traces.lookups.0, misses + traces.lookups.1));
    }

    /// How many keys the commands of clients have found since the last call, and how many they have not.
    pub fn take_lookups(&mut self) -> (u64, u64) {
        self.reads.lookups.take()
    }

    pub(crate) fn replied(&self, reply: Vec<u8>, index: Index) -> Answer {
        Answer::Found { found: Found::reply(reply), index, leader: number(self.raft.id()) }
    }

    /// Whether a reply of this length should be sent as its client reads. That is below the bounds of
    /// any read.
    #[inline]
    pub fn prefers_pieces(&self, bytes: usize) -> bool {
        bytes > SHORT_REPLY_BYTES && bytes > self.free_memory_bytes() / 16
    }

    /// Clients may yet read the long replies that take the memory.
    fn wait_for_memory(&mut self, origin: Origin, command: Box<Unfinished>) {
        if self.now_ticks < command.deadline_ticks {
            return self.reads.starved.push_back((origin, command));
        }
        self.lack_memory(origin, *command);
    }

    fn lack_memory(&mut self, origin: Origin, mut command: Unfinished) {
        if let Origin::Client { ticket, .. } = origin {
            self.reads.streamed.extend(command.streamed.take().map(|reply| (ticket, reply)));
        }
        self.answer(origin, crate::answers::no_memory_for_reply());
        self.discard_command(command);
    }

    /// After a failure for this ticket: the reply in pieces, if only the memory was lacking.
    pub fn take_streamed_reply(&mut self, ticket: Ticket) -> Option<Box<StreamedReply>> {
        self.reads.streamed.remove(&ticket)
    }

    pub fn discard_streamed_reply(&mut self, reply: StreamedReply) {
        reply.into_runs().into_iter().for_each(|run| self.machine.discard_run(run));
    }

    fn discard_command(&mut self, command: Unfinished) {
        command.streamed.into_iter().for_each(|reply| self.discard_streamed_reply(*reply));
        self.machine.discard_run(command.run);
    }

    /// Once per turn.
    pub(crate) fn continue_commands(&mut self) {
        let mut work = 0;
        if let Some(starved) = self.reads.starved.pop_front() {
            self.reads.commands.push_front(starved);
        }
        while work < COMMAND_WORK_PER_TURN
            && let Some((origin, mut command)) = self.reads.commands.pop_front()
        {
            let Bounds { reply_bytes, built_bytes, .. } = command.run.used();
            // Each further run would build as much again, and keep it while its client reads.
            if let Some(reply) = command.streamed.take_if(|_| built_bytes > SHORT_REPLY_BYTES / 16)
            {
                self.discard_streamed_reply(*reply);
            }
            if command.streamed.is_some() && self.prefers_pieces(reply_bytes) {
                self.lack_memory(origin, *command);
                continue;
            }
            let bytes = reply_bytes + built_bytes;
            // A committed entry cannot be refused, so a read gives way to it.
            if bytes > SHORT_REPLY_BYTES
                && self.machine.is_applying()
                && self.free_memory_bytes() == 0
            {
                self.lack_memory(origin, *command);
                continue;
            }
            let next_bytes = SHORT_REPLY_BYTES + built_bytes.saturating_sub(command.built_before);
            if bytes > SHORT_REPLY_BYTES && !self.reserve_memory(next_bytes) {
                self.wait_for_memory(origin, command);
                continue;
            }
            command.built_before = built_bytes;
            let before = command.run.work();
            let reply = command.run.resume(&mut ReadOnly(None), SLICE_WORK);
            work += command.run.work() - before + reply.as_ref().map_or(0, Vec::len) as u64 / 4;
            match reply {
                Some(reply) => {
                    self.answer(origin, self.replied(reply, command.index));
                    self.discard_command(*command);
                }
                // Each read may take half of the free memory, so a large one ends before the others
                // grow.
                None if bytes > self.free_memory_bytes() / 16 => {
                    self.reads.commands.push_front((origin, command))
                }
                None => {
                    let at = self.reads.commands.len().min(INTERLEAVED_COMMANDS - 1);
                    self.reads.commands.insert(at, (origin, command));
                }
            }
        }
    }
}
