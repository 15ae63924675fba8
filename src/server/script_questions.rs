//! Answers what a script asks about this node, between two of its runs
//! (`handlers/script_runner/notes.rs`).

use super::Server;
use super::handlers::context::{About, Moment, Question};
use super::handlers::redis::frequencies::frequency_reply;
use super::observe::Surroundings;
use raftkv_host as host;
use raftkv_net::ConnId;
use raftkv_protocol::redis::resp::{Version, error_reply, put_integer};
use raftkv_protocol::redis::{Admin, Local};
use raftkv_wal::Disk;

impl<D: Disk> Server<D> {
    #[inline]
    pub(super) fn answer_script_question(&mut self) {
        if let Some(question) = self.handlers.script_runner.take_question() {
            let reply = self.reply_for_script(&question.what, question.version());
            self.handlers.script_runner.answer_question(*question, reply);
        }
    }

    #[cold]
    fn reply_for_script(&mut self, what: &Local, version: Version) -> Vec<u8> {
        let mut reply = Vec::new();
        let question = match what {
            Local::Info { sections } => Question::Info { sections },
            Local::Why => Question::Why,
            Local::Cluster(query) => Question::Cluster(query),
            Local::Admin(Admin::MemoryStats) => Question::MemoryStats,
            Local::Admin(Admin::LastSave) => {
                // The script may come from a client of the standalone port.
                put_integer(&mut reply, self.handlers.redis.saves.last_at_s(true) as i64);
                return reply;
            }
            Local::Frequency(db, key) => return frequency_reply(self.replica.node(), *db, key),
            Local::SlowLog(query) => return self.handlers.redis.slow_log.answer(*query),
            _ => return error_reply("ERR This Redis command is not allowed from script"),
        };
        let Server { config, net, peers, records, handlers, admission, .. } = &*self;
        let is_stopping = self.stopping.is_some();
        let about = Surroundings { config, net, peers, records, is_stopping, is_encrypted: false };
        let (conn, node, now) = (ConnId::NONE, self.replica.node(), host::now());
        let moment = Moment { conn, node, handlers, admission, asking: None, unread: 0, now };
        about.answer(&question, &moment, version, &mut reply);
        reply
    }
}
