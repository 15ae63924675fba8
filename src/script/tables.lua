-- The functions that call back into a script while they loop over a table, and those that must refuse a
-- read-only one. They are written in Lua, so the meter's hook runs between their steps. Lua's own ones
-- loop in C up to a length that a script chooses: `#t` can be half a billion for a table of 30 items.
-- `tables.rs` has the frequent functions.
local native, contents_of = ...
local fail, to_int = native.fail, native.int
local getmetatable, next, rawget, rawset = getmetatable, next, rawget, rawset
local select, setmetatable, tonumber, type = select, setmetatable, tonumber, type

-- `...` are the arguments of the function `name`.
local function wrong_type(name, place, expected, ...)
    local got = select('#', ...) < place and 'no value' or type((select(place, ...)))
    local why = expected .. ' expected, got ' .. got
    fail('bad argument #' .. place .. " to '" .. name .. "' (" .. why .. ')')
end

local function int(name, place, ...)
    local number = tonumber((select(place, ...)) or nil)
    if not number then wrong_type(name, place, 'number', ...) end
    return number % 1 == 0 and number < 2^31 and number >= -2^31 and number or to_int(number)
end

local function check_writable(name, ...)
    local list = ...
    if type(list) ~= 'table' then wrong_type(name, 1, 'table', ...) end
    if contents_of[list] then fail('Attempt to modify a readonly table') end
end

local tables = {}

local function is_less(a, b) return a < b end

-- Quicksort around the median of three. It makes the comparisons that Lua 5.1 makes, so items that are
-- equal for `before` end up in the same order as in Redis.
local function quicksort(list, low, high, before)
    while low < high do
        if before(list[high], list[low]) then list[low], list[high] = list[high], list[low] end
        if high - low == 1 then return end
        local middle = (low + high - (low + high) % 2) / 2
        if before(list[middle], list[low]) then
            list[middle], list[low] = list[low], list[middle]
        elseif before(list[high], list[middle]) then
            list[middle], list[high] = list[high], list[middle]
        end
        if high - low == 2 then return end
        local pivot, up, down = list[middle], low, high - 1
        list[middle], list[down] = list[down], pivot
        while true do
            up = up + 1
            while before(list[up], pivot) do
                if up > high then fail('invalid order function for sorting') end
                up = up + 1
            end
            down = down - 1
            while before(pivot, list[down]) do
                if down < low then fail('invalid order function for sorting') end
                down = down - 1
            end
            if down < up then break end
            list[up], list[down] = list[down], list[up]
        end
        list[high - 1], list[up] = list[up], list[high - 1]
        -- Recursion into the smaller part keeps the depth logarithmic.
        if up - low < high - up then
            quicksort(list, low, up - 1, before)
            low = up + 1
        else
            quicksort(list, up + 1, high, before)
            high = up - 1
        end
    end
end

function tables.sort(...)
    check_writable('sort', ...)
    local list, before = ...
    if before ~= nil and type(before) ~= 'function' then wrong_type('sort', 2, 'function', ...) end
    local count, plain = #list, list
    if getmetatable(list) ~= nil then
        plain = {}
        for at = 1, count do plain[at] = rawget(list, at) end
    end
    quicksort(plain, 1, count, before or is_less)
    if getmetatable(list) ~= nil then
        for at = 1, count do rawset(list, at, plain[at]) end
    end
end

local function table_and_function(name, ...)
    local list, visit = ...
    if type(list) ~= 'table' then wrong_type(name, 1, 'table', ...) end
    if type(visit) ~= 'function' then wrong_type(name, 2, 'function', ...) end
    return list, visit
end

function tables.foreach(...)
    local list, visit = table_and_function('foreach', ...)
    for key, item in next, contents_of[list] or list do
        local result = visit(key, item)
        if result ~= nil then return result end
    end
end

function tables.foreachi(...)
    local list, visit = table_and_function('foreachi', ...)
    for at = 1, #list do
        local result = visit(at, rawget(list, at))
        if result ~= nil then return result end
    end
end

function tables.rawset(...)
    check_writable('rawset', ...)
    return rawset(...)
end

function tables.setmetatable(...)
    check_writable('setmetatable', ...)
    local list, meta = ...
    if type(meta) ~= 'table' and (meta ~= nil or select('#', ...) < 2) then
        fail("bad argument #2 to 'setmetatable' (nil or table expected)")
    end
    return setmetatable(list, meta)
end

return tables, wrong_type, int
