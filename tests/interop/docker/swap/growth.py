"""The Compose files of the manual: from Redis to one node, and then to three while a client writes."""

import re
import shlex

from project import BASE, ORIGINAL, PASSWORD, RAFTKV, ROOT, Project, await_condition, check, run

GUIDE = ROOT / "docs/guides/swap-the-image.md"
NODES = ["raft-0", "raft-1", "raft-2"]
CLIENT = f"redis-cli -a {PASSWORD} --no-auth-warning -h redis"
WRITER = f"""
while test ! -e /tmp/stop; do
    number=$((number + 1))
    test "$({CLIENT} sadd numbers $number)" = 1 && echo $number >>/tmp/acknowledged
    sleep 0.05
done
"""


def compose_files() -> list[str]:
    page = GUIDE.read_text()
    page = re.sub(r"image: haproxy\S*", f"image: {BASE}", page).replace("image: raftkv-redis", "image: ${IMAGE}")
    return re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)


def acknowledged(project: Project) -> set[str]:
    return set(project.shell("app", "cat /tmp/acknowledged || true").split())


def await_writes(project: Project) -> None:
    goal = len(acknowledged(project)) + 6
    await_condition("more writes", lambda: len(acknowledged(project)) >= goal)


def has_three_voters(project: Project) -> bool:
    members = project.shell("raft-0", f"RAFTKV_PASSWORD={PASSWORD} cltraft member list || true")
    return len(re.findall(r"\bvoter\b", members)) == len(NODES)


def go_back(project: Project, single_service: str) -> None:
    project.compose("start", "raft-0")
    await_condition("three voters", lambda: has_three_voters(project))
    first = f"{CLIENT} -h raft-0"
    await_condition("the first node to serve", lambda: project.shell("app", f"{first} get from || true") == "redis")
    # A save also needs the link to the other follower.
    await_condition("a save at all nodes", lambda: project.shell("app", f"{first} save || true") == "OK")
    [remove] = re.findall(r"docker compose ([^`\n]*)", GUIDE.read_text().split("## Go back to Redis")[1])
    project.compose(*shlex.split(remove))
    project.write("compose.yaml", single_service)
    project.up(ORIGINAL)
    await_condition("Redis", lambda: project.shell("app", f"{CLIENT} ping || true") == "PONG")


def test() -> None:
    project = Project("growth", depends_on=["redis"])
    one, three = compose_files()
    project.write("compose.yaml", one)
    project.write("haproxy.cfg", (ROOT / "docker/haproxy.cfg").read_text())
    with project:
        project.up(ORIGINAL)
        await_condition("Redis", lambda: project.shell("app", f"{CLIENT} set from redis || true") == "OK")
        project.up(RAFTKV)
        run("docker", "exec", "--detach", project.container("app"), "sh", "-c", WRITER)
        await_writes(project)

        project.write("compose.yaml", three)
        project.up(RAFTKV)
        await_condition("three voters", lambda: has_three_voters(project))
        await_writes(project)
        roles = [project.shell("app", f"{CLIENT} -h {node} role").split()[0] for node in NODES]
        check("each node is a master to its clients", roles, ["master"] * len(NODES))

        # The first node has led so far, and only it has read Redis's files.
        project.compose("kill", "raft-0")
        await_writes(project)
        project.shell("app", ": >/tmp/stop")
        numbers = acknowledged(project)
        stored = set(project.shell("app", f"{CLIENT} smembers numbers").split())
        check("no acknowledged write is lost with the first node", numbers - stored, set())
        check("the other nodes have Redis's data", project.shell("app", f"{CLIENT} get from"), "redis")

        go_back(project, one)
        stored = set(project.shell("app", f"{CLIENT} smembers numbers").split())
        check("Redis has the writes of the three nodes", numbers - stored, set())
