//! Reads the commands of an append-only file, a transaction at a time. Each command is an array in RESP.
//! A line that begins with `#` is an annotation, such as a time stamp.

use super::super::words::OwnedWords;
use std::io::{self, BufRead, Read};

/// A marker, the digits of a length, and the end of the line.
const HEAD_LINE_BYTES: u64 = 24;

#[derive(Debug)]
pub(super) enum AofError {
    /// The file ends within a command or a transaction.
    Truncated,
    Damaged,
    Unreadable(io::Error),
}

impl From<io::Error> for AofError {
    fn from(error: io::Error) -> Self {
        AofError::Unreadable(error)
    }
}

pub(super) struct AofCommands<R> {
    pub bytes: R,
    /// How many bytes of the file are read.
    pub offset: u64,
}

impl<R: BufRead> AofCommands<R> {
    /// A single command, or those between `MULTI` and `EXEC`. `None` is the end of the file.
    pub fn next_transaction(&mut self) -> Result<Option<Vec<OwnedWords>>, AofError> {
        let Some(first) = self.next_command()? else { return Ok(None) };
        if !first[0].eq_ignore_ascii_case(b"multi") {
            return Ok(Some(vec![first]));
        }
        let mut commands = Vec::new();
        loop {
            let words = self.next_command()?.ok_or(AofError::Truncated)?;
            if words[0].eq_ignore_ascii_case(b"exec") {
                return Ok(Some(commands));
            }
            commands.push(words);
        }
    }

    fn next_command(&mut self) -> Result<Option<OwnedWords>, AofError> {
        loop {
            match self.bytes.fill_buf()?.first() {
                None => return Ok(None),
                Some(b'#') => self.skip_annotation()?,
                Some(_) => break,
            }
        }
        match self.length(b'*')? {
            0 => Err(AofError::Damaged),
            count => (0..count).map(|_| self.word()).collect::<Result<_, _>>().map(Some),
        }
    }

    fn skip_annotation(&mut self) -> Result<(), AofError> {
        let mut line = Vec::new();
        self.offset += self.bytes.read_until(b'\n', &mut line)? as u64;
        if line.ends_with(b"\n") { Ok(()) } else { Err(AofError::Truncated) }
    }

    fn length(&mut self, marker: u8) -> Result<u32, AofError> {
        let mut line = Vec::new();
        let read = self.bytes.by_ref().take(HEAD_LINE_BYTES).read_until(b'\n', &mut line)? as u64;
        self.offset += read;
        match &line[..] {
            [first, ..] if *first != marker => Err(AofError::Damaged),
            [_, digits @ .., b'\r', b'\n'] => {
                String::from_utf8_lossy(digits).parse().map_err(|_| AofError::Damaged)
            }
            _ if read == HEAD_LINE_BYTES || line.ends_with(b"\n") => Err(AofError::Damaged),
            _ => Err(AofError::Truncated),
        }
    }

    /// Memory grows only with the bytes that the file has, whatever length it announces.
    fn word(&mut self) -> Result<Vec<u8>, AofError> {
        let (wanted, mut word) = (u64::from(self.length(b'$')?) + 2, Vec::new());
        let read = self.bytes.by_ref().take(wanted).read_to_end(&mut word)? as u64;
        self.offset += read;
        if read < wanted {
            return Err(AofError::Truncated);
        } else if !word.ends_with(b"\r\n") {
            return Err(AofError::Damaged);
        }
        word.truncate(word.len() - 2);
        Ok(word)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first(bytes: &[u8]) -> Result<Option<Vec<OwnedWords>>, AofError> {
        AofCommands { bytes, offset: 0 }.next_transaction()
    }

    #[test]
    fn a_transaction_that_is_cut_anywhere_is_truncated() {
        let whole =
            b"*1\r\n$5\r\nMULTI\r\n#TS:1\r\n*2\r\n$3\r\nDEL\r\n$2\r\n#\n\r\n*1\r\n$4\r\nexec\r\n";
        assert_eq!(first(whole).unwrap().unwrap(), [[b"DEL".to_vec(), b"#\n".to_vec()]]);
        for end in 1..whole.len() {
            assert!(matches!(first(&whole[..end]), Err(AofError::Truncated)), "{end}");
        }
    }

    #[test]
    fn other_bytes_are_damage() {
        for wrong in ["\0\0", "*0\r\n", "*-1\r\n", "*1\n", "*1\r\n:1\r\n", "*1\r\n$1\r\nab\r\n"] {
            assert!(matches!(first(wrong.as_bytes()), Err(AofError::Damaged)), "{wrong:?}");
        }
    }
}
