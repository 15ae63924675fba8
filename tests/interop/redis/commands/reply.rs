//! A RESP connection that keeps every distinction of the wire, such as the three forms of nil.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reply {
    Integer(i64),
    /// Any other reply without parts: its type byte, then its escaped content.
    Scalar(String),
    /// The type byte and the parts. A map has keys and values in turn.
    Aggregate(char, Vec<Reply>),
}

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn new(stream: TcpStream) -> Self {
        Connection(BufReader::new(stream))
    }

    /// Spaces separate the words of `command`. In a word, `""` stands for nothing and `\s` for a space.
    pub fn ask(&mut self, command: &str) -> Reply {
        let words: Vec<&str> = command.split_whitespace().collect();
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            let word = word.replace("\"\"", "").replace("\\s", " ");
            request += &format!("${}\r\n{word}\r\n", word.len());
        }
        self.0.get_mut().write_all(request.as_bytes()).expect("the server reads");
        self.read()
    }

    fn read(&mut self) -> Reply {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line).expect("the server answers");
        let line = line.strip_suffix(b"\r\n").expect("a whole line");
        let line = String::from_utf8_lossy(line).into_owned();
        let kind = line.chars().next().expect("a type byte");
        match (kind, line[1..].parse::<i64>()) {
            (':', Ok(number)) => Reply::Integer(number),
            ('$' | '=', Ok(length @ 0..)) => {
                let mut bytes = vec![0; length as usize + 2];
                self.0.read_exact(&mut bytes).expect("as many bytes as announced");
                Reply::Scalar(format!("{kind}'{}'", bytes[..length as usize].escape_ascii()))
            }
            ('*' | '~' | '%', Ok(length @ 0..)) => {
                let parts = if kind == '%' { 2 * length } else { length };
                Reply::Aggregate(kind, (0..parts).map(|_| self.read()).collect())
            }
            _ => Reply::Scalar(line),
        }
    }
}
