//! `redis://user:password@host:port/database`, as applications have it. No error repeats a password.

use percent_encoding::percent_decode_str;
use raftkv_client::parse_address;

pub(super) const REDIS_PORT: u16 = 6379;

pub(super) struct RedisUrl {
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
    pub user: Option<String>,
    pub password: Option<String>,
    pub db: u32,
}

/// Replaces each `%` and its two digits. As in redis-py, any other `%` stands for itself.
pub(super) fn decoded(text: &str) -> Result<Option<String>, &'static str> {
    const WRONG: &str = "in the user and the password of a URL, write % as %25";
    let text = percent_decode_str(text).decode_utf8().map_err(|_| WRONG)?.into_owned();
    Ok(Some(text).filter(|text| !text.is_empty()))
}

impl RedisUrl {
    /// `None` if the text is no URL.
    pub fn parse(text: &str) -> Result<Option<Self>, String> {
        let (has_tls, rest) = match text.split_once("://") {
            None if text.contains(['@', '?']) => {
                return Err("an address with a login begins with redis://".to_owned());
            }
            None => return Ok(None),
            Some(("redis" | "valkey", rest)) => (false, rest),
            Some(("rediss" | "valkeys", rest)) => (true, rest),
            Some(_) => {
                return Err("it is a URL; write only host:port, or redis://host:port".to_owned());
            }
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        // As for redis-cli, a login without a colon is a password.
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let (address, db) = rest.split_once('/').unwrap_or((rest, ""));
        if rest.contains('?') {
            return Err("a URL takes no options after '?'".to_owned());
        }
        let db = if db.is_empty() { Ok(0) } else { db.parse() };
        let db = db.map_err(|_| "a URL ends with its port, or with the number of a database")?;
        // A comma in a password cuts a list of URLs there, so the address may be a part of a password.
        let (host, port) = parse_address(address, Some(REDIS_PORT))
            .map_err(|_| "a URL needs host or host:port; in a password, write a comma as %2C")?;
        Ok(Some(RedisUrl {
            host,
            port,
            has_tls,
            user: decoded(user)?,
            password: decoded(password)?,
            db,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_of_a_url_are_read() {
        let url = RedisUrl::parse("rediss://ann:p%40ss/w:@rd@[::1]:7/3").unwrap().unwrap();
        assert_eq!((&*url.host, url.port, url.has_tls, url.db), ("::1", 7, true, 3));
        assert_eq!(
            (url.user.as_deref(), url.password.as_deref()),
            (Some("ann"), Some("p@ss/w:@rd"))
        );
        let url = RedisUrl::parse("redis://:secret@a/").unwrap().unwrap();
        assert_eq!(
            (url.port, url.db, url.user, url.password),
            (6379, 0, None, Some("secret".to_owned()))
        );
    }

    #[test]
    fn no_error_repeats_a_password() {
        for wrong in [
            "redis://:secret",
            "redis://a?password=secret",
            "http://:secret@a",
            "secret@a",
            "redis://secret%ff@a",
        ] {
            assert!(RedisUrl::parse(wrong).is_err_and(|why| !why.contains("secret")), "{wrong}");
        }
    }
}
