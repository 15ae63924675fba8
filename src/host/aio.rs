//! The kernel's asynchronous I/O: writes and syncs that are in flight while the loop serves.
//!
//! A node stays one thread. Each completion raises an eventfd, which wakes its poll. Where AIO is not
//! started or is refused, a request is the ordinary blocking call, and is complete at once.
//!
//! The kernel reads a write's bytes after the submission has returned. So this module, and not the
//! caller, keeps them until the completion, also if the [`Request`] is dropped.

use super::aligned::Aligned;
use super::{now, return_if_simulated};
use rustix::event::{EventfdFlags, eventfd};
use rustix::io::{Errno, ReadWriteFlags};
use slab::Slab;
use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::FileExt;
use std::rc::Rc;
use std::time::{Duration, Instant};
use vmm_sys_util::aio::{
    IOCB_CMD_FDSYNC, IOCB_CMD_FSYNC, IOCB_CMD_PWRITE, IOCB_FLAG_RESFD, IoContext, IoControlBlock,
    IoEvent,
};

/// More than a node has in flight. Each counts towards the machine's `fs.aio-max-nr`.
const REQUESTS_MAX: usize = 16;
/// For so long after a submission or a look, only a wake-up makes a poll ask the kernel. A longer turn
/// asks anyway, so that it does not leave a complete request to the next one.
const QUIET_TIME: Duration = Duration::from_micros(100);
/// No kernel knows this flag of a write.
const UNKNOWN_WRITE_FLAG: u32 = 1 << 31;

thread_local! {
    static QUEUE: RefCell<Option<Queue>> = const { RefCell::new(None) };
}

/// What a sync makes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncKind {
    /// As `fdatasync`.
    Data,
    /// As `fsync`, which a directory needs.
    All,
}

/// The number of bytes written, once the kernel is done.
type Outcome = Rc<RefCell<Option<io::Result<usize>>>>;

/// A write or a sync that has been submitted.
pub struct Request {
    outcome: Outcome,
    /// The file of a queued sync. The kernel does not restart a request that a signal interrupts.
    synced: Option<(Rc<File>, SyncKind)>,
}

struct Queue {
    /// Dropping it waits for all requests, so it comes before their buffers.
    context: IoContext,
    in_flight: Slab<Submitted>,
    wakes: OwnedFd,
    has_warned: bool,
    is_last_refused: bool,
    /// The kernel obeys the flags of a write. gVisor ignores them, and reports success.
    obeys_flags: bool,
    /// A completion may be there that will not wake the loop again.
    is_woken: bool,
    quiet_until: Instant,
}

struct Submitted {
    outcome: Outcome,
    _bytes: Option<Rc<Aligned>>,
}

/// From now on this thread's requests are asynchronous. Returns the file that becomes readable anew
/// with each completion, or `None` if the kernel refuses.
pub fn start() -> Option<RawFd> {
    return_if_simulated!(|_| None);
    QUEUE.with_borrow_mut(|queue| {
        if queue.is_none() {
            *queue = Queue::new().inspect_err(warn_of_refusal).ok();
        }
        queue.as_ref().map(|queue| queue.wakes.as_raw_fd())
    })
}

/// Whether the queue is started, and the kernel has not refused the last request.
pub fn is_accepted() -> bool {
    QUEUE.with_borrow(|queue| queue.as_ref().is_some_and(|queue| !queue.is_last_refused))
}

/// Whether the kernel takes [`write_durably`].
pub fn has_durable_writes() -> bool {
    QUEUE
        .with_borrow(|queue| queue.as_ref().is_some_and(|it| it.obeys_flags && !it.is_last_refused))
}

/// The file of [`start`] has become readable anew.
pub fn note_wake_up() {
    QUEUE.with_borrow_mut(|queue| {
        if let Some(queue) = queue {
            queue.is_woken = !queue.in_flight.is_empty();
        }
    });
}

/// As one call of `pwrite`, which may write less. It blocks unless the file is open for direct writes.
pub fn write(file: &Rc<File>, offset: u64, bytes: &Rc<Aligned>) -> Request {
    let request = submit(write_block(offset, bytes.bytes(), 0), file, Some(bytes));
    // A write to the page cache is complete already, and the next step should not wait for a turn.
    note_wake_up();
    request.unwrap_or_else(|| Request::complete(file.write_at(bytes.bytes(), offset)))
}

/// Like [`write`], but the bytes that it reports as written are durable, with the metadata that lead to
/// them. If the kernel cannot do that, it writes nothing.
pub fn write_durably(file: &Rc<File>, offset: u64, bytes: &Rc<Aligned>) -> Request {
    let block = write_block(offset, bytes.bytes(), ReadWriteFlags::DSYNC.bits());
    let request = has_durable_writes().then(|| submit(block, file, Some(bytes))).flatten();
    request.unwrap_or_else(|| Request::complete(Ok(0)))
}

fn write_block(offset: u64, bytes: &[u8], flags: u32) -> IoControlBlock {
    IoControlBlock {
        aio_lio_opcode: IOCB_CMD_PWRITE as u16,
        // This is `aio_rw_flags` since Linux 4.13.
        aio_reserved1: flags,
        aio_buf: bytes.as_ptr() as u64,
        aio_nbytes: bytes.len() as u64,
        aio_offset: offset as i64,
        ..IoControlBlock::default()
    }
}

/// Covers the writes that are complete by now.
pub fn sync(file: &Rc<File>, kind: SyncKind) -> Request {
    let opcode = if kind == SyncKind::Data { IOCB_CMD_FDSYNC } else { IOCB_CMD_FSYNC };
    let block = IoControlBlock { aio_lio_opcode: opcode as u16, ..IoControlBlock::default() };
    match submit(block, file, None) {
        Some(request) => Request { synced: Some((Rc::clone(file), kind)), ..request },
        None => Request::complete(sync_blocking(file, kind)),
    }
}

fn sync_blocking(file: &File, kind: SyncKind) -> io::Result<usize> {
    if kind == SyncKind::Data { file.sync_data() } else { file.sync_all() }.map(|()| 0)
}

/// Closing a file that has lost its last name frees its blocks, which takes long for a large file. The
/// kernel keeps a file open during a request, so it frees them itself unless the sync ends at once.
pub fn close_in_background(file: File) {
    let block =
        IoControlBlock { aio_lio_opcode: IOCB_CMD_FSYNC as u16, ..IoControlBlock::default() };
    // Nobody polls these requests, so the earlier ones must not fill the queue.
    let _ = QUEUE.with_borrow_mut(|queue| queue.as_mut().map(|queue| queue.reap(false)));
    submit(block, &Rc::new(file), None);
}

/// `None`: the kernel has not begun the request, so the blocking call may take its place.
fn submit(block: IoControlBlock, file: &Rc<File>, bytes: Option<&Rc<Aligned>>) -> Option<Request> {
    QUEUE.with_borrow_mut(|queue| {
        let queue = queue.as_mut()?;
        let submitted = queue.submit(block, file.as_raw_fd(), bytes);
        queue.is_last_refused = submitted.is_err();
        if let Err(error) = &submitted
            && !std::mem::replace(&mut queue.has_warned, true)
        {
            warn_of_refusal(error);
        }
        submitted.ok().map(|outcome| Request { outcome, synced: None })
    })
}

#[cold]
fn warn_of_refusal(error: &io::Error) {
    log::warn!(
        "the kernel refuses asynchronous I/O ({error}), so all clients wait while this node syncs. \
         It needs Linux 4.18, fs.aio-nr below fs.aio-max-nr, and a seccomp profile that allows \
         io_setup, io_submit and io_getevents"
    );
}

impl Queue {
    fn new() -> io::Result<Self> {
        let mut queue = Queue {
            context: IoContext::new(REQUESTS_MAX as u32)?,
            in_flight: Slab::new(),
            wakes: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
            has_warned: false,
            is_last_refused: false,
            obeys_flags: false,
            is_woken: false,
            quiet_until: now(),
        };
        // A seccomp profile may deny only this call. Then no request's result could ever be fetched.
        queue.reap(false)?;
        // Only a kernel that reads the flags refuses this write, which is empty and goes to no disk.
        let probe = write_block(0, &[], UNKNOWN_WRITE_FLAG);
        let probed = queue.submit(probe, queue.wakes.as_raw_fd(), None);
        queue.obeys_flags =
            probed.is_err_and(|it| Errno::from_io_error(&it) == Some(Errno::OPNOTSUPP));
        Ok(queue)
    }

    fn submit(
        &mut self,
        mut block: IoControlBlock,
        file: RawFd,
        bytes: Option<&Rc<Aligned>>,
    ) -> io::Result<Outcome> {
        block.aio_data = self.in_flight.vacant_key() as u64;
        block.aio_fildes = file as u32;
        block.aio_flags = IOCB_FLAG_RESFD;
        block.aio_resfd = self.wakes.as_raw_fd() as u32;
        self.context.submit(&[&mut block])?;
        self.quiet_until = now() + QUIET_TIME;
        let outcome = Outcome::default();
        self.in_flight.insert(Submitted { outcome: Rc::clone(&outcome), _bytes: bytes.cloned() });
        Ok(outcome)
    }

    /// Like [`Queue::reap`], but it saves the system call while a completion is unlikely, and would
    /// still wake the loop.
    fn reap_if_due(&mut self, waits: bool) -> io::Result<()> {
        if waits || self.is_woken || now() >= self.quiet_until { self.reap(waits) } else { Ok(()) }
    }

    /// Takes the completions that are there, after it has waited for one if `waits`.
    fn reap(&mut self, waits: bool) -> io::Result<()> {
        let mut events = [IoEvent::default(); REQUESTS_MAX];
        let count = match self.context.get_events(waits.into(), &mut events, None) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            count => count?,
        };
        (self.is_woken, self.quiet_until) = (count == REQUESTS_MAX, now() + QUIET_TIME);
        for event in &events[..count] {
            let result = usize::try_from(event.res)
                .map_err(|_| io::Error::from_raw_os_error(-event.res as i32));
            self.in_flight.remove(event.data as usize).outcome.replace(Some(result));
        }
        Ok(())
    }
}

impl Request {
    fn complete(result: io::Result<usize>) -> Self {
        Request { outcome: Rc::new(RefCell::new(Some(result))), synced: None }
    }

    /// The result, if the request is complete: the bytes written, or 0 for a sync. It is returned once.
    pub fn poll(&mut self) -> Option<io::Result<usize>> {
        self.take(false)
    }

    pub fn wait(&mut self) -> io::Result<usize> {
        loop {
            if let Some(result) = self.take(true) {
                return result;
            }
        }
    }

    fn take(&mut self, waits: bool) -> Option<io::Result<usize>> {
        if self.outcome.borrow().is_none() {
            assert!(Rc::strong_count(&self.outcome) > 1, "the result of a request is taken once");
            let reaped = QUEUE
                .with_borrow_mut(|it| it.as_mut().expect("it has the request").reap_if_due(waits));
            if let Err(error) = reaped {
                return Some(Err(error));
            }
        }
        Some(match (self.outcome.take()?, &self.synced) {
            (Err(error), Some((file, kind))) if error.kind() == io::ErrorKind::Interrupted => {
                sync_blocking(file, *kind)
            }
            // The caller writes what is left.
            (Err(error), None) if error.kind() == io::ErrorKind::Interrupted => Ok(0),
            (result, _) => result,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn temporary(test: &str) -> (std::path::PathBuf, Rc<File>) {
        let path = std::env::temp_dir().join(format!("raftkv-aio-{test}-{}", std::process::id()));
        let file = Rc::new(File::create(&path).unwrap());
        (path, file)
    }

    fn aligned(bytes: &[u8]) -> Rc<Aligned> {
        let mut aligned = Aligned::default();
        aligned.copy(bytes);
        Rc::new(aligned)
    }

    #[test]
    fn requests_have_the_same_results_with_and_without_the_queue() {
        let (path, file) = temporary("results");
        let read_only = Rc::new(File::open(&path).unwrap());
        for (offset, text) in [(0, b"one"), (3, b"two")] {
            assert_eq!(is_accepted(), offset > 0);
            assert_eq!(write(&file, offset, &aligned(text)).wait().unwrap(), 3);
            assert_eq!(sync(&file, SyncKind::Data).wait().unwrap(), 0);
            assert!(write(&read_only, 0, &aligned(b"no")).wait().is_err());
            start().expect("this kernel has AIO");
        }
        assert_eq!(fs::read(&path).unwrap(), b"onetwo");
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn a_durable_write_writes_nothing_unless_the_kernel_obeys_its_flag() {
        let (path, file) = temporary("durable");
        let written = |text| write_durably(&file, 0, &aligned(text)).wait().unwrap();
        assert_eq!(written(b"before"), 0);
        start().expect("this kernel has AIO");
        assert_eq!(written(b"one"), 3);
        QUEUE.with_borrow_mut(|queue| queue.as_mut().unwrap().obeys_flags = false);
        assert_eq!(written(b"two"), 0);
        assert_eq!(fs::read(&path).unwrap(), b"one");
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn a_poll_leaves_a_new_completion_to_its_wake_up() {
        let (path, file) = temporary("woken");
        start().expect("this kernel has AIO");
        // A write to the page cache is complete when it is submitted.
        let mut request = write_durably(&file, 0, &aligned(b"one"));
        let later = now() + Duration::from_secs(3600);
        QUEUE.with_borrow_mut(|queue| queue.as_mut().unwrap().quiet_until = later);
        assert!(request.poll().is_none());
        note_wake_up();
        assert_eq!(request.poll().unwrap().unwrap(), 3);
        fs::remove_file(path).unwrap();
    }

    #[test]
    fn the_bytes_of_a_dropped_request_stay_until_its_completion() {
        let (path, file) = temporary("dropped");
        start().expect("this kernel has AIO");
        let bytes = aligned(b"kept");
        drop(write(&file, 0, &bytes));
        assert_eq!(Rc::strong_count(&bytes), 2);
        QUEUE.with_borrow_mut(|queue| queue.as_mut().unwrap().reap(true)).unwrap();
        assert_eq!(Rc::strong_count(&bytes), 1);
        fs::remove_file(path).unwrap();
    }
}
