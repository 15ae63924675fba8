//! Writes all mutants into a copy of the tree, and takes those out again that do not compile.

use crate::list::{Kind, Mutant};
use crate::{Folders, tree};
use proc_macro2::Span;
use serde_json::Value;
use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::ops::Range;
use std::path::Path;
use syn::spanned::Spanned;
use syn::visit::{self, Visit};
use syn::{
    Arm, BinOp, Block, Expr, ExprBinary, ExprMatch, ExprStruct, ExprUnary, ImplItemFn, ItemConst,
    ItemFn, ItemStatic, Pat, Signature, Type, TypeImplTrait, UnOp,
};

/// Errors about some mutants hide errors about others.
const ATTEMPTS: usize = 40;

/// What a place in a file becomes.
enum Change {
    /// Goes in between.
    Insert(String),
    /// `left OPERATOR right`. The mutants have other operators.
    Operator {
        left: Range<usize>,
        right: Range<usize>,
        operator: String,
        others: Vec<(usize, String)>,
    },
    /// `&&` or `||`. The mutant has the other one. The right side stands only once, as it may be long.
    Lazy { left: Range<usize>, right: Range<usize>, is_and: bool, number: usize },
    /// The mutants have another expression.
    Instead { others: Vec<(usize, String)> },
    /// `!x` or `-x`. The mutant is `x`.
    Bare { inner: Range<usize>, number: usize },
}

struct Site {
    at: Range<usize>,
    change: Change,
}

struct Finder<'a> {
    /// The mutants of this file.
    mutants: &'a [(usize, &'a Mutant)],
    sites: Vec<Site>,
    planted: BTreeSet<usize>,
}

impl Finder<'_> {
    /// The mutants of this kind that replace text from here on.
    fn take(&mut self, span: Span, kind: Kind) -> Vec<(usize, String)> {
        let start = span.start();
        let is_here = |mutant: &Mutant| {
            (mutant.line, mutant.column, mutant.kind) == (start.line, start.column + 1, kind)
        };
        let found: Vec<_> = self.mutants.iter().filter(|(_, mutant)| is_here(mutant)).collect();
        let found: Vec<_> = found
            .into_iter()
            .map(|(number, mutant)| (*number, mutant.replacement.clone()))
            .collect();
        self.planted.extend(found.iter().map(|(number, _)| number));
        found
    }

    fn change(&mut self, at: Range<usize>, change: Change) {
        self.sites.push(Site { at, change });
    }

    /// A function may return something else at once.
    fn function(&mut self, signature: &Signature, body: &Block) {
        let Some(first) = body.stmts.first() else { return };
        let mut returned = FindsImpl(false);
        returned.visit_return_type(&signature.output);
        if returned.0 {
            return self.iterator(first.span(), body);
        }
        let text: String = self
            .take(first.span(), Kind::Function)
            .iter()
            .map(|(number, value)| {
                format!(" if crate::mutants::is_on({number}) {{ return /*{number}*/ {value}; }} ")
            })
            .collect();
        let begin = body.brace_token.span.open().byte_range().end;
        self.change(begin..begin, Change::Insert(text));
    }

    /// `impl Iterator` stands for one type only. That type can be empty, but cannot have other items.
    fn iterator(&mut self, first: Span, body: &Block) {
        let is_empty = |mutant: &Mutant| {
            (mutant.line, &*mutant.replacement) == (first.start().line, "::std::iter::empty()")
        };
        let Some((number, _)) = self.mutants.iter().find(|(_, mutant)| is_empty(mutant)) else {
            return;
        };
        self.planted.insert(*number);
        let braces = body.brace_token.span;
        let (begin, end) = (braces.open().byte_range().end, braces.close().byte_range().start);
        let last = format!(
            "}}; /*{number}*/ (!crate::mutants::is_on({number})).then_some(usual).into_iter().flatten()"
        );
        self.change(begin..begin, Change::Insert("let usual = {".to_owned()));
        self.change(end..end, Change::Insert(last));
    }
}

struct FindsImpl(bool);

impl<'a> Visit<'a> for FindsImpl {
    fn visit_type_impl_trait(&mut self, _: &'a TypeImplTrait) {
        self.0 = true;
    }
}

/// `_`, or a name for everything. `None` looks like a name.
fn takes_all(pattern: &Pat) -> bool {
    match pattern {
        Pat::Wild(_) => true,
        Pat::Ident(name) => name.ident.to_string().starts_with(char::is_lowercase),
        _ => false,
    }
}

/// `if let ... && ...` is no expression that has a value.
fn has_let(expression: &Expr) -> bool {
    match expression {
        Expr::Let(_) => true,
        Expr::Binary(both) => has_let(&both.left) || has_let(&both.right),
        _ => false,
    }
}

// What a constant needs is computed when the program is built, so no variable can change it.
impl<'a> Visit<'a> for Finder<'_> {
    fn visit_item_const(&mut self, _: &'a ItemConst) {}

    fn visit_item_static(&mut self, _: &'a ItemStatic) {}

    fn visit_type(&mut self, _: &'a Type) {}

    fn visit_pat(&mut self, _: &'a Pat) {}

    fn visit_item_fn(&mut self, function: &'a ItemFn) {
        if function.sig.constness.is_none() {
            self.function(&function.sig, &function.block);
            visit::visit_item_fn(self, function);
        }
    }

    fn visit_impl_item_fn(&mut self, function: &'a ImplItemFn) {
        if function.sig.constness.is_none() {
            self.function(&function.sig, &function.block);
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_expr_binary(&mut self, both: &'a ExprBinary) {
        let at = both.span().byte_range();
        let (left, right) = (both.left.span().byte_range(), both.right.span().byte_range());
        match both.op {
            BinOp::And(_) | BinOp::Or(_) if has_let(&both.left) || has_let(&both.right) => {}
            BinOp::And(_) | BinOp::Or(_) => {
                let is_and = matches!(both.op, BinOp::And(_));
                if let [(number, _), ..] = self.take(both.op.span(), Kind::Operator)[..] {
                    self.change(at, Change::Lazy { left, right, is_and, number });
                }
            }
            _ => {
                let others = self.take(both.op.span(), Kind::Operator);
                let operator = both.op.span().source_text().unwrap_or_default();
                self.change(at, Change::Operator { left, right, operator, others });
            }
        }
        visit::visit_expr_binary(self, both);
    }

    fn visit_expr_unary(&mut self, unary: &'a ExprUnary) {
        if matches!(unary.op, UnOp::Not(_) | UnOp::Neg(_))
            && let [(number, _), ..] = self.take(unary.op.span(), Kind::Sign)[..]
        {
            let inner = unary.expr.span().byte_range();
            self.change(unary.span().byte_range(), Change::Bare { inner, number });
        }
        visit::visit_expr_unary(self, unary);
    }

    fn visit_expr_struct(&mut self, whole: &'a ExprStruct) {
        let (at, text) =
            (whole.span().byte_range(), whole.span().source_text().unwrap_or_default());
        let mut others = Vec::new();
        for field in whole.fields.pairs() {
            let gone = field.span().byte_range();
            let rest = [&text[..gone.start - at.start], &text[gone.end - at.start..]].concat();
            let found = self.take(field.span(), Kind::Field).into_iter();
            others.extend(found.map(|(number, _)| (number, format!("/*{number}*/ {rest}"))));
        }
        if !others.is_empty() {
            self.change(at, Change::Instead { others });
        }
        visit::visit_expr_struct(self, whole);
    }

    fn visit_expr_match(&mut self, choice: &'a ExprMatch) {
        // Without an arm for the rest, every other one is needed.
        let is_rest = |arm: &Arm| arm.guard.is_none() && takes_all(&arm.pat);
        let has_rest = choice.arms.iter().any(is_rest);
        for arm in &choice.arms {
            let may_go = has_rest && !is_rest(arm);
            let gone = if may_go { self.take(arm.span(), Kind::Arm) } else { Vec::new() };
            match &arm.guard {
                Some((_, guard)) if !has_let(guard) => {
                    let mut others = self.take(guard.span(), Kind::Guard);
                    others.extend(gone.into_iter().map(|(number, _)| (number, "false".to_owned())));
                    self.change(guard.span().byte_range(), Change::Instead { others });
                }
                None if !gone.is_empty() => {
                    let end = arm.pat.span().byte_range().end;
                    let guard = format!(" if !crate::mutants::is_on({})", gone[0].0);
                    self.change(end..end, Change::Insert(guard));
                }
                _ => {}
            }
        }
        visit::visit_expr_match(self, choice);
    }
}

/// `text[range]` with all changes. `sites` stand in order, an outer one before those inside it.
fn changed(text: &str, range: Range<usize>, sites: &[Site]) -> String {
    let (mut out, mut from) = (String::new(), range.start);
    for (place, site) in sites.iter().enumerate() {
        if site.at.start < from || site.at.end > range.end {
            continue;
        }
        out += &text[from..site.at.start];
        let inner = |part: &Range<usize>| changed(text, part.clone(), &sites[place + 1..]);
        out += &match &site.change {
            Change::Insert(new) => new.clone(),
            Change::Operator { left, right, operator, others } => {
                let (left, right) = (inner(left), inner(right));
                choice(others, &format!("{left} {operator} {right}"), |number, other| {
                    format!("{left} /*{number}*/ {other} {right}")
                })
            }
            Change::Lazy { left, right, is_and, number } => {
                let (left, right, sign) =
                    (inner(left), inner(right), if *is_and { "!=" } else { "==" });
                format!(
                    "({{ let left: bool = {left}; \
                     if left {sign} crate::mutants::is_on({number}) {{ {right} }} else {{ left }} }})"
                )
            }
            Change::Instead { others } => {
                choice(others, &inner(&site.at), |_, other| other.to_owned())
            }
            Change::Bare { inner: part, number } => {
                let (bare, sign) = (inner(part), &text[site.at.start..part.start]);
                format!(
                    "(if crate::mutants::is_on({number}) {{ /*{number}*/ {bare} }} \
                     else {{ {sign}{bare} }})"
                )
            }
        };
        from = site.at.end;
    }
    out + &text[from..range.end]
}

/// An expression that is `usual`, unless one of the mutants is on.
fn choice(
    others: &[(usize, String)],
    usual: &str,
    other: impl Fn(usize, &str) -> String,
) -> String {
    if others.is_empty() {
        return usual.to_owned();
    }
    let numbers: Vec<_> = others.iter().map(|(number, _)| number.to_string()).collect();
    let arms = others.iter().enumerate();
    let arms = arms.map(|(at, (number, text))| format!("{} => {}, ", at + 1, other(*number, text)));
    let arms: String = arms.collect();
    format!("(match crate::mutants::which(&[{}]) {{ {arms}_ => {usual} }})", numbers.join(","))
}

/// Returns the numbers of those that were planted.
fn plant(
    folders: &Folders,
    mutants: &[Mutant],
    broken: &BTreeSet<usize>,
) -> Result<BTreeSet<usize>, Box<dyn Error>> {
    let mut planted = BTreeSet::new();
    for file in tree::sources(&folders.root)? {
        let mut text = match &*file {
            "src/lib.rs" => tree::library(&folders.root, "mod mutants;\n")?,
            _ => fs::read_to_string(folders.root.join(&file))?,
        };
        let here =
            |(number, mutant): &(usize, &Mutant)| mutant.file == file && !broken.contains(number);
        let mutants: Vec<_> = mutants.iter().enumerate().filter(here).collect();
        if !mutants.is_empty() {
            let mut finder =
                Finder { mutants: &mutants, sites: Vec::new(), planted: BTreeSet::new() };
            finder.visit_file(&syn::parse_file(&text)?);
            finder.sites.sort_by_key(|site| (site.at.start, std::cmp::Reverse(site.at.end)));
            text = changed(&text, 0..text.len(), &finder.sites);
            planted.append(&mut finder.planted);
        }
        tree::write_if_new(&folders.tree.join(&file), &text)?;
    }
    tree::write_if_new(&folders.tree.join("src/mutants.rs"), include_str!("switch.rs"))?;
    Ok(planted)
}

/// Numbers of mutants. Those that do not compile behind their switch are in neither set.
pub struct Planted {
    pub switched: BTreeSet<usize>,
    /// No switch can be made for them.
    pub alone: BTreeSet<usize>,
}

pub fn plant_what_compiles(
    folders: &Folders,
    mutants: &[Mutant],
) -> Result<Planted, Box<dyn Error>> {
    tree::surround(&folders.root, &folders.tree)?;
    let known = folders.notes.join("broken.txt");
    let read = fs::read_to_string(&known).unwrap_or_default();
    let read: BTreeSet<&str> = read.lines().collect();
    let is_known =
        |(number, mutant): (usize, &Mutant)| read.contains(&*mutant.name).then_some(number);
    let mut broken: BTreeSet<usize> = mutants.iter().enumerate().filter_map(is_known).collect();
    for _ in 0..ATTEMPTS {
        let switched = plant(folders, mutants, &broken)?;
        let checked = tree::cargo(&folders.tree, "check")
            .args(["--lib", "--message-format=json"])
            .output()?;
        if checked.status.success() {
            let is_left = |number: &usize| !switched.contains(number) && !broken.contains(number);
            let alone = (0..mutants.len()).filter(is_left).collect();
            return Ok(Planted { switched, alone });
        }
        let before = broken.len();
        for line in String::from_utf8_lossy(&checked.stdout).lines() {
            broken.extend(blamed(&folders.tree, &serde_json::from_str(line)?)?);
        }
        if broken.len() == before {
            return Err("the rest does not compile: run cargo check in target/mutants/tree".into());
        }
        let names = broken.iter().map(|number| format!("{}\n", mutants[*number].name));
        fs::write(&known, names.collect::<String>())?;
    }
    Err(format!("it does not compile after {ATTEMPTS} attempts").into())
}

/// Where in the sources the fault is, if this message of cargo is an error of the compiler.
pub fn place_of_error(message: &Value) -> Option<&Value> {
    let message = &message["message"];
    let spans = message["spans"].as_array().filter(|_| message["level"] == "error")?;
    spans.iter().find(|span| span["is_primary"] == true)
}

/// The mutant that an error is about: the last one that begins before it in its line.
fn blamed(tree: &Path, message: &Value) -> Result<Option<usize>, Box<dyn Error>> {
    let Some(span) = place_of_error(message) else { return Ok(None) };
    let (Some(file), Some(line), Some(column)) =
        (span["file_name"].as_str(), span["line_start"].as_u64(), span["column_start"].as_u64())
    else {
        return Ok(None);
    };
    let text = fs::read_to_string(tree.join(file))?;
    let line = text.lines().nth(line as usize - 1).unwrap_or_default();
    let before: String = line.chars().take(column as usize).collect();
    let number = |text: &str| text.split_once("*/").and_then(|(number, _)| number.parse().ok());
    Ok(before.rsplit("/*").find_map(number).or_else(|| line.split("/*").find_map(number)))
}
