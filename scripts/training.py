#!/usr/bin/env python3
"""Gives one node the work of applications, every command, and searches, while it counts for profile.sh.

    scripts/training.py SRVRAFT

The compiler optimises for size what no load reaches. It needs the packages that applications.py needs.
"""

import argparse
import array
import random
from pathlib import Path

import applications
import sweep
from applications import compact, pick, skewed
from documents import Client
from standard import server

DOCUMENTS, DIMENSIONS, SEARCHES = 5000, 384, 40
SCHEMA = "$.user AS user TAG $.price AS price NUMERIC SORTABLE $.body AS body TEXT"
VECTORS = f"user TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
AGGREGATION = "FT.AGGREGATE texts * GROUPBY 1 @user REDUCE SUM 1 @price AS sum SORTBY 1 @sum"
# How often each line of sweep.txt is sent, by the size of its keys.
REPETITIONS = {"small": 64, "large": 2}


def send_every_command(port: int) -> None:
    node = sweep.Server(port)
    for name, size in sweep.SIZES.items():
        node.check(list(sweep.keys_of(size)))
        for line in sweep.lines():
            for way in sweep.WAYS.values():
                node.check(way(sweep.commands_of(line, size)) * REPETITIONS[name])


def words(count: int) -> list[str]:
    return [f"word{skewed(5000)}" for _ in range(count)]


def vector() -> bytes:
    return array.array("f", (random.gauss(0, 1) for _ in range(DIMENSIONS))).tobytes()


def search(port: int) -> None:
    client = Client(port)
    client.ask(f"FT.CREATE texts ON JSON PREFIX 1 text: SCHEMA {SCHEMA}".split())
    client.ask(f"FT.CREATE near PREFIX 1 near: SCHEMA {VECTORS}".split())
    texts = (compact({"user": f"u{pick(50)}", "price": pick(500), "body": " ".join(words(40))}) for _ in range(DOCUMENTS))
    client.load(("JSON.SET", f"text:{at}", "$", text) for at, text in enumerate(texts))
    client.load(("HSET", f"near:{at}", "user", f"u{pick(50)}", "v", vector()) for at in range(DOCUMENTS))
    for _ in range(SEARCHES):
        user, (one, other) = f"@user:{{u{pick(50)}}}", words(2)
        queries = [user, f"-{user}", "@price:[10 60]", f"{one} {other}", f'"{one} {other}"', f"{one}*", f"%{one}%"]
        client.load(("FT.SEARCH", "texts", query, "DIALECT", "2") for query in [*queries, "|".join(words(15))])
        client.ask(["FT.SEARCH", "texts", "*", "SORTBY", "price"])
        client.ask(AGGREGATION.split())
        for among in ("*", user):
            client.ask(["FT.SEARCH", "near", f"{among}=>[KNN 10 @v $q]", "PARAMS", "2", "q", vector(), "DIALECT", "2"])
    client.load(("JSON.NUMINCRBY", f"text:{at}", "$.price", "1") for at in range(DOCUMENTS))
    client.load(("JSON.GET", f"text:{at}", "$") for at in range(DOCUMENTS))
    client.load(("DEL", f"text:{at}", f"near:{at}") for at in range(DOCUMENTS))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=Path)
    build = parser.parse_args().build
    for name in applications.ROWS:
        applications.measure(name, [build], 1, "always" if name in ("bullmq", "cache-lone") else "everysec")
    for load in (send_every_command, search):
        with server(build) as port:
            load(port)


if __name__ == "__main__":
    main()
