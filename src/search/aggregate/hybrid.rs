//! `FT.HYBRID`: searches by a text and by a vector, and fuses the first hits of both. The clauses of an
//! aggregation follow.

use super::clauses::{Clause, Clauses, Words};
use super::hits::{Hits, Source};
use super::steps::Pipeline;
use super::table::Table;
use super::value::Value;
use super::{Aggregation, SCORE_NAME, order_by};
use crate::arguments::{Arguments, bad_argument, quoted, unsupported, uppercase};
use crate::definition::{FieldKind, Metric};
use crate::index::{Schema, Snapshot};
use crate::meter::Meter;
use crate::numbers::{parse_count, parse_number};
use crate::options::{DEFAULT_COUNT, KEY_NAME, Plan, Property};
use crate::query::{Query, Reach};
use crate::record::Class;

const DEFAULT_WINDOW: usize = 20;
const DEFAULT_RANK_CONSTANT: f64 = 60.0;
const DEFAULT_WEIGHTS: [f64; 2] = [0.3, 0.7];

#[derive(Clone, Copy)]
enum Method {
    /// `RRF`, with the constant that is added to each rank.
    Ranks(f64),
    /// `LINEAR`, with the weights of the text's score and the vector's.
    Linear([f64; 2]),
}

/// What a hybrid search has besides the plan for its text.
pub(super) struct Fusion {
    vector_plan: Plan,
    metric: Metric,
    method: Method,
}

/// The words of the command, in their parts.
struct Parts<'a> {
    /// The arguments of two searches, without their parameters.
    searches: [Vec<&'a [u8]>; 2],
    parameters: Words<'a>,
    field: &'a [u8],
    vector_name: &'a [u8],
    reach: Reach,
    method: Method,
    window: usize,
    /// Of the text's score, the vector's, and the fused one.
    score_names: [Option<&'a [u8]>; 3],
    clauses: Clauses<'a>,
}

fn positive_count(args: &mut Arguments, option: &str) -> Result<usize, String> {
    Some(args.count(option)?).filter(|it| *it > 0).ok_or_else(|| format!("Invalid {option} value"))
}

fn unknown(word: &[u8], part: &str) -> String {
    format!("Unknown argument `{}` in {part}", quoted(word))
}

impl<'a> Parts<'a> {
    fn parse_text(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        // The number of searches may come first.
        args.take("2");
        if !args.take("SEARCH") {
            return Err("SEARCH keyword is required".to_owned());
        }
        self.searches[0][0] = args.value("SEARCH")?;
        while !args.take("VSIM") {
            let word = args.next().ok_or("VSIM argument is required")?;
            match &uppercase(word)[..] {
                "SCORER" => self.searches[0].extend([word, args.value("SCORER")?]),
                "YIELD_SCORE_AS" => self.score_names[0] = Some(args.value("YIELD_SCORE_AS")?),
                _ => return Err(unknown(word, "SEARCH")),
            }
        }
        Ok(())
    }

    fn parse_vector(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        let (field, vector) = (args.value("VSIM")?, args.value("VSIM")?);
        self.field = field.strip_prefix(b"@").ok_or("Missing @ prefix for vector field name")?;
        self.vector_name = (vector.strip_prefix(b"$"))
            .ok_or("Invalid vector argument, expected a parameter name starting with $")?;
        if args.take("KNN") {
            self.parse_reach(args, "KNN", "K")?;
        } else if args.take("RANGE") {
            self.parse_reach(args, "RANGE", "RADIUS")?;
        }
        if args.take("FILTER") {
            if args.0.first().is_some_and(|it| parse_count(it).is_some()) {
                let mut filter = Arguments(args.list("FILTER")?);
                self.searches[1][0] = filter.value("FILTER")?;
                // Both only tune an approximate search.
                while filter.take("POLICY") || filter.take("BATCH_SIZE") {
                    filter.value("FILTER")?;
                }
                filter.next().map_or(Ok(()), |word| Err(unknown(word, "FILTER")))?;
            } else {
                self.searches[1][0] = args.value("FILTER")?;
            }
        }
        if args.take("YIELD_SCORE_AS") {
            self.score_names[1] = Some(args.value("YIELD_SCORE_AS")?);
        }
        Ok(())
    }

    fn parse_reach(
        &mut self,
        args: &mut Arguments,
        part: &str,
        needed: &str,
    ) -> Result<(), String> {
        let (mut args, mut reach) = (Arguments(args.list(part)?), None);
        while let Some(word) = args.next() {
            let option = &uppercase(word)[..];
            match (part, option) {
                ("KNN", "K") => reach = Some(Reach::Nearest(positive_count(&mut args, option)?)),
                ("RANGE", "RADIUS") => reach = Some(Reach::Radius(args.number(option)?)),
                ("KNN", "EF_RUNTIME" | "SHARD_K_RATIO") | ("RANGE", "EPSILON") => {
                    args.number(option)?;
                }
                _ => return Err(unknown(word, part)),
            }
        }
        self.reach = reach.ok_or_else(|| format!("Missing required argument {needed}"))?;
        Ok(())
    }

    fn parse_method(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        let method = &uppercase(args.value("COMBINE")?)[..];
        if method != "RRF" && method != "LINEAR" {
            return Err(format!("Unknown COMBINE method `{method}`"));
        }
        let mut args = Arguments(args.list(method)?);
        let (mut constant, mut weights) = (DEFAULT_RANK_CONSTANT, [None; 2]);
        while let Some(word) = args.next() {
            let option = &uppercase(word)[..];
            match (method, option) {
                (_, "WINDOW") => self.window = positive_count(&mut args, option)?,
                (_, "YIELD_SCORE_AS") => self.score_names[2] = Some(args.value(option)?),
                ("RRF", "CONSTANT") => constant = args.number(option)?,
                ("LINEAR", "ALPHA" | "BETA") => {
                    let weight = parse_number(args.value(option)?).filter(|it| it.is_finite());
                    let weight = weight.ok_or_else(|| bad_argument(option, "expected a number"))?;
                    weights[usize::from(option == "BETA")] = Some(weight);
                }
                _ => return Err(unknown(word, method)),
            }
        }
        self.method = match weights {
            _ if method == "RRF" => Method::Ranks(constant),
            [None, None] => Method::Linear(DEFAULT_WEIGHTS),
            [Some(alpha), Some(beta)] => Method::Linear([alpha, beta]),
            [None, _] => return Err("Missing value for ALPHA".to_owned()),
            [_, None] => return Err("Missing value for BETA".to_owned()),
        };
        Ok(())
    }

    fn parse_options(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        let mut has_limit = true;
        while let Some(word) = args.next() {
            let option = &uppercase(word)[..];
            match option {
                _ if self.clauses.parse(option, args)? => {}
                "COMBINE" => {
                    self.parse_method(args)?;
                    if self.score_names[2].is_none() && args.take("YIELD_SCORE_AS") {
                        self.score_names[2] = Some(args.value("YIELD_SCORE_AS")?);
                    }
                }
                "PARAMS" => {
                    let before = args.0;
                    self.parameters = &before[..=args.list(option)?.len()];
                }
                "NOSORT" => has_limit = false,
                "TIMEOUT" => _ = args.count(option)?,
                "FORMAT" if args.take("STRING") => {}
                "WITHCURSOR" | "WITHSCORES" | "EXPLAINSCORE" | "DIALECT" | "FORMAT" => {
                    return Err(unsupported(&format!("{option} in FT.HYBRID")));
                }
                _ => return Err(unknown(word, "FT.HYBRID")),
            }
        }
        if has_limit {
            self.clauses.arrange();
        }
        Ok(())
    }

    /// Of the text (0) or the filter of the vector (1).
    fn plan(&self, schema: &Schema, part: usize) -> Result<Plan, String> {
        let mut words = self.searches[part].clone();
        if !self.parameters.is_empty() {
            words.push(b"PARAMS");
            words.extend_from_slice(self.parameters);
        }
        let mut plan = Plan::parse(schema, &words)?;
        if !plan.query.distances.is_empty() {
            return Err(
                "Vector expressions are not allowed in FT.HYBRID SEARCH or FILTER".to_owned()
            );
        }
        // As in Redis, tags only select here, though they add to the scores of `FT.SEARCH`.
        for node in &mut plan.query.nodes {
            if node.operator.lookup().is_some_and(|it| matches!(it.class, Class::Tag(_))) {
                node.weight = 0.0;
            }
        }
        (plan.count, plan.with_scores) = (self.window, part == 0);
        Ok(plan)
    }

    fn add_vector(&self, schema: &Schema, query: &mut Query) -> Result<Metric, String> {
        let (name, fields) = (quoted(self.field), &schema.definition.fields);
        let number = schema.field_named(self.field).ok_or(format!("Unknown field `{name}`"))?;
        let FieldKind::Vector(shape) = &fields[number].kind else {
            return Err(format!("Expected a VECTOR field `{name}`"));
        };
        let mut pairs = self.parameters.get(1..).unwrap_or_default().as_chunks::<2>().0.iter();
        let pair = pairs.find(|pair| pair[0] == self.vector_name);
        let pair =
            pair.ok_or_else(|| format!("No such parameter `{}`", quoted(self.vector_name)))?;
        query.add_vector(number, shape, pair[1], self.reach).map(|()| shape.metric)
    }

    /// As in Redis, every `LOAD` comes first, and without one the reply has the key and the score.
    fn pipeline(&self, schema: &Schema) -> Result<Pipeline, String> {
        let is_load = |it: &&Clause| matches!(it, Clause::Load(_) | Clause::LoadAll);
        let (clauses, mut pipeline) = (self.clauses.list.iter(), Pipeline::default());
        let is_shown = !clauses.clone().any(|it| is_load(&it));
        let [text_name, vector_name, fused_name] = self.score_names;
        for (name, source, is_shown) in [
            (text_name, Source::PartialScore(0), true),
            (Some(KEY_NAME), Source::Key, is_shown),
            (fused_name.or(Some(SCORE_NAME)), Source::Score, is_shown || fused_name.is_some()),
            (vector_name, Source::PartialScore(1), true),
        ] {
            if let Some(name) = name {
                let number = pipeline.add_column(name, Some(source))?;
                pipeline.columns[number].is_shown = is_shown;
            }
        }
        for clause in clauses.clone().filter(is_load).chain(clauses.filter(|it| !is_load(it))) {
            pipeline.add(schema, clause)?;
        }
        pipeline.finish(schema);
        Ok(pipeline)
    }
}

/// From the words after the index's name.
pub(super) fn parse(schema: &Schema, words: &[&[u8]]) -> Result<Aggregation, String> {
    let search: Vec<&[u8]> = vec![b"*", b"DIALECT", b"2"];
    let mut parts = Parts {
        searches: [search.clone(), search],
        parameters: &[],
        field: b"",
        vector_name: b"",
        reach: Reach::Nearest(DEFAULT_COUNT),
        method: Method::Ranks(DEFAULT_RANK_CONSTANT),
        window: DEFAULT_WINDOW,
        score_names: [None; 3],
        clauses: Clauses::default(),
    };
    let args = &mut Arguments(words);
    parts.parse_text(args)?;
    parts.parse_vector(args)?;
    parts.parse_options(args)?;
    let (plan, mut vector_plan) = (parts.plan(schema, 0)?, parts.plan(schema, 1)?);
    let metric = parts.add_vector(schema, &mut vector_plan.query)?;
    order_by(&mut vector_plan, Property::Distance(0));
    let fusion = Some(Box::new(Fusion { vector_plan, metric, method: parts.method }));
    Ok(Aggregation { plan, fusion, pipeline: parts.pipeline(schema)?, cursor: None })
}

impl Fusion {
    /// From 1 for equal vectors down to 0, if those of an inner product have the length 1.
    fn similarity(&self, distance: f64) -> f64 {
        if self.metric == Metric::L2 { 1.0 / (1.0 + distance) } else { (2.0 - distance) / 2.0 }
    }

    /// Adds the hits of the vector to those of the text, and orders all by their fused scores.
    pub async fn fuse<'a>(
        &'a self,
        of_text: Hits<'a>,
        snapshot: &'a Snapshot,
        meter: &'a Meter,
    ) -> Result<Hits<'a>, String> {
        let lists = [of_text, Hits::find(&self.vector_plan, snapshot, meter).await?];
        // Both hits of a key become neighbours, in the order in which equal results come.
        let mut by_key = Table::default();
        for (part, list) in lists.iter().enumerate() {
            for hit in 0..list.reversed.len() {
                let key = list.tie_key(hit);
                by_key.push(&key, &(2 * hit + part).to_le_bytes(), meter);
                meter.spend(100 + key.len()).await;
            }
        }
        by_key.sort(meter).await;
        let (mut merged, mut by_score) = (Vec::new(), Table::default());
        let (mut fused, mut scores) = (0.0, [None; 2]);
        for at in 0..by_key.len() {
            let number = number_in(by_key.payload(at));
            let (hit, part) = (number / 2, number % 2);
            let (document, mut score) = lists[part].reversed[hit];
            if part == 1 {
                let distance = lists[part].distance(hit, 0, meter).await;
                // A vector of zeros has no cosine. That must not wipe out the score of the text.
                score = distance.filter(|it| !it.is_nan()).map_or(0.0, |it| self.similarity(it));
            }
            scores[part] = Some(score);
            fused += match self.method {
                Method::Ranks(constant) => {
                    1.0 / (constant + (lists[part].reversed.len() - hit) as f64)
                }
                Method::Linear(weights) => weights[part] * score,
            };
            if by_key.ends_run(at) {
                let mut key = Vec::new();
                Value::Number(fused).put_ordered(&mut key, true);
                by_score.push(&key, &merged.len().to_le_bytes(), meter);
                merged.push(((document, fused), scores));
                meter.hold(2 * size_of_val(&merged[0]));
                (fused, scores) = (0.0, [None; 2]);
            }
            meter.spend(100).await;
        }
        by_score.sort(meter).await;
        let (plan, schema, total) = (lists[0].plan, lists[0].schema, merged.len());
        let mut hits =
            Hits { plan, schema, total, reversed: Vec::new(), partial_scores: Vec::new() };
        for at in (0..total).rev() {
            let (hit, scores) = merged[number_in(by_score.payload(at))];
            hits.reversed.push(hit);
            hits.partial_scores.push(scores);
            meter.spend(20).await;
        }
        Ok(hits)
    }
}

fn number_in(payload: &[u8]) -> usize {
    usize::from_le_bytes(*payload.first_chunk().expect("a number was stored"))
}
