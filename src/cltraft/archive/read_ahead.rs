//! Fetches the next objects while one is used, so that a bucket's delay is paid once for many.

use super::target::{Stored, Target};
use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

/// The objects that are fetched ahead have at most these bytes together.
const AHEAD_BYTES_MAX: u64 = 32 << 20;

struct Fetch {
    object: Stored<String>,
    thread: JoinHandle<Result<Vec<u8>, String>>,
}

pub(super) struct ReadAhead {
    pub target: Arc<dyn Target>,
    in_flight: VecDeque<Fetch>,
    /// It grows while objects are read in their order, so a reader that jumps wastes few requests.
    width: usize,
}

impl ReadAhead {
    pub fn new(target: Arc<dyn Target>) -> Self {
        ReadAhead { target, in_flight: VecDeque::new(), width: 0 }
    }

    /// Returns the object `name`. The reader will probably want those in `next` after it.
    pub fn get<N: Display>(&mut self, name: &N, next: &[Stored<N>]) -> Result<Vec<u8>, String> {
        let name = name.to_string();
        // The threads of skipped objects end by themselves.
        let skipped = self.in_flight.iter().take_while(|it| it.object.name != name).count();
        self.in_flight.drain(..skipped);
        let begun = self.in_flight.pop_front();
        let width = if begun.is_some() { 2 * self.width } else { 2 };
        self.width = width.min(self.target.concurrency() - 1);
        let mut ahead_bytes: u64 = self.in_flight.iter().map(|it| it.object.bytes).sum();
        for Stored { name, bytes } in next.iter().take(self.width).skip(self.in_flight.len()) {
            ahead_bytes = ahead_bytes.saturating_add(*bytes);
            if ahead_bytes > AHEAD_BYTES_MAX {
                break;
            }
            let object = Stored { name: name.to_string(), bytes: *bytes };
            let (target, name) = (Arc::clone(&self.target), object.name.clone());
            // Without a thread, the object is fetched when it is needed.
            let Ok(thread) = thread::Builder::new().spawn(move || target.get(&name)) else { break };
            self.in_flight.push_back(Fetch { object, thread });
        }
        match begun {
            Some(fetch) => fetch.thread.join().expect("a fetch does not panic"),
            None => self.target.get(&name),
        }
    }
}
