//! Prometheus's text format, version 0.0.4.

use std::fmt::{self, Display, Write};
use std::ops::AddAssign;
use std::time::Duration;

pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Debug, Default)]
pub struct Exposition {
    text: String,
}

/// A number with a fraction, in billionths, because durations have nanoseconds. Unlike those of
/// `f64`, its sums have no rounding errors.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decimal(u128);

impl Decimal {
    const ONE: u128 = 1_000_000_000;

    #[inline]
    pub(super) fn times(self, count: u32) -> Self {
        Decimal(self.0 * u128::from(count))
    }

    pub const fn whole(number: u64) -> Self {
        Decimal(number as u128 * Self::ONE)
    }

    /// A duration in seconds.
    pub const fn seconds(time: Duration) -> Self {
        Decimal(time.as_nanos())
    }
}

impl AddAssign for Decimal {
    fn add_assign(&mut self, other: Self) {
        self.0 += other.0;
    }
}

impl Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, billionths) = (self.0 / Self::ONE, self.0 % Self::ONE);
        let digits = format!("{whole}.{billionths:09}");
        f.write_str(digits.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// A histogram: ascending upper bounds, each with the number of values between it and the bound before.
#[derive(Debug, Clone, Copy)]
pub struct Buckets<'a> {
    pub bounds: &'a [Decimal],
    pub counts: &'a [u64],
    /// Number of all values, including those above the last bound.
    pub count: u64,
    pub sum: Decimal,
}

impl Exposition {
    /// A value that rises and falls.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.one(name, help, "gauge", &value);
    }

    /// A value that only rises while the process lives. Its name ends in `_total`.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.one(name, help, "counter", &value);
    }

    /// A gauge for each value of some labels.
    pub fn gauges<'a, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'a str, V)>,
    ) {
        let mut has_head = false;
        for (of, value) in values {
            if !std::mem::replace(&mut has_head, true) {
                self.head(name, help, "gauge");
            }
            self.sample(name, &[(label, of)], &value);
        }
    }

    /// A counter for each value of a label.
    pub fn counters<'a, V: Display>(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        values: impl IntoIterator<Item = (&'a str, V)>,
    ) {
        self.head(name, help, "counter");
        for (of, value) in values {
            self.sample(name, &[(label, of)], &value);
        }
    }

    /// A gauge that is always 1. Its labels carry the information.
    pub fn info(&mut self, name: &str, help: &str, labels: &[(&str, &str)]) {
        self.head(name, help, "gauge");
        self.sample(name, labels, &1);
    }

    pub fn histogram(&mut self, name: &str, help: &str, buckets: Buckets<'_>) {
        self.head(name, help, "histogram");
        self.buckets(name, &[], buckets);
    }

    /// The samples of one histogram, after [`Exposition::head`].
    pub fn buckets(&mut self, name: &str, labels: &[(&str, &str)], buckets: Buckets<'_>) {
        let bucket = format!("{name}_bucket");
        let mut below = 0;
        for (bound, count) in buckets.bounds.iter().zip(buckets.counts) {
            below += count;
            self.sample(&bucket, &[labels, &[("le", &bound.to_string())]].concat(), &below);
        }
        self.sample(&bucket, &[labels, &[("le", "+Inf")]].concat(), &buckets.count);
        self.sample(&format!("{name}_sum"), labels, &buckets.sum);
        self.sample(&format!("{name}_count"), labels, &buckets.count);
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.text.into_bytes()
    }

    fn one(&mut self, name: &str, help: &str, kind: &str, value: &dyn Display) {
        self.head(name, help, kind);
        self.sample(name, &[], value);
    }

    /// Begins a metric whose samples follow one by one.
    pub fn head(&mut self, name: &str, help: &str, kind: &str) {
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: &dyn Display) {
        self.text.push_str(name);
        for (at, (label, of)) in labels.iter().enumerate() {
            let before = if at == 0 { '{' } else { ',' };
            let of = of.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let _ = write!(self.text, "{before}{label}=\"{of}\"");
        }
        let after = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.text, "{after} {value}");
    }
}
