//! Scripts that call whatever the sandbox exposes, with extreme arguments. None may crash, take much
//! longer or more memory than its limits allow, or leave anything behind for the next one.
//!
//! The functions are found by walking `_G`, so a new one is fuzzed as soon as it is exposed. Memory
//! outside of the interpreter is watched by the fuzzer's limit on the size of the process.

use super::input::Input;
use super::reply::check_reply;
use raftkv_kv::{Db, Limits};
use raftkv_protocol::redis::Call;
use raftkv_protocol::redis::resp::Version;
use raftkv_script::{
    CallHost, Inputs, KnownKeys, Ran, SCRIPT_MEMORY_MAX, SCRIPT_TIME_MAX, Script, Scripts,
    convert_reply,
};
use rustix::time::{ClockId, clock_gettime};
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

/// Compiling and running have one limit each. The rest is for the last step before the end, which is
/// slow in an instrumented or unoptimised build.
const CPU_TIME_MAX: Duration = SCRIPT_TIME_MAX.saturating_mul(20);
const STATEMENTS_MAX: usize = 8;
const DEPTH_MAX: usize = 3;
/// Lua's stack has space for a few more.
const ARGUMENTS_MAX: usize = 7900;

/// Returns the name and the type of everything that a script can reach. `#`, `maxn` and `getmetatable`
/// show what was put into or onto the tables in front of the libraries.
const SURVEY: &str = "
    local found = {'setresp ' .. tostring(redis.call('get', 'missing')), 'method ' .. type(('').x)}
    for name, value in pairs(_G) do
        found[#found + 1] = name .. ' ' .. type(value)
        if type(value) == 'table' then
            local meta = getmetatable(value)
            if type(meta) == 'table' then
                meta = table.maxn(meta) .. tostring(rawget(meta, 'x')) .. tostring(getmetatable(meta))
            end
            found[#found + 1] = name .. ' ' .. table.maxn(value) .. tostring(rawget(value, 'x'))
                .. tostring(meta)
            for field, inner in pairs(name ~= '_G' and value or {}) do
                found[#found + 1] = name .. '.' .. field .. ' ' .. type(inner)
            end
        end
    end
    return table.concat(found, ',')";

/// In these lists, blanks separate the choices.
const NUMBERS: &str = "0 1 -1 2 3 7 100 255 256 7999 8000 1e5 1e6 -1e6 2^31-1 2^31 -2^31 -2e9 2^32 2^53 \
    2^63 -2^63 1e308 1e-308 0.5 -0.0 1/0 -1/0 0/0";
const COUNTS: [usize; 8] = [1, 2, 30, 199, 1000, 7990, 100_000, 2_000_000];
/// Pieces of patterns, templates, JSON, MessagePack, formats of `struct` and numbers.
const PIECES: &str = r#"a b x 1 9 . .- .* a* a? a+ %s* ( ) () (.*) (a) [ ] [^a] [a-z] ^ $ % %% %0 %1 %2
    %b() %baa %f[a] %z %s %q %d %c %x %99.99f %-099d %#g %.0s
    { } : , \" \\ \\u00e9 \\ud800 null e - 0x \0 \r\n \32 \255
    \129 \145 \161 \192 \207 \219 \221 \223 ! > c0 i3 s"#;
const COMMANDS: &str = "get set mset mget del append setrange getrange incr incrby incrbyfloat expire \
    setbit bitcount copy rename publish echo ping time eval";
/// Texts for `loadstring`. The compiler reads an empty one twice, and a long one in pieces.
const CHUNKS: &str = r"'' '(' 'error()' '\27Lua' ('\32'):rep(512) ('a=function()end;'):rep(99) a b";
const OPERATORS: [&str; 10] = ["..", "<", "<=", "==", "+", "%", "^", "/", "and", "or"];
const VALUES: [&str; 27] = [
    "nil",
    "true",
    "false",
    "{}",
    "{3, 1, 2}",
    "'x'",
    "cjson.null",
    "string",
    "redis",
    "_G",
    "KEYS",
    "ARGV[1]",
    "getmetatable('')",
    "function() while true do end end",
    "function(...) return ... end",
    "function() return true end",
    "function() error(a) end",
    "function() return b, c end",
    "(function() local function f(...) return 1 + f(1, ...) end return f end)()",
    "(function() local function f() return (('x'):gsub('.', f)) end return f end)()",
    "(function() local function f() return pcall(f) end return f end)()",
    // Its length is half a billion.
    "(function() local t = {} for i = 0, 70 do t[-i] = 1 end \
        for i = 29, 0, -1 do t[2^i] = i end return t end)()",
    "(function() local t = {} t[1], t[2], t.map = t, t, b and t return t end)()",
    "(function() local t = {} for _ = 1, 60 do t = {t, t} end return t end)()",
    "(function() local t = {} for _ = 1, 20000 do t = {t} end return t end)()",
    "setmetatable({}, {__index = b, __newindex = c, __call = a, __tostring = b, __lt = c})",
    "setmetatable({1, 2}, {__mode = 'kv', __concat = a, __metatable = b, __gc = c})",
];
/// Texts for the compiler: the beginning, what is repeated, the middle, and what is repeated after it.
const REPETITIONS: [[&str; 4]; 12] = [
    ["local a return a", " or a", "", ""],
    ["local a return a", " and a == 1", "", ""],
    ["local a if a then", " elseif a then", " end", ""],
    ["local a while a do", " if a then break end", " end", ""],
    ["return ", "(", "1", ")"],
    ["return ", "{", "", "}"],
    ["return ", "function() return ", "1", " end"],
    ["return ", "not ", "1", ""],
    ["return 1", " .. 1", "", ""],
    ["return {", "function() end,", "}", ""],
    ["return [", "=", "[", "]="],
    ["local function f(a", ", a", ", ...) return ... end return f()", ""],
];

/// The answer to [`SURVEY`] in a new interpreter.
static PRISTINE: LazyLock<Vec<String>> = LazyLock::new(|| survey(&mut Scripts::default()));

pub fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let version = if input.byte().is_multiple_of(2) { Version::Resp2 } else { Version::Resp3 };
    let text = script(&mut input);
    let shown = String::from_utf8_lossy(&text[..text.len().min(2000)]).into_owned();
    let mut scripts = Scripts::default();
    let began = cpu_time();
    let reply = eval(&mut scripts, text, version);
    let took = cpu_time() - began;
    assert!(took < CPU_TIME_MAX, "{took:?}: {shown}");
    assert!(scripts.bytes() < SCRIPT_MEMORY_MAX, "{} bytes are left: {shown}", scripts.bytes());
    assert!(reply.len() <= SCRIPT_MEMORY_MAX, "{shown}");
    assert!(convert_reply(&reply, version) == reply, "{shown}");
    check_reply(&convert_reply(&reply, Version::Resp2));
    assert_eq!(survey(&mut scripts), *PRISTINE, "{shown}");
}

fn script(input: &mut Input<'_>) -> Vec<u8> {
    match input.byte() {
        0xff => input.rest().to_vec(),
        0xf8.. => {
            let ([begin, opening, middle, closing], count) =
                (choose(input, &REPETITIONS), choose(input, &COUNTS).min(50_000));
            [begin, &opening.repeat(count), middle, &closing.repeat(count)].concat().into_bytes()
        }
        _ => {
            let mut text = "local a, b, c = 'a', {}, 1\n".to_owned();
            for _ in 0..STATEMENTS_MAX {
                let statement = statement(input);
                if input.is_empty() {
                    text += &statement;
                    break;
                }
                // Most statements fail, which must not keep the later ones from running.
                text += &format!("pcall(function() {statement} end)\n");
            }
            format!("{text}return {}", choose(input, &["a", "b", "c", "{a, b, c}"])).into_bytes()
        }
    }
}

fn statement(input: &mut Input<'_>) -> String {
    let name = choose(input, &["a", "b", "c"]);
    match input.byte() % 16 {
        0 => format!("{name} = {}\n", value(input, 0)),
        1 => format!("{name} = {{{} = {}}}\n", field(input), value(input, 1)),
        2 => format!("while true do {name} = {} end\n", operation(input, 1)),
        3 => format!("while true do pcall({}, {}) end\n", function(input), arguments(input, 1)),
        4 => format!("pcall(function() for _ in {} do end end)\n", call(input, 0)),
        5 => format!("pcall(function() {name}[{}] = {} end)\n", value(input, 1), value(input, 1)),
        6 => format!("xpcall(function() {} end, {})\n", call(input, 1), value(input, 1)),
        7 | 8 => {
            let command = word(input, COMMANDS);
            format!("{name} = redis.pcall('{command}', KEYS[1], {})\n", arguments(input, 1))
        }
        9 | 10 => {
            let function = word(input, "find match gmatch gsub format");
            let arguments = [string(input), string(input), value(input, 2)].join(", ");
            format!("{name} = select(2, pcall(string.{function}, {arguments}))\n")
        }
        11 => {
            let item =
                format!("('{}'):rep({})", word(input, r"0 1 a \0 \32"), choose(input, &COUNTS));
            format!("pcall({}, {})\n", function(input), copies(&item, ARGUMENTS_MAX))
        }
        // The collector has to run while a chunk is compiled, so one call is not enough.
        12 => {
            let (text, label) = (word(input, CHUNKS), string(input));
            let (end, count) = (word(input, r"\0 \0a \n \255 a"), choose(input, &COUNTS));
            let load = format!("loadstring({text}, i .. {label}:sub(1, 70 - i % 70) .. '{end}')");
            let dump = "t[i % 99] and string.dump(t[i % 99])";
            format!("local t = {{}} for i = 1, {count} do {name} = {dump} t[i % 99] = {load} end\n")
        }
        _ => format!("{name} = select(2, pcall({}, {}))\n", function(input), arguments(input, 1)),
    }
}

fn value(input: &mut Input<'_>, depth: usize) -> String {
    let kinds = if depth < DEPTH_MAX { 16 } else { 12 };
    match input.byte() % kinds {
        0 | 1 => choose(input, &["a", "b", "c"]).to_owned(),
        2..=4 => format!("({})", word(input, NUMBERS)),
        5..=7 => string(input),
        8..=10 => format!("({})", choose(input, &VALUES)),
        11 => function(input),
        12 => call(input, depth),
        13 => operation(input, depth),
        _ => list(&value(input, depth + 1), choose(input, &COUNTS)),
    }
}

fn string(input: &mut Input<'_>) -> String {
    let mut pieces = || (0..input.byte() % 4).map(|_| word(input, PIECES)).collect::<String>();
    let (repeated, end) = (pieces(), pieces());
    format!("(('{repeated}'):rep({}) .. '{end}')", choose(input, &COUNTS))
}

fn operation(input: &mut Input<'_>, depth: usize) -> String {
    let (left, operator) = (value(input, depth + 1), choose(input, &OPERATORS));
    format!("({left} {operator} {})", value(input, depth + 1))
}

fn call(input: &mut Input<'_>, depth: usize) -> String {
    format!("{}({})", function(input), arguments(input, depth + 1))
}

fn arguments(input: &mut Input<'_>, depth: usize) -> String {
    let mut values: Vec<String> = (0..=input.byte() % 4).map(|_| value(input, depth)).collect();
    if input.byte() % 16 == 15 {
        values.push(copies(&value(input, DEPTH_MAX), choose(input, &COUNTS)));
    }
    values.join(", ")
}

/// The same argument many times.
fn copies(item: &str, count: usize) -> String {
    format!("unpack({})", list(item, count.min(ARGUMENTS_MAX)))
}

fn list(item: &str, count: usize) -> String {
    format!("(function(v) local t = {{}} for i = 1, {count} do t[i] = v end return t end)({item})")
}

fn function(input: &mut Input<'_>) -> String {
    let names: Vec<&str> = PRISTINE.iter().filter_map(|it| it.strip_suffix(" function")).collect();
    choose(input, &names).to_owned()
}

fn field(input: &mut Input<'_>) -> &'static str {
    word(input, "err ok map set double big_number verbatim_string")
}

fn word(input: &mut Input<'_>, words: &'static str) -> &'static str {
    choose(input, &words.split_whitespace().collect::<Vec<_>>())
}

fn choose<T: Copy>(input: &mut Input<'_>, choices: &[T]) -> T {
    choices[usize::from(input.byte()) % choices.len()]
}

/// Everything that scripts can reach, as sorted lines of a name and a type.
pub fn survey(scripts: &mut Scripts) -> Vec<String> {
    let reply = String::from_utf8(eval(scripts, SURVEY.into(), Version::Resp2)).expect("names");
    assert!(reply.starts_with('$'), "{reply}");
    let list = reply.lines().nth(1).expect("a bulk string has two lines");
    let mut found: Vec<String> = list.split(',').map(str::to_owned).collect();
    found.sort();
    found
}

struct Anybody;

impl CallHost for Anybody {
    fn permit(&mut self, _: &Call<'_>, _: Db) -> Result<(), String> {
        Ok(())
    }

    fn is_permitted(&mut self, _: &Call<'_>, _: Db) -> bool {
        true
    }

    fn listeners(&mut self, _: &[u8]) -> usize {
        0
    }
}

/// The reply to a script that has the key `key`, which does not exist, and the argument `12`.
pub fn eval(scripts: &mut Scripts, text: Vec<u8>, version: Version) -> Vec<u8> {
    let (keys, arguments, limits) = ([b"key"[..].into()], [b"12".to_vec()], Limits::default());
    let inputs = Inputs { keys: &keys, arguments: &arguments, may_write: true, limits, now_ms: 1 };
    let known = KnownKeys::All { store: &Default::default(), unapplied: None };
    match scripts.run_in(version, &Rc::new(Script::new(text)), &inputs, known, &mut Anybody) {
        Ok(Ran::Done(done)) => done.reply,
        Ok(Ran::Needs(keys)) => panic!("all keys are known, but it needs {keys:?}"),
        Err(error) => raftkv_protocol::redis::resp::error_reply(&error),
    }
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
}
