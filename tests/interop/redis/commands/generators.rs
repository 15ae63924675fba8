//! Random sequences of commands on a few keys. They stay clear of `cases::DIFFERENT`, and of everything
//! whose result depends on how fast the test runs.

use fastrand::Rng;

/// Absolute expiry times begin here, later than any relative one ends. So they can be compared exactly.
pub const FAR_SECONDS: i64 = 5_000_000_000;

const KEYS: [&str; 5] = ["a", "b", "c", "ab", "\"\""];

/// Whether raftkv takes a command after `MULTI`.
#[derive(Clone, Copy, PartialEq)]
enum InMulti {
    Yes,
    No,
}

/// Each row has a weight and a pattern. In a pattern, `<name>` is filled in by [`Generator::argument`],
/// `x|y` is one of the two words, `+` joins words, and a word that ends in `?` is left out half of the time.
const COMMANDS: &[(usize, InMulti, &str)] = &[
    // Strings.
    (6, InMulti::Yes, "SET <key> <value>"),
    (6, InMulti::Yes, "SET <key> <value> NX|XX|IFEQ+<value>? GET? <expiry>|KEEPTTL?"),
    (2, InMulti::Yes, "SETNX|GETSET|APPEND|DELIFEQ <key> <value>"),
    (2, InMulti::Yes, "APPEND <key> <value>"),
    (6, InMulti::Yes, "GET|GET|GETDEL|STRLEN <key>"),
    (2, InMulti::Yes, "MGET <key> <key>? <key>?"),
    (2, InMulti::Yes, "MSET <key> <value> <key>+<value>?"),
    (1, InMulti::No, "MSETNX <key> <value> <key>+<value>?"),
    (2, InMulti::Yes, "GETRANGE|SUBSTR <key> <index> <index>"),
    (2, InMulti::No, "SETRANGE <key> <index> <value>"),
    (1, InMulti::No, "LCS <key> <key> LEN|IDX|IDX+MINMATCHLEN+2? WITHMATCHLEN?"),
    // Numbers. Fractions have a key of their own, where 64 bits hold every sum exactly.
    (3, InMulti::Yes, "INCR|DECR <key>"),
    (3, InMulti::Yes, "INCRBY|DECRBY <key> <integer>"),
    (1, InMulti::No, "INCRBYFLOAT fraction 0.5|-1.25|3|1e2|x"),
    // Bits.
    (2, InMulti::No, "SETBIT <key> <index> 0|1"),
    (1, InMulti::Yes, "GETBIT <key> <index>"),
    (2, InMulti::Yes, "BITCOUNT <key> <index>+<index>|<index>+<index>+BIT|<index>+<index>+BYTE?"),
    // Keys.
    (4, InMulti::Yes, "DEL|UNLINK|EXISTS|TOUCH <key> <key>?"),
    (1, InMulti::Yes, "TYPE <key>"),
    (1, InMulti::Yes, "KEYS *|a*|?b|[ab]|[^a]*|*b"),
    (1, InMulti::Yes, "DBSIZE"),
    (2, InMulti::No, "RENAME|RENAMENX <key> <key>"),
    (2, InMulti::No, "COPY <key> <key> DB+0? REPLACE?"),
    // Expiry.
    (2, InMulti::Yes, "SETEX <key> <seconds> <value>"),
    (1, InMulti::Yes, "PSETEX <key> <seconds>000 <value>"),
    (2, InMulti::Yes, "GETEX <key> <expiry>|PERSIST?"),
    (2, InMulti::Yes, "EXPIRE <key> <seconds>|<seconds>|0|-1 NX|XX|GT|LT|XX+GT|XX+LT?"),
    (1, InMulti::Yes, "PEXPIRE <key> <seconds>000 NX|XX|GT|LT?"),
    (2, InMulti::Yes, "EXPIREAT <key> <time>|<time>|1 NX|XX|GT|LT?"),
    (1, InMulti::Yes, "PEXPIREAT <key> <time>000|<time>499|<time>500 NX|XX|GT|LT?"),
    (1, InMulti::Yes, "PERSIST <key>"),
    (6, InMulti::Yes, "TTL|PTTL|EXPIRETIME|PEXPIRETIME <key>"),
    // Mistakes, which are found when a command is queued or when it is executed.
    (1, InMulti::Yes, "GET|SET+<key>|SET+<key>+<value>+NX+XX|EXPIRE+<key>+x|MSET+a+1+b"),
];

pub struct Generator {
    random: Rng,
    /// How many relative times were made.
    times: u64,
}

impl Generator {
    pub fn new(seed: u64) -> Self {
        Generator { random: Rng::with_seed(seed), times: 0 }
    }

    /// Commands and transactions, then reads of all that they have left.
    pub fn sequence(&mut self, steps: usize) -> Vec<String> {
        let mut commands = Vec::new();
        for _ in 0..steps {
            match self.random.u8(..10) {
                0 => self.transaction(&mut commands),
                _ => commands.push(self.command(false)),
            }
        }
        commands.push("KEYS *".to_owned());
        commands.extend(
            KEYS.iter().flat_map(|key| [format!("GET {key}"), format!("PEXPIRETIME {key}")]),
        );
        commands
    }

    /// Only one command follows `WATCH`, because two could create a key and remove it again.
    fn transaction(&mut self, commands: &mut Vec<String>) {
        if self.random.bool() {
            commands.extend([self.expand("WATCH <key> <key>?"), self.command(false)]);
        }
        commands.push("MULTI".to_owned());
        for _ in 0..self.random.u8(..6) {
            commands.push(self.command(true));
        }
        commands.push(self.expand("EXEC|EXEC|EXEC|EXEC|DISCARD"));
    }

    fn command(&mut self, is_queued: bool) -> String {
        let allowed = COMMANDS.iter().filter(|row| !is_queued || row.1 == InMulti::Yes);
        let patterns: Vec<&str> =
            allowed.flat_map(|row| std::iter::repeat_n(row.2, row.0)).collect();
        let pattern = self.pick(&patterns);
        self.expand(pattern)
    }

    fn expand(&mut self, pattern: &str) -> String {
        let mut words = Vec::new();
        for word in pattern.split(' ') {
            if word.ends_with('?') && self.random.bool() {
                continue;
            }
            let choices: Vec<&str> = word.trim_end_matches('?').split('|').collect();
            for word in self.pick(&choices).split('+') {
                words.push(match word.strip_prefix('<').and_then(|rest| rest.split_once('>')) {
                    Some((name, suffix)) => self.argument(name) + suffix,
                    None => word.to_owned(),
                });
            }
        }
        words.join(" ")
    }

    fn argument(&mut self, name: &str) -> String {
        match name {
            "key" => self.pick(&KEYS).to_owned(),
            "value" => self.expand(r#"<integer>|<integer>|x|hello|yellow|""|007|1.5|\s1|é"#),
            "integer" => self.expand("0|1|1|-1|7|100|9223372036854775807|-9223372036854775808"),
            "index" => self.random.i8(-8..20).to_string(),
            "expiry" => self.expand("EX+<seconds>|PX+<seconds>000|EXAT+<time>|PXAT+<time>250"),
            "time" => (FAR_SECONDS + self.random.i64(0..3)).to_string(),
            // No two are within 100 s of each other, so `GT` and `LT` do not depend on the clocks.
            "seconds" => {
                self.times += 1;
                ((self.random.u64(..1000) * 10_000 + self.times) * 100).to_string()
            }
            _ => panic!("<{name}> is no kind of argument"),
        }
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.random.usize(..choices.len())]
    }
}
