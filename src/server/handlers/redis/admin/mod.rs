//! What operators ask of one node: to show or pause commands, to write a snapshot, or to stop.
//!
//! None of it may slow down other commands. So a command only tests whether [`oversight`] is active,
//! and everything that takes time goes on once per tick ([`RedisState::serve_operators`]).

mod file_saves;
mod latency;
mod monitor;
pub(super) mod oversight;
mod pause;
mod rdb;
mod replica;
mod running_save;
#[cfg(test)]
mod running_save_tests;
mod save_barrier;
mod saves;
mod shared_saves;

pub use file_saves::FileSaves;
pub use latency::Latency;
pub use monitor::Monitors;
pub(crate) use monitor::put_monitor_line;
pub(crate) use pause::UnconfirmedPause;
pub use rdb::{RdbOptions, RdbTransfers};
pub(crate) use save_barrier::SAVE_TICKET;
pub use saves::{Saves, Snapshots};

use super::RedisHandler;
use super::commands::sure_replicas;
use crate::admission::{Pause, Step};
use crate::handlers::context::{Context, Question};
use crate::handlers::redis::RedisState;
use crate::handlers::table::RedisClients;
use crate::handlers::users::Access;
use log::info;
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::redis::resp::put_simple;
use raftkv_protocol::redis::{Admin, LatencyQuery, put_synced};
use raftkv_takeover::FileKinds;
use saves::begin_snapshot;
use std::time::Instant;

const NO_LOG_TO_SYNC: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

impl RedisHandler {
    pub(super) fn administer(&mut self, context: &mut Context<'_>, command: Admin) -> Step {
        let state = &mut context.shared.redis;
        match command {
            Admin::Monitor => self.begin_monitor(context),
            // Their surveys execute and answer these.
            Admin::Pause { .. } | Admin::Unpause => {
                context.say_error(self, "ERR the other nodes were not asked; nothing was done")
            }
            Admin::Save => self.save(context),
            Admin::BeginSave(reply) | Admin::BeginRewrite(reply) => {
                let aof = matches!(command, Admin::BeginRewrite(_));
                if state.saves.files.is_some() {
                    self.begin_file_save(context, FileKinds { rdb: !aof, aof }, aof);
                } else {
                    begin_snapshot(context);
                }
                context.say(self, |out, _| put_simple(out, reply))
            }
            Admin::LastSave => {
                let at_s = state.saves.last_at_s(self.info.port.is_standalone());
                context.say_number(self, at_s as i64)
            }
            Admin::WaitForDisk { needed, .. } if needed.own && context.node.keeps_nothing() => {
                context.say_error(self, NO_LOG_TO_SYNC)
            }
            // The reply to a transaction comes when its writes are committed.
            Admin::WaitForDisk { .. } if self.aside.is_some() => {
                let replicas = sure_replicas(context.node);
                let is_synced = context.node.syncs_commits();
                context.say(self, |out, _| put_synced(out, is_synced, replicas))
            }
            Admin::WaitForDisk { needed, timeout } => self.wait_for_disk(context, needed, timeout),
            // As in Redis, the only reply is the end of the connection.
            Admin::Shutdown { saves } => {
                if let Some(files) = &mut state.saves.files {
                    files.saves_at_stop = saves;
                    files.awaiting_stop.push(context.conn);
                }
                info!("{} has sent SHUTDOWN, which counts as SIGTERM", context.remote);
                (state.wants_shutdown, self.is_blocked) = (true, true);
                Err(Pause::Stalled)
            }
            Admin::Latency(query) => {
                let reply = match &query {
                    LatencyQuery::Histogram(names) => {
                        context.shared.counts.commands.histograms(names, self.version())
                    }
                    query => state.latency.answer(query, self.version()),
                };
                context.said(self, reply)
            }
            Admin::MemoryStats => context.say_about(self, &Question::MemoryStats),
            Admin::ChooseRdb(options) => {
                options.into_iter().for_each(|option| self.rdb_options.set(option));
                context.say_ok(self)
            }
            Admin::Import(id) => {
                self.import = Some(id);
                context.say_ok(self)
            }
            Admin::SendRdb => self.ask_for_rdb(context),
            Admin::Modules => context.say(self, raftkv_protocol::redis::put_modules),
        }
    }
}

impl RedisState {
    /// Once per tick. Returns the connections that may go on.
    pub fn serve_operators(
        &mut self,
        clients: &mut RedisClients<'_>,
        access: &mut Access,
        node: &Node,
        snapshots: Snapshots,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        self.oversight.monitors.feed(clients, net);
        let mut resumed = self.saves.answer_waiters(clients, node, snapshots, net, now);
        if self.oversight.end_pause_if_due(now) {
            resumed.extend(access.penalties.release());
        }
        resumed
    }
}
