//! Redis says on standard output that it is ready, once for each kind of listener. Test containers wait
//! there for its words, some of them also for the asterisk or the kind.

use raftkv_config::Config;
use raftkv_host::stamp::{unix_ms, utc};
use raftkv_logging as logging;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Default)]
pub struct ReadyLines {
    /// Those that are not announced yet.
    listeners: Vec<&'static str>,
}

impl ReadyLines {
    pub fn of(config: &Config) -> Self {
        let ports = &config.redis.ports;
        let kinds = [
            ports.plain.map(|_| "tcp"),
            ports.unix.as_ref().map(|_| "unix"),
            ports.tls.as_ref().map(|_| "tls"),
        ];
        let listeners =
            kinds.into_iter().flatten().filter(|_| config.redis.has_its_defaults).collect();
        ReadyLines { listeners }
    }

    #[cold]
    pub fn print_once(&mut self) {
        for kind in self.listeners.drain(..) {
            let time = utc(UNIX_EPOCH + Duration::from_millis(unix_ms()));
            logging::stdout().say(&format!("{time} * Ready to accept connections {kind}"));
        }
    }
}
