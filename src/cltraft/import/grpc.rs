//! A blocking gRPC connection to one member of etcd, for one call at a time.

use super::socket::{Stream, connect, in_words};
use crate::command_line::import::Endpoint;
use raftkv_net::tls::StoreTls;
use raftkv_protocol::etcd::message_prefix;
use raftkv_protocol::http2::{Http2Client, Http2Response};
use std::io::{self, Read, Write};

/// The longest answer that is read, in bytes.
const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
const READ_BYTES: usize = 256 * 1024;
/// A flag and a length come before each message.
const PREFIX_BYTES: usize = 5;

#[derive(Debug)]
pub(super) enum CallError {
    /// There is no answer, and the connection is useless.
    Lost(String),
    /// The answer is longer than [`MESSAGE_BYTES_MAX`], and the connection is useless.
    TooLong,
    /// The code and the message of gRPC.
    Status(u32, String),
}

impl From<io::Error> for CallError {
    fn from(error: io::Error) -> Self {
        CallError::Lost(in_words(&error))
    }
}

pub(super) struct GrpcConnection {
    stream: Box<dyn Stream>,
    http2: Http2Client,
    scheme: &'static str,
    authority: String,
    inbox: Vec<u8>,
    outbox: Vec<u8>,
}

impl GrpcConnection {
    pub fn open(endpoint: &Endpoint, tls: Option<&StoreTls>) -> Result<Self, CallError> {
        let stream = connect(endpoint, tls, None)?;
        let scheme = if endpoint.has_tls { "https" } else { "http" };
        let (mut outbox, authority) = (Vec::new(), endpoint.to_string());
        let http2 = Http2Client::new(&mut outbox);
        Ok(GrpcConnection { stream, http2, scheme, authority, inbox: Vec::new(), outbox })
    }

    /// Returns the only message of the answer.
    pub fn call(
        &mut self,
        path: &str,
        token: Option<&str>,
        message: &[u8],
    ) -> Result<Vec<u8>, CallError> {
        let mut headers = vec![
            (":method", "POST"),
            (":scheme", self.scheme),
            (":path", path),
            (":authority", &self.authority),
            ("content-type", "application/grpc"),
            ("te", "trailers"),
        ];
        headers.extend(token.map(|token| ("token", token)));
        let body = [&message_prefix(message)[..], message].concat();
        self.http2.request(&headers, &body, &mut self.outbox);
        let mut response = self.receive()?;
        let status = response.field("grpc-status").and_then(|code| code.parse().ok());
        match (status, response.body.first_chunk::<PREFIX_BYTES>()) {
            (Some(0), Some(prefix))
                if *prefix == message_prefix(&response.body[PREFIX_BYTES..]) =>
            {
                response.body.drain(..PREFIX_BYTES);
                Ok(response.body)
            }
            (Some(code @ 1..), _) => {
                let message = response.field("grpc-message").unwrap_or_default();
                Err(CallError::Status(code, message.escape_debug().to_string()))
            }
            _ => Err(CallError::Lost("its answer is not gRPC".to_owned())),
        }
    }

    fn receive(&mut self) -> Result<Http2Response, CallError> {
        let mut response = Http2Response::default();
        let mut buffer = vec![0; READ_BYTES];
        while !response.is_complete {
            self.stream.write_all(&std::mem::take(&mut self.outbox))?;
            self.stream.flush()?;
            match self.stream.read(&mut buffer)? {
                0 => return Err(CallError::Lost("it has closed the connection".to_owned())),
                read => self.inbox.extend_from_slice(&buffer[..read]),
            }
            let taken = self.http2.take(&self.inbox, &mut response, &mut self.outbox);
            self.inbox.drain(..taken.map_err(|why| CallError::Lost(why.to_owned()))?);
            if response.body.len() > MESSAGE_BYTES_MAX {
                return Err(CallError::TooLong);
            }
        }
        Ok(response)
    }
}
