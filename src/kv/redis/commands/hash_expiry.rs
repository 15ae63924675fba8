//! The expiry times of the fields of hashes. Like a key, a field stays until an entry of the log removes
//! it.

use super::prelude::*;

/// The latest time that Redis accepts for a field, in milliseconds of Unix time.
pub const EXPIRES_AT_MAX: u64 = (1 << 46) - 1;

/// The replies for one field.
const NO_FIELD: i64 = -2;
const NO_TIME: i64 = -1;
const NOT_SET: i64 = 0;
const SET: i64 = 1;
const DELETED: i64 = 2;

#[derive(Clone, Copy)]
pub struct TimeForm {
    unit_ms: u64,
    is_absolute: bool,
}

impl TimeForm {
    pub const SECONDS: TimeForm = TimeForm { unit_ms: 1000, is_absolute: false };
    pub const MILLISECONDS: TimeForm = TimeForm { unit_ms: 1, is_absolute: false };
    pub const UNIX_SECONDS: TimeForm = TimeForm { unit_ms: 1000, is_absolute: true };
    pub const UNIX_MILLISECONDS: TimeForm = TimeForm { unit_ms: 1, is_absolute: true };

    fn base_ms(self, cx: &Context) -> u64 {
        if self.is_absolute { 0 } else { cx.now_ms }
    }
}

/// `FIELDS numfields field...`, and nothing else.
fn fields<'a>(args: &mut Args<'a>) -> Result<&'a [&'a [u8]], String> {
    if !args.accept("fields") {
        let error = "ERR Mandatory argument FIELDS is missing or not at the right position";
        return Err(error.to_owned());
    }
    let count = args.optional().unwrap_or_default();
    let count = at_least(count, 1, "ERR Number of fields must be a positive integer")?;
    let error = "ERR The `numfields` parameter must match the number of arguments";
    Some(args.rest()).filter(|fields| fields.len() == count).ok_or_else(|| error.to_owned())
}

/// The same with a condition, which may come before the fields or after them.
fn fields_and_condition<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a [&'a [u8]], Option<&'static str>), String> {
    let (mut fields, mut condition, mut has_several) = (None, None, false);
    while !args.is_empty() {
        if let Some(name) = ["nx", "xx", "gt", "lt"].into_iter().find(|name| args.accept(name)) {
            has_several |= condition.replace(name).is_some_and(|other| other != name);
        } else if !args.accept("fields") {
            return Err(format!(
                "ERR unknown argument: {}",
                start_of(args.value()?, SHOWN_BYTES_MAX)
            ));
        } else if fields.is_some() {
            return Err("ERR FIELDS keyword specified multiple times".to_owned());
        } else {
            let count = args.optional().filter(|_| !args.is_empty());
            let count =
                count.ok_or("ERR FIELDS requires at least numfields and one field argument")?;
            let count = at_least(count, 1, "ERR Parameter `numFields` should be greater than 0")?;
            fields = Some(args.several(count).ok_or("ERR wrong number of arguments")?);
        }
    }
    let fields = fields.ok_or("ERR missing FIELDS argument")?;
    if has_several {
        Err("ERR Multiple condition flags specified".to_owned())
    } else {
        Ok((fields, condition))
    }
}

pub async fn expire(cx: &Context, mut args: Args<'_>, form: TimeForm) -> Done {
    let [key, time] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let time =
        u64::try_from(integer(time)?).map_err(|_| "ERR invalid expire time, must be >= 0")?;
    let at_ms = time.saturating_mul(form.unit_ms).saturating_add(form.base_ms(cx));
    if at_ms > EXPIRES_AT_MAX {
        return Err(format!("ERR invalid expire time in '{}' command", args.name));
    }
    let (fields, condition) = fields_and_condition(&mut args)?;
    let mut event = None;
    cx.array(fields.len());
    for field in fields {
        let bytes = hash.field(field).map(<[u8]>::len);
        let holds = match (condition, hash.field_deadline(field)) {
            (Some("nx"), Some(_)) | (Some("xx" | "gt"), None) => false,
            (Some("gt"), Some(current)) => at_ms > current,
            (Some("lt"), Some(current)) => at_ms < current,
            _ => true,
        };
        cx.integer(match bytes {
            None => NO_FIELD,
            Some(_) if !holds => NOT_SET,
            Some(_) if at_ms <= cx.now_ms => {
                hash.remove_field(field);
                event = Some("hdel");
                DELETED
            }
            Some(_) => {
                hash.expire_field(field, at_ms);
                event = Some("hexpire");
                SET
            }
        });
        cx.step(4 * field.len() + bytes.unwrap_or(0)).await;
    }
    event.into_iter().for_each(|event| hash.note(event));
    Ok(Replied)
}

pub async fn ttl(cx: &Context, mut args: Args<'_>, form: TimeForm) -> Done {
    let [key] = args.take()?;
    let hash = cx.read(key, Type::Hash).await?;
    let fields = fields(&mut args)?;
    cx.array(fields.len());
    for field in fields {
        cx.integer(match (hash.field(field), hash.field_deadline(field)) {
            (None, _) => NO_FIELD,
            (_, None) => NO_TIME,
            (_, Some(at_ms)) => {
                at_ms.saturating_sub(form.base_ms(cx)).div_ceil(form.unit_ms) as i64
            }
        });
        cx.search(field.len()).await;
    }
    Ok(Replied)
}

pub async fn persist(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let mut hash = cx.edit(key, Type::Hash).await?;
    let (fields, mut is_changed) = (fields(&mut args)?, false);
    cx.array(fields.len());
    for field in fields {
        let had_time = hash.persist_field(field);
        is_changed |= had_time;
        cx.integer(match hash.field(field) {
            None => NO_FIELD,
            Some(_) if had_time => SET,
            Some(_) => NO_TIME,
        });
        cx.step(field.len()).await;
    }
    hash.note_if(is_changed, "hpersist");
    Ok(Replied)
}
