#!/usr/bin/env python3
"""Draws docs/images/performance.svg from the ratios in the tables of performance.md and bench/results.md."""

import math
import sys
from collections.abc import Iterator
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"

# The rows of the tables and their labels, under the title of each group.
GROUPS = {
    "One node in Valkey's benchmark, without a profile": {
        "set-1": "SET, 1 client",
        "set-50": "SET, 50 clients",
        **{
            f"{test.lower()}-pipelined": f"{test}, pipelines"
            for test in ("SET", "GET", "INCR", "LPUSH", "SADD", "HSET", "ZADD", "XADD", "FCALL")
        },
    },
    "Three zones, beside Valkey that waits for two disks": {
        "waitaof-leader-1": "1 client",
        "waitaof-zones-64": "64 clients in all zones",
        "waitaof-batches": "pipelines of 100",
    },
    "Three zones, beside Valkey that waits for no disk": {
        "everysec-leader-1": "1 client",
        "everysec-zones-64": "64 clients in all zones",
    },
    "Three nodes without a delay, beside Valkey that syncs": {
        "three-set-64": "SET, 64 clients",
        "three-get-64": "GET, 64 clients",
        "three-lpush": "LPUSH, 64 clients",
        "three-script": "rate limiter, 64 clients",
        "three-bullmq": "BullMQ jobs",
    },
    "Three zones, beside etcd": {
        "put-2ms-1": "Put, 1 client",
        "put-2ms-64": "Put, 64 clients",
        "range-2ms-64": "Range, 64 clients",
    },
}
TITLE = "raftkv's rate as a multiple of the peer's, on a logarithmic scale"

WIDTH, LINE_HEIGHT, EQUAL_X, DECADE_WIDTH = 680, 22, 480, 150
# These are readable on light and dark pages.
GREY, FASTER, SLOWER = "#808080", "#2a7de1", "#d9822b"


def read_ratios(page: str) -> dict[str, float]:
    ratios: dict[str, float] = {}
    header: list[str] = []
    for line in page.splitlines():
        cells = [cell.strip() for cell in line.strip("|").split("|")]
        if not line.startswith("|"):
            header = []
        elif not header:
            header = cells
        elif "ratio" in header and cells[0].startswith("`"):
            ratios[cells[0].strip("`")] = float(cells[header.index("ratio")])
    return ratios


def bar(label: str, ratio: float) -> str:
    length = math.log10(ratio) * DECADE_WIDTH
    left, width = EQUAL_X + min(length, 0), abs(length)
    colour, anchor, gap = (FASTER, "start", 6) if ratio >= 1 else (SLOWER, "end", -6)
    return (
        f'<text x="16">{label}</text>'
        f'<rect x="{left:.0f}" y="-12" width="{width:.0f}" height="15" fill="{colour}"/>'
        f'<path d="M{EQUAL_X} -16v{LINE_HEIGHT}" stroke="{GREY}"/>'
        f'<text x="{EQUAL_X + length + gap:.0f}" text-anchor="{anchor}">{ratio:.2f}</text>'
    )


def lines_of(ratios: dict[str, float]) -> Iterator[str]:
    yield f'<text>{TITLE}</text><text x="{EQUAL_X}" text-anchor="middle">equal</text>'
    for title, rows in GROUPS.items():
        yield f'<text font-weight="bold">{title}</text>'
        for row, label in rows.items():
            if row not in ratios:
                sys.exit(f"plot.py: no table has the row {row}")
            yield bar(label, ratios[row])


def main() -> None:
    pages = (DOCS / "reference/performance.md", DOCS.parent / "bench/results.md")
    lines = list(lines_of(read_ratios("\n".join(page.read_text() for page in pages))))
    height = (len(lines) + 1) * LINE_HEIGHT
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" role="img"',
        f' aria-label="{TITLE}" font-family="sans-serif" font-size="13" fill="{GREY}">',
        *(f'<g transform="translate(0 {at * LINE_HEIGHT})">{line}</g>' for at, line in enumerate(lines, 1)),
        "</svg>\n",
    ]
    (DOCS / "images/performance.svg").write_text("\n".join(parts))


if __name__ == "__main__":
    main()
