//! The commands of one script: from their words to operations on the scratch, and to their replies.

use super::scratch::{NOT_ALLOWED, OOM, Scratch};
use raftkv_kv::redis::{Db, Invocation, Keyspace, RedisOp};
use raftkv_kv::{Command, Functions, ReadOp, Request, StepOutcome, TransactionStep, WriteOp};
use raftkv_protocol::acl::{ACL_HELP, AclQuery};
use raftkv_protocol::redis::resp::{
    Version, error_reply, put_array, put_bulk, put_integer, put_lines, put_null, put_simple,
};
use raftkv_protocol::redis::{
    self, Action, Admin, Call, Flag, Format, Local, PubSubQuery, Published, Scope, Shape,
    put_synced,
};

pub const UNKNOWN_COMMAND: &str = "ERR Unknown Redis command called from script";
const WRONG_NUMBER: &str = "ERR Wrong number of args calling Redis command from script";

/// Most replies need no more, in bytes.
const REPLY_CAPACITY_BYTES: usize = 64;

const READ_ONLY: &str = "ERR Write commands are not allowed from read-only scripts.";

/// What a script asks of the node besides keys.
pub trait CallHost {
    /// Whether the client may send a command. The error is the reply.
    fn permit(&mut self, call: &Call<'_>, db: Db) -> Result<(), String>;
    /// Only asks. A refusal is not logged.
    fn is_permitted(&mut self, call: &Call<'_>, db: Db) -> bool;
    /// How many clients get messages of a channel.
    fn listeners(&mut self, channel: &[u8]) -> usize;
    /// The script is about to execute the command in this database.
    fn observe(&mut self, _: &Call<'_>, _: Db) {}
    /// The setting `databases`.
    fn databases(&self) -> usize {
        raftkv_kv::redis::USUAL_DATABASES
    }
    /// The libraries for `FCALL`.
    fn functions(&self) -> Option<&Functions> {
        None
    }
    /// Whether a message is a step of the script's entry.
    fn logs_messages(&self) -> bool {
        false
    }
    /// Writes the reply to `PUBSUB`, of up to so many bytes. Returns false if scripts cannot ask that.
    fn put_pubsub(&self, _: &PubSubQuery, _is_of_shards: bool, _: usize, _: &mut Vec<u8>) -> bool {
        false
    }
    /// The reply to a command about the node, such as `INFO`. `None`: it is not known in this run.
    fn ask_node(&mut self, _words: &[&[u8]], _: Local, _: Version) -> Option<Vec<u8>> {
        None
    }
    /// Whether what is committed is on disk.
    fn syncs_commits(&self) -> bool {
        true
    }
    /// The reply to `WAIT`.
    fn sure_replicas(&self) -> u32 {
        0
    }
}

pub(super) struct Commands<'a, 'b> {
    pub scratch: &'a mut Scratch<'b>,
    pub host: &'a mut dyn CallHost,
    /// `SELECT` changes it until the script ends.
    pub db: Db,
    pub may_write: bool,
    /// Commands that need space are accepted. As in Redis, they are from the script's first write on,
    /// so that a script which takes a job out of a full store can also note that.
    pub may_grow: bool,
}

impl Commands<'_, '_> {
    /// The reply to a command, in the version of RESP that the script has chosen.
    pub fn execute(&mut self, words: &[&[u8]], version: Version) -> Vec<u8> {
        self.try_execute(words, version).unwrap_or_else(|error| error_reply(&error))
    }

    /// The result of `redis.acl_check_cmd`, as a reply.
    pub fn check(&mut self, words: &[&[u8]]) -> Vec<u8> {
        match Call::new(words) {
            Ok(call) if self.host.is_permitted(&call, self.db) => b"#t\r\n".to_vec(),
            Ok(_) => b"#f\r\n".to_vec(),
            Err(_) if redis::find(words[0]).is_none() => {
                error_reply("ERR Invalid command passed to redis.acl_check_cmd()")
            }
            Err(_) => error_reply("ERR Wrong number of args for redis.acl_check_cmd()"),
        }
    }

    fn try_execute(&mut self, words: &[&[u8]], version: Version) -> Result<Vec<u8>, String> {
        let call = Call::new(words).map_err(|error| in_words_of_scripts(words, error))?;
        self.host.permit(&call, self.db)?;
        self.host.observe(&call, self.db);
        if call.is_allowed_in_scripts() && call.names_database_from(|| self.host.databases()) {
            return Err(raftkv_kv::redis::DB_OUT_OF_RANGE.to_owned());
        }
        if call.is_only_logged() && call.is_allowed_in_scripts() {
            return self.execute_logged(&call, version);
        }
        let scope = Scope { db: self.db, version, is_queued: false };
        let action = call.action_in(scope, &self.scratch.setting.limits);
        if call.subcommand_error(&action).is_some() {
            let is_known = call.row.subcommands.is_empty();
            return Err(if is_known { WRONG_NUMBER } else { UNKNOWN_COMMAND }.to_owned());
        }
        if !call.is_allowed_in_scripts() {
            let Action::Local(Local::Error(error)) = action else {
                return Err(NOT_ALLOWED.to_owned());
            };
            return Err(error);
        }
        self.admit(&call)?;
        let (mut outcome, format) = match action {
            Action::Store { request, format } => {
                let format = format.for_step_of(&request);
                (self.ask(request)?, format)
            }
            Action::Scan { cursor, range, only } => (
                self.ask(Request::Read(ReadOp::page(self.db, cursor, range, only)))?,
                Shape::Plain.into(),
            ),
            Action::Local(Local::Frequency(db, key)) => {
                return self.ask_frequency(db, &key, version);
            }
            Action::Local(local) => return self.answer_locally(local, words, version),
            Action::Script(_) | Action::Index(_) | Action::Transaction(_) => {
                return Err(NOT_ALLOWED.to_owned());
            }
        };
        if matches!(format, Format::Shape(Shape::Plain))
            && let Some(reply) = outcome.take_reply()
        {
            return Ok(reply);
        }
        let mut reply = Vec::with_capacity(REPLY_CAPACITY_BYTES);
        format.put_step(&outcome, version, &mut reply);
        Ok(reply)
    }

    /// Only the script knows whether the key exists by now, and only the node has its counter.
    #[cold]
    fn ask_frequency(&mut self, db: Db, key: &[u8], version: Version) -> Result<Vec<u8>, String> {
        if self.scratch.keys.to_read(db, key)?.and_then(|store| store.record(key)).is_none() {
            let mut reply = Vec::new();
            put_null(&mut reply, version);
            return Ok(reply);
        }
        self.answer_locally(
            Local::Frequency(db, key.to_vec()),
            &[b"freq", &db.to_be_bytes(), key],
            version,
        )
    }

    /// Refuses a write that the script, or a full store, does not allow.
    fn admit(&mut self, call: &Call<'_>) -> Result<(), String> {
        if !self.may_write && call.row.has(Flag::Write) {
            return Err(READ_ONLY.to_owned());
        }
        if !self.may_grow && call.row.has(Flag::DenyOom) {
            self.scratch.lacks_space = true;
            return Err(format!("{OOM}; the command was not done, delete keys"));
        }
        self.may_grow |= call.row.has(Flag::Write);
        Ok(())
    }

    fn execute_logged(&mut self, call: &Call<'_>, version: Version) -> Result<Vec<u8>, String> {
        self.admit(call)?;
        if let Some(reply) = self.pop_instead(call)? {
            return Ok(reply);
        }
        let words = &Invocation::encode_words(call.row.name, call.args);
        let (invocation, writes) = call.invocation(words, version, &self.scratch.setting.limits)?;
        // `SORT_RO` with patterns needs an entry elsewhere, although it changes nothing.
        if !self.may_write && invocation.row.writes_with(call.args) {
            return Err(READ_ONLY.to_owned());
        }
        self.scratch.execute_logged(self.db, invocation, writes)
    }

    fn ask(&mut self, request: Request) -> Result<StepOutcome, String> {
        let op = match request {
            Request::Get { key } => ReadOp::Values(vec![key]),
            Request::Read(op) => op,
            Request::Digest => ReadOp::Digest,
            Request::Write { .. } if !self.may_write => return Err(READ_ONLY.to_owned()),
            Request::Write { command } => {
                return self.scratch.execute(&operation(&command)?.into(), command.len());
            }
            Request::Member(_) | Request::Backup(_) | Request::Lease(_) => {
                return Err(NOT_ALLOWED.to_owned());
            }
        };
        self.scratch.execute(&TransactionStep::Read(op), 0)
    }

    fn answer_locally(
        &mut self,
        local: Local,
        words: &[&[u8]],
        version: Version,
    ) -> Result<Vec<u8>, String> {
        let mut reply = Vec::new();
        match local {
            // A script never reads stale values.
            Local::Ok | Local::ReadOnly(_) => put_simple(&mut reply, "OK"),
            Local::Select(db) => {
                self.db = db;
                put_simple(&mut reply, "OK");
            }
            Local::Error(error) => return Err(error),
            Local::Ping(None) => put_simple(&mut reply, "PONG"),
            Local::Ping(Some(message)) | Local::Echo(message) => put_bulk(&mut reply, &message),
            Local::Publish { .. } if !self.may_write => return Err(READ_ONLY.to_owned()),
            Local::Publish { channel, message } => {
                if self.host.logs_messages() {
                    let step = RedisOp::to_publish(&channel, &message).into();
                    self.scratch
                        .execute(&step, size_of::<Published>() + channel.len() + message.len())?;
                } else {
                    self.scratch
                        .clock
                        .take_memory(size_of::<Published>() + channel.len() + message.len())?;
                    self.scratch.publish((channel.clone(), message));
                }
                put_integer(&mut reply, self.host.listeners(&channel) as i64);
            }
            Local::PubSub(ref query) | Local::ShardPubSub(ref query) => {
                let is_of_shards = matches!(local, Local::ShardPubSub(_));
                let bytes_max = self.scratch.setting.limits.answer_bytes_max();
                if !self.host.put_pubsub(query, is_of_shards, bytes_max, &mut reply) {
                    return Err(NOT_ALLOWED.to_owned());
                }
                self.scratch.check_time()?;
            }
            Local::Wait { .. } => put_integer(&mut reply, self.host.sure_replicas().into()),
            Local::Time => {
                let now_ms = self.scratch.setting.now_ms;
                put_array(&mut reply, 2);
                put_bulk(&mut reply, (now_ms / 1000).to_string().as_bytes());
                put_bulk(&mut reply, (now_ms % 1000 * 1000).to_string().as_bytes());
            }
            Local::Admin(Admin::WaitForDisk { .. }) => {
                put_synced(&mut reply, self.host.syncs_commits(), self.host.sure_replicas())
            }
            Local::Subcommands(name) => redis::put_subcommands(&mut reply, name),
            Local::KeyFlags(keys) => keys.put(&mut reply, version),
            Local::Acl(AclQuery::Help) => put_lines(&mut reply, ACL_HELP),
            Local::Client(redis::ClientCommand::Help) => put_lines(&mut reply, redis::CLIENT_HELP),
            Local::Commands(query) => {
                query.put_reply(&mut reply, version);
                self.scratch.check_time()?;
            }
            // The table lets only those through that concern no connection.
            about_node => {
                reply = self.host.ask_node(words, about_node, version).ok_or(NOT_ALLOWED)?;
            }
        }
        Ok(reply)
    }
}

/// Redis has other texts for these two errors if a script makes them.
fn in_words_of_scripts(words: &[&[u8]], error: String) -> String {
    match redis::find(words[0]) {
        None => UNKNOWN_COMMAND.to_owned(),
        Some(row) if !row.arity.allows(words.len() - 1) => WRONG_NUMBER.to_owned(),
        Some(_) => error,
    }
}

fn operation(command: &[u8]) -> Result<WriteOp<'_>, String> {
    match Command::decode(command) {
        Ok(Command::Write { request: None, op }) => Ok(op),
        _ => Err(NOT_ALLOWED.to_owned()),
    }
}
