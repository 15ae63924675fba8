//! Batches in flight, on real files whose requests complete only when the test allows it. The simulators
//! add power cuts.

use super::direct::OpenFile;
use super::*;
use raftkv_raft::Payload;
use std::cell::{Cell, RefCell};
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const CONFIG: WalConfig = WalConfig { segment_bytes: 16 << 10, salt_seed: 7 };

#[derive(Default)]
struct Device {
    /// So many further requests complete.
    permits: Cell<usize>,
    /// The error of the next request.
    error: Cell<Option<io::ErrorKind>>,
    /// The offset and the length of each submitted write.
    writes: RefCell<Vec<(u64, usize)>>,
    /// A letter for each request: `w` for a write, `d` for a durable one, `s` for a sync.
    requests: RefCell<String>,
}

struct LateDisk(FileDisk, Rc<Device>);

struct LateRequest {
    device: Rc<Device>,
    write: Option<(Rc<fs::File>, u64, Rc<Aligned>)>,
}

impl InFlight for LateRequest {
    fn poll(&mut self) -> Option<io::Result<()>> {
        self.device.permits.set(self.device.permits.get().checked_sub(1)?);
        Some(self.wait())
    }

    fn wait(&mut self) -> io::Result<()> {
        if let Some(kind) = self.device.error.take() {
            return Err(kind.into());
        }
        self.write.take().map_or(Ok(()), |(file, at, bytes)| file.write_all_at(bytes.bytes(), at))
    }
}

impl Disk for LateDisk {
    type File = OpenFile;

    fn submit(&mut self, request: DiskRequest<'_, OpenFile>) -> Box<dyn InFlight> {
        let (mut write, mut letter) = (None, 's');
        if let DiskRequest::Write { file, offset, bytes, is_durable } = request {
            letter = if is_durable { 'd' } else { 'w' };
            self.1.writes.borrow_mut().push((offset, bytes.bytes().len()));
            write = Some((Rc::clone(&file.file), offset, Rc::clone(bytes)));
        }
        self.1.requests.borrow_mut().push(letter);
        Box::new(LateRequest { device: Rc::clone(&self.1), write })
    }

    fn can_write_durably(&self, _: &OpenFile) -> bool {
        true
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.0.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.0.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.0.read_at(name, offset, bytes)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<OpenFile> {
        self.0.create(name, bytes)
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<OpenFile> {
        self.0.open(name, bytes)
    }

    fn write_at(&mut self, file: &mut OpenFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_at(file, offset, bytes)
    }

    fn sync_data(&mut self, _: &mut OpenFile) -> io::Result<()> {
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.0.remove(name)
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path(name)
    }
}

struct Log {
    wal: Wal<LateDisk>,
    device: Rc<Device>,
    path: PathBuf,
    /// All that was appended.
    entries: Vec<Entry>,
}

fn open(path: &Path, device: &Rc<Device>) -> (Wal<LateDisk>, Recovered) {
    Wal::open(LateDisk(FileDisk::open(path).unwrap(), Rc::clone(device)), CONFIG).unwrap()
}

impl Log {
    /// Its first entry is in the tail.
    fn new(test: &str) -> Log {
        let name = format!("raftkv-flight-{test}-{}", std::process::id());
        let (path, device) = (std::env::temp_dir().join(name), Rc::default());
        let mut log = Log { wal: open(&path, &device).0, device, path, entries: Vec::new() };
        log.wal.append_hard_state(HardState { term: 1, voted_for: None });
        log.wal.sync().unwrap();
        assert!(!log.write(true), "the names of the tail are not durable yet");
        log.device.permits.set(2);
        assert!(log.wal.write_tail_beside_sync(true).unwrap());
        log
    }

    /// Returns whether the tail has the new entry.
    fn write(&mut self, may_overlap: bool) -> bool {
        self.append();
        self.wal.write_tail_beside_sync(may_overlap).unwrap()
    }

    fn append(&mut self) {
        let index = self.entries.len() as Index + 1;
        let payload = Payload::Command(vec![index as u8; 700 + 300 * (index as usize % 7)].into());
        self.entries.push(Entry { term: 1, index, payload });
        self.wal.append_entries(&self.entries[self.entries.len() - 1..]);
    }

    /// Appends an entry, and returns the requests of its sync.
    fn requests_of_batch(&mut self) -> String {
        self.append();
        self.device.requests.take();
        self.device.permits.set(usize::MAX);
        self.wal.begin_sync().unwrap();
        assert!(self.wal.poll_sync().unwrap());
        self.device.requests.take()
    }

    fn assert_kill_loses_nothing(self) {
        let Log { wal, device, path, entries } = self;
        drop(wal);
        assert!(open(&path, &device).1.entries == entries, "{} entries", entries.len());
        fs::remove_dir_all(path).unwrap();
    }
}

#[test]
fn a_kill_after_any_request_loses_nothing_of_either_batch() {
    for requests in 0..36 {
        let mut log = Log::new("kill");
        log.device.permits.set(requests);
        loop {
            log.wal.begin_sync().unwrap();
            assert!(log.write(true) && log.write(true));
            if !log.wal.poll_sync().unwrap() {
                break;
            }
        }
        assert!(requests < 35 || log.wal.segments() > 2);
        let is_whole =
            |(at, bytes): &(u64, usize)| at.is_multiple_of(4096) && bytes.is_multiple_of(4096);
        assert!(log.device.writes.borrow().iter().all(is_whole), "{:?}", log.device.writes);
        log.assert_kill_loses_nothing();
    }
}

#[test]
fn a_batch_is_one_request_unless_its_sync_has_more_to_cover() {
    let mut log = Log::new("durable");
    assert_eq!(log.requests_of_batch(), "ws", "the times of the tail");
    log.wal.remove_tail().unwrap();
    assert_eq!(log.requests_of_batch(), "d");
    log.wal.append_hard_state(HardState { term: 2, voted_for: None });
    assert_eq!(log.requests_of_batch(), "wws", "the copy of the hard state");
    let other = std::iter::repeat_with(|| log.requests_of_batch()).find(|it| it != "d");
    assert_eq!(other.unwrap(), "wssws", "the header and the name of a segment");
    log.assert_kill_loses_nothing();
}

#[test]
fn a_durable_write_that_finds_the_disk_full_is_repeated() {
    let mut log = Log::new("durable-full");
    log.wal.sync().unwrap();
    log.wal.remove_tail().unwrap();
    log.append();
    log.device.requests.take();
    log.wal.begin_sync().unwrap();
    log.device.permits.set(1);
    log.device.error.set(Some(io::ErrorKind::StorageFull));
    assert!(log.wal.poll_sync().unwrap_err().is_full());
    log.wal.sync().unwrap();
    assert_eq!(log.device.requests.take(), "dd");
    log.assert_kill_loses_nothing();
}

#[test]
fn at_older_levels_the_tail_takes_nothing_during_a_sync() {
    let mut log = Log::new("older");
    log.wal.begin_sync().unwrap();
    assert!(!log.write(false));
    log.entries.pop();
    log.assert_kill_loses_nothing();
}

#[test]
fn a_batch_in_flight_is_not_read() {
    let mut log = Log::new("read");
    log.wal.begin_sync().unwrap();
    log.device.permits.set(1);
    assert!(!log.wal.poll_sync().unwrap());
    assert_eq!(log.wal.read_entries(1..=1, usize::MAX).unwrap(), []);
    log.device.permits.set(1);
    assert!(log.wal.poll_sync().unwrap());
    assert_eq!(log.wal.read_entries(1..=1, usize::MAX).unwrap(), log.entries);
    log.assert_kill_loses_nothing();
}

#[test]
fn a_batch_whose_sync_finds_the_disk_full_is_written_again() {
    let mut log = Log::new("full");
    log.wal.begin_sync().unwrap();
    assert!(log.write(true));
    log.device.permits.set(1);
    assert!(!log.wal.poll_sync().unwrap());
    log.device.permits.set(1);
    log.device.error.set(Some(io::ErrorKind::StorageFull));
    assert!(log.wal.poll_sync().unwrap_err().is_full());
    assert!(!log.write(true), "the tail takes nothing more");
    log.wal.sync().unwrap();
    let writes = log.device.writes.take();
    assert!(writes.len() == 2 && writes[0] == writes[1], "{writes:?}");
    log.wal.remove_tail().unwrap();
    log.assert_kill_loses_nothing();
}

#[test]
fn any_other_late_error_ends_the_log() {
    let mut log = Log::new("failed");
    log.wal.begin_sync().unwrap();
    log.device.permits.set(9);
    log.device.error.set(Some(io::ErrorKind::Other));
    assert!(!log.wal.poll_sync().unwrap_err().is_full());
    assert!(matches!(log.wal.sync(), Err(WalError::Stopped { .. })));
    log.assert_kill_loses_nothing();
}
