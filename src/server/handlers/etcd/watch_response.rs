//! A response that is too long to build at once, or that its client has no room for.
//!
//! A message must say its length first. So its events are read twice: once to measure them, and once to
//! send them, each time in as many pieces as the turns and the client demand. Nothing but the history
//! holds them meanwhile. A client that takes fragments gets several messages.

use super::watch_ranges::Wanted;
use super::watch_scan::{LOOK_WORK, MESSAGE_WORK, Span, encode_event};
use raftkv_kv::etcd::Event;
use raftkv_kv::{ChangeId, Compacted, Store};
use raftkv_protocol::etcd::answers::WatchAnswer;
use raftkv_protocol::etcd::{Responder, put_header};

/// The most bytes of events in a fragment, as in etcd. A longer event is a fragment by itself.
const FRAGMENT_BYTES_MAX: usize = 2 * 1024 * 1024;
/// No client of gRPC reads a longer message. So a longer revision comes in fragments in any case.
const WATCH_MESSAGE_BYTES_MAX: usize = 2047 * 1024 * 1024;

/// The event that was encoded last. A long one is sent in many pieces, and often to many clients.
#[derive(Debug, Default)]
pub(super) struct LastEncoded {
    of: Option<(ChangeId, bool)>,
    bytes: Vec<u8>,
}

impl LastEncoded {
    fn get(
        &mut self,
        id: ChangeId,
        event: &Event<'_>,
        with_before: bool,
        work: &mut usize,
    ) -> &[u8] {
        if self.of.replace((id, with_before)) != Some((id, with_before)) {
            self.bytes.clear();
            encode_event(event, with_before, &mut self.bytes);
            *work = work.saturating_sub(LOOK_WORK + self.bytes.len());
        }
        &self.bytes
    }
}

/// The next bytes of a message.
#[derive(Debug, Default)]
pub(super) struct Piece {
    pub bytes: Vec<u8>,
    /// If they are its first: the length of the message.
    pub begins: Option<usize>,
    /// They are its last.
    pub ends: bool,
}

#[derive(Debug)]
pub(super) struct LongResponse {
    pub watch_id: i64,
    wanted: Wanted,
    message_bytes_max: usize,
    /// The events of the present message and of those after it.
    span: Span,
    /// The next event to measure or to send.
    at: ChangeId,
    stage: Stage,
}

#[derive(Debug, Clone, Copy)]
enum Stage {
    /// So many bytes of events are measured.
    Measuring(usize),
    /// The message has so many bytes of events, which end before this one.
    Measured(usize, ChangeId),
    /// So many bytes of the next event are sent.
    Sending(usize, ChangeId),
}

/// What a step has to work with.
pub(super) struct Step<'a> {
    pub store: &'a Store,
    pub responder: &'a Responder,
    pub encoded: &'a mut LastEncoded,
    pub work: &'a mut usize,
    /// Bytes that the client has room for.
    pub room: usize,
}

impl LongResponse {
    pub fn new(watch_id: i64, wanted: Wanted, span: Span, fragments: bool) -> Self {
        let message_bytes_max =
            if fragments { FRAGMENT_BYTES_MAX } else { WATCH_MESSAGE_BYTES_MAX };
        let (at, stage) = (span.first, Stage::Measuring(0));
        LongResponse { watch_id, wanted, message_bytes_max, span, at, stage }
    }

    /// The oldest event that it still needs.
    pub fn first(&self) -> ChangeId {
        self.span.first
    }

    pub fn is_done(&self) -> bool {
        self.span.first > self.span.last
    }

    /// Whether a part of a message is out. Nothing but its rest can follow on the call.
    pub fn is_within_message(&self) -> bool {
        matches!(self.stage, Stage::Sending(..))
    }

    /// Goes on as far as the work and the room allow. Returns the next bytes for the call, if any.
    pub fn step(&mut self, step: &mut Step<'_>) -> Result<Piece, Compacted> {
        *step.work = step.work.saturating_sub(4 * MESSAGE_WORK);
        if let Stage::Measuring(bytes) = self.stage {
            self.stage = self.measure(bytes, step)?;
        }
        match self.stage {
            Stage::Measuring(_) => Ok(Piece::default()),
            Stage::Measured(bytes, end) => {
                let mut fields = Vec::new();
                put_header(&mut fields, step.responder, self.span.last.index);
                let (watch_id, is_fragment) = (self.watch_id, end <= self.span.last);
                WatchAnswer { watch_id, is_fragment, ..Default::default() }.put(&mut fields);
                let begins = Some(fields.len() + bytes);
                fields.reserve(bytes.min(step.room));
                self.at = self.span.first;
                Ok(Piece { begins, ..self.send(fields, 0, end, step)? })
            }
            Stage::Sending(sent, end) => self.send(Vec::new(), sent, end, step),
        }
    }

    fn measure(&mut self, mut bytes: usize, step: &mut Step<'_>) -> Result<Stage, Compacted> {
        let (from, last) = (self.at, self.span.last);
        for (id, event) in step
            .store
            .events_at(from, |event| {
                self.wanted.has(event).then(|| self.wanted.with_before(event))
            })?
            .take_while(|(id, _)| *id <= last)
        {
            if *step.work == 0 && self.at != from {
                return Ok(Stage::Measuring(bytes));
            }
            *step.work = step.work.saturating_sub(LOOK_WORK);
            if self.wanted.has(&event) {
                let length =
                    step.encoded.get(id, &event, self.wanted.with_before(&event), step.work).len();
                if bytes > 0 && bytes + length > self.message_bytes_max {
                    return Ok(Stage::Measured(bytes, id));
                }
                bytes += length;
            }
            self.at = id.next();
        }
        Ok(Stage::Measured(bytes, last.next()))
    }

    /// Appends to `out`. The room bounds the work for wanted events: a message that fits is sent whole,
    /// so that a client which then stops reading can still be told that its watch has ended.
    fn send(
        &mut self,
        mut out: Vec<u8>,
        mut sent: usize,
        end: ChangeId,
        step: &mut Step<'_>,
    ) -> Result<Piece, Compacted> {
        let (full, mut looks) =
            (out.len() + step.room, (*step.work).max(step.room) / LOOK_WORK + 1);
        for (id, event) in step
            .store
            .events_at(self.at, |event| {
                self.wanted.has(event).then(|| self.wanted.with_before(event))
            })?
            .take_while(|(id, _)| *id < end)
        {
            self.at = id;
            if looks == 0 || out.len() == full {
                self.stage = Stage::Sending(sent, end);
                return Ok(Piece { bytes: out, ..Piece::default() });
            }
            *step.work = step.work.saturating_sub(LOOK_WORK);
            if !self.wanted.has(&event) {
                looks -= 1;
                continue;
            }
            let rest =
                &step.encoded.get(id, &event, self.wanted.with_before(&event), step.work)[sent..];
            let length = rest.len().min(full - out.len());
            out.extend_from_slice(&rest[..length]);
            if length < rest.len() {
                self.stage = Stage::Sending(sent + length, end);
                return Ok(Piece { bytes: out, ..Piece::default() });
            }
            sent = 0;
        }
        (self.span.first, self.at, self.stage) = (end, end, Stage::Measuring(0));
        Ok(Piece { bytes: out, begins: None, ends: true })
    }
}
