//! The machine of a node, as its server sees it through `raftkv_host`.

use super::tcp::{CLIENTS, EndId, PORT, Tcp, address};
use crate::disk::SimDisk;
use crate::world::Micros;
use raftkv_host::simulation::{Event, Host, Listener, Socket};
use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// The wall clock at the beginning of a run.
pub const EPOCH: Duration = Duration::from_secs(1_800_000_000);

pub struct Machine {
    number: usize,
    tcp: Rc<RefCell<Tcp>>,
    pub disk: RefCell<SimDisk>,
    /// The time of one write or sync.
    pub disk_latency: Cell<Micros>,
    /// The CPU time between two looks at a clock.
    pub cpu_step: Cell<Micros>,
    pub wall_offset_ms: Cell<i64>,
    pub resident_bytes: Cell<usize>,
    signals: RefCell<Vec<i32>>,
}

impl Machine {
    pub fn new(number: usize, tcp: &Rc<RefCell<Tcp>>, disk: SimDisk) -> Self {
        Machine {
            number,
            tcp: Rc::clone(tcp),
            disk: RefCell::new(disk),
            disk_latency: Cell::new(50),
            cpu_step: Cell::new(2),
            wall_offset_ms: Cell::new(0),
            resident_bytes: Cell::new(8 << 20),
            signals: RefCell::default(),
        }
    }

    /// During a turn it runs ahead of the world, by the time that the CPU and blocking calls take.
    pub fn now(&self) -> Micros {
        self.disk.borrow().device().advance(0)
    }

    /// Puts an empty disk into a machine on which no process runs.
    pub fn replace_disk(&self) {
        let now = self.now();
        self.disk.replace(SimDisk::new(fastrand::u64(..)));
        self.rest_until(now);
    }

    /// The process does nothing before this time.
    pub fn rest_until(&self, time: Micros) {
        let disk = self.disk.borrow();
        let mut device = disk.device();
        device.latency = (self.disk_latency.get(), self.disk_latency.get());
        device.advance(time);
    }

    /// When the next completion of a request to the disk wakes the process.
    pub fn disk_wakes_at(&self) -> Micros {
        self.disk.borrow().device().wakes_at().unwrap_or(Micros::MAX)
    }

    pub fn has_events(&self) -> bool {
        let (ends, is_dialled) = &self.tcp.borrow().ready[self.number];
        !ends.is_empty() || *is_dialled || !self.signals.borrow().is_empty()
    }
}

impl Host for Machine {
    fn since_boot(&self) -> Duration {
        self.rest_until(self.now() + self.cpu_step.get());
        Duration::from_micros(self.now())
    }

    fn unix_time(&self) -> Duration {
        let micros = (EPOCH + self.since_boot()).as_micros() as u64;
        Duration::from_micros(micros.saturating_add_signed(1000 * self.wall_offset_ms.get()))
    }

    fn resident_bytes(&self) -> usize {
        self.resident_bytes.get()
    }

    fn listen(self: Rc<Self>) -> Box<dyn Listener> {
        self.signals.take();
        self.tcp.borrow_mut().backlogs.insert(self.number, Default::default());
        Box::new(Port(self))
    }

    fn connect(self: Rc<Self>, to: SocketAddr) -> Box<dyn Socket> {
        let to = (0..CLIENTS).find(|it| address(*it, PORT) == to).expect("a node dials a node");
        let id = self.tcp.borrow_mut().connect(self.number, to, self.now());
        Box::new(Stream { machine: self, id })
    }

    fn raise(&self, signal: i32) {
        self.signals.borrow_mut().push(signal);
    }

    fn take_events(&self) -> Vec<Event> {
        self.disk.borrow().device().note_woken();
        let mut tcp = self.tcp.borrow_mut();
        let (ends, is_dialled) = std::mem::take(&mut tcp.ready[self.number]);
        let of_sockets = ends.into_iter().map(|id| &tcp.ends[id]).filter_map(|end| {
            Some(Event::Socket {
                token: end.token?,
                has_hung_up: end.has_fin,
                has_failed: end.error.is_some(),
            })
        });
        let signals = self.signals.take().into_iter().map(Event::Signal);
        of_sockets.chain(is_dialled.then_some(Event::Dialled)).chain(signals).collect()
    }
}

struct Port(Rc<Machine>);

impl Listener for Port {
    fn accept(&self) -> io::Result<Box<dyn Socket>> {
        let mut tcp = self.0.tcp.borrow_mut();
        let id = tcp.backlogs.get_mut(&self.0.number).and_then(|backlog| backlog.pop_front());
        Ok(Box::new(Stream { id: id.ok_or(ErrorKind::WouldBlock)?, machine: Rc::clone(&self.0) }))
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(address(self.0.number, PORT))
    }
}

impl Drop for Port {
    fn drop(&mut self) {
        let mut tcp = self.0.tcp.borrow_mut();
        for id in tcp.backlogs.remove(&self.0.number).unwrap_or_default() {
            tcp.close(id, self.0.now());
        }
    }
}

struct Stream {
    machine: Rc<Machine>,
    id: EndId,
}

impl Read for Stream {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        self.machine.tcp.borrow_mut().read(self.id, place)
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.machine.tcp.borrow_mut().write(self.id, bytes, self.machine.now())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Socket for Stream {
    fn watch(&self, token: usize) {
        let mut tcp = self.machine.tcp.borrow_mut();
        tcp.ends[self.id].token = Some(token);
        tcp.wake(self.id);
    }

    fn peek(&self, place: &mut [u8]) -> io::Result<usize> {
        let end = &self.machine.tcp.borrow().ends[self.id];
        if end.inbox.is_empty() && !end.has_fin {
            return Err(end.error.unwrap_or(ErrorKind::WouldBlock).into());
        }
        end.inbox.as_slices().0.read(place)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.machine.tcp.borrow().address_of(self.id))
    }

    fn peer_addr(&self) -> io::Result<SocketAddr> {
        let tcp = self.machine.tcp.borrow();
        tcp.ends[self.id]
            .is_connected
            .then(|| tcp.address_of(self.id ^ 1))
            .ok_or(ErrorKind::NotConnected.into())
    }

    fn take_error(&self) -> io::Result<Option<io::Error>> {
        Ok(self.machine.tcp.borrow().ends[self.id].error.map(Into::into))
    }

    fn shut_sending(&self) {
        self.machine.tcp.borrow_mut().shut(self.id, self.machine.now());
    }

    fn set_user_timeout(&self, timeout: Duration) {
        self.machine.tcp.borrow_mut().ends[self.id].user_timeout =
            Some(timeout.as_micros() as Micros);
    }

    fn unacknowledged_bytes(&self) -> Option<usize> {
        let end = &self.machine.tcp.borrow().ends[self.id];
        end.error.is_none().then_some(end.unacknowledged_bytes)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.machine.tcp.borrow_mut().close(self.id, self.machine.now());
    }
}
