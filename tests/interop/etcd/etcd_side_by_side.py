"""Sends the same requests to raftkv and to a real etcd, and prints where the answers differ.

etcd_side_by_side.py HOST:PORT HOST:PORT [COUNT [SEED]]

First the steps below, then COUNT random requests (default: 2000). Revisions, leases and members have
other numbers in each cluster, so each number is replaced by its place in the order in which the cluster
first told it. Terms, sizes, hashes and versions may differ. The exit status is 1 if an answer differs.
SEED repeats a run on new clusters. It needs etcdctl (ETCDCTL names another program).
Each cluster must have one member. These known differences are left out:

- etcd 3.4's gateway answers a failed precondition with 412. raftkv says 400, as later versions do.
- etcd 3.4 has no revision in the header of the member list, and no header in the list of alarms.
- Its status lacks storageVersion and dbSizeQuota, which 3.6 has.
- The time that a lease has left depends on the clock, and etcd lists its keys in any order.
"""

import base64
import http.client
import json
import os
import random
import re
import select
import shlex
import signal
import string
import subprocess
import sys
import time

# Words of etcdctl, or a path of the gateway with its JSON. `name = ` keeps the newest revision or lease
# of the answer as $name. `|` ends a line of the standard input. In JSON, @text is sent as base64.
STEPS = """
put $p/a 1
first = put $p/a 2 --prev-kv -w json
put $p/b 1 -w fields
get $p --prefix
get $p --prefix -w json
get $p --prefix -w fields
get $p --prefix --limit=1 -w json
get $p --prefix --keys-only -w json
get $p --prefix --sort-by=VERSION --order=DESCEND
get $p/a --rev=$first -w json
get $p/a --rev=1000000000
get $p/none -w json
put $p/none --ignore-value
put $p/a 1 --lease=12345
lease = lease grant 60
put $p/leased 1 --lease=$lease
get $p/leased -w fields
lease timetolive $lease --keys
lease keep-alive --once $lease
lease list
lease revoke $lease
lease revoke $lease
lease timetolive $lease
get $p/leased -w json
txn < mod("$p/a") = "$first"||put $p/a 3|get $p/a|del $p/b||get $p/b||
txn < mod("$p/a") = "$first"||put $p/a 4||get $p/a|get $p --prefix||
txn -w json < version("$p/a") > "2"||put $p/x 1|put $p/y 1||get $p/a||
txn < ||put $p/a 4|put $p/a 5||||
txn < ||put $p/a 4|del $p --prefix||||
watch $p --prefix --prev-kv --rev=$first
del $p/a --prev-kv -w json
del $p/a -w json
last = put $p/a 5 -w json
compaction $last
get $p/a --rev=$first
watch $p --prefix --rev=$first
compaction $last
compaction 1000000000
alarm list
member list -w json
endpoint status -w json
/v3/kv/put {"key": "@$p/c", "value": "@1", "prevKv": true}
/v3/kv/put {"key": "@$p/c", "value": "@2", "prev_kv": true}
/v3/kv/put {"value": "@2"}
/v3/kv/put {"key": "@$p/c", "value": "@2", "lease": 999}
/v3/kv/range {"key": "@$p/c", "unknown": 1}
/v3/kv/range {"key": "@$p/c", "revision": 1000000000}
/v3/kv/range {"key": "@$p", "range_end": "@${p}0", "limit": "2", "sort_order": 2, "sort_target": "MOD"}
/v3/kv/deleterange {"key": "@$p/c", "prev_kv": true}
/v3/kv/txn {}
/v3/kv/txn {"success": [{"requestPut": {"key": "@$p/d"}}, {"request_range": {"key": "@$p/d"}}]}
/v3/lease/grant {"TTL": 100, "ID": 4711}
/v3/lease/grant {"TTL": 100, "ID": 4711}
/v3/lease/grant {"TTL": 100000000000}
/v3/kv/put {"key": "@$p/c", "value": "@2", "lease": "4711"}
/v3/lease/timetolive {"ID": "4711", "keys": true}
/v3/lease/timetolive {"ID": "4712"}
/v3/lease/keepalive {"ID": "4711"}
/v3/lease/keepalive {"ID": "4712"}
/v3/lease/leases {}
/v3/lease/revoke {"ID": "4711"}
/v3/lease/revoke {"ID": "4711"}
/v3/cluster/member/list {}
/v3/maintenance/status {}
/v3/maintenance/alarm {}
/v3/maintenance/defragment {}
/v3/auth/authenticate {"name": "ann", "password": "x"}
/v3/election/leader {"name": "@$p/election"}
"""

MAY_DIFFER = re.compile(
    "raft_?(term|index|applied_?index)|db_?size(_?in_?use)?|hash|name|(peer|client)urls|endpoint", re.I
)
REVISION = re.compile("(header|create|mod|compact)?_?revision", re.I)
NUMBER = re.compile("(cluster_?id|member_?id|id|leader|lease)", re.I)


# Later differences are often a consequence of earlier ones.
PRINTED_MAX = 20

TIMEOUT = 30


class Side:
    """A cluster, and the numbers that it has told."""

    def __init__(self, endpoint, folder):
        self.endpoint = endpoint
        self.connection = http.client.HTTPConnection(endpoint, timeout=TIMEOUT)
        self.known = {}
        self.names = {"p": folder}
        self.newest = None

    def place(self, kind, number):
        """A name for this number that is the same on both sides."""
        number = int(number)
        if number == 0:
            return "0"
        name = self.known.setdefault((kind, number), f"{kind}{len(self.known)}")
        self.names[name] = self.newest = str(number)
        return name

    def same_json(self, value, key=""):
        if MAY_DIFFER.fullmatch(key):
            return "..."
        if isinstance(value, dict):
            if "members" in value:
                value["header"].pop("revision", None)
            value.pop("storageVersion", None)
            value.pop("dbSizeQuota", None)
            if "grantedTTL" in value:
                is_running = 0 < int(value["TTL"]) <= int(value["grantedTTL"])
                value = value | {"TTL": is_running, "keys": sorted(value.get("keys", []))}
            return {key: self.same_json(one, key) for key, one in value.items()}
        if isinstance(value, list):
            return [self.same_json(one, key) for one in value]
        if REVISION.fullmatch(key):
            return self.place("revision", value)
        if NUMBER.fullmatch(key):
            return self.place("number", value)
        is_release = key == "version" and re.fullmatch(r"\d+\.\d+\.\d+.*", str(value))
        return "..." if is_release else value

    def same_line(self, line):
        if line.startswith(("{", "[")):
            return json.dumps(self.same_json(json.loads(line)), sort_keys=True)
        if field := re.fullmatch(r'"(\w+)" : (\d+)', line):
            return f"{field[1]}: {self.same_json(field[2], field[1])}"
        line = re.sub(r"remaining\(\d+s\)", "remaining", line)
        line = re.sub(r"(?<=revision )\d+$", lambda found: self.place("revision", found[0]), line)
        line = re.sub(r"\b[0-9a-f]{16}\b", lambda found: self.place("number", int(found[0], 16)), line)
        return line

    def etcdctl(self, words):
        words, _, text = words.partition(" < ")
        command = [
            os.environ.get("ETCDCTL", "etcdctl"),
            "--endpoints",
            self.endpoint,
            f"--dial-timeout={TIMEOUT}s",
            f"--command-timeout={TIMEOUT}s",
            *shlex.split(words),
        ]
        text = text.replace("|", "\n").encode()
        if words.startswith("watch"):
            done = watch(command)
        else:
            done = subprocess.run(command, input=text, capture_output=True, check=False, timeout=2 * TIMEOUT)
        lines = [self.same_line(line) for line in done.stdout.decode().split("\n") if line]
        errors = re.findall('code = [^"]*|^Error: .*|^watch was .*', done.stderr.decode(), re.MULTILINE)
        return [done.returncode, *lines, *(self.same_line(line) for line in errors)]

    def post(self, path, body):
        body = json.dumps(encoded(body))
        try:
            self.connection.request("POST", path, body, {"Content-Type": "application/json"})
            answer = self.connection.getresponse()
            text = answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            self.connection.close()
            return repr(error)
        status = 400 if answer.status == 412 else answer.status
        try:
            found = json.loads(text)
        except ValueError:
            return [status, text]
        if path == "/v3/maintenance/alarm":
            found.pop("header", None)
        return [status, self.same_json(found)]

    def answer(self, step):
        name, _, rest = step.partition(" = ")
        step = rest if name.isalpha() else step
        if step.startswith("/"):
            path, _, body = string.Template(step).safe_substitute(self.names).partition(" ")
            return self.post(path, json.loads(body))
        # etcdctl takes leases as hexadecimal numbers.
        hexadecimal = {"lease": f"{int(self.names.get('lease', 0)):x}"}
        found = self.etcdctl(string.Template(step).safe_substitute({**self.names, **hexadecimal}))
        if name.isalpha():
            self.names[name] = self.newest
        return found


def watch(command):
    """A watch does not end by itself. Past events come in one message, so it is ended a second after its first line."""
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        select.select([process.stdout], [], [], TIMEOUT)
        time.sleep(1)
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate()
    return subprocess.CompletedProcess(command, process.returncode, output, errors)


def encoded(value):
    if isinstance(value, dict):
        return {key: encoded(one) for key, one in value.items()}
    if isinstance(value, list):
        return [encoded(one) for one in value]
    if isinstance(value, str) and value.startswith("@"):
        return base64.b64encode(value[1:].encode()).decode()
    return value


class Requests:
    """Random requests for a few keys. $p and $revision7 stand for what each side puts there."""

    def __init__(self, seed, names):
        self.random = random.Random(seed)
        self.names = names

    def maybe(self, **fields):
        return {name: value for name, value in fields.items() if self.random.random() < 0.1}

    def key(self):
        return "@$p/" + self.random.choice("abcdefgh")

    def lease(self):
        return self.random.choice([5001, 5002])

    def revision(self):
        """Mostly one of the latest."""
        told = [name for name in self.names if name.startswith("revision")]
        return "$" + told[-min(len(told), int(self.random.expovariate(0.1)) + 1)]

    def keys(self, one=0.5):
        if self.random.random() < one:
            return {"key": self.key()}
        return {"key": self.key(), "range_end": self.random.choice([self.key(), "@${p}0"])}

    def range(self):
        pick = self.random.choice
        bounds = {
            f"{which}_revision": self.revision()
            for which in ("min_mod", "max_mod", "min_create", "max_create")
        }
        sort = {"sort_order": pick(["ASCEND", "DESCEND", "NONE"]), "sort_target": pick(range(5))}
        flags = self.maybe(keys_only=True, count_only=True, serializable=False, limit=pick(range(4)))
        at = self.maybe(revision=self.revision())
        return {**self.keys(), **flags, **at, **(sort if pick([0, 1]) else {}), **self.maybe(**bounds)}

    def put(self):
        flags = self.maybe(prev_kv=True, ignore_lease=True, lease=self.lease())
        value = self.maybe(ignore_value=True) or {"value": "@" + self.random.choice("0123")}
        return {"key": self.key(), **value, **flags}

    def delete(self):
        return {**self.keys(one=0.9), **self.maybe(prev_kv=True)}

    def compare(self):
        target = self.random.choice(["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])
        number = self.random.choice([0, 1, 2])
        than = {
            "VERSION": {"version": number},
            "CREATE": {"create_revision": self.revision()},
            "MOD": {"mod_revision": self.revision()},
            "VALUE": {"value": "@1"},
            "LEASE": {"lease": self.lease()},
        }[target]
        result = self.random.choice(["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])
        return {**self.keys(), "target": target, "result": result, **than}

    def transaction(self, depth=2):
        def operations():
            return [self.operation(depth) for _ in range(self.random.randrange(4))]

        compares = [self.compare() for _ in range(self.random.randrange(3))]
        return {"compare": compares, "success": operations(), "failure": operations()}

    def operation(self, depth):
        kinds = {
            "request_range": self.range,
            "request_put": self.put,
            "request_delete_range": self.delete,
        }
        if depth:
            kinds["request_txn"] = lambda: self.transaction(depth - 1)
        kind = self.random.choice(list(kinds))
        return {kind: kinds[kind]()}

    def next(self):
        kinds = {
            "kv/put": (40, self.put),
            "kv/range": (30, self.range),
            "kv/txn": (30, self.transaction),
            "kv/deleterange": (5, self.delete),
            "kv/compaction": (1, lambda: {"revision": self.revision()}),
            "lease/grant": (2, lambda: {"TTL": 1000, "ID": self.lease()}),
            "lease/revoke": (1, lambda: {"ID": self.lease()}),
            "lease/timetolive": (1, lambda: {"ID": self.lease(), "keys": True}),
        }
        [kind] = self.random.choices(list(kinds), [weight for weight, _ in kinds.values()])
        return f"/v3/{kind} {json.dumps(kinds[kind][1]())}"


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    os.environ["ETCDCTL_API"] = "3"
    count = int(sys.argv[3]) if len(sys.argv) > 3 else 2000
    seed = int(sys.argv[4]) if len(sys.argv) > 4 else random.randrange(1 << 32)
    sides = [Side(endpoint, f"/side/{os.getpid()}") for endpoint in sys.argv[1:3]]
    requests = Requests(seed, sides[0].names)
    steps = STEPS.strip().split("\n")
    differences, printed = 0, []
    for number in range(len(steps) + count):
        step = steps[number] if number < len(steps) else requests.next()
        answers = [side.answer(step) for side in sides]
        differences += answers[0] != answers[1]
        if answers[0] != answers[1] and answers not in printed:
            print(
                step,
                *(f"    {side.endpoint}: {answer}" for side, answer in zip(sides, answers)),
                sep="\n",
            )
            printed.append(answers)
        if len(printed) == PRINTED_MAX:
            break
    print(f"{differences} of {number + 1} answers differ, with seed {seed}")
    sys.exit(1 if differences else 0)


if __name__ == "__main__":
    main()
