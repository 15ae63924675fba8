//! Commands about keys.

use super::{CommandRow, option};

pub const GET: CommandRow = CommandRow {
    name: "get",
    synonyms: &["read", "show"],
    forms: &[("KEY", "print the value of KEY")],
    options: &[option("raw", "", "print only the value, without a newline")],
    about: "\
Prints the value of KEY and a newline. The read is linearizable: it sees every write that was
acknowledged before it began. If there is no such key, nothing is printed to standard output,
and the exit status is 1.
",
    examples: &["cltraft get colour", "cltraft get photo --raw > photo.jpg"],
};

pub const PUT: CommandRow = CommandRow {
    name: "put",
    synonyms: &["set", "write", "store"],
    forms: &[("KEY VALUE", "write VALUE ('-': read it from standard input)")],
    options: &[
        option("ttl", "TIME", "the key expires after this time"),
        option("lease", "ID", "attach the key to this lease"),
    ],
    about: "\
Writes VALUE, whatever KEY held before. If VALUE is '-', it is read from standard input.
Put -- before a key or value that begins with '-'. By default, a key has up to 64 KiB, and a
value up to 128 MiB or an eighth of the nodes' memory limit, whichever is less.
",
    examples: &[
        "cltraft put colour blue",
        "cltraft put photo - < photo.jpg",
        "cltraft put -- -x -y",
    ],
};

pub const DEL: CommandRow = CommandRow {
    name: "del",
    synonyms: &["delete", "remove", "rm"],
    forms: &[("KEY", "delete KEY")],
    options: &[],
    about: "Deletes KEY. Exits with 1 if there was no such key.\n",
    examples: &["cltraft del colour"],
};

pub const CAS: CommandRow = CommandRow {
    name: "cas",
    synonyms: &["swap"],
    forms: &[
        ("KEY OLD NEW", "write NEW if KEY holds OLD"),
        ("--absent KEY NEW", "write NEW if KEY does not exist"),
    ],
    options: &[option("absent", "", "KEY must not exist")],
    about: "\
Compare and set: writes NEW if KEY holds exactly OLD, or with --absent if KEY does not exist.
Exits with 1 if nothing was written.
",
    examples: &["cltraft cas lock free mine", "cltraft cas --absent lock mine"],
};

pub const INCR: CommandRow = CommandRow {
    name: "incr",
    synonyms: &["increment", "inc", "incrby", "decr"],
    forms: &[("KEY [DELTA]", "add DELTA (1) to a decimal number and print the result")],
    options: &[],
    about: "\
Adds DELTA (1, may be negative) to the decimal 64-bit number that KEY holds and prints the
result. A missing key counts as 0.
",
    examples: &["cltraft incr visits", "cltraft incr stock -5"],
};

pub const TTL: CommandRow = CommandRow {
    name: "ttl",
    synonyms: &[],
    forms: &[("KEY", "the time until KEY expires")],
    options: &[],
    about: "\
Prints the time until KEY expires, such as 59.998s, or 'never'. Exits with 1 if there is no
such key.
",
    examples: &["cltraft ttl session"],
};

pub const EXPIRE: CommandRow = CommandRow {
    name: "expire",
    synonyms: &[],
    forms: &[("KEY TIME", "let KEY expire after TIME ('never': remove its expiry)")],
    options: &[],
    about: "\
KEY expires after TIME, by the leader's clock. 'never' as TIME removes its expiry. Exits with 1
if there is no such key. (cltraft put --ttl writes a key with an expiry.)
",
    examples: &["cltraft expire session 30m", "cltraft expire session never"],
};

pub const SCAN: CommandRow = CommandRow {
    name: "scan",
    synonyms: &["list", "keys", "ls", "range"],
    forms: &[("[PREFIX]", "keys and values in order, those that begin with PREFIX")],
    options: &[
        option("start", "KEY", "begin at this key"),
        option("end", "KEY", "end before this key"),
        option("limit", "N", "end after N keys"),
        option("keys-only", "", "leave out the values"),
    ],
    about: "\
Prints key, tab and value, ordered by the bytes of the keys. Control characters, backslashes
and bytes that are not UTF-8 are written as \\n, \\u{1b}, \\\\ and \\xff.

It finds only the strings of database 0, and says so if the cluster has other keys. redis-cli
reads hashes, lists, sets, sorted sets, streams and the other databases.

It reads in pages, and each page is linearizable. A key that exists all the time is printed
exactly once, whatever is written meanwhile. A key that is created or deleted meanwhile may be
printed or not. (cltraft backup has the state of one moment.)
",
    examples: &[
        "cltraft scan user:",
        "cltraft scan --start a --end n --keys-only",
        "cltraft scan --output json --limit 100",
    ],
};

pub const CHANGES: CommandRow = CommandRow {
    name: "changes",
    synonyms: &["watch", "stream", "monitor"],
    forms: &[("", "a line for every change from now on, until you stop it")],
    options: &[
        option("prefix", "TEXT", "only keys that begin with TEXT"),
        option("from", "INDEX", "from this log index on"),
    ],
    about: "\
Prints a line for each committed change, ordered as in the log, until you stop it:

  15 set user:1 Ann
  16 del user:2

The first word is the log index. Lines with the same index belong to one write, which happened
as a whole. 'flush' means that all keys are gone. \\n, \\t, \\r, \\\\ and \\xHH replace bytes that
would break a line, and spaces in keys.

An index means nothing in another cluster. The first message on standard error names the
cluster after the index. With --from 17@5d0f2c81a9e64b37, any other cluster is refused, with
status 3.

Any server will do. If it is lost, another one continues after the last index, and a message
says so. No change is missing, and none comes twice.

The exit status is 3 if no server answers within --timeout, or if the servers have forgotten
the changes. That message has 'compacted' in it, and the index from which to continue once you
have read the keys again. A signal ends the command with 0. If it was waiting for its reader,
the status is 3, and the last index may be incomplete.
",
    examples: &["cltraft changes --prefix user:", "cltraft changes --from 1 > history"],
};
