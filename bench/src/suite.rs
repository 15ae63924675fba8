//! One load from the product's own generator, which speaks the protocols of all servers.

use crate::load::{self, Mark, Work};
use crate::report::{self, Round};
use crate::servers::Cluster;
use crate::{Options, process};

/// One round of one load.
pub fn measure(cluster: &Cluster, work: &Work) -> Result<Round, String> {
    let leader = cluster.leader().ok_or("nobody leads")?;
    let target = cluster.addresses()[leader];
    let pids = cluster.pids();
    let (mut begin, mut end) = Default::default();
    let (mut times_begin, mut times_end) = Default::default();
    let kind = cluster.kind;
    let measured = load::drive(target, &|| kind.wire(), work, &mut |mark| {
        let (usage, times) = (process::usage(&pids), process::cpu_times());
        match mark {
            Mark::Begin => (begin, times_begin) = (usage, times),
            Mark::End => (end, times_end) = (usage, times),
        }
    })
    .map_err(|error| format!("{}: {error}", kind.name()))?;
    let nodes = pids.len() as f64;
    Ok(Round::new(
        &measured,
        end.cpu_seconds - begin.cpu_seconds,
        (end.written_bytes - begin.written_bytes) as f64 / nodes,
        process::steal_percent(times_begin, times_end),
    ))
}

/// `load`: a line for each round, then the medians.
pub fn load(options: &Options) -> Result<(), String> {
    println!("{}", report::HEADER);
    for kind in &options.servers {
        let nodes = options.nodes.unwrap_or(kind.nodes());
        let cluster = Cluster::start(*kind, nodes, options.program(*kind), &options.data)?;
        fill(&cluster, &options.work)?;
        let rounds = (0..options.rounds).map(|number| {
            let round = measure(&cluster, &options.work)?;
            eprintln!(
                "{}",
                report::row(&format!("round {number}"), kind.name(), std::slice::from_ref(&round))
            );
            Ok(round)
        });
        let rounds = rounds.collect::<Result<Vec<_>, String>>()?;
        println!("{}", report::row(&describe(&options.work), kind.name(), &rounds));
    }
    Ok(())
}

fn describe(work: &Work) -> String {
    let what = match work.reads_percent {
        0 => "SET".to_string(),
        100 => "GET".to_string(),
        percent => format!("{percent} % GET"),
    };
    let pipeline =
        if work.pipeline > 1 { format!(", pipeline {}", work.pipeline) } else { String::new() };
    let rate = work.rate.map_or(String::new(), |rate| format!(", {rate:.0}/s"));
    format!("{what}, {} clients{pipeline}{rate}", work.clients)
}

pub fn fill(cluster: &Cluster, work: &Work) -> Result<f64, String> {
    let leader = cluster.leader().ok_or("nobody leads")?;
    let kind = cluster.kind;
    load::fill(&[cluster.addresses()[leader]], &|| kind.wire(), work)
        .map_err(|error| format!("{}: {error}", kind.name()))
}
