//! What the help and the manual page say besides the options: about each command, and in general.

pub const GET: &str = "\
Prints the value of KEY and a newline. The read is linearizable: it sees every write that was
acknowledged before it began. If there is no such key, nothing is printed to standard output,
and the exit status is 1.

Examples:
  cltraft get colour
  cltraft get photo --raw > photo.jpg";

pub const PUT: &str = "\
Writes VALUE, whatever KEY held before. If VALUE is '-', it is read from standard input.
Put -- before a key or value that begins with '-'. By default, a key has up to 64 KiB, and a
value up to 128 MiB or an eighth of the nodes' memory limit, whichever is less.

Examples:
  cltraft put colour blue
  cltraft put photo - < photo.jpg
  cltraft put -- -x -y";

pub const DEL: &str = "\
Deletes KEY. Exits with 1 if there was no such key.

Examples:
  cltraft del colour";

pub const CAS: &str = "\
Compare and set: writes NEW if KEY holds exactly OLD, or with --absent if KEY does not exist.
Exits with 1 if nothing was written.

Examples:
  cltraft cas lock free mine
  cltraft cas --absent lock mine";

pub const INCR: &str = "\
Adds DELTA (1, may be negative) to the decimal 64-bit number that KEY holds and prints the
result. A missing key counts as 0.

Examples:
  cltraft incr visits
  cltraft incr stock -5";

pub const TTL: &str = "\
Prints the time until KEY expires, such as 59.998s, or 'never'. Exits with 1 if there is no
such key.

Examples:
  cltraft ttl session";

pub const EXPIRE: &str = "\
KEY expires after TIME, by the leader's clock. 'never' as TIME removes its expiry. Exits with 1
if there is no such key. (cltraft put --ttl writes a key with an expiry.)

Examples:
  cltraft expire session 30m
  cltraft expire session never";

pub const SCAN: &str = "\
Prints key, tab and value, ordered by the bytes of the keys. Control characters, backslashes
and bytes that are not UTF-8 are written as \\n, \\u{1b}, \\\\ and \\xff.

It finds only the strings of database 0, and says so if the cluster has other keys. redis-cli
reads hashes, lists, sets, sorted sets, streams and the other databases.

It reads in pages, and each page is linearizable. A key that exists all the time is printed
exactly once, whatever is written meanwhile. A key that is created or deleted meanwhile may be
printed or not. (cltraft backup has the state of one moment.)

Examples:
  cltraft scan user:
  cltraft scan --start a --end n --keys-only
  cltraft scan --output json --limit 100";

pub const CHANGES: &str = "\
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

Examples:
  cltraft changes --prefix user:
  cltraft changes --from 1 > history";

pub const LOCK: &str = "\
Waits until nobody else has the lock, and runs COMMAND. Those who wait get it in order. The
exit status is that of COMMAND; 1 if the time of --wait is over, and 127 if it cannot be
started.

The lock is renewed while COMMAND runs. If that fails for too long, COMMAND and all that it
has started get SIGTERM, and then SIGKILL, before anybody else can have the lock. A machine
that was paused may still go on later. So give RAFTKV_LOCK_TOKEN to whatever COMMAND writes
to: the number rises with each holder, and an older one can be refused.
docs/guides/locks.md says more.

Examples:
  cltraft lock nightly -- ./report.sh --all
  cltraft lock nightly --wait 0s -- ./report.sh";

pub const ELECT: &str = "\
Waits until this process leads the election, prints the token of its leadership, and leads
until you stop it. The exit status is 3 if it loses its leadership.

Examples:
  cltraft elect scheduler host-1";

pub const OBSERVE: &str = "\
Prints the token and the value of the present leader, and of each one that follows. Shows
who has a lock, too.

Examples:
  cltraft observe scheduler";

pub const LEASE: &str = "\
The keys of a lease exist as long as somebody renews it. When it expires, they are deleted
together. (cltraft put --lease attaches a key.) Exits with 1 if there is no such lease.

Examples:
  cltraft lease grant 30s
  cltraft put --lease 7587 node/1 alive";

pub const STATUS: &str = "\
Asks every server, and every other member that they list. Prints a table: node, role, term,
commit and applied index, size of the log on disk, leader, uptime, and the connections to its
peers. For a node that does not answer, the table has the reason.

Warnings follow on standard error, such as no majority, no leader, a node that waits or is
refused, or a lost disk. Then the exit status is 1. It is 3 if no server answers. Notes do not
change the exit status: they name members that were not reached, and nodes that were refused
in the last minute.

Roles: leader; follower; candidate and pre-candidate, which ask for votes; learner, a member
without a vote; waiting, a node that belongs to no cluster yet; removed.

Examples:
  cltraft --servers raft-0.raft-service,raft-1.raft-service status";

pub const WHY: &str = "\
Asks every member what is wrong, and prints each answer: who leads, or why nobody does, which
nodes it cannot reach and since when, and what is damaged or lags behind. The exit status is 1
if anything is wrong anywhere, and 3 if no server answers.

Examples:
  cltraft why";

pub const DIGEST: &str = "\
Prints a hash of the whole state, its log index, and the number of keys, such as
5f2c1d0e9ab34c77 index=120 keys=26. The read is linearizable. Equal states have equal hashes.

Examples:
  cltraft digest";

pub const MEMBER: &str = "\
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

Examples:
  cltraft member list
  cltraft member remove raft-3";

pub const TRANSFER: &str = "\
Transfers leadership to NODE, or to the most up-to-date voter, and prints the new leader.
Requests wait for a moment meanwhile, and none is lost. If NODE does not take over within an
election timeout, the leader stays, and the exit status is 3. (After SIGTERM, a leader transfers
leadership by itself.)

Examples:
  cltraft transfer
  cltraft transfer raft-1";

pub const QUEUES: &str = "\
The jobs of Sidekiq, Celery, RQ, Huey and Resque are always protected. For other lists and sorted
sets, NAME is delivered:PATTERN or next-pop:PATTERN, with the rule that confirms a delivery. It may
also be sidekiq, celery, celery:QUEUE, rq, huey or resque, which cover any element of their keys.
See docs/guides/queues.md. Each form prints the patterns afterwards.

Examples:
  cltraft queues protect 'delivered:jobs:*'
  cltraft queues unpark 'queue:*'";

pub const LABEL_LEADER: &str = "\
Runs in a pod, and keeps the label raftkv/role=leader on the pod of the node that leads, and on
no other node's. So a Service can select the leader. The pod's service account must be allowed
to list and patch pods. After an error of the cluster or of Kubernetes it tries again.

Examples:
  cltraft label-leader";

pub const BACKUP: &str = "\
Writes all keys and values of one moment to FILE, while the cluster serves. It has every write
that was acknowledged before the command began. The leader takes a snapshot, and sends it in
pieces. FILE gets its name only after all of it was checked and is on disk. '-' as FILE is
standard output. The command needs the memory of the largest key. --timeout is for each piece.

If the server stops, or has taken newer snapshots, nothing is written (exit status 3). Begin
again.

--keep N writes a file such as raftkv-20260701T090500Z.backup into DIR (the time is in UTC),
reads it again, and then removes the oldest of these files, until there are N. It never touches
files with other names. If the backup fails, all old ones stay. DIR needs disk space for N + 1.

Examples:
  cltraft backup monday.backup
  cltraft backup - | zstd > monday.zst
  cltraft backup --keep 7 /backups";

pub const RESTORE: &str = "\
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

Examples:
  cltraft --servers 10.0.0.1:6000 restore monday.backup
  cltraft restore --replace monday.backup
  cltraft restore --keep-existing --before 2027-01-31T14:05:00Z /archive
  cltraft restore --data-dir /data/raft-0 --name raft-0 monday.backup";

pub const CHECK: &str = "\
Reads a whole backup, and compares every checksum and the digest of the state. Prints the
number of keys, size, digest, log index and cluster. It asks no server. '-' as FILE is
standard input. If the file is damaged, the exit status is 3, and the message says where.

Of an archive, it reads every piece, and prints the indexes and times that it can restore. If
the archive has a gap, the exit status is 1.

Examples:
  cltraft check monday.backup";

pub const CERTS: &str = "\
Makes the files that TLS needs: ca.pem and ca-key.pem, and for
each node and client NAME.pem and NAME-key.pem. A node's certificate is for its name,
localhost, 127.0.0.1, ::1, and --hosts. Certificates are valid for a year, the CA for ten.

Run it again with the same DIR to get new certificates from the same CA. Without options, it
renews all in DIR. A node's certificate keeps its hosts, unless --hosts names others. Running
nodes use the new files within 10 s. Whoever has ca-key.pem can act as any node, so keep it off
the nodes.

Examples:
  cltraft certs tls
  cltraft certs tls --nodes raft-0 --hosts raft-0.example
  cltraft --tls-ca tls/ca.pem status";

pub const IMPORT: &str = "\
From etcd, it copies one revision: all keys with their revisions and versions, and all leases
with their ids and the time that they have left. The cluster's revisions go on above those of
etcd. From Redis, it copies all databases with expiry times and consumer groups, and names
the keys that it cannot take. It stops if a search index would be lost or changed, unless it has
--partial. Any node of a Redis Cluster stands for all its shards.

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

--dry-run needs no cluster. If none is named and none runs on this machine, or with
--redis-conf, it checks whether a single node can take Redis's place. It then names the keys,
commands and settings that would stop that, and exits with 1 if there are any. It also says
how much memory the node needs. Add --follow, so that it reads a snapshot, which has the
search indexes.

Exit status: 0 if the copy is complete; 1 if clients have changed the source meanwhile, if keys
were left out, or if a replica has lost its master; 3 if the cluster was not changed; 4 if it
failed half-way.

Examples:
  cltraft --servers 10.0.0.1:6000 import --from-etcd 10.0.1.1:2379
  cltraft import --from-etcd etcd-0 --etcd-cacert ca.crt --etcd-cert a.crt --etcd-key a.key
  cltraft --servers 10.0.0.1:6000 import --from-redis 10.0.1.1:6379
  cltraft import --from-redis redis://10.0.1.1:6379 --follow
  cltraft import --from-redis redis://10.0.1.1:6379 --cut-over
  cltraft import --from-rdb dump.rdb --dry-run
  cltraft import --from-rdb /var/lib/redis/appendonlydir --merge";

pub const ARCHIVE: &str = "\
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

Examples:
  cltraft archive /archive
  cltraft archive s3://backups/raftkv --keep-for 48h";

pub const REWIND: &str = "\
Finds a mistake, such as FLUSHALL, in the log of a node, and writes the state before it into a
backup, which 'cltraft restore' puts back. It needs no cluster, and never changes DIR, whose
node may run. A node keeps its log for --undo-time. DIR may also be an archive. '-' as FILE
is standard output.

Examples:
  cltraft rewind /data/raft-0
  cltraft rewind /data/raft-0 undo.backup --before 4711";

pub const EXPORT: &str = "\
Writes the keys of all databases as they were at one moment, with their expiry times and
consumer groups, and the functions. A key with a lease expires after the lease's time to live.
Users and revisions are left out, so this is no backup. FILE appears only when it is complete.

Hashes whose fields expire need --for redis-7.4 or --for valkey-9. Without it, the command
names such a key, and exits with 3.

Only a server with the JSON module loads a file that has JSON documents. Search indexes are
written only with --for redis-8.8. The command warns in both cases.

Examples:
  cltraft export --rdb dump.rdb
  cltraft export --rdb dump.rdb --for valkey-9";

pub const UNDO: &str = "\
Undoes a mistake, such as FLUSHALL, while the application runs, and keeps all that was written
since: old jobs join the new ones, a counter gets its old value added, and what a client has
deleted since stays deleted. It prints its plan, and asks. A second run adds nothing twice, so
repeat it after an interruption. It names each key that it leaves out, and the option that
includes it. The status is 1 if it could not know what you want: there are conflicts, or a
range has left out new keys or the application's work.

It needs the rights of backup and restore. The nodes keep their log for --undo-time.

Examples:
  cltraft undo
  cltraft undo 4711
  cltraft undo --from 14:05 --to 14:20 --match 'user:*' --dry-run";

pub const HISTORY: &str = "\
Prints a line for each change, with the index that 'cltraft undo' takes. It needs the rights of
backup, or with --source no cluster.

Examples:
  cltraft history user:7
  cltraft history --match 'user:*' --since 10m";

pub const USER: &str = "\
Users are those of Redis's ACL, and count in every protocol. A RULE is one of ACL SETUSER:
~shop:* for keys, &shop:* for channels, +get or -@admin for commands, on or off. Quote rules
for the shell. One argument may have several. Put -- before an argument that begins with '-'.
A new user is on, and may do only what its rules allow.

add and passwd prompt for the new password on a terminal, and else read it from standard input.
One under 22 characters gets a warning. --user and --password-file say who runs the command.

At first, clients need not log in: they are the user 'default', which may do everything.
'auth enable' turns that user off. It is refused unless another user may run all commands.
'auth disable' gives 'default' all its rights back.

Exits with 1 if there is no such user, or if the user to add exists.

Examples:
  cltraft user add admin '~* &* +@all' --generate-password > admin.password
  cltraft user add shop '~shop:* &shop:* +@all -@admin -@dangerous'
  cltraft user auth enable
  cltraft --user admin --password-file admin.password user list";

pub const BENCH: &str = "\
Sends writes (and reads) to the leader, and measures throughput and latency. The keys bench/0,
bench/1 and so on are overwritten, and stay.

Without --rate the loop is closed: a connection sends the next requests when all of its answers
have come. So a server that stalls gets fewer requests. With --rate, latency counts from the
moment when a request should have been sent. So every request that had to wait shows the stall.
A request without an answer within --timeout has failed. Failed requests are counted by kind,
and not repeated. The exit status is 3 if none was answered.

Examples:
  cltraft bench --clients 100 --reads 90
  cltraft bench --rate 2000 --duration 1m --output json";

pub const VERIFY: &str = "\
Many clients write, read, compare and set, increment and delete a few keys at the same time.
Meanwhile, a checker looks for an order of the operations in which every answer is right, and
each operation takes effect between its beginning and its end (it is linearizable). Kill nodes
meanwhile. Without --duration it runs until you stop it.

A line each second counts the operations: answered, of unknown outcome, not done, and checked.
It also counts windows of operations that were too unclear to decide. An operation without an
answer within --timeout has an unknown outcome.

If no such order exists, it prints the smallest part of the operations that proves it, and
marks the one that does not fit. It leaves the keys as they are, and exits with 1.

Examples:
  cltraft verify --duration 10m --clients 16";

pub const DEMO: &str = "\
Starts raft-0, raft-1 and raft-2 on 127.0.0.1, and runs the demo client, which writes, reads
back and verifies. Kill a node meanwhile. Ctrl-C stops everything, and the data stays. srvraft
must be in the same directory as cltraft, or on the PATH.

'demo node' runs one of raft-0 to raft-6 in the foreground. Give it the options of the demo.

The exit status is 1 if the client reads a wrong value, and 3 if a node does not start.

Examples:
  cltraft demo
  cltraft demo --tls --port 7000
  cltraft demo node raft-3";

pub const HELP: &str = "\
Prints the list of all commands, or more about one.

Examples:
  cltraft help cas";

pub const COMPLETION: &str = "\
Prints a script that lets the shell complete commands and options. Load it in the startup file
of the shell. PROGRAM is cltraft (the default) or srvraft.

Examples:
  echo 'source <(cltraft completion bash)' >> ~/.bashrc
  echo 'source <(cltraft completion zsh)' >> ~/.zshrc
  cltraft completion fish > ~/.config/fish/completions/cltraft.fish
  cltraft completion bash srvraft > /etc/bash_completion.d/srvraft";

pub const MAN: &str = "\
Prints the manual page of PROGRAM: cltraft (the default) or srvraft.

Examples:
  cltraft man > cltraft.1; man ./cltraft.1
  cltraft man srvraft > srvraft.1";

/// What the help of everything and the manual page have after the options.
pub const CHAPTERS: &[(&str, &str)] = &[
    (
        "Arguments",
        "\
Options may come anywhere. Nothing after -- is an option. A TIME is written 500ms, 2s, 1.5s, 2m
or 1h.
",
    ),
    (
        "Servers",
        "\
Their addresses come from --servers, else from the variable RAFTKV_SERVERS. Else, if
MISUBDOMINIODNS is set (in Kubernetes), they are raft-0.$MISUBDOMINIODNS:6000 and so on
(RAFTKV_REPLICAS of them, or 3; RAFTKV_PREFIX instead of 'raft'). Else they are 127.0.0.1:6000,
127.0.0.1:6001 and 127.0.0.1:6002. A host without a port means port 6000.

An address may be a URL, redis://user:password@host:port/0, or rediss:// with --tls-ca. Its
default port is 6379. Keep a URL with a password in RAFTKV_SERVERS, because other users of the
machine can read a command line.
",
    ),
    (
        "TLS",
        "\
With --tls-ca, the client speaks TLS. The certificate of each server must be for the host that
is in its address. The variables RAFTKV_TLS_CA, RAFTKV_TLS_CERT and RAFTKV_TLS_KEY do the same.
'cltraft certs' makes certificates that last a year.
",
    ),
    (
        "Output",
        "\
With --output json, an answer is one object on one line (scan: one for each key). A key or
value that is UTF-8 is a string under its name. Any other is base64 under NAME_base64. Errors
are still text on standard error, with the same exit status. Colours are only for terminals,
and NO_COLOR turns them off.

The demo client never blocks on its output. A line waits a second for a slow reader. Then it is
dropped and counted, and the count follows when the reader continues. The progress of bench,
verify, changes, backup and restore works in the same way. If the reader of standard output
exits, the demo client exits, unless it answers probes (--listen). Other output waits for its
reader. If it cannot be written, the exit status is 3, or 4 after a write.
",
    ),
    (
        "Exit status",
        "  0  done
  1  the answer is no: key missing, not swapped, wrong value read, cluster not healthy
  2  wrong command line
  3  not done: nothing was changed
  4  outcome unknown: the write may or may not have been applied; also if it was, but its
     answer cannot be printed
",
    ),
];
