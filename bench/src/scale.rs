//! `scale`: how memory, a snapshot, the rejoin of an empty node and a restart grow with the number of
//! keys.

use crate::load::{self, Timed, Work};
use crate::memory::settled_mib;
use crate::report::figure;
use crate::servers::{Cluster, Kind, Setup};
use crate::{Options, data, redis, rejoin};
use raftkv_workload::{Recent, Watcher};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

/// Nodes take only the snapshots that the benchmark asks for. That speeds up loading, and a restart
/// finds the same at every size: a snapshot and a short log. By default, the store and memory have no
/// limit.
const RAFTKV_FLAGS: &[&str] = &["--snapshot-log-bytes", "256GiB"];
/// Only the peer's memory is measured, which does not need its log.
const PEER_FLAGS: &[&str] = &["--appendonly", "no"];
/// Writes per second during the snapshot, unless `--rate` is given.
const RATE: f64 = 5_000.0;
/// How long the writes are measured before the snapshot begins.
const BASELINE: Duration = Duration::from_secs(3);
const WARMUP: Duration = Duration::from_millis(500);
/// The writes end with the snapshot, and at the latest after this time.
const WRITES_MAX: Duration = Duration::from_secs(600);

/// The title of each figure and its decimals, in the order in which they are measured.
const COLUMNS: [(&str, usize); 10] = [
    ("keys", 0),
    ("peer's memory, MiB", 0),
    ("loading, s", 1),
    ("memory, MiB", 0),
    ("ratio to the peer", 2),
    ("snapshot, s", 1),
    ("p99.9 before it, ms", 1),
    ("p99.9 during it, ms", 1),
    ("rejoin, s", 2),
    ("restart, s", 2),
];

/// The figures of one size that are known so far.
struct Figures(Vec<f64>);

impl Figures {
    fn add(&mut self, value: f64) {
        let (title, decimals) = COLUMNS[self.0.len()];
        eprintln!("  {title}: {}", figure(value, decimals));
        self.0.push(value);
    }
}

pub fn run(options: &Options) -> Result<(), String> {
    let (peer, value_bytes) = (options.title(Kind::Redis), options.work.value_bytes);
    println!("Values have {value_bytes} bytes. The peer is {peer}.\n");
    println!("| {} |", COLUMNS.map(|(title, _)| title).join(" | "));
    println!("|{}", "---:|".repeat(COLUMNS.len()));
    let (mut rows, mut result) = (Vec::new(), Ok(()));
    for &keys in &options.sizes {
        let mut figures = Figures(Vec::new());
        if let Err(error) = measure(keys, options, &mut figures) {
            eprintln!("{keys} keys: {error}");
            result = Err("some figures are missing".to_owned());
        }
        print_row(figures.0.iter().zip(COLUMNS).map(|(value, (_, places))| figure(*value, places)));
        rows.push(figures.0);
    }
    if let [first, .., last] = &rows[..] {
        print_row(first.iter().zip(last).map(|(first, last)| figure(last / first, 1) + " x"));
    }
    result
}

fn print_row(known: impl Iterator<Item = String>) {
    let cells = known.chain(std::iter::repeat("-".to_owned())).take(COLUMNS.len());
    println!("| {} |", cells.collect::<Vec<_>>().join(" | "));
}

fn measure(keys: u64, options: &Options, figures: &mut Figures) -> Result<(), String> {
    let loaded = |kind, flags| {
        let cluster = options.start(kind, Setup { flags, ..Setup::default() })?;
        let (leader, begun) = (cluster.addresses()[cluster.await_writable()?], Instant::now());
        redis::load(leader, data::strings(keys, load::key, options.work.value_bytes))?;
        Ok::<_, String>((cluster, begun.elapsed()))
    };
    figures.add(keys as f64);
    // The peer is gone before raftkv starts, so the machine needs memory for three copies, not four.
    let peer_mib = match options.servers.contains(&Kind::Redis) {
        true => settled_mib(&loaded(Kind::Redis, PEER_FLAGS)?.0, options)?,
        false => 0.0,
    };
    figures.add(peer_mib);
    let (mut cluster, loading) = loaded(Kind::Raftkv, RAFTKV_FLAGS)?;
    figures.add(loading.as_secs_f64());
    let mib = settled_mib(&cluster, options)?;
    figures.add(mib);
    figures.add(mib / peer_mib);
    // The leader keeps its whole log until it has two snapshots. This is the first of them.
    cluster.take_snapshot()?;
    let rate = options.work.rate.or(Some(RATE));
    let work = Work { keys, rate, warmup: WARMUP, duration: WRITES_MAX, ..options.work.clone() };
    writes_during_snapshot(&cluster, &work)?.into_iter().for_each(|value| figures.add(value));
    let victim = cluster.follower()?;
    figures.add(rejoin::rejoin(&mut cluster, victim)?.as_secs_f64());
    figures.add(rejoin::restart(&mut cluster, victim)?.as_secs_f64());
    Ok(())
}

/// Ends a load when a thread ends.
struct Until<'a, 'scope, T>(&'a ScopedJoinHandle<'scope, T>);

impl<T> Watcher for Until<'_, '_, T> {
    fn goes_on(&mut self, _: &mut Recent) -> bool {
        !self.0.is_finished()
    }
}

/// The seconds that the leader's snapshot takes, and the p99.9 of writes before and during it.
fn writes_during_snapshot(cluster: &Cluster, work: &Work) -> Result<[f64; 3], String> {
    let leader = cluster.addresses()[cluster.await_writable()?];
    let (measured, snapshot) = thread::scope(|scope| {
        let snapshot = scope.spawn(|| {
            thread::sleep(WARMUP + BASELINE);
            let begun = Instant::now();
            cluster.take_snapshot().map(|()| (begun, begun.elapsed()))
        });
        let wire = || Kind::Raftkv.wire();
        let measured = raftkv_workload::drive(&[leader], &wire, work, &mut Until(&snapshot));
        (measured, snapshot.join().expect("it does not panic"))
    });
    let (measured, (begun, took)) = (measured?, snapshot?);
    let (before, during): (Vec<&Timed>, Vec<&Timed>) =
        measured.each.iter().partition(|write| write.begun + write.took < begun);
    if let errors @ 1.. = measured.errors_in_all() {
        return Err(format!("{errors} writes failed"));
    }
    Ok([took.as_secs_f64(), p999_ms(before)?, p999_ms(during)?])
}

fn p999_ms(mut writes: Vec<&Timed>) -> Result<f64, String> {
    writes.sort_unstable_by_key(|write| write.took);
    let write = writes.get(writes.len() * 999 / 1000).ok_or("no write was answered")?;
    Ok(write.took.as_secs_f64() * 1e3)
}
