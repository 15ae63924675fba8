//! The commands that `rename-command NAME ""` has disabled. Clients and their scripts get the error of
//! an unknown command, whoever they are.

use super::args::unknown_command;
use super::table::{Flag, Row, find};

/// `SESSION id sequence` stands before the command that it wraps.
const WRAPPER_WORDS: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DisabledCommands {
    names: Vec<&'static str>,
}

impl DisabledCommands {
    /// Returns false if there is no such command.
    pub fn add(&mut self, name: &str) -> bool {
        let row = find(name.as_bytes());
        self.names.extend(row.map(|row| row.name));
        row.is_some()
    }

    #[inline]
    pub fn contains(&self, command: &Row) -> bool {
        self.names.contains(&command.name)
    }

    /// The error is the reply to these words of a client.
    #[inline]
    pub fn check(&self, words: &[&[u8]]) -> Result<(), String> {
        if self.names.is_empty() { Ok(()) } else { self.check_names(words) }
    }

    #[inline(never)]
    fn check_names(&self, mut words: &[&[u8]]) -> Result<(), String> {
        while let Some(row) = words.first().and_then(|name| find(name)) {
            if self.contains(row) {
                return Err(unknown_command(words[0], &words[1..]));
            }
            words = words.get(WRAPPER_WORDS..).filter(|_| row.has(Flag::Wraps)).unwrap_or_default();
        }
        Ok(())
    }
}
