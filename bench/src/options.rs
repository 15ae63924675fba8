//! The command line, and the programs that it names.

use crate::load::{self, Work};
use crate::servers::{Cluster, Kind, Setup};
use lexopt::prelude::*;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub struct Options {
    pub raftkv: PathBuf,
    pub before: Option<PathBuf>,
    redis: PathBuf,
    etcd: PathBuf,
    pub benchmark: PathBuf,
    pub data: PathBuf,
    pub servers: Vec<Kind>,
    pub rounds: usize,
    pub trials: usize,
    pub length: f64,
    pub sizes: Vec<u64>,
    pub elements: u64,
    pub nodes: Option<usize>,
    pub work: Work,
    pub only: String,
    pub awake: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            raftkv: concat!(env!("CARGO_MANIFEST_DIR"), "/../target/release/srvraft").into(),
            before: None,
            redis: on_path(&["valkey-server", "redis-server"]),
            etcd: on_path(&["etcd"]),
            benchmark: on_path(&["redis-benchmark", "valkey-benchmark"]),
            data: std::env::temp_dir(),
            servers: Vec::new(),
            rounds: 3,
            trials: 20,
            length: 1.0,
            sizes: vec![1_000_000, 10_000_000],
            elements: 1_000_000,
            nodes: None,
            work: load::usual(),
            only: String::new(),
            awake: false,
        }
    }
}

impl Options {
    pub fn program(&self, kind: Kind) -> &Path {
        match (kind, &self.before) {
            (Kind::Before, Some(before)) => before,
            (Kind::Raftkv | Kind::Before, _) => &self.raftkv,
            (Kind::Redis, _) => &self.redis,
            (Kind::Etcd, _) => &self.etcd,
        }
    }

    /// Starts a server with its usual number of nodes, unless the setup has another.
    pub fn start(&self, kind: Kind, setup: Setup) -> Result<Cluster, String> {
        Cluster::start_with(
            kind,
            setup.nodes.unwrap_or(kind.nodes()),
            self.program(kind),
            &self.data,
            setup,
        )
    }

    /// The name of a server in a table. Valkey, Redis and etcd are asked for their names and versions.
    pub fn title(&self, kind: Kind) -> String {
        let reported = || {
            let said = Command::new(self.program(kind)).arg("--version").output().ok()?.stdout;
            let said = String::from_utf8(said).ok()?;
            let mut words = said.split([' ', '=', '\n']);
            let name = words.next()?;
            let version =
                words.find(|word| word.starts_with(|first: char| first.is_ascii_digit()))?;
            Some(format!("{name} {version}"))
        };
        let is_asked = matches!(kind, Kind::Redis | Kind::Etcd);
        is_asked.then(reported).flatten().unwrap_or_else(|| kind.name().to_owned())
    }

    pub fn is_chosen(&self, row: &str) -> bool {
        self.only.split(',').any(|word| row.contains(word))
    }

    fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::Before if self.before.is_none() => false,
            _ => self.program(kind).exists(),
        }
    }
}

/// The first of these programs that is on `PATH`, or else the bare name of the first one.
fn on_path(names: &[&str]) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut files =
        names.iter().flat_map(|name| std::env::split_paths(&path).map(move |dir| dir.join(name)));
    files.find(|file| file.is_file()).unwrap_or_else(|| names[0].into())
}

/// Figures are divided by counts and times, so none of those may be zero.
fn count<T: std::str::FromStr + PartialOrd + Default>(text: &str) -> Result<T, &'static str> {
    text.parse().ok().filter(|count| *count > T::default()).ok_or("expected a whole number above 0")
}

fn amount(text: &str) -> Result<f64, &'static str> {
    let amount = text.parse().ok().filter(|amount| (1e-3..=1e9).contains(amount));
    amount.ok_or("expected a number from 0.001 to 1000000000")
}

pub fn parse() -> Result<(String, Options), lexopt::Error> {
    let (mut command, mut options) = (String::new(), Options::default());
    let work = &mut options.work;
    let mut parser = lexopt::Parser::from_env();
    while let Some(argument) = parser.next()? {
        match argument {
            Value(word) if command.is_empty() => command = word.string()?,
            Short('h') | Long("help") => command = "help".to_string(),
            Long("raftkv") => options.raftkv = parser.value()?.into(),
            Long("before") => options.before = Some(parser.value()?.into()),
            Long("redis") => options.redis = parser.value()?.into(),
            Long("benchmark") => options.benchmark = parser.value()?.into(),
            Long("data") => options.data = parser.value()?.into(),
            Long("server") => {
                let name = parser.value()?.string()?;
                let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
                options.servers.push(kind.ok_or(format!("{name} is no server; see --help"))?);
            }
            Long("rounds") => options.rounds = parser.value()?.parse_with(count)?,
            Long("trials") => options.trials = parser.value()?.parse_with(count)?,
            Long("length") => options.length = parser.value()?.parse_with(amount)?,
            Long("sizes") => {
                let sizes = |text: &str| text.split(',').map(count::<u64>).collect();
                options.sizes = parser.value()?.parse_with(sizes)?;
            }
            Long("elements") => options.elements = parser.value()?.parse_with(count)?,
            Long("nodes") => options.nodes = Some(parser.value()?.parse_with(count)?),
            Long("seconds") => {
                work.duration = Duration::from_secs_f64(parser.value()?.parse_with(amount)?);
                work.warmup = work.duration / 4;
            }
            Long("clients") => work.clients = parser.value()?.parse_with(count)?,
            Long("pipeline") => work.pipeline = parser.value()?.parse_with(count)?,
            Long("keys") => work.keys = parser.value()?.parse_with(count)?,
            Long("value-bytes") => work.value_bytes = parser.value()?.parse()?,
            Long("reads") => work.reads_percent = parser.value()?.parse()?,
            Long("rate") => work.rate = Some(parser.value()?.parse_with(amount)?),
            Long("only") => options.only = parser.value()?.string()?,
            Long("awake") => options.awake = true,
            other => return Err(other.unexpected()),
        }
    }
    if command.is_empty() {
        command = "help".to_string();
    }
    let chosen = std::mem::take(&mut options.servers);
    let wanted = if chosen.is_empty() { Kind::ALL.to_vec() } else { chosen };
    for kind in wanted {
        match options.has(kind) {
            true => options.servers.push(kind),
            false if kind == Kind::Before && options.before.is_none() => {}
            false => eprintln!("LEFT OUT: {} is not installed", kind.name()),
        }
    }
    Ok((command, options))
}
