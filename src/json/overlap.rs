//! Whether paths may lead to the same values, in any document. An import asks, because Redis gives such
//! writes another effect. Each answer is false only if that is certain.

use super::path::{Operand, Path, Selector, Step, Test};

impl Path {
    pub fn may_match_twice(&self) -> bool {
        let may_repeat = |Step { selectors, .. }: &Step| {
            (1..selectors.len()).any(|at| !are_apart(&selectors[..at], &selectors[at..=at]))
        };
        self.steps.iter().filter(|step| step.descends).count() > 1
            || self.steps.iter().any(may_repeat)
    }

    /// Whether setting a value at `earlier` may change where this path leads.
    pub fn may_depend_on(&self, earlier: &Path) -> bool {
        // Only a single path adds a member.
        let at_end: AtEnd = if earlier.is_single() { <[Step]>::is_empty } else { |_| false };
        !self.is_root()
            && (reads_root(&self.steps) || may_affect(&earlier.steps, &self.steps, at_end))
    }
}

/// Whether a write matters that goes on by these steps from where the other path ends.
type AtEnd = fn(&[Step]) -> bool;

/// A negative index may stand for any element.
fn are_apart(some: &[Selector], others: &[Selector]) -> bool {
    some.iter().all(|one| {
        others.iter().all(|other| match (one, other) {
            (Selector::Index(one), Selector::Index(other)) => one != other && *one.min(other) >= 0,
            (Selector::Name(_) | Selector::Index(_), Selector::Name(_) | Selector::Index(_)) => {
                one != other
            }
            _ => false,
        })
    })
}

fn may_affect(mut written: &[Step], read: &[Step], at_end: AtEnd) -> bool {
    for step in read {
        let [own, deeper @ ..] = written else { return true };
        if own.descends || step.descends {
            return true;
        } else if are_apart(&own.selectors, &step.selectors) {
            return false;
        }
        let is_affected = |operand: &Operand| match operand {
            Operand::Relative(steps) => may_affect(deeper, steps, |_| true),
            _ => false,
        };
        if has_operand(step, &is_affected) {
            return true;
        }
        written = deeper;
    }
    at_end(written)
}

/// Whether a filter has an operand that begins with `$`.
fn reads_root(steps: &[Step]) -> bool {
    steps.iter().any(|step| {
        has_operand(step, &|operand| match operand {
            Operand::Literal(_) => false,
            Operand::Relative(steps) => reads_root(steps),
            Operand::Absolute { .. } => true,
        })
    })
}

fn has_operand(step: &Step, is_wanted: &dyn Fn(&Operand) -> bool) -> bool {
    step.selectors.iter().any(|it| matches!(it, Selector::Filter(test) if test.has(is_wanted)))
}

impl Test {
    fn has(&self, is_wanted: &dyn Fn(&Operand) -> bool) -> bool {
        match self {
            Test::Any(tests) | Test::All(tests) => tests.iter().any(|test| test.has(is_wanted)),
            Test::Not(test) => test.has(is_wanted),
            Test::Exists(operand) => is_wanted(operand),
            Test::Compare(left, _, right) => is_wanted(left) || is_wanted(right),
        }
    }
}
