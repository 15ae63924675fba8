//! The functions that configure `cjson`. Each changes the options that it gets, and returns them all.
//! Redis keeps a change for all later scripts of all clients. Here it ends with its script.

use super::native::Call;
use super::stack::{Result, Value};
use std::cell::Cell;

#[derive(Clone, Copy)]
pub struct JsonOptions {
    /// An array is too sparse if its last index is above `sparse_safe`, and above `sparse_ratio` times
    /// its items. It then becomes an object or an error. With a ratio of 0, none is too sparse.
    pub converts_sparse: bool,
    pub sparse_ratio: i32,
    pub sparse_safe: i32,
    pub encode_depth_max: i32,
    pub decode_depth_max: i32,
    /// Significant digits of numbers.
    pub precision: i32,
    pub encode_invalid: InvalidNumbers,
    /// Whether numbers that JSON does not allow are read.
    pub decodes_invalid: bool,
    /// Whether decoded arrays get the metatable that keeps them arrays when they are empty.
    pub marks_arrays: bool,
    /// In Redis it only saves allocations.
    keeps_buffer: bool,
}

/// What becomes of infinity and NaN.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum InvalidNumbers {
    Refused,
    Written,
    Null,
}

impl Default for JsonOptions {
    fn default() -> Self {
        JsonOptions {
            converts_sparse: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            precision: 14,
            encode_invalid: InvalidNumbers::Refused,
            decodes_invalid: true,
            marks_arrays: false,
            keeps_buffer: true,
        }
    }
}

type Setter = fn(&Call<'_>, &mut JsonOptions) -> Result<()>;

/// The name of each function, and what it does with each of its arguments.
pub static JSON_SETTERS: [(&str, &[Setter]); 8] = [
    (
        "encode_sparse_array",
        &[
            |call, options| switch(call, &mut options.converts_sparse),
            |call, options| integer(call, 2, &mut options.sparse_ratio, 0, i32::MAX),
            |call, options| integer(call, 3, &mut options.sparse_safe, 0, i32::MAX),
        ],
    ),
    ("encode_max_depth", &[|call, it| integer(call, 1, &mut it.encode_depth_max, 1, i32::MAX)]),
    ("decode_max_depth", &[|call, it| integer(call, 1, &mut it.decode_depth_max, 1, i32::MAX)]),
    ("encode_number_precision", &[|call, it| integer(call, 1, &mut it.precision, 1, 14)]),
    ("encode_keep_buffer", &[|call, options| switch(call, &mut options.keeps_buffer)]),
    ("encode_invalid_numbers", &[encode_invalid]),
    ("decode_invalid_numbers", &[|call, options| switch(call, &mut options.decodes_invalid)]),
    ("decode_array_with_array_mt", &[|call, options| switch(call, &mut options.marks_arrays)]),
];

/// One call of a function of [`JSON_SETTERS`].
pub fn configure(call: &Call<'_>, setters: &[Setter], options: &Cell<JsonOptions>) -> Result<()> {
    if call.count() > setters.len() {
        return Err(call.bad_argument(setters.len() + 1, "found too many arguments"));
    }
    let mut changed = options.get();
    let result = setters.iter().try_for_each(|setter| setter(call, &mut changed));
    options.set(changed);
    result
}

fn integer(call: &Call<'_>, place: usize, option: &mut i32, min: i32, max: i32) -> Result<()> {
    let number = call.int_or(place, *option)?;
    if !(min..=max).contains(&number) {
        // Redis blames the first argument for all.
        return Err(call.bad_argument(1, &format!("expected integer between {min} and {max}")));
    }
    *option = number;
    call.push_number(number)
}

/// The place of the first argument among `names`, of which a boolean means the first or the second.
fn choice(call: &Call<'_>, names: &[&str]) -> Result<Option<usize>> {
    match call.get(1) {
        None | Some(Value::Nil) => Ok(None),
        Some(Value::Boolean(truth)) => Ok(Some(usize::from(truth))),
        Some(_) => {
            let given = call.text(1)?;
            let given = String::from_utf8_lossy(&given);
            let invalid = || call.bad_argument(1, &format!("invalid option '{given}'"));
            names.iter().position(|name| given == *name).map(Some).ok_or_else(invalid)
        }
    }
}

fn switch(call: &Call<'_>, option: &mut bool) -> Result<()> {
    *option = choice(call, &["off", "on"])?.map_or(*option, |place| place == 1);
    call.stack.push_boolean(*option)
}

fn encode_invalid(call: &Call<'_>, options: &mut JsonOptions) -> Result<()> {
    use InvalidNumbers::{Null, Refused, Written};
    if let Some(place) = choice(call, &["off", "on", "null"])? {
        options.encode_invalid = [Refused, Written, Null][place];
    }
    match options.encode_invalid {
        Null => call.push_string(b"null"),
        other => call.stack.push_boolean(other == Written),
    }
}
