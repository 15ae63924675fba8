//! Tests of indexes and searches, on keys without a store.

pub(super) mod aggregations;
mod bounds;
mod generated_aggregations;
mod highlight;
mod hybrid;
mod languages;
mod meaning;
mod plain_scan;
mod shortcuts;
mod structures;

use super::sandbox::Sandbox;
use raftkv_util::resp::Version;

fn split(line: &str) -> Vec<&[u8]> {
    line.split(' ').filter(|word| !word.is_empty()).map(str::as_bytes).collect()
}

fn sandbox(definition: &str) -> Sandbox {
    Sandbox::new(&split(definition), 1000).unwrap()
}

fn floats(numbers: &[f32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_le_bytes()).collect()
}

/// The values of a reply without its structure, between spaces.
fn flat(reply: &[u8]) -> String {
    let reply = String::from_utf8_lossy(reply);
    let is_length =
        |line: &&str| line.strip_prefix(['*', '$']).is_some_and(|it| it.parse::<u32>().is_ok());
    let values = reply.lines().filter(|line| !is_length(line));
    values.map(|line| line.trim_start_matches(':')).collect::<Vec<_>>().join(" ")
}

impl Sandbox {
    fn set(&mut self, key: &str, values: &[&str]) {
        self.write(key.as_bytes(), &values.iter().map(|it| it.as_bytes()).collect::<Vec<_>>());
    }

    fn ask(&mut self, query: &str, options: &str) -> String {
        flat(&self.search(&[vec![query.as_bytes()], split(options)].concat(), Version::Resp2))
    }

    /// In dialect 2, with the parameter `$q`.
    fn ask_near(&mut self, query: &str, vector: &[u8], options: &str) -> String {
        let words =
            [vec![query.as_bytes()], split(options), split("DIALECT 2 PARAMS 2 q"), vec![vector]];
        flat(&self.search(&words.concat(), Version::Resp2))
    }

    /// The names of the hits in dialect 2, sorted.
    fn find(&mut self, query: &str) -> String {
        self.find_with(query, "DIALECT 2")
    }

    fn find_with(&mut self, query: &str, options: &str) -> String {
        let reply = self.ask(query, &format!("NOCONTENT LIMIT 0 10000 {options}"));
        if reply.starts_with('-') {
            return reply;
        }
        let mut names: Vec<_> = reply.split(' ').skip(1).collect();
        names.sort_unstable();
        names.join(" ")
    }
}
