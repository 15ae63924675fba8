//! The row of a command that the state machine executes: its signature, its function, and all that a
//! node must know about its effects before it runs.
//!
//! Nothing outside a row matches on the name of a command. A row cannot be finished without its feature
//! level, and that of a write cannot be finished without its [`Growth`], [`Undo`] and [`NewExpiry`].
//! Rows are built at compile time, so one whose flags contradict these does not compile.

use super::Invocation;
use super::args::Args;
use super::context::{Context, Done};
use super::extent::Extent;
use super::for_each::ForEach;
use super::key_specs::KeySpec;
use super::plain::PlainFunction;
use super::signature::{Arity, Flag, Nesting, Signature};
use super::waiting::{Supplied, Wait};
use crate::{COLLECTIONS_LEVEL, FeatureLevel, NEWEST_LEVEL};
use std::fmt;
use std::pin::Pin;

/// What executes a command.
#[derive(Clone, Copy)]
pub(super) enum Body {
    /// Its work is always short ([`plain!`]).
    Plain(PlainFunction),
    /// It may pause ([`run!`]).
    Long(Function),
    /// The future gets many arguments, and what the plain function has found to be long.
    PlainOrLong(PlainFunction, Function),
    ForEach(&'static ForEach),
}

impl Body {
    /// For `plain!(..).or(run!(..))`.
    pub const fn or(self, long: Body) -> Body {
        let (Body::Plain(plain), Body::Long(long)) = (self, long) else {
            panic!("a plain function comes first, and a future second")
        };
        Body::PlainOrLong(plain, long)
    }
}

pub(super) type Function = for<'a> fn(&'a Context, Args<'a>) -> Running<'a>;
pub(super) type Running<'a> = Pin<Box<dyn Future<Output = Done> + 'a>>;

/// A question about the arguments after the name. They may be invalid.
type Predicate = fn(&[&[u8]]) -> bool;

/// Gets the arguments after the name. `None`: with these, the command does not wait.
type WaitParser = for<'a, 'b> fn(&'b [&'a [u8]]) -> Option<Wait<'a>>;

/// Gets the arguments after the name, which may be invalid.
type Supplier = for<'a, 'b> fn(&'b [&'a [u8]]) -> Option<Supplied<'a>>;

/// The [`Body`] that calls an `async fn` with the context, the arguments, and these further values.
/// A closure would be compiled again, with its command, in each codegen unit that names the row.
macro_rules! run {
    ($function:path $(, $more:expr)*) => {{
        use $crate::redis::{args::Args, context::Context, row::Body, row::Running};
        #[inline(never)]
        fn boxed<'a>(context: &'a Context, args: Args<'a>) -> Running<'a> {
            Box::pin($function(context, args $(, $more)*))
        }
        Body::Long(boxed)
    }};
}
pub(super) use run;

/// The same for a plain function, which also gets the keys.
macro_rules! plain {
    ($function:path $(, $more:expr)*) => {{
        use $crate::redis::plain::{Keys, PlainDone};
        use $crate::redis::{args::Args, plain_context::PlainContext, row::Body};
        #[inline(never)]
        fn called(context: &PlainContext, keys: &mut Keys<'_>, args: Args<'_>) -> PlainDone {
            $function(context, keys, args $(, $more)*)
        }
        Body::Plain(called)
    }};
}
pub(super) use plain;

/// What a write can add to the store. The leader refuses a write that would overfill it.
#[derive(Clone, Copy)]
pub(super) enum Growth {
    /// A full store accepts it. These rows and the next lack the flag `denyoom`.
    None,
    /// Records about existing elements: their deliveries, expiry times, or new names. A full store
    /// accepts it while any memory is free, so that the store can drain.
    Bookkeeping,
    /// About the bytes of its request.
    Request,
    /// Also a copy of the key that its first argument names.
    FirstKey,
    /// Also copies of the keys that its arguments after the first name.
    Sources,
    /// The key in its first argument gets about this many bytes.
    Estimate(fn(&Invocation<'_>) -> usize),
    /// It rewrites documents. Its second argument is a path, and so is every `step`th after that. Its
    /// request is added once for each match, so it is like `FirstKey` if a path may have several.
    AtPaths { step: usize },
}

/// Whether its reply, or what it builds, may exceed the bounds after it has begun to change a key. Then
/// it is given up, and needs a way back. This decides results, so it cannot change after a release.
#[derive(Clone, Copy)]
pub(super) enum Undo {
    /// It writes only what is in its request, or only at its end.
    Never,
    /// Only below level 10. From there on it knows its reply first, or takes only what fits.
    BelowLevel10,
    /// Like `BelowLevel10`, and only if a count follows its key.
    WithCount,
    Always,
}

/// The expiry times that a write gives to keys or fields. The leader must know the earliest before the
/// entry is applied, so that no later request meets what has expired.
#[derive(Clone, Copy)]
pub(super) enum NewExpiry {
    None,
    /// The key in its second argument gets the expiry time and the lease of the key in its first.
    OfSource,
    /// None is before this time. The function also gets the entry's time. Both are in milliseconds.
    NotBefore(fn(&Invocation<'_>, u64) -> Option<u64>),
}

/// [`command`] begins it.
#[derive(Clone, Copy)]
pub struct Row {
    pub signature: Signature,
    pub(super) body: Body,
    pub(super) is_modest: bool,
    pub(super) growth: Growth,
    pub(super) undo: Undo,
    pub(super) new_expiry: NewExpiry,
    pub(super) wait: Option<WaitParser>,
    pub(super) supplier: Option<Supplier>,
    pub(super) extent: Option<Extent>,
    write_condition: Option<Predicate>,
    pub(super) search_condition: Option<Predicate>,
    newer_options: Option<(FeatureLevel, Predicate)>,
}

/// A row that still lacks its level and its effects.
pub(super) struct Unleveled(Row);

/// A row that still lacks its usage and summary.
pub(super) struct Undocumented(Row);

/// Begins a row. `flags` has the names of [`Flag`]s, and ACL categories with `@`.
pub(super) const fn command(
    name: &'static str,
    arity: Arity,
    flags: &str,
    keys: &'static [KeySpec],
    body: Body,
) -> Unleveled {
    Unleveled(Row {
        signature: Signature::new(name, arity, Nesting::Anywhere, flags, keys),
        body,
        is_modest: false,
        growth: Growth::None,
        undo: Undo::Never,
        new_expiry: NewExpiry::None,
        wait: None,
        supplier: None,
        extent: None,
        write_condition: None,
        search_condition: None,
        newer_options: None,
    })
}

impl Unleveled {
    /// `level` is that of the first release with the command. A read needs one too, because a
    /// transaction takes it into the log.
    pub const fn reads(self, level: FeatureLevel) -> Undocumented {
        assert!(!self.0.signature.has(Flag::Write), "a row with the flag `write` needs `writes`");
        self.at_level(level)
    }

    /// `level` is that of the first release with the command.
    pub const fn writes(
        self,
        level: FeatureLevel,
        growth: Growth,
        undo: Undo,
        new_expiry: NewExpiry,
    ) -> Undocumented {
        assert!(self.0.signature.has(Flag::Write), "a row that writes needs the flag `write`");
        let grows = !matches!(growth, Growth::None | Growth::Bookkeeping);
        assert!(grows == self.0.signature.has(Flag::DenyOom), "`denyoom` contradicts the growth");
        Unleveled(Row { growth, undo, new_expiry, ..self.0 }).at_level(level)
    }

    const fn at_level(mut self, level: FeatureLevel) -> Undocumented {
        assert!(COLLECTIONS_LEVEL <= level && level <= NEWEST_LEVEL, "no such level has commands");
        self.0.signature.level = level;
        Undocumented(self.0)
    }
}

impl Undocumented {
    /// For a row with the flag `blocking`: what its client waits for.
    pub const fn waits(self, wait: WaitParser) -> Self {
        Undocumented(Row { wait: Some(wait), ..self.0 })
    }

    /// For a command that cannot make a short transaction fail (`machine/steps/modest.rs`): it builds
    /// nothing, its reply is short, and it only removes, or does no more work than its request tells.
    pub const fn modest(self) -> Self {
        assert!(matches!(self.0.undo, Undo::Never), "a modest command is never given up");
        Undocumented(Row { is_modest: true, ..self.0 })
    }

    /// For a write that can end the wait of a blocked pop: what it adds.
    pub const fn supplies(self, supplier: Supplier) -> Self {
        Undocumented(Row { supplier: Some(supplier), ..self.0 })
    }

    /// With other arguments it runs as a read, which needs no log entry.
    pub const fn writes_only_if(self, condition: Predicate) -> Self {
        Undocumented(Row { write_condition: Some(condition), ..self.0 })
    }

    /// With these arguments it reads keys that it does not name. That needs the permission to read all
    /// keys, and a log entry, because only there the state stands still.
    pub const fn searches_if(self, condition: Predicate) -> Self {
        Undocumented(Row { search_condition: Some(condition), ..self.0 })
    }

    /// With these arguments it needs a higher level. Its function must know their options only from that
    /// [`Context::level`] on, because older entries may have the same words.
    pub const fn needs_level_if(self, level: FeatureLevel, condition: Predicate) -> Self {
        Undocumented(Row { newer_options: Some((level, condition)), ..self.0 })
    }

    /// For a command whose reply may be far shorter than its first key.
    pub const fn returns(self, extent: Extent) -> Self {
        Undocumented(Row { extent: Some(extent), ..self.0 })
    }

    pub const fn nesting(mut self, nesting: Nesting) -> Self {
        self.0.signature.nesting = nesting;
        self
    }

    pub const fn doc(mut self, usage: &'static str, summary: &'static str) -> Row {
        let is_blocking = self.0.signature.has(Flag::Blocking);
        assert!(is_blocking == self.0.wait.is_some(), "`blocking` and `waits` go together");
        (self.0.signature.usage, self.0.signature.summary) = (usage, summary);
        self.0
    }
}

impl Row {
    pub(super) const fn differs(mut self, differences: &'static str) -> Row {
        self.signature.differences = differences;
        self
    }

    /// Whether it may change keys with these arguments.
    #[inline]
    pub fn writes_with(&self, args: &[&[u8]]) -> bool {
        self.signature.has(Flag::Write) && self.write_condition.is_none_or(|holds| holds(args))
    }

    /// The feature level that it needs with these arguments.
    #[inline]
    pub fn level_with(&self, args: &[&[u8]]) -> FeatureLevel {
        let newer = self.newer_options.filter(|(_, holds)| holds(args));
        newer.map_or(self.signature.level, |(level, _)| level)
    }

    /// Whether [`super::PlainReads`] can execute it.
    #[inline]
    pub fn is_plain_read(&self) -> bool {
        self.signature.has(Flag::ReadOnly) && !matches!(self.body, Body::Long(_))
    }

    pub fn may_search(&self) -> bool {
        self.search_condition.is_some()
    }

    /// Whether it reads keys that these arguments do not name.
    #[inline]
    pub fn searches_with(&self, args: &[&[u8]]) -> bool {
        self.search_condition.is_some_and(|holds| holds(args))
    }
}

/// No two rows have the same name.
impl PartialEq for Row {
    fn eq(&self, other: &Row) -> bool {
        self.signature.name == other.signature.name
    }
}

impl Eq for Row {}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.signature.name)
    }
}
