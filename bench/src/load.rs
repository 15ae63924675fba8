//! The product's load generator ([`raftkv_workload`]), with marks at the ends of what is measured.

pub use raftkv_workload::{Measured, Timed, Work, fill};

use crate::wire::Wire;
use raftkv_workload::{self as workload, Watcher};
use std::net::SocketAddr;
use std::time::Duration;

pub fn usual() -> Work {
    Work {
        clients: 64,
        pipeline: 1,
        keys: 100_000,
        key,
        value_bytes: 256,
        reads_percent: 0,
        rate: None,
        warmup: Duration::from_secs(2),
        duration: Duration::from_secs(8),
        drain: Duration::ZERO,
        timeout: None,
        tls: None,
        seed: 1,
    }
}

/// Sixteen bytes.
pub fn key(number: u64) -> Vec<u8> {
    format!("key:{number:012}").into_bytes()
}

/// The beginning and the end of the measured time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    Begin,
    End,
}

struct Marks<'a>(&'a mut dyn FnMut(Mark));

impl Watcher for Marks<'_> {
    fn measuring_begins(&mut self) {
        (self.0)(Mark::Begin);
    }

    fn measuring_ends(&mut self) {
        (self.0)(Mark::End);
    }
}

pub fn drive(
    target: SocketAddr,
    new_wire: &dyn Fn() -> Box<dyn Wire>,
    work: &Work,
    mark: &mut dyn FnMut(Mark),
) -> Result<Measured, String> {
    workload::drive(&[target], new_wire, work, &mut Marks(mark))
}
