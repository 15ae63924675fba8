//! `FT.AGGREGATE` and `FT.HYBRID`: the hits of a search become rows, which pass through a pipeline.
//!
//! 1. `clauses.rs` parses the words, and `steps.rs` turns them into stages. Each stage ends in a
//!    sorting, a grouping or the reply.
//! 2. `hits.rs` asks the engine. `hybrid.rs` fuses two lists of hits.
//! 3. `flow.rs` leads one row at a time through a stage. Between stages, rows wait in a `table.rs`.
//!
//! All of it runs in the task of a search. So it sees the keys of one moment, pauses, and counts its
//! memory. A cursor gets the finished [`Rows`], and keeps neither keys nor the index.

mod clauses;
mod expression;
mod flow;
mod grouping;
mod hits;
mod hybrid;
mod reducers;
mod reply;
mod row;
mod sorting;
mod steps;
mod table;
mod value;

pub use reply::{Rows, set_execution_time};

use super::arguments::{Arguments, unsupported};
use super::definition::KeyType;
use super::index::{Schema, Snapshot};
use super::meter::Meter;
use super::options::{Plan, Property, Returned, Sorting, check_size};
use super::run::Output;
use clauses::Clauses;
use hits::{Hits, Source};
use hybrid::Fusion;
use raftkv_util::resp::Version;
use reply::Form;
use steps::Pipeline;

const SCORE_NAME: &[u8] = b"__score";

/// The options of `WITHCURSOR`. 0 stands for the default.
#[derive(Clone, Copy, Default)]
pub struct CursorOptions {
    pub count: usize,
    pub idle_ms: usize,
}

pub(super) struct Aggregation {
    plan: Plan,
    fusion: Option<Box<Fusion>>,
    pipeline: Pipeline,
    cursor: Option<CursorOptions>,
}

/// No hit has a value for [`Property::KeyName`], so that gives the order of their last change.
fn order_by(plan: &mut Plan, property: Property) {
    plan.sorting =
        Some(Sorting { by: Returned { name: Vec::new(), property }, is_descending: false });
}

impl CursorOptions {
    fn parse(args: &mut Arguments) -> Result<Self, String> {
        let mut options = CursorOptions::default();
        loop {
            if args.take("COUNT") {
                options.count = args.count("COUNT")?;
            } else if args.take("MAXIDLE") {
                options.idle_ms = args.count("MAXIDLE")?;
            } else {
                return Ok(options);
            }
        }
    }
}

impl Aggregation {
    /// From the words after the index's name.
    pub fn parse(schema: &Schema, words: &[&[u8]], is_hybrid: bool) -> Result<Self, String> {
        if is_hybrid {
            return check_size(words).and_then(|()| hybrid::parse(schema, words));
        }
        let (mut clauses, mut cursor, mut adds_scores) = (Clauses::default(), None, false);
        let mut plan = Plan::parse_for("FT.AGGREGATE", schema, words, &mut |option, args| {
            match option {
                "ADDSCORES" => adds_scores = true,
                "WITHCURSOR" => cursor = Some(CursorOptions::parse(args)?),
                "RETURN" | "NOCONTENT" | "WITHSCORES" | "HIGHLIGHT" | "GEOFILTER" => {
                    return Err(unsupported(&format!("{option} in FT.AGGREGATE")));
                }
                _ => return clauses.parse(option, args),
            }
            Ok(true)
        })?;
        let mut pipeline = Pipeline::default();
        pipeline.returns_arrays =
            plan.returns_arrays && schema.definition.key_type == KeyType::Json;
        for (number, distance) in plan.query.distances.iter().enumerate() {
            if let Some(name) = &distance.name {
                pipeline.add_column(name, Some(Source::Distance(number)))?;
            }
        }
        if adds_scores {
            pipeline.add_column(SCORE_NAME, Some(Source::Score))?;
        }
        clauses.list.iter().try_for_each(|clause| pipeline.add(schema, clause))?;
        pipeline.finish(schema);
        (plan.count, plan.with_scores) =
            (pipeline.hits_needed().min(i64::MAX as usize), adds_scores);
        let order =
            plan.query.nearest.map_or(Property::KeyName, |it| Property::Distance(it.distance));
        order_by(&mut plan, order);
        Ok(Aggregation { plan, fusion: None, pipeline, cursor })
    }

    /// `seed` chooses random samples.
    pub async fn run(
        &self,
        snapshot: &Snapshot,
        version: Version,
        reply_bytes_max: usize,
        seed: u64,
        meter: &Meter,
    ) -> Result<Output, String> {
        let mut hits = Hits::find(&self.plan, snapshot, meter).await?;
        if let Some(fusion) = &self.fusion {
            hits = fusion.fuse(hits, snapshot, meter).await?;
        }
        let (is_hybrid, key_type) = (self.fusion.is_some(), snapshot.schema.definition.key_type);
        let mut rows = Rows::new(Form { version, is_hybrid, key_type });
        let bytes_max = if self.cursor.is_some() { usize::MAX } else { reply_bytes_max };
        flow::run(&self.pipeline, &hits, &mut rows, bytes_max, seed, meter).await?;
        match self.cursor {
            Some(options) => Ok(Output::Cursor(rows, options)),
            None => Ok(Output::Reply(rows.reply(meter).await)),
        }
    }
}
