//! The releases and this version: data directories, backups, and clusters of both.
//!
//! `fixtures/COMMIT/` was written by the programs of that release. The ignored tests run the programs of
//! the previous release, which `scripts/releases.sh` builds. `interfaces/COMMIT.txt` has what scripts
//! can see of that release, and `.ci/upgrade.sh` checks it.

/// Makes a module for each release, in which each of these functions is a test.
macro_rules! for_each_release {
    ($($(#[$attribute:meta])* $test:ident),* $(,)?) => {
        for_each_release!(@in release_cc96e85, RELEASE_CC96E85, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_3d80abb, RELEASE_3D80ABB, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_5b691a0, RELEASE_5B691A0, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_a6c336ad, RELEASE_A6C336AD, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_2287239b, RELEASE_2287239B, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_54a2f5e4, RELEASE_54A2F5E4, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_c4fad7ad, RELEASE_C4FAD7AD, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_6cdf30f8, RELEASE_6CDF30F8, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_9b733330, RELEASE_9B733330, $($(#[$attribute])* $test),*);
        for_each_release!(@in release_bf263c0a, RELEASE_BF263C0A, $($(#[$attribute])* $test),*);
    };
    (@in $module:ident, $release:ident, $($(#[$attribute:meta])* $test:ident),*) => {
        mod $module {
            $(
                #[test]
                $(#[$attribute])*
                fn $test() {
                    super::$test(crate::upgrades::$release);
                }
            )*
        }
    };
}

mod archives;
mod documents;
mod folders;
mod level_11;
mod level_12;
mod level_12_indexes;
mod level_13;
mod level_13_aliases;
mod level_13_holds;
mod level_6;
mod level_7;
mod level_8;
mod level_9;
mod mixed;
pub(crate) mod packed;
mod previous_cltraft;
mod program;

use crate::support::processes::{Cluster, await_condition};
use raftkv_kv::{FIRST_LEVEL, FeatureLevel, LARGE_LEVEL, USERS_LEVEL};
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::Command;

const ALL: [usize; 3] = [0, 1, 2];
/// The library does not export these levels.
const COLLECTIONS_LEVEL: FeatureLevel = 7;
const LEVEL_8: FeatureLevel = 8;
const LEVEL_9: FeatureLevel = 9;
const LEVEL_10: FeatureLevel = 10;
const LEVEL_11: FeatureLevel = 11;
const LEVEL_12: FeatureLevel = 12;
const LEVEL_13: FeatureLevel = 13;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Release {
    commit: &'static str,
    /// The highest feature level that it knows.
    level: FeatureLevel,
}

const RELEASE_CC96E85: Release = Release { commit: "cc96e85", level: FIRST_LEVEL };
const RELEASE_3D80ABB: Release = Release { commit: "3d80abb", level: USERS_LEVEL };
const RELEASE_5B691A0: Release = Release { commit: "5b691a0", level: LARGE_LEVEL };
const RELEASE_A6C336AD: Release = Release { commit: "a6c336ad", level: COLLECTIONS_LEVEL };
const RELEASE_2287239B: Release = Release { commit: "2287239b", level: LEVEL_8 };
const RELEASE_54A2F5E4: Release = Release { commit: "54a2f5e4", level: LEVEL_9 };
const RELEASE_C4FAD7AD: Release = Release { commit: "c4fad7ad", level: LEVEL_10 };
const RELEASE_6CDF30F8: Release = Release { commit: "6cdf30f8", level: LEVEL_11 };
const RELEASE_9B733330: Release = Release { commit: "9b733330", level: LEVEL_12 };
const RELEASE_BF263C0A: Release = Release { commit: "bf263c0a", level: LEVEL_13 };
const RELEASES: [Release; 10] = [
    RELEASE_CC96E85,
    RELEASE_3D80ABB,
    RELEASE_5B691A0,
    RELEASE_A6C336AD,
    RELEASE_2287239B,
    RELEASE_54A2F5E4,
    RELEASE_C4FAD7AD,
    RELEASE_6CDF30F8,
    RELEASE_9B733330,
    RELEASE_BF263C0A,
];
/// The only release whose programs work with those of this version.
const PREVIOUS: Release = RELEASES[RELEASES.len() - 1];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    Released(Release),
    Current,
}

impl Version {
    fn program(self, name: &str) -> PathBuf {
        match (self, name) {
            (Version::Released(release), name) => {
                let releases = std::env::var_os("RAFTKV_RELEASES");
                let releases = releases.expect("RAFTKV_RELEASES=$(scripts/releases.sh)");
                PathBuf::from(releases).join(release.commit).join(name)
            }
            (Version::Current, "srvraft") => env!("CARGO_BIN_EXE_srvraft").into(),
            (Version::Current, _) => env!("CARGO_BIN_EXE_cltraft").into(),
        }
    }

    fn start(self, cluster: &mut Cluster, node: usize) {
        self.start_with(cluster, node, &[]);
    }

    fn start_with(self, cluster: &mut Cluster, node: usize, flags: &[&str]) {
        let usual = cluster.command(node);
        let mut command = Command::new(self.program("srvraft"));
        command.args(usual.get_args()).args(flags).env_clear();
        cluster.start_command(node, command);
    }

    fn cltraft(self, cluster: &Cluster, words: &[&str]) -> Command {
        let servers: Vec<String> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
        let mut command = Command::new(self.program("cltraft"));
        command.env_clear().args(["--servers", &servers.join(",")]).args(words);
        command
    }
}

/// Calls etcd's JSON gateway, and returns the whole HTTP response, which must be a success.
fn etcd_call(cluster: &Cluster, node: usize, path: &str, body: &str) -> String {
    let mut stream = cluster.connect(node);
    let head = format!("POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close");
    write!(stream, "{head}\r\nContent-Type: application/json\r\n").expect("the node reads");
    write!(stream, "Content-Length: {}\r\n\r\n{body}", body.len()).expect("the node reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("the node answers");
    assert!(response.starts_with("HTTP/1.1 200 "), "{path}: {response}");
    response
}

fn await_field(cluster: &Cluster, node: usize, name: &str, value: &str) {
    await_condition(&format!("{name} of raft-{node} to be {value:?}"), || {
        cluster.info(node).is_some_and(|info| info.get(name).is_some_and(|is| is == value))
    });
}
