//! Just enough gRPC for a client of etcd's API that makes one call at a time.

use super::client::{Client, Lost};
use super::excuses::Harm;
use raftkv_util::protobuf::{Fields, put_bytes, put_number};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
/// In `SETTINGS` and `PING`, the same bit acknowledges.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

pub struct Grpc<'a> {
    pub client: Client<'a>,
    stream: u32,
    is_open: bool,
    body: Vec<u8>,
    /// The last headers of the call, in which its status is plain text.
    trailers: String,
    pub token: Option<String>,
}

struct Frame {
    kind: u8,
    flags: u8,
    stream: u32,
    payload: Vec<u8>,
}

fn parse_frame(bytes: &mut &[u8]) -> Option<Frame> {
    let head = bytes.split_off(..9)?;
    let number = |at: usize| u32::from_be_bytes(head[at..at + 4].try_into().expect("four bytes"));
    let payload = bytes.split_off(..number(0) as usize >> 8)?.to_vec();
    Some(Frame { kind: head[3], flags: head[4], stream: number(5), payload })
}

/// A message with these fields of bytes, and then these numbers.
pub fn message(bytes: &[(u64, &[u8])], numbers: &[(u64, u64)]) -> Vec<u8> {
    let mut message = Vec::new();
    bytes.iter().for_each(|(field, bytes)| put_bytes(&mut message, *field, bytes));
    numbers.iter().for_each(|(field, number)| put_number(&mut message, *field, *number));
    message
}

pub fn parts(message: &[u8], field: u64) -> Vec<&[u8]> {
    let fields = Fields::new(message).map(Result::unwrap).filter(|it| it.0 == field);
    fields.map(|it| it.1.bytes().unwrap()).collect()
}

pub fn number(message: &[u8], field: u64) -> u64 {
    Fields::new(message)
        .map(Result::unwrap)
        .find(|it| it.0 == field)
        .map_or(0, |it| it.1.number().unwrap())
}

impl<'a> Grpc<'a> {
    pub fn over(mut client: Client<'a>) -> Self {
        client.send_bytes(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        let mut grpc = Grpc {
            client,
            stream: 1,
            is_open: false,
            body: Vec::new(),
            trailers: String::new(),
            token: None,
        };
        grpc.send(SETTINGS, 0, 0, &[0, 4, 0x40, 0, 0, 0]);
        grpc.send(WINDOW_UPDATE, 0, 0, &[0x40, 0, 0, 0]);
        grpc
    }

    fn send(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        self.client
            .send_bytes(&[&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat());
    }

    pub fn cancel(&mut self) {
        if std::mem::take(&mut self.is_open) {
            self.send(RST_STREAM, 0, self.stream, &[0, 0, 0, 8]);
        }
    }

    /// Cancels the call before, and returns the first answer. `None`: the call has failed.
    pub async fn call(&mut self, method: &str, message: &[u8]) -> Result<Option<Vec<u8>>, Lost> {
        self.cancel();
        self.stream += 2;
        self.is_open = true;
        self.body.clear();
        let (path, mut headers) = (format!("/etcdserverpb.{method}"), Vec::new());
        let pairs = [
            [":method", "POST"],
            [":scheme", "http"],
            [":path", &path],
            ["content-type", "application/grpc"],
        ];
        for pair in pairs.into_iter().chain(self.token.as_deref().map(|it| ["token", it])) {
            headers.push(0);
            headers.extend(
                pair.iter().flat_map(|text| [&[text.len() as u8], text.as_bytes()].concat()),
            );
        }
        self.send(HEADERS, END_HEADERS, self.stream, &headers);
        let flags = if method.starts_with("Watch") { 0 } else { END_STREAM };
        self.send(
            DATA,
            flags,
            self.stream,
            &[&[0][..], &(message.len() as u32).to_be_bytes(), message].concat(),
        );
        self.next_answer().await
    }

    pub async fn next_answer(&mut self) -> Result<Option<Vec<u8>>, Lost> {
        loop {
            let length =
                self.body.get(1..5).map(|it| u32::from_be_bytes(it.try_into().unwrap()) as usize);
            if let Some(length) = length.filter(|it| self.body.len() >= 5 + it) {
                return Ok(Some(self.body.drain(..5 + length).skip(5).collect()));
            } else if !self.is_open {
                // A client resumes a watch that has ended as it does after a closed connection.
                let is_watch = self.client.is_listening;
                self.client.complain(if is_watch {
                    Harm::Closed
                } else {
                    Harm::Refusal(&self.trailers)
                });
                return Ok(None);
            }
            let Frame { kind, flags, stream, payload } = self.client.take(parse_frame).await?;
            match kind {
                SETTINGS if flags == 0 => self.send(SETTINGS, END_STREAM, 0, &[]),
                PING if flags == 0 => self.send(PING, END_STREAM, 0, &payload),
                GOAWAY => {
                    self.client.complain(Harm::Closed);
                    return Err(Lost::Closed);
                }
                _ if stream != self.stream => {}
                DATA => self.body.extend(payload),
                _ => {
                    self.is_open = kind != RST_STREAM && flags & END_STREAM == 0;
                    self.trailers = String::from_utf8_lossy(&payload).into_owned();
                }
            }
        }
    }
}
