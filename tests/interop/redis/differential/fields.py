"""Compares the replies that describe a server: the names of their fields, their order, and their types.

The values differ, so `compare.py` cannot take these. Redis's reply in RESP3 tells which lists of RESP2 are maps.
"""

from collections.abc import Iterator
from contextlib import closing

from resp import Connection, Reply

LIBRARY = "#!lua name=fields\nredis.register_function('one', function() return 1 end)"
SLOW_SCRIPT = "for i = 1, 2000000 do end"
SET_UP = [
    "FLUSHALL",
    "XADD x 1-1 f v",
    "XGROUP CREATE x group 0",
    "XREADGROUP GROUP group ann STREAMS x >",
    "ACL SETUSER fields reset on nopass +ping (+get\t~a)",
    "CONFIG SET slowlog-log-slower-than 0 latency-monitor-threshold 1",
]
CLEAN_UP = [
    "ACL DELUSER fields",
    "FUNCTION DELETE fields",
    "CONFIG SET slowlog-log-slower-than 10000 latency-monitor-threshold 0",
]
EVERYWHERE = ["HELLO", "CLIENT INFO", "CLIENT LIST", "ROLE", "INFO everything"]
# By the mode in the reply to HELLO.
REQUESTS = {
    b"standalone": [
        "ACL LOG 1",
        "ACL GETUSER fields",
        "CLIENT TRACKINGINFO",
        "COMMAND DOCS get",
        "COMMAND GETKEYSANDFLAGS get a",
        "COMMAND INFO get client no-such-command",
        "FUNCTION LIST WITHCODE",
        "FUNCTION STATS",
        "LATENCY HISTOGRAM xadd",
        "LATENCY LATEST",
        "MEMORY STATS",
        "MODULE LIST",
        "SLOWLOG GET 1",
        "XINFO CONSUMERS x group",
        "XINFO GROUPS x",
        "XINFO STREAM x",
        "XINFO STREAM x FULL",
    ],
    b"cluster": ["CLUSTER INFO", "CLUSTER SHARDS", "CLUSTER SLOTS"],
    b"sentinel": [f"SENTINEL {what} mymaster" for what in ("MASTER", "REPLICAS", "SENTINELS")],
}

# Fields that a node may lack. Redis has added the first two groups after 8.4, the version that nodes report.
ABSENT = """
    omem-shared omem-unshared read-events avg-pipeline-len-sum avg-pipeline-len-cnt
    idmp-duration idmp-maxsize pids-tracked iids-tracked iids-added iids-duplicates nacked-count
    complexity arguments subexpiry filters usedby using options
    slowlog_count slowlog_time_ms_sum slowlog_time_ms_max
"""
# Of these replies, a node has only what it measures. Libraries, redis_exporter, Telegraf and Datadog read the names.
PARTIAL = {
    "CLUSTER INFO": "cluster_state cluster_slots_assigned cluster_known_nodes cluster_size cluster_current_epoch",
    "MEMORY STATS": "peak.allocated total.allocated clients.normal keys.count dataset.bytes fragmentation",
    "INFO everything": """
        redis_version redis_mode process_id run_id tcp_port uptime_in_seconds connected_clients maxclients
        client_recent_max_input_buffer client_recent_max_output_buffer blocked_clients tracking_clients
        used_memory used_memory_rss used_memory_peak used_memory_peak_perc used_memory_overhead used_memory_dataset
        used_memory_dataset_perc total_system_memory maxmemory maxmemory_policy mem_fragmentation_ratio
        mem_clients_normal loading rdb_changes_since_last_save rdb_bgsave_in_progress rdb_last_save_time
        rdb_last_bgsave_status aof_enabled aof_last_write_status total_connections_received total_commands_processed
        instantaneous_ops_per_sec total_net_input_bytes total_net_output_bytes rejected_connections expired_keys
        evicted_keys keyspace_hits keyspace_misses pubsub_channels pubsub_patterns latest_fork_usec
        total_error_replies acl_access_denied_auth acl_access_denied_cmd acl_access_denied_key
        acl_access_denied_channel role connected_slaves master_repl_offset repl_backlog_histlen used_cpu_sys
        used_cpu_user used_cpu_sys_children used_cpu_user_children cluster_enabled db0
    """,
}
# A sentinel's INFO has no figures of data.
SENTINEL_INFO = "redis_version connected_clients total_commands_processed sentinel_masters master0"
# A node has no tips and no key specs, and a follower may have had no slow turn.
MAY_BE_EMPTY = ("COMMAND INFO", "LATENCY LATEST")


def compare_names(ours: list[str], theirs: list[str], needed: str | None = None) -> Iterator[str]:
    """A node's own fields must follow Redis's, unless only the `needed` ones are demanded."""
    wanted = [it for it in theirs if it not in ABSENT.split()] if needed is None else needed.split()
    if missing := [name for name in wanted if name not in ours]:
        yield f"lacks {' '.join(missing)}"
    shared = [name for name in theirs if name in ours]
    found = ours if needed is None else [name for name in ours if name in theirs]
    for our, their in zip(found, shared, strict=False):
        if our != their:
            yield f"has {our} in the place of {their}"
            return


def names_in(line: str, separator: str) -> list[str]:
    return [pair.split("=")[0] for pair in line.split(separator)]


def info_fields(text: str) -> dict[str, str]:
    """The titles of sections count as fields. Lines about single commands and errors have no fixed order."""
    pairs = [line.partition(":")[::2] for line in text.splitlines() if line]
    unordered = ("cmdstat_", "errorstat_", "latency_percentiles_usec_")
    return {next((it for it in unordered if name.startswith(it)), name): value for name, value in pairs}


def compare_text(ours: str, theirs: str, needed: str | None) -> Iterator[str]:
    if theirs.startswith("id="):
        for line in ours.splitlines():
            yield from compare_names(names_in(line, " "), names_in(theirs.splitlines()[0], " "))
    elif needed is not None:
        our, their = info_fields(ours), info_fields(theirs)
        yield from compare_names(list(our), list(their), needed)
        for name in our:
            if "=" in their.get(name, ""):
                yield from (
                    f"{name} {it}" for it in compare_names(names_in(our[name], ","), names_in(their[name], ","))
                )


def as_map(reply: Reply) -> dict[str, Reply]:
    return {name.value.decode(): value for name, value in zip(reply.items[::2], reply.items[1::2], strict=True)}


def compare(request: str, ours: Reply, theirs: Reply, model: Reply, needed: str | None = None) -> Iterator[str]:
    """`model` is Redis's reply in RESP3."""
    if ours.kind != theirs.kind or ours.is_error:
        yield f"is {ours!r:.80}, and not {theirs!r:.80}"
    elif model.kind == "%" and all(name.kind == "$" for name in model.items[::2]):
        our, their, models = as_map(ours), as_map(theirs), as_map(model)
        yield from compare_names(list(our), list(their), needed)
        for name in our:
            if name in their and name in models:
                yield from (f"{name} {it}" for it in compare(request, our[name], their[name], models[name]))
    elif isinstance(theirs.value, list):
        is_record = len({item.kind for item in model.items}) > 1 and request != "CLUSTER SLOTS"
        is_missing = theirs.items and not ours.items and not request.startswith(MAY_BE_EMPTY)
        if is_missing or (is_record and len(ours.items) != len(theirs.items)):
            yield f"has {len(ours.items)} items, and not {len(theirs.items)}"
        for at, items in enumerate(zip(ours.items, theirs.items, model.items, strict=False)):
            yield from (f"[{at}] {it}" for it in compare(request, *items))
    elif theirs.kind in "$=" and theirs.value and ours.value is not None:
        start = len("txt:") if theirs.kind == "=" else 0
        yield from compare_text(ours.value[start:].decode(), theirs.value[start:].decode(), needed)


def ask(server: Connection, line: str) -> Reply:
    """A tab stands for a space inside a word."""
    return server.ask(*(word.replace("\t", " ") for word in line.split(" ")))


def set_up(server: Connection, address: str) -> None:
    replies = [ask(server, line) for line in SET_UP]
    replies += [server.ask("FUNCTION", "LOAD", "REPLACE", LIBRARY), server.ask("EVAL", SLOW_SCRIPT, "0")]
    with closing(Connection(address)) as denied:
        replies.append(ask(denied, "AUTH fields any"))
        ask(denied, "GET b")
    if errors := [reply for reply in replies if reply.is_error]:
        raise ConnectionError(f"{address} is not ready: {errors}")


def observe(address: str) -> tuple[bytes, dict[tuple[str, int], Reply]]:
    """The server's mode, and its replies by request and protocol."""
    replies: dict[tuple[str, int], Reply] = {}
    with closing(Connection(address)) as server:
        mode = as_map(server.ask("HELLO", "2"))["mode"].value
        if mode == b"standalone":
            set_up(server, address)
        for protocol in (2, 3):
            server.ask("HELLO", str(protocol))
            replies |= {(line, protocol): ask(server, line) for line in EVERYWHERE + REQUESTS[mode]}
        for line in CLEAN_UP if mode == b"standalone" else []:
            ask(server, line)
    return mode, replies


def differences(nodes: list[str], redis: str) -> Iterator[str]:
    mode, theirs = observe(redis)
    for node in nodes:
        for (request, protocol), ours in observe(node)[1].items():
            their, needed = theirs[request, protocol], PARTIAL.get(request)
            if request.startswith("INFO") and mode != b"standalone":
                needed = SENTINEL_INFO if mode == b"sentinel" else "cluster_enabled"
            # A follower is a replica, and that Redis is none.
            if request != "ROLE" or ours.items[:1] != [Reply("$", b"slave")]:
                found = compare(request, ours, their, theirs[request, 3], needed)
                yield from (f"{request}, RESP{protocol}: {it}" for it in found)
