//! `cltraft bench`: measures throughput and latency.

use super::commands::CliError;
use super::progress::ProgressLine;
use super::signals::Signals;
use super::table::aligned;
use super::{Exit, complain};
use crate::command_line::args::Output;
use crate::command_line::plans::BenchPlan;
use hdrhistogram::Histogram;
use raftkv_client::{Client, UserPassword, parse_address};
use raftkv_net::tls::TlsCredentials;
use raftkv_net::{ResolverConfig, resolve_blocking};
use raftkv_util::json::Object;
use raftkv_workload::resp::Resp;
use raftkv_workload::{self as workload, LoadTls, Measured, Recent, Watcher, Work};
use std::io::Write;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Interval between two progress lines.
const TELL: Duration = Duration::from_secs(1);
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
/// After the end, requests under way may still be answered for this long.
const DRAIN: Duration = Duration::from_secs(5);

pub struct Bench<'a> {
    pub plan: &'a BenchPlan,
    pub servers: &'a [String],
    pub timeout: Option<Duration>,
    pub tls: Option<Arc<TlsCredentials>>,
    /// A name and its password.
    pub user: Option<UserPassword>,
    pub output: Output,
}

impl Bench<'_> {
    pub fn run(
        &self,
        client: &mut Client,
        signals: &Signals,
        out: &mut dyn Write,
    ) -> Result<Exit, CliError> {
        // The client library finds the leader for this.
        client.digest()?;
        let leader = client.leader().unwrap_or(&self.servers[0]).to_owned();
        let (first, name) = resolve(&leader).map_err(CliError::Input)?;
        // If the leader is lost, any other server passes the requests on.
        let others = self.servers.iter().filter_map(|server| resolve(server).ok());
        let (addresses, names): (Vec<_>, Vec<_>) =
            [(first, name)].into_iter().chain(others).unzip();
        let tls = self.tls.clone().map(|credentials| LoadTls { credentials, names });
        let mut progress = Shown::new(signals);
        let wire = || Box::new(Resp::of_user(self.user.clone())) as _;
        let measured = workload::drive(&addresses, &wire, &self.work(tls), &mut progress);
        progress.line.end();
        let measured = measured.map_err(CliError::Input)?;
        match self.output {
            Output::Table => out.write_all(table(self.plan, &measured).as_bytes())?,
            Output::Json => writeln!(out, "{}", json(self.plan, &measured).finish())?,
        }
        out.flush()?;
        if measured.latency().is_empty() {
            complain(match signals.wait(Duration::ZERO) {
                ControlFlow::Break(()) => "it was stopped before anything was measured",
                ControlFlow::Continue(()) => "no request was answered while it was measured",
            });
            return Ok(Exit::NotDone);
        }
        Ok(Exit::Done)
    }

    fn work(&self, tls: Option<LoadTls>) -> Work {
        let plan = self.plan;
        Work {
            clients: plan.clients,
            pipeline: plan.pipeline,
            keys: plan.keys,
            key: |number| format!("bench/{number}").into_bytes(),
            value_bytes: plan.value_bytes,
            reads_percent: plan.reads_percent,
            rate: plan.rate.map(|rate| rate as f64),
            warmup: plan.warmup,
            duration: plan.duration,
            drain: DRAIN,
            timeout: self.timeout,
            tls,
            seed: plan.seed,
        }
    }
}

/// The address of a server, and its host.
fn resolve(server: &str) -> Result<(SocketAddr, String), String> {
    let (host, port) = parse_address(server, None)?;
    let until = Instant::now() + RESOLVE_TIMEOUT;
    let addresses = resolve_blocking(&host, port, &ResolverConfig::default(), until)?;
    let first = addresses.first().copied().ok_or(format!("{host} has no address"))?;
    Ok((first, host))
}

/// Shows a line each second, until a signal comes.
struct Shown<'a> {
    signals: &'a Signals,
    line: ProgressLine,
    begun: Instant,
    told_at: Instant,
}

impl<'a> Shown<'a> {
    fn new(signals: &'a Signals) -> Self {
        let now = Instant::now();
        Shown { signals, line: ProgressLine::on_stderr(), begun: now, told_at: now }
    }
}

impl Watcher for Shown<'_> {
    fn goes_on(&mut self, recent: &mut Recent) -> bool {
        let passed = self.told_at.elapsed();
        if passed >= TELL {
            let Recent { latency, errors } = std::mem::take(recent);
            self.line.say(&format!(
                "{:4} s  {:8.0}/s  p50 {}  p99 {}  max {}  errors {errors}",
                self.begun.elapsed().as_secs(),
                latency.len() as f64 / passed.as_secs_f64(),
                milliseconds(latency.value_at_quantile(0.5)),
                milliseconds(latency.value_at_quantile(0.99)),
                milliseconds(latency.max()),
            ));
            self.told_at = Instant::now();
        }
        self.signals.wait(Duration::ZERO).is_continue()
    }
}

fn milliseconds(microseconds: u64) -> String {
    format!("{:.3} ms", microseconds as f64 / 1000.0)
}

const PERCENTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99_9", 0.999)];

/// Failed requests by reason.
fn failures(measured: &Measured) -> Vec<(&str, u64)> {
    let unsent = ("never sent: all connections were busy", measured.unsent);
    let errors = measured.errors.iter().map(|(what, count)| (what.as_str(), *count));
    errors.chain([unsent]).filter(|(_, count)| *count > 0).collect()
}

fn table(plan: &BenchPlan, measured: &Measured) -> String {
    let titles = ["", "REQUESTS", "MEAN", "P50", "P90", "P99", "P99.9", "MAX"];
    let mut rows = vec![titles.map(str::to_owned).to_vec()];
    for (name, histogram) in
        [("all", &measured.latency()), ("reads", &measured.reads), ("writes", &measured.writes)]
    {
        if !histogram.is_empty() {
            let mut row = vec![name.to_owned(), histogram.len().to_string()];
            row.push(milliseconds(histogram.mean() as u64));
            let quantiles = PERCENTILES.iter().map(|(_, part)| histogram.value_at_quantile(*part));
            row.extend(quantiles.chain([histogram.max()]).map(milliseconds));
            rows.push(row);
        }
    }
    let loop_kind = match plan.rate {
        Some(rate) => format!("open loop, {rate} requests a second"),
        None => "closed loop".to_owned(),
    };
    let BenchPlan { clients, pipeline, value_bytes, reads_percent, keys, .. } = plan;
    let mut text = format!(
        "{loop_kind}; clients {clients}, pipeline {pipeline}, keys {keys}, value {value_bytes} B, reads \
         {reads_percent} %\n{:.0} requests a second, for {:.1} s\n\n",
        measured.per_second(),
        measured.seconds
    );
    text.push_str(&aligned(&rows));
    let failures = failures(measured);
    if !failures.is_empty() {
        let all: u64 = failures.iter().map(|(_, count)| count).sum();
        text.push_str(&format!("\nfailed: {all}\n"));
        for (what, count) in failures {
            text.push_str(&format!("  {count}  {what}\n"));
        }
    }
    text
}

fn json(plan: &BenchPlan, measured: &Measured) -> Object {
    let latencies = |histogram: &Histogram<u64>| {
        let object = Object::default().with("requests", histogram.len());
        let object = object.with("mean", histogram.mean());
        let add = |object: Object, (name, part): &(&str, f64)| {
            object.with(name, histogram.value_at_quantile(*part))
        };
        PERCENTILES.iter().fold(object, add).with("max", histogram.max())
    };
    let failures = failures(measured);
    let add = |object: Object, (what, count): &(&str, u64)| object.with(what, *count);
    Object::default()
        .with("loop", if plan.rate.is_some() { "open" } else { "closed" })
        .with("clients", plan.clients)
        .with("pipeline", plan.pipeline)
        .with("keys", plan.keys)
        .with("value_bytes", plan.value_bytes)
        .with("reads_percent", plan.reads_percent)
        .with("rate", plan.rate)
        .with("seconds", measured.seconds)
        .with("requests_per_second", measured.per_second())
        .with("microseconds", latencies(&measured.latency()))
        .with("microseconds_of_reads", latencies(&measured.reads))
        .with("microseconds_of_writes", latencies(&measured.writes))
        .with("failed", failures.iter().map(|(_, count)| count).sum::<u64>())
        .with("errors", failures.iter().fold(Object::default(), add))
}
