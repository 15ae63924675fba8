//! The previous release and this version: data folders, backups, and clusters of both.
//!
//! `stopped/`, `killed/` and `all.backup` were written by the programs of the previous release. The tests
//! of `mixed.rs` run those programs. `scripts/previous.sh` builds them.

mod folders;
mod mixed;
mod packed;

use crate::support::processes::Cluster;
use std::path::PathBuf;
use std::process::Command;

const ALL: [usize; 3] = [0, 1, 2];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    Previous,
    Current,
}

impl Version {
    fn program(self, name: &str) -> PathBuf {
        match (self, name) {
            (Version::Previous, name) => {
                let folder = std::env::var_os("RAFTKV_PREVIOUS");
                PathBuf::from(folder.expect("scripts/previous.sh prints it")).join(name)
            }
            (Version::Current, "srvraft") => env!("CARGO_BIN_EXE_srvraft").into(),
            (Version::Current, _) => env!("CARGO_BIN_EXE_cltraft").into(),
        }
    }

    fn start(self, cluster: &mut Cluster, node: usize) {
        let usual = cluster.command(node);
        let mut command = Command::new(self.program("srvraft"));
        command.args(usual.get_args()).env_clear();
        cluster.start_command(node, command);
    }

    fn cltraft(self, cluster: &Cluster, words: &[&str]) -> Command {
        let servers: Vec<String> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
        let mut command = Command::new(self.program("cltraft"));
        command.env_clear().args(["--servers", &servers.join(",")]).args(words);
        command
    }
}
