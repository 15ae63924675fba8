//! A search from its arguments to its reply.

use super::aggregate::{Aggregation, CursorOptions, Rows};
use super::index::{Remains, SearchIndex, Snapshot};
use super::meter::Task;
use super::options::Plan;
use super::ranking::rank;
use super::reply::ReplyWriter;
use super::source::Keys;
use raftkv_util::resp::{Version, error_reply};
use std::fmt;

/// The work of parsing a search: so much, and so much for each byte of its query.
const PARSE_WORK: usize = 2000;
const QUERY_BYTE_WORK: usize = 20;

pub(super) enum Output {
    Reply(Vec<u8>),
    Cursor(Rows, CursorOptions),
}

pub struct Search {
    task: Task<Result<Output, String>>,
    /// The task has a clone. This one outlives the task, so that [`Remains`] can free it in slices.
    snapshot: Snapshot,
    /// An aggregation `WITHCURSOR` ends with this, and with an empty reply.
    pub cursor: Option<(Rows, CursorOptions)>,
}

fn snapshot_of(index: &SearchIndex) -> Snapshot {
    assert!(index.is_idle(), "a search must not see half of an update");
    index.current.clone()
}

impl Search {
    /// `words` follow the index's name. The search sees the index as it is now, whatever happens to it
    /// later.
    pub fn begin(
        index: &SearchIndex,
        words: &[&[u8]],
        version: Version,
        reply_bytes_max: usize,
    ) -> Result<Search, String> {
        let plan = Plan::parse(&index.current.schema, words)?;
        let (snapshot, parse_work) =
            (snapshot_of(index), PARSE_WORK + QUERY_BYTE_WORK * words[0].len());
        let task = Task::new(|meter| async move {
            meter.spend(parse_work).await;
            let ranked = rank(&plan, &snapshot, &meter).await?;
            ReplyWriter::new(&plan, &snapshot.schema, &meter, version, reply_bytes_max)
                .write(ranked)
                .await
                .map(Output::Reply)
        });
        Ok(Search { task, snapshot: index.current.clone(), cursor: None })
    }

    /// The same for `FT.AGGREGATE` or `FT.HYBRID`. `seed` chooses random samples.
    pub fn begin_aggregation(
        index: &SearchIndex,
        words: &[&[u8]],
        is_hybrid: bool,
        seed: u64,
        version: Version,
        reply_bytes_max: usize,
    ) -> Result<Search, String> {
        let aggregation = Aggregation::parse(&index.current.schema, words, is_hybrid)?;
        let (snapshot, bytes) =
            (snapshot_of(index), words.iter().map(|it| it.len()).sum::<usize>());
        let task = Task::new(|meter| async move {
            meter.spend(PARSE_WORK + QUERY_BYTE_WORK * bytes).await;
            aggregation.run(&snapshot, version, reply_bytes_max, seed, &meter).await
        });
        Ok(Search { task, snapshot: index.current.clone(), cursor: None })
    }

    /// Runs one slice, and lowers `work` by what it took. The last slice gives the reply, which may be
    /// an error.
    pub fn step(&mut self, keys: &dyn Keys, work: &mut u64) -> Option<Vec<u8>> {
        Some(match self.task.resume(Some(keys), work)? {
            Ok(Output::Reply(reply)) => reply,
            Ok(Output::Cursor(rows, options)) => {
                self.cursor = Some((rows, options));
                Vec::new()
            }
            Err(error) => error_reply(&error),
        })
    }

    pub fn index_name(&self) -> &[u8] {
        &self.snapshot.schema.definition.name
    }

    /// The memory of its candidates, its hits and its reply so far.
    pub fn memory_bytes(&self) -> usize {
        self.task.held_bytes()
    }

    /// While a search pauses, its snapshot may become the last owner of much of the index.
    pub fn into_remains(self) -> Remains {
        drop(self.task);
        self.snapshot.into_remains(0)
    }
}

impl fmt::Debug for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Search(\"{}\")", self.index_name().escape_ascii())
    }
}
