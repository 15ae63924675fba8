"""Services in the shapes of Bitnami's image. Real servers fill their volumes as that image's user."""

import json

from project import ORIGINAL, PASSWORD, RAFTKV, Project, await_condition, check, run

# The server, where the volume is mounted, and where its files are.
VOLUMES = {
    "variables": ("redis-server --appendonly yes", "/bitnami/redis/data", "/bitnami/redis/data"),
    "script": ("valkey-server", "/bitnami", "/bitnami/valkey/data"),
}
SERVICES: dict[str, dict[str, object]] = {
    "variables": {"environment": {"REDIS_PASSWORD": PASSWORD, "REDIS_DISABLE_COMMANDS": "FLUSHDB,FLUSHALL"}},
    "script": {
        "command": "/opt/bitnami/scripts/valkey/run.sh --maxmemory 20mb",
        "environment": {"VALKEY_PASSWORD_FILE": "/password", "VALKEY_AOF_ENABLED": "no"},
        "volumes": ["./password:/password:ro", "./overrides.conf:/opt/bitnami/valkey/mounted-etc/overrides.conf:ro"],
    },
    "no-volume": {"environment": {"REDIS_PASSWORD": PASSWORD}},
}


def compose_file(services: dict[str, dict[str, object]]) -> str:
    """Adds the image and the volumes."""
    complete = {}
    for name, service in services.items():
        mounts = service.get("volumes", [])
        assert isinstance(mounts, list)
        volume = [f"{name}:{VOLUMES[name][1]}"] if name in VOLUMES else []
        complete[name] = service | {"image": "${IMAGE}", "volumes": mounts + volume}
    return json.dumps({"services": complete, "volumes": {name: {} for name in VOLUMES}})


def ask(project: Project, service: str, command: str, password: str = PASSWORD) -> str:
    login = f"-a {password} --no-auth-warning" if password else ""
    return project.shell("app", f"redis-cli -h {service} {login} {command} || true")


def await_reply(project: Project, service: str, command: str, reply: str) -> None:
    await_condition(f"{service} to answer {command}", lambda: ask(project, service, command) == reply)


def start_originals(project: Project) -> None:
    services: dict[str, dict[str, object]] = {}
    for name, (server, _, directory) in VOLUMES.items():
        as_user = "setpriv --reuid 1001 --regid 0 --clear-groups"
        start = f"{as_user} {server} --dir {directory} --requirepass {PASSWORD}"
        script = f"umask 022; mkdir -p {directory}; chown 1001 {directory}; exec {start}"
        services[name] = {"command": ["sh", "-c", script]}
    project.write("compose.yaml", compose_file(services))
    project.up(ORIGINAL)


def swap(project: Project) -> None:
    start_originals(project)
    for service in VOLUMES:
        await_reply(project, service, "set from redis", "OK")
    check("only the snapshot has the key", ask(project, "script", "save"), "OK")
    project.write("compose.yaml", compose_file(SERVICES))
    project.up(RAFTKV)
    for service in SERVICES:
        await_reply(project, service, "set new 1", "OK")
        check(f"{service}: a password is demanded", ask(project, service, "get new", password="")[:6], "NOAUTH")
    for service, (_, _, directory) in VOLUMES.items():
        check(f"{service}: the application finds its data", ask(project, service, "get from"), "redis")
        owned = project.shell(service, f"find {directory}/raftkv -maxdepth 0 -user 1001")
        check(f"{service}: the node's files are in the volume", owned, f"{directory}/raftkv")
    check("a command is disabled", ask(project, "variables", "flushall")[:19], "ERR unknown command")
    settings = ask(project, "script", "config get maxmemory timeout").split()
    check("flags and overrides are obeyed", settings, ["maxmemory", str(20 << 20), "timeout", "77"])


def refuse_what_a_node_cannot_be() -> None:
    for variable, cause in ("REDIS_REPLICATION_MODE=slave", "replicas"), ("REDIS_PASSWORD_FILE=/none", "/none"):
        container = ["--rm", "--network", "none", "--env", "ALLOW_EMPTY_PASSWORD=yes", "--env", variable, RAFTKV]
        check(f"{variable} ends the start with its cause", cause in run("docker", "run", *container, status=1), True)


def in_container(script: str, status: int = 0) -> str:
    """`serve COMMAND...` starts the server, sends it one command, and stops it."""
    serve = """serve() { redis-server >&2 & until redis-cli ping &>/dev/null; do kill -0 $! || exit; sleep 0.1; done
        redis-cli "$@"; kill $!; wait $!; }; """
    return run("docker", "run", "--rm", "--network", "none", RAFTKV, "bash", "-c", serve + script, status=status)


def keep_what_is_in_data() -> None:
    first = "serve set k new >&2; "
    volume = "mkdir -p /bitnami/redis/data; "
    stale = volume + "echo stale >/bitnami/redis/data/dump.rdb; "
    conf = "/opt/bitnami/redis/mounted-etc"
    mounted = f"mkdir -p {conf}; echo dir /bitnami/redis/data >{conf}/redis.conf; "
    only_redis_files = first + "rm -r raftkv; "
    for what, script in {
        "a node stays in /data": first + stale + mounted,
        "Redis's files in /data are taken over": only_redis_files + volume,
        "a node that had no password gets none": first + "export REDIS_PASSWORD=null; ",
        "a service without a volume changes its password": "export REDIS_PASSWORD=a REDISCLI_AUTH=a; "
        + first
        + "export REDIS_PASSWORD=b REDISCLI_AUTH=b; ",
    }.items():
        check(what, in_container(script + "serve get k"), "new")
    for cause, script in ("both", only_redis_files + stale), ("is empty", volume + "export REDIS_PASSWORD=; "):
        check(f"the start ends: {cause}", cause in in_container(script + "serve ping", status=1), True)


def test() -> None:
    refuse_what_a_node_cannot_be()
    keep_what_is_in_data()
    project = Project("bitnami", depends_on=[])
    project.write("password", f"{PASSWORD}\n")
    project.write("overrides.conf", "timeout 77\n")
    with project:
        swap(project)
