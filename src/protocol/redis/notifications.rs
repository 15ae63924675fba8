//! The setting `notify-keyspace-events`, and the messages that it asks for.

use super::Published;
use raftkv_kv::collections::Type;
use raftkv_kv::{EventClass, KeyEvent};
use std::fmt::{self, Display, Formatter, Write};

/// In the order in which Redis prints them. A letter's place is its bit, also between nodes.
const LETTERS: &[u8] = b"g$lshzxetdnKEm";
/// `A` stands for the letters before `n`.
const ALL_CLASSES: u16 = (1 << 10) - 1;

/// Which events are published, and on which channels.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Notifications(pub u16);

fn bit(letter: u8) -> Option<u16> {
    LETTERS.iter().position(|known| *known == letter).map(|place| 1 << place)
}

impl Notifications {
    pub fn parse(letters: &[u8]) -> Result<Self, String> {
        let bits = |letter| if letter == b'A' { Some(ALL_CLASSES) } else { bit(letter) };
        let all = letters.iter().try_fold(0, |all, letter| Some(all | bits(*letter)?));
        all.map(Notifications)
            .ok_or_else(|| "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.".to_owned())
    }

    fn has(self, letter: u8) -> bool {
        bit(letter).is_some_and(|bit| self.0 & bit != 0)
    }

    /// Whether it names a kind of channel, without which nothing is published.
    pub fn is_on(self) -> bool {
        self.0 != 0 && (self.has(b'K') || self.has(b'E'))
    }

    pub fn covers(self, class: EventClass) -> bool {
        self.has(match class {
            EventClass::Generic => b'g',
            EventClass::Of(Type::String) => b'$',
            EventClass::Of(Type::List) => b'l',
            EventClass::Of(Type::Set) => b's',
            EventClass::Of(Type::Hash) => b'h',
            EventClass::Of(Type::SortedSet) => b'z',
            EventClass::Of(Type::Stream) => b't',
            EventClass::Of(Type::Json) => b'd',
            EventClass::Expired => b'x',
            EventClass::Evicted => b'e',
            EventClass::New => b'n',
            EventClass::Flushed | EventClass::Unnamed => return false,
        })
    }

    /// The message on the channel of the key, and then the one on the channel of the event.
    pub fn messages(self, event: &KeyEvent) -> [Option<Published>; 2] {
        let (key, name) = (&*event.key, event.name.as_bytes());
        let message = |kind: &str, subject: &[u8], message: &[u8]| {
            let channel = [format!("__{kind}@{}__:", event.db).as_bytes(), subject].concat();
            (channel.into(), message.into())
        };
        [
            self.has(b'K').then(|| message("keyspace", key, name)),
            self.has(b'E').then(|| message("keyevent", name, key)),
        ]
    }
}

impl Display for Notifications {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut rest = *self;
        if self.0 & ALL_CLASSES == ALL_CLASSES {
            f.write_char('A')?;
            rest.0 &= !ALL_CLASSES;
        }
        let mut letters = LETTERS.iter().filter(|letter| rest.has(**letter));
        letters.try_for_each(|letter| f.write_char(char::from(*letter)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_printed_in_the_order_of_redis() {
        for (given, printed) in
            [("", ""), ("KEg", "gKE"), ("KA", "AK"), ("mEnA", "AnEm"), ("g$lshzxetd", "A")]
        {
            assert_eq!(Notifications::parse(given.as_bytes()).unwrap().to_string(), printed);
        }
        assert!(Notifications::parse(b"Kq").is_err());
    }
}
