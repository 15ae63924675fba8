//! Simulated servers with the interface of the real ones in `tests/support/processes/`, so that a test
//! reads the same with both. Time passes only while a call waits, and costs nothing.

#[path = "../../support/processes/http.rs"]
pub mod http;
#[path = "../../support/processes/observed.rs"]
mod observed;

pub use observed::{QUICK, STEADY};

use super::cluster::{self, TIMEOUT};
use super::machine::{EPOCH, Machine};
use super::tcp::{CLIENTS, EndId};
use crate::world::{MS, Micros};
use std::cell::RefCell;
use std::io::{self, ErrorKind, Read, Write};
use std::net::Shutdown;
use std::process::ExitStatus;
use std::rc::{Rc, Weak};
use std::time::Duration;

thread_local! {
    /// The newest cluster of this test, whose clock the free functions use.
    static WORLD: RefCell<Weak<cluster::Cluster>> = const { RefCell::new(Weak::new()) };
}

fn world() -> Rc<cluster::Cluster> {
    WORLD.with_borrow(Weak::upgrade).expect("the test has a cluster")
}

pub fn unix_time() -> Duration {
    EPOCH + Duration::from_micros(world().now())
}

pub fn sleep(time: Duration) {
    let world = world();
    world.run(world.sleep(time.as_micros() as Micros));
}

pub fn await_condition(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = world().now() + TIMEOUT;
    while !holds() {
        assert!(world().now() < deadline, "waited in vain for {what}");
        sleep(Duration::from_micros(10 * MS));
    }
}

pub struct Cluster(Rc<cluster::Cluster>);

impl Cluster {
    pub fn start(size: usize, flags: &[&str]) -> Self {
        Cluster::start_with_seed(1, size, flags)
    }

    pub fn start_with_seed(seed: u64, size: usize, flags: &[&str]) -> Self {
        super::logging::keep_lines();
        let cluster =
            Rc::new(cluster::Cluster::stopped(seed, size, flags, crate::trace::Trace::new(false)));
        (0..size).for_each(|node| cluster.start_node(node));
        WORLD.set(Rc::downgrade(&cluster));
        Cluster(cluster)
    }

    pub fn machine(&self, node: usize) -> &Machine {
        &self.0.nodes[node].machine
    }

    /// `None`: the node does not run.
    pub fn inspect<T>(&self, node: usize, look: impl FnOnce(&raftkv_node::Node) -> T) -> Option<T> {
        self.0.inspect(node, look)
    }

    pub fn turns(&self, node: usize) -> u64 {
        self.0.nodes[node].turns.get()
    }

    /// Each sync that the node begins from now on takes so much longer.
    pub fn slow_syncs(&self, node: usize, slowness: Duration) {
        let disk = self.machine(node).disk.borrow();
        disk.device().slow_syncs(slowness.as_micros() as Micros, Micros::MAX);
    }

    /// The node's disk completes nothing for so long.
    pub fn stall_disk(&self, node: usize, length: Duration) {
        let (disk, now) = (self.machine(node).disk.borrow(), self.0.now());
        disk.device().stall(now, now + length.as_micros() as Micros);
    }

    /// Whether the node has requests in the queue of its disk.
    pub fn is_disk_busy(&self, node: usize) -> bool {
        self.machine(node).disk.borrow().device().is_busy()
    }

    /// Every segment takes so long from now on, also those of clients.
    pub fn set_latency(&self, one_way: Duration) {
        let micros = one_way.as_micros().try_into().expect("it is short");
        self.0.tcp.borrow_mut().latency = (micros, micros);
    }

    /// Segments from one node to the other take so much longer.
    pub fn delay_link(&self, from: usize, to: usize, delay: Duration) {
        self.0.tcp.borrow_mut().delays.insert((from, to), delay.as_micros() as Micros);
    }

    /// The node's next process has these flags instead.
    pub fn set_flags(&mut self, node: usize, flags: &[&str]) {
        self.0.nodes[node].flags.replace(flags.iter().map(|it| it.to_string()).collect());
    }

    pub fn start_node(&mut self, node: usize) {
        self.0.start_node(node);
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.0.nodes.len()).filter(|node| self.0.is_running(*node)).collect()
    }

    pub fn await_log(&self, node: usize, part: &str) {
        await_condition(part, || self.times_logged(node, part) > 0);
    }

    pub fn times_logged(&self, node: usize, part: &str) -> usize {
        super::logging::times_logged(node, part)
    }

    pub fn pause(&self, node: usize) {
        self.0.nodes[node].paused_until.set(Micros::MAX);
    }

    pub fn resume(&self, node: usize) {
        self.0.nodes[node].paused_until.set(0);
    }

    pub fn kill(&mut self, node: usize) {
        self.0.kill(node);
    }

    /// Unlike after a kill, what the node has sent and what has not arrived is lost.
    pub fn cut_power(&mut self, node: usize) {
        self.0.cut_power(node);
    }

    pub fn ask_to_stop(&self, node: usize) {
        self.0.ask_to_stop(node);
    }

    pub fn terminate(&mut self, node: usize) -> ExitStatus {
        self.ask_to_stop(node);
        self.await_exit(node)
    }

    /// The status is always a success, because a server that ends with an error fails the test at once.
    pub fn await_exit(&mut self, node: usize) -> ExitStatus {
        await_condition("the node to exit", || !self.0.is_running(node));
        ExitStatus::default()
    }

    pub fn connect(&self, node: usize) -> Stream {
        let id = self.0.tcp.borrow_mut().connect(CLIENTS, node, self.0.now());
        Stream { world: Rc::clone(&self.0), id }
    }

    fn try_connect_pipe(&self, node: usize) -> io::Result<Stream> {
        Ok(self.connect(node))
    }
}

pub struct Stream {
    world: Rc<cluster::Cluster>,
    id: EndId,
}

impl Stream {
    pub fn shutdown(&self, half: Shutdown) -> io::Result<()> {
        assert_eq!(half, Shutdown::Write);
        self.world.tcp.borrow_mut().shut(self.id, self.world.now());
        Ok(())
    }

    fn block(&self, mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
        let attempt = || {
            Some(call())
                .filter(|it| !it.as_ref().is_err_and(|it| it.kind() == ErrorKind::WouldBlock))
        };
        let result = self.world.run(self.world.retry(self.world.now() + TIMEOUT, attempt));
        result.unwrap_or(Err(ErrorKind::TimedOut.into()))
    }
}

impl Read for Stream {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        self.block(|| self.world.tcp.borrow_mut().read(self.id, place))
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.block(|| self.world.tcp.borrow_mut().write(self.id, bytes, self.world.now()))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.world.tcp.borrow_mut().close(self.id, self.world.now());
    }
}
