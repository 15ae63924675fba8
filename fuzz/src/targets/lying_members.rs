//! A whole replica with its disk, among nodes that lie. Input: all that happens to it, as
//! `tests/support/lies/mod.rs` reads it.

pub fn run(input: &[u8]) {
    crate::support::lies::run(input);
}
