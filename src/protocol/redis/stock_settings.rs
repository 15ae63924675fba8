//! The lines without effect that the `redis.conf` of Redis 6.2 to 8 and of Valkey comes with. Most
//! files are edited copies of those, and the log names only what their owner has changed.

/// Settings with the same value share a row, with spaces between their names.
#[rustfmt::skip]
const STOCK_LINES: &[(&str, &str)] = &[
    ("activerehashing aof-rewrite-incremental-fsync aof-use-rdb-preamble disable-thp dynamic-hz \
      jemalloc-bg-thread rdb-save-incremental-fsync rdbchecksum repl-diskless-sync \
      replica-read-only replica-serve-stale-data set-proc-title stop-writes-on-bgsave-error", "yes"),
    ("always-show-logo aof-timestamp-enabled dual-channel-replication-enabled \
      no-appendfsync-on-rewrite oom-score-adj rdb-del-sync-files repl-disable-tcp-nodelay \
      repl-diskless-sync", "no"),
    ("off-cpu-tracking", "yes"),
    ("repl-compression repl-throttling-enabled", "no"),
    ("hash-max-template-entries hash-min-template-entries hash-rdb-load-max-template-entries \
      hash-rdb-load-min-template-entries hash-rdb-load-template-disassembly-threshold", "0"),
    (LAZY_FREEING, "no"),
    (LAZY_FREEING, "yes"),
    ("backup-sealed-ttl list-compress-depth repl-diskless-sync-max-replicas", "0"),
    ("hash-max-listpack-value hash-max-ziplist-value set-max-listpack-value zset-max-listpack-value \
      zset-max-ziplist-value", "64"),
    ("auto-aof-rewrite-percentage replica-priority", "100"),
    ("commandlog-large-reply-max-len commandlog-large-request-max-len zset-max-listpack-entries \
      zset-max-ziplist-entries", "128"),
    ("hash-max-listpack-entries hash-max-ziplist-entries set-max-intset-entries", "512"),
    ("commandlog-reply-larger-than commandlog-request-larger-than", "1048576"),
    ("list-max-listpack-size list-max-ziplist-size", "-2"),
    ("auto-aof-rewrite-min-size", "64mb"),
    // Of the three lines with this name, only the last one is kept.
    ("client-output-buffer-limit", "pubsub 32mb 8mb 60"),
    ("hll-sparse-max-bytes", "3000"),
    ("backupdirname", "backupdir"),
    ("hz", "10"),
    ("locale-collate", ""),
    ("oom-score-adj-values", "0 200 800"),
    ("proc-title-template", "{title} {listen-addr} {server-mode}"),
    ("rdb-version-check", "strict"),
    ("repl-diskless-load", "disabled"),
    ("repl-diskless-sync-delay", "5"),
    ("tcp-backlog", "511"),
    ("tcp-keepalive", "300"),
];

/// Off in Redis, and on in Valkey.
const LAZY_FREEING: &str = "lazyfree-lazy-eviction lazyfree-lazy-expire lazyfree-lazy-server-del \
    lazyfree-lazy-user-del lazyfree-lazy-user-flush replica-lazy-flush";

#[cold]
pub fn is_stock_line(name: &str, value: &str) -> bool {
    let has_name = |names: &str| names.split(' ').any(|known| known == name);
    STOCK_LINES.iter().any(|(names, stock)| *stock == value && has_name(names))
}
