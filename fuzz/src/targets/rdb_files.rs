//! The files that `cltraft import --from-rdb` reads, and that a Redis sends to `--follow`.

use raftkv_kv::rewrite_rdb;

/// It makes no difference where a file is cut into pieces, and an export of its keys reads back the same.
pub fn run(input: &[u8]) {
    let whole = rewrite_rdb(input, input.len().max(1));
    assert_eq!(rewrite_rdb(input, 1 + input.len() % 7), whole);
    if let Ok(exported) = whole {
        assert_eq!(rewrite_rdb(&exported, 64).as_ref(), Ok(&exported));
    }
}
