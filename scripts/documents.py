#!/usr/bin/env python3
"""Measures JSON documents and search on one node, beside its own SET and GET.

    scripts/documents.py target/release/srvraft [--documents 100000]

It needs valkey-benchmark 9 on PATH. The node runs as in standard.py. A rate is the median of its rounds.
"""

import argparse
import array
import itertools
import json
import random
import re
import socket
import statistics
import time
from collections.abc import Iterable
from pathlib import Path

from standard import SINGLE, benchmark, server

ROUNDS, DIMENSIONS, QUERIES, DOCUMENTS_PER_USER, BATCH = 3, 768, 21, 10, 500
INDEX = "FT.CREATE carts ON JSON PREFIX 1 cart: SCHEMA $.user AS user TAG $.total AS total NUMERIC"
VECTOR_INDEX = f"FT.CREATE near PREFIX 1 near: SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"

Command = Iterable[bytes | str]


class Client:
    def __init__(self, port: int) -> None:
        self.connection = socket.create_connection(("127.0.0.1", port), 600)
        self.replies = self.connection.makefile("rb")

    def read(self) -> list[bytes]:
        """The strings and numbers of one reply, without their nesting."""
        line = self.replies.readline().rstrip()
        if not line or line.startswith(b"-"):
            raise SystemExit(f"documents.py: the node answers {line!r}")
        if line.startswith(b"*"):
            return [part for _ in range(int(line[1:])) for part in self.read()]
        return [self.replies.read(int(line[1:]) + 2)[:-2] if line.startswith(b"$") else line[1:]]

    def send(self, command: Command) -> None:
        words = [word.encode() if isinstance(word, str) else word for word in command]
        self.connection.sendall(b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(it), it) for it in words))

    def ask(self, command: Command) -> list[bytes]:
        self.send(command)
        return self.read()

    def load(self, commands: Iterable[Command]) -> None:
        commands = iter(commands)
        while batch := list(itertools.islice(commands, BATCH)):
            for command in batch:
                self.send(command)
            for _ in batch:
                self.read()

    def store_bytes(self) -> int:
        return int(re.findall(rb"\nstore_bytes:(\d+)", self.ask(["INFO", "everything"])[0])[0])


def document(user: str) -> str:
    items = [{"sku": f"sku-{at}", "count": at, "price": 4.25} for at in range(4)]
    return json.dumps({"user": f"u{user}", "total": 12.5, "items": items, "note": "n" * 50}, separators=(",", ":"))


def row(name: str, figure: float, unit: str) -> None:
    print(f"| {name} | {figure:,.{0 if figure >= 100 else 1}f} {unit} |", flush=True)


def measure_documents(port: int, count: int) -> None:
    client, users, text = Client(port), count // DOCUMENTS_PER_USER, document("__rand_int__")

    def rate(name: str, command: str, keys: int = count) -> None:
        rates = [benchmark(port, f"{SINGLE} -r {keys} {command}") for _ in range(ROUNDS)]
        row(name, statistics.median(rates), "a second")

    client.load(("JSON.SET", f"cart:{at:012}", "$", document(f"{at % users:012}")) for at in range(count))
    stored = client.store_bytes()
    row(f"memory of a document of {len(text)} bytes", stored / count, "bytes")
    began = time.monotonic()
    client.ask(INDEX.split())
    if client.ask(["FT.SEARCH", "carts", "*", "LIMIT", "0", "0"]) != [b"%d" % count]:
        raise SystemExit("documents.py: the index lacks documents")
    row("building an index of a tag and a number", time.monotonic() - began, "s")
    row("memory of that index, per document", (client.store_bytes() - stored) / count, "bytes")
    rate(f"`FT.SEARCH` by a tag, which returns {DOCUMENTS_PER_USER} documents", "FT.SEARCH carts @user:{u__rand_int__}", users)
    rate("`JSON.GET`", "JSON.GET cart:__rand_int__ $")
    rate("`JSON.SET` in the index", f"JSON.SET cart:__rand_int__ $ {text}")
    rate("`JSON.SET` without an index", f"JSON.SET other:__rand_int__ $ {text}")
    client.load(("SET", f"string:{at:012}", text) for at in range(count))
    rate("`GET` of the same text", "GET string:__rand_int__")
    rate("`SET` of the same text", f"SET string:__rand_int__ {text}")


def measure_vectors(port: int, count: int) -> None:
    client, draw = Client(port), random.Random(1)
    numbers = array.array("f", (draw.gauss(0, 1) for _ in range(count + QUERIES + DIMENSIONS)))

    def vector(at: int) -> bytes:
        return numbers[at : at + DIMENSIONS].tobytes()

    def milliseconds(at: int) -> float:
        began = time.monotonic()
        client.ask(["FT.SEARCH", "near", "*=>[KNN 10 @v $q]", "PARAMS", "2", "q", vector(at), "NOCONTENT", "DIALECT", "2"])
        return (time.monotonic() - began) * 1000

    client.ask(VECTOR_INDEX.split())
    client.load(("HSET", f"near:{at}", "v", vector(at)) for at in range(count))
    row(f"the ten nearest of {count:,} vectors", statistics.median(milliseconds(count + at) for at in range(QUERIES)), "ms")
    row(f"memory of a hash with {DIMENSIONS} `FLOAT32`, with its index", client.store_bytes() / count, "bytes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path)
    parser.add_argument("--documents", type=int, default=100_000)
    options = parser.parse_args()
    print("| | figure |\n|---|---:|")
    for measure in (measure_documents, measure_vectors):
        with server(options.build) as port:
            measure(port, options.documents)


if __name__ == "__main__":
    main()
