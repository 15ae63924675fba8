//! The modules of Redis whose commands are built in. Clients look for them before they send any.

use super::resp::{Version, put_array, put_bulk, put_integer, put_map};

/// Each with the version whose replies raftkv gives.
pub const MODULES: &[(&str, i64)] = &[("ReJSON", 80400), ("search", 80400)];

/// The list in `MODULE LIST` and `HELLO`.
pub fn put_modules(out: &mut Vec<u8>, version: Version) {
    put_array(out, MODULES.len());
    for (name, number) in MODULES {
        put_map(out, version, 4);
        ["name", name, "ver"].iter().for_each(|word| put_bulk(out, word.as_bytes()));
        put_integer(out, *number);
        ["path", "", "args"].iter().for_each(|word| put_bulk(out, word.as_bytes()));
        put_array(out, 0);
    }
}
