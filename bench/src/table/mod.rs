//! `table`: raftkv beside Valkey and beside etcd.
//!
//! The servers take turns in each round of a row, and a ratio is the median of the rounds' ratios. So a
//! slow minute of the machine affects both sides.

mod generators;
mod mixed;
mod rows;

use crate::report::{figure, median};
use crate::servers::{Cluster, Kind, Setup};
use crate::{Options, data, load, process, redis};
use rows::{Load, Row};
use std::time::Instant;

/// One round of one server.
struct Round {
    per_second: f64,
    mean_ms: f64,
    leader_cpu_us: f64,
}

/// The rounds of one server in one row, or the word that stands in their place.
type Rounds = Result<Vec<Round>, &'static str>;
/// A running server, or the word that stands in the place of its figures.
type Server = Result<Cluster, &'static str>;

pub fn run(options: &Options) -> Result<(), String> {
    let mut rows = rows::all();
    rows.retain(|row| options.is_chosen(&row.name));
    if rows.is_empty() {
        let names: Vec<String> = rows::all().into_iter().map(|row| row.name).collect();
        return Err(format!("--only matches none of these rows: {}", names.join(", ")));
    }
    let begun = Instant::now();
    print_header(options);
    let mut incomplete = Vec::new();
    for group in rows.chunk_by(|one, next| (one.peer, one.setup) == (next.peer, next.setup)) {
        let mut kinds = vec![Kind::Raftkv, group[0].peer];
        kinds.extend(options.before.is_some().then_some(Kind::Before));
        let servers: Vec<Server> =
            kinds.into_iter().map(|kind| start(kind, &group[0], options)).collect();
        for row in group {
            let results = measure_in_turns(row, &servers, options);
            println!("{}", line(row, &results, options));
            // An older build may well lack a command.
            if results[..2].iter().any(|rounds| matches!(rounds, Err(REFUSED))) {
                incomplete.push(row.name.as_str());
            }
        }
    }
    eprintln!("the table took {} s", begun.elapsed().as_secs());
    match incomplete.is_empty() {
        true => Ok(()),
        false => Err(format!("refused: {}", incomplete.join(", "))),
    }
}

const REFUSED: &str = "refused";
const LEFT_OUT: &str = "left out";

/// Starts a server for a row, and writes the keys that the row reads.
fn start(kind: Kind, row: &Row, options: &Options) -> Server {
    if !options.servers.contains(&kind) {
        return Err(LEFT_OUT);
    }
    let setup = if kind == row.peer { Setup { flags: &[], ..row.setup } } else { row.setup };
    let value_bytes = options.work.value_bytes;
    let started = options.start(kind, setup).and_then(|cluster| {
        let leader = cluster.addresses()[cluster.await_writable()?];
        if matches!(row.load, Load::Mixed(_)) {
            redis::load(leader, mixed::fill(value_bytes))?;
        } else if row.peer == Kind::Redis {
            redis::load(leader, data::strings(options.work.keys, load::key, value_bytes))?;
        } else {
            let one_key = load::Work { keys: 1, ..options.work.clone() };
            load::fill(&[leader], &|| kind.wire(), &one_key)?;
        }
        cluster.await_quiet()?;
        Ok(cluster)
    });
    started.map_err(|error| refused(row, kind, &error))
}

fn refused(row: &Row, kind: Kind, error: &str) -> &'static str {
    eprintln!("{}, {}: {error}", row.name, kind.name());
    REFUSED
}

fn measure_in_turns(row: &Row, servers: &[Server], options: &Options) -> Vec<Rounds> {
    let mut results: Vec<Rounds> =
        servers.iter().map(|server| server.as_ref().map(|_| Vec::new()).map_err(|e| *e)).collect();
    for round in 0..options.rounds {
        // Each round begins with another server. The disk may still write what the one before has left.
        for at in (0..servers.len()).map(|turn| (turn + round) % servers.len()) {
            let (Ok(cluster), Ok(rounds)) = (&servers[at], &mut results[at]) else { continue };
            match measure(row, cluster, options) {
                Ok(measured) => rounds.push(measured),
                Err(error) => results[at] = Err(refused(row, cluster.kind, &error)),
            }
        }
    }
    results
}

fn measure(row: &Row, cluster: &Cluster, options: &Options) -> Result<Round, String> {
    let leader = cluster.await_writable()?;
    let pid = cluster.pids()[leader];
    let before = process::threads_cpu(pid);
    let sent = generators::send(row, cluster, leader, options)?;
    let cpu = process::threads_cpu(pid).saturating_sub(before);
    // The calls that h2load has left in flight must end before another server has its turn.
    cluster.await_writable()?;
    let leader_cpu_us = cpu.as_secs_f64() * 1e6 / sent.requests;
    Ok(Round { per_second: sent.per_second, mean_ms: sent.mean_ms, leader_cpu_us })
}

fn print_header(options: &Options) {
    let (columns, rule, order) = match options.before {
        Some(_) => (" before, per second | its ratio |", "---:|---:|", "raftkv / peer / before"),
        None => ("", "", "raftkv / peer"),
    };
    println!(
        "| row | peer | raftkv, per second | peer, per second | ratio |{columns} \
         mean latency, ms: {order} | leader's CPU per request, us: {order} |"
    );
    println!("|---|---|---:|---:|---:|{rule}---:|---:|");
}

/// `results` are those of raftkv, of the peer, and of the other build if there is one.
fn line(row: &Row, results: &[Rounds], options: &Options) -> String {
    let middle = |rounds: &[Round], what: fn(&Round) -> f64, decimals| {
        figure(median(rounds.iter().map(what)), decimals)
    };
    let rate = |result: &Rounds| match result {
        Ok(rounds) => middle(rounds, |round| round.per_second, 0),
        Err(word) => (*word).to_owned(),
    };
    let ratio = |result: &Rounds| {
        let pairs = result.iter().flatten().zip(results[1].iter().flatten());
        figure(median(pairs.map(|(ours, peer)| ours.per_second / peer.per_second)), 2)
    };
    let of_all = |what, decimals| {
        let each = results.iter().map(|one| middle(one.as_deref().unwrap_or(&[]), what, decimals));
        each.collect::<Vec<_>>().join(" / ")
    };
    let mut cells = vec![format!("`{}`", row.name), options.title(row.peer)];
    cells.extend([rate(&results[0]), rate(&results[1]), ratio(&results[0])]);
    cells.extend(results.get(2).into_iter().flat_map(|before| [rate(before), ratio(before)]));
    cells.extend([of_all(|round| round.mean_ms, 2), of_all(|round| round.leader_cpu_us, 1)]);
    format!("| {} |", cells.join(" | "))
}
