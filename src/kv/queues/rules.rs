//! Which queues are protected, and what confirms a delivery from them.

use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8};

/// Matching takes the length of a pattern times that of a key.
pub(super) const PATTERN_BYTES_MAX: usize = 256;
/// A pattern of the name `celery`. From feature level 9 on, it stands for all of Celery's queues.
pub(super) const CELERY_PRIORITIES: &[u8] = b"celery\x06\x16*";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Confirmation {
    /// Also an orderly close, or a connection that lasts.
    Delivered = 1,
    /// Only the next pop of the same connection.
    NextPop = 2,
}

impl Confirmation {
    pub fn name(self) -> &'static str {
        match self {
            Confirmation::Delivered => "delivered",
            Confirmation::NextPop => "next-pop",
        }
    }
}

/// The keys that match a pattern, in every database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protected {
    pub pattern: Vec<u8>,
    pub rule: Confirmation,
}

impl Protected {
    /// The patterns of a library's name, or of `RULE:PATTERN`.
    pub fn parse(name: &[u8]) -> Result<Vec<Protected>, String> {
        let mut parts = name.splitn(2, |byte| *byte == b':');
        let (kind, rest) = (parts.next().unwrap_or_default().to_ascii_lowercase(), parts.next());
        let (patterns, rule): (Vec<Vec<u8>>, _) = match (&*kind, rest) {
            (b"sidekiq", None) => (
                vec![b"queue:*".into(), b"schedule".into(), b"retry".into()],
                Confirmation::Delivered,
            ),
            (b"rq", None) => (vec![b"rq:queue:*".into()], Confirmation::NextPop),
            (b"resque", None) => (vec![b"resque:queue:*".into()], Confirmation::Delivered),
            (b"huey", None) => {
                (vec![b"huey.redis.*".into(), b"huey.schedule.*".into()], Confirmation::Delivered)
            }
            // Celery names a list after its queue, and appends these two bytes and a priority.
            (b"celery", None | Some([_, ..])) => {
                let queue = rest.unwrap_or(b"celery");
                (vec![queue.into(), [queue, b"\x06\x16*"].concat()], Confirmation::NextPop)
            }
            (b"delivered", Some(pattern @ [_, ..])) => {
                (vec![pattern.into()], Confirmation::Delivered)
            }
            (b"next-pop", Some(pattern @ [_, ..])) => (vec![pattern.into()], Confirmation::NextPop),
            _ => {
                return Err(format!(
                    "'{}' names no queues: write sidekiq, celery, celery:QUEUE, rq, huey, resque, \
                     delivered:PATTERN or next-pop:PATTERN",
                    name[..name.len().min(64)].escape_ascii()
                ));
            }
        };
        if patterns.iter().any(|pattern| pattern.len() > PATTERN_BYTES_MAX) {
            return Err(format!("a pattern of queues has at most {PATTERN_BYTES_MAX} bytes"));
        }
        Ok(patterns.into_iter().map(|pattern| Protected { pattern, rule }).collect())
    }

    pub fn parse_all<'a>(names: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<Self>, String> {
        let parsed: Result<Vec<_>, _> = names.into_iter().map(Protected::parse).collect();
        parsed.map(|parsed| parsed.concat())
    }

    /// The value of `--protect-queues`.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        Protected::parse_all(
            text.split(',').map(|it| it.trim().as_bytes()).filter(|it| !it.is_empty()),
        )
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.rule as u8);
        put_blob(out, &self.pattern);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let rule = match reader.u8("rule of a queue")? {
            1 => Confirmation::Delivered,
            2 => Confirmation::NextPop,
            _ => return Err(Malformed("rule of a queue")),
        };
        let pattern = Some(reader.blob("pattern")?).filter(|it| it.len() <= PATTERN_BYTES_MAX);
        Ok(Protected { pattern: pattern.ok_or(Malformed("pattern of a queue"))?.to_vec(), rule })
    }
}
