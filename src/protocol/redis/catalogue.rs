//! The table of all text commands. `HELP`, `COMMAND` and the check of the number of arguments use it,
//! and `COMMANDS.md` has the same texts.

use crate::protocol::acl::subcommands;
use crate::protocol::redis::resp::{
    Version, put_array, put_bulk, put_integer, put_map, put_simple,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Set,
    SetNx,
    SetEx,
    PSetEx,
    GetSet,
    GetDel,
    GetEx,
    Expire,
    PExpire,
    ExpireAt,
    PExpireAt,
    Ttl,
    PTtl,
    ExpireTime,
    PExpireTime,
    Stat,
    Persist,
    Lease,
    FlushAll,
    Function,
    Eval,
    EvalSha,
    EvalRo,
    EvalShaRo,
    Script,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Session,
    Get,
    MGet,
    MSet,
    MSetNx,
    StrLen,
    Append,
    GetRange,
    SetRange,
    GetBit,
    SetBit,
    BitCount,
    Lcs,
    IncrByFloat,
    Rename,
    RenameNx,
    Copy,
    Touch,
    Object,
    Memory,
    Exists,
    Type,
    Keys,
    Scan,
    RandomKey,
    Range,
    Del,
    DelIfEq,
    Cas,
    Incr,
    Decr,
    IncrBy,
    DecrBy,
    DbSize,
    Digest,
    Info,
    Why,
    Raft,
    Wait,
    Time,
    Config,
    Command,
    Help,
    Ping,
    Echo,
    Hello,
    Auth,
    Acl,
    Select,
    Client,
    ReadOnly,
    ReadWrite,
    Reset,
    Quit,
    Changes,
    Subscribe,
    PSubscribe,
    Unsubscribe,
    PUnsubscribe,
    Publish,
    PubSub,
    Role,
    Sentinel,
    Word(Word),
}

/// The four-letter words of ZooKeeper's tools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Word {
    Ruok,
    Srvr,
    Mntr,
    Isro,
}

/// What a command is about. Redis has the same groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Group {
    Read,
    Write,
    /// Changes keys, whatever their type.
    Keyspace,
    Transactions,
    Scripting,
    Server,
    Connection,
    PubSub,
}

#[derive(Debug)]
pub struct Spec {
    pub verb: Verb,
    /// In lower case.
    pub name: &'static str,
    pub usage: &'static str,
    pub summary: &'static str,
    /// The least and the most arguments after the name.
    pub arguments: (usize, usize),
    group: Group,
    /// The places of the first and the last key, and the distance between two keys. All 0: there is no
    /// key.
    pub keys: (i64, i64, i64),
}

const ANY: usize = usize::MAX;
const NO_KEY: (i64, i64, i64) = (0, 0, 0);
const ONE_KEY: (i64, i64, i64) = (1, 1, 1);
const ALL_KEYS: (i64, i64, i64) = (1, -1, 1);
const PAIRS: (i64, i64, i64) = (1, -1, 2);
const TWO_KEYS: (i64, i64, i64) = (1, 2, 1);
const SECOND: (i64, i64, i64) = (2, 2, 1);

use Group::{Connection, Keyspace, PubSub, Read, Scripting, Server, Transactions, Write};

#[rustfmt::skip]
pub const SPECS: &[Spec] = &[
    spec(Verb::Set, "set",
        "SET key value [NX|XX|IFEQ old] [GET] [EX s|PX ms|EXAT s|PXAT ms|KEEPTTL|LEASE id]",
        "store a value, if the condition holds", (2, ANY), Write, ONE_KEY),
    spec(Verb::SetEx, "setex", "SETEX key seconds value",
        "store a value for some seconds", (3, 3), Write, ONE_KEY),
    spec(Verb::PSetEx, "psetex", "PSETEX key milliseconds value",
        "store a value for some milliseconds", (3, 3), Write, ONE_KEY),
    spec(Verb::SetNx, "setnx", "SETNX key value",
        "store a value if the key does not exist: 1 if so, else 0", (2, 2), Write, ONE_KEY),
    spec(Verb::GetSet, "getset", "GETSET key value",
        "store a value, the old one", (2, 2), Write, ONE_KEY),
    spec(Verb::GetDel, "getdel", "GETDEL key", "remove a key, its value", (1, 1), Write, ONE_KEY),
    spec(Verb::GetEx, "getex", "GETEX key [EX s|PX ms|EXAT s|PXAT ms|PERSIST]",
        "the value, and change its expiry time", (1, ANY), Write, ONE_KEY),
    spec(Verb::Get, "get", "GET key", "the value, or nothing", (1, 1), Read, ONE_KEY),
    spec(Verb::MGet, "mget", "MGET key [key ...]",
        "the values of several keys", (1, ANY), Read, ALL_KEYS),
    spec(Verb::MSet, "mset", "MSET key value [key value ...]",
        "store several values at once", (2, ANY), Write, PAIRS),
    spec(Verb::MSetNx, "msetnx", "MSETNX key value [key value ...]",
        "store several values if none of the keys exists: 1 if so, else 0", (2, ANY), Write, PAIRS),
    spec(Verb::StrLen, "strlen", "STRLEN key",
        "the length of the value, 0 if there is none", (1, 1), Read, ONE_KEY),
    spec(Verb::Append, "append", "APPEND key value",
        "add to the end of the value, its new length", (2, 2), Write, ONE_KEY),
    spec(Verb::GetRange, "getrange", "GETRANGE key first last",
        "a part of the value, by its bytes", (3, 3), Read, ONE_KEY),
    spec(Verb::GetRange, "substr", "SUBSTR key first last",
        "the same as GETRANGE", (3, 3), Read, ONE_KEY),
    spec(Verb::SetRange, "setrange", "SETRANGE key offset value",
        "overwrite a part of the value, its new length", (3, 3), Write, ONE_KEY),
    spec(Verb::GetBit, "getbit", "GETBIT key offset", "one bit of the value", (2, 2), Read, ONE_KEY),
    spec(Verb::SetBit, "setbit", "SETBIT key offset 0|1",
        "write one bit of the value, the old one", (3, 3), Write, ONE_KEY),
    spec(Verb::BitCount, "bitcount", "BITCOUNT key [first last [BYTE|BIT]]",
        "how many bits are set", (1, ANY), Read, ONE_KEY),
    spec(Verb::Lcs, "lcs", "LCS key key [LEN] [IDX [MINMATCHLEN n] [WITHMATCHLEN]]",
        "what two values have in common, in this order", (2, ANY), Read, TWO_KEYS),
    spec(Verb::Exists, "exists", "EXISTS key [key ...]",
        "how many of the keys exist", (1, ANY), Read, ALL_KEYS),
    spec(Verb::Type, "type", "TYPE key", "string, or none", (1, 1), Read, ONE_KEY),
    spec(Verb::Keys, "keys", "KEYS pattern", "the keys that match", (1, 1), Read, NO_KEY),
    spec(Verb::Scan, "scan", "SCAN cursor [MATCH pattern] [COUNT n] [TYPE type]",
        "keys in steps, from cursor 0 to cursor 0", (1, ANY), Read, NO_KEY),
    spec(Verb::RandomKey, "randomkey", "RANDOMKEY", "any key", (0, 0), Read, NO_KEY),
    spec(Verb::Range, "range", "RANGE start end [LIMIT n] [REV]",
        "keys and values in order; end is not included, \"\" is no end", (2, ANY), Read, NO_KEY),
    spec(Verb::Del, "del", "DEL key [key ...]",
        "remove keys: how many there were", (1, ANY), Write, ALL_KEYS),
    spec(Verb::Del, "unlink", "UNLINK key [key ...]", "the same as DEL", (1, ANY), Write, ALL_KEYS),
    spec(Verb::DelIfEq, "delifeq", "DELIFEQ key value",
        "remove the key if it has the value: 1 if so, else 0", (2, 2), Write, ONE_KEY),
    spec(Verb::Cas, "cas", "CAS key old new",
        "store new if the value is old: 1 if so, else 0", (3, 3), Write, ONE_KEY),
    spec(Verb::Incr, "incr", "INCR key", "add 1 to a number, the result", (1, 1), Write, ONE_KEY),
    spec(Verb::Decr, "decr", "DECR key", "subtract 1 from a number, the result", (1, 1), Write, ONE_KEY),
    spec(Verb::IncrBy, "incrby", "INCRBY key n",
        "add n to a number, the result", (2, 2), Write, ONE_KEY),
    spec(Verb::DecrBy, "decrby", "DECRBY key n",
        "subtract n from a number, the result", (2, 2), Write, ONE_KEY),
    spec(Verb::IncrByFloat, "incrbyfloat", "INCRBYFLOAT key n",
        "add a number with a fraction, the result", (2, 2), Write, ONE_KEY),
    spec(Verb::Rename, "rename", "RENAME key new",
        "give a key another name", (2, 2), Keyspace, TWO_KEYS),
    spec(Verb::RenameNx, "renamenx", "RENAMENX key new",
        "the same, if the new key does not exist: 1 if so, else 0", (2, 2), Keyspace, TWO_KEYS),
    spec(Verb::Copy, "copy", "COPY key new [DB 0] [REPLACE]",
        "store the value under another key, too: 1 if so, else 0", (2, ANY), Keyspace, TWO_KEYS),
    spec(Verb::Touch, "touch", "TOUCH key [key ...]",
        "how many of the keys exist", (1, ANY), Read, ALL_KEYS),
    spec(Verb::Object, "object", "OBJECT ENCODING key",
        "what Redis would call the form of the value", (1, 2), Read, SECOND),
    spec(Verb::Memory, "memory", "MEMORY USAGE key [SAMPLES n]",
        "the bytes that a key and its value take", (1, 4), Read, SECOND),
    spec(Verb::Expire, "expire", "EXPIRE key seconds [NX|XX|GT|LT]",
        "let a key expire after some time: 1 if so, else 0", (2, ANY), Keyspace, ONE_KEY),
    spec(Verb::PExpire, "pexpire", "PEXPIRE key milliseconds [NX|XX|GT|LT]",
        "the same in milliseconds", (2, ANY), Keyspace, ONE_KEY),
    spec(Verb::ExpireAt, "expireat", "EXPIREAT key unix-seconds [NX|XX|GT|LT]",
        "let a key expire at a time: 1 if so, else 0", (2, ANY), Keyspace, ONE_KEY),
    spec(Verb::PExpireAt, "pexpireat", "PEXPIREAT key unix-milliseconds [NX|XX|GT|LT]",
        "the same in milliseconds", (2, ANY), Keyspace, ONE_KEY),
    spec(Verb::Persist, "persist", "PERSIST key",
        "remove the expiry time: 1 if there was one, else 0", (1, 1), Keyspace, ONE_KEY),
    spec(Verb::Ttl, "ttl", "TTL key",
        "the seconds until a key expires; -1: never, -2: no such key", (1, 1), Read, ONE_KEY),
    spec(Verb::PTtl, "pttl", "PTTL key", "the same in milliseconds", (1, 1), Read, ONE_KEY),
    spec(Verb::ExpireTime, "expiretime", "EXPIRETIME key",
        "the time at which a key expires; -1: never, -2: no such key", (1, 1), Read, ONE_KEY),
    spec(Verb::PExpireTime, "pexpiretime", "PEXPIRETIME key",
        "the same in milliseconds", (1, 1), Read, ONE_KEY),
    spec(Verb::Stat, "stat", "STAT key",
        "what the store knows of a key: revisions, version, lease, size", (1, 1), Read, ONE_KEY),
    spec(Verb::Lease, "lease",
        "LEASE GRANT seconds [id]|KEEPALIVE id [id ...]|REVOKE id|TTL id [KEYS]|LIST",
        "keys that stay while somebody renews their lease", (1, ANY), Keyspace, NO_KEY),
    spec(Verb::FlushAll, "flushall", "FLUSHALL [ASYNC|SYNC]",
        "remove all keys", (0, ANY), Server, NO_KEY),
    spec(Verb::FlushAll, "flushdb", "FLUSHDB [ASYNC|SYNC]",
        "remove all keys", (0, ANY), Server, NO_KEY),
    spec(Verb::Function, "function", "FUNCTION FLUSH [ASYNC|SYNC]",
        "there are no functions here", (1, ANY), Server, NO_KEY),
    spec(Verb::Eval, "eval", "EVAL script keys [key ...] [argument ...]",
        "run a script in Lua 5.1: all of it, or nothing", (2, ANY), Scripting, NO_KEY),
    spec(Verb::EvalSha, "evalsha", "EVALSHA hash keys [key ...] [argument ...]",
        "the same with a script that this node knows", (2, ANY), Scripting, NO_KEY),
    spec(Verb::EvalRo, "eval_ro", "EVAL_RO script keys [key ...] [argument ...]",
        "run a script that writes nothing", (2, ANY), Scripting, NO_KEY),
    spec(Verb::EvalShaRo, "evalsha_ro", "EVALSHA_RO hash keys [key ...] [argument ...]",
        "the same with a script that this node knows", (2, ANY), Scripting, NO_KEY),
    spec(Verb::Script, "script", "SCRIPT LOAD script|EXISTS hash [hash ...]|FLUSH [ASYNC|SYNC]|KILL",
        "the scripts that this node knows", (1, ANY), Scripting, NO_KEY),
    spec(Verb::Multi, "multi", "MULTI",
        "queue the next commands for EXEC", (0, 0), Transactions, NO_KEY),
    spec(Verb::Exec, "exec", "EXEC",
        "carry out all queued commands as one", (0, 0), Transactions, NO_KEY),
    spec(Verb::Discard, "discard", "DISCARD",
        "forget queued commands and watched keys", (0, 0), Transactions, NO_KEY),
    spec(Verb::Watch, "watch", "WATCH key [key ...]",
        "let EXEC do nothing if one of the keys changes", (1, ANY), Transactions, ALL_KEYS),
    spec(Verb::Unwatch, "unwatch", "UNWATCH",
        "forget the watched keys", (0, 0), Transactions, NO_KEY),
    spec(Verb::Session, "session", "SESSION OPEN|id sequence command",
        "carry out a write once, however often it is sent", (1, ANY), Transactions, NO_KEY),
    spec(Verb::DbSize, "dbsize", "DBSIZE", "how many keys there are", (0, 0), Server, NO_KEY),
    spec(Verb::Digest, "digest", "DIGEST", "a hash of everything stored", (0, 0), Server, NO_KEY),
    spec(Verb::Info, "info", "INFO [section ...]", "the state of this node", (0, ANY), Server, NO_KEY),
    spec(Verb::Why, "why", "WHY",
        "why there is no leader, or what else is wrong, in words", (0, 0), Server, NO_KEY),
    spec(Verb::Raft, "raft", "RAFT STATUS|LEADER|MEMBERS|CLUSTER|TRANSFER|ADD|PROMOTE|REMOVE|LEVEL|HELP \
        [name]",
        "the members of the cluster and its leader, and changes of both", (1, ANY), Server, NO_KEY),
    spec(Verb::Wait, "wait", "WAIT replicas milliseconds",
        "how many other nodes are sure to have this connection's writes", (2, 2), Server, NO_KEY),
    spec(Verb::Time, "time", "TIME", "this node's clock: seconds, microseconds", (0, 0), Server, NO_KEY),
    spec(Verb::Config, "config", "CONFIG GET pattern [pattern ...]",
        "some settings, under Redis's names", (1, ANY), Server, NO_KEY),
    spec(Verb::Command, "command", "COMMAND [COUNT|DOCS|INFO|LIST|GETKEYS] [name ...]",
        "the list of commands", (0, ANY), Server, NO_KEY),
    spec(Verb::Help, "help", "HELP", "this list", (0, ANY), Server, NO_KEY),
    spec(Verb::Ping, "ping", "PING [message]", "PONG, or the message", (0, 1), Connection, NO_KEY),
    spec(Verb::Echo, "echo", "ECHO message", "the message", (1, 1), Connection, NO_KEY),
    spec(Verb::Hello, "hello", "HELLO [2|3 [AUTH user password] [SETNAME name]]",
        "RESP2 or RESP3 from here on", (0, ANY), Connection, NO_KEY),
    spec(Verb::Auth, "auth", "AUTH [user] password",
        "become another user", (1, ANY), Connection, NO_KEY),
    spec(Verb::Acl, "acl", "ACL CAT|DELUSER|DRYRUN|GENPASS|GETUSER|HELP|LIST|LOG|SETUSER|USERS|WHOAMI \
        [argument ...]",
        "the users, and what they may do", (1, ANY), Server, NO_KEY),
    spec(Verb::Select, "select", "SELECT 0", "there is one database", (1, 1), Connection, NO_KEY),
    spec(Verb::Client, "client", "CLIENT subcommand [argument ...]",
        "the connections of clients to this node", (1, ANY), Connection, NO_KEY),
    spec(Verb::ReadOnly, "readonly", "READONLY",
        "reads of this connection may be stale", (0, 0), Connection, NO_KEY),
    spec(Verb::ReadWrite, "readwrite", "READWRITE",
        "reads of this connection are linearizable", (0, 0), Connection, NO_KEY),
    spec(Verb::Reset, "reset", "RESET", "the connection begins anew", (0, 0), Connection, NO_KEY),
    spec(Verb::Quit, "quit", "QUIT", "close the connection", (0, ANY), Connection, NO_KEY),
    spec(Verb::Changes, "changes", "CHANGES [PREFIX prefix] [FROM index]",
        "every change from now on, ordered as in the log", (0, ANY), PubSub, NO_KEY),
    spec(Verb::Subscribe, "subscribe", "SUBSCRIBE channel [channel ...]",
        "receive the messages of these channels", (1, ANY), PubSub, NO_KEY),
    spec(Verb::PSubscribe, "psubscribe", "PSUBSCRIBE pattern [pattern ...]",
        "the same, for all channels that match", (1, ANY), PubSub, NO_KEY),
    spec(Verb::Unsubscribe, "unsubscribe", "UNSUBSCRIBE [channel ...]",
        "end all subscriptions, or these", (0, ANY), PubSub, NO_KEY),
    spec(Verb::PUnsubscribe, "punsubscribe", "PUNSUBSCRIBE [pattern ...]",
        "the same, for patterns", (0, ANY), PubSub, NO_KEY),
    spec(Verb::Publish, "publish", "PUBLISH channel message",
        "send a message to the subscribers at all nodes", (2, 2), PubSub, NO_KEY),
    spec(Verb::PubSub, "pubsub", "PUBSUB CHANNELS|NUMSUB|NUMPAT|HELP [channel ...]",
        "the subscriptions at this node", (1, ANY), PubSub, NO_KEY),
    spec(Verb::Role, "role", "ROLE", "whether this node leads", (0, 0), Server, NO_KEY),
    spec(Verb::Sentinel, "sentinel", "SENTINEL MASTERS|MASTER|REPLICAS|SENTINELS|\
        GET-MASTER-ADDR-BY-NAME|CKQUORUM|MYID [name]",
        "the leader and the other nodes", (1, 2), Server, NO_KEY),
    spec(Verb::Word(Word::Ruok), "ruok", "ruok", "imok", (0, 0), Server, NO_KEY),
    spec(Verb::Word(Word::Srvr), "srvr", "srvr", "this node in a few lines", (0, 0), Server, NO_KEY),
    spec(Verb::Word(Word::Mntr), "mntr", "mntr",
        "names and values for monitoring", (0, 0), Server, NO_KEY),
    spec(Verb::Word(Word::Isro), "isro", "isro",
        "rw if there is a leader, else ro", (0, 0), Server, NO_KEY),
];

const fn spec(
    verb: Verb,
    name: &'static str,
    usage: &'static str,
    summary: &'static str,
    arguments: (usize, usize),
    group: Group,
    keys: (i64, i64, i64),
) -> Spec {
    Spec { verb, name, usage, summary, arguments, group, keys }
}

pub(super) fn find(name: &[u8]) -> Option<&'static Spec> {
    SPECS.iter().find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
}

/// The names of all commands, in lower case.
pub fn names() -> impl Iterator<Item = &'static str> {
    SPECS.iter().map(|spec| spec.name)
}

/// One line for each command.
pub fn help() -> String {
    let width = SPECS.iter().map(|spec| spec.usage.len()).max().unwrap_or(0);
    let mut text = String::new();
    for spec in SPECS {
        text.push_str(&format!("{:width$}  {}\n", spec.usage, spec.summary));
    }
    text.push_str("Quote with \"...\" or '...'; numbers are 64-bit integers. Any node answers.\n");
    text
}

impl Spec {
    /// Whether its second word is a part of its name, as in `client|list`.
    pub fn has_subcommands(&self) -> bool {
        !subcommands(self.verb).is_empty()
    }

    /// The keys among the arguments after the name, of which there are enough.
    pub fn keys_in<'a, 'b>(
        &self,
        args: &'b [&'a [u8]],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a, 'b> {
        let (first, last, step) = self.keys;
        let count = match last {
            _ if first == 0 => 0,
            ..0 => args.len(),
            _ => args.len().min(last as usize),
        };
        let skipped = (first as usize).saturating_sub(1);
        args[..count].iter().copied().skip(skipped).step_by((step as usize).max(1))
    }

    /// Name, arity, flags and places of keys. The lists after them are empty: categories, hints, more
    /// places of keys, and subcommands.
    pub fn put_info(&self, out: &mut Vec<u8>) {
        put_array(out, 10);
        put_bulk(out, self.name.as_bytes());
        put_integer(out, self.arity());
        let flags = self.flags();
        put_array(out, flags.len());
        flags.iter().for_each(|flag| put_simple(out, flag));
        let (first, last, step) = self.keys;
        [first, last, step].iter().for_each(|place| put_integer(out, *place));
        (0..4).for_each(|_| put_array(out, 0));
    }

    /// The number of arguments, including the name. Negative if there may be more.
    fn arity(&self) -> i64 {
        let (fewest, most) = self.arguments;
        let least = fewest as i64 + 1;
        if fewest == most { least } else { -least }
    }

    fn flags(&self) -> &'static [&'static str] {
        match self.group {
            Group::Read => &["readonly"],
            Group::Write => &["write", "denyoom"],
            Group::Keyspace => &["write", "fast"],
            Group::Server | Group::Transactions => &[],
            Group::Scripting => &["noscript", "movablekeys"],
            Group::PubSub => &["pubsub", "noscript", "loading", "stale"],
            Group::Connection => &["fast"],
        }
    }

    pub fn put_docs(&self, out: &mut Vec<u8>, version: Version) {
        let group = match self.group {
            Group::Read | Group::Write => "string",
            Group::Keyspace => "generic",
            Group::Transactions => "transactions",
            Group::Scripting => "scripting",
            Group::Server => "server",
            Group::Connection => "connection",
            Group::PubSub => "pubsub",
        };
        put_map(out, version, 3);
        let since = env!("CARGO_PKG_VERSION");
        for (name, value) in [("summary", self.summary), ("since", since), ("group", group)] {
            put_bulk(out, name.as_bytes());
            put_bulk(out, value.as_bytes());
        }
    }
}
