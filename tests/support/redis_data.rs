//! Keys of every layout in several databases, and a description of all that a server holds.

use crate::support::resp::Resp;

/// The year 2100.
pub const FAR: &str = "4102444800000";

pub fn succeed(client: &mut Resp, line: &str) -> String {
    let said = client.ask(line);
    assert!(!said.starts_with('-'), "{line:.60}: {said}");
    said
}

/// Each name begins with `prefix`. The large keys have this many elements.
pub fn write_all_types(client: &mut Resp, prefix: &str, elements: usize, has_field_expiry: bool) {
    let each = |word: fn(usize) -> String| (0..elements).map(word).collect::<Vec<_>>().join(" ");
    let mut lines = vec![
        "SET @string value".to_owned(),
        format!("SET @timed value PXAT {FAR}"),
        "HSET @small-hash z 1 a 2".to_owned(),
        "SADD @small-set z a".to_owned(),
        "RPUSH @small-list b a b".to_owned(),
        format!("PEXPIREAT @small-list {FAR}"),
        "XGROUP CREATE @empty-stream idle $ MKSTREAM".to_owned(),
        "ZADD @zset -inf low inf high".to_owned(),
        format!("ZADD @zset {}", each(|n| format!("{}.5 m{n}", n % 7))),
        format!("RPUSH @list {}", each(|n| format!("e{n}"))),
        format!("HSET @hash {}", each(|n| format!("f{n} v{n}"))),
        format!("SADD @set {}", each(|n| format!("m{n}"))),
    ];
    lines.extend((1..=elements).map(|n| format!("XADD @stream {n}-1 n {n} n again")));
    lines.extend([
        "XGROUP CREATE @stream workers 0".to_owned(),
        "XGROUP CREATECONSUMER @stream workers unused".to_owned(),
        format!("XREADGROUP GROUP workers ann COUNT {} STREAMS @stream >", elements - 2),
        "XACK @stream workers 2-1".to_owned(),
        "XCLAIM @stream workers bob 0 3-1 RETRYCOUNT 5".to_owned(),
        format!("XDEL @stream 1-1 {elements}-1"),
    ]);
    lines.extend(has_field_expiry.then(|| format!("HPEXPIREAT @hash {FAR} FIELDS 2 f0 f3")));
    for db in [15, 3, 0] {
        succeed(client, &format!("SELECT {db}"));
        let lines = if db == 3 { &lines[..6] } else { &lines };
        lines
            .iter()
            .for_each(|it| client.send(&it.replace('@', prefix).split(' ').collect::<Vec<_>>()));
        for line in lines {
            let said = client.hear();
            assert!(!said.starts_with('-'), "{line:.60}: {said}");
        }
    }
}

/// How many keys [`write_all_types`] writes.
pub const KEYS: usize = 11 + 5 + 11;

fn words(client: &mut Resp, line: &str) -> Vec<String> {
    succeed(client, line).replace(['[', ']'], " ").split_whitespace().map(str::to_owned).collect()
}

fn sorted(mut words: Vec<String>) -> Vec<String> {
    words.sort();
    words
}

/// The values that follow these names in a reply.
fn fields(client: &mut Resp, line: &str, names: &[&str]) -> Vec<String> {
    let words = words(client, line);
    words.windows(2).filter(|pair| names.contains(&&*pair[0])).map(|pair| pair[1].clone()).collect()
}

/// Everything but ages.
fn stream(client: &mut Resp, key: &str) -> String {
    let top = ["length", "last-generated-id", "max-deleted-entry-id", "entries-added"];
    let (groups, of_group) = (format!("XINFO GROUPS {key}"), ["last-delivered-id", "entries-read"]);
    let mut all = fields(client, &format!("XINFO STREAM {key}"), &top);
    all.push(succeed(client, &format!("XRANGE {key} - +")));
    all.extend(fields(client, &groups, &of_group));
    for group in fields(client, &groups, &["name"]) {
        all.extend(fields(client, &format!("XINFO CONSUMERS {key} {group}"), &["name", "pending"]));
        // After `XNACK`, the name of an entry's consumer is empty.
        let pending = succeed(client, &format!("XPENDING {key} {group} - + 1000000"));
        let pending = pending.replace("  ", " (nobody) ").replace(['[', ']'], " ");
        let pending: Vec<&str> = pending.split_whitespace().collect();
        all.extend(pending.chunks(4).map(|it| format!("{} {} {}", it[0], it[1], it[3])));
        all.push(group);
    }
    all.join(" ")
}

/// A line for each key of each database. Names and values must have no spaces.
pub fn contents(client: &mut Resp, has_field_expiry: bool) -> Vec<String> {
    let mut lines = Vec::new();
    for db in (0..16).rev() {
        succeed(client, &format!("SELECT {db}"));
        for key in sorted(words(client, "KEYS *")) {
            let key_type = succeed(client, &format!("TYPE {key}"));
            let value = match &*key_type {
                "+string" => succeed(client, &format!("GET {key}")),
                "+list" => succeed(client, &format!("LRANGE {key} 0 -1")),
                "+set" => sorted(words(client, &format!("SMEMBERS {key}"))).join(" "),
                "+zset" => succeed(client, &format!("ZRANGE {key} 0 -1 WITHSCORES")),
                "+hash" => {
                    let names = sorted(words(client, &format!("HKEYS {key}")));
                    let (count, names) = (names.len(), names.join(" "));
                    let times = format!("HPEXPIRETIME {key} FIELDS {count} {names}");
                    let times = has_field_expiry.then(|| succeed(client, &times));
                    format!(
                        "{names} {} {times:?}",
                        succeed(client, &format!("HMGET {key} {names}"))
                    )
                }
                "+ReJSON-RL" => succeed(client, &format!("JSON.GET {key}")),
                _ => stream(client, &key),
            };
            let expiry = succeed(client, &format!("PEXPIRETIME {key}"));
            lines.push(format!("{db} {key} {key_type} {expiry} {value}"));
        }
    }
    lines
}
