//! `cltraft` with an archive, which is a directory or a URL.

use super::{Cluster, await_condition, run, wait_for_exit};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

pub struct Archive {
    pub place: String,
    pub variables: Vec<(&'static str, String)>,
}

/// The process ends with this value.
pub struct Archiver(pub Child);

impl Archive {
    pub fn beside(cluster: &Cluster) -> Self {
        let place = cluster.data_dir(0).with_extension("archive");
        std::fs::create_dir(&place).expect("a new directory");
        Archive { place: place.display().to_string(), variables: Vec::new() }
    }

    fn command(&self, cluster: &Cluster, name: &str, options: &[&str]) -> Command {
        let servers: Vec<_> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.env_clear().envs(self.variables.iter().cloned());
        command.args(["--servers", &servers.join(","), name, &self.place]).args(options);
        command
    }

    pub fn follow(&self, cluster: &Cluster, options: &[&str]) -> Archiver {
        let mut command = self.command(cluster, "archive", options);
        Archiver(command.stdin(Stdio::null()).spawn().expect("cltraft starts"))
    }

    /// The first line that an archiver writes.
    pub fn first_complaint(&self, cluster: &Cluster) -> String {
        let mut command = self.command(cluster, "archive", &[]);
        let mut archiver =
            Archiver(command.stderr(Stdio::piped()).spawn().expect("cltraft starts"));
        let stderr = BufReader::new(archiver.0.stderr.take().expect("it is a pipe"));
        stderr.lines().next().expect("it says something").expect("it is text")
    }

    /// Runs a command on the archive. Returns its exit status and all its output.
    pub fn run(&self, cluster: &Cluster, name: &str, options: &[&str]) -> (Option<i32>, String) {
        let (status, out, error) = run(&mut self.command(cluster, name, options));
        (status, out + &error)
    }

    pub fn succeeds(&self, cluster: &Cluster, name: &str, options: &[&str]) -> String {
        let (status, said) = self.run(cluster, name, options);
        assert_eq!(status, Some(0), "{name} {options:?}: {said}");
        said
    }

    /// Waits until it can restore all that the cluster has acknowledged.
    pub fn await_complete(&self, cluster: &Cluster) {
        let index = cluster.client().digest().expect("a digest").index;
        await_condition("the archive has every write", || {
            let (_, said) = self.run(cluster, "check", &["--output", "json"]);
            let ends = said.split("\"last_index\":").skip(1);
            ends.filter_map(|it| it.split(',').next()?.parse::<u64>().ok()).any(|end| end >= index)
        });
    }
}

impl Archiver {
    pub fn terminate(mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).expect("it runs");
        assert!(wait_for_exit(&mut self.0).success());
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        // It may have exited.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
