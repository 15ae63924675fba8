//! A parsed query: a tree in postfix order, so that a loop with a stack decides it, and can pause
//! anywhere.

mod fields;
mod lexer;
mod nearest;
mod parser;
mod words;

pub(super) use lexer::{number_bytes, unescaped, word_bytes};

use super::definition::VectorField;
use super::geo::Circle;
use super::index::Schema;
use super::numbers::sortable;
use super::patterns::Pattern;
use super::record::Class;
use super::text::Language;
use super::vectors::Probe;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The most bytes of a query's text.
pub(crate) const QUERY_BYTES_MAX: usize = 512 * 1024;
/// The most bytes that its parameters may add, counted at each use.
pub(crate) const PARAMETER_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The most nodes of a query. A word takes up to four, and a list of tags one.
pub(crate) const QUERY_NODES_MAX: usize = 16 * 1024;
/// The most parentheses and operators around a part of a query.
pub(crate) const QUERY_DEPTH_MAX: usize = 256;

/// The numbers of text fields, in order. `None` stands for all.
pub(super) type TextFields = Option<Rc<[usize]>>;

/// How near to each other the words of an intersection must be.
#[derive(Clone, Copy, Default)]
pub(super) struct Proximity {
    /// The most other words between them.
    pub slop: Option<usize>,
    pub in_order: bool,
}

impl Proximity {
    pub fn is_set(self) -> bool {
        self.slop.is_some() || self.in_order
    }
}

/// The options of `FT.SEARCH` that decide what a query means.
#[derive(Default)]
pub(super) struct QueryOptions<'a> {
    /// Dialect 2 or later.
    pub is_modern: bool,
    pub parameters: BTreeMap<&'a [u8], &'a [u8]>,
    pub verbatim: bool,
    /// `None` stands for that of the index.
    pub language: Option<Language>,
    pub keeps_stop_words: bool,
    pub text_fields: TextFields,
    pub proximity: Proximity,
}

pub(super) enum Filter {
    Pattern(Pattern),
    Circle(Circle),
}

/// Which labels of a record a lookup wants.
pub(super) enum Labels {
    /// Sorted, and each once.
    Listed(Vec<Vec<u8>>),
    /// From `low` up to those that begin with `high`.
    Between { low: Vec<u8>, high: Vec<u8>, filter: Option<Filter> },
}

pub(super) struct Lookup {
    pub class: Class,
    pub labels: Labels,
    pub text_fields: TextFields,
}

pub(super) enum Operator {
    All,
    Nothing,
    Lookup(Lookup),
    /// `VECTOR_RANGE`, with the number of its [`Distance`].
    Within(usize),
    And {
        operands: usize,
        proximity: Proximity,
    },
    Or {
        operands: usize,
    },
    Not,
    /// `~`: matches always, and adds to the score if its operand matches.
    Optional,
}

pub(super) struct Node {
    pub operator: Operator,
    pub weight: f64,
}

/// A vector of the query, to which a document has a distance.
pub(super) struct Distance {
    pub probe: Probe,
    /// Of `VECTOR_RANGE`.
    pub radius: Option<f64>,
    /// Under this name, `RETURN` and `SORTBY` know the distance.
    pub name: Option<Vec<u8>>,
}

/// `KNN`
#[derive(Clone, Copy)]
pub(super) struct Nearest {
    pub count: usize,
    pub distance: usize,
}

/// Which vectors are near enough.
#[derive(Clone, Copy)]
pub(super) enum Reach {
    Nearest(usize),
    Radius(f64),
}

#[derive(Default)]
pub(super) struct Query {
    /// Never empty. The root is the last.
    pub nodes: Vec<Node>,
    pub distances: Vec<Distance>,
    pub nearest: Option<Nearest>,
}

/// One end of a range of numbers.
#[derive(Clone, Copy)]
pub(super) struct Limit {
    pub number: f64,
    pub is_excluded: bool,
}

impl Operator {
    fn between(class: Class, low: &[u8], high: &[u8], filter: Option<Filter>) -> Operator {
        let labels = Labels::Between { low: class.label(low), high: class.label(high), filter };
        Operator::Lookup(Lookup { class, labels, text_fields: None })
    }

    pub fn range(field: usize, low: Limit, high: Limit) -> Operator {
        if low.number > high.number
            || (low.number == high.number && (low.is_excluded || high.is_excluded))
        {
            return Operator::Nothing;
        }
        let low = if low.is_excluded { low.number.next_up() } else { low.number };
        let high = if high.is_excluded { high.number.next_down() } else { high.number };
        Operator::between(Class::Number(field), &sortable(low), &sortable(high), None)
    }

    pub fn circle(field: usize, circle: Circle) -> Operator {
        let (south, north) = circle.latitudes();
        let filter = Some(Filter::Circle(circle));
        Operator::between(Class::Point(field), &sortable(south), &sortable(north), filter)
    }
}

impl Query {
    pub fn parse(text: &[u8], schema: &Schema, options: &QueryOptions) -> Result<Query, String> {
        parser::parse(text, schema, options)
    }

    /// Adds a condition that every hit must meet, and that adds nothing to its score.
    pub fn restrict(&mut self, operator: Operator) {
        let and = Operator::And { operands: 2, proximity: Proximity::default() };
        self.nodes.extend([Node { operator, weight: 0.0 }, Node { operator: and, weight: 1.0 }]);
    }

    /// Leaves only the hits whose vector in this field is near enough to `vector`.
    pub fn add_vector(
        &mut self,
        field: usize,
        shape: &VectorField,
        vector: &[u8],
        reach: Reach,
    ) -> Result<(), String> {
        let (probe, distance) = (Probe::new(field, shape, vector)?, self.distances.len());
        let radius = if let Reach::Radius(radius) = reach { Some(radius) } else { None };
        self.distances.push(Distance { probe, radius, name: None });
        match reach {
            Reach::Nearest(count) => self.nearest = Some(Nearest { count, distance }),
            Reach::Radius(_) => self.restrict(Operator::Within(distance)),
        }
        Ok(())
    }

    pub fn distance_named(&self, name: &[u8]) -> Option<usize> {
        self.distances.iter().position(|it| it.name.as_deref() == Some(name))
    }
}
