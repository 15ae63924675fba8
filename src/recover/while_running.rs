//! `srvraft recover` for a node that runs. In a container, nobody reaches the data folder while the node
//! stands still, and the folder may live only as long as its pod.
//!
//! The command leaves a request in the folder. The node looks for it once a second:
//!
//! - If it knows a leader, there is a majority. It refuses, and says why. So it does if the request does
//!   not name all other members.
//! - If there has been no leader for several elections, it accepts: it renames the request, and stops a
//!   second later. Whatever runs the node starts it again. That start asks the other members, as the
//!   command would have, and carries the request out.
//!
//! A request that nobody accepted has no effect on a start, however old it is.

use super::{alone, superseded};
use raftkv_config::{Config, RecoverRequest, cluster_id};
use raftkv_net::ResolverConfig;
use raftkv_raft::Raft;
use raftkv_util::sorting;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};

const REQUEST: &str = "recover.request";
const ACCEPTED: &str = "recover.accepted";
const REFUSED: &str = "recover.refused";
const UNFINISHED: &str = "recover.tmp";
/// How long the node may take to decide.
const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(50);

/// What a running node does about a request.
#[derive(Debug, PartialEq, Eq)]
pub enum Decision {
    Refused(String),
    Accepted,
    /// It accepted a second ago, and the command has seen that.
    Stops,
}

/// Asks the node that runs on this folder, and waits for its decision. The error says why nothing was
/// done.
pub fn ask(request: &RecoverRequest) -> Result<(), String> {
    let RecoverRequest { name, data_dir, accept_loss_of, .. } = request;
    let wanted = data_dir.join(REQUEST);
    let names: Vec<&str> = accept_loss_of.iter().map(String::as_str).collect();
    put(data_dir, REQUEST, &names.join("\n"))
        .map_err(|error| format!("cannot write {}: {error}; nothing was done", wanted.display()))?;
    let began = Instant::now();
    while wanted.exists() {
        if began.elapsed() >= PATIENCE && fs::remove_file(&wanted).is_ok() {
            return Err(format!(
                "{name} runs, and does not decide: nothing was done; stop it first"
            ));
        }
        std::thread::sleep(LOOK);
    }
    match fs::read_to_string(data_dir.join(REFUSED)) {
        Ok(why) => Err(why),
        Err(_) => Ok(()),
    }
}

/// Once a second, at the running node. `is_stuck`: there has been no leader for several elections.
pub fn decide(config: &Config, raft: &Raft, is_stuck: bool) -> io::Result<Option<Decision>> {
    let data_dir = &config.data_dir;
    let (wanted, accepted) = (data_dir.join(REQUEST), data_dir.join(ACCEPTED));
    if accepted.exists() {
        return Ok(Some(Decision::Stops));
    }
    let has_leader = raft.leader().is_some();
    if !wanted.exists() || !(has_leader || is_stuck) {
        return Ok(None);
    }
    let request = request(config, &fs::read_to_string(&wanted)?);
    let refused = match alone(raft.membership(), raft.id(), &request, 0) {
        _ if has_leader => Some(format!(
            "{} knows a leader: there is a majority, and nothing to recover; nothing was changed",
            config.name
        )),
        Ok(_) => superseded::check(data_dir).err(),
        Err(error) => Some(error.to_string()),
    };
    if let Some(why) = refused {
        put(data_dir, REFUSED, &why)?;
        fs::remove_file(wanted)?;
        return Ok(Some(Decision::Refused(why)));
    }
    remove(data_dir, REFUSED)?;
    fs::rename(wanted, accepted)?;
    Ok(Some(Decision::Accepted))
}

/// What this start has to recover, if anything. Whatever becomes of it, the next start does not.
pub fn take(config: &Config) -> io::Result<Option<RecoverRequest>> {
    let data_dir = &config.data_dir;
    remove(data_dir, REQUEST)?;
    let names = match fs::read_to_string(data_dir.join(ACCEPTED)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        names => names?,
    };
    remove(data_dir, ACCEPTED)?;
    Ok(Some(request(config, &names)))
}

fn request(config: &Config, names: &str) -> RecoverRequest {
    RecoverRequest {
        name: config.name.clone(),
        number: config.number,
        cluster_id: cluster_id(&config.cluster),
        data_dir: config.data_dir.clone(),
        segment_bytes: config.segment_bytes,
        resolver: ResolverConfig {
            resolv_conf: config.resolv_conf.clone(),
            hosts: config.hosts.clone(),
        },
        accept_loss_of: sorting::inserted(names.lines().map(str::to_owned)),
    }
}

/// Nobody sees half of the file.
fn put(data_dir: &Path, name: &str, text: &str) -> io::Result<()> {
    let unfinished = data_dir.join(UNFINISHED);
    fs::write(&unfinished, text)?;
    fs::rename(unfinished, data_dir.join(name))
}

fn remove(data_dir: &Path, name: &str) -> io::Result<()> {
    match fs::remove_file(data_dir.join(name)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
