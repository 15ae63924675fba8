//! The sandbox of scripts: what it exposes, where it ends a script, and what it lets through. Equality
//! with Redis is tested against a real server, in `tests/interop/redis/scripts.rs`.

use crate::targets::scripts::{eval, survey};
use raftkv_host::simulation::{self, Event, Host, Listener, Socket};
use raftkv_protocol::redis::REDIS_VERSION;
use raftkv_protocol::redis::resp::Version;
use raftkv_script::{Loading, SCRIPT_MEMORY_MAX, SCRIPTS_MAX, Script, Scripts, convert_reply};
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

const TOO_LONG: &str = "the script takes too long";
/// A table of 101 items whose length is half a billion.
const SPARSE: &str =
    "local t = {} for i = 0, 70 do t[-i] = 1 end for i = 29, 0, -1 do t[2^i] = i end";

/// A machine on which a microsecond passes with each look at the clock. So the metered work of a script
/// decides whether it ends in time, and the speed of the real machine does not.
#[derive(Default)]
struct CountingClock(Cell<u64>);

impl Host for CountingClock {
    fn since_boot(&self) -> Duration {
        Duration::from_micros(self.0.replace(self.0.get() + 1))
    }

    fn unix_time(&self) -> Duration {
        Duration::ZERO
    }

    fn resident_bytes(&self) -> usize {
        0
    }

    fn listen(self: Rc<Self>) -> Box<dyn Listener> {
        unreachable!("a script has no network")
    }

    fn connect(self: Rc<Self>, _: SocketAddr) -> Box<dyn Socket> {
        unreachable!("a script has no network")
    }

    fn raise(&self, _: i32) {
        unreachable!("a script sends no signal")
    }

    fn take_events(&self) -> Vec<Event> {
        Vec::new()
    }
}

fn reply_in(scripts: &mut Scripts, text: &str, version: Version) -> String {
    let clock = Rc::new(CountingClock::default());
    simulation::on(clock, || reply_in_real_time(scripts, text, version))
}

fn reply_in_real_time(scripts: &mut Scripts, text: &str, version: Version) -> String {
    String::from_utf8_lossy(&eval(scripts, text.into(), version)).trim_end().replace("\r\n", " ")
}

pub fn reply(text: &str) -> String {
    reply_in(&mut Scripts::default(), text, Version::Resp2)
}

/// Each script fails with an error that has this text, and the interpreter works afterwards.
pub fn check_errors(expected: &str, texts: &[&str]) {
    // What must end for its time runs by the real clock, because its steps may be arbitrarily slow.
    let run = if expected == TOO_LONG { reply_in_real_time } else { reply_in };
    let mut scripts = Scripts::default();
    for text in texts {
        let said = run(&mut scripts, text, Version::Resp2);
        assert!(said.starts_with("-ERR ") && said.contains(expected), "{text:.200}: {said:.200}");
        assert_eq!(reply_in(&mut scripts, "return 1", Version::Resp2), ":1", "after {text:.200}");
    }
}

/// Whoever adds a function must make sure that it is bounded or metered.
#[test]
fn scripts_reach_these_functions_and_no_others() {
    let found = survey(&mut Scripts::default());
    let functions = found.iter().filter_map(|line| line.strip_suffix(" function"));
    let functions: Vec<&str> = functions.filter(|name| !name.starts_with("server.")).collect();
    let expected = "assert bit.arshift bit.band bit.bnot bit.bor bit.bswap bit.bxor bit.lshift bit.rol \
        bit.ror bit.rshift bit.tobit bit.tohex cjson.decode cjson.decode_array_with_array_mt \
        cjson.decode_invalid_numbers \
        cjson.decode_max_depth cjson.encode cjson.encode_invalid_numbers cjson.encode_keep_buffer \
        cjson.encode_max_depth cjson.encode_number_precision cjson.encode_sparse_array cmsgpack.pack \
        cmsgpack.unpack cmsgpack.unpack_limit cmsgpack.unpack_one error getmetatable ipairs loadstring \
        math.abs math.acos math.asin math.atan math.atan2 math.ceil math.cos math.cosh math.deg \
        math.exp math.floor math.fmod math.frexp math.ldexp math.log math.log10 math.max math.min \
        math.mod math.modf math.pow math.rad math.random math.randomseed math.sin math.sinh math.sqrt \
        math.tan math.tanh next os.clock pairs pcall rawequal rawget rawset redis.acl_check_cmd \
        redis.call redis.error_reply redis.log redis.pcall redis.replicate_commands redis.set_repl \
        redis.setresp redis.sha1hex redis.status_reply select setmetatable string.byte string.char \
        string.dump string.find string.format string.gfind string.gmatch string.gsub string.len \
        string.lower string.match string.rep string.reverse string.sub string.upper struct.pack \
        struct.size struct.unpack table.concat table.foreach table.foreachi table.getn table.insert \
        table.maxn table.remove table.sort tonumber tostring type unpack xpcall";
    assert_eq!(functions.join(" "), expected);
    assert_eq!(reply("return loadstring(string.dump(function() end)) == nil"), ":1");
    check_errors("unexpected symbol", &["\x1bLuaQ\0\x01\x04\x08\x04\x08\0"]);
}

#[test]
fn no_handler_keeps_a_script_alive() {
    let spin = "function() while true do end end";
    check_errors(
        TOO_LONG,
        &[
            &format!("xpcall(error, {spin})"),
            &format!("xpcall({spin}, {spin})"),
            &format!("while true do xpcall({spin}, type) end"),
            &format!("pcall(pcall, pcall, {spin}) return 1"),
            &format!("pcall(string.gsub, 'a', 'a', {spin}) return 1"),
            &format!("pcall(table.sort, {{1, 2}}, {spin}) return 1"),
            &format!("pcall(tostring, setmetatable({{}}, {{__tostring = {spin}}})) return 1"),
            "while true do redis.pcall('get', 'a') end",
        ],
    );
}

/// Without the meter, each of these takes seconds or years.
#[test]
fn a_library_call_ends_with_the_time_of_its_script() {
    assert_eq!(reply(&format!("{SPARSE} return #t")), ":536870912");
    let zeros = "local s, t = ('0'):rep(1e6), {} for i = 1, 7000 do t[i] = s end";
    check_errors(
        TOO_LONG,
        &[
            "table.insert({}, -2e9, 1)",
            &format!("{zeros} math.max(unpack(t))"),
            &format!("{zeros} string.char(unpack(t))"),
            &format!("{zeros} bit.bor(unpack(t))"),
            &format!("{zeros} string.format(('%d'):rep(7000), unpack(t))"),
            &format!("{SPARSE} table.insert(t, 1, 1)"),
            &format!("{SPARSE} table.remove(setmetatable(t, {{}}), 1)"),
            &format!("{SPARSE} table.sort(t, rawequal)"),
            &format!("{SPARSE} table.foreachi(t, function() end)"),
            "local s, t = ('x'):rep(1e6), {} for i = 1, 9000 do t[i] = s end table.sort(t)",
            "return ('a'):rep(40):find(('a?'):rep(90) .. 'b')",
            "return ('a'):rep(1e5):match('.-.-b')",
            "return ('a'):rep(1e5):gsub('a*b', '')",
            "for _ in ('('):rep(1e6):gmatch('%b()') do end",
            "return ('a'):rep(1e6):find('(a*)%1b')",
            "return ('a'):rep(1e5):find('[' .. ('b'):rep(1e6) .. ']')",
            "return ('a'):rep(1e5):gsub('x*', ('%0'):rep(1e5))",
        ],
    );
}

#[test]
fn a_long_repetition_keeps_its_period_across_pieces() {
    let text = "local s = ('abcdefg'):rep(4e5) return {#s, s:sub(8) == s:sub(1, -8), s:sub(-7)}";
    assert_eq!(reply(text), "*3 :2800000 :1 $7 abcdefg");
}

/// So few instructions would not read the clock, so the function has to.
#[test]
fn a_search_for_the_highest_place_counts_its_work() {
    assert_eq!(reply("return tostring(table.maxn({[-0] = 1}))"), "$1 0");
    let table = "local t = {} for i = 1, 1e5 do t[i] = 1 end";
    assert_eq!(reply(&format!("{table} return table.maxn(t)")), ":100000");
    let said = reply(&format!("{table} {}", "table.maxn(t) ".repeat(100)));
    assert!(said.contains(TOO_LONG), "{said}");
}

#[test]
fn a_loop_of_expensive_instructions_ends() {
    check_errors(
        TOO_LONG,
        &[
            "local s = ('\\0'):rep(2e6) while s <= s do end",
            "local s = '\\0' for _ = 1, 21 do s = s .. s end while s <= s do end",
            "local s = ('1'):rep(2e6) while true do local _ = s + s end",
            "local s = ('x'):rep(1e6) while true do local _ = s .. s end",
            "local s = ('x'):rep(1e6) while true do s:upper() end",
        ],
    );
}

#[test]
fn compiling_has_the_limits_of_running() {
    let chain = format!("local a return a{}", " or a".repeat(200_000));
    let branches = format!("local a if a then{} end", " elseif a then".repeat(70_000));
    check_errors(TOO_LONG, &[&chain, &branches]);
    check_errors("it may have 16777216 bytes", &[&" ".repeat((16 << 20) + 1)]);
    check_errors("too many syntax levels", &[&format!("return {}", "(".repeat(100_000))]);
}

#[test]
fn a_long_text_gets_more_memory_for_compiling_if_that_is_free() {
    let text = format!("return {{{}}}", "function() return 1 end,".repeat(100_000));
    let script = Rc::new(Script::new(text.into()));
    let load = |free_bytes| {
        Scripts::default().load(&script, &Loading::new(Duration::MAX, free_bytes, &|_| {}))
    };
    assert_eq!(load(Some(64 << 20)), Ok(()));
    assert!(load(Some(0)).is_err_and(|error| error.contains("(--memory-limit); nothing was done")));
}

#[test]
fn no_stack_overflows() {
    check_errors(
        "too many results to unpack",
        &[
            "return unpack({}, 0, 2^31 - 1)",
            "return unpack({}, -2^31, 2^31 - 1)",
            "return unpack({}, '0', 2^32 + 2^31 - 1)",
        ],
    );
    check_errors(
        "pattern too complex",
        &[
            "return string.gfind('', ('a*'):rep(1e4))()",
            "return ('a'):rep(999):find(('a?'):rep(999))",
        ],
    );
    check_errors("stack overflow", &["return tostring(setmetatable({}, {__tostring = tostring}))"]);
    check_errors("excessive nesting", &["local t = {} t.a = t return cjson.encode(t)"]);
    check_errors("too many nested", &["return cjson.decode(('['):rep(1e5))"]);
    check_errors("reached lua stack limit", &["local t = {} t.map = t return t"]);
    assert_eq!(reply("return select('#', pcall(unpack, {}, 1, 500))"), ":501");
    assert_eq!(
        reply("return select('#', xpcall(function() return unpack({}, 1, 500) end, type))"),
        ":501"
    );
    assert_eq!(reply("return unpack({7}, 1, 500)"), ":7");
}

#[test]
fn sizes_are_checked_before_anything_is_copied() {
    let many = "local s, t = ('x'):rep(1e6), {} for i = 1, 7000 do t[i] = s end";
    check_errors("command of ", &[&format!("{many} redis.call('mset', unpack(t))")]);
    check_errors("argument of 2000000 bytes", &["redis.call('set', 'a', ('x'):rep(2e6))"]);
    check_errors("reply of the script is longer", &[&format!("{many} return t")]);
    check_errors(
        "the string would be too long",
        &[
            "return ('x'):rep(2^31 - 1)",
            &format!("{many} table.concat(t)"),
            &format!("{many} string.format(('%s'):rep(20), unpack(t, 1, 20))"),
            &format!("{many} s:sub(1, 99):gsub('.', function() return s end)"),
        ],
    );
    check_errors("not enough memory", &[&format!("{many} return s{}", " .. s".repeat(20))]);
    assert!(reply("error(('x'):rep(2e6))").len() < 20_000);
}

#[test]
fn garbage_does_not_count_against_a_script_or_stay_behind() {
    let mut scripts = Scripts::default();
    let text = "local s = ('x'):rep(1e6) for i = 1, 20 do local _ = s .. i end return 1";
    assert_eq!(reply_in(&mut scripts, text, Version::Resp2), ":1");
    assert!(scripts.bytes() < SCRIPT_MEMORY_MAX / 8, "{}", scripts.bytes());
}

#[test]
fn errors_that_quote_long_names_do_not_pile_up() {
    // The weak table loses its item when garbage is collected.
    let caught = "local name = ('x'):rep(3e4) local function read() return _G[name] end \
        local weak = setmetatable({{}}, {__mode = 'v'}) \
        for _ = 1, 40 do pcall(read) end return weak[1] == nil";
    assert_eq!(reply(caught), ":1");
    let mut scripts = Scripts::default();
    let sizes = [(); 100].map(|()| {
        reply_in(&mut scripts, "return _G[('x'):rep(3e4)]", Version::Resp2);
        scripts.bytes()
    });
    let largest = sizes.into_iter().max().expect("there are sizes");
    assert!(largest < SCRIPT_MEMORY_MAX / 8, "{largest}");
}

/// With a quarter of its memory in use, each allocation of a library function may be refused.
#[test]
fn library_functions_work_near_the_limit_of_memory_and_fail_at_it() {
    let ballast = "local ballast = {('a'):rep(4e6), ('b'):rep(4e6), ('c'):rep(4e6)}";
    let work = "local t = cjson.decode('{\"a\":[1,\"b\",{}]}') table.insert(t.a, 1, 0) \
        redis.call('rpush', KEYS[1], cjson.encode(cmsgpack.unpack(cmsgpack.pack(t))), 7) \
        return redis.call('lrange', KEYS[1], 0, -1)";
    assert_eq!(reply(&format!("{ballast} {work}")), r#"*2 $18 {"a":[0,1,"b",{}]} $1 7"#);
    let grow = "cmsgpack.unpack('\\221\\0\\16\\0\\0' .. ('\\1'):rep(2^20))";
    check_errors(
        "not enough memory",
        &[
            &format!("{ballast} {grow}"),
            &format!("{ballast} return #('d'):rep(6e6)"),
            &format!("{ballast} cjson.decode('[' .. ('[],'):rep(1e5) .. '1]')"),
            &format!("{ballast} pcall(string.rep, 'd', 6e6)"),
        ],
    );
}

#[test]
fn no_script_goes_on_with_a_table_that_has_failed_to_grow() {
    // Its next key needs an array, which fits, and then another hash part, which does not.
    let table = "local t = {} for i = 1, 2^16 + 1 do t[-i] = 1 end \
        for i = 1, 2^16 - 1 do t[i] = 1 end local ballast = ('a'):rep(6e6)";
    let (grow, insert) = ("function() t[2^16] = 1 end", "table.insert, t, 1");
    assert_eq!(reply(&format!("{table} return #t")), ":65535");
    check_errors(
        "not enough memory",
        &[
            &format!("{table} pcall({grow}) return table.maxn(t)"),
            &format!("{table} pcall({insert}) return table.maxn(t)"),
            &format!("{table} pcall(pcall, {grow}) return table.maxn(t)"),
            &format!("{table} xpcall({grow}, function() return table.maxn(t) end)"),
            &format!("{table} xpcall(error, {grow}) return table.maxn(t)"),
        ],
    );
    assert_eq!(reply("pcall(error, 'not enough memory', 0) return 1"), ":1");
}

#[test]
fn a_call_has_as_many_arguments_and_results_as_in_redis() {
    let list = |count: usize| format!("local t = {{}} for i = 1, {count} do t[i] = i end");
    let push = "return redis.call('rpush', KEYS[1], unpack(t))";
    assert_eq!(reply(&format!("{} {push}", list(7999))), ":7999");
    check_errors("too many results to unpack", &[&format!("{} {push}", list(8000))]);
    assert_eq!(reply("return select('#', unpack({}, 1, 7997))"), ":7997");
    check_errors("too many results to unpack", &["unpack({}, 1, 7998)"]);
}

#[test]
fn numbers_and_empty_strings_keep_their_places_among_the_words() {
    let text = "redis.call('rpush', KEYS[1], '', 1, '', 2.5, 'a', -3) \
        return table.concat(redis.call('lrange', KEYS[1], 0, -1), '|')";
    assert_eq!(reply(text), "$12 |1||2.5|a|-3");
}

/// Arithmetic and `..` still convert with the C library.
#[test]
fn numbers_are_read_and_written_as_lua_does() {
    let read = "for _, s in ipairs {'0', '007', '-0', '1.', '.5', '-.5', '1-2', '.', '-', '', '1.2.3', \
        '1e3', ' 1 ', '0x1f', '1\\0x', '999999999999999', '9007199254740993', '1767225600.123456'} do \
        local is_number, sum = pcall(function() return s * 1 end) \
        if tostring(tonumber(s)) ~= (is_number and tostring(sum) or 'nil') \
        or is_number and tonumber(s) ~= sum then return s end end return 1";
    assert_eq!(reply(read), ":1");
    let write = "for e = -8, 16 do for _, m in ipairs {1, -1.5, 1/3, 9.9999999999999, 9.99999999999999} do \
        local n = m * 10^e if cjson.encode(n) ~= n .. '' then return n .. '' end end end return 1";
    assert_eq!(reply(write), ":1");
}

#[test]
fn a_script_leaves_nothing_for_the_next_one() {
    let mut scripts = Scripts::default();
    let before = survey(&mut scripts);
    let tables = "_G string table math bit cjson cmsgpack struct redis os getmetatable('') \
        getmetatable(_G) getmetatable('').__index select(2,pairs(string)) rawget(_G,'math') \
        select(2,next(getmetatable('')))";
    for table in tables.split(' ') {
        for change in
            ["t.x = 1", "rawset(t, 'x', 1)", "table.insert(t, 1)", "table.insert(t, 5, 1)"]
        {
            let said =
                reply_in(&mut scripts, &format!("local t = {table} {change}"), Version::Resp2);
            assert!(
                said.contains("Attempt to modify a readonly table"),
                "{table} {change}: {said}"
            );
        }
        let said = reply_in(&mut scripts, &format!("setmetatable({table}, {{}})"), Version::Resp2);
        assert!(said.contains("readonly table"), "{table}: {said}");
    }
    let mut run = |text| reply_in(&mut scripts, text, Version::Resp2);
    let seeded = run("math.randomseed(1) return math.random(1e9)");
    assert_eq!(run("redis.setresp(3) KEYS[1], ARGV.x = 1, 1 math.randomseed(1)"), "$-1");
    assert_ne!(run("return math.random(1e9)"), seeded);
    assert_eq!(run("return {KEYS[1], ARGV.x}"), "*1 $3 key");
    assert_eq!(survey(&mut scripts), before);
}

#[test]
fn ordinary_work_fits_into_the_limits() {
    for (text, expected) in [
        ("return #('  ' .. ('some words '):rep(500)):match('^%s*(.-)%s*$')", ":5499"),
        ("return (('a'):rep(1e5) .. 'b'):find(('a'):rep(5e4) .. 'b', 1, true)", ":50001"),
        ("local t = {} for i = 1, 9000 do t[i] = 'a' end return #table.concat(t)", ":9000"),
        ("return #('x'):rep(1e6):sub(2)", ":999999"),
        ("return #('x'):rep(1e6):upper()", ":1000000"),
    ] {
        assert_eq!(reply(text), expected, "{text}");
    }
}

/// Queue libraries send such scripts.
#[test]
fn a_script_of_41_kb_with_thousands_of_calls_runs() {
    let mut text = "local sum = 0 local function add(n) sum = sum + n end\n".to_owned();
    text += &"add(1) add(math.max(1, 0))\n".repeat(1600);
    text += "for _ = 1, 200 do add(redis.call('incr', KEYS[1])) end return sum";
    assert!(text.len() > 41 * 1024);
    assert_eq!(reply(&text), format!(":{}", 3200 + 100 * 201));
}

#[test]
fn a_reply_is_written_in_the_version_of_the_client_and_can_be_converted() {
    for (text, in_resp2, in_resp3) in [
        ("return nil", "$-1", "_"),
        ("return {1, false, redis.call('get', 'a')}", "*3 :1 $-1 $-1", "*3 :1 _ _"),
        ("redis.setresp(3) return {true, false}", "*2 :1 :0", "*2 #t #f"),
        ("return {map = {a = {set = {b = 1}}}}", "*2 $1 a *1 $1 b", "%1 $1 a ~1 $1 b"),
        ("return {{double = 0.5}, {big_number = '12'}}", "*2 $3 0.5 $2 12", "*2 ,0.5 (12"),
        ("return {verbatim_string = {format = 'txt', string = '_'}}", "$1 _", "=5 txt:_"),
        ("return {'\\r\\n_', {ok = 'a'}, {err = 'B c'}}", "*3 $3  _ +a -B c", "*3 $3  _ +a -B c"),
    ] {
        let mut scripts = Scripts::default();
        assert_eq!(reply_in(&mut scripts, text, Version::Resp2), in_resp2);
        assert_eq!(reply_in(&mut scripts, text, Version::Resp3), in_resp3);
        let converted =
            convert_reply(&eval(&mut scripts, text.into(), Version::Resp3), Version::Resp2);
        assert_eq!(converted, eval(&mut scripts, text.into(), Version::Resp2), "{text}");
    }
    assert_eq!(convert_reply(b"*2\r\n$-1\r\n:1\r\n", Version::Resp3), b"*2\r\n_\r\n:1\r\n");
}

#[test]
fn the_first_line_can_forbid_writes() {
    let write = "return redis.call('set', KEYS[1], 1)";
    assert_eq!(reply(&format!("#!lua flags=allow-oom\n{write}")), "+OK");
    check_errors("Write commands are not allowed", &[&format!("#!lua flags=no-writes\n{write}")]);
    check_errors("Unexpected flag", &[&format!("#!lua flags=no-write\n{write}")]);
    check_errors("Unexpected engine", &[&format!("#!luau\n{write}")]);
}

#[test]
fn an_error_names_the_script_and_its_line() {
    let text = "local a = 1\nreturn string.rep()";
    let expected = format!(
        "-ERR user_script:2: bad argument #1 to 'rep' (string expected, got no value) \
        script: {}, on @user_script:2.",
        Script::new(text.into()).hash
    );
    assert_eq!(reply(text), expected);
    assert_eq!(reply("return type(select(2, pcall(redis.call, 'incr')))"), "$6 string");
}

#[test]
fn ping_select_foreach_and_rawget_answer_as_in_redis() {
    assert_eq!(reply("return redis.call('ping', 'x')"), "$1 x");
    assert_eq!(reply("return redis.call('select', 0)"), "+OK");
    check_errors("DB index is out of range", &["redis.call('select', 16)"]);
    let search = "return table.foreach(math, function(name) if name == 'pi' then return 1 end end)";
    assert_eq!(reply(search), ":1");
    check_errors("bad argument #2 to 'rawget' (value expected)", &["rawget({})"]);
}

/// The bytes are those of Redis 8.
#[test]
fn cmsgpack_and_struct_write_the_bytes_of_redis_and_read_them_back() {
    let hex = "local function hex(s) \
        return (s:gsub('.', function(c) return ('%02x'):format(c:byte()) end)) end";
    for (library, format, values, expected) in [
        ("cmsgpack", "", "127, 128, 65536, 2^32", "7fcc80ce00010000cf0000000100000000"),
        ("cmsgpack", "", "-32, -33, -129, -2^31", "e0d0dfd1ff7fd280000000"),
        ("cmsgpack", "", "0.5, 0.1, false", "ca3f000000cb3fb999999999999ac2"),
        ("cmsgpack", "", "{}, {'a', {b = true}}", "9092a16181a162c3"),
        ("struct", "'>hI3<i', ", "-2, 1, 2", "fffe00000102000000"),
        ("struct", "'!4Bfsc2', ", "1, 0.5, 'a', 'bc'", "010000000000003f61006263"),
    ] {
        let packed = format!("{library}.pack({format}{values})");
        let said = reply(&format!("{hex} return hex({packed})"));
        assert_eq!(said, format!("${} {expected}", expected.len()), "{values}");
        let same = format!(
            "local given, read = {{{values}}}, {{{library}.unpack({format}{packed})}} \
            read[#given + 1] = nil return cjson.encode(read) == cjson.encode(given)"
        );
        assert_eq!(reply(&same), ":1", "{values}");
    }
}

#[test]
fn cmsgpack_and_struct_keep_to_the_limits_of_a_script() {
    check_errors(
        TOO_LONG,
        &[
            "local t = {} for i = 1, 9 do t[i] = t end while true do cmsgpack.pack(t) end",
            "local s = ('>'):rep(8e6) while true do struct.size(s) end",
        ],
    );
    let many = "local s, t = ('x'):rep(1e6), {} for i = 1, 20 do t[i] = s end";
    check_errors(
        "the string would be too long",
        &[
            &format!("{many} cmsgpack.pack(t)"),
            &format!("{many} struct.pack(('s'):rep(20), unpack(t))"),
        ],
    );
    check_errors("too many nested", &["cmsgpack.unpack(('\\145'):rep(1e5))"]);
    check_errors("too many return values", &["cmsgpack.unpack(('\\1'):rep(9000))"]);
    check_errors("too many results", &["struct.unpack(('b'):rep(9000), ('a'):rep(9000))"]);
    // The heads claim billions of items.
    check_errors(
        "Missing bytes",
        &[
            "cmsgpack.unpack(('\\223\\255\\255\\255\\255'):rep(100) .. '\\219' .. ('a'):rep(1e5))",
            "cmsgpack.unpack(('\\221\\255\\255\\255\\255'):rep(100))",
        ],
    );
    check_errors(
        "not enough memory",
        &[
            "cmsgpack.unpack('\\223\\0\\16\\0\\0' .. ('\\1'):rep(2^21))",
            // The limit must hold again after the error of a library function.
            &format!("pcall(cmsgpack.unpack, '\\193') {many} return s{}", " .. s".repeat(20)),
        ],
    );
}

#[test]
fn a_large_map_is_unpacked_whole() {
    let text = "local t = {} for i = 1, 1100 do t[-i] = i end \
        local sum = 0 for k, v in pairs(cmsgpack.unpack(cmsgpack.pack(t))) do sum = sum + v - k end \
        return sum";
    assert_eq!(reply(text), format!(":{}", 1100 * 1101));
}

#[test]
fn options_of_cjson_end_with_their_script() {
    let mut scripts = Scripts::default();
    let mut run = |text: &str| reply_in(&mut scripts, text, Version::Resp2);
    let encode = "return cjson.encode({[20] = 1/3})";
    let options = "cjson.encode_sparse_array(true) cjson.encode_number_precision(2)";
    assert_eq!(run(&format!("{options} {encode}")), r#"$11 {"20":0.33}"#);
    assert!(run(encode).contains("excessively sparse array"));
    let deep = "cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e5))";
    check_errors("too many nested", &[deep]);
}

#[test]
fn marked_arrays_stay_arrays_and_no_script_changes_the_mark() {
    let mut scripts = Scripts::default();
    let mut run = |text: &str| reply_in(&mut scripts, text, Version::Resp2);
    let (on, again) =
        ("cjson.decode_array_with_array_mt(true)", "return cjson.encode(cjson.decode('[[],{}]'))");
    for change in
        ["mt.__is_cjson_array = nil", "rawset(mt, '__index', {})", "setmetatable(mt, nil)"]
    {
        let reply = run(&format!("{on} local mt = getmetatable(cjson.decode('[]')) {change}"));
        assert!(reply.contains("readonly table"), "{reply}");
    }
    assert_eq!(run(&format!("{on} {again}")), "$7 [[],{}]");
    assert_eq!(run(again), "$7 [{},{}]");
    assert_eq!(run("return cjson.encode(setmetatable({a = 1}, {__is_cjson_array = 1}))"), "$2 []");
}

#[test]
fn a_script_sees_the_version_of_redis_that_the_node_reports() {
    let text = "local n = redis.REDIS_VERSION_NUM \
        return {redis.REDIS_VERSION, ('%d.%d.%d'):format(n / 65536, n / 256 % 256, n % 256)}";
    let version = format!("${} {REDIS_VERSION}", REDIS_VERSION.len());
    assert_eq!(reply(text), format!("*2 {version} {version}"));
}

#[test]
fn a_full_cache_of_large_scripts_stays_and_leaves_space_for_thousands_of_arguments() {
    let mut scripts = Scripts::default();
    let comment = "x".repeat(4000);
    let script = |number| Rc::new(Script::new(format!("return {number} -- {comment}").into()));
    let cached: Vec<_> = (1..SCRIPTS_MAX).map(script).collect();
    let loading = Loading::new(Duration::MAX, None, &|_| {});
    cached.iter().for_each(|script| scripts.load(script, &loading).unwrap());
    let text = "return redis.pcall('echo', unpack(cmsgpack.unpack( \
        '\\220\\29\\176' .. ('\\161a'):rep(7600))))";
    // Only the table of commands finds fault with them.
    let said = reply_in(&mut scripts, text, Version::Resp2);
    assert!(said.contains("Wrong number of args") || said.contains("7601 arg"), "{said}");
    assert!(cached.iter().all(|script| scripts.find(&script.hash).is_some()));
}

#[test]
fn strings_compare_by_their_bytes_also_after_a_zero() {
    let script = r"local sorted =
        {'', '\0', '\0\0', '\0a', '\0b', 'B', 'a', 'a\0', 'a\0\200', 'ab', '\200'}
        for i, left in ipairs(sorted) do for j, right in ipairs(sorted) do
            if (left < right) ~= (i < j) or (left <= right) ~= (i <= j) then return {i, j} end
        end end
        return #sorted";
    assert_eq!(reply(script), ":11");
}
