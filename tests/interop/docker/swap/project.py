"""A Compose project in a temporary directory, with a container that stands for its application."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

PREFIX = f"raftkv-swap-{os.getpid()}"
BASE, ORIGINAL, RAFTKV = (f"{PREFIX}-{name}" for name in ("base", "original", "raftkv"))
PASSWORD = "a-password-for-the-test"
TIMEOUT_SECONDS = 120
HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]


def run(*words: str, stdin: str = "", cwd: Path | None = None, status: int = 0) -> str:
    """Returns the output, or the errors of a command that has to fail."""
    done = subprocess.run(
        words, input=stdin, cwd=cwd, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
    )
    assert done.returncode == status, f"{words}: status {done.returncode}\n{done.stdout}{done.stderr}"
    return (done.stderr if status else done.stdout).strip()


def await_condition(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.2)


def check(what: str, found: object, expected: object) -> None:
    assert found == expected, f"{what}: {found!r}, and not {expected!r}"
    print(f"ok  {what}", flush=True)


class Project:
    def __init__(self, name: str, depends_on: list[str]) -> None:
        self.name = f"{PREFIX}-{name}"
        self.directory = Path(tempfile.mkdtemp(prefix=self.name))
        app = {"image": BASE, "command": "sleep 900", "stop_signal": "SIGKILL", "depends_on": depends_on}
        override = {"name": self.name, "services": {"app": app}, "networks": {"default": {"internal": True}}}
        self.write("compose.override.yaml", json.dumps(override))

    def __enter__(self) -> None:
        pass

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        if failure:
            print(self.compose("logs", "--tail", "20"))
        # Compose leaves an anonymous volume that it has passed on to a second container.
        containers = self.compose("ps", "--all", "--quiet").split()
        template = "{{range .Mounts}}{{if .Driver}}{{.Name}} {{end}}{{end}}"
        volumes = run("docker", "inspect", "--format", template, *containers).split() if containers else []
        self.compose("down", "--volumes", "--remove-orphans", "--timeout", "0")
        if volumes:
            run("docker", "volume", "rm", "--force", *volumes)
        # The files in bind mounts belong to other users.
        container = ["--rm", "--network", "none", "--volume", f"{self.directory}:/project", BASE]
        run("docker", "run", *container, "find", "/project", "-mindepth", "1", "-delete")
        self.directory.rmdir()

    def write(self, name: str, text: str) -> None:
        (self.directory / name).write_text(text)
        (self.directory / name).chmod(0o644)

    def compose(self, *words: str, status: int = 0) -> str:
        return run("docker-compose", *words, cwd=self.directory, status=status)

    def up(self, image: str, *services: str) -> None:
        self.write(".env", f"IMAGE={image}\nREDIS_PASSWORD={PASSWORD}\n")
        # Debian's sh passes no signal on to a server that it has started.
        self.compose("up", "--wait", "--pull", "never", "--timeout", "1", *services)

    def container(self, service: str) -> str:
        return f"{self.name}-{service}-1"

    def shell(self, service: str, script: str, stdin: str = "") -> str:
        return run("docker", "exec", "--interactive", self.container(service), "sh", "-c", script, stdin=stdin)
