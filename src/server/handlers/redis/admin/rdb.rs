//! `SYNC`, as `redis-cli --rdb` uses it: the reply is an RDB file, and no writes follow it.
//!
//! A barrier comes first, so the file has every acknowledged write. It then grows in short steps, while
//! the client reads its pieces. The length is unknown, so the file stands between two random
//! marks. A transfer that fails ends its connection without the second one.

use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::pending::{AnswerContext, Pending};
use crate::handlers::redis::slots::SlotId;
use crate::handlers::table::RedisClients;
use log::warn;
use raftkv_kv::{Answer, RdbStream, Request};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::redis::resp::put_error;
use raftkv_protocol::redis::{NO_REPLICAS, RdbOption, Reply, answer_to_resp};
use raftkv_takeover::SentFile;
use raftkv_util::vec_map::VecMap;
use std::time::{Duration, Instant};

/// The bytes of a file that are collected for one write, to the disk or to a client.
pub(super) const PIECE_BYTES: usize = 32 * 1024;
const RDB_TRANSFERS_MAX: usize = 4;
/// The next piece waits while a client has more than this to read.
const RDB_UNREAD_BYTES_MAX: usize = 256 * 1024;
/// A transfer keeps old values, so it ends if its client takes no piece in this time.
const RDB_SILENT_TIMEOUT: Duration = Duration::from_secs(60);
const MARK_BYTES: usize = 40;

const INCOMPLETE: &str =
    "ERR a restore or an import has begun, so the file would lack keys; not done";

pub(super) const NO_MEMORY: &str = "this node has no memory left to keep old values for it";

/// A node that is short of memory refuses writes. One that was so before may still be copied.
pub(super) fn has_used_up_memory(node: &Node, free_bytes_before: usize) -> bool {
    node.is_short_of_memory() && node.free_memory_bytes() <= free_bytes_before / 2
}

/// What a client has said with `REPLCONF`.
#[derive(Debug, Default, Clone, Copy)]
pub struct RdbOptions {
    takes_end_mark: bool,
    wants_file_only: bool,
    wants_functions_only: bool,
}

impl RdbOptions {
    pub(super) fn set(&mut self, option: RdbOption) {
        match option {
            RdbOption::EndMark => self.takes_end_mark = true,
            RdbOption::FileOnly(is_wanted) => self.wants_file_only = is_wanted,
            RdbOption::FunctionsOnly => self.wants_functions_only = true,
        }
    }
}

#[derive(Default)]
pub struct RdbTransfers {
    running: VecMap<ConnId, Transfer>,
    /// The whole files of the clients that are still connected.
    sent: VecMap<ConnId, SentFile>,
}

struct Transfer {
    slot: SlotId,
    has_keys: bool,
    mark: [u8; MARK_BYTES],
    /// `None` until the node is between two entries.
    stream: Option<RdbStream>,
    /// Bytes of the stream that are not sent yet.
    piece: Vec<u8>,
    file: SentFile,
    /// When the stream began.
    free_memory_bytes: usize,
    moved_at: Option<Instant>,
}

enum Progress {
    Unfinished,
    /// With the last bytes of the reply.
    Finished(Vec<u8>),
    /// Why.
    Broken(&'static str),
}

impl RdbTransfers {
    pub fn has(&self, conn: ConnId) -> bool {
        self.running.contains_key(&conn)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Whether a further step can follow at once.
    pub fn has_work(&self, node: &Node, net: &Net) -> bool {
        self.running.iter().any(|(conn, transfer)| {
            net.outbox_len(*conn) <= RDB_UNREAD_BYTES_MAX
                && (transfer.stream.is_some() || !node.machine().is_applying())
        })
    }

    /// Returns the last whole file that the client has got.
    pub(crate) fn forget(&mut self, conn: ConnId) -> Option<SentFile> {
        self.running.remove(&conn);
        self.sent.remove(&conn)
    }
}

impl Transfer {
    fn go_on(
        &mut self,
        node: &mut Node,
        outbox: &mut Vec<u8>,
        unread: usize,
        now: Instant,
    ) -> Progress {
        if self.stream.is_some() && has_used_up_memory(node, self.free_memory_bytes) {
            return Progress::Broken(NO_MEMORY);
        }
        if unread > RDB_UNREAD_BYTES_MAX {
            return match now > *self.moved_at.get_or_insert(now) + RDB_SILENT_TIMEOUT {
                true => Progress::Broken("its client has stopped reading"),
                false => Progress::Unfinished,
            };
        }
        self.moved_at = Some(now);
        let Some(stream) = &mut self.stream else { return self.begin(node, outbox) };
        let is_whole = stream.go_on(node.machine().store(), &mut self.piece);
        if is_whole || self.piece.len() >= PIECE_BYTES {
            self.file.add(&self.piece);
            outbox.append(&mut self.piece);
        }
        if is_whole { Progress::Finished(self.mark.to_vec()) } else { Progress::Unfinished }
    }

    fn begin(&mut self, node: &mut Node, outbox: &mut Vec<u8>) -> Progress {
        if node.machine().is_applying() {
            return Progress::Unfinished;
        }
        if node.machine().is_incomplete() {
            return Progress::Finished(error(INCOMPLETE));
        }
        self.free_memory_bytes = node.free_memory_bytes();
        self.stream = Some(node.begin_rdb(self.has_keys));
        outbox.extend([b"$EOF:", &self.mark[..], b"\r\n"].concat());
        Progress::Unfinished
    }
}

fn error(text: &str) -> Vec<u8> {
    let mut reply = Vec::new();
    put_error(&mut reply, text);
    reply
}

impl RedisHandler {
    pub(super) fn ask_for_rdb(&mut self, context: &mut Context<'_>) -> Step {
        // A replica would replace its keys with the file, and then wait for writes in vain.
        if !self.rdb_options.takes_end_mark || !self.rdb_options.wants_file_only {
            return context.say_error(self, NO_REPLICAS);
        }
        if !context.is_silent {
            self.submit(context, Pending::Rdb, RequestKind::Alone, Request::barrier());
        }
        Ok(())
    }

    /// Takes the answer to the barrier. The error is the reply.
    pub(in crate::handlers::redis) fn begin_rdb(
        &self,
        context: &mut AnswerContext<'_>,
        answer: &Answer,
        form: Reply,
    ) -> Result<(), Vec<u8>> {
        let running = &mut context.redis.rdb_transfers.running;
        if matches!(answer, Answer::Failed(_)) {
            let mut reply = Vec::new();
            answer_to_resp(answer, form, &mut reply);
            return Err(reply);
        }
        if running.len() >= RDB_TRANSFERS_MAX {
            return Err(error(&format!(
                "ERR this node sends {RDB_TRANSFERS_MAX} RDB files already; not done, try again later"
            )));
        }
        let (slot, has_keys) = (context.slot, !self.rdb_options.wants_functions_only);
        let mark = std::array::from_fn(|_| fastrand::digit(16) as u8);
        let transfer = Transfer {
            slot,
            has_keys,
            mark,
            stream: None,
            piece: Vec::new(),
            file: SentFile::default(),
            free_memory_bytes: 0,
            moved_at: None,
        };
        running.insert(context.asked.recipient.conn, transfer);
        Ok(())
    }
}

impl RdbTransfers {
    /// Takes one short step of each transfer. Returns the connections that have got all of their reply.
    pub fn send(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        let mut answered = Vec::new();
        for conn in self.running.keys().copied().collect::<Vec<_>>() {
            let transfer = self.running.get_mut(&conn).expect("it was just listed");
            let unread = net.outbox_len(conn);
            let Some(outbox) = net.outbox(conn) else {
                self.running.remove(&conn);
                continue;
            };
            let slot = transfer.slot;
            match transfer.go_on(node, outbox, unread, now) {
                Progress::Unfinished => continue,
                Progress::Finished(end) => {
                    if transfer.has_keys && transfer.stream.is_some() {
                        self.sent.insert(conn, std::mem::take(&mut transfer.file));
                    }
                    if let Some(client) = clients.get_mut(conn) {
                        client.slots.take(slot);
                        client.complete(slot, outbox, |out| out.extend(end));
                        answered.push(conn);
                    }
                }
                Progress::Broken(why) => {
                    warn!("the RDB file for {conn} is not whole: {why}");
                    clients.close(conn, why);
                }
            }
            self.running.remove(&conn);
        }
        answered
    }
}
