//! Unions, intersections and differences of sets and sorted sets. A member of a set has the score 1.

use super::prelude::*;
use super::score_ranges::put_range;
use super::sets::put_members;
use crate::collections::{Finder, Scored, scored};
use crate::redis::WRONG_TYPE;
use crate::rules::{MERGED_SUBTRAHENDS, STREAMED_ALGEBRA};

#[rustfmt::skip]
pub const SET_ROWS: &[Row] = &[
    command("sunion", at_least(1), "readonly @read @set @slow", &[keys_from(0, Read)],
        run!(of_sets, Operation::Union, Output::Members))
        .reads(LEVEL_7)
        .doc("SUNION key [key ...]", "the members of any of the sets"),
    command("sinter", at_least(1), "readonly @read @set @slow", &[keys_from(0, Read)],
        run!(of_sets, Operation::Intersection, Output::Members))
        .reads(LEVEL_7)
        .doc("SINTER key [key ...]", "the members of all of the sets"),
    command("sdiff", at_least(1), "readonly @read @set @slow", &[keys_from(0, Read)],
        run!(of_sets, Operation::Difference, Output::Members))
        .reads(LEVEL_7)
        .doc("SDIFF key [key ...]", "the members of only the first set"),
    command("sintercard", at_least(2), "readonly @read @set @slow", &[counted(0, Read)],
        run!(of_sets, Operation::Intersection, Output::Count))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("SINTERCARD numkeys key [key ...] [LIMIT n]", "the size of the intersection"),
    command("sunionstore", at_least(2), "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], run!(of_sets, Operation::Union, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SUNIONSTORE destination key [key ...]", "store the union"),
    command("sinterstore", at_least(2), "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], run!(of_sets, Operation::Intersection, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SINTERSTORE destination key [key ...]", "store the intersection"),
    command("sdiffstore", at_least(2), "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], run!(of_sets, Operation::Difference, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .doc("SDIFFSTORE destination key [key ...]", "store the difference"),
];

#[rustfmt::skip]
pub const SORTED_SET_ROWS: &[Row] = &[
    command("zunion", at_least(2), "readonly @read @sortedset @slow", &[counted(0, Read)],
        run!(of_sorted_sets, Operation::Union, Output::Members))
        .reads(LEVEL_7)
        .doc("ZUNION numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "the members of any of the sets"),
    command("zinter", at_least(2), "readonly @read @sortedset @slow", &[counted(0, Read)],
        run!(of_sorted_sets, Operation::Intersection, Output::Members))
        .reads(LEVEL_7)
        .doc("ZINTER numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "the members of all of the sets"),
    command("zdiff", at_least(2), "readonly @read @sortedset @slow", &[counted(0, Read)],
        run!(of_sorted_sets, Operation::Difference, Output::Members))
        .reads(LEVEL_7)
        .doc("ZDIFF numkeys key [key ...] [WITHSCORES]", "the members of only the first set"),
    command("zintercard", at_least(2), "readonly @read @sortedset @slow", &[counted(0, Read)],
        run!(of_sorted_sets, Operation::Intersection, Output::Count))
        .reads(LEVEL_7)
        .returns(extent::nothing)
        .doc("ZINTERCARD numkeys key [key ...] [LIMIT n]", "the size of the intersection"),
    command("zunionstore", at_least(3), "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)], run!(of_sorted_sets, Operation::Union, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), Some(Type::SortedSet)))
        .doc("ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX]",
            "store the union"),
    command("zinterstore", at_least(3), "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)],
        run!(of_sorted_sets, Operation::Intersection, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), Some(Type::SortedSet)))
        .doc("ZINTERSTORE destination numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX]",
            "store the intersection"),
    command("zdiffstore", at_least(3), "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)], run!(of_sorted_sets, Operation::Difference, Output::Stored))
        .writes(LEVEL_7, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), Some(Type::SortedSet)))
        .doc("ZDIFFSTORE destination numkeys key [key ...]", "store the difference"),
];

const NEGATIVE_LIMIT: &str = "ERR LIMIT can't be negative";

/// A read of smaller sets builds its result, which gives small results the order of Redis.
const BUILT_SOURCE_BYTES_MAX: usize = 1024 * 1024;
/// A union that is not built looks for each member in all larger sets. With more sets than
/// this, that takes much longer than building.
const SEARCHED_SETS_MAX: usize = 32;
/// The same in an entry, for which all clients wait. Like [`BUILT_SOURCE_BYTES_MAX`], it is part of the
/// log's format from level 10 on.
pub const ENTRY_SEARCHED_SETS_MAX: usize = 8;
/// A difference looks for each member in every other set, unless more than so many of them are so many
/// times smaller than the first.
const SMALL_SETS_MAX: usize = 8;
/// A [`Finder`] takes up to 6 KiB, which no limit counts, and a command may name very many sets.
const FINDERS_MAX: usize = 8;

#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Output {
    Members,
    Stored,
    Count,
}

#[derive(Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn of(self, so_far: f64, next: f64) -> f64 {
        match self {
            Aggregate::Sum => or_zero(so_far + next),
            Aggregate::Min if next < so_far => next,
            Aggregate::Max if next > so_far => next,
            Aggregate::Min | Aggregate::Max => so_far,
        }
    }
}

/// In Redis, infinity times zero is zero, and so is the sum of both infinities.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

struct Operand {
    set: Collection,
    weight: f64,
}

impl Operand {
    /// Large sets of both types have them in the order of their hashes, which suits a [`Finder`].
    fn members(&self) -> impl Iterator<Item = Scored<'_>> {
        let (set, len) = (&self.set, self.set.cardinality());
        let (sorted, plain) = if set.key_type() == Type::Set { (0, len) } else { (len, 0) };
        let plain = set.fields(0..plain).map(|(member, _)| (member, 1.0));
        set.iter(sorted..2 * sorted).map(scored).chain(plain)
    }
}

/// The operands in which a command looks for the members of another one.
struct Searched<'a> {
    operands: &'a [Operand],
    /// For the first operands.
    finders: Vec<Finder<'a>>,
}

impl<'a> Searched<'a> {
    fn new(operands: &'a [Operand]) -> Self {
        let finders = operands.iter().take(FINDERS_MAX).map(|it| Finder::new(&it.set)).collect();
        Searched { operands, finders }
    }

    fn score(&mut self, place: usize, member: &[u8]) -> Option<f64> {
        match self.finders.get_mut(place) {
            Some(finder) => finder.score(member),
            None => self.operands[place].set.operand_score(member),
        }
    }
}

struct Plan<'a> {
    operation: Operation,
    operands: Vec<Operand>,
    aggregate: Aggregate,
    /// `None`: the members are only counted.
    result: Option<Built<'a>>,
    /// Counting stops here, unless it is 0.
    limit: usize,
}

impl<'a> Plan<'a> {
    fn new(operation: Operation, operands: Vec<Operand>, output: Output, empty: Built<'a>) -> Self {
        let result = (output != Output::Count).then_some(empty);
        Plan { operation, operands, aggregate: Aggregate::Sum, result, limit: 0 }
    }

    /// Fills the result, but does not order it by score yet. Returns how many members it has, unless it
    /// is a union.
    async fn execute(&mut self, cx: &Context) -> usize {
        let Plan { operation, operands, aggregate, result, limit } = self;
        // The smallest set comes first. That is less work, and the order of Redis's additions.
        if *operation != Operation::Difference {
            operands.sort_by_cached_key(|operand| operand.set.cardinality());
        }
        let walked = if *operation == Operation::Union { operands.len() } else { 1 };
        let (walked, others) = operands.split_at(walked.min(operands.len()));
        let (mut searched, mut count) = (Searched::new(others), 0);
        for operand in walked {
            'members: for (member, score) in operand.members() {
                let mut score = or_zero(score * operand.weight);
                cx.search(2 * member.len()).await;
                // Its key for a search, its element, and the first key of a leaf.
                cx.expect_copies(3, member.len()).await;
                for (place, other) in others.iter().enumerate() {
                    cx.search(member.len()).await;
                    match (searched.score(place, &member), *operation == Operation::Intersection) {
                        (Some(next), true) => score = aggregate.of(score, next * other.weight),
                        (None, false) => {}
                        _ => continue 'members,
                    }
                }
                count += 1;
                match result {
                    None if count == *limit => return count,
                    None => {}
                    Some(set) if set.key_type() == Type::Set => {
                        set.set_field(&member, &[]).then(|| cx.build_member(member.len()));
                    }
                    Some(set) => {
                        let place = set.find_member(&member);
                        place.score.is_none().then(|| cx.build_scored(member.len()));
                        let score = place.score.map_or(score, |old| aggregate.of(old, score));
                        set.put_by_member(place, score);
                    }
                }
            }
        }
        count
    }

    async fn reply(
        mut self,
        cx: &Context,
        (destination, name): (Option<&[u8]>, &'static str),
        with_scores: bool,
    ) -> Replied {
        let count = self.execute(cx).await;
        let Some(mut result) = self.result else { return cx.count(count) };
        if result.key_type() == Type::SortedSet {
            let mut unordered = cx.begin_collection(Layout::SortedSet);
            *unordered = result.clone();
            for (member, score) in unordered.iter(0..unordered.len()).map(scored) {
                cx.expect_copies(2, member.len()).await;
                result.put_by_score(&member, score);
                cx.search_again().await;
            }
        }
        if let Some(destination) = destination {
            return cx.store(destination, result.clone(), name).await;
        }
        match result.key_type() {
            Type::Set => put_members(cx, &result).await,
            _ => put_range(cx, (&result, 0..result.cardinality()), false, with_scores).await,
        }
    }
}

async fn operands(
    cx: &Context,
    operation: Operation,
    keys: &[&[u8]],
    types: &[Type],
) -> Result<Vec<Operand>, String> {
    let mut operands = Vec::with_capacity(keys.len());
    for key in keys {
        let set = match cx.look(key).await.map(|stored| stored.data) {
            None => Collection::new(Layout::SmallSet),
            Some(Data::Collection(set)) if types.contains(&set.key_type()) => set,
            Some(_) => return Err(WRONG_TYPE.to_owned()),
        };
        cx.keep_operand(operands.len(), set.loaded_bytes());
        operands.push(Operand { set, weight: 1.0 });
    }
    // The work of an entry is a part of the log's format.
    if operation == Operation::Difference && (cx.is_read || cx.agreed_level >= MERGED_SUBTRAHENDS) {
        merge_small_sets(cx, &mut operands).await;
    }
    Ok(operands)
}

/// Replaces many small sets of a difference by one, which has what they take from the first.
async fn merge_small_sets(cx: &Context, operands: &mut Vec<Operand>) {
    let small = operands[0].set.cardinality() / SMALL_SETS_MAX;
    let is_small = |operand: &Operand| operand.set.cardinality() < small;
    if operands.iter().filter(|it| is_small(it)).count() <= SMALL_SETS_MAX {
        return;
    }
    let mut merged = cx.begin_collection(Layout::SmallSet);
    for operand in operands.iter().filter(|it| is_small(it)) {
        for (member, _) in operand.members() {
            cx.search(2 * member.len()).await;
            if operands[0].set.operand_score(&member).is_some() {
                cx.expect_copies(3, member.len()).await;
                merged.set_field(&member, &[]).then(|| cx.build_member(member.len()));
            }
        }
    }
    operands.retain(|it| !is_small(it));
    operands.push(Operand { set: merged.clone(), weight: 1.0 });
}

/// Whether [`put_unbuilt`] should reply. What an entry builds is a part of the log's format.
fn needs_no_result(cx: &Context, operation: Operation, operands: &[Operand]) -> bool {
    let bytes: usize = operands.iter().map(|operand| operand.set.loaded_bytes()).sum();
    let sets = operands.iter().filter(|operand| !operand.set.is_empty()).count();
    let sets_max = if cx.is_read { SEARCHED_SETS_MAX } else { ENTRY_SEARCHED_SETS_MAX };
    let is_quick = operation != Operation::Union || sets <= sets_max;
    (cx.is_read || cx.agreed_level >= STREAMED_ALGEBRA)
        && is_quick
        && bytes > BUILT_SOURCE_BYTES_MAX
}

/// Replies with each member as soon as it is found, so the reply can be sent in pieces.
async fn put_unbuilt(cx: &Context, operation: Operation, mut operands: Vec<Operand>) -> Replied {
    if operation != Operation::Difference {
        operands.sort_by_cached_key(|operand| operand.set.cardinality());
    }
    let walked = if operation == Operation::Union { operands.len() } else { 1 };
    let (mark, mut count) = (cx.mark(), 0);
    for (place, operand) in operands.iter().enumerate().take(walked) {
        let mut searched = Searched::new(&operands[place + 1..]);
        'members: for (member, _) in operand.members() {
            cx.step(member.len()).await;
            // In a union, a member counts for the largest set that has it.
            for other in 0..searched.operands.len() {
                cx.search(member.len()).await;
                if searched.score(other, &member).is_some()
                    != (operation == Operation::Intersection)
                {
                    continue 'members;
                }
            }
            count += 1;
            cx.element(&member).await;
        }
    }
    cx.insert_at(mark, &|| cx.set_of(count))
}

pub async fn of_sets(
    cx: &Context,
    mut args: Args<'_>,
    operation: Operation,
    output: Output,
) -> Done {
    let destination = if output == Output::Stored { args.optional() } else { None };
    let keys = match output {
        Output::Count => {
            let count = integer_at_least(args.value()?, 1, "ERR numkeys should be greater than 0")?;
            args.several(count).ok_or("ERR Number of keys can't be greater than number of args")?
        }
        Output::Members | Output::Stored => args.rest(),
    };
    let mut limit = 0;
    while args.accept("limit") {
        limit = integer_at_least(args.value()?, 0, NEGATIVE_LIMIT)?;
    }
    args.end()?;
    let operands = operands(cx, operation, keys, &[Type::Set]).await?;
    if output == Output::Members && needs_no_result(cx, operation, &operands) {
        return Ok(put_unbuilt(cx, operation, operands).await);
    }
    let empty = cx.begin_collection(Layout::SmallSet);
    let plan = Plan { limit, ..Plan::new(operation, operands, output, empty) };
    Ok(plan.reply(cx, (destination, args.name), false).await)
}

pub async fn of_sorted_sets(
    cx: &Context,
    mut args: Args<'_>,
    operation: Operation,
    output: Output,
) -> Done {
    let destination = if output == Output::Stored { args.optional() } else { None };
    let count = match args.integer()? {
        ..1 => {
            return Err(format!("ERR at least 1 input key is needed for '{}' command", args.name));
        }
        count => count as usize,
    };
    let keys = args.several(count).ok_or_else(syntax_error)?;
    let operands = operands(cx, operation, keys, &[Type::Set, Type::SortedSet]).await?;
    let mut plan = Plan::new(operation, operands, output, cx.begin_collection(Layout::SortedSet));
    let (has_scores, mut with_scores) =
        (operation != Operation::Difference && output != Output::Count, false);
    while let Some(option) = args.option() {
        match &*option {
            b"weights" if has_scores => {
                let weights = args.several(count).ok_or_else(syntax_error)?;
                for (operand, weight) in plan.operands.iter_mut().zip(weights) {
                    operand.weight =
                        parse_double(weight).ok_or("ERR weight value is not a float")?;
                }
            }
            b"aggregate" if has_scores => {
                plan.aggregate = match &*Keyword::new(args.value()?) {
                    b"sum" => Aggregate::Sum,
                    b"min" => Aggregate::Min,
                    b"max" => Aggregate::Max,
                    _ => return Err(syntax_error()),
                }
            }
            b"withscores" if output == Output::Members => with_scores = true,
            b"limit" if output == Output::Count => {
                plan.limit = integer_at_least(args.value()?, 0, NEGATIVE_LIMIT)?;
            }
            _ => return Err(syntax_error()),
        }
    }
    Ok(plan.reply(cx, (destination, args.name), with_scores).await)
}
