//! The commands that find a mistake and undo it.

use super::{CommandRow, OptionRow, option};

pub(super) const SINCE: OptionRow =
    option("since", "WHEN", "read the log from this index or time on, such as 24h (the last hour)");
const SOURCE: OptionRow =
    option("source", "DIR", "read the past from this archive or data directory, or s3://...");

pub(super) const UNDO: CommandRow = CommandRow {
    name: "undo",
    synonyms: &["revert"],
    forms: &[
        ("", "list the likely mistakes"),
        ("INDEX", "bring back what this entry has destroyed"),
        ("--from WHEN [--to WHEN]", "the same for a range of entries"),
    ],
    options: &[
        option("from", "WHEN", "the first entry: its index, or a time such as 14:05 or '5m ago'"),
        option("to", "WHEN", "the last entry (the newest)"),
        option("db", "N", "only this database"),
        option("match", "PATTERN", "only the keys that fit this pattern, as in KEYS"),
        option("only-removals", "", "only the keys that were deleted, not what was overwritten"),
        option("with-new", "", "also what the range has first created, and then destroyed"),
        option("with-work", "", "also the pops, increments and appends of the range"),
        option("with-deleted", "", "also what clients have deleted since"),
        option(
            "with-expired",
            "",
            "also keys whose time or lease has ended; they then never expire",
        ),
        option(
            "on-conflict",
            "keep|overwrite|refuse",
            "for keys that clients have written since (keep)",
        ),
        option("dry-run", "", "only print the plan, with each key that would change"),
        option("yes", "", "do not ask"),
        SINCE,
        SOURCE,
    ],
    about: "\
Undoes a mistake, such as FLUSHALL, while the application runs, and keeps all that was written
since: old jobs join the new ones, a counter gets its old value added, and what a client has
deleted since stays deleted. It prints its plan, and asks. A second run adds nothing twice, so
repeat it after an interruption. It names each key that it leaves out, and the option that
includes it. The status is 1 if it could not know what you want: there are conflicts, or a
range has left out new keys or the application's work.

It needs the rights of backup and restore. The nodes keep their log for --undo-time.
",
    examples: &[
        "cltraft undo",
        "cltraft undo 4711",
        "cltraft undo --from 14:05 --to 14:20 --match 'user:*' --dry-run",
    ],
};

pub(super) const HISTORY: CommandRow = CommandRow {
    name: "history",
    synonyms: &["blame"],
    forms: &[
        ("KEY", "show which commands have changed a key, and when"),
        ("--match PATTERN", "the same for all keys that fit a pattern"),
    ],
    options: &[
        option("match", "PATTERN", "the keys that fit this pattern, as in KEYS"),
        option("db", "N", "only this database"),
        SINCE,
        SOURCE,
    ],
    about: "\
Prints a line for each change, with the index that 'cltraft undo' takes. It needs the rights of
backup, or with --source no cluster.
",
    examples: &["cltraft history user:7", "cltraft history --match 'user:*' --since 10m"],
};
