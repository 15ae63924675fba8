//! The texts of `srvraft --help`. `cltraft` makes the manual page and the completions from them, too.

use super::flags::{FLAGS, Flag};
use super::{leave, recover};

pub const SUMMARY: &str = "one node of a replicated key/value store";

pub const USAGE: &str = "\
srvraft [FILE] [NAME] [--FLAG VALUE]...
       srvraft recover NAME [--data-dir DIR] --accept-loss-of NAME,...
       srvraft leave-if-scaled-down [NAME] [--data-dir DIR]";

pub const INTRODUCTION: &str = "\
Without NAME and --peers, it is a single node, raft-0, on 127.0.0.1:6000, with its page on port
6100 and its data in ./data/raft-0. It can grow into a cluster later.

NAME ends in the node's number, such as raft-0; the default is MINOMBREPOD or RAFTKV_NAME.
Every flag may also be given in the environment: RAFTKV_LISTEN for --listen.
TIME is a number with ms, s, m or h; SIZE a number of bytes, or with KiB, MiB or GiB. KB, MB and
GB mean the same. A switch also takes true and false, or yes and no.

Redis's settings work as flags, too: --port 6379 --maxmemory 1gb --unixsocket PATH. FILE is a
redis.conf, or - for standard input, and may also have these flags without their dashes. With
FILE, or under the name redis-server or valkey-server, the node has Redis's defaults: port 6379
on all addresses, and its data in the subdirectory raftkv of --dir.
";

/// The titles under which `--help` lists the flags, and the names of those.
#[rustfmt::skip]
const GROUPS: &[(&str, &str)] = &[
    ("Usual flags", "listen data-dir peers advertise requirepass standalone-port memory-limit http \
        log-level"),
    ("Cluster", "cluster replicas auto-members learner heartbeat election lease-reads leader-priority \
        request-timeout stop-delay resolv-conf hosts"),
    ("Access", "requirepass-file protected-mode trusted-hosts join-password-file \
        cluster-secret-file cluster-secret-optional local-admin audit audit-writes http-hosts \
        http-keys"),
    ("TLS", "tls-cert tls-key tls-ca tls-clients tls-peers"),
    ("Redis clients", "sentinel-port sentinel-requirepass sentinel-requirepass-file cluster-enabled \
        notify-keyspace-events direct-messages protect-queues script-timeout"),
    ("Size of the data", "store-bytes-max maxmemory-policy evictable key-bytes-max value-bytes-max"),
    ("Disk and history", "undo-time history-bytes history-time snapshot-log-bytes segment-bytes"),
    ("Limits of connections", "connections-max client-idle-timeout client-pipeline-max \
        client-outbox-bytes-max buffers-bytes-max unread-bytes-max unserved-bytes-max"),
    ("Limits of replication", "append-bytes-max inflight-messages-max inflight-bytes-max \
        uncommitted-bytes-max"),
];

/// What follows the flags: titles and texts.
pub const CHAPTERS: &[(&str, &str)] = &[
    (
        "Examples",
        "\
A single node:
  srvraft

In the place of a Redis:
  srvraft /etc/redis/redis.conf

One of three, on the machine 10.0.0.1 of a private network:
  srvraft raft-0 --listen 10.0.0.1:6000 --requirepass-file password \\
    --peers raft-0=10.0.0.1:6000,raft-1=10.0.0.2:6000,raft-2=10.0.0.3:6000

In Kubernetes, with MISUBDOMINIODNS=raft-service.default.svc.cluster.local:
  srvraft raft-0

Three nodes on this machine, with a client that verifies them:
  cltraft demo
",
    ),
    (
        "Commands",
        "\
leave-if-scaled-down is the preStop hook of a StatefulSet. If the set has shrunk, the node
leaves the cluster when it is stopped, and can join again later.

recover helps if a majority of the disks is lost. It makes a cluster out of the data directory
of one node, and gives up what only the others had acknowledged. --accept-loss-of must name all
of them. It asks them first, and refuses while a majority answers. Afterwards, empty nodes join
by themselves. If the node runs, it stops, and recovers when it starts again. So this also works
in its container.
",
    ),
    (
        "Signals",
        "\
SIGTERM, SIGINT, SIGQUIT, SIGALRM, SIGXCPU and SIGPWR stop the node; a leader first transfers
leadership. After a second one it exits at once. SIGUSR1 and SIGUSR2 write its state to the log.
SIGHUP reloads nothing. If the terminal was closed, it stops the node, but not under nohup.
",
    ),
    (
        "Logging",
        "\
The log goes to standard error. The node never waits for it: it drops and counts lines that
cannot be written (INFO: log_lines_dropped), and logs the count as soon as it can.
",
    ),
    (
        "Memory",
        "\
A node stays within --memory-limit, which defaults to the memory of its container or machine.
The store may have 13/16 of it less 16 MiB, and counts 40 bytes for each key. Large requests,
replies and snapshots borrow what is free. A full store refuses growth, unless it may evict.
",
    ),
    (
        "Exit status",
        "0 after a signal to stop, 1 if it cannot start or continue, 2 for a wrong command line.\n",
    ),
];

/// The name, the summary and the flags of each command.
pub fn commands() -> [(&'static str, &'static str, Vec<&'static Flag>); 2] {
    [
        (recover::COMMAND, "make a cluster out of one surviving node", recover::flags()),
        (leave::COMMAND, "the preStop hook of a StatefulSet", leave::flags()),
    ]
}

pub fn text() -> String {
    let mut text = format!("srvraft: {SUMMARY}.\n\nUsage: {USAGE}\n\n{INTRODUCTION}");
    let row = |usage: &str, help: &str| format!("  {usage:<30} {help}\n");
    for (title, names) in GROUPS {
        text += &format!("\n{title}:\n");
        for flag in names.split(' ').filter_map(|name| FLAGS.iter().find(|it| it.name == name)) {
            text += &row(&format!("--{} {}", flag.name, flag.value), &flag.described());
        }
    }
    text += "\nAbout the program:\n";
    text += &row("-h, --help", "this text");
    text += &row("-V, --version", "version, commit, and versions of the formats");
    text.extend(CHAPTERS.iter().map(|(title, chapter)| format!("\n{title}:\n{chapter}")));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_is_in_one_group() {
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let mut all: Vec<_> = FLAGS.iter().map(|flag| flag.name).collect();
        grouped.sort_unstable();
        all.sort_unstable();
        assert_eq!(grouped, all);
    }
}
