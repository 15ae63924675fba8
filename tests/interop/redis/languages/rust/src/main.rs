//! redis-rs: what a lock protects, and a script that releases it only for its owner.
//! `redis-rs-lock PORT SECONDS` prints "writing", then how often it has counted, and how often that failed.

use redis::{Commands, Connection, ExistenceCheck, RedisResult, Script, SetExpiry, SetOptions};
use std::time::{Duration, Instant};

const RELEASE: &str =
    "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])";

/// Whether it has got the lock and has counted.
fn count(client: &mut Connection, release: &Script, token: &str) -> RedisResult<bool> {
    let options = SetOptions::default()
        .conditional_set(ExistenceCheck::NX)
        .with_expiration(SetExpiry::PX(2000));
    if !client.set_options::<_, _, bool>("lock", token, options)? {
        return Ok(false);
    }
    let number: Option<u64> = client.get("count")?;
    let _: () = client.set("count", number.unwrap_or(0) + 1)?;
    let _: () = release.key("lock").arg(token).invoke(client)?;
    Ok(true)
}

fn main() -> RedisResult<()> {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, port, seconds] = &arguments[..] else { panic!("PORT SECONDS") };
    let client = redis::Client::open(format!("redis://127.0.0.1:{port}"))?;
    let mut connection = client.get_connection()?;
    let release = Script::new(RELEASE);
    let time = Duration::from_secs_f64(seconds.parse().expect("a number"));
    println!("writing");
    let (begun, mut done, mut failed) = (Instant::now(), 0_u64, 0_u64);
    while begun.elapsed() < time {
        let token = format!("{port} {done} {failed}");
        match count(&mut connection, &release, &token) {
            Ok(true) => done += 1,
            Ok(false) => std::thread::sleep(Duration::from_millis(2)),
            Err(_) => failed += 1,
        }
    }
    let counter: u64 = connection.get("count")?;
    println!("{done} {failed} {counter}");
    Ok(())
}
