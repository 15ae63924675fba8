//! A server may answer a request by its head alone, and close the connection. `ureq` would report the
//! failed write of the body, and never read that answer. So a failed write counts only if no answer
//! follows. This lies below TLS, which would otherwise repeat the write before each read.

use ureq::Error;
use ureq::unversioned::transport::{Buffers, ConnectionDetails, Connector, NextTimeout, Transport};

#[derive(Debug)]
pub(super) struct EarlyAnswers;

#[derive(Debug)]
pub(super) struct AnswerReader<T> {
    socket: T,
    /// The rest of the request is dropped.
    has_write_failed: bool,
}

impl<In: Transport> Connector<In> for EarlyAnswers {
    type Out = AnswerReader<In>;

    fn connect(
        &self,
        _: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, Error> {
        Ok(chained.map(|socket| AnswerReader { socket, has_write_failed: false }))
    }
}

impl<T: Transport> Transport for AnswerReader<T> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        self.socket.buffers()
    }

    /// Without an answer, the next read fails as the write has.
    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        if !self.has_write_failed {
            self.has_write_failed = self.socket.transmit_output(amount, timeout).is_err();
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.socket.await_input(timeout)
    }

    fn is_open(&mut self) -> bool {
        !self.has_write_failed && self.socket.is_open()
    }

    fn is_tls(&self) -> bool {
        self.socket.is_tls()
    }
}
