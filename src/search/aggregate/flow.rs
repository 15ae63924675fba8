//! Leads the hits through the stages of a pipeline.

use super::hits::Hits;
use super::reply::Rows;
use super::row::Row;
use super::sorting::Sorter;
use super::steps::{Pipeline, Sink, Step};
use super::table::Table;
use crate::meter::Meter;

enum Fate {
    Passed,
    /// It no longer counts towards the total.
    Filtered,
    Skipped,
}

/// `arrived` counts the rows that have reached the limit. A stage has at most one.
async fn pass(
    steps: &[Step],
    hits: &Hits<'_>,
    row: &mut Row<'_>,
    arrived: &mut usize,
) -> Result<Fate, String> {
    for step in steps {
        match step {
            Step::Load(loads) => hits.load(loads, row).await?,
            Step::Apply(expression, _) | Step::Filter(expression) => {
                let value = expression.evaluate(row).await?;
                match step {
                    Step::Apply(_, column) => row.values[*column] = value,
                    _ if value.is_true() => {}
                    _ => return Ok(Fate::Filtered),
                }
            }
            Step::Limit(range) => {
                *arrived += 1;
                if !range.contains(&(*arrived - 1)) {
                    return Ok(Fate::Skipped);
                }
            }
        }
    }
    Ok(Fate::Passed)
}

/// Fills `rows`, unless they have more than `bytes_max`.
pub(super) async fn run(
    pipeline: &Pipeline,
    hits: &Hits<'_>,
    rows: &mut Rows,
    bytes_max: usize,
    seed: u64,
    meter: &Meter,
) -> Result<(), String> {
    let (mut row, mut rng) = (Row::new(pipeline.width, meter), fastrand::Rng::with_seed(seed));
    // `None` stands for the hits.
    let mut input: Option<Table> = None;
    rows.total = hits.total;
    for stage in &pipeline.stages {
        let (mut sorter, mut members, mut arrived) = (Sorter::default(), Table::default(), 0);
        let count = input.as_ref().map_or(hits.reversed.len(), Table::len);
        for at in 0..count {
            match &input {
                Some(table) => row.restore(table.payload(at)),
                None => row.begin(count - 1 - at, &[]),
            }
            meter.spend(0).await;
            match (pass(&stage.steps, hits, &mut row, &mut arrived).await?, &stage.sink) {
                (Fate::Filtered, _) => rows.total -= 1,
                (Fate::Skipped, _) => {}
                (Fate::Passed, Sink::Sort(sorting)) => {
                    sorter.offer(sorting, &mut row)?;
                    if sorter.has_surplus(sorting) {
                        sorter.settle(sorting, meter).await;
                    }
                }
                (Fate::Passed, Sink::Group(grouping)) => {
                    grouping.offer(&mut row, &mut members).await?
                }
                (Fate::Passed, Sink::Reply) => {
                    rows.add(pipeline, hits, &mut row).await?;
                    rows.check_size(bytes_max)?;
                }
            }
        }
        input.take().unwrap_or_default().clear(meter);
        match &stage.sink {
            Sink::Sort(sorting) => {
                sorter.settle(sorting, meter).await;
                input = Some(sorter.table);
            }
            Sink::Group(grouping) => {
                rows.total =
                    input.insert(grouping.reduce(members, &mut row, &mut rng).await?).len();
            }
            Sink::Reply => {}
        }
    }
    Ok(())
}
