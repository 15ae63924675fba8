//! Leases: keys that stay as long as somebody renews their lease. [`super::Lock`] is made of them.

use super::call::Attempts;
use super::{Client, ClientError, ErrorCause};
use raftkv_kv::{
    Answer, Command, EndedLeases, Found, FoundLease, LEASE_ID_MAX, LEASE_TTL_MS_MAX, LeaseChange,
    LeaseId, LeaseRequest, Outcome, Refusal, Request,
};
use std::time::Duration;

impl Client {
    /// Makes a lease that ends unless it is renewed within `ttl`. [`Client::put_until`] gives it to
    /// keys.
    ///
    /// ```no_run
    /// # use raftkv::client::{Client, ClientConfig, Expiry};
    /// # let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
    /// let lease = client.grant_lease(std::time::Duration::from_secs(10))?;
    /// client.put_until(b"workers/1", b"10.0.0.7", Expiry::Lease(lease))?;
    /// while client.keep_lease(lease)? {
    ///     std::thread::sleep(std::time::Duration::from_secs(3));
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn grant_lease(&mut self, ttl: Duration) -> Result<LeaseId, ClientError> {
        let id = fastrand::u64(1..=LEASE_ID_MAX);
        self.grant_lease_as(id, ttl)?;
        Ok(id)
    }

    /// The same with this id, which no lease may have yet.
    pub fn grant_lease_as(&mut self, id: LeaseId, ttl: Duration) -> Result<(), ClientError> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).clamp(1, LEASE_TTL_MS_MAX);
        let (outcome, may_be_done) = self.change_leases(LeaseChange::Grant { id, ttl_ms })?;
        match outcome {
            Outcome::Counter(_) => Ok(()),
            // An earlier attempt has made it.
            Outcome::Refused(Refusal::LeaseExists) if may_be_done => Ok(()),
            Outcome::Refused(refusal) => Err(self.give_up(ErrorCause::Refused(refusal), false)),
            _ => Err(self.odd_outcome()),
        }
    }

    /// The lease gets its whole time again. Returns whether it is there.
    pub fn keep_lease(&mut self, id: LeaseId) -> Result<bool, ClientError> {
        self.keep_leases(vec![id]).map(|are_there| are_there == [true])
    }

    /// Renews up to 1,024 leases at once, which costs little more than one. Says for each if it exists.
    pub fn keep_leases(&mut self, ids: Vec<LeaseId>) -> Result<Vec<bool>, ClientError> {
        match self.read(Request::Lease(LeaseRequest::KeepAlive { ids }))? {
            Answer::Found { found: Found::Renewed(ttls_ms), .. } => {
                Ok(ttls_ms.iter().map(|ttl_ms| *ttl_ms > 0).collect())
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// How long a lease still stays, with its keys if they are wanted.
    pub fn lease(
        &mut self,
        id: LeaseId,
        with_keys: bool,
    ) -> Result<Option<FoundLease>, ClientError> {
        self.find_lease(LeaseRequest::Find { id, with_keys })
    }

    /// The ids of all leases.
    pub fn leases(&mut self) -> Result<Vec<LeaseId>, ClientError> {
        match self.read(Request::Lease(LeaseRequest::List))? {
            Answer::Found { found: Found::Leases(ids), .. } => Ok(ids),
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Ends a lease, and removes its keys. Returns whether there was one.
    pub fn end_lease(&mut self, id: LeaseId) -> Result<bool, ClientError> {
        let ended = EndedLeases::to_bytes([(id, 0)]);
        let change = LeaseChange::End(EndedLeases::new(&ended));
        match self.change_leases(change)? {
            (Outcome::Counter(_), _) => Ok(true),
            // An earlier attempt may have ended it.
            (Outcome::Refused(Refusal::UnknownLease), may_be_done) => Ok(may_be_done),
            _ => Err(self.odd_outcome()),
        }
    }

    fn find_lease(&mut self, request: LeaseRequest) -> Result<Option<FoundLease>, ClientError> {
        match self.read(Request::Lease(request))? {
            Answer::Found { found: Found::Lease(lease), .. } => Ok(lease),
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Returns the outcome, and whether an earlier attempt may have had one, too.
    fn change_leases(&mut self, change: LeaseChange<'_>) -> Result<(Outcome, bool), ClientError> {
        let command = Command::Lease(change).to_bytes();
        let mut call = Attempts::write(self.config.total_timeout);
        match self.ask(Request::Write { command: command.into() }, &mut call)? {
            Answer::Written { outcome, .. } => Ok((outcome, call.may_be_done)),
            other => Err(self.nonsense(&other, true)),
        }
    }

    fn odd_outcome(&self) -> ClientError {
        self.give_up(ErrorCause::Nonsense("the outcome of another kind of write".to_owned()), true)
    }
}
