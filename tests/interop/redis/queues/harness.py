"""What the tests of the queue libraries share. Each needs STORE=HOST:PORT, the address of an empty store."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

URL = f"redis://{os.environ['STORE']}"
# Only a test that fails waits this long.
TIMEOUT_SECONDS = 120


@contextlib.contextmanager
def worker(*command: str) -> Iterator[subprocess.Popen]:
    """Runs a worker, and kills it afterwards with all the processes that it has forked."""
    # The worker has a process group of its own, which a signal to ours does not reach.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    process = subprocess.Popen(command, cwd=Path(__file__).parent, stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def await_condition(what: str, process: subprocess.Popen, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        assert process.poll() is None, f"the worker exited with {process.returncode} before {what}"
        assert time.monotonic() < deadline, f"timeout while waiting for {what}"
        time.sleep(0.1)


def stop(process: subprocess.Popen) -> None:
    """A clean shutdown sends commands of its own."""
    process.terminate()
    assert process.wait(TIMEOUT_SECONDS) == 0, f"the worker exited with {process.returncode}"


def run(*command: str) -> None:
    subprocess.run(command, cwd=Path(__file__).parent, check=True, timeout=TIMEOUT_SECONDS)


@contextlib.contextmanager
def journal() -> Iterator[Callable[[], list[str]]]:
    """Names a file in JOURNAL for the reports of jobs, and yields a function that reads its lines."""
    with tempfile.NamedTemporaryFile() as file:
        os.environ["JOURNAL"] = file.name
        yield lambda: Path(file.name).read_text().splitlines()
