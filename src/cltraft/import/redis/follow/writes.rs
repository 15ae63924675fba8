//! Turns Redis's stream into batches of commands for the cluster. A batch never ends within a
//! transaction or a script, whose effects Redis sends between `MULTI` and `EXEC`, unless the cluster has
//! refused that transaction as too large ([`Batch::split`]).
//!
//! Redis has already replaced what depends on chance or on its clock. But an expiry time may have passed
//! before its command gets here, and that would remove a key which a later command keeps alive. So the
//! key first gets one millisecond, and then its time if that is later. It stays either way, because
//! nothing expires before the cut-over.

use super::super::indexes::SourceIndexes;
use super::super::new_writes::equivalent_writes;
use super::super::words::{
    borrowed, differing_effect, filtered_paths, is, keeping_empty_roots, number,
    without_decided_options,
};
use super::cut_over::CHANNEL;
use crate::complain;
use raftkv_kv::redis::DATABASES;
use raftkv_kv::{IndexChange, Limits, STEP_ANSWER_BYTES, SearchItem, parse_integer};
use raftkv_protocol::redis::find;
use raftkv_util::resp::{put_array, put_bulk};

/// A batch takes no further transaction once it has so many bytes or commands.
const FOLLOWED_BYTES_MAX: usize = 256 * 1024;
const FOLLOWED_COMMANDS_MAX: usize = 2048;
/// So many of the writes that are left out are named.
const NAMED_WRITES_MAX: u64 = 100;
const SHOWN_WORD_BYTES: usize = 100;
/// The longest line with a length: a marker, digits and its end.
const LENGTH_LINE_BYTES_MAX: usize = 24;

const NOT_COMMANDS: &str = "Redis's stream has something else than commands";

/// `HPEXPIREAT` with a condition, in the two steps that keep a field whose time has passed.
const EXPIRE_FIELDS_IF: &[u8] = b"\
    local key, time, condition = KEYS[1], tonumber(ARGV[1]), ARGV[2]:upper()
    for at = 5, #ARGV do
        local old = redis.call('HPEXPIRETIME', key, 'FIELDS', 1, ARGV[at])[1]
        local holds = {NX = old < 0, XX = old > 0,
            GT = old > 0 and time > old, LT = old < 0 or time < old}
        if holds[condition] then
            redis.call('HPEXPIRE', key, 1, 'FIELDS', 1, ARGV[at])
            redis.call('HPEXPIREAT', key, ARGV[1], 'GT', 'FIELDS', 1, ARGV[at])
        end
    end";

type Words<'a> = Vec<&'a [u8]>;

/// Takes the number after `marker` from the front. `None`: its line is not complete.
fn take_head(bytes: &mut &[u8], marker: u8) -> Result<Option<usize>, &'static str> {
    let Some(end) = bytes.iter().take(LENGTH_LINE_BYTES_MAX).position(|byte| *byte == b'\n') else {
        return if bytes.len() < LENGTH_LINE_BYTES_MAX { Ok(None) } else { Err(NOT_COMMANDS) };
    };
    let digits = bytes[..end].strip_prefix(&[marker]).and_then(|it| it.strip_suffix(b"\r"));
    let number = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse::<u32>().ok());
    *bytes = &bytes[end + 1..];
    number.map(|number| Some(number as usize)).ok_or(NOT_COMMANDS)
}

/// The command at the front, and the bytes after it. `None`: it is not complete.
fn next_command(mut bytes: &[u8]) -> Result<Option<(Words<'_>, &[u8])>, &'static str> {
    let (Some(count), mut words) = (take_head(&mut bytes, b'*')?, Vec::new()) else {
        return Ok(None);
    };
    for _ in 0..count {
        let Some(length) = take_head(&mut bytes, b'$')? else { return Ok(None) };
        let Some(word) = bytes.split_off(..length + 2) else { return Ok(None) };
        words.push(word.strip_suffix(b"\r\n").ok_or(NOT_COMMANDS)?);
    }
    if words.is_empty() { Err(NOT_COMMANDS) } else { Ok(Some((words, bytes))) }
}

/// The name and the first argument, which is usually the key.
pub(in crate::import::redis) fn in_words(words: &[&[u8]]) -> String {
    let shown = |word: &&[u8]| word[..word.len().min(SHOWN_WORD_BYTES)].escape_ascii().to_string();
    words.iter().take(2).map(shown).collect::<Vec<_>>().join(" ")
}

/// Commands in RESP, for one transaction of the cluster.
#[derive(Default)]
pub(in crate::import::redis) struct Batch {
    pub encoded: Vec<u8>,
    pub commands: usize,
    /// How many of Redis's writes they stand for.
    pub writes: u64,
    /// The arguments of each `FUNCTION`. No write in the stream depends on a function.
    pub function_changes: Vec<Vec<Vec<u8>>>,
    /// Likewise for search indexes, which follow their keys by themselves.
    pub index_changes: Vec<IndexChange>,
    /// Where they end in Redis's stream.
    pub end_offset: u64,
    /// The number of commands up to the end of each write, and of each transaction.
    write_ends: Vec<usize>,
    transaction_ends: Vec<usize>,
}

impl Batch {
    /// The words of each command, and its encoding.
    pub fn each_command(&self) -> impl Iterator<Item = (Words<'_>, &[u8])> {
        let mut rest = &self.encoded[..];
        std::iter::from_fn(move || {
            let (words, after) = next_command(rest).ok()??;
            Some((words, rest.split_off(..rest.len() - after.len())?))
        })
    }

    pub fn is_one_transaction(&self) -> bool {
        self.transaction_ends.len() == 1
    }

    /// Two halves, with whole transactions if there are several. `None`: it is one indivisible write.
    pub fn split(&self) -> Option<[Batch; 2]> {
        let ends = [&self.transaction_ends, &self.write_ends].into_iter().find(|it| it.len() > 1);
        let Some(ends) = ends else { return self.split_arguments() };
        let middle = ends[ends.len() / 2 - 1];
        // The parts of a transaction have no end of one.
        let has_transactions = self.transaction_ends.len() > 1;
        let mut halves = [Batch::default(), Batch::default()];
        let mut select = Words::new();
        for (at, (words, _)) in self.each_command().enumerate() {
            let half = &mut halves[usize::from(at >= middle)];
            if words[0] == b"SELECT" {
                select.clone_from(&words);
            } else if at == middle && !select.is_empty() {
                half.push(&[&select]);
            }
            half.push(&[&words]);
            if self.write_ends.binary_search(&(at + 1)).is_ok() {
                half.writes += 1;
                half.write_ends.push(half.commands);
            }
            if has_transactions && self.transaction_ends.binary_search(&(at + 1)).is_ok() {
                half.transaction_ends.push(half.commands);
            }
        }
        Some(halves)
    }

    /// Splits a single write that does the same with each of many keys or elements.
    fn split_arguments(&self) -> Option<[Batch; 2]> {
        let commands: Vec<_> = self.each_command().map(|(words, _)| words).collect();
        let [select, words] = &commands[..] else { return None };
        let (fixed, per_item) = match &words[0].to_ascii_lowercase()[..] {
            b"del" | b"unlink" => (1, 1),
            b"mset" => (1, 2),
            b"lpush" | b"rpush" | b"lpushx" | b"rpushx" | b"sadd" | b"pfadd" => (2, 1),
            b"srem" | b"hdel" | b"zrem" | b"xdel" => (2, 1),
            b"hset" | b"hmset" => (2, 2),
            b"zadd" => {
                let is_option = |word: &&&[u8]| is(word, &["nx", "xx", "gt", "lt", "ch", "incr"]);
                (2 + words.iter().skip(2).take_while(is_option).count(), 2)
            }
            _ => return None,
        };
        let (head, items) = words.split_at_checked(fixed)?;
        let (first, second) = items.split_at(items.len() / per_item / 2 * per_item);
        let half = |items| {
            let mut half = Batch { writes: 1, ..Batch::default() };
            half.push(&[select]);
            half.push(&[head, items]);
            half
        };
        (!first.is_empty()).then(|| [half(first), half(second)])
    }

    pub fn command_in_words(&self, at: usize) -> String {
        self.each_command().nth(at).map_or_else(String::new, |(words, _)| in_words(&words))
    }

    /// One command, which is these parts together.
    fn push(&mut self, parts: &[&[&[u8]]]) {
        put_array(&mut self.encoded, parts.iter().map(|part| part.len()).sum());
        parts.iter().copied().flatten().for_each(|word| put_bulk(&mut self.encoded, word));
        self.commands += 1;
    }

    /// `later` is one transaction.
    fn append(&mut self, later: &mut Batch) {
        self.write_ends.extend(later.write_ends.drain(..).map(|end| self.commands + end));
        if later.writes > 0 {
            self.transaction_ends.push(self.commands + later.commands);
        }
        self.encoded.append(&mut later.encoded);
        self.function_changes.append(&mut later.function_changes);
        self.index_changes.append(&mut later.index_changes);
        self.commands += std::mem::take(&mut later.commands);
        self.writes += std::mem::take(&mut later.writes);
    }

    /// `name` is in lower case.
    fn push_write(&mut self, name: &[u8], words: &[&[u8]]) {
        self.translate(name, words);
        self.writes += 1;
        self.write_ends.push(self.commands);
    }

    fn translate(&mut self, name: &[u8], words: &[&[u8]]) {
        match (name, words) {
            (b"pexpireat" | b"expireat", [name, key, time, ..]) => {
                // Redis sends it only if its condition has held.
                self.push(&[&[b"PEXPIRE", key, b"1"]]);
                self.push(&[&[name, key, time, b"GT"]]);
            }
            // A condition has held for a single field, but not necessarily for each of several.
            (b"hpexpireat", [command, key, time, _, word, b"1", field])
                if is(word, &["fields"]) =>
            {
                self.translate(name, &[command, key, time, word, b"1", field]);
            }
            (b"hpexpireat", [name, key, time, fields @ ..])
                if fields.first().is_some_and(|word| is(word, &["fields"])) =>
            {
                self.push(&[&[b"HPEXPIRE", key, b"1"], fields]);
                self.push(&[&[name, key, time, b"GT"], fields]);
            }
            (b"hpexpireat", [_, key, time, condition, word, ..]) if is(word, &["fields"]) => {
                self.push(&[&[b"EVAL", EXPIRE_FIELDS_IF, b"1", key, time, condition], &words[4..]]);
            }
            (b"restore", [name, key, time, payload, options @ ..])
                if *time != b"0" && options.iter().any(|word| is(word, &["absttl"])) =>
            {
                self.push(&[&[name, key, b"1", payload, b"REPLACE"]]);
                self.push(&[&[b"PEXPIREAT", key, time, b"GT"]]);
            }
            (b"set", [_, key, ..]) => {
                if let Some((expire, time)) = self.push_with_short_life(words, 3) {
                    self.push(&[&[expire, key, time, b"GT"]]);
                }
            }
            (b"msetex", [_, count, pairs @ ..]) => {
                let keys = number(count).unwrap_or(0).min(pairs.len() / 2);
                if let Some((expire, time)) = self.push_with_short_life(words, 2 + 2 * keys) {
                    for key in pairs.iter().step_by(2).take(keys) {
                        self.push(&[&[expire, key, time, b"GT"]]);
                    }
                }
            }
            (b"hsetex", [_, key, rest @ ..]) => {
                if let Some((expire, time)) = self.push_with_short_life(words, 2) {
                    let mut after = rest.iter().copied().skip_while(|word| !is(word, &["fields"]));
                    let count = after.nth(1).unwrap_or_default();
                    let fields: Words<'_> = after.step_by(2).collect();
                    self.push(&[
                        &[&[b"H", expire].concat(), key, time, b"GT", b"FIELDS", count],
                        &fields,
                    ]);
                }
            }
            (b"lpop" | b"rpop" | b"zpopmin" | b"zpopmax", [_, _, _]) => {
                self.push_removal(name, words)
            }
            (b"xadd" | b"xtrim", _) => self.push(&[&without_decided_options(words)]),
            _ => self.push(&[words]),
        }
    }

    /// Nobody reads the reply to a pop with a count, and it may be longer than the cluster allows.
    fn push_removal(&mut self, name: &[u8], words: &[&[u8]]) {
        let Some(count @ 1..) = parse_integer(words[2]) else { return self.push(&[words]) };
        let (command, first, last) = match name {
            b"lpop" => ("LTRIM", count, -1),
            b"rpop" => ("LTRIM", 0, -count - 1),
            b"zpopmin" => ("ZREMRANGEBYRANK", 0, count - 1),
            _ => ("ZREMRANGEBYRANK", -count, -1),
        };
        let (first, last) = (first.to_string(), last.to_string());
        self.push(&[&[command.as_bytes(), words[1], first.as_bytes(), last.as_bytes()]]);
    }

    /// Replaces an absolute time among the options from `at` on. Returns the command that sets such a
    /// time, and the time.
    fn push_with_short_life<'a>(
        &mut self,
        words: &[&'a [u8]],
        mut at: usize,
    ) -> Option<(&'static [u8], &'a [u8])> {
        while let Some([option, time, rest @ ..]) = words.get(at..)
            && !is(option, &["fields"])
        {
            if is(option, &["pxat", "exat"]) {
                self.push(&[&words[..at], &[b"PX", b"1"], rest]);
                return Some((
                    if is(option, &["pxat"]) { b"PEXPIREAT" } else { b"EXPIREAT" },
                    time,
                ));
            }
            at += if is(option, &["ifeq", "ifne", "ifdeq", "ifdne"]) { 2 } else { 1 };
        }
        self.push(&[words]);
        None
    }
}

pub(super) struct Writes {
    unread: Vec<u8>,
    /// That of the last byte that was read, and of the last whole transaction.
    offset: u64,
    whole_offset: u64,
    needs_bytes: bool,
    /// The commands since the end of the last transaction.
    unfinished: Batch,
    is_in_transaction: bool,
    /// The database of the next write, and the one that `unfinished` has selected.
    db: usize,
    first_db: Option<usize>,
    selected: Option<usize>,
    /// Messages for this import begin with it.
    name: Vec<u8>,
    cut_over_attempt: Option<u64>,
    is_partial: bool,
    /// What `JSON.DEL` does in the source.
    pub deletes_empty_roots: bool,
    pub may_have_older_filters: bool,
    pub indexes: SourceIndexes,
    left_out: u64,
    limits: Limits,
    bytes_max: usize,
    commands_max: usize,
}

impl Writes {
    /// If it `is_partial`, it leaves out what the cluster cannot do, instead of failing.
    pub fn new(offset: u64, name: &str, limits: &Limits, is_partial: bool) -> Self {
        Writes {
            unread: Vec::new(),
            offset,
            whole_offset: offset,
            needs_bytes: true,
            unfinished: Batch::default(),
            is_in_transaction: false,
            db: 0,
            first_db: None,
            selected: None,
            name: name.into(),
            cut_over_attempt: None,
            is_partial,
            deletes_empty_roots: false,
            may_have_older_filters: false,
            indexes: SourceIndexes::default(),
            left_out: 0,
            limits: *limits,
            // The rest is for the last transaction, and for what a node adds to each command.
            bytes_max: FOLLOWED_BYTES_MAX.min(limits.command_bytes_max() / 8),
            commands_max: FOLLOWED_COMMANDS_MAX
                .min(limits.answer_bytes_max() / STEP_ANSWER_BYTES / 4),
        }
    }

    /// Further bytes of the stream are appended to this.
    pub fn unread(&mut self) -> &mut Vec<u8> {
        &mut self.unread
    }

    pub fn needs_bytes(&self) -> bool {
        self.needs_bytes
    }

    /// The number of the requested cut-over, unless a write or its cancellation has come since.
    pub fn cut_over_attempt(&self) -> Option<u64> {
        self.cut_over_attempt.filter(|_| self.offset == self.whole_offset)
    }

    pub fn forget_cut_over(&mut self) {
        self.cut_over_attempt = None;
    }

    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    pub fn leave_out(&mut self, why: String) -> Result<(), String> {
        if !self.is_partial {
            return Err(format!("{why}. With --partial, the import leaves out such writes"));
        }
        self.left_out += 1;
        if self.left_out <= NAMED_WRITES_MAX {
            complain(&format!("left out: {why}"));
        }
        Ok(())
    }

    /// The next whole transactions, which may be none.
    pub fn take_batch(&mut self) -> Result<Batch, String> {
        let mut unread = std::mem::take(&mut self.unread);
        let (mut rest, mut batch, mut batch_db) = (&unread[..], Batch::default(), None);
        self.needs_bytes = false;
        // Changes of indexes end a batch, because a later flush has to remove those indexes.
        while batch.encoded.len() < self.bytes_max
            && batch.commands < self.commands_max
            && batch.index_changes.is_empty()
        {
            let Some((words, after)) = next_command(rest)? else {
                self.needs_bytes = true;
                break;
            };
            self.offset += (rest.len() - after.len()) as u64;
            rest = after;
            self.read(&words)?;
            if !self.is_in_transaction {
                if let Some(db) = self.first_db.take().filter(|db| Some(*db) != batch_db) {
                    batch.push(&[&[b"SELECT", db.to_string().as_bytes()]]);
                }
                batch.append(&mut self.unfinished);
                (batch_db, self.whole_offset) = (self.selected.take().or(batch_db), self.offset);
            }
        }
        unread.drain(..unread.len() - rest.len());
        self.unread = unread;
        Ok(Batch { end_offset: self.whole_offset, ..batch })
    }

    fn read(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let name = words[0].to_ascii_lowercase();
        match equivalent_writes(&name, &words[1..], &self.limits) {
            Ok(None) => self.read_plain(name, words),
            Ok(Some(writes)) => writes.iter().try_for_each(|words| self.read(&borrowed(words))),
            Err(why) => {
                self.forget_cut_over();
                self.leave_out(format!("Redis has run {}, but {why}", in_words(words)))
            }
        }
    }

    /// `name` is in lower case.
    fn read_plain(&mut self, name: Vec<u8>, words: &[&[u8]]) -> Result<(), String> {
        match (&name[..], &words[1..]) {
            (b"multi", _) => self.is_in_transaction = true,
            (b"exec", _) => self.is_in_transaction = false,
            (b"select", [db]) => self.db = number(db).ok_or(NOT_COMMANDS)?,
            (b"publish", [CHANNEL, message]) => {
                if let Some([b' ', attempt @ ..]) = message.strip_prefix(&self.name[..]) {
                    self.cut_over_attempt = number(attempt).map(|it| it as u64);
                }
            }
            // The subscribers are at Redis.
            (b"ping" | b"replconf" | b"publish" | b"spublish" | b"script", _) => {}
            (b"function", words) => {
                self.forget_cut_over();
                self.unfinished.function_changes.push(words.iter().map(|it| it.to_vec()).collect());
            }
            _ => {
                self.forget_cut_over();
                // The keys are in the cluster, so any index may have some.
                if let Some(items) = self.indexes.execute(words, &|_| true) {
                    return items.into_iter().try_for_each(|item| self.take_search_item(item));
                } else if matches!(&name[..], b"flushall" | b"flushdb") {
                    self.unfinished.index_changes.extend(self.indexes.flush());
                }
                if find(&name).is_none() {
                    return self.leave_out(format!(
                        "Redis has run {}, which raftkv lacks",
                        in_words(words)
                    ));
                }
                if self.may_have_older_filters
                    && name.starts_with(b"json.")
                    && filtered_paths(words).any(|(_, path)| path.has_filter())
                {
                    return self.leave_out(format!(
                        "Redis has run {} with a filter, whose meaning depends on the patch level of \
                         its JSON module",
                        in_words(words)
                    ));
                }
                if name.starts_with(b"json.")
                    && let Some(why) = differing_effect(words, &|_, _| true)
                {
                    let command = in_words(words);
                    return self.leave_out(format!(
                        "Redis has run {command}, and {why}. A new copy has Redis's result"
                    ));
                }
                let has_database = !matches!(&name[..], b"flushall" | b"swapdb");
                if has_database && self.db >= DATABASES {
                    let (command, db) = (in_words(words), self.db);
                    return self.leave_out(format!("Redis has run {command} in database {db}"));
                } else if has_database {
                    self.select();
                }
                if name.starts_with(b"json.") && !self.deletes_empty_roots {
                    self.unfinished.push_write(&name, &keeping_empty_roots(words));
                } else {
                    self.unfinished.push_write(&name, words);
                }
            }
        }
        Ok(())
    }

    fn take_search_item(&mut self, item: SearchItem) -> Result<(), String> {
        match item {
            SearchItem::Change(change) => self.unfinished.index_changes.push(change),
            SearchItem::Lack { what, .. } => self.leave_out(format!("cannot copy {what}"))?,
        }
        Ok(())
    }

    /// The batch selects the first database of a transaction, if it has to.
    fn select(&mut self) {
        match self.selected.replace(self.db) {
            None => self.first_db = Some(self.db),
            Some(db) if db == self.db => {}
            Some(_) => self.unfinished.push(&[&[b"SELECT", self.db.to_string().as_bytes()]]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(lines: &str) -> Vec<u8> {
        let mut batch = Batch::default();
        for line in lines.split(", ") {
            let words: Vec<_> = line.split(' ').map(|word| word.replace('_', " ")).collect();
            batch.push(&[&words.iter().map(String::as_bytes).collect::<Vec<_>>()]);
        }
        batch.encoded
    }

    fn writes_of(lines: &str) -> Writes {
        let mut writes = Writes::new(100, "me", &Limits::default(), false);
        writes.unread().extend(stream(lines));
        writes
    }

    #[test]
    fn a_transaction_stays_whole_wherever_the_stream_is_cut() {
        let (first, both) = ("SELECT 2, INCR a", "MULTI, INCR b, SELECT 3, INCR c, EXEC");
        let (bytes, first_bytes) = (stream(&format!("{first}, {both}")), stream(first).len());
        for cut in first_bytes..bytes.len() {
            let mut writes = Writes::new(100, "me", &Limits::default(), false);
            let batches = [&bytes[..cut], &bytes[cut..]].map(|piece| {
                writes.unread().extend_from_slice(piece);
                let batch = writes.take_batch().unwrap();
                (batch.encoded, batch.end_offset as usize - 100)
            });
            let second = stream("SELECT 2, INCR b, SELECT 3, INCR c");
            assert_eq!(batches, [(stream(first), first_bytes), (second, bytes.len())]);
        }
    }

    #[test]
    fn a_filter_whose_meaning_in_the_source_is_unknown_is_not_followed() {
        for (version, test, is_followed) in
            [("8.10.0", "@[*]==1", true), ("7.4.2", "@==1", false), ("7.4.2", "@[*]==1", false)]
        {
            let mut writes = writes_of(&format!("JSON.DEL a $[?({test})]"));
            writes.may_have_older_filters = super::super::may_have_older_filters(version);
            assert_eq!(writes.take_batch().is_ok(), is_followed, "{version} {test}");
        }
    }

    #[test]
    fn a_write_with_another_effect_in_redis_is_not_followed() {
        for (line, is_followed) in [
            ("JSON.MSET a $.b 1 a $.c 2 b $.b 3", true),
            ("JSON.MSET a $.b 1 a $.b 2", false),
            ("JSON.DEL a $[0,1]", true),
            ("JSON.DEL a $[0,-3]", false),
        ] {
            assert_eq!(writes_of(line).take_batch().is_ok(), is_followed, "{line}");
        }
    }

    #[test]
    fn the_last_value_of_a_document_is_deleted_by_the_rule_of_the_source() {
        for (version, option) in [("6.2.6", " KEEPKEY"), ("7.4.2", " KEEPKEY"), ("8.0.0", "")] {
            let mut writes = writes_of("JSON.DEL a $.x, JSON.DEL b");
            writes.deletes_empty_roots = super::super::deletes_empty_roots(version);
            let expected = stream(&format!("SELECT 0, JSON.DEL a $.x{option}, JSON.DEL b"));
            assert_eq!(writes.take_batch().unwrap().encoded, expected, "{version}");
        }
    }

    #[test]
    fn a_batch_is_split_between_transactions_first_and_never_before_an_expiry_time() {
        let lines = "SELECT 2, INCR a, PING, MULTI, INCR b, SELECT 3, INCR c, SET d 1 PXAT 5, EXEC";
        let mut rest = writes_of(lines).take_batch().unwrap();
        for expected in ["SELECT 2, INCR a", "SELECT 2, INCR b", "SELECT 3, INCR c"] {
            let [first, second] = rest.split().unwrap();
            assert_eq!(first.encoded, stream(expected));
            rest = second;
        }
        assert_eq!(rest.encoded, stream("SELECT 3, SET d 1 PX 1, PEXPIREAT d 5 GT"));
        assert!(rest.split().is_none());
    }

    #[test]
    fn a_change_of_an_index_ends_its_batch_and_other_commands_of_search_are_named() {
        let lines = "INCR a, FT.CREATE i SCHEMA t TAG, SELECT 1, FLUSHDB, FT.SUGADD s word 1";
        let mut writes = writes_of(lines);
        for (expected, adds) in [("SELECT 0, INCR a", true), ("SELECT 1, FLUSHDB", false)] {
            let batch = writes.take_batch().unwrap();
            assert_eq!(batch.encoded, stream(expected));
            assert!(matches!(&batch.index_changes[..], [it] if it.added().is_some() == adds));
        }
        assert!(
            writes.take_batch().is_err_and(|why| why.contains("FT.SUGADD s, which raftkv lacks"))
        );
    }

    #[test]
    fn a_write_of_many_items_is_split_between_them() {
        for (whole, first, second) in [
            ("LPUSH k a b c", "LPUSH k a", "LPUSH k b c"),
            ("MSET a 1 b 2 c 3", "MSET a 1", "MSET b 2 c 3"),
            ("ZADD nx GT CH 1 a 2 b", "ZADD nx GT CH 1 a", "ZADD nx GT CH 2 b"),
        ] {
            let halves = writes_of(whole).take_batch().unwrap().split().unwrap();
            assert!(halves[0].split().is_none());
            let expected = [first, second].map(|it| stream(&format!("SELECT 0, {it}")));
            assert_eq!(halves.map(|half| half.encoded), expected);
        }
    }

    #[test]
    fn no_time_that_has_passed_removes_a_key() {
        for (sent, applied) in [
            ("SET pxat pxat IFEQ pxat PXAT 5", "SET pxat pxat IFEQ pxat PX 1, PEXPIREAT pxat 5 GT"),
            ("PEXPIREAT a 5 LT", "PEXPIRE a 1, PEXPIREAT a 5 GT"),
            ("RESTORE a 5 x ABSTTL", "RESTORE a 1 x REPLACE, PEXPIREAT a 5 GT"),
            ("HPEXPIREAT a 5 FIELDS 1 f", "HPEXPIRE a 1 FIELDS 1 f, HPEXPIREAT a 5 GT FIELDS 1 f"),
            (
                "HPEXPIREAT a 5 NX FIELDS 1 f",
                "HPEXPIRE a 1 FIELDS 1 f, HPEXPIREAT a 5 GT FIELDS 1 f",
            ),
            ("HSETEX a FIELDS 1 pxat 5", "HSETEX a FIELDS 1 pxat 5"),
            (
                "HSETEX a PXAT 5 FIELDS 1 f v",
                "HSETEX a PX 1 FIELDS 1 f v, HPEXPIREAT a 5 GT FIELDS 1 f",
            ),
            ("MSETEX 1 a v PXAT 5", "MSETEX 1 a v PX 1, PEXPIREAT a 5 GT"),
            ("XADD a MAXLEN = 3 LIMIT 9 1-1 limit 2", "XADD a MAXLEN = 3 1-1 limit 2"),
            ("XADD a IDMP p 7 MAXLEN = 3 LIMIT 9 1-1 f v", "XADD a MAXLEN = 3 1-1 f v"),
            ("XADD a 1-1 limit 2", "XADD a 1-1 limit 2"),
        ] {
            let batch = writes_of(sent).take_batch().unwrap();
            assert_eq!(batch.encoded, stream(&format!("SELECT 0, {applied}")), "{sent}");
        }
    }

    #[test]
    fn only_its_own_message_without_a_later_write_is_the_cut_over() {
        for (lines, is_cut_over) in [
            ("INCR a, MULTI, PUBLISH raftkv:cut-over me_1, EXEC, PING", true),
            ("PUBLISH raftkv:cut-over another", false),
            ("PUBLISH raftkv:cut-over me_7, PUBLISH raftkv:cut-over probe", true),
            ("PUBLISH raftkv:cut-over me_7, PUBLISH raftkv:cut-over me_cancel", false),
            ("PUBLISH raftkv:cut-over me_1, INCR a", false),
        ] {
            let mut writes = writes_of(lines);
            writes.take_batch().unwrap();
            assert_eq!(writes.cut_over_attempt().is_some(), is_cut_over, "{lines}");
        }
    }

    #[test]
    fn a_write_that_the_cluster_cannot_do_ends_the_import() {
        for lines in ["BF.ADD a 1", "SELECT 4096, SET a 1"] {
            assert!(writes_of(lines).take_batch().is_err_and(|why| why.contains("--partial")));
        }
    }
}
