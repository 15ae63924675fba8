//! Finds the values of a field in a hash or in a JSON document.

use super::arguments::past_limit;
use super::definition::KeyType;
use super::meter::Meter;
use super::source::Content;
use raftkv_json::{Kind, Pace, Path, PathRules, Value};
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// The most memory of a path's matches. That is about 700,000 values.
const MATCHES_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Where a field's values are in a key.
#[derive(Clone)]
pub(super) enum Locator {
    HashField(Vec<u8>),
    Path(Path),
}

#[derive(Clone, Copy)]
pub(super) enum FieldValue<'a> {
    Bytes(&'a [u8]),
    Json(Value<'a>),
}

/// Whether the matches of a path are several values, or an array of them.
pub(super) fn are_several(values: &[FieldValue]) -> bool {
    values.len() > 1 || matches!(values, [FieldValue::Json(only)] if only.kind() == Kind::Array)
}

impl Locator {
    pub fn new(key_type: KeyType, identifier: &[u8]) -> Result<Locator, String> {
        match key_type {
            KeyType::Hash => Ok(Locator::HashField(identifier.to_vec())),
            KeyType::Json => {
                Path::parse(identifier).map(Locator::Path).map_err(|it| it.to_string())
            }
        }
    }

    pub async fn find<'a>(
        &self,
        content: &'a dyn Content,
        meter: &Meter,
    ) -> Result<Vec<FieldValue<'a>>, String> {
        meter.spend(200).await;
        match self {
            Locator::HashField(name) => {
                Ok(Vec::from_iter(content.field(name).map(FieldValue::Bytes)))
            }
            Locator::Path(path) => {
                let matches = select(path, content.document(), meter).await?;
                Ok(matches.into_iter().map(FieldValue::Json).collect())
            }
        }
    }
}

/// Pauses a path for good once its matches take too much memory.
struct Bounded<'a> {
    meter: &'a Meter,
    bytes: Cell<usize>,
}

impl Bounded<'_> {
    fn is_exceeded(&self) -> bool {
        self.bytes.get() > MATCHES_BYTES_MAX
    }
}

impl Pace for Bounded<'_> {
    fn count_work(&self, work: usize) {
        self.meter.count_work(work);
    }

    fn count_memory(&self, bytes: usize) {
        self.bytes.set(self.bytes.get() + bytes);
    }

    fn must_pause(&self) -> bool {
        self.meter.must_pause() || self.is_exceeded()
    }
}

/// A path may match a value for every two bytes of a document, and each match takes far more than that.
async fn select<'a>(
    path: &Path,
    document: &'a [u8],
    meter: &Meter,
) -> Result<Vec<Value<'a>>, String> {
    let pace = Bounded { meter, bytes: Cell::new(0) };
    let mut selection = pin!(path.select(document, PathRules::Current, &pace));
    let bounded = poll_fn(|context| match selection.as_mut().poll(context) {
        Poll::Pending if pace.is_exceeded() => {
            Poll::Ready(Err(past_limit("the matches of a path", MATCHES_BYTES_MAX, "bytes")))
        }
        poll => poll.map_err(|error| error.to_string()),
    });
    bounded.await
}

/// The UTF-8 of a JSON string.
pub(super) async fn decode(string: Value<'_>, meter: &Meter) -> Vec<u8> {
    let mut text = Vec::with_capacity(string.text().len());
    string.decode(&mut |part| text.extend_from_slice(part), meter).await;
    text
}
