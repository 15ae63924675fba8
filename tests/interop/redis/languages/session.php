<?php
// phpredis locks a session while a request uses it. Several processes count in one session:
// php session.php PORT SECONDS     prints "writing", then how often it has counted, and how often that failed
[, $port, $seconds] = $argv;
ini_set("session.save_handler", "redis");
ini_set("session.save_path", "tcp://127.0.0.1:$port");
ini_set("session.use_cookies", "0");
ini_set("redis.session.locking_enabled", "1");
ini_set("redis.session.lock_expire", "2");
ini_set("redis.session.lock_retries", "1000");
ini_set("redis.session.lock_wait_time", "5000"); // Microseconds.

$done = $failed = 0;
fwrite(STDOUT, "writing\n");
for ($end = microtime(true) + $seconds; microtime(true) < $end;) {
    try {
        session_id("shop");
        // Without the lock, the session can be read, but not written.
        $is_done = @session_start();
        $counted = $_SESSION["count"] = ($_SESSION["count"] ?? 0) + 1;
        $is_done = @session_write_close() && $is_done;
    } catch (RedisException) {
        $is_done = false;
        @session_abort();
    }
    $is_done ? $done++ : $failed++;
}
fwrite(STDOUT, "$done $failed $counted\n");
