//! Finds the values that a path matches.
//!
//! Each step turns a list of values into the next. `..` visits a value before those within it, as Redis
//! does. A short path can match the same values again and again, so the work is limited in proportion to
//! the document.

use super::pace::{Pace, VALUE_WORK, spend};
use super::path::{Comparison, Operand, Path, Selector, Step, Test};
use super::pick::pick;
use super::scan::{Children, Kind, VALUE_BYTES, Value};
use raftkv_util::sorting;
use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

/// The most work of a path: so much for each byte of the document, and so much more. `..` passes a byte
/// once for each level above it.
const WORK_PER_BYTE_MAX: usize = 1024;
const BASE_WORK_MAX: usize = 4_000_000;
/// A step may match one value for each byte of the document, and so many more.
const BASE_MATCHES_MAX: usize = 16 * 1024;
const TEST_WORK: usize = 100;
/// The work of one comparison among several, besides that for the bytes of strings and containers.
const PAIR_WORK: usize = 40;

/// What a path means. The entries of level 12 keep their results, and their work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathRules {
    /// An operand with several matches has no value. A filter tests a value without parts itself. Only
    /// numbers and strings have an order, but `<=` holds for any equal values. An index before the first
    /// element matches nothing. Each name or index of a step passes its container anew.
    Level12,
    /// Those of Redis 8.8.
    Current,
}

/// The path passes the same values too often. Shown as the error for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooCostly;

impl fmt::Display for TooCostly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ERR the path passes the same values too often; nothing was done, simplify it")
    }
}

/// Where a path of single names and indexes leads.
#[derive(Debug, Clone, Copy)]
pub enum Location<'a> {
    Found(Value<'a>),
    /// Only its last step matches nothing, in this object.
    Parent(Value<'a>),
    Nowhere,
}

impl Path {
    /// The values that it matches in a compact text.
    pub async fn select<'a>(
        &self,
        document: &'a [u8],
        rules: PathRules,
        pace: &dyn Pace,
    ) -> Result<Vec<Value<'a>>, TooCostly> {
        self.select_within(document, rules, usize::MAX, pace).await
    }

    /// Like [`Path::select`], but it also gives up after about this much work.
    pub async fn select_within<'a>(
        &self,
        document: &'a [u8],
        rules: PathRules,
        work_max: usize,
        pace: &dyn Pace,
    ) -> Result<Vec<Value<'a>>, TooCostly> {
        let own_max =
            document.len().saturating_mul(WORK_PER_BYTE_MAX).saturating_add(BASE_WORK_MAX);
        let search = Search::new(document, rules, work_max.min(own_max), pace);
        search.follow(&self.steps, search.root).await
    }

    /// Follows paths that are all single ([`Path::is_single`]) level by level, and passes each container
    /// once for all of them.
    pub async fn locate_all<'a>(
        paths: &[Path],
        document: &'a [u8],
        work_max: usize,
        pace: &dyn Pace,
    ) -> Result<Vec<Location<'a>>, TooCostly> {
        let search = Search::new(document, PathRules::Current, work_max, pace);
        let mut locations = vec![Location::Found(search.root); paths.len()];
        let mut open: Vec<_> = (0..paths.len()).map(|number| (search.root, number)).collect();
        for level in 0.. {
            open.retain(|(_, number)| level < paths[*number].steps.len());
            if open.is_empty() {
                break;
            }
            sorting::sort_by_key(&mut open, |it| it.0.start);
            let (mut rest, mut deeper) = (&open[..], Vec::new());
            while let [(parent, _), ..] = *rest {
                let (group, later) =
                    rest.split_at(rest.partition_point(|it| it.0.start == parent.start));
                rest = later;
                search.step(VALUE_WORK).await?;
                let selectors: Vec<_> =
                    group.iter().map(|it| &paths[it.1].steps[level].selectors[0]).collect();
                let children = pick(parent, &selectors, &search).await;
                for (&(_, number), child) in group.iter().zip(children) {
                    let is_last = level + 1 == paths[number].steps.len();
                    locations[number] = match child {
                        Some(child) => Location::Found(child),
                        None if is_last && parent.kind() == Kind::Object => {
                            Location::Parent(parent)
                        }
                        None => Location::Nowhere,
                    };
                    deeper.extend(child.map(|child| (child, number)));
                }
            }
            open = deeper;
        }
        Ok(locations)
    }
}

struct Search<'a, 'p> {
    root: Value<'a>,
    rules: PathRules,
    pace: &'p dyn Pace,
    work: Cell<usize>,
    work_max: usize,
    /// The length of the longest list so far, whose memory `pace` has been told.
    counted_values: Cell<usize>,
    /// What the operands that begin with `$` have given, by their positions.
    absolutes: RefCell<BTreeMap<usize, Rc<[Value<'a>]>>>,
}

impl Pace for Search<'_, '_> {
    fn count_work(&self, work: usize) {
        self.work.set(self.work.get().saturating_add(work));
        self.pace.count_work(work);
    }

    fn count_memory(&self, bytes: usize) {
        self.pace.count_memory(bytes);
    }

    fn must_pause(&self) -> bool {
        self.pace.must_pause()
    }
}

impl<'a, 'p> Search<'a, 'p> {
    fn new(document: &'a [u8], rules: PathRules, work_max: usize, pace: &'p dyn Pace) -> Self {
        let (root, (work, counted_values, absolutes)) = (Value::root(document), Default::default());
        Search { root, rules, pace, work, work_max, counted_values, absolutes }
    }

    async fn step(&self, work: usize) -> Result<(), TooCostly> {
        spend(self, work).await;
        if self.work.get() > self.work_max { Err(TooCostly) } else { Ok(()) }
    }

    fn keep(&self, value: Value<'a>, found: &mut Vec<Value<'a>>) -> Result<(), TooCostly> {
        found.push(value);
        if found.len() > self.counted_values.get() {
            self.counted_values.set(found.len());
            self.count_memory(VALUE_BYTES);
        }
        if found.len() > self.root.end + BASE_MATCHES_MAX { Err(TooCostly) } else { Ok(()) }
    }

    async fn follow(&self, steps: &[Step], from: Value<'a>) -> Result<Vec<Value<'a>>, TooCostly> {
        let mut values = vec![from];
        for step in steps {
            let mut found = Vec::new();
            for value in values {
                if step.descends {
                    self.descend(&step.selectors, value, &mut found).await?;
                } else {
                    self.apply(&step.selectors, value, &mut found).await?;
                }
            }
            values = found;
            if values.is_empty() {
                break;
            }
        }
        Ok(values)
    }

    async fn descend(
        &self,
        selectors: &[Selector],
        from: Value<'a>,
        found: &mut Vec<Value<'a>>,
    ) -> Result<(), TooCostly> {
        let (mut open, mut next) = (Vec::<Children<'a>>::new(), Some(from));
        loop {
            if let Some(container) = next.filter(|it| it.is_container()) {
                self.apply(selectors, container, found).await?;
                open.push(container.children());
            }
            let Some(children) = open.last_mut() else { return self.step(VALUE_WORK).await };
            next = children.next(self).await;
            if next.is_none() {
                open.pop();
            }
        }
    }

    async fn apply(
        &self,
        selectors: &[Selector],
        value: Value<'a>,
        found: &mut Vec<Value<'a>>,
    ) -> Result<(), TooCostly> {
        let mut picked = Vec::new();
        if selectors.len() > 1 && self.rules == PathRules::Current && value.is_container() {
            let selectors: Vec<_> = selectors.iter().collect();
            picked = Box::pin(pick(value, &selectors, self)).await;
        }
        for (number, selector) in selectors.iter().enumerate() {
            self.step(VALUE_WORK).await?;
            let (mut children, mut single) = (value.children(), None);
            match selector {
                Selector::Name(_) | Selector::Index(_) if !picked.is_empty() => {
                    single = picked[number]
                }
                Selector::Name(name) => single = value.member(name, self).await,
                Selector::Index(_) | Selector::Slice { .. } if value.kind() != Kind::Array => {}
                Selector::Index(index) => {
                    // As in Redis, an index before the first element stands for that element.
                    let place = self.place(*index, value).await;
                    if place >= 0 || self.rules == PathRules::Current {
                        single = value.child(place.max(0) as usize, self).await;
                    }
                }
                Selector::Slice { start, end, stride } => {
                    let start = self.place(*start, value).await.max(0);
                    for index in 0..self.place(*end, value).await {
                        let Some(child) = children.next(self).await else { break };
                        if index >= start && ((index - start) as usize).is_multiple_of(*stride) {
                            self.keep(child, found)?;
                        }
                    }
                }
                Selector::All => {
                    while let Some(child) = children.next(self).await {
                        self.keep(child, found)?;
                    }
                }
                Selector::Filter(test)
                    if self.rules == PathRules::Level12 && !value.is_container() =>
                {
                    single = Box::pin(self.holds(test, value)).await?.then_some(value);
                }
                Selector::Filter(test) => {
                    while let Some(child) = children.next(self).await {
                        if Box::pin(self.holds(test, child)).await? {
                            self.keep(child, found)?;
                        }
                    }
                }
            }
            if let Some(single) = single {
                self.keep(single, found)?;
            }
        }
        Ok(())
    }

    /// An index as counted from the start.
    async fn place(&self, index: i64, array: Value<'a>) -> i64 {
        if index < 0 { index + array.child_count(self).await as i64 } else { index }
    }

    async fn holds(&self, test: &Test, value: Value<'a>) -> Result<bool, TooCostly> {
        self.step(TEST_WORK).await?;
        match test {
            Test::Any(tests) | Test::All(tests) => {
                let decisive = matches!(test, Test::Any(_));
                for test in tests {
                    if Box::pin(self.holds(test, value)).await? == decisive {
                        return Ok(decisive);
                    }
                }
                Ok(!decisive)
            }
            Test::Not(test) => Ok(!Box::pin(self.holds(test, value)).await?),
            Test::Exists(Operand::Relative(steps)) => {
                Ok(!self.follow(steps, value).await?.is_empty())
            }
            Test::Exists(operand) => Ok(!self.evaluate(operand, value).await?.is_empty()),
            Test::Compare(left, comparison, right) => {
                let left = self.evaluate(left, value).await?;
                let right = self.evaluate(right, value).await?;
                let is_met = self.any_pair_meets(&left, *comparison, &right).await?;
                Ok(is_met != (*comparison == Comparison::Unequal))
            }
        }
    }

    /// The values of an operand.
    async fn evaluate<'v>(
        &self,
        operand: &'v Operand,
        value: Value<'a>,
    ) -> Result<Rc<[Value<'v>]>, TooCostly>
    where
        'a: 'v,
    {
        let counted = |values: Vec<Value<'a>>| -> Rc<[Value<'a>]> {
            let is_void = self.rules == PathRules::Level12 && values.len() > 1;
            if is_void { Rc::from([]) } else { values.into() }
        };
        match operand {
            Operand::Literal(text) => Ok(Rc::from([Value::root(text)])),
            Operand::Relative(steps) => Ok(counted(self.follow(steps, value).await?)),
            Operand::Absolute { position, steps } => {
                if let Some(known) = self.absolutes.borrow().get(position) {
                    return Ok(Rc::clone(known));
                }
                let found = counted(self.follow(steps, self.root).await?);
                if found.len() > 1 {
                    self.count_memory(found.len() * VALUE_BYTES);
                }
                self.absolutes.borrow_mut().insert(*position, Rc::clone(&found));
                Ok(found)
            }
        }
    }

    /// Whether any value on the left and any on the right meet the comparison. For `!=`, it looks for an
    /// equal pair, because that test holds only if there is none.
    async fn any_pair_meets(
        &self,
        lefts: &[Value<'_>],
        comparison: Comparison,
        rights: &[Value<'_>],
    ) -> Result<bool, TooCostly> {
        let is_wanted = match comparison {
            Comparison::Equal | Comparison::Unequal => Ordering::is_eq,
            Comparison::Less => Ordering::is_lt,
            Comparison::AtMost => Ordering::is_le,
            Comparison::Greater => Ordering::is_gt,
            Comparison::AtLeast => Ordering::is_ge,
        };
        for left in lefts {
            for right in rights {
                if lefts.len() > 1 || rights.len() > 1 {
                    self.step(PAIR_WORK).await?;
                }
                if self.compare(*left, comparison, *right).await.is_some_and(is_wanted) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Values of different kinds cannot be compared. Arrays and objects can be equal, but have no order.
    async fn compare(
        &self,
        left: Value<'_>,
        comparison: Comparison,
        right: Value<'_>,
    ) -> Option<Ordering> {
        let is_current = self.rules == PathRules::Current;
        let needs_order = !matches!(comparison, Comparison::Equal | Comparison::Unequal);
        match (left.kind(), right.kind()) {
            (Kind::Number, Kind::Number) => left.number()?.compare(right.number()?),
            (Kind::String, Kind::String) => Some(left.compare_strings(right, self).await),
            (Kind::Boolean, Kind::Boolean) if is_current => {
                Some(left.boolean().cmp(&right.boolean()))
            }
            (Kind::Array | Kind::Object, _) if is_current && needs_order => None,
            _ => left.is_same(right, self).await.then_some(Ordering::Equal),
        }
    }
}
