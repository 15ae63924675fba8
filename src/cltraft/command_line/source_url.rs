//! The address of the Redis that an import reads, with the options that redis-py and Celery take in a
//! URL. No error repeats a value, because it may be a password.

use super::import::{Endpoint, RedisAddress, SourceTls};
use super::url::{REDIS_PORT, RedisUrl, decoded};
use raftkv_client::parse_address;
use raftkv_net::tls::Verification;
use std::path::PathBuf;

const SOCKET_SCHEMES: [&str; 4] = ["unix", "redis+socket", "socket", "redis+unix"];
const FILE_ENDINGS: [&str; 5] = [".rdb", ".aof", ".gz", ".manifest", "appendonlydir"];

#[derive(Debug)]
pub(super) struct SourceUrl {
    pub address: RedisAddress,
    pub user: Option<String>,
    pub password: Option<String>,
    pub tls: Option<SourceTls>,
}

impl SourceUrl {
    /// `flags` are the TLS options of the command line, which take precedence. All databases are copied,
    /// whichever one the URL names.
    pub fn parse(text: &str, flags: Option<SourceTls>) -> Result<Self, String> {
        // A password may have a question mark, and the value of an option may have an at sign.
        let mut splits = text.match_indices('?').map(|(at, _)| (&text[..at], &text[at + 1..]));
        let is_split = |(base, query): &(&str, &str)| {
            let first_name = query.split('=').next().unwrap_or_default();
            let is_whole = || !first_name.contains('@') && SourceUrl::of_base(base, false).is_ok();
            base.contains("://") && (!query.contains('@') || is_whole())
        };
        let (base, query) = splits.find(is_split).unwrap_or((text, ""));
        let (mut url, mut options) =
            (SourceUrl::of_base(base, flags.is_some())?, Query::parse(query)?);
        if let Some(password) = options.take("password") {
            // Beside this option, a login without a colon is a user.
            if base.rsplit_once('@').is_some_and(|(start, _)| start.matches(':').count() == 1) {
                url.user = url.password.take();
            }
            url.password.get_or_insert(password);
        }
        url.user = url.user.or(options.take("username"));
        let asks_for_tls = options.take("ssl").is_some_and(|value| is_true(&value));
        match &mut url.address {
            RedisAddress::Tcp(endpoint) if endpoint.has_tls || asks_for_tls => {
                endpoint.has_tls = true;
                url.tls = Some(options.into_tls(flags.unwrap_or_default())?);
            }
            _ if flags.is_some() || options.tls_names().next().is_some() => {
                return Err("with options of TLS, a URL begins with rediss://".to_owned());
            }
            // The other options tune the application's client.
            _ => {}
        }
        Ok(url)
    }

    /// `has_tls` applies to an address without a scheme.
    fn of_base(text: &str, has_tls: bool) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        if SOCKET_SCHEMES.contains(&scheme) {
            let (login, path) = match rest.rfind("@/") {
                Some(at) => (&rest[..at], &rest[at + 1..]),
                None if rest.starts_with('/') => ("", rest),
                None => return Err("write the URL of a socket as unix:///path".to_owned()),
            };
            let (user, password) = login.split_once(':').unwrap_or(("", login));
            let address = RedisAddress::Unix(decoded(path)?.unwrap_or_default().into());
            return Ok(SourceUrl {
                address,
                user: decoded(user)?,
                password: decoded(password)?,
                tls: None,
            });
        } else if scheme.contains("sentinel") {
            return Err("it names a Sentinel: name its master".to_owned());
        }
        let text = text.trim_end_matches('/');
        let RedisUrl { host, port, has_tls, user, password, .. } = match RedisUrl::parse(text)? {
            Some(url) => url,
            None if FILE_ENDINGS.iter().any(|ending| text.ends_with(ending)) => {
                return Err("a file belongs after --from-rdb".to_owned());
            }
            None => {
                let (host, port) = parse_address(text, Some(REDIS_PORT))?;
                RedisUrl { host, port, has_tls, user: None, password: None, db: 0 }
            }
        };
        Ok(SourceUrl {
            address: RedisAddress::Tcp(Endpoint { host, port, has_tls }),
            user,
            password,
            tls: None,
        })
    }
}

fn is_true(value: &str) -> bool {
    !["0", "f", "false", "n", "no"].iter().any(|word| value.eq_ignore_ascii_case(word))
}

/// The names and values of the options that nobody has taken yet.
struct Query(Vec<(String, String)>);

impl Query {
    fn parse(query: &str) -> Result<Self, String> {
        let mut options = Vec::new();
        for (name, value) in query.split('&').filter_map(|option| option.split_once('=')) {
            let value =
                decoded(&value.replace('+', " ")).map_err(|_| "in an option, write % as %25")?;
            options.extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(Query(options))
    }

    fn take(&mut self, name: &str) -> Option<String> {
        let at = self.0.iter().position(|(it, _)| it == name)?;
        Some(self.0.remove(at).1)
    }

    fn tls_names(&self) -> impl Iterator<Item = &String> {
        self.0.iter().map(|(name, _)| name).filter(|name| name.starts_with("ssl_"))
    }

    fn into_tls(mut self, flags: SourceTls) -> Result<SourceTls, String> {
        let checks_name = self.take("ssl_check_hostname").is_none_or(|value| is_true(&value));
        let required = self.take("ssl_cert_reqs").unwrap_or_default().to_ascii_lowercase();
        let verification = match required.trim_start_matches("ssl.").trim_start_matches("cert_") {
            "none" | "0" if flags.only_ca.is_none() => Verification::None,
            "none" | "0" => Verification::Chain,
            // A server always shows a certificate, so an optional one is verified too.
            "" | "optional" | "1" | "required" | "2" if checks_name => Verification::ChainAndName,
            "" | "optional" | "1" | "required" | "2" => Verification::Chain,
            _ => return Err("ssl_cert_reqs is none, optional or required".to_owned()),
        };
        let own = match (self.take("ssl_certfile"), self.take("ssl_keyfile")) {
            // Without a file of its own, the key is in that of the certificate.
            (Some(certificate), key) => {
                Some((certificate.clone().into(), key.unwrap_or(certificate).into()))
            }
            (None, Some(_)) => return Err("ssl_keyfile needs ssl_certfile".to_owned()),
            (None, None) => None,
        };
        Ok(SourceTls {
            only_ca: flags.only_ca,
            ca_file: self.take("ssl_ca_certs").map(PathBuf::from),
            ca_directory: self.take("ssl_ca_path").map(PathBuf::from),
            ca_text: self.take("ssl_ca_data"),
            own: flags.own.or(own),
            verification,
            ignored_options: self.tls_names().cloned().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_and_the_login_are_found() {
        for (text, expected) in [
            ("[::1]:1", "[::1]:1  "),
            ("redis://:secret@a/3?socket_timeout=5&protocol=3", "a:6379  secret"),
            ("redis://a?db=2&username=ann&password=p@s%26s?", "a:6379 ann p@s&s?"),
            ("redis://ann:p?a=b@a:7/0?password=other", "a:7 ann p?a=b"),
            ("redis://wh?at@a?", "a:6379  wh?at"),
            ("unix://ann@/run/r.sock?db=0&password=p", "/run/r.sock ann p"),
            ("redis+socket://:p@/run/r%20s?virtual_host=1", "/run/r s  p"),
        ] {
            let SourceUrl { address, user, password, tls } = SourceUrl::parse(text, None).unwrap();
            let (user, password) = (user.unwrap_or_default(), password.unwrap_or_default());
            assert_eq!(
                (&*format!("{address} {user} {password}"), tls.is_some()),
                (expected, false)
            );
        }
    }

    #[test]
    fn only_an_explicit_option_weakens_the_verification() {
        for (text, expected) in [
            ("rediss://a", Verification::ChainAndName),
            ("redis://a?ssl=True", Verification::ChainAndName),
            (
                "rediss://a?ssl_cert_reqs=CERT_OPTIONAL&ssl_cert_req=none",
                Verification::ChainAndName,
            ),
            ("rediss://a?ssl_check_hostname=False", Verification::Chain),
            ("rediss://a?ssl_cert_reqs=None", Verification::None),
            ("rediss://a?ssl_cert_reqs=CERT_NONE", Verification::None),
        ] {
            let tls = SourceUrl::parse(text, None).unwrap().tls.unwrap();
            assert_eq!(tls.verification, expected, "{text}");
        }
        assert!(SourceUrl::parse("a", Some(SourceTls::default())).unwrap().tls.is_some());
        assert!(SourceUrl::parse("redis://a", Some(SourceTls::default())).is_err());
    }

    #[test]
    fn no_error_repeats_a_password() {
        for wrong in [
            "a?password=secret",
            "http://:secret@a",
            "redis://a?password=secret%ff",
            "redis://:secret@a?ssl_cert_reqs=required",
            "rediss://a?ssl_cert_reqs=secret",
            "unix://:secret@a",
            "dump.rdb",
        ] {
            assert!(!SourceUrl::parse(wrong, None).unwrap_err().contains("secret"), "{wrong}");
        }
    }
}
