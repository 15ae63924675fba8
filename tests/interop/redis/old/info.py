"""Reads a node's reports with redis-py 3, whose parsers raise an error at whatever Redis would not send.

Usage: info.py MAIN_PORT STANDALONE_PORT SENTINEL_PORT
"""

import sys
from typing import Any

import redis


def connect(port: str) -> Any:
    return redis.Redis("127.0.0.1", int(port), socket_timeout=30)


def main() -> None:
    assert redis.__version__.startswith("3."), redis.__version__
    node, standalone, sentinel = map(connect, sys.argv[1:])
    for client in (node, standalone, sentinel):
        for section in (None, "all", "everything"):
            info = client.info(section)
            assert "redis_version" in info and "__raw__" not in info, info
        assert client.client_id() in [int(line["id"]) for line in client.client_list()]
    for client in (node, standalone):
        assert client.info("members")["member_raft-0"]["role"] == "voter"
    assert sentinel.info()["master0"]["name"]
    # Monitoring tools find the databases in these two ways.
    databases = standalone.info("keyspace")
    assert [database["keys"] for database in databases.values()] == [1], databases
    assert [name for name in standalone.info() if name.startswith("db")] == ["db0"]


if __name__ == "__main__":
    main()
