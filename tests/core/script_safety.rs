//! Redis has changed its copy of Lua 5.1.5, mostly for safety. This table has each change up to December
//! 2026, and what takes its place here. Its tests are in this file, or in `script.rs`. `tostring` shows
//! addresses as in Redis 8.8, because scripts tell tables apart by them.
//!
//! | what Redis prevents | here |
//! |---|---|
//! | the parser frees a chunk's name (CVE-2025-49844) | `loadstring` in `prelude.lua` |
//! | `unpack` and indexes overflow (CVE-2025-46817) | `tables.rs`; `-fwrapv` in `build.rs` |
//! | long brackets overflow an `int` (CVE-2025-46819) | `CODE_BYTES_MAX` in `loading.rs` |
//! | missing arguments overflow the stack (CVE-2014-5461) | `lua-src` has the same change |
//! | compiled code is loaded | `prelude.lua` and `interpreter.rs` refuse it |
//! | long strings have one hash | `raftkv_lua.h` |
//! | a pattern runs for ever, or overflows the C stack | `pattern.rs` |
//! | scripts change shared tables (CVE-2025-46818) | the read-only tables of `prelude.lua` |
//! | finalizers run when the state closes (CVE-2024-46981) | there is no userdata |
//! | `os` reaches the machine | it is not opened |
//! | `bit.tohex` overflows its buffer (CVE-2024-31449) | `library.rs` |
//! | `cjson` and `cmsgpack` overflow (CVE-2022-24834, CVE-2018-11218) | `json.rs`, `msgpack.rs` |
//! | `struct` overflows (CVE-2015-8080, CVE-2018-11219, CVE-2020-14147) | `structs.rs` |

use crate::script::{check_errors, reply};
use crate::targets::scripts::eval;
use raftkv_protocol::redis::resp::Version;
use raftkv_script::Scripts;

/// The compiler reads an empty text twice, and the second time the collector may run. Few live chunks
/// make many cycles, and names of different lengths move one's decisive step to that moment.
#[test]
fn a_chunk_keeps_its_name_up_to_a_zero_byte() {
    let text = r"local chunks, wrong = {}, 0
        local function name(n) return n .. ('x'):rep(40 + n % 17) .. '\0' end
        for n = 1, 5000 do
            local old = chunks[n % 300]
            if old and not string.dump(old):find(name(n - 300), 1, true) then wrong = wrong + 1 end
            chunks[n % 300] = loadstring('', name(n))
        end
        return wrong";
    assert_eq!(reply(text), ":0");
    assert_eq!(reply(r"return select(2, loadstring('(', '=a\0b')):sub(1, 4)"), "$4 a:1:");
    assert_eq!(reply(r"return loadstring('return 7', '\0')()"), ":7");
}

#[test]
fn indexes_at_the_ends_of_an_int_stay_within_their_table() {
    for (text, expected) in [
        ("return unpack({1, [-2^31] = 7}, -2^31, -2^31)", ":7"),
        ("return unpack({1, [2^31 - 1] = 7}, 2^31 - 1, 2^31 - 1)", ":7"),
        ("return select('#', unpack({1}, 2^31 - 1, -2^31))", ":0"),
        ("local t = {1, 2} return {t[-2^31] == nil, rawget(t, -2^31) == nil}", "*2 :1 :1"),
        ("return select('#', ipairs({})({1, 2}, 2^31 - 1))", ":0"),
        ("return {('abc'):byte(-2^31, 2^31 - 1)}", "*3 :97 :98 :99"),
        ("return ('abc'):sub(-2^31, 2^31 - 1)", "$3 abc"),
        ("return (''):rep(2^31 - 1) .. ('a'):rep(-2^31)", "$0"),
    ] {
        assert_eq!(reply(text), expected, "{text}");
    }
    check_errors("too many results to unpack", &["unpack({1}, -2, 2^31 - 1)"]);
    check_errors("index out of range", &["select(-2^31, 1)"]);
}

#[test]
fn long_brackets_end_only_at_their_own_level() {
    let text = "local level = ('='):rep(1e5) \
        return loadstring('return [' .. level .. '[a]]b]' .. level .. ']')()";
    assert_eq!(reply(text), "$4 a]]b");
    check_errors("invalid long string delimiter", &["return [==a"]);
    check_errors("unfinished long string", &["return [==[a]=]"]);
}

/// Each depth meets the end of the stack at another place.
#[test]
fn a_function_with_many_parameters_may_get_no_arguments() {
    let names: Vec<_> = (0..190).map(|place| format!("p{place}")).collect();
    let text = format!(
        "local function wide({}, ...) return p189 == nil and select('#', ...) + 1 end \
        local function deep(n) return n == 0 and 0 or wide() + deep(n - 1) end return deep(150)",
        names.join(", ")
    );
    assert_eq!(reply(&text), ":150");
}

#[test]
fn tostring_tells_tables_apart_and_format_takes_no_pointer() {
    assert_eq!(reply("local a, b = {}, {} return tostring(a) ~= tostring(b)"), ":1");
    check_errors("string expected", &["string.format('%s', {})"]);
    check_errors("invalid option", &["string.format('%p', 1)"]);
}

#[test]
fn only_tables_get_a_metatable_and_none_is_finalized() {
    let texts = ["nil", "1", "true", "''", "type", "cjson.null"]
        .map(|it| format!("setmetatable({it}, {{}})"));
    check_errors("table expected", &texts.each_ref().map(String::as_str));
    let text = "local weak = setmetatable({setmetatable({}, {__gc = error})}, {__mode = 'v'}) \
        while weak[1] do local _ = {} end return 1";
    assert_eq!(reply(text), ":1");
}

#[test]
fn libraries_take_extreme_sizes_and_offsets() {
    for (text, expected) in [
        ("return bit.tohex(65535, -2^31)", "$8 0000FFFF"),
        ("return bit.tohex(65535, 2^31 - 1)", "$8 0000ffff"),
        (r"return cmsgpack.unpack('\210\128\0\0\0') == -2^31", ":1"),
        (r"return cmsgpack.unpack('\211\128\0\0\0\0\0\0\0') == -2^63", ":1"),
        ("return #cmsgpack.pack(unpack({}, 1, 3000))", ":3000"),
    ] {
        assert_eq!(reply(text), expected, "{text}");
    }
    check_errors(
        "integral size overflow",
        &["struct.pack('>I2147483648', 1)", "struct.size('c4294967297')"],
    );
    check_errors("larger than limit", &["struct.pack('I2147483647', 1)"]);
    check_errors("offset must be 1 or greater", &["struct.unpack('b', 'a', 0)"]);
    check_errors(
        "data string too short",
        &[
            "struct.unpack('b', 'a', -1)",
            "struct.unpack('s', 'a', 2^63)",
            "struct.unpack('c2147483647', 'a')",
            r"struct.unpack('bc0', '\255a')",
        ],
    );
    check_errors("Missing bytes", &[r"cmsgpack.unpack('\219\255\255\255\255a')"]);
    check_errors("offset", &["cmsgpack.unpack_one('a', 2)", "cmsgpack.unpack_limit('a', 1, -1)"]);
    let many = "local s, t = ('\\0'):rep(1e6), {} for i = 1, 4000 do t[i] = s end";
    assert!(reply(&format!("{many} return #cjson.encode(t)")).starts_with("-ERR "));
}

#[test]
fn an_error_that_quotes_the_first_line_is_one_line() {
    for text in ["#!lua\x0bx\r+OK\n", "#!lua flags=a\r+OK\n", "return 'a\r\n+OK"] {
        let said = eval(&mut Scripts::default(), text.into(), Version::Resp2);
        let line = said.strip_suffix(b"\r\n").expect("a whole reply");
        assert!(
            line.starts_with(b"-ERR") && !line.contains(&b'\r') && !line.contains(&b'\n'),
            "{text}"
        );
    }
}
