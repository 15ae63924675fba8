//! The replies of `FT.AGGREGATE`, `FT.CURSOR READ` and `FT.HYBRID`.

use super::hits::Hits;
use super::row::Row;
use super::steps::Pipeline;
use super::table::Table;
use super::value::Value;
use crate::definition::KeyType;
use crate::meter::Meter;
use crate::reply::{put_double, put_head, put_tail};
use raftkv_util::resp::{Version, put_array, put_bulk, put_integer, put_map, put_null};
use std::time::Duration;

/// What a reply has besides its rows is shorter.
const FRAME_BYTES_MAX: usize = 256;
/// A page ends early once it has so many bytes, because it is copied without a pause.
const CURSOR_PAGE_BYTES_MAX: usize = 1024 * 1024;

#[derive(Clone, Copy)]
pub(super) struct Form {
    pub version: Version,
    pub is_hybrid: bool,
    pub key_type: KeyType,
}

/// The result of an aggregation, with each row as a reply has it.
pub struct Rows {
    form: Form,
    table: Table,
    /// The length of all rows in a reply.
    reply_bytes: usize,
    pub(super) total: usize,
}

fn too_large(bytes_max: usize) -> String {
    format!(
        "ERR the reply would have more than {bytes_max} bytes; not done, use LIMIT or WITHCURSOR"
    )
}

fn put_scalar(out: &mut Vec<u8>, version: Version, value: &Value) {
    match value.shown() {
        Some(text) => put_bulk(out, &text),
        None => put_null(out, version),
    }
}

/// The names and values of one row.
struct Pairs {
    bytes: Vec<u8>,
    count: usize,
}

impl Pairs {
    fn put_name(&mut self, name: &[u8], value_bytes: usize, row: &mut Row) -> Result<(), String> {
        row.charge(name.len() + value_bytes)?;
        self.count += 1;
        put_bulk(&mut self.bytes, name);
        Ok(())
    }
}

impl Rows {
    pub(super) fn new(form: Form) -> Self {
        Rows { form, table: Table::default(), reply_bytes: 0, total: 0 }
    }

    pub(super) async fn add(
        &mut self,
        pipeline: &Pipeline,
        hits: &Hits<'_>,
        row: &mut Row<'_>,
    ) -> Result<(), String> {
        let (version, meter) = (self.form.version, row.meter);
        let mut pairs = Pairs { bytes: Vec::new(), count: 0 };
        for (number, column) in pipeline.columns.iter().enumerate().filter(|it| it.1.is_shown) {
            let value = std::mem::take(&mut row.values[number]);
            if !matches!(value, Value::Missing) {
                pairs.put_name(&column.name, value.bytes(), row)?;
            }
            let (mut elements, mut count) = (Vec::new(), 0);
            for element in value.elements() {
                put_scalar(&mut elements, version, &element);
                count += 1;
                meter.spend(100).await;
            }
            if let Value::List(_) = value {
                put_array(&mut pairs.bytes, count);
            }
            pairs.bytes.extend_from_slice(&elements);
        }
        if pipeline.loads_all
            && let Some(content) = meter.fetch(hits.key(row.hit)).await
        {
            let is_hash = self.form.key_type == KeyType::Hash;
            for rank in 0..if is_hash { content.field_count() } else { 1 } {
                let (name, value) = if is_hash {
                    content.field_at(rank)
                } else {
                    (b"$".to_vec(), content.document())
                };
                if pipeline.column_named(&name).is_none() {
                    pairs.put_name(&name, value.len(), row)?;
                    match pipeline.returns_arrays {
                        true => put_bulk(&mut pairs.bytes, &[b"[", value, b"]"].concat()),
                        false => put_bulk(&mut pairs.bytes, value),
                    }
                }
                meter.spend(100).await;
            }
        }
        self.push(pairs, meter);
        Ok(())
    }

    fn push(&mut self, mut pairs: Pairs, meter: &Meter) {
        let mut head = Vec::new();
        if self.form.version == Version::Resp3 && !self.form.is_hybrid {
            head.extend_from_slice(b"%2\r\n+extra_attributes\r\n");
            pairs.bytes.extend_from_slice(b"+values\r\n*0\r\n");
        }
        put_map(&mut head, self.form.version, pairs.count);
        self.table.push(&head, &pairs.bytes, meter);
        self.reply_bytes += head.len() + pairs.bytes.len();
    }

    /// Fails if the rows so far cannot be in one reply.
    pub(super) fn check_size(&self, bytes_max: usize) -> Result<(), String> {
        let is_too_large = FRAME_BYTES_MAX + self.reply_bytes > bytes_max;
        if is_too_large { Err(too_large(bytes_max)) } else { Ok(()) }
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn bytes(&self) -> usize {
        self.table.bytes()
    }

    pub fn version(&self) -> Version {
        self.form.version
    }

    fn row_bytes(&self, at: usize) -> usize {
        self.table.key(at).len() + self.table.payload(at).len()
    }

    fn put_row(&self, out: &mut Vec<u8>, at: usize) {
        out.extend_from_slice(self.table.key(at));
        out.extend_from_slice(self.table.payload(at));
    }

    /// The reply with all rows.
    pub(super) async fn reply(&self, meter: &Meter) -> Vec<u8> {
        let (version, bytes) = (self.form.version, FRAME_BYTES_MAX + self.reply_bytes);
        meter.hold(bytes);
        let mut out = Vec::with_capacity(bytes);
        if self.form.is_hybrid {
            put_map(&mut out, version, 4);
            out.extend_from_slice(b"+total_results\r\n");
            put_integer(&mut out, self.total as i64);
            out.extend_from_slice(b"+results\r\n");
            put_array(&mut out, self.len());
        } else {
            put_head(&mut out, version, self.total, self.len(), 1);
        }
        for at in 0..self.len() {
            self.put_row(&mut out, at);
            meter.spend(20 + self.row_bytes(at) / 4).await;
        }
        if self.form.is_hybrid {
            out.extend_from_slice(b"+warnings\r\n*0\r\n");
            out.extend(execution_time(version, Duration::ZERO));
        } else {
            put_tail(&mut out, version, self.total);
        }
        out
    }

    /// The reply of a cursor with up to `count` rows from `start` on, and the row after them.
    pub fn page(
        &self,
        start: usize,
        count: usize,
        id: u64,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, usize), String> {
        let (mut end, mut bytes) = (start, FRAME_BYTES_MAX);
        while end < self.len().min(start.saturating_add(count)) && bytes < CURSOR_PAGE_BYTES_MAX {
            bytes += self.row_bytes(end);
            match bytes > bytes_max {
                true if end == start => return Err(too_large(bytes_max)),
                true => break,
                false => end += 1,
            }
        }
        let mut out = b"*2\r\n".to_vec();
        put_head(&mut out, self.form.version, self.total, end - start, 1);
        (start..end).for_each(|at| self.put_row(&mut out, at));
        put_tail(&mut out, self.form.version, self.total);
        put_integer(&mut out, if end == self.len() { 0 } else { id as i64 });
        Ok((out, end))
    }
}

fn execution_time(version: Version, time: Duration) -> Vec<u8> {
    let mut out = b"+execution_time\r\n".to_vec();
    put_double(&mut out, version, time.as_nanos() as f64 / 1e6);
    out
}

/// A search knows no clock, so the client's node puts the time into the reply of `FT.HYBRID`. An error
/// stays as it is.
pub fn set_execution_time(reply: &mut Vec<u8>, time: Duration) {
    for version in [Version::Resp2, Version::Resp3] {
        if let Some(rest) = reply.strip_suffix(&execution_time(version, Duration::ZERO)[..]) {
            reply.truncate(rest.len());
            return reply.extend(execution_time(version, time));
        }
    }
}
