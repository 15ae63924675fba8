//! The functions of `REDUCE`. All are exact, also those that Redis estimates.

use super::clauses::Reduce;
use super::row::Row;
use super::steps::without_at;
use super::table::Table;
use super::value::Value;
use crate::arguments::{Arguments, quoted, unsupported, uppercase};
use crate::meter::Meter;

/// As in Redis.
const SAMPLE_VALUES_MAX: usize = 1000;
const ELEMENT_WORK: usize = 30;

#[derive(Clone, Copy, PartialEq)]
enum Function {
    Count,
    Sum,
    Average,
    Min,
    Max,
    Deviation,
    CountDistinct,
    List,
    Quantile(f64),
    Sample(usize),
    /// With the column of `BY`, and whether its order is descending.
    First(Option<(usize, bool)>),
}

pub(super) struct Reducer {
    function: Function,
    column: Option<usize>,
}

impl Reduce<'_> {
    pub fn column_name(&self) -> Vec<u8> {
        if let Some(name) = self.name {
            return name.to_vec();
        }
        let mut name = [b"__generated_alias", self.function].concat();
        for (at, word) in self.arguments.iter().enumerate() {
            name.extend((at > 0).then_some(b','));
            name.extend_from_slice(without_at(word));
        }
        name.to_ascii_lowercase()
    }
}

impl Reducer {
    pub fn parse(
        reduce: &Reduce,
        column_named: &mut dyn FnMut(&[u8]) -> Result<usize, String>,
    ) -> Result<Reducer, String> {
        let (name, mut args) = (&uppercase(reduce.function)[..], Arguments(reduce.arguments));
        let input = if name == "COUNT" { None } else { args.next() };
        let function = match name {
            "COUNT" => Function::Count,
            "SUM" => Function::Sum,
            "AVG" => Function::Average,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "STDDEV" => Function::Deviation,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "TOLIST" => Function::List,
            "QUANTILE" => {
                let share = Some(args.number(name)?).filter(|it| *it <= 1.0);
                if !args.0.is_empty() {
                    // The resolution of an estimate.
                    args.count(name)?;
                }
                Function::Quantile(share.ok_or("Percentage must be between 0.0 and 1.0")?)
            }
            "RANDOM_SAMPLE" => {
                let size = Some(args.count(name)?).filter(|it| *it <= SAMPLE_VALUES_MAX);
                Function::Sample(size.ok_or("Sample size too large")?)
            }
            "FIRST_VALUE" if args.take("BY") => {
                let column = column_named(args.value(name)?)?;
                Function::First(Some((column, !args.take("ASC") && args.take("DESC"))))
            }
            "FIRST_VALUE" => Function::First(None),
            "HLL" | "HLL_SUM" | "COLLECT" => return Err(unsupported(&format!("REDUCE {name}"))),
            _ => return Err(format!("No such reducer: {}", quoted(reduce.function))),
        };
        if let Some(word) = args.next() {
            return Err(format!("Unknown argument `{}` for {name}", quoted(word)));
        } else if input.is_none() && function != Function::Count {
            return Err(format!("Missing arguments for {name}"));
        }
        Ok(Reducer { function, column: input.map(column_named).transpose()? })
    }

    /// Those whose values [`Reduction::add`] takes.
    pub fn columns(&self) -> impl Iterator<Item = usize> + use<> {
        let order =
            if let Function::First(Some((it, _))) = self.function { Some(it) } else { None };
        [self.column, order].into_iter().flatten()
    }
}

/// A reducer within one group.
pub(super) struct Reduction {
    function: Function,
    /// The rows or the numbers that it has taken.
    count: usize,
    /// Their sum, their least or greatest, or their mean for a deviation.
    number: f64,
    /// The sum of their squared distances from that mean, by Welford's method.
    squares: f64,
    /// The first value, and the encoded value by which it is first.
    first: Option<(Value, Vec<u8>)>,
    /// Encoded values as keys. A sample has them as payloads, under random keys.
    values: Table,
}

impl Reduction {
    pub fn new(reducer: &Reducer) -> Self {
        Reduction::of(reducer.function)
    }

    fn of(function: Function) -> Self {
        let number = match function {
            Function::Min => f64::INFINITY,
            Function::Max => f64::NEG_INFINITY,
            _ => 0.0,
        };
        Reduction {
            function,
            count: 0,
            number,
            squares: 0.0,
            first: None,
            values: Table::default(),
        }
    }

    /// Takes its own values from the encoded `inputs`.
    pub async fn add(&mut self, inputs: &mut &[u8], rng: &mut fastrand::Rng, meter: &Meter) {
        let value =
            if self.function == Function::Count { Value::Null } else { Value::take(inputs) };
        match self.function {
            Function::First(order) => self.add_first(value, order, inputs),
            Function::Deviation | Function::List | Function::Quantile(_) | Function::Sample(_) => {
                for element in value.elements() {
                    self.add_value(&element, rng, meter);
                    meter.spend(ELEMENT_WORK).await;
                }
            }
            _ => self.add_value(&value, rng, meter),
        }
        meter.spend(ELEMENT_WORK).await;
    }

    fn add_first(&mut self, value: Value, order: Option<(usize, bool)>, inputs: &mut &[u8]) {
        let mut key = Vec::new();
        if let Some((_, is_descending)) = order {
            let by = Some(Value::take(inputs)).filter(|it| !it.is_absent());
            by.unwrap_or_default().put_ordered(&mut key, is_descending);
        }
        if self.first.as_ref().is_none_or(|(_, least)| key < *least) {
            self.first = Some((value, key));
        }
    }

    fn add_value(&mut self, value: &Value, rng: &mut fastrand::Rng, meter: &Meter) {
        let mut encoded = Vec::new();
        match (self.function, value.number()) {
            (Function::Count, _) => {}
            (Function::CountDistinct, _) if value.is_absent() => {}
            (Function::CountDistinct | Function::List, _) => {
                value.put(&mut encoded);
                self.values.push(&encoded, &[], meter);
            }
            (Function::Sample(_), _) => {
                value.put(&mut encoded);
                self.values.push(&rng.u64(..).to_le_bytes(), &encoded, meter);
            }
            (Function::First(_), _) | (_, None) => return,
            (Function::Quantile(_), Some(number)) => {
                Value::Number(number).put(&mut encoded);
                self.values.push(&encoded, &[], meter);
            }
            (Function::Sum | Function::Average, Some(number)) => self.number += number,
            (Function::Min, Some(number)) => self.number = self.number.min(number),
            (Function::Max, Some(number)) => self.number = self.number.max(number),
            (Function::Deviation, Some(number)) => {
                let distance = number - self.number;
                self.number += distance / (self.count + 1) as f64;
                self.squares += distance * (number - self.number);
            }
        }
        self.count += 1;
    }

    /// The value of the group, which counts towards this row. The next group may follow.
    pub async fn finish(&mut self, row: &mut Row<'_>) -> Result<Value, String> {
        let (mut list, mut distinct) = (Vec::new(), 0);
        self.values.sort(row.meter).await;
        for at in 0..self.values.len() {
            let is_distinct = self.values.ends_run(at);
            let element = match self.function {
                Function::List if is_distinct => self.values.key(at),
                Function::Sample(size) if at < size => self.values.payload(at),
                _ => &[],
            };
            distinct += usize::from(is_distinct);
            row.charge(element.len())?;
            list.extend_from_slice(element);
            row.meter.spend(self.values.key(at).len() / 8).await;
        }
        let value = self.value(list, distinct);
        self.values.clear(row.meter);
        *self = Reduction::of(self.function);
        row.meter.spend(ELEMENT_WORK).await;
        Ok(value)
    }

    fn value(&self, list: Vec<u8>, distinct: usize) -> Value {
        let count = self.count as f64;
        Value::Number(match self.function {
            Function::List | Function::Sample(_) => return Value::List(list.into()),
            Function::First(_) => {
                return self.first.as_ref().map_or(Value::Null, |(it, _)| it.or_null().clone());
            }
            Function::Count => count,
            Function::CountDistinct => distinct as f64,
            Function::Sum | Function::Quantile(_) if self.count == 0 => f64::NAN,
            Function::Sum | Function::Min | Function::Max => self.number,
            Function::Average => self.number / count,
            Function::Deviation if self.count < 2 => 0.0,
            Function::Deviation => (self.squares / (count - 1.0)).sqrt(),
            Function::Quantile(share) => {
                let rank = ((share * count).ceil() as usize).max(1);
                return Value::take(&mut self.values.key(rank - 1));
            }
        })
    }
}
