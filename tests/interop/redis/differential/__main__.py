"""Sends seeded random commands to raftkv and to a real Redis 8, and compares the replies.

It deletes all data on both servers. commands.txt says what is sent, and leeway.py what may differ.
At the end, fields.py compares the replies with named fields. With --seeds 0, that also works in cluster mode
and at a sentinel's port.
Start Redis with LC_ALL=C, because SORT ALPHA follows the locale.
"""

import argparse
import sys
from collections import Counter

import fields
from compare import Pair
from report import describe, kind_of
from sequences import FAMILIES, Generator

# After so many differences, --keep-going leaves a sequence for the next.
DIFFERENCES_PER_SEED_MAX = 8


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="differential", description=__doc__)
    parser.add_argument("ours", help="HOST:PORT of a node, or of several with commas between them")
    parser.add_argument("theirs", help="HOST:PORT of Redis")
    parser.add_argument("--seed", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=96, help="how many seeds; each runs in RESP2 and RESP3")
    parser.add_argument("--length", type=int, default=120, help="templates per sequence")
    parser.add_argument("--families", default=",".join(FAMILIES), help="default: %(default)s")
    parser.add_argument("--skip", default="", help="commands not to send, with commas; EVAL leaves out scripts")
    parser.add_argument("--keep-going", action="store_true", help="show each kind of difference, and a summary")
    parser.add_argument("--minimise-seconds", type=float, help="per example; default: 20, or 1 with --keep-going")
    return parser.parse_args()


def main() -> int:
    options = read_options()
    nodes, skipped = options.ours.split(","), set(options.skip.upper().split(","))
    seconds = options.minimise_seconds
    seconds = (1 if options.keep_going else 20) if seconds is None else seconds
    kinds: Counter[tuple[str, str]] = Counter()
    sent = 0
    for seed in range(options.seed, options.seed + options.seeds):
        sequence = Generator(seed, options.families.split(",")).sequence(options.length)
        sequence = [step for step in sequence if not {step.name, step.request[0].decode()} & skipped]
        for protocol in (2, 3):
            pair, steps = Pair(nodes[(seed + protocol) % len(nodes)], options.theirs, protocol), sequence
            sent += len(steps)
            for _ in range(DIFFERENCES_PER_SEED_MAX):
                difference = pair.first_difference(steps)
                if difference is None:
                    break
                kind = (difference.label, kind_of(difference))
                if kind not in kinds:
                    origin = f"--seed {seed} --seeds 1, RESP{protocol}, at {pair.ours}"
                    print(describe(origin, pair.minimised(difference, seconds)), flush=True)
                kinds[kind] += 1
                if not options.keep_going:
                    return 1
                if difference.is_in_contents or difference.label in ("MULTI", "EXEC", "DISCARD"):
                    break
                # The sequence runs again without the command, so that no consequence counts as a difference.
                steps = [step for step in steps if step.name != difference.culprit.name]
    for (label, kind_text), count in sorted(kinds.items()):
        print(f"{count:5} {label:22} {kind_text}")
    print(f"{options.seeds} seeds, {sent} commands, {kinds.total()} differences of {len(kinds)} kinds")
    of_fields = dict.fromkeys(fields.differences(nodes, options.theirs))
    print(*of_fields, f"{len(of_fields)} differences in named fields", sep="\n")
    return 1 if kinds or of_fields else 0


if __name__ == "__main__":
    sys.exit(main())
