//! What rules of users may say about a command: its categories, its subcommands, and what it does with
//! its keys. A new `Verb` does not compile until it has a place in each of them.
//!
//! Categories are those of Redis, also where a command is only here. There is one exception: `flushall`
//! and `flushdb` are `@admin` too. So `+@all -@admin` is a user who cannot lose everybody's data.

use crate::kv::KeyAccess;
use crate::protocol::redis::{Spec, Verb, Word};

/// All categories of Redis 7, in its order. Some have no command here.
pub const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

type Categories = &'static [&'static str];

const ADMIN: Categories = &["admin", "slow", "dangerous"];
const CLIENT: Categories = &["slow", "connection"];
const CLIENT_ADMIN: Categories = &["admin", "slow", "dangerous", "connection"];
const SLOW: Categories = &["slow"];

/// The categories of a command, without its subcommands.
pub(super) fn categories(spec: &Spec) -> Categories {
    match spec.verb {
        Verb::Get | Verb::MGet | Verb::StrLen => &["read", "string", "fast"],
        Verb::GetRange | Verb::Lcs => &["read", "string", "slow"],
        Verb::GetBit => &["read", "bitmap", "fast"],
        Verb::BitCount => &["read", "bitmap", "slow"],
        Verb::SetBit => &["write", "bitmap", "slow"],
        Verb::SetNx | Verb::GetSet | Verb::GetDel | Verb::GetEx | Verb::Append => {
            &["write", "string", "fast"]
        }
        Verb::Incr | Verb::Decr | Verb::IncrBy | Verb::DecrBy | Verb::IncrByFloat => {
            &["write", "string", "fast"]
        }
        Verb::Cas | Verb::DelIfEq => &["write", "string", "fast"],
        Verb::Set | Verb::SetEx | Verb::PSetEx | Verb::MSet | Verb::MSetNx | Verb::SetRange => {
            &["write", "string", "slow"]
        }
        Verb::Exists | Verb::Type | Verb::Touch | Verb::DbSize => &["keyspace", "read", "fast"],
        Verb::Ttl | Verb::PTtl | Verb::ExpireTime | Verb::PExpireTime | Verb::Stat => {
            &["keyspace", "read", "fast"]
        }
        Verb::Keys => &["keyspace", "read", "slow", "dangerous"],
        Verb::Scan | Verb::RandomKey | Verb::Range | Verb::Digest | Verb::Changes => {
            &["keyspace", "read", "slow"]
        }
        Verb::Del if spec.name == "unlink" => &["keyspace", "write", "fast"],
        Verb::Del | Verb::Rename | Verb::Copy => &["keyspace", "write", "slow"],
        Verb::RenameNx | Verb::Persist => &["keyspace", "write", "fast"],
        Verb::Expire | Verb::PExpire | Verb::ExpireAt | Verb::PExpireAt => {
            &["keyspace", "write", "fast"]
        }
        // Its subcommands have more.
        Verb::Lease => SLOW,
        Verb::FlushAll => &["keyspace", "write", "admin", "slow", "dangerous"],
        Verb::Multi | Verb::Discard | Verb::Watch | Verb::Unwatch | Verb::Session => {
            &["fast", "transaction"]
        }
        Verb::Exec => &["slow", "transaction"],
        Verb::Info | Verb::Why | Verb::Word(Word::Srvr | Word::Mntr) => &["slow", "dangerous"],
        Verb::Role => &["admin", "fast", "dangerous"],
        Verb::Time => &["fast"],
        Verb::Wait | Verb::Command | Verb::Help => CLIENT,
        Verb::Ping | Verb::Echo | Verb::Hello | Verb::Auth | Verb::Select | Verb::Reset => {
            &["fast", "connection"]
        }
        Verb::ReadOnly | Verb::ReadWrite | Verb::Quit | Verb::Word(Word::Ruok | Word::Isro) => {
            &["fast", "connection"]
        }
        Verb::Subscribe | Verb::PSubscribe | Verb::Unsubscribe | Verb::PUnsubscribe => {
            &["pubsub", "slow"]
        }
        Verb::Publish => &["pubsub", "fast"],
        Verb::Eval | Verb::EvalSha | Verb::EvalRo | Verb::EvalShaRo | Verb::Script => {
            &["slow", "scripting"]
        }
        // Their subcommands have more.
        Verb::Acl | Verb::Client | Verb::Config | Verb::Function | Verb::Memory => SLOW,
        Verb::Object | Verb::PubSub | Verb::Raft | Verb::Sentinel => SLOW,
    }
}

const CLIENT_SUBCOMMANDS: &[(&str, Categories)] = &[
    ("caching", CLIENT),
    ("getname", CLIENT),
    ("getredir", CLIENT),
    ("help", CLIENT),
    ("id", CLIENT),
    ("info", CLIENT),
    ("kill", CLIENT_ADMIN),
    ("list", CLIENT_ADMIN),
    ("no-evict", CLIENT_ADMIN),
    ("no-touch", CLIENT),
    ("reply", CLIENT),
    ("setinfo", CLIENT),
    ("setname", CLIENT),
    ("tracking", CLIENT),
    ("trackinginfo", CLIENT),
    ("unblock", CLIENT_ADMIN),
];

/// The subcommands with their categories. Empty: the second word is none. A user with rules about
/// commands can use no subcommand that is missing here.
pub(in crate::protocol) fn subcommands(verb: Verb) -> &'static [(&'static str, Categories)] {
    const READ: Categories = &["keyspace", "read", "slow"];
    const WRITE: Categories = &["keyspace", "write", "fast"];
    const PUBSUB: Categories = &["pubsub", "slow"];
    const SCRIPTS: Categories = &["slow", "scripting"];
    match verb {
        Verb::Acl => &[
            ("cat", SLOW),
            ("deluser", ADMIN),
            ("dryrun", ADMIN),
            ("genpass", SLOW),
            ("getuser", ADMIN),
            ("help", SLOW),
            ("list", ADMIN),
            ("log", ADMIN),
            ("setuser", ADMIN),
            ("users", ADMIN),
            ("whoami", SLOW),
        ],
        Verb::Client => CLIENT_SUBCOMMANDS,
        Verb::Command => &[
            ("count", CLIENT),
            ("docs", CLIENT),
            ("getkeys", CLIENT),
            ("info", CLIENT),
            ("list", CLIENT),
        ],
        Verb::Config => &[("get", ADMIN)],
        Verb::Function => &[("flush", &["write", "slow", "scripting"])],
        Verb::Lease => &[
            ("grant", WRITE),
            ("keepalive", WRITE),
            ("list", READ),
            ("revoke", WRITE),
            ("ttl", READ),
        ],
        Verb::Memory => &[("usage", &["read", "slow"])],
        Verb::Object => &[("encoding", READ)],
        Verb::PubSub => {
            &[("channels", PUBSUB), ("help", SLOW), ("numpat", PUBSUB), ("numsub", PUBSUB)]
        }
        Verb::Raft => &[
            ("add", ADMIN),
            ("cluster", SLOW),
            ("help", SLOW),
            ("leader", SLOW),
            ("level", ADMIN),
            ("members", SLOW),
            ("promote", ADMIN),
            ("remove", ADMIN),
            ("status", SLOW),
            ("transfer", ADMIN),
        ],
        Verb::Script => {
            &[("exists", SCRIPTS), ("flush", SCRIPTS), ("kill", SCRIPTS), ("load", SCRIPTS)]
        }
        Verb::Sentinel => &[
            ("ckquorum", SLOW),
            ("get-master-addr-by-name", SLOW),
            ("master", SLOW),
            ("masters", SLOW),
            ("myid", SLOW),
            ("replicas", SLOW),
            ("sentinels", SLOW),
            ("slaves", SLOW),
        ],
        _ => &[],
    }
}

/// What a command does with its first key, and with the others. `args` are those after its name.
pub(super) fn key_access(verb: Verb, args: &[&[u8]]) -> (KeyAccess, KeyAccess) {
    use KeyAccess as Access;
    let of_all = match verb {
        Verb::Rename | Verb::RenameNx => return (Access::BOTH, Access::WRITE),
        Verb::Copy => return (Access::READ, Access::WRITE),
        // With GET or IFEQ, the reply says something about the old value.
        Verb::Set => {
            let tells = |word: &&[u8]| {
                word.eq_ignore_ascii_case(b"get") || word.eq_ignore_ascii_case(b"ifeq")
            };
            if args.iter().skip(2).any(tells) { Access::BOTH } else { Access::WRITE }
        }
        Verb::Get | Verb::MGet | Verb::GetRange | Verb::GetBit | Verb::BitCount | Verb::Lcs => {
            Access::READ
        }
        Verb::Ttl | Verb::PTtl | Verb::ExpireTime | Verb::PExpireTime | Verb::Stat => Access::READ,
        Verb::GetSet | Verb::GetDel | Verb::GetEx | Verb::SetBit => Access::BOTH,
        Verb::Incr | Verb::Decr | Verb::IncrBy | Verb::DecrBy | Verb::IncrByFloat => Access::BOTH,
        Verb::Cas | Verb::DelIfEq => Access::BOTH,
        Verb::SetNx | Verb::SetEx | Verb::PSetEx | Verb::MSet | Verb::MSetNx => Access::WRITE,
        Verb::Append | Verb::SetRange | Verb::Del | Verb::Persist => Access::WRITE,
        Verb::Expire | Verb::PExpire | Verb::ExpireAt | Verb::PExpireAt => Access::WRITE,
        // Any rule for a key is enough to see whether it exists, and how long it is.
        Verb::StrLen | Verb::Exists | Verb::Type | Verb::Touch | Verb::Watch => Access::NONE,
        Verb::Object | Verb::Memory => Access::NONE,
        // These have no keys, or `permissions` looks at them.
        Verb::Keys | Verb::Scan | Verb::RandomKey | Verb::Range | Verb::Changes => Access::NONE,
        // Each command of a script is checked when it comes.
        Verb::Eval | Verb::EvalSha | Verb::EvalRo | Verb::EvalShaRo | Verb::Script => Access::NONE,
        Verb::DbSize | Verb::Digest | Verb::FlushAll | Verb::Function => Access::NONE,
        Verb::Lease => Access::NONE,
        Verb::Multi | Verb::Exec | Verb::Discard | Verb::Unwatch | Verb::Session => Access::NONE,
        Verb::Info | Verb::Why | Verb::Raft | Verb::Wait | Verb::Time | Verb::Config => {
            Access::NONE
        }
        Verb::Command | Verb::Help | Verb::Ping | Verb::Echo | Verb::Hello => Access::NONE,
        Verb::Auth | Verb::Acl | Verb::Select | Verb::Client => Access::NONE,
        Verb::ReadOnly | Verb::ReadWrite | Verb::Reset | Verb::Quit => Access::NONE,
        Verb::Subscribe | Verb::PSubscribe | Verb::Unsubscribe => Access::NONE,
        Verb::PUnsubscribe | Verb::Publish | Verb::PubSub => Access::NONE,
        Verb::Role | Verb::Sentinel | Verb::Word(_) => Access::NONE,
    };
    (of_all, of_all)
}
