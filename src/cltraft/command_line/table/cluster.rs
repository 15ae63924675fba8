//! Commands about the cluster, its members and its backups.

use super::{CommandRow, option};

pub const STATUS: CommandRow = CommandRow {
    name: "status",
    synonyms: &["info", "stat"],
    forms: &[("", "a table of all servers, one line each")],
    options: &[],
    about: "\
Asks every server, and every other member that they list. Prints a table: node, role, term,
commit and applied index, size of the log on disk, leader, uptime, and the connections to its
peers. For a node that does not answer, the table has the reason.

Warnings follow on standard error, such as no majority, no leader, a node that waits or is
refused, or a lost disk. Then the exit status is 1. It is 3 if no server answers. Notes do not
change the exit status: they name members that were not reached, and nodes that were refused
in the last minute.

Roles: leader; follower; candidate and pre-candidate, which ask for votes; learner, a member
without a vote; waiting, a node that belongs to no cluster yet; removed.
",
    examples: &["cltraft --servers raft-0.raft-service,raft-1.raft-service status"],
};

pub const WHY: CommandRow = CommandRow {
    name: "why",
    synonyms: &[],
    forms: &[("", "why there is no leader, or what else is wrong, in words")],
    options: &[],
    about: "\
Asks every member what is wrong, and prints each answer: who leads, or why nobody does, which
nodes it cannot reach and since when, and what is damaged or lags behind. The exit status is 1
if anything is wrong anywhere, and 3 if no server answers.
",
    examples: &["cltraft why"],
};

pub const DIGEST: CommandRow = CommandRow {
    name: "digest",
    synonyms: &["hash"],
    forms: &[("", "a hash of the whole store, its log index and number of keys")],
    options: &[],
    about: "\
Prints a hash of the whole state, its log index, and the number of keys, such as
5f2c1d0e9ab34c77 index=120 keys=26. The read is linearizable. Equal states have equal hashes.
",
    examples: &["cltraft digest"],
};

pub const MEMBER: CommandRow = CommandRow {
    name: "member",
    synonyms: &["nodes", "add", "join", "promote"],
    forms: &[
        ("list", "a table of the cluster's members, from the leader"),
        ("add NODE", "add a waiting node as a learner"),
        ("promote NODE", "make a voter of a learner that has caught up"),
        ("remove NODE", "remove a member"),
        ("level LEVEL", "set the feature level, after an upgrade or before going back"),
    ],
    options: &[],
    about: "\
list asks the leader, and prints a table: node, number, voter or learner (which has no vote),
the incarnation of its data directory, its address, and who leads. It includes nodes that wait
to join.

add adds a waiting node as a learner. If a member has the same name, it has lost its disk, and
the same step removes it. promote makes a voter of a learner that has caught up.

remove removes a member. Stop it afterwards. With an empty data directory it can join again. A
node also leaves by itself if you create the file 'leave' in its data directory, and stop it.

level sets the feature level. Replacing the programs does not raise it, and a new cluster
begins at the highest one. Nodes that do not know the level cannot join.
docs/guides/upgrades.md has the level of each release, and the steps for going back.

By default (srvraft --auto-members on), the leader adds, promotes and replaces nodes by
itself. A node with --learner on is not promoted: see docs/guides/standby.md. Only one change
happens at a time. 'not possible' (exit status 3) means that nothing was done, and says why.
",
    examples: &["cltraft member list", "cltraft member remove raft-3"],
};

pub const TRANSFER: CommandRow = CommandRow {
    name: "transfer",
    synonyms: &["handover", "move-leader"],
    forms: &[("[NODE]", "make NODE the leader, or the most up-to-date voter")],
    options: &[],
    about: "\
Transfers leadership to NODE, or to the most up-to-date voter, and prints the new leader.
Requests wait for a moment meanwhile, and none is lost. If NODE does not take over within an
election timeout, the leader stays, and the exit status is 3. (After SIGTERM, a leader transfers
leadership by itself.)
",
    examples: &["cltraft transfer", "cltraft transfer raft-1"],
};

pub(super) const QUEUES: CommandRow = CommandRow {
    name: "queues",
    synonyms: &["protect"],
    forms: &[
        ("list", "the protected queues, and their held, returned and parked elements"),
        ("protect NAME...", "a popped job returns unless its delivery is confirmed"),
        ("unprotect NAME...", "end that; the jobs of the known libraries stay protected"),
        ("unpark [PATTERN]", "put parked jobs back into their queues, or into those that match"),
    ],
    options: &[],
    about: "\
The jobs of Sidekiq, Celery, RQ, Huey and Resque are always protected. For other lists and sorted
sets, NAME is delivered:PATTERN or next-pop:PATTERN, with the rule that confirms a delivery. It may
also be sidekiq, celery, celery:QUEUE, rq, huey or resque, which cover any element of their keys.
See docs/guides/queues.md. Each form prints the patterns afterwards.
",
    examples: &["cltraft queues protect 'delivered:jobs:*'", "cltraft queues unpark 'queue:*'"],
};

pub const LABEL_LEADER: CommandRow = CommandRow {
    name: "label-leader",
    synonyms: &[],
    forms: &[("", "on Kubernetes: keep a label on the leader's pod, until you stop it")],
    options: &[],
    about: "\
Runs in a pod, and keeps the label raftkv/role=leader on the pod of the node that leads, and on
no other node's. So a Service can select the leader. The pod's service account must be allowed
to list and patch pods. After an error of the cluster or of Kubernetes it tries again.
",
    examples: &["cltraft label-leader"],
};

pub const BACKUP: CommandRow = CommandRow {
    name: "backup",
    synonyms: &["dump", "save", "snapshot"],
    forms: &[
        ("FILE", "write the state of one moment to FILE ('-': standard output)"),
        ("--keep N DIR", "write it to a new file in DIR, and remove the oldest beyond N"),
    ],
    options: &[
        option("force", "", "replace an existing file"),
        option("keep", "N", "FILE is a directory: keep the N newest backups in it"),
    ],
    about: "\
Writes all keys and values of one moment to FILE, while the cluster serves. It has every write
that was acknowledged before the command began. The leader takes a snapshot, and sends it in
pieces. FILE gets its name only after all of it was checked and is on disk. '-' as FILE is
standard output. The command needs the memory of the largest key. --timeout is for each piece.

If the server stops, or has taken newer snapshots, nothing is written (exit status 3). Begin
again.

--keep N writes a file such as raftkv-20260701T090500Z.backup into DIR (the time is in UTC),
reads it again, and then removes the oldest of these files, until there are N. It never touches
files with other names. If the backup fails, all old ones stay. DIR needs disk space for N + 1.
",
    examples: &[
        "cltraft backup monday.backup",
        "cltraft backup - | zstd > monday.zst",
        "cltraft backup --keep 7 /backups",
    ],
};

pub const RESTORE: CommandRow = CommandRow {
    name: "restore",
    synonyms: &["load"],
    forms: &[
        ("FILE", "write the keys of a backup or an archive into a cluster"),
        ("--abort", "end an interrupted restore or import"),
    ],
    options: &[
        option("replace", "", "remove all keys of the cluster first"),
        option(
            "merge",
            "",
            "keep the cluster's keys, and overwrite only those that the backup has, too",
        ),
        option("keep-existing", "", "restore only the keys that the cluster lacks"),
        option("db", "N", "restore only this database"),
        option("match", "PATTERN", "restore only the keys that fit this pattern, as in KEYS"),
        option("before", "WHEN", "the index of an entry, or a time such as 14:05 or '5m ago'"),
        option("abort", "", "serve clients again, with the keys that have arrived"),
        option("with-users", "", "restore users and passwords, even if the cluster has its own"),
        option(
            "data-dir",
            "DIR",
            "write this node's data directory, before a new cluster's first start",
        ),
        option("name", "NODE", "with --data-dir: the node, such as raft-0"),
        option("cluster", "TEXT", "with --data-dir: as srvraft --cluster (raftkv)"),
    ],
    about: "\
Checks all of FILE, and then writes its keys and values into the cluster. They keep their
revisions, versions and leases, and the cluster's revisions go on above those of the backup.
Without an option, a cluster with keys is refused, with exit status 3. At the end it compares
the cluster's digest with that of the backup. Members, sessions and the cluster's id are not
restored. Neither are users, if the cluster has a password or users of its own. '-' as FILE is
standard input.

FILE may also be an archive, or a node's data directory. The command then restores their newest
state, or the one that --before names. That needs as much memory as the data.

--keep-existing, --db and --match restore keys as new writes, and nothing else. They send only
the keys that the cluster needs, and name those that they leave out. They exit with 1 if they
leave out a key because its lease is gone.

--replace first removes all keys and leases, at one moment. Until the end, the cluster holds
the commands of its clients, and then answers LOADING. So does a restore into an empty cluster.
After an interruption, run the command again, or end it with --abort. Below feature level 10
clients are not held, and the command exits with 1 if they have written meanwhile.

--data-dir lets a new cluster begin with a backup, so that no client can be faster. It writes
the data directory of the first initial member, raft-0, before that node starts. The others
start empty, and join it. --servers names all initial members, raft-0 first. The command waits
until all others answer (with --timeout, only so long). It does nothing, and exits with 0, if
the directory has data, if the node is not the first member, or if any of them knows a cluster.
So it may run before every start of every node, also after raft-0 has lost its disk.

Exit status: 0 also if only the writes of clients differ from the backup; 1 if keys are
missing; 3 if nothing was changed; 4 if it failed half-way.
",
    examples: &[
        "cltraft --servers 10.0.0.1:6000 restore monday.backup",
        "cltraft restore --replace monday.backup",
        "cltraft restore --keep-existing --before 2027-01-31T14:05:00Z /archive",
        "cltraft restore --data-dir /data/raft-0 --name raft-0 monday.backup",
    ],
};

pub const CHECK: CommandRow = CommandRow {
    name: "check",
    synonyms: &[],
    forms: &[("FILE", "whether a backup or an archive is whole; needs no cluster")],
    options: &[],
    about: "\
Reads a whole backup, and compares every checksum and the digest of the state. Prints the
number of keys, size, digest, log index and cluster. It asks no server. '-' as FILE is
standard input. If the file is damaged, the exit status is 3, and the message says where.

Of an archive, it reads every piece, and prints the indexes and times that it can restore. If
the archive has a gap, the exit status is 1.
",
    examples: &["cltraft check monday.backup"],
};

pub const CERTS: CommandRow = CommandRow {
    name: "certs",
    synonyms: &["cert", "tls", "ca"],
    forms: &[("DIR", "make a CA, and certificates for nodes and clients, in DIR")],
    options: &[
        option("nodes", "NAME,...", "names of the nodes (raft-0,raft-1,raft-2)"),
        option("hosts", "HOST,...", "more names and addresses that clients dial"),
        option("clients", "NAME,...", "names of the clients (client)"),
    ],
    about: "\
Makes the files that TLS needs: ca.pem and ca-key.pem, and for
each node and client NAME.pem and NAME-key.pem. A node's certificate is for its name,
localhost, 127.0.0.1, ::1, and --hosts. Certificates are valid for a year, the CA for ten.

Run it again with the same DIR to get new certificates from the same CA. Without options, it
renews all in DIR. A node's certificate keeps its hosts, unless --hosts names others. Running
nodes use the new files within 10 s. Whoever has ca-key.pem can act as any node, so keep it off
the nodes.
",
    examples: &[
        "cltraft certs tls",
        "cltraft certs tls --nodes raft-0 --hosts raft-0.example",
        "cltraft --tls-ca tls/ca.pem status",
    ],
};

pub(crate) const IMPORT: CommandRow = CommandRow {
    name: "import",
    synonyms: &["migrate"],
    forms: &[
        ("--from-etcd ENDPOINTS", "copy the keys and leases of etcd into a cluster"),
        ("--from-redis ADDRESS", "copy all databases of Redis or Valkey into a cluster"),
        ("--from-rdb FILE", "copy an RDB file or an append-only file into a cluster"),
    ],
    options: &[
        option("from-etcd", "ENDPOINTS", "members of etcd, as for etcdctl --endpoints"),
        option("etcd-cacert", "FILE", "speak TLS with etcd, whose certificates come from this CA"),
        option("etcd-cert", "FILE", "a client certificate for etcd"),
        option("etcd-key", "FILE", "its private key"),
        option("etcd-user", "NAME", "a user of etcd who may read all keys"),
        option(
            "etcd-password-file",
            "FILE",
            "a file with the password (else from ETCDCTL_PASSWORD)",
        ),
        option("from-redis", "ADDRESS", "HOST[:PORT], or a URL as for redis-py"),
        option("follow", "", "act as a replica of Redis, and apply its writes until --cut-over"),
        option("cut-over", "", "pause Redis's writers, and end the import that follows it"),
        option("force", "", "with --cut-over: even without Redis, or if jobs may be lost"),
        option(
            "redis-cacert",
            "FILE",
            "speak TLS with Redis, whose certificate comes from this CA",
        ),
        option("redis-cert", "FILE", "a client certificate for Redis"),
        option("redis-key", "FILE", "its private key"),
        option("redis-user", "NAME", "a user of Redis who may read all keys, and run INFO"),
        option("redis-password-file", "FILE", "a file with the password (else from REDISCLI_AUTH)"),
        option(
            "from-rdb",
            "FILE",
            "dump.rdb or appendonlydir, also gzipped; '-' is standard input",
        ),
        option("dry-run", "", "only say whether Redis's data fit, and what raftkv lacks"),
        option("partial", "", "with --replace or --follow: leave out what cannot be copied"),
        option("merge", "", "add to the keys that the cluster has"),
        option(
            "on-conflict",
            "WHAT",
            "with --merge: refuse (default), keep or overwrite keys that differ",
        ),
        option("replace", "", "remove all keys of the cluster first"),
    ],
    about: "\
From etcd, it copies one revision: all keys with their revisions and versions, and all leases
with their ids and the time that they have left. The cluster's revisions go on above those of
etcd. From Redis, it copies databases 0 to 15 with expiry times and consumer groups, and names
the keys that it cannot take. Any node of a Redis Cluster stands for all its shards.

It only reads from the source. Stop the source's clients first, because later writes are not
copied. Neither are users, roles and older revisions. It keeps the copy in a temporary file
(TMPDIR), and changes the cluster only when it knows that all of it fits.

With --follow, Redis's clients go on. The import loads a snapshot, applies every later write,
and shows its lag. To end it, run the same command with --cut-over in place of --follow. That
pauses Redis's writers for 24 hours, and exits with 0 when the cluster has their last write.
Until then, no key expires in the cluster, and other clients' writes get READONLY. A job that runs
at the cut-over cannot return to its queue, so --cut-over refuses until Sidekiq is quiet.

If Redis or the import is lost, --cut-over --force makes the cluster writable with what it has,
and exits with 1. Without --from-redis, it leaves Redis alone. An incomplete first copy also needs
--partial. To start over after a move, or with a Redis that has restarted, take a backup, and then
run --follow --replace --force, which removes the copy.

A cluster with keys needs --replace or --merge. A merge first names the keys that both stores
have with other contents. Any other import marks the cluster as incomplete until its end, so
that it refuses etcd's clients. After an interruption, run the command again.

Exit status: 0 if the copy is complete; 1 if clients have changed the source meanwhile, if keys
were left out, or if a replica has lost its master; 3 if the cluster was not changed; 4 if it
failed half-way.
",
    examples: &[
        "cltraft --servers 10.0.0.1:6000 import --from-etcd 10.0.1.1:2379",
        "cltraft import --from-etcd etcd-0 --etcd-cacert ca.crt --etcd-cert a.crt --etcd-key a.key",
        "cltraft --servers 10.0.0.1:6000 import --from-redis 10.0.1.1:6379",
        "cltraft import --from-redis redis://10.0.1.1:6379 --follow",
        "cltraft import --from-redis redis://10.0.1.1:6379 --cut-over",
        "cltraft import --from-rdb dump.rdb --dry-run",
        "cltraft import --from-rdb /var/lib/redis/appendonlydir --merge",
    ],
};

pub(super) const ARCHIVE: CommandRow = CommandRow {
    name: "archive",
    synonyms: &["replicate"],
    forms: &[
        ("TARGET", "back up continuously, to a directory or to s3://BUCKET/PREFIX"),
        ("--ended", "tell the cluster that its archive has ended on purpose"),
    ],
    options: &[
        option("keep-for", "TIME", "how far back a restore can go (168h)"),
        option("max-size", "SIZE", "the oldest moments go beyond this size (the volume's)"),
        option("listen", "ADDR", "answer /readyz at this address and port"),
        option("ended", "", "the cluster no longer reports that the archive has stopped"),
    ],
    about: "\
Copies a snapshot and then every committed entry into TARGET, until it is stopped. It goes on
after a failover, and where it has left off after its own restart. 'cltraft restore TARGET'
restores any moment of the archive, and 'cltraft check TARGET' verifies it. An archive belongs
to one cluster, and follows it through 'srvraft recover'. For another cluster, the exit status
is 3. If the archiver stops, 'cltraft status' warns until it runs again, or until --ended.

S3 is configured as for AWS's tools: by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a
profile in ~/.aws, or the role of a service account; by AWS_REGION, AWS_ENDPOINT_URL and
AWS_CA_BUNDLE; and by HTTPS_PROXY. RAFTKV_S3_SSE (AES256 or aws:kms) and
RAFTKV_S3_SSE_KMS_KEY_ID ask for server-side encryption. RAFTKV_S3_ADDRESSING_STYLE
(virtual or path) outranks the profile's addressing_style.
",
    examples: &["cltraft archive /archive", "cltraft archive s3://backups/raftkv --keep-for 48h"],
};

pub(super) const REWIND: CommandRow = CommandRow {
    name: "rewind",
    synonyms: &[],
    forms: &[
        ("DIR", "list the destructive entries in a data directory or an archive"),
        ("DIR FILE --before WHEN", "write a backup of the state before an entry or a time"),
    ],
    options: &[
        option("before", "WHEN", "the index of an entry, or a time such as 14:05 or '5m ago'"),
        option("force", "", "replace FILE if it exists"),
        super::undo::SINCE,
    ],
    about: "\
Finds a mistake, such as FLUSHALL, in the log of a node, and writes the state before it into a
backup, which 'cltraft restore' puts back. It needs no cluster, and never changes DIR, whose
node may run. A node keeps its log for --undo-time. DIR may also be an archive. '-' as FILE
is standard output.
",
    examples: &[
        "cltraft rewind /data/raft-0",
        "cltraft rewind /data/raft-0 undo.backup --before 4711",
    ],
};

pub(crate) const EXPORT: CommandRow = CommandRow {
    name: "export",
    synonyms: &["rdb"],
    forms: &[("--rdb FILE", "write all keys into a file that Redis and Valkey load")],
    options: &[
        option("rdb", "FILE", "the file; '-' is standard output"),
        option(
            "for",
            "redis-7.0|redis-7.4|redis-8.8|valkey-9",
            "the oldest server that is to load it (redis-7.0, which Valkey loads too)",
        ),
        option("force", "", "replace FILE if it exists"),
    ],
    about: "\
Writes the keys of all databases as they were at one moment, with their expiry times and
consumer groups, and the functions. A key with a lease expires after the lease's time to live.
Users and revisions are left out, so this is no backup. FILE appears only when it is complete.

Hashes whose fields expire need --for redis-7.4 or --for valkey-9. Without it, the command
names such a key, and exits with 3.

Only a server with the JSON module loads a file that has JSON documents. Search indexes are
written only with --for redis-8.8. The command warns in both cases.
",
    examples: &["cltraft export --rdb dump.rdb", "cltraft export --rdb dump.rdb --for valkey-9"],
};
