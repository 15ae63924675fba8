//! Finds many members or elements of one container in one pass over its text.

use super::pace::{Pace, spend};
use super::path::Selector;
use super::scan::{Kind, Value};
use raftkv_util::sorting;

/// The work of sorting one selector in, and of looking one child up.
const SELECTOR_WORK: usize = 100;
const CHILD_WORK: usize = 30;

/// The place of an element, or the name of a member.
type Label<'a> = (usize, &'a [u8]);

/// For each name and each index, the child that it stands for. Other selectors get `None`.
pub(super) async fn pick<'a>(
    parent: Value<'a>,
    selectors: &[&Selector],
    pace: &dyn Pace,
) -> Vec<Option<Value<'a>>> {
    let is_array = parent.kind() == Kind::Array;
    let is_negative = |it: &&Selector| matches!(it, Selector::Index(..0));
    let needs_length = is_array && selectors.iter().any(is_negative);
    let length = if needs_length { parent.child_count(pace).await as i64 } else { 0 };
    let mut wanted: Vec<(Label<'_>, usize)> = Vec::new();
    for (number, selector) in selectors.iter().enumerate() {
        match selector {
            Selector::Name(name) if !is_array => wanted.push(((0, name), number)),
            Selector::Index(index) if is_array => {
                let place = if *index < 0 { index + length } else { *index };
                wanted.push(((place.max(0) as usize, &[]), number));
            }
            _ => {}
        }
    }
    spend(pace, SELECTOR_WORK * selectors.len()).await;
    sorting::sort_by(&mut wanted, |one, other| one.0.cmp(&other.0));
    let (mut picked, mut missing) = (vec![None; selectors.len()], wanted.len());
    let (mut children, mut place) = (parent.children(), 0);
    while missing > 0
        && let Some(child) = children.next(pace).await
    {
        pace.count_work(CHILD_WORK);
        let label: Label<'_> = if is_array { (place, &[]) } else { (0, child.name().text()) };
        let first = wanted.partition_point(|it| it.0 < label);
        for &(_, number) in wanted[first..].iter().take_while(|it| it.0 == label) {
            // A restored text may have a name twice.
            if picked[number].is_some() {
                break;
            }
            picked[number] = Some(child);
            missing -= 1;
        }
        place += 1;
    }
    picked
}
