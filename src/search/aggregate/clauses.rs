//! Parses the clauses that `FT.AGGREGATE` and `FT.HYBRID` share. Their names are resolved later
//! (`steps.rs`), because options at the end of a command decide which names its query gives.

use crate::arguments::{Arguments, bad_argument, past_limit, quoted};

/// The most clauses of an aggregation, with its reducers.
pub(crate) const CLAUSES_MAX: usize = 1024;
/// As in Redis.
const SORT_KEYS_MAX: usize = 8;

pub(super) type Words<'a> = &'a [&'a [u8]];

pub(super) struct Reduce<'a> {
    pub function: &'a [u8],
    pub arguments: Words<'a>,
    pub name: Option<&'a [u8]>,
}

/// `SORTBY` and `LIMIT`. As in Redis, those between two groupings are one clause, in the place of the
/// first.
#[derive(Default)]
pub(super) struct Arrange<'a> {
    /// Names, and whether their order is descending.
    pub keys: Vec<(&'a [u8], bool)>,
    pub offset: usize,
    pub count: Option<usize>,
}

pub(super) enum Clause<'a> {
    Load(Words<'a>),
    LoadAll,
    /// An expression, and the name of its column.
    Apply(&'a [u8], &'a [u8]),
    Filter(&'a [u8]),
    Arrange(Arrange<'a>),
    Group(Words<'a>, Vec<Reduce<'a>>),
}

#[derive(Default)]
pub(super) struct Clauses<'a> {
    pub list: Vec<Clause<'a>>,
    count: usize,
}

fn name_after_as<'a>(args: &mut Arguments<'a>) -> Result<Option<&'a [u8]>, String> {
    args.take("AS").then(|| args.value("AS")).transpose()
}

impl<'a> Clauses<'a> {
    /// Returns false if the option begins no clause.
    pub fn parse(&mut self, option: &str, args: &mut Arguments<'a>) -> Result<bool, String> {
        let clause = match option {
            "LOAD" if args.take("*") => Clause::LoadAll,
            "LOAD" => Clause::Load(args.list(option)?),
            "APPLY" => {
                let expression = args.value(option)?;
                Clause::Apply(expression, name_after_as(args)?.unwrap_or(expression))
            }
            "FILTER" => Clause::Filter(args.value(option)?),
            "GROUPBY" => {
                let (keys, mut reducers) = (args.list(option)?, Vec::new());
                while args.take("REDUCE") {
                    self.count_clause()?;
                    let function = args.value("REDUCE")?;
                    let arguments = args.list(&quoted(function))?;
                    reducers.push(Reduce { function, arguments, name: name_after_as(args)? });
                }
                Clause::Group(keys, reducers)
            }
            "SORTBY" => return self.parse_sorting(args).map(|()| true),
            "LIMIT" => {
                let (offset, count) = (args.count(option)?, args.count(option)?);
                if count == 0 && offset > 0 {
                    return Err("The `offset` of the LIMIT must be 0 when `num` is 0".to_owned());
                }
                let arrange = self.arrange();
                (arrange.offset, arrange.count) = (offset, Some(count));
                return self.count_clause().map(|()| true);
            }
            _ => return Ok(false),
        };
        self.list.push(clause);
        self.count_clause().map(|()| true)
    }

    fn count_clause(&mut self) -> Result<(), String> {
        self.count += 1;
        if self.count > CLAUSES_MAX {
            return Err(past_limit("an aggregation", CLAUSES_MAX, "clauses and reducers"));
        }
        Ok(())
    }

    /// The one after the last grouping. It is added if there is none.
    pub fn arrange(&mut self) -> &mut Arrange<'a> {
        let is_barrier = |it: &Clause| matches!(it, Clause::Arrange(_) | Clause::Group(..));
        let last = self.list.iter().rposition(is_barrier);
        let place = last.filter(|at| matches!(self.list[*at], Clause::Arrange(_)));
        let place = place.unwrap_or_else(|| {
            self.list.push(Clause::Arrange(Arrange::default()));
            self.list.len() - 1
        });
        let Clause::Arrange(arrange) = &mut self.list[place] else {
            unreachable!("it was checked")
        };
        arrange
    }

    fn parse_sorting(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        self.count_clause()?;
        let (mut words, mut keys) = (Arguments(args.list("SORTBY")?), Vec::new());
        while let Some(word) = words.next() {
            let name = word.strip_prefix(b"@").ok_or_else(|| {
                format!("MISSING ASC or DESC after sort field ({})", quoted(word))
            })?;
            keys.push((name, !words.take("ASC") && words.take("DESC")));
        }
        if keys.len() > SORT_KEYS_MAX {
            return Err(bad_argument("SORTBY", &format!("at most {SORT_KEYS_MAX} fields")));
        }
        let count = if args.take("MAX") { args.count("MAX")? } else { 0 };
        if keys.is_empty() && count == 0 {
            return Ok(());
        }
        let arrange = self.arrange();
        if !arrange.keys.is_empty() {
            let error =
                "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step";
            return Err(error.to_owned());
        }
        arrange.keys = keys;
        arrange.count = Some(count).filter(|it| *it > 0).or(arrange.count);
        Ok(())
    }
}
