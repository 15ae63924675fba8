-- The allow-list: everything that a script can reach is named at the end of this file.
--
-- A function is on it for one of three reasons. It is Lua's own, and one call passes over a few objects
-- that exist already, once. Or it is written in Rust, and reports its work to the meter. Or it is
-- written in Lua, where the meter's hook interrupts it.
--
-- All scripts share one interpreter, so they see the libraries only through empty tables that refuse
-- every change.
local native, load_tables = ...
local concat, fail, is_over = native.concat, native.fail, native.is_over
local next_match = native.next_match
local byte, raw_match, sub = string.byte, string.match, string.sub
local error, raw_next, raw_pcall, raw_get = error, next, pcall, rawget
local raw_unpack, select, setmetatable, type = unpack, select, setmetatable, type
local raw_load, setfenv, environment = load, setfenv, nil

local PIECE_BYTES = 512
-- How often an error handler that fails is called with its own error.
local HANDLER_TRIES = 200

-- For each read-only table, the one that has its contents.
local contents_of = {}
local tables, wrong_type, int = load_tables(native, contents_of)

local function refuse() fail('Attempt to modify a readonly table') end

-- `shown` is what `getmetatable` returns for it. The second result is its real metatable.
local function read_only(contents, shown)
    local hidden = {__index = contents, __newindex = refuse, __metatable = shown or false}
    local front = setmetatable({}, hidden)
    contents_of[front] = contents
    return front, hidden
end

-- `into` with the named functions of `library`.
local function allow(into, library, names)
    for name in string.gmatch(names, '%S+') do into[name] = assert(library[name], name) end
    return into
end

-- These two and `pairs` look into a read-only table, but never hand out the table behind it.
local function next(...)
    local front, key = ...
    if type(front) ~= 'table' then wrong_type('next', 1, 'table', ...) end
    return raw_next(contents_of[front] or front, key)
end

local function rawget(...)
    local front, key = ...
    if type(front) ~= 'table' then wrong_type('rawget', 1, 'table', ...) end
    if select('#', ...) < 2 then fail("bad argument #2 to 'rawget' (value expected)") end
    return raw_get(contents_of[front] or front, key)
end

-- The error that was caught, as Redis would show it. A script without time or memory must not go on.
local function caught(why)
    if is_over() then error(why, 0) end
    -- In Redis, the library is in C, and has no lines.
    return type(why) == 'string' and raw_match(why, '^sandbox:%d%d?%d?: (.*)') or why
end

-- Calls its first argument with the others, and returns the results as one table. With many results,
-- Lua's own `pcall` and `xpcall` write beyond their part of the stack.
local function pack(...) return {n = select('#', ...), ...} end
local function packed_call(...) return pack((...)(select(2, ...))) end

local function pcall(...)
    if select('#', ...) == 0 then fail("bad argument #1 to 'pcall' (value expected)") end
    local has_worked, results = raw_pcall(packed_call, ...)
    if has_worked then return true, raw_unpack(results, 1, results.n) end
    local why = caught(results)
    if type(why) == 'table' then
        local kind = type(raw_get(why, 'err'))
        if kind == 'string' or kind == 'number' then why = raw_get(why, 'err') end
    end
    return false, why
end

-- Lua's own `xpcall` runs the handler where the error was raised. If that is inside the meter's hook,
-- hooks are off, and nothing could end the handler. This one runs it afterwards.
local function xpcall(...)
    if select('#', ...) < 2 then fail("bad argument #2 to 'xpcall' (value expected)") end
    local body, handler = ...
    local has_worked, results = raw_pcall(packed_call, body)
    if has_worked then return true, raw_unpack(results, 1, results.n) end
    for _ = 1, HANDLER_TRIES do
        has_worked, results = raw_pcall(packed_call, handler, (caught(results)))
        if has_worked then return false, results[1] end
    end
    caught(results)
    return false, 'error in error handling'
end

-- The compiler needs quadratic time for some texts, so the clock is read before each piece.
-- Compiled code is refused, because the virtual machine would trust it blindly.
--
-- Lua's parser makes a string of the name up to its first zero byte, and does not keep that string from
-- the collector while it reads a piece. So `raw_load` must get exactly that string as its argument.
local function loadstring(...)
    local text, name = ...
    if type(text) ~= 'string' then wrong_type('loadstring', 1, 'string', ...) end
    if byte(text) == 27 then return nil, 'attempt to load a binary chunk' end
    if #text > native.CODE_BYTES_MAX then return nil, 'the text is too long to compile' end
    name = type(name) == 'string' and raw_match(sub(name, 1, 64), '^%Z*') or '=(load)'
    local read = 0
    local function next_piece()
        native.look()
        read = read + PIECE_BYTES
        return sub(text, read - PIECE_BYTES + 1, read)
    end
    local compiled, why = raw_load(next_piece, name)
    if not compiled then return nil, caught(why) end
    return setfenv(compiled, environment)
end

-- Compiles the text of a script or of a library, which the interpreter has.
local function compile(name)
    local compiled, why = raw_load(native.next_piece, name)
    if not compiled then error(why, 0) end
    return setfenv(compiled, environment)
end

local strings = allow({}, string, 'byte dump len lower reverse sub upper')
allow(strings, native, 'char find format match rep')

function strings.gmatch(...)
    -- Messages about arguments take the name of the function from this variable.
    local gmatch = native.text_and_pattern
    local text, pattern = gmatch(...)
    local from = 0
    local function advance(first, after, ...)
        if not first then return end
        from = after > first and after or after + 1
        return ...
    end
    return function() return advance(next_match(text, pattern, from)) end
end
strings.gfind = strings.gmatch

function strings.gsub(...)
    local _, _, with, count_max = ...
    local kind, gsub = type(with), native.gsub
    if kind ~= 'function' and kind ~= 'table' then return gsub(...) end
    gsub = native.text_and_pattern
    local text, pattern = gsub(...)
    count_max = count_max == nil and #text + 1 or int('gsub', 4, ...)
    if count_max > 1 and byte(pattern) == byte('^') then count_max = 1 end
    local parts, count, copied, from = {}, 0, 0, 0
    local function replace(first, after, ...)
        if not first then return false end
        local part
        if kind == 'table' then part = with[...] else part = with(...) end
        if part then
            if type(part) ~= 'string' and type(part) ~= 'number' then
                fail('invalid replacement value (a ' .. type(part) .. ')')
            end
            parts[#parts + 1] = sub(text, copied + 1, first)
            parts[#parts + 1] = part
            copied = after
        end
        count, from = count + 1, after > first and after or after + 1
        return true
    end
    while count < count_max and replace(next_match(text, pattern, from, true)) do end
    parts[#parts + 1] = sub(text, copied + 1)
    return concat(parts), count
end

local lists = allow({concat = concat}, table, 'getn')
allow(lists, tables, 'foreach foreachi')
allow(lists, native, 'insert maxn remove')
lists.sort = tables.sort

local numbers = allow({}, math, [[abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge
    ldexp log log10 mod modf pi pow rad sin sinh sqrt tan tanh]])
allow(numbers, native, 'max min random randomseed')

local redis = allow({
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
    -- Redis once had to be asked to replicate the effects of a script. Here nothing else is replicated.
    replicate_commands = function() return true end,
}, native, [[REDIS_VERSION REDIS_VERSION_NUM error_reply log set_repl setresp sha1hex status_reply
    pcall acl_check_cmd call]])

local bits = allow({}, native, 'band bor bxor lshift rshift arshift rol ror tobit bnot bswap tohex')

local json = allow({_NAME = 'cjson', _VERSION = '2.1.0'}, native, [[decode decode_invalid_numbers
    decode_max_depth encode encode_invalid_numbers encode_keep_buffer encode_max_depth
    encode_number_precision encode_sparse_array null decode_array_with_array_mt]])

local messages = allow({pack = native.pack_message, unpack = native.unpack_message}, native,
    'unpack_limit unpack_one')

-- Each run of a script adds `KEYS` and `ARGV`.
local globals = allow({
    loadstring = loadstring, next = next, pairs = native.pairs, pcall = pcall, rawget = rawget,
    xpcall = xpcall, rawset = tables.rawset, setmetatable = tables.setmetatable,
    unpack = native.unpack_list, tonumber = native.tonumber,
    string = read_only(strings), table = read_only(lists), math = read_only(numbers),
    bit = read_only(bits), cjson = read_only(json), cmsgpack = read_only(messages),
    struct = read_only(allow({}, native, 'pack size unpack')), redis = read_only(redis),
    os = read_only {clock = native.clock},
}, _G, '_VERSION assert error getmetatable ipairs rawequal select tostring type')
globals.server = globals.redis
local of_environment
environment, of_environment = read_only(globals, (read_only {}))
globals._G = environment
local strict = {__index = function(_, name)
    if type(name) ~= 'string' and type(name) ~= 'number' then name = type(name) end
    fail("Script attempted to access nonexistent global variable '" .. name .. "'")
end}
setmetatable(globals, strict)

-- A library of functions sees only this while it is loaded, so it registers the same at every node.
local loading_redis = setmetatable(allow({}, redis, [[LOG_DEBUG LOG_NOTICE LOG_VERBOSE LOG_WARNING
    REDIS_VERSION REDIS_VERSION_NUM log]]), strict)
loading_redis.register_function = native.register_function
local loading_globals = setmetatable({redis = read_only(loading_redis)}, strict)
loading_globals.server = loading_globals.redis

local of_strings = getmetatable('')
of_strings.__index, of_strings.__metatable = strings, read_only {__index = globals.string}

-- `Export` in `kept.rs` describes these, in the same order.
return {
    native.note_line, compile, globals, loading_globals, of_environment, contents_of,
    read_only {__is_cjson_array = true}, raw_next, next,
}
