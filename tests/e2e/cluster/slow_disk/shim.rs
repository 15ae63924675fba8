//! Controls the disk of a real node, through the preloaded library `shim.c`.

use crate::support::processes::{Cluster, await_condition};
use crate::support::resp::Resp;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub enum Fault {
    /// Each blocking sync takes 200 ms.
    DelaySyncs,
    HoldSyncs,
    /// Submitted writes do not reach their files.
    HoldWrites,
    /// Syncs end with `EIO`.
    FailSyncs,
    /// Submitted writes and syncs end with `EINTR`.
    Interrupt,
    /// As in gVisor, the flags of a submitted write have no effect.
    IgnoreFlags,
    RefuseEvents,
    RefuseSetup,
    RefuseSubmit,
}

impl Fault {
    fn file_name(self) -> &'static str {
        match self {
            Fault::DelaySyncs => "delay-syncs",
            Fault::HoldSyncs => "hold-syncs",
            Fault::HoldWrites => "hold-writes",
            Fault::FailSyncs => "fail-syncs",
            Fault::Interrupt => "interrupt",
            Fault::IgnoreFlags => "ignore-flags",
            Fault::RefuseEvents => "refuse-events",
            Fault::RefuseSetup => "refuse-setup",
            Fault::RefuseSubmit => "refuse-submit",
        }
    }
}

pub struct Shim {
    directory: PathBuf,
    node: usize,
}

impl Shim {
    pub fn build(cluster: &Cluster, node: usize) -> Self {
        let directory = cluster.data_dir(node).with_extension("shim");
        fs::create_dir_all(&directory).expect("a directory beside the data");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/cluster/slow_disk/shim.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-pthread", source, "-ldl", "-o"]);
        let built = compiler.arg(directory.join("shim.so")).status();
        assert!(built.expect("there is a C compiler").success());
        Shim { directory, node }
    }

    pub fn start_node(&self, cluster: &mut Cluster) {
        let mut command = cluster.command(self.node);
        command.env("LD_PRELOAD", self.directory.join("shim.so")).env("SHIM", &self.directory);
        cluster.start_command(self.node, command);
    }

    pub fn begin(&self, fault: Fault) {
        fs::write(self.directory.join(fault.file_name()), "").expect("the test's own file");
    }

    pub fn end(&self, fault: Fault) {
        fs::remove_file(self.directory.join(fault.file_name())).expect("the fault has begun");
    }

    /// Waits until a request has been held since the last call.
    pub fn await_held(&self) {
        let marker = self.directory.join("held");
        await_condition("a request to be held", || fs::remove_file(&marker).is_ok());
    }

    /// Kills a single node with `everysec` that has acknowledged `first` in a batch that is `held`, and
    /// `second` in the batch behind it. Returns the value of both keys.
    pub fn kill_with_two_batches(&self, cluster: &mut Cluster, held: Fault) -> String {
        let mut client = Resp::connect(cluster, self.node);
        let mut attempt = 0;
        // A write waits for the disk until the tail has its files, and soon after a sync is overdue.
        await_condition("a write to be acknowledged during a sync", || {
            attempt += 1;
            let set = |key| {
                is_acknowledged_soon(cluster.connect(self.node), &format!("SET {key} {attempt}"))
            };
            // An earlier attempt may have left the marker.
            drop(fs::remove_file(self.directory.join("held")));
            self.begin(held);
            let is_done = set("first") && {
                self.await_held();
                set("second")
            };
            if !is_done {
                self.end(held);
                client.expect(&[("SET other 1", "+OK")]);
                assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
            }
            is_done
        });
        cluster.kill(self.node);
        self.end(held);
        attempt.to_string()
    }
}

fn is_acknowledged_soon(mut stream: TcpStream, line: &str) -> bool {
    write!(stream, "{line}\r\n").expect("the node reads");
    stream.set_read_timeout(Some(Duration::from_secs(1))).expect("a timeout");
    let mut reply = [0; 3];
    stream.read_exact(&mut reply).is_ok() && &reply == b"+OK"
}
