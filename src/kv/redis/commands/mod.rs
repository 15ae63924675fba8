//! The commands by their names in the log. `protocol/redis/commands/` has their rows, which check the
//! number of arguments and say what ACL rules must allow.
//!
//! Each command checks its arguments and its keys in Redis's order, so that it gives the same error. A
//! blocking command does here what it does inside `MULTI`: if there is nothing, its reply is null.

mod algebra;
mod claims;
mod dump;
mod groups;
mod hash_expiry;
mod hashes;
mod keys;
mod lists;
mod pops;
mod random;
mod scan;
mod score_ranges;
mod sets;
mod sort;
mod sorted_sets;
mod stream_ids;
mod stream_info;
mod stream_reads;
mod streams;
mod strings;
mod swap;

use super::args::Args;
use super::context::{Context, Done};
use crate::kv::Blobs;
use std::pin::Pin;
use std::rc::Rc;

/// What commands are written with.
mod prelude {
    pub(super) use crate::kv::LEVEL_8;
    pub(super) use crate::kv::collections::{Collection, Layout, Type};
    pub(super) use crate::kv::redis::args::*;
    pub(super) use crate::kv::redis::context::{Built, Context, Done, Edit, Replied};
    pub(super) use crate::kv::redis::numbers::*;
    pub(super) use crate::kv::store::{Data, Stored};
}

type Handler = for<'a> fn(&'a Context, Args<'a>) -> Pin<Box<dyn Future<Output = Done> + 'a>>;

/// Each line is a name, its function, and what that gets besides the context and the arguments.
macro_rules! commands {
    ($($name:literal => $module:ident::$function:ident($($more:expr),*),)*) => {
        fn find(name: &str) -> Option<(&'static str, Handler)> {
            Some(match name {
                $($name => ($name, |context, args| {
                    Box::pin($module::$function(context, args $(, $more)*))
                }),)*
                _ => return None,
            })
        }
    };
}

use crate::kv::collections::Type::{Hash, List, Set, SortedSet, Stream};
use algebra::Operation::{Difference, Intersection, Union};
use algebra::Output;
use hash_expiry::TimeForm;
use hashes::Parts;
use pops::End::{Back, Front};
use score_ranges::By;

commands! {
    "type" => keys::key_type(),
    "exists" => keys::exists(),
    "touch" => keys::exists(),
    "object|encoding" => keys::encoding(),
    "rename" => keys::rename(false),
    "renamenx" => keys::rename(true),
    "copy" => keys::copy(),
    "move" => keys::move_key(),
    "dump" => dump::dump(),
    "restore" => dump::restore(),
    "swapdb" => swap::swapdb(),
    "sort" => sort::sort(true),
    "sort_ro" => sort::sort(false),
    "mget" => strings::mget(),
    "msetnx" => strings::msetnx(),
    "setrange" => strings::setrange(),
    "setbit" => strings::setbit(),
    "incrbyfloat" => strings::incrbyfloat(),
    "hset" => hashes::hset(),
    "hmset" => hashes::hset(),
    "hsetnx" => hashes::hsetnx(),
    "hget" => hashes::hget(),
    "hmget" => hashes::hmget(),
    "hdel" => hashes::remove(Hash),
    "hlen" => keys::cardinality(Hash),
    "hstrlen" => hashes::hstrlen(),
    "hexists" => hashes::exists(Hash),
    "hkeys" => hashes::all(Parts::Fields),
    "hvals" => hashes::all(Parts::Values),
    "hgetall" => hashes::all(Parts::Both),
    "hincrby" => hashes::hincrby(),
    "hincrbyfloat" => hashes::hincrbyfloat(),
    "hrandfield" => random::members(Hash),
    "hscan" => scan::scan(Hash),
    "hexpire" => hash_expiry::expire(TimeForm::SECONDS),
    "hpexpire" => hash_expiry::expire(TimeForm::MILLISECONDS),
    "hexpireat" => hash_expiry::expire(TimeForm::UNIX_SECONDS),
    "hpexpireat" => hash_expiry::expire(TimeForm::UNIX_MILLISECONDS),
    "httl" => hash_expiry::ttl(TimeForm::SECONDS),
    "hpttl" => hash_expiry::ttl(TimeForm::MILLISECONDS),
    "hexpiretime" => hash_expiry::ttl(TimeForm::UNIX_SECONDS),
    "hpexpiretime" => hash_expiry::ttl(TimeForm::UNIX_MILLISECONDS),
    "hpersist" => hash_expiry::persist(),
    "lpush" => lists::push(Front, false),
    "rpush" => lists::push(Back, false),
    "lpushx" => lists::push(Front, true),
    "rpushx" => lists::push(Back, true),
    "llen" => keys::cardinality(List),
    "lindex" => lists::lindex(),
    "lset" => lists::lset(),
    "lrange" => lists::lrange(),
    "ltrim" => lists::ltrim(),
    "linsert" => lists::linsert(),
    "lrem" => lists::lrem(),
    "lpos" => lists::lpos(),
    "lpop" => pops::lpop(Front),
    "rpop" => pops::lpop(Back),
    "blpop" => pops::blocking(List, Front),
    "brpop" => pops::blocking(List, Back),
    "lmpop" => pops::several(List, false),
    "blmpop" => pops::several(List, true),
    "lmove" => pops::lmove(None),
    "blmove" => pops::lmove(None),
    "rpoplpush" => pops::lmove(Some((Back, Front))),
    "brpoplpush" => pops::lmove(Some((Back, Front))),
    "sadd" => sets::sadd(),
    "srem" => hashes::remove(Set),
    "scard" => keys::cardinality(Set),
    "sismember" => hashes::exists(Set),
    "smismember" => sets::smismember(),
    "smembers" => sets::smembers(),
    "smove" => sets::smove(),
    "spop" => random::spop(),
    "srandmember" => random::members(Set),
    "sscan" => scan::scan(Set),
    "sunion" => algebra::of_sets(Union, Output::Members),
    "sinter" => algebra::of_sets(Intersection, Output::Members),
    "sdiff" => algebra::of_sets(Difference, Output::Members),
    "sunionstore" => algebra::of_sets(Union, Output::Stored),
    "sinterstore" => algebra::of_sets(Intersection, Output::Stored),
    "sdiffstore" => algebra::of_sets(Difference, Output::Stored),
    "sintercard" => algebra::of_sets(Intersection, Output::Count),
    "zadd" => sorted_sets::zadd(false),
    "zincrby" => sorted_sets::zadd(true),
    "zrem" => sorted_sets::zrem(),
    "zcard" => keys::cardinality(SortedSet),
    "zscore" => sorted_sets::scores(false),
    "zmscore" => sorted_sets::scores(true),
    "zrank" => sorted_sets::rank(false),
    "zrevrank" => sorted_sets::rank(true),
    "zcount" => score_ranges::count(By::Score),
    "zlexcount" => score_ranges::count(By::Member),
    "zrange" => score_ranges::range(None, false),
    "zrangestore" => score_ranges::range(None, true),
    "zrevrange" => score_ranges::range(Some((By::Rank, true)), false),
    "zrangebyscore" => score_ranges::range(Some((By::Score, false)), false),
    "zrevrangebyscore" => score_ranges::range(Some((By::Score, true)), false),
    "zrangebylex" => score_ranges::range(Some((By::Member, false)), false),
    "zrevrangebylex" => score_ranges::range(Some((By::Member, true)), false),
    "zremrangebyrank" => score_ranges::remove(By::Rank),
    "zremrangebyscore" => score_ranges::remove(By::Score),
    "zremrangebylex" => score_ranges::remove(By::Member),
    "zpopmin" => pops::zpop(Front),
    "zpopmax" => pops::zpop(Back),
    "bzpopmin" => pops::blocking(SortedSet, Front),
    "bzpopmax" => pops::blocking(SortedSet, Back),
    "zmpop" => pops::several(SortedSet, false),
    "bzmpop" => pops::several(SortedSet, true),
    "zrandmember" => random::members(SortedSet),
    "zscan" => scan::scan(SortedSet),
    "zunion" => algebra::of_sorted_sets(Union, Output::Members),
    "zinter" => algebra::of_sorted_sets(Intersection, Output::Members),
    "zdiff" => algebra::of_sorted_sets(Difference, Output::Members),
    "zunionstore" => algebra::of_sorted_sets(Union, Output::Stored),
    "zinterstore" => algebra::of_sorted_sets(Intersection, Output::Stored),
    "zdiffstore" => algebra::of_sorted_sets(Difference, Output::Stored),
    "zintercard" => algebra::of_sorted_sets(Intersection, Output::Count),
    "xadd" => streams::xadd(),
    "xtrim" => streams::xtrim(),
    "xdel" => streams::xdel(),
    "xsetid" => streams::xsetid(),
    "xlen" => keys::cardinality(Stream),
    "xrange" => stream_reads::xrange(false),
    "xrevrange" => stream_reads::xrange(true),
    "xread" => stream_reads::xread(false),
    "xread|ids" => stream_reads::xread(true),
    "xreadgroup" => stream_reads::xreadgroup(),
    "xgroup|create" => groups::create(),
    "xgroup|setid" => groups::set_id(),
    "xgroup|destroy" => groups::destroy(),
    "xgroup|createconsumer" => groups::create_consumer(),
    "xgroup|delconsumer" => groups::delete_consumer(),
    "xack" => claims::xack(),
    "xpending" => claims::xpending(),
    "xclaim" => claims::xclaim(),
    "xautoclaim" => claims::xautoclaim(),
    "xinfo|stream" => stream_info::stream(),
    "xinfo|groups" => stream_info::groups(),
    "xinfo|consumers" => stream_info::consumers(),
}

#[cfg(test)]
pub(super) use dump::crc64;
pub(super) use dump::restored_bytes;

#[cfg(test)]
pub(crate) fn is_known(name: &str) -> bool {
    find(name).is_some()
}

/// `words` are those of an [`super::Invocation`].
pub(super) async fn execute(context: Rc<Context>, words: Vec<u8>) -> Done {
    let words: Vec<&[u8]> = Blobs::new(&words).map_err(|it| format!("ERR {it}"))?.iter().collect();
    let found = std::str::from_utf8(words[0]).ok().and_then(find);
    let (name, handler) = found.ok_or("ERR unknown command; nothing was done")?;
    handler(&context, Args::new(name, &words[1..])).await
}
