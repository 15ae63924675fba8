"""The cases of etcd_clients.py for etcdctl. ETCDCTL names another program."""

import base64
import json
import os
import queue
import re
import signal
import socket
import subprocess
import tempfile
import threading
import time

ETCDCTL = os.environ.get("ETCDCTL", "etcdctl")
# HOST:PORT of each node, from the command line.
ENDPOINTS = []

COMPACTED = "etcdserver: mvcc: required revision has been compacted"
FUTURE = "etcdserver: mvcc: required revision is a future revision"


def same(found, expected):
    assert found == expected, f"expected {expected!r}, found {found!r}"


def until(what, condition, seconds=10):
    end = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < end, f"waited {seconds} s until {what}"
        time.sleep(0.05)
    return found


def command(words, endpoints=ENDPOINTS):
    return [ETCDCTL, f"--endpoints={','.join(endpoints)}", *words]


def run_ctl(words, text="", endpoints=ENDPOINTS):
    return subprocess.run(
        command(words, endpoints), input=text.encode(), capture_output=True, check=False
    )


def ctl(*words, text="", endpoints=ENDPOINTS):
    """What it prints."""
    done = run_ctl(words, text, endpoints)
    assert done.returncode == 0, f"etcdctl {' '.join(words)[:200]}: {done.stderr.decode()[-300:]}"
    return done.stdout.decode()


def in_json(*words, text=""):
    return json.loads(ctl(*words, "-w", "json", text=text))


def refuses(reason, *words, text=""):
    done = run_ctl(words, text)
    assert done.returncode != 0, f"etcdctl {' '.join(words)} is not refused"
    last = done.stderr.decode().strip().split("\n")[-1]
    assert reason in last, f"etcdctl {' '.join(words)} says {last!r}, not {reason!r}"


def transaction(compares, success, failure=()):
    return "\n".join([*compares, "", *success, "", *failure, "", ""])


class Running:
    """An etcdctl that runs until the end of the block, in which its lines are awaited."""

    def __init__(self, *words):
        self.process = subprocess.Popen(
            command(words),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.lines = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.process.stdout:
            self.lines.put(line.rstrip("\n"))
        self.lines.put(None)

    def expect(self, *lines):
        for line in lines:
            same(self.lines.get(timeout=10), line)

    def expect_start(self, start):
        line = self.lines.get(timeout=10)
        assert line is not None and line.startswith(start), f"expected {start!r}..., found {line!r}"
        return line

    def say(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()

    def end(self):
        """As control-C does: it gives back what it has."""
        self.process.send_signal(signal.SIGINT)
        self.process.wait(timeout=10)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def ctl_put(p):
    same(ctl("put", p + "a", "1"), "OK\n")
    same(ctl("put", p + "a", "2", "--prev-kv"), f"OK\n{p}a\n1\n")
    same(ctl("put", p + "a", text="from\nstdin"), "OK\n")
    same(ctl("get", p + "a"), f"{p}a\nfrom\nstdin\n")
    lease = ctl("lease", "grant", "60").split()[1]
    ctl("put", p + "a", "3", f"--lease={lease}")
    ctl("put", p + "a", "4", "--ignore-lease")
    ctl("put", p + "a", "--ignore-value")
    [kv] = in_json("get", p + "a")["kvs"]
    assert "lease" not in kv and base64.b64decode(kv["value"]) == b"4", kv
    refuses("etcdserver: key not found", "put", p + "none", "--ignore-value")
    refuses("etcdserver: key is not provided", "put", "", "1")
    refuses("etcdserver: requested lease not found", "put", p + "a", "1", "--lease=123456")


def ctl_get(p):
    for key, value in ("b", "3"), ("a", "2"), ("c", "1"), ("b", "3"):
        ctl("put", p + key, value)

    def keys(*flags):
        return "".join(ctl("get", p, "--prefix", "--keys-only", *flags).replace(p, "").split())

    same(ctl("get", p + "none"), "")
    same(ctl("get", p, "--prefix", "--print-value-only"), "2\n3\n1\n")
    same(ctl("get", p + "a", p + "c", "--print-value-only"), "2\n3\n")
    same(
        ctl("get", p + "a", "--hex"),
        "".join(f"\\x{byte:02x}" for byte in f"{p}a".encode()) + "\n\\x32\n",
    )
    orders = {"KEY": "abc", "CREATE": "bac", "MODIFY": "acb", "VALUE": "cab"}
    for target, order in orders.items():
        same(keys(f"--sort-by={target}", "--order=ASCEND"), order)
        same(keys(f"--sort-by={target}", "--order=DESCEND"), order[::-1])
    same(keys("--sort-by=VERSION", "--order=DESCEND", "--limit=1"), "b")
    same(ctl("get", p + "b", "--from-key", "--limit=2", "--print-value-only"), "3\n1\n")
    if "--count-only" in ctl("get", "--help"):
        assert '"Count" : 3\n' in ctl("get", p, "--prefix", "--count-only", "-w", "fields")
    answer = in_json("get", p, "--prefix", "--limit=2")
    assert answer["more"] and answer["count"] == 3 and len(answer["kvs"]) == 2, answer
    same(ctl("get", p + "a", "--consistency=s", "--print-value-only"), "2\n")
    fields = ctl("get", p + "b", "-w", "fields")
    for field in f'"Key" : "{p}b"', '"Version" : 2', '"Value" : "3"', '"Lease" : 0', '"More" : false':
        assert field + "\n" in fields, fields


def ctl_get_at_a_revision(p):
    first = in_json("put", p + "a", "1")["header"]["revision"]
    ctl("put", p + "a", "2")
    ctl("put", p + "b", "1")
    deleted = in_json("del", p + "a")["header"]["revision"]
    same(ctl("get", p + "a"), "")
    same(ctl("get", p, "--prefix", f"--rev={first}"), f"{p}a\n1\n")
    same(ctl("get", p, "--prefix", f"--rev={deleted - 1}"), f"{p}a\n2\n{p}b\n1\n")
    same(ctl("get", p, "--prefix", f"--rev={deleted}"), f"{p}b\n1\n")
    refuses(FUTURE, "get", p + "a", f"--rev={deleted + 1000000}")


def ctl_del(p):
    for key in "abcdef":
        ctl("put", p + key, key)
    same(ctl("del", p + "none"), "0\n")
    same(ctl("del", p + "a", "--prev-kv"), f"1\n{p}a\na\n")
    same(ctl("del", p + "b", p + "d"), "2\n")
    same(ctl("del", p + "d", "--prefix"), "1\n")
    # No other case has keys behind this one.
    ctl("put", "\N{PILE OF POO}1", "")
    ctl("put", "\N{PILE OF POO}2", "")
    same(ctl("del", "\N{PILE OF POO}", "--from-key"), "2\n")
    same(ctl("del", p, "--prefix"), "2\n")


def ctl_txn(p):
    a, b, missing = (f'"{p}{name}"' for name in ("a", "b", "missing"))
    ctl("put", p + "a", "1")
    [kv] = in_json("get", p + "a")["kvs"]
    holds = [
        f'mod({a}) = "{kv["mod_revision"]}"',
        f'create({a}) > "0"',
        f'version({a}) = "1"',
        f'value({a}) < "2"',
    ]
    holds += [f'create({missing}) = "0"', f'value({a}) != "2"']
    success = [f"put {p}b 2", f"get {p}b", f"del {p}a"]
    same(ctl("txn", text=transaction(holds, success)), f"SUCCESS\n\nOK\n\n{p}b\n2\n\n1\n")
    answer = in_json(
        "txn", text=transaction([f'version({b}) = "2"'], [f"del {p}b"], [f"get {p}b", f"put {p}c 1"])
    )
    assert "succeeded" not in answer, answer
    [found] = answer["responses"][0]["Response"].values()
    [kv] = found["kvs"]
    same(base64.b64decode(kv["value"]), b"2")
    for wrong in f'mod({b}) = "1"', f'create({b}) = "0"', f'version({b}) > "1"', f'value({b}) = "3"':
        same(ctl("txn", text=transaction([wrong], [], [f"get {p}b"])), f"FAILURE\n\n{p}b\n2\n")
    twice = transaction([], [f"put {p}a 1", f"put {p}a 2"])
    refuses("etcdserver: duplicate key given in txn request", "txn", text=twice)
    # All changes of a transaction have its revision.
    header = in_json("txn", text=transaction([], [f"put {p}x 1", f"put {p}y 1"]))["header"]
    same(
        [kv["mod_revision"] for kv in in_json("get", p + "x", p + "z")["kvs"]], [header["revision"]] * 2
    )


def ctl_compaction(p):
    old = in_json("put", p + "a", "1")["header"]["revision"]
    new = in_json("put", p + "a", "2")["header"]["revision"]
    same(ctl("compaction", str(new)), f"compacted revision {new}\n")
    refuses(COMPACTED, "get", p + "a", f"--rev={old}")
    same(ctl("get", p + "a", f"--rev={new}"), f"{p}a\n2\n")
    refuses(COMPACTED, "compaction", str(old))
    refuses(FUTURE, "compaction", str(new + 1000000))
    with Running("watch", p + "a", f"--rev={old}") as watch:
        watch.expect(f"watch was canceled ({COMPACTED})")
    newest = in_json("put", p + "a", "3")["header"]["revision"]
    same(ctl("compaction", str(newest), "--physical"), f"compacted revision {newest}\n")


def ctl_watch(p):
    start = in_json("put", p + "a", "1")["header"]["revision"]
    ctl("put", p + "b", "2")
    with Running("watch", p, "--prefix", "--prev-kv", f"--rev={start}") as watch:
        watch.expect("PUT", p + "a", "1", "PUT", p + "b", "2")
        ctl("put", p + "a", "3")
        watch.expect("PUT", p + "a", "1", p + "a", "3")
        ctl("put", p[:-1], "outside")
        ctl("del", p + "a")
        watch.expect("DELETE", p + "a", "3", p + "a", "")
    # Without a revision it sees what comes after its start, and does not say when that was.
    with Running("watch", p + "now") as watch:
        until("the watch sees a change", lambda: ctl("put", p + "now", "1") and not watch.lines.empty())
        watch.expect("PUT", p + "now", "1")


def ctl_watch_several(p):
    """On one stream."""
    start = in_json("put", p + "a", "1")["header"]["revision"]
    with Running("watch", "-i") as watch:
        watch.say(f"watch {p}a --rev={start}")
        watch.expect("PUT", p + "a", "1")
        watch.say(f"watch {p}b {p}d --rev={start}")
        ctl("put", p + "c", "2")
        watch.expect("PUT", p + "c", "2")
        watch.say("progress")
        watch.expect_start("progress notify: ")
        ctl("del", p + "a")
        # The progress of the other watch may come in between.
        line = watch.expect_start(("DELETE", "progress"))
        watch.expect(*(["DELETE"] if line != "DELETE" else []), p + "a", "")


def ctl_lease(p):
    line = ctl("lease", "grant", "60")
    lease = re.fullmatch(r"lease ([0-9a-f]{16}) granted with TTL\(60s\)\n", line)[1]
    for key in "ab":
        ctl("put", p + key, "1", f"--lease={lease}")
    told = ctl("lease", "timetolive", lease, "--keys")
    assert re.search(r"granted with TTL\(60s\), remaining\([56]\ds\)", told), told
    assert told.endswith(f"attached keys([{p}a {p}b])\n"), told
    same(ctl("lease", "keep-alive", "--once", lease), f"lease {lease} keepalived with TTL(60)\n")
    assert lease in ctl("lease", "list").split("\n")
    same(ctl("lease", "revoke", lease), f"lease {lease} revoked\n")
    same(ctl("get", p, "--prefix"), "")
    same(ctl("lease", "timetolive", lease), f"lease {lease} already expired\n")
    refuses("etcdserver: requested lease not found", "lease", "revoke", lease)


def ctl_lease_expires(p):
    words = ctl("lease", "grant", "2").split()
    seconds = int(re.search(r"\d+", words[-1])[0])
    ctl("put", p + "a", "1", f"--lease={words[1]}")
    started = time.monotonic()
    with Running("lease", "keep-alive", words[1]) as alive:
        while time.monotonic() < started + seconds + 1:
            alive.expect(f"lease {words[1]} keepalived with TTL({seconds})")
    ended = time.monotonic()
    same(ctl("get", p + "a"), f"{p}a\n1\n")
    until("the lease ends", lambda: not ctl("get", p + "a"), seconds + 10)
    # Its last renewal was at most a third of its time before the client ended.
    assert time.monotonic() - ended > seconds / 2, "the lease ended too early"


def ctl_lock(p):
    with Running("lock", p + "lock") as first:
        key = first.expect_start(p + "lock/")
        first.expect("")
        with Running("lock", p + "lock", "--", "sh", "-c", "echo $ETCD_LOCK_KEY") as second:
            until("the second one waits", lambda: len(in_json("get", p, "--prefix")["kvs"]) == 2)
            assert second.lines.empty(), "both have the lock"
            first.end()
            other = second.expect_start(p + "lock/")
            assert other != key, other
            same(second.process.wait(timeout=10), 0)
    same(ctl("get", p, "--prefix"), "")


def ctl_elect(p):
    with Running("elect", p + "e", "first") as first, Running("elect", "--listen", p + "e") as listener:
        key = first.expect_start(p + "e/")
        first.expect("first")
        listener.expect(key, "first")
        with Running("elect", p + "e", "second") as second:
            until("the second one waits", lambda: len(in_json("get", p, "--prefix")["kvs"]) == 2)
            first.end()
            other = second.expect_start(p + "e/")
            second.expect("second")
            listener.expect(other, "second")
            second.end()


def status():
    return [each["Status"] for each in in_json("endpoint", "status")]


def ctl_cluster(_):
    members = in_json("member", "list")["members"]
    same(len({member["ID"] for member in members}), len(members))
    for member in members:
        assert member["name"] and member["peerURLs"], member
        # Patroni and clients that follow the members connect to these.
        for url in member["clientURLs"]:
            host, port = re.fullmatch(r"https?://(.+):(\d+)", url).groups()
            socket.create_connection((host, int(port)), timeout=5).close()
    for each in status():
        # Patroni takes nothing but numbers.
        assert re.fullmatch(r"3\.\d+\.\d+", each["version"]) and each["raftTerm"] > 0, each
        assert each["leader"] in [member["ID"] for member in members], each
    healthy = run_ctl(["endpoint", "health"])
    same((healthy.stdout + healthy.stderr).count(b"is healthy"), len(ENDPOINTS))
    same(ctl("alarm", "list"), "")
    same(ctl("alarm", "disarm"), "")
    same(ctl("defrag").count("Finished defragmenting"), len(ENDPOINTS))


def ctl_hashkv(p):
    newest = in_json("put", p + "a", "1")["header"]["revision"]
    for endpoint in ENDPOINTS:
        # After this read it has all that the others have.
        ctl("get", p + "a", endpoints=[endpoint])
    hashes = in_json("endpoint", "hashkv", f"--rev={newest}")
    same(len({each["HashKV"]["hash"] for each in hashes}), 1)


def ctl_snapshot(p):
    with tempfile.TemporaryDirectory() as folder:
        ctl("put", p + "a", "1")
        # It refuses a file whose length does not end with that of a SHA-256: 512 * n + 32 bytes.
        ctl("snapshot", "save", f"{folder}/snapshot", endpoints=ENDPOINTS[:1])
        assert os.path.getsize(f"{folder}/snapshot") > 0


def ctl_move_leader(_):
    ids = [each["header"]["member_id"] for each in status()]
    leader = status()[0]["leader"]
    target = next((member for member in ids if member != leader), leader)
    same(ctl("move-leader", f"{target:x}"), f"Leadership transferred from {leader:x} to {target:x}\n")
    until("all know the new leader", lambda: {each["leader"] for each in status()} == {target})


def ctl_make_mirror(p):
    ctl("put", p + "from/a", "1")
    with Running("make-mirror", f"--prefix={p}from/", f"--dest-prefix={p}to/", ENDPOINTS[0]):
        until("the key is there", lambda: ctl("get", p + "to/a") == f"{p}to/a\n1\n")
        ctl("txn", text=transaction([], [f"put {p}from/b 2", f"del {p}from/a"]))
        until("the change is there", lambda: ctl("get", p + "to/", "--prefix") == f"{p}to/b\n2\n")


def ctl_check_perf(_):
    """Whether this machine is fast enough says nothing about the answers."""
    printed = run_ctl(["check", "perf", "--load=s", "--auto-compact", "--auto-defrag"]).stdout.decode()
    assert "Throughput" in printed and "ERROR" not in printed, printed[-500:]


PASSWORD, NEW_PASSWORD = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"


def ctl_roles(p):
    same(ctl("role", "add", "reader"), "Role reader created\n")
    same(ctl("role", "get", "reader"), "Role reader\nKV Read:\nKV Write:\n")
    for words in ("read", p + "a", "--prefix"), ("readwrite", p + "c", p + "e"), ("write", p + "d"):
        same(ctl("role", "grant-permission", "reader", *words), "Role reader updated\n")
    both = f"\t[{p}c, {p}e)\n"
    read = f"\t[{p}a, {p}b) (prefix {p}a)\n"
    same(ctl("role", "get", "reader"), f"Role reader\nKV Read:\n{read}{both}KV Write:\n{both}\t{p}d\n")
    encoded = {name: base64.b64encode((p + name).encode()).decode() for name in "abcde"}
    first, *others = in_json("role", "get", "reader")["perm"]
    same(first, {"key": encoded["a"], "range_end": encoded["b"]})
    in_range = {"permType": 2, "key": encoded["c"], "range_end": encoded["e"]}
    same(others, [in_range, {"permType": 1, "key": encoded["d"]}])
    revoked = ctl("role", "revoke-permission", "reader", p + "d")
    same(revoked, f"Permission of key {p}d is revoked from role reader\n")
    not_granted = "etcdserver: permission is not granted to the role"
    refuses(not_granted, "role", "revoke-permission", "reader", p + "d")
    ctl("role", "grant-permission", "reader", "read", "", "--prefix")
    assert "[\0, <open ended>" in ctl("role", "get", "reader")
    refuses("etcdserver: role name already exists", "role", "add", "reader")
    refuses("etcdserver: role name is empty", "role", "add", "")
    for words in ("get", "none"), ("delete", "none"), ("grant-permission", "none", "read", "a"):
        refuses("etcdserver: role name not found", "role", *words)
    same((ctl("role", "list"), in_json("role", "list")["roles"]), ("reader\n", ["reader"]))
    same(ctl("role", "delete", "reader"), "Role reader deleted\n")
    same(ctl("role", "list"), "")


def ctl_users(_):
    same(ctl("user", "add", f"ann:{PASSWORD}"), "User ann created\n")
    same(ctl("user", "add", "host", "--no-password"), "User host created\n")
    refuses("etcdserver: user name already exists", "user", "add", f"ann:{PASSWORD}")
    refuses("etcdserver: user name is empty", "user", "add", "", f"--new-user-password={PASSWORD}")
    ctl("role", "add", "reader")
    refuses("etcdserver: role name not found", "user", "grant-role", "ann", "none")
    for _ in range(2):
        same(ctl("user", "grant-role", "ann", "reader"), "Role reader is granted to user ann\n")
    same(ctl("user", "get", "ann"), "User: ann\nRoles: reader\n")
    same(ctl("user", "get", "ann", "--detail"), "User: ann\n\nRole reader\nKV Read:\nKV Write:\n")
    same(in_json("user", "get", "ann")["roles"], ["reader"])
    same((ctl("user", "list"), in_json("user", "list")["users"]), ("ann\nhost\n", ["ann", "host"]))
    revoked = ctl("user", "revoke-role", "ann", "reader")
    same(revoked, "Role reader is revoked from user ann\n")
    not_granted = "etcdserver: role is not granted to the user"
    refuses(not_granted, "user", "revoke-role", "ann", "reader")
    ctl("user", "grant-role", "ann", "reader")
    ctl("role", "delete", "reader")
    same(ctl("user", "get", "ann"), "User: ann\nRoles:\n")
    for words in ("get", "none"), ("delete", "none"), ("grant-role", "none", "root"):
        refuses("etcdserver: user name not found", "user", *words)
    for name in "ann", "host":
        same(ctl("user", "delete", name), f"User {name} deleted\n")
    same(ctl("user", "list"), "")


def ctl_auth(p):
    ann, root = f"--user=ann:{PASSWORD}", f"--user=root:{PASSWORD}"
    refuses("etcdserver: root user does not exist", "auth", "enable")
    for words in (
        ("role", "add", "reader"),
        ("role", "grant-permission", "reader", "read", p, "--prefix"),
        ("user", "add", f"root:{PASSWORD}"),
        ("user", "add", f"ann:{PASSWORD}"),
        ("user", "grant-role", "ann", "reader"),
        ("put", p + "a", "1"),
    ):
        ctl(*words)
    same(ctl("auth", "enable"), "Authentication Enabled\n")
    try:
        check_permissions(p, ann, root)
    finally:
        same(ctl("auth", "disable", root), "Authentication Disabled\n")
    # A login means nothing now.
    same(ctl("get", p + "a", "--user=ann:wrong"), f"{p}a\n1\n")
    for words in ("user", "ann"), ("user", "root"), ("role", "reader"), ("role", "root"):
        ctl(words[0], "delete", words[1])
    same(ctl("role", "list"), "")


def check_permissions(p, ann, root):
    denied, wrong = (
        "etcdserver: permission denied",
        "etcdserver: authentication failed, invalid user ID or password",
    )
    same(ctl("get", p, "--prefix", ann), f"{p}a\n1\n")
    refuses(denied, "put", p + "a", "2", ann)
    refuses(denied, "get", "/", "--prefix", ann)
    refuses("watch is canceled by the server", "watch", "/", "--prefix", ann)
    refuses("etcdserver: user name is empty", "get", p + "a")
    refuses("etcdserver: user name is empty", "auth", "disable")
    refuses(wrong, "get", p + "a", "--user=ann:wrong")
    # It may ask about itself, and nothing else.
    same(ctl("user", "get", "ann", ann), "User: ann\nRoles: reader\n")
    assert ctl("role", "get", "reader", ann).startswith("Role reader\n")
    for words in ("user", "get", "root"), ("role", "get", "root"), ("user", "list"), ("role", "add", "x"):
        refuses(denied, *words, ann)
    ctl("role", "grant-permission", "reader", "readwrite", p, "--prefix", root)
    same(ctl("put", p + "a", "1", ann), "OK\n")
    ctl("user", "passwd", "ann", "--interactive=false", root, text=NEW_PASSWORD)
    refuses(wrong, "get", p + "a", ann)
    same(ctl("get", p + "a", f"--user=ann:{NEW_PASSWORD}"), f"{p}a\n1\n")
    for words in ("user", "delete"), ("role", "delete"), ("user", "revoke-role", "root"):
        refuses("etcdserver: invalid auth management", *words, "root", root)
    same(ctl("role", "list", root), "reader\nroot\n")
