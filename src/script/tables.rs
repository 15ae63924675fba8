//! The functions on tables that scripts call most. Lua's own ones would ignore that a table is
//! read-only, and loop up to a length that a script chooses. `tables.lua` has the others.

use super::kept::Export;
use super::native::{Call, ITEM_WORK};
use super::stack::{Result, SLOTS_MAX, Table, Value};

/// Lends the table behind a read-only one, or nil for any other.
pub fn with_contents<T>(table: Table<'_>, read: impl FnOnce(Value<'_>) -> Result<T>) -> Result<T> {
    Export::Contents.with(table.stack(), |contents| {
        table.push()?;
        contents.look_up();
        table.stack().take(read)
    })
}

fn is_read_only(table: Table<'_>) -> Result<bool> {
    if !table.push_metatable()? {
        return Ok(false);
    }
    table.stack().take(|_| with_contents(table, |contents| Ok(contents.is_true())))
}

fn writable<'a>(call: &Call<'a>) -> Result<Table<'a>> {
    let list = call.table(1)?;
    if is_read_only(list)? {
        Err(call.error("Attempt to modify a readonly table"))
    } else {
        Ok(list)
    }
}

pub fn pairs(call: &Call<'_>) -> Result<()> {
    let table = call.named("pairs").table(1)?;
    if is_read_only(table)? { Export::Next } else { Export::RawNext }.push(call.stack)?;
    table.push()?;
    call.stack.push_nil()
}

/// Lua's own overflows an `int` when it counts a wide range, and then writes beyond its stack.
pub fn unpack(call: &Call<'_>) -> Result<()> {
    let call = &call.named("unpack");
    let list = call.table(1)?;
    let (first, last) = (call.int_or(2, 1)?, call.int_or(3, list.length())?);
    let count = (i64::from(last) - i64::from(first) + 1).max(0) as usize;
    if count > SLOTS_MAX.saturating_sub(call.count()) {
        return Err(call.error("too many results to unpack"));
    }
    call.spend(count)?;
    (first..=last).try_for_each(|place| list.push_item(place))
}

/// `table.insert`
pub fn insert(call: &Call<'_>) -> Result<()> {
    let call = &call.named("insert");
    let list = writable(call)?;
    let end = list.length().saturating_add(1);
    let place = match call.count() {
        2 => end,
        3 => call.int(2)?,
        _ => return Err(call.error("wrong number of arguments to 'insert'")),
    };
    (place..end).rev().try_for_each(|from| copy(call, list, from, from + 1))?;
    call.stack.push_argument(call.count())?;
    list.set_item(place)
}

/// `table.remove`
pub fn remove(call: &Call<'_>) -> Result<()> {
    let call = &call.named("remove");
    let list = writable(call)?;
    let last = list.length();
    let place = call.int_or(2, last)?;
    if !(1..=last).contains(&place) {
        return Ok(());
    }
    list.push_item(place)?;
    (place..last).try_for_each(|to| copy(call, list, to + 1, to))?;
    call.stack.push_nil()?;
    list.set_item(last)
}

/// `table.maxn`. If the keys collide, a traversal takes quadratic time.
pub fn highest_place(call: &Call<'_>) -> Result<()> {
    let (table, mut highest) = (call.table(1)?, 0.0_f64);
    call.spend_on_traversal()?;
    table.for_each(|key, _| {
        if let Value::Number(number) = key
            && number > highest
        {
            highest = number;
        }
        call.spend(ITEM_WORK).map(|()| true)
    })?;
    call.push_number(highest)
}

fn copy(call: &Call<'_>, list: Table<'_>, from: i32, to: i32) -> Result<()> {
    call.spend(ITEM_WORK)?;
    list.push_item(from)?;
    list.set_item(to)
}
