"""Real servers fill the services of compose.yaml. Then only the image changes."""

from project import BASE, HERE, ORIGINAL, PASSWORD, RAFTKV, Project, check, run

SERVICES = ["bind-mount", "anonymous", "flags", "valkey-shell", "few-capabilities", "redis-shell", "locked-down"]
APPEND_ONLY = ["valkey-shell", "locked-down"]
WRITES = r"""
SET string value PXAT 4102444800000
RPUSH list a b c
HSET hash field 1
HPEXPIREAT hash 4102444800000 FIELDS 1 field
SADD set member
ZADD sorted 1.5 member
XADD stream 1-1 field value
XGROUP CREATE stream group 0
XREADGROUP GROUP group worker STREAMS stream >
FUNCTION LOAD "#!lua name=lib\nredis.register_function('hello', function() return 'from a function' end)"
SELECT 3
SET elsewhere 3
SAVE
"""
READS = """
DBSIZE
MGET string unsaved
PEXPIRETIME string
LRANGE list 0 -1
HGETALL hash
HPEXPIRETIME hash FIELDS 1 field
SMEMBERS set
ZRANGE sorted 0 -1 WITHSCORES
XRANGE stream - +
XPENDING stream group
FCALL hello 0
SELECT 3
GET elsewhere
"""


def client(service: str) -> str:
    return f"redis-cli -a {PASSWORD}" if service.endswith("-shell") else "redis-cli"


def fill(project: Project, service: str) -> str:
    # The first line keeps the server from saving by itself, so only append-only files have the last key.
    unsaved = "SELECT 0\nSET unsaved 1\n" if service in APPEND_ONLY else ""
    replies = project.shell(service, client(service), f'CONFIG SET save ""{WRITES}{unsaved}')
    contents = project.shell(service, client(service), READS)
    assert "ERR" not in replies + contents and "from a function" in contents, replies + contents
    return contents


def server_users(project: Project, service: str) -> list[str]:
    processes = run("docker", "top", project.container(service), "-o", "uid,pid,comm").splitlines()
    return [line.split()[0] for line in processes if line.endswith("-server")]


def redis_files(project: Project) -> set[str]:
    """The hash and the path of each file in the volumes, apart from those of raftkv. A kept file has its first name."""
    template = '{{range .Mounts}}{{if eq .Destination "/data"}}{{or .Name .Source}}{{end}}{{end}}'
    sources = run("docker", "inspect", "--format", template, *map(project.container, SERVICES)).splitlines()
    mounts = [f"--volume={source}:/all/{service}:ro" for service, source in zip(SERVICES, sources, strict=True)]
    find = "find /all -name raftkv -prune -o -type f -exec sha256sum {} +"
    lines = run("docker", "run", "--rm", "--network", "none", *mounts, BASE, "sh", "-c", find).splitlines()
    return {line.replace(".before-raftkv", "") for line in lines}


def swap(project: Project) -> None:
    project.up(ORIGINAL)
    contents = {service: fill(project, service) for service in SERVICES}
    # Redis 8 writes to its manifest as it stops.
    project.compose("stop", "--timeout", "1", *SERVICES)
    hashes = redis_files(project)
    assert len(hashes) > len(SERVICES), hashes
    project.up(RAFTKV)
    for service in SERVICES:
        remote = f"{client(service)} -h {service}"
        check(f"{service}: the application finds its data", project.shell("app", remote, READS), contents[service])
        check(f"{service}: it writes", project.shell("app", f"{remote} incr new"), "1")
        assert "raft_name:raft-0" in project.shell("app", f"{remote} info everything")
        user = "1234" if service == "locked-down" else "999"
        check(f"{service}: the server is unprivileged", server_users(project, service), [user])
    check("Redis's files are kept", hashes - redis_files(project), set())
    check("the server replaces its shell", project.shell("redis-shell", "cat /proc/1/comm"), "redis-server")
    check("a password is demanded", project.shell("app", "redis-cli -h redis-shell get string")[:6], "NOAUTH")


def go_back_and_forth(project: Project) -> None:
    """Follows the manual, with a service of each kind."""
    both = ["flags", "locked-down"]
    project.up(ORIGINAL, *both)
    for service in both:
        replies = project.shell(service, "redis-cli", "INCR new\nSAVE\n")
        check(f"{service}: Redis has the write of raftkv", replies, "2\nOK")
    project.compose("stop", *both)
    project.up(RAFTKV, *both)
    for service in both:
        check(f"{service}: raftkv has the write of Redis", project.shell(service, "redis-cli incr new"), "3")
        kept = project.shell(service, "echo /data/raftkv.*")
        check(f"{service}: its earlier data are kept", kept, "/data/raftkv.replaced-1")


def deny_paths_of_root() -> None:
    for script, status in ("umask 077; : >/a.conf; redis-server /a.conf", 2), ("redis-server --unixsocket /etc/s", 1):
        errors = run("docker", "run", "--rm", "--network", "none", RAFTKV, "sh", "-c", script, status=status)
        check("the error for a path of root has its remedy", "chown 999" in errors, True)


def start_from_ash_with_a_missing_file() -> None:
    script = "mkdir /redis.conf; redis-server /redis.conf & until redis-cli set a 1; do sleep 0.2; done; kill $!; wait"
    output = run("docker", "run", "--rm", "--network", "none", RAFTKV, "/bin/ash", "-c", script)
    check("standard output has Redis's line", "* Ready to accept connections tcp" in output, True)


def obey_redis_stack() -> None:
    ask = "until redis-cli -a one -e ping; do sleep 0.2; done >&2; redis-cli get a; redis-cli -a one config get save"
    script = f"docker-entrypoint.sh >&2 & {ask}; kill $!; wait"
    variable = "REDIS_ARGS=--requirepass one\n--save 7 8"
    output = run("docker", "run", "--rm", "--network", "none", "--env", variable, RAFTKV, "bash", "-c", script)
    check("REDIS_ARGS is obeyed", (output[:6], output.splitlines()[-1]), ("NOAUTH", "7 8"))


def test() -> None:
    obey_redis_stack()
    deny_paths_of_root()
    start_from_ash_with_a_missing_file()
    project = Project("services", depends_on=[])
    project.write("compose.yaml", (HERE / "compose.yaml").read_text())
    project.write("redis.conf", "dir /data\nappendonly yes\nmaxmemory 64mb\nmaxmemory-policy allkeys-lru\n")
    with project:
        swap(project)
        go_back_and_forth(project)
