//! Commands about locks, elections and leases.

use super::{CommandRow, option};

const TTL: super::OptionRow =
    option("ttl", "TIME", "how long it lasts if this process crashes (10s)");

pub const LOCK: CommandRow = CommandRow {
    name: "lock",
    synonyms: &["flock", "mutex"],
    forms: &[("NAME -- COMMAND [ARG ...]", "run COMMAND while nobody else has the lock NAME")],
    options: &[
        TTL,
        option("wait", "TIME", "give up if others have it for so long (else it waits)"),
    ],
    about: "\
Waits until nobody else has the lock, and runs COMMAND. Those who wait get it in order. The
exit status is that of COMMAND; 1 if the time of --wait is over, and 127 if it cannot be
started.

The lock is renewed while COMMAND runs. If that fails for too long, COMMAND and all that it
has started get SIGTERM, and then SIGKILL, before anybody else can have the lock. A machine
that was paused may still go on later. So give RAFTKV_LOCK_TOKEN to whatever COMMAND writes
to: the number rises with each holder, and an older one can be refused.
docs/guides/locks.md says more.
",
    examples: &[
        "cltraft lock nightly -- ./report.sh --all",
        "cltraft lock nightly --wait 0s -- ./report.sh",
    ],
};

pub const ELECT: CommandRow = CommandRow {
    name: "elect",
    synonyms: &["campaign"],
    forms: &[("NAME VALUE", "lead the election NAME as VALUE, until you stop it")],
    options: &[TTL],
    about: "\
Waits until this process leads the election, prints the token of its leadership, and leads
until you stop it. The exit status is 3 if it loses its leadership.
",
    examples: &["cltraft elect scheduler host-1"],
};

pub const OBSERVE: CommandRow = CommandRow {
    name: "observe",
    synonyms: &[],
    forms: &[("NAME", "a line for each leader of the election NAME, until you stop it")],
    options: &[],
    about: "\
Prints the token and the value of the present leader, and of each one that follows. Shows
who has a lock, too.
",
    examples: &["cltraft observe scheduler"],
};

pub const LEASE: CommandRow = CommandRow {
    name: "lease",
    synonyms: &["leases"],
    forms: &[
        ("grant TIME", "make a lease, and print its id"),
        ("keepalive ID", "renew the lease once"),
        ("revoke ID", "end the lease, and remove its keys"),
        ("ttl ID", "its remaining time, and its keys"),
        ("list", "the ids of all leases"),
    ],
    options: &[],
    about: "\
The keys of a lease exist as long as somebody renews it. When it expires, they are deleted
together. (cltraft put --lease attaches a key.) Exits with 1 if there is no such lease.
",
    examples: &["cltraft lease grant 30s", "cltraft put --lease 7587 node/1 alive"],
};
