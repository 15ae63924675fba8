//! `GROUPBY`: sorts the rows by their keys, and reduces each run of equal keys. So groups come in the
//! order of their keys at every node, and no choice of keys can make a hash table slow.

use super::reducers::{Reducer, Reduction};
use super::row::Row;
use super::table::Table;
use super::value::Value;

/// A row with lists may belong to very many groups. Each counts so much towards the row's limit.
const MEMBERSHIP_BYTES: usize = 32;

pub(super) struct Grouping {
    pub keys: Vec<usize>,
    pub reducers: Vec<Reducer>,
}

impl Grouping {
    /// Adds the inputs of the reducers to `members`, under the key of each group of the row. A list
    /// gives a group for each of its elements.
    pub async fn offer(&self, row: &mut Row<'_>, members: &mut Table) -> Result<(), String> {
        let mut inputs = Vec::new();
        for column in self.reducers.iter().flat_map(Reducer::columns) {
            row.charge(row.values[column].bytes())?;
            row.values[column].put(&mut inputs);
        }
        let values: Vec<_> = self.keys.iter().map(|column| row.values[*column].clone()).collect();
        // For each value in `key`: its further elements, and where it begins.
        let (mut key, mut open) = (Vec::new(), Vec::new());
        loop {
            while let Some(value) = values.get(open.len()) {
                let (mut elements, start) = (value.elements(), key.len());
                let first = elements.next().unwrap_or(Value::Null);
                row.charge(first.bytes())?;
                first.put(&mut key);
                open.push((elements, start));
            }
            row.charge(MEMBERSHIP_BYTES + key.len() + inputs.len())?;
            members.push(&key, &inputs, row.meter);
            row.meter.spend(0).await;
            loop {
                let Some((elements, start)) = open.last_mut() else { return Ok(()) };
                key.truncate(*start);
                if let Some(element) = elements.next() {
                    element.put(&mut key);
                    break;
                }
                open.pop();
            }
        }
    }

    /// The rows of the groups.
    pub async fn reduce(
        &self,
        mut members: Table,
        row: &mut Row<'_>,
        rng: &mut fastrand::Rng,
    ) -> Result<Table, String> {
        let (meter, mut groups) = (row.meter, Table::default());
        if !self.keys.is_empty() {
            members.sort(meter).await;
        }
        let mut reductions: Vec<_> = self.reducers.iter().map(Reduction::new).collect();
        for at in 0..members.len() {
            let mut inputs = members.payload(at);
            meter.spend(30 + members.key(at).len() / 8 + inputs.len()).await;
            for reduction in &mut reductions {
                reduction.add(&mut inputs, rng, meter).await;
            }
            if members.ends_run(at) {
                row.begin(0, members.key(at));
                for (number, reduction) in reductions.iter_mut().enumerate() {
                    let value = reduction.finish(row).await?;
                    row.values[self.keys.len() + number] = value;
                }
                let mut stored = Vec::new();
                row.put(&mut stored)?;
                groups.push(&[], &stored, meter);
            }
        }
        members.clear(meter);
        Ok(groups)
    }
}
