//! The options of `SET` and `MSETEX`. Logged commands are parsed by this too, so what it accepts is part
//! of the log's format.

use super::args::{Args, syntax_error};
use super::commands::TimeForm;

/// How an argument is compared with the value of a key.
#[derive(Clone, Copy, PartialEq)]
pub struct Comparison {
    pub is_of_digest: bool,
    pub wants_equal: bool,
}

impl Comparison {
    pub const EQUAL: Comparison = Comparison { is_of_digest: false, wants_equal: true };

    pub fn of_option(option: &[u8]) -> Option<Comparison> {
        let (is_of_digest, wants_equal) = match option {
            b"ifeq" => (false, true),
            b"ifne" => (false, false),
            b"ifdeq" => (true, true),
            b"ifdne" => (true, false),
            _ => return None,
        };
        Some(Comparison { is_of_digest, wants_equal })
    }
}

#[derive(Default)]
pub struct SetOptions<'a> {
    /// `NX` or `XX`: whether the keys must exist.
    pub must_exist: Option<bool>,
    pub comparison: Option<(Comparison, &'a [u8])>,
    pub wants_old: bool,
    pub lifetime: Option<Lifetime<'a>>,
}

/// As in Redis, the numbers are only read when all options are known.
#[derive(Clone, Copy)]
pub enum Lifetime<'a> {
    Keep,
    Time(TimeForm, &'a [u8]),
    Lease(&'a [u8]),
}

impl<'a> SetOptions<'a> {
    /// Two conditions or two lifetimes contradict each other. All options but `IFEQ` and `LEASE` may be
    /// repeated, and then their last value counts.
    pub fn parse(args: &mut Args<'a>) -> Result<Self, String> {
        let mut options = SetOptions::default();
        while let Some(option) = args.option() {
            let SetOptions { must_exist, comparison, wants_old, lifetime } = &mut options;
            match (&*option, TimeForm::of_keyword(&option), *lifetime) {
                (_, Some(form), None) => *lifetime = Some(Lifetime::Time(form, args.value()?)),
                (_, Some(form), Some(Lifetime::Time(old, _))) if old == form => {
                    *lifetime = Some(Lifetime::Time(form, args.value()?));
                }
                (b"nx", ..) if comparison.is_none() && *must_exist != Some(true) => {
                    *must_exist = Some(false)
                }
                (b"xx", ..) if comparison.is_none() && *must_exist != Some(false) => {
                    *must_exist = Some(true)
                }
                (b"get", ..) => *wants_old = true,
                (b"keepttl", _, None | Some(Lifetime::Keep)) => *lifetime = Some(Lifetime::Keep),
                (b"lease", _, None) => *lifetime = Some(Lifetime::Lease(args.value()?)),
                _ => {
                    let new = Comparison::of_option(&option).ok_or_else(syntax_error)?;
                    let contradicts = |(old, _)| old != new || old == Comparison::EQUAL;
                    if must_exist.is_some() || comparison.is_some_and(contradicts) {
                        return Err(syntax_error());
                    }
                    *comparison = Some((new, args.value()?));
                }
            }
        }
        Ok(options)
    }
}
