"""A pipelining connection that keeps the wire type of every reply."""

import socket
from collections.abc import Sequence
from typing import Any, NamedTuple

Command = tuple[bytes, ...]

TIMEOUT_SECONDS = 30
# A batch fits into the socket's buffer, so sending never waits for a server that waits for us to read.
BATCH_BYTES = 32 * 1024


class Reply(NamedTuple):
    """`kind` is RESP's type byte. `value` is bytes, None, or a list of replies, which is flat for a map."""

    kind: str
    value: Any

    @property
    def is_error(self) -> bool:
        return self.kind == "-"

    @property
    def items(self) -> list["Reply"]:
        return self.value if isinstance(self.value, list) else []


def command(*words: str | bytes) -> Command:
    return tuple(word.encode() if isinstance(word, str) else word for word in words)


class Connection:
    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")

    def close(self) -> None:
        self.reader.close()
        self.socket.close()

    def ask(self, *words: str | bytes) -> Reply:
        return self.pipeline([command(*words)])[0]

    def pipeline(self, commands: Sequence[Command], replies: list[Reply] | None = None) -> list[Reply]:
        """Appends to `replies`, so that the caller keeps those that came before a failure."""
        replies = [] if replies is None else replies
        batch: list[bytes] = []
        size = 0
        for words in commands:
            request = b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
            if size + len(request) > BATCH_BYTES:
                self.exchange(batch, replies)
                batch, size = [], 0
            batch.append(request)
            size += len(request)
        self.exchange(batch, replies)
        return replies

    def exchange(self, batch: list[bytes], replies: list[Reply]) -> None:
        self.socket.sendall(b"".join(batch))
        for _ in batch:
            replies.append(self.read())

    def read(self) -> Reply:
        line = self.reader.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError("the connection was closed")
        kind, text = chr(line[0]), line[1:-2]
        if kind in "+-:,#_(":
            return Reply(kind, text)
        if kind not in "$=*~%>" or not text.lstrip(b"-").isdigit():
            raise ConnectionError(f"not RESP: {line!r}")
        length = int(text)
        if length < 0:
            return Reply(kind, None)
        if kind in "$=":
            return Reply(kind, self.reader.read(length + 2)[:-2])
        return Reply(kind, [self.read() for _ in range(length * 2 if kind == "%" else length)])
