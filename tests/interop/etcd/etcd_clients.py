"""Clients of etcd, which nobody of this project wrote, against a running cluster.

etcd_clients.py [--etcd] HOST:PORT[,HOST:PORT...] [CASE...]

Prints `ok CASE` or `FAILED CASE: reason`, and its exit status is 1 if a case failed. A CASE may be a
pattern, such as `ctl_*`. Cases that take long or belong to a later step only run if they are named
exactly. The cluster has to be one for tests: cases compact its history and move its leader.

--etcd   the cluster is a real etcd, which differs where this program says so

It needs etcdctl 3.4 or newer (ETCDCTL names another program), curl, h2load (Debian: nghttp2-client), and
from PyPI: etcd3 etcd3gw protobuf==3.20.3 tenacity==6.3.1
"""

import base64
import contextlib
import fnmatch
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading

import etcd_ctl
from etcd_ctl import FUTURE, same

CASE_SECONDS = 30
# These run for longer, so they have to be named.
NAMED_ONLY = {"ctl_check_perf": 120}

ARGUMENTS = [word for word in sys.argv[1:] if word != "--etcd"]
IS_ETCD = "--etcd" in sys.argv
etcd_ctl.ENDPOINTS += ARGUMENTS[0].split(",") if ARGUMENTS else sys.exit(__doc__)
HOST, PORT = etcd_ctl.ENDPOINTS[0].rsplit(":", 1)

# python-etcd3, over gRPC


@contextlib.contextmanager
def etcd3_client():
    import etcd3

    with etcd3.client(host=HOST, port=int(PORT), timeout=10) as client:
        yield client


def py_values(p):
    key, value = p.encode() + b"\x00\xff\n", bytes(range(256)) * 4000
    with etcd3_client() as client:
        for one in (b"", b"\x00", "grün \N{PILE OF POO}".encode(), value):
            client.put(key, one)
            found, meta = client.get(key)
            same((found, meta.key), (one, key))
        same([meta.key for _, meta in client.get_prefix(p)], [key])
        assert client.delete(key) and not client.delete(key)
        same(client.get(key), (None, None))


def py_transactions(p):
    with etcd3_client() as client:
        assert client.put_if_not_exists(p + "a", "1") and not client.put_if_not_exists(p + "a", "2")
        assert client.replace(p + "a", "1", "2") and not client.replace(p + "a", "1", "3")
        is_there, of = client.transactions.version(p + "a") > 0, client.transactions
        done, answers = client.transaction(
            compare=[is_there, of.value(p + "a") == "2", of.create(p + "b") == 0],
            success=[
                of.put(p + "b", "1"),
                of.get(p + "a"),
                of.txn([is_there], [of.delete(p + "a")], []),
            ],
            failure=[of.get(p + "a")],
        )
        assert done and answers[1][0][0] == b"2", answers
        same([value for value, _ in client.get_prefix(p)], [b"1"])


def py_watch(p):
    with etcd3_client() as client:
        start = client.put(p + "a", "1").header.revision
        events, cancel = client.watch_prefix(p, start_revision=start, prev_kv=True)
        other, cancel_other = client.watch(p + "b", start_revision=start)
        same(next(events).value, b"1")
        client.put(p + "a", "2")
        event = next(events)
        same((event.value, event.prev_value, event.version), (b"2", b"1", 2))
        cancel()
        same(list(events), [])
        client.put(p + "b", "3")
        same(next(other).value, b"3")
        client.delete(p + "b")
        same(type(next(other)).__name__, "DeleteEvent")
        cancel_other()


def py_leases(p):
    with etcd3_client() as client:
        lease = client.lease(60, lease_id=4711)
        same(lease.id, 4711)
        client.put(p + "a", "1", lease=lease)
        same(client.get(p + "a")[1].lease_id, 4711)
        assert 50 < lease.remaining_ttl <= 60 == lease.granted_ttl, lease.remaining_ttl
        same(list(lease.keys), [p.encode() + b"a"])
        same(lease.refresh()[0].TTL, 60)
        lease.revoke()
        same(client.get(p + "a"), (None, None))


def py_lock(p):
    with etcd3_client() as client, etcd3_client() as other_client:
        lock, other = client.lock(p + "lock", ttl=20), other_client.lock(p + "lock", ttl=20)
        assert lock.acquire() and lock.is_acquired() and not other.acquire(timeout=1)
        lock.refresh()
        assert lock.release() and other.acquire(timeout=5) and other.release()


def py_cluster(_):
    with etcd3_client() as client:
        assert client.status().leader.id in [member.id for member in client.members]
        same(list(client.list_alarms()), [])


def py_snapshot(p):
    with etcd3_client() as client, tempfile.TemporaryFile() as file:
        client.put(p, "1")
        client.snapshot(file)
        same(file.tell() % 512, 32)


def py_unknown_method(_):
    """Newer clients do without a method if they hear that it is not implemented."""
    import grpc

    with grpc.insecure_channel(f"{HOST}:{PORT}") as channel:
        try:
            channel.unary_unary("/etcdserverpb.KV/Unknown")(b"", timeout=10)
            raise AssertionError("there is no such method")
        except grpc.RpcError as error:
            same(error.code(), grpc.StatusCode.UNIMPLEMENTED)


# etcd3gw, over JSON


def gateway_client():
    from etcd3gw.client import Etcd3Client

    return Etcd3Client(host=HOST, port=int(PORT), timeout=10)


def gw_values(p):
    client = gateway_client()
    assert client.create(p + "a", "1") and not client.create(p + "a", "2")
    assert client.replace(p + "a", "1", "2") and not client.replace(p + "a", "1", "3")
    same(client.get(p + "a"), [b"2"])
    value = bytes(range(256)) * 4000
    assert client.put(p + "b", value) and client.get(p + "b") == [value]
    same([meta["key"] for _, meta in client.get_prefix(p)], [f"{p}a".encode(), f"{p}b".encode()])
    assert client.delete(p + "a") and not client.delete(p + "a") and client.delete_prefix(p)
    assert client.status()["version"] and client.members()


def gw_leases(p):
    client = gateway_client()
    lease = client.lease(60)
    client.put(p + "a", "1", lease=lease)
    assert 50 < lease.ttl() <= 60 and lease.refresh() == 60 and lease.keys() == [f"{p}a".encode()]
    assert lease.revoke() and client.get(p + "a") == []
    with client.lock(p + "lock", ttl=20) as lock:
        assert lock.is_acquired() and not client.lock(p + "lock").acquire()
    assert client.lock(p + "lock").acquire()


def gw_watch(p):
    """It takes each chunk of the answer for one JSON text."""
    client = gateway_client()
    events, cancel = client.watch_prefix(p)
    for value in "12":
        client.put(p + "a", value)
        same(next(events)["kv"]["value"], value.encode())
    client.delete(p + "a")
    same(next(events)["type"], "DELETE")
    cancel()


# curl


def curl(path, body=None, *flags):
    """The HTTP status and the text."""
    command = ["curl", "-sS", "-m", "10", "-w", "\n%{http_code}", *flags, f"http://{HOST}:{PORT}{path}"]
    if body is not None:
        command += ["-d", json.dumps(body)]
        command += ["-H", "Content-Type: application/json"] if "-H" not in flags else []
    done = subprocess.run(command, capture_output=True, check=True, text=True)
    text, code = done.stdout.rsplit("\n", 1)
    return int(code), text


def call(path, **body):
    code, text = curl("/v3/" + path, body)
    assert code == 200, f"{path}: {code} {text}"
    return json.loads(text)


def b64(text):
    return base64.b64encode(text.encode()).decode()


def curl_gateway(p):
    code, text = curl("/version")
    same((code, sorted(json.loads(text))), (200, ["etcdcluster", "etcdserver"]))
    same(json.loads(curl("/health")[1])["health"], "true")
    a, lease = b64(p + "a"), call("lease/grant", TTL="60")["ID"]
    revision = call("kv/put", key=a, value=b64("1"), lease=lease)["header"]["revision"]
    assert isinstance(revision, str), revision
    answer = call("kv/range", key=a)
    expected = {"key": a, "value": b64("1"), "create_revision": revision, "mod_revision": revision}
    same((answer["kvs"], answer["count"]), ([{**expected, "version": "1", "lease": lease}], "1"))
    compares = [
        {"key": a, "target": "LEASE", "lease": lease},
        {"key": a, "target": "MOD", "modRevision": revision},
    ]
    then = [{"request_delete_range": {"key": a, "prev_kv": True}}]
    answer = call("kv/txn", compare=compares, success=then)
    same((answer["succeeded"], answer["responses"][0]["response_delete_range"]["deleted"]), (True, "1"))
    assert "kvs" not in call("kv/range", key=a) and "succeeded" not in call(
        "kv/txn", compare=compares, success=then
    )
    call("lease/revoke", ID=lease)


def curl_errors(p):
    code, text = curl("/v3/kv/range", {"key": b64(p), "revision": "1000000000"})
    same((code, json.loads(text)["code"], json.loads(text)["error"]), (400, 11, FUTURE))
    code, text = curl("/v3/lease/revoke", {"ID": "123456"})
    same((code, json.loads(text)["code"]), (404, 5))
    same(curl("/v3/kv/range", {"key": "not base64!"})[0], 400)
    same(curl("/v3/kv/none", {})[0], 404)


def curl_watch(p):
    revision = call("kv/put", key=b64(p), value=b64("1"))["header"]["revision"]
    body = json.dumps({"create_request": {"key": b64(p), "start_revision": revision}})
    command = ["curl", "-sSN", "-m", "20", f"http://{HOST}:{PORT}/v3/watch", "-d", body]
    command += ["-H", "Content-Type: application/json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as watch:
        created = json.loads(watch.stdout.readline())["result"]
        assert created["created"] is True and created["header"]["revision"] >= revision, created
        [event] = json.loads(watch.stdout.readline())["result"]["events"]
        same((event["kv"]["value"], event["kv"]["mod_revision"]), (b64("1"), revision))
        call("kv/deleterange", key=b64(p))
        [event] = json.loads(watch.stdout.readline())["result"]["events"]
        same((event["type"], event["kv"]["key"]), ("DELETE", b64(p)))
        watch.kill()


def curl_locks(p):
    """The services for clients that cannot hold a session themselves."""
    lease = call("lease/grant", TTL="60")["ID"]
    key = call("lock/lock", name=b64(p + "lock"), lease=lease)["key"]
    assert "kvs" in call("kv/range", key=key)
    call("lock/unlock", key=key)
    assert "kvs" not in call("kv/range", key=key)
    leader = call("election/campaign", name=b64(p + "e"), lease=lease, value=b64("1"))["leader"]
    call("election/proclaim", leader=leader, value=b64("2"))
    same(call("election/leader", name=b64(p + "e"))["kv"]["value"], b64("2"))
    call("election/resign", leader=leader)
    call("lease/revoke", ID=lease)


def curl_from_a_web_page(p):
    """Any page can make its visitor's browser send this, so raftkv refuses it. etcd takes it."""
    put = {"key": b64(p), "value": b64("1")}
    code, _ = curl("/v3/kv/put", put, "-H", "Content-Type: text/plain")
    assert code == 200 if IS_ETCD else 400 <= code < 500, code
    same("kvs" in call("kv/range", key=b64(p)), IS_ETCD)


def h2load_many_streams(p):
    """Another HTTP/2 client, with 50 requests at once on each connection."""
    request = b"\n" + bytes([len(p)]) + p.encode()
    with tempfile.NamedTemporaryFile() as file:
        file.write(b"\0" + len(request).to_bytes(4, "big") + request)
        file.flush()
        command = ["h2load", "-n", "2000", "-c", "4", "-m", "50", "-d", file.name, "-H", "TE: trailers"]
        command += [
            "-H",
            "Content-Type: application/grpc",
            f"http://{HOST}:{PORT}/etcdserverpb.KV/Range",
        ]
        printed = subprocess.run(command, capture_output=True, check=True, text=True).stdout
    assert "2000 succeeded" in printed, printed


CASES = {
    name: function
    for name, function in {**vars(etcd_ctl), **globals()}.items()
    if re.match("(ctl|py|gw|curl|h2load)_", name)
}


def is_chosen(name):
    if name in NAMED_ONLY:
        return name in ARGUMENTS[1:]
    return any(fnmatch.fnmatch(name, pattern) for pattern in ARGUMENTS[1:] or "*")


def too_slow(*_):
    raise TimeoutError("it takes too long")


def main():
    signal.signal(signal.SIGALRM, too_slow)
    # Some threads of the libraries fail when their client is closed. What matters fails in the case
    # itself.
    threading.excepthook = lambda _: None
    # Newer ones warn of it, and older ones than 3.4 are not meant.
    os.environ.pop("ETCDCTL_API", None)
    failed = 0
    for name, case in CASES.items():
        if not is_chosen(name):
            continue
        signal.alarm(NAMED_ONLY.get(name, CASE_SECONDS))
        try:
            # Each run has keys of its own.
            case(f"/{name}/{os.getpid()}/")
            print(f"ok {name}", flush=True)
        except Exception as error:  # pylint: disable=broad-except
            reason = " ".join(str(error).split()) or type(error).__name__
            print(f"FAILED {name}: {type(error).__name__}: {reason}", flush=True)
            failed += 1
        signal.alarm(0)
    # Threads of the libraries may wait for events forever.
    sys.stdout.flush()
    os._exit(1 if failed else 0)


if __name__ == "__main__":
    main()
