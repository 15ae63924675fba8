//! How a call ends: gRPC's codes with etcd's texts. Clients compare the texts, too.
//!
//! clientv3 repeats some calls by itself, so the codes are chosen by what it does (`retry.go` and
//! `retry_interceptor.go` of its version 3.4 and later):
//!
//! | answer | reads | writes |
//! |---|---|---|
//! | `Canceled`, `DeadlineExceeded`, while the client still waits | repeated | repeated |
//! | `Unavailable` | repeated | not repeated, except after [`RpcStatus::NOT_DONE`] |
//! | any other, or a text that etcd has under another code | not repeated | not repeated |
//!
//! So no write whose outcome is unknown may end with one of the first two, also when its `grpc-timeout`
//! has passed: the client's own clock may be a little behind.

use raftkv_kv::{Cause, EtcdError, Failure, FailureCode, UserError};
use raftkv_raft::ChangeError;
use raftkv_util::codec::Malformed;
use raftkv_util::json::Object;
use std::borrow::Cow;
use std::fmt::{self, Write};

/// gRPC's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Code {
    Ok = 0,
    Canceled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcStatus {
    pub code: Code,
    pub message: Cow<'static, str>,
}

const fn known(code: Code, message: &'static str) -> RpcStatus {
    RpcStatus { code, message: Cow::Borrowed(message) }
}

/// As Go's library of gRPC shows it. etcd puts such texts into some answers.
impl fmt::Display for RpcStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rpc error: code = {:?} desc = {}", self.code, self.message)
    }
}

impl RpcStatus {
    pub const OK: Self = known(Code::Ok, "");
    /// clientv3 repeats a write only after this text, at another node if it knows one: up to 100 times,
    /// 25 ms after it has asked a majority of them. So this is for writes that were certainly not done,
    /// and that can succeed soon.
    pub const NOT_DONE: Self = known(Code::Unavailable, "there is no connection available");
    /// Also ends a watch whose client asked for a leader (`hasleader`).
    pub const NO_LEADER: Self = known(Code::Unavailable, "etcdserver: no leader");
    /// For streams at a node that has just started. clientv3 resumes them, at another node if it knows
    /// one. After [`Self::NO_LEADER`] it would not, and Kubernetes would list all keys again.
    pub const CATCHING_UP: Self =
        known(Code::Unavailable, "raftkv: this node is catching up; not done, try again");
    pub const TIMED_OUT: Self = known(Code::Unavailable, "etcdserver: request timed out");
    /// Only for calls that may be repeated.
    pub const DEADLINE_EXCEEDED: Self = known(Code::DeadlineExceeded, "context deadline exceeded");
    pub const STOPPED: Self = known(Code::Unavailable, "etcdserver: server stopped");
    pub const TOO_LARGE: Self = known(Code::InvalidArgument, "etcdserver: request is too large");
    pub const TOO_MANY_REQUESTS: Self =
        known(Code::ResourceExhausted, "etcdserver: too many requests");
    pub const NO_SPACE: Self =
        known(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded");
    pub const COMPACTED: Self =
        known(Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted");
    pub const FUTURE_REVISION: Self =
        known(Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision");
    pub const LEASE_NOT_FOUND: Self =
        known(Code::NotFound, "etcdserver: requested lease not found");
    pub const LEASE_EXISTS: Self =
        known(Code::FailedPrecondition, "etcdserver: lease already exists");
    pub const LEASE_TTL_TOO_LARGE: Self =
        known(Code::OutOfRange, "etcdserver: too large lease TTL");
    pub const MEMBER_NOT_FOUND: Self = known(Code::NotFound, "etcdserver: member not found");
    const TOO_FEW_MEMBERS: Self = known(
        Code::FailedPrecondition,
        "etcdserver: re-configuration failed due to not enough started members",
    );
    const NO_LEARNER: Self =
        known(Code::FailedPrecondition, "etcdserver: can only promote a learner member");
    const LEARNER_NOT_READY: Self = known(
        Code::FailedPrecondition,
        "etcdserver: can only promote a learner member which is in sync with leader",
    );
    pub const PEER_URL_EXISTS: Self =
        known(Code::FailedPrecondition, "etcdserver: Peer URLs already exists");
    pub const BAD_MEMBER_URLS: Self =
        known(Code::InvalidArgument, "etcdserver: given member URLs are invalid");
    pub const BAD_TRANSFEREE: Self =
        known(Code::FailedPrecondition, "etcdserver: bad leader transferee");
    /// Resign and Proclaim have to name the leader.
    pub const LEADER_NOT_PROVIDED: Self = known(Code::Unknown, "\"leader\" field must be provided");
    pub const PERMISSION_DENIED: Self =
        known(Code::PermissionDenied, "etcdserver: permission denied");
    /// The name or the password is wrong.
    pub const AUTH_FAILED: Self = known(
        Code::InvalidArgument,
        "etcdserver: authentication failed, invalid user ID or password",
    );
    /// clientv3 logs in again, and repeats the call.
    pub const INVALID_TOKEN: Self = known(Code::Unauthenticated, "etcdserver: invalid auth token");
    /// A call without a token, while users are in force. clientv3 logs in if it has a password.
    pub const NO_USER: Self = known(Code::InvalidArgument, "etcdserver: user name is empty");
    pub const WRONG_TYPE: RpcStatus = known(
        Code::FailedPrecondition,
        "WRONGTYPE the key holds a collection or a document of Redis; nothing was done",
    );
    pub const AUTH_NOT_ENABLED: Self =
        known(Code::FailedPrecondition, "etcdserver: authentication is not enabled");

    pub const NO_ROLE_NAME: Self = known(Code::InvalidArgument, "etcdserver: role name is empty");
    pub const INVALID_AUTH: Self =
        known(Code::InvalidArgument, "etcdserver: invalid auth management");

    /// The same for a write. clientv3 repeats it if it was certainly not done, and can soon be.
    pub fn for_write(self) -> Self {
        if self == Self::NO_LEADER || self == Self::STOPPED { Self::NOT_DONE } else { self }
    }

    pub fn unimplemented(what: &str) -> Self {
        Self { code: Code::Unimplemented, message: format!("{what} is not supported").into() }
    }

    /// Nothing was done, and only an operator can change that.
    pub fn refused(message: String) -> Self {
        Self { code: Code::FailedPrecondition, message: message.into() }
    }

    /// What the client sent cannot be understood.
    pub fn invalid(message: String) -> Self {
        Self { code: Code::InvalidArgument, message: message.into() }
    }

    pub fn forbidden(message: &'static str) -> Self {
        known(Code::PermissionDenied, message)
    }

    /// The client has broken the rules of gRPC, for which its specification has this code.
    pub fn against_protocol(what: &str) -> Self {
        Self { code: Code::Internal, message: format!("{what}: not done").into() }
    }

    /// The value of `grpc-message`: percent-encoded.
    pub fn grpc_message(&self) -> String {
        let mut out = String::with_capacity(self.message.len());
        for byte in self.message.bytes() {
            match byte {
                b' '..=b'~' if byte != b'%' => out.push(char::from(byte)),
                _ => drop(write!(out, "%{byte:02X}")),
            }
        }
        out
    }

    /// The body of the JSON gateway.
    pub fn to_json(&self, out: &mut Vec<u8>) {
        let object =
            Object::default().with("error", &*self.message).with("message", &*self.message);
        out.extend_from_slice(object.with("code", self.code as u16).finish().as_bytes());
    }

    /// As the JSON gateway translates the codes.
    pub fn http_status(&self) -> u16 {
        match self.code {
            Code::Ok => 200,
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => 400,
            Code::Unauthenticated => 401,
            Code::PermissionDenied => 403,
            Code::NotFound => 404,
            Code::Canceled => 408,
            Code::AlreadyExists | Code::Aborted => 409,
            Code::ResourceExhausted => 429,
            Code::Unknown | Code::Internal | Code::DataLoss => 500,
            Code::Unimplemented => 501,
            Code::Unavailable => 503,
            Code::DeadlineExceeded => 504,
        }
    }
}

impl From<Malformed> for RpcStatus {
    fn from(malformed: Malformed) -> Self {
        RpcStatus::invalid(malformed.to_string())
    }
}

/// The store has refused the request.
pub fn status_of(error: EtcdError) -> RpcStatus {
    let invalid = |message| known(Code::InvalidArgument, message);
    match error {
        EtcdError::KeyNotProvided => invalid("etcdserver: key is not provided"),
        EtcdError::DuplicateKey => invalid("etcdserver: duplicate key given in txn request"),
        EtcdError::TooManyOps => invalid("etcdserver: too many operations in txn request"),
        EtcdError::ValueProvided => invalid("etcdserver: value is provided"),
        EtcdError::LeaseProvided => invalid("etcdserver: lease is provided"),
        EtcdError::KeyNotFound => invalid("etcdserver: key not found"),
        EtcdError::LeaseNotFound => RpcStatus::LEASE_NOT_FOUND,
        EtcdError::Compacted => RpcStatus::COMPACTED,
        EtcdError::FutureRevision => RpcStatus::FUTURE_REVISION,
        EtcdError::InvalidSortOption => invalid("etcdserver: invalid sort option"),
        EtcdError::TooLarge => RpcStatus::TOO_LARGE,
        EtcdError::Malformed => invalid("the request is no message of etcd"),
        EtcdError::LeaseIsFull => {
            known(Code::ResourceExhausted, "the lease has as many keys as it may have")
        }
        EtcdError::NoVersions => {
            known(Code::FailedPrecondition, "not all members know etcd's API yet: update them all")
        }
    }
}

/// Users and roles are not so that they could be changed like that.
pub fn status_of_users(error: UserError) -> RpcStatus {
    let message = match error {
        UserError::NoRoot => "etcdserver: root user does not exist",
        UserError::NoRootRole => "etcdserver: root user does not have root role",
        UserError::UserExists => "etcdserver: user name already exists",
        UserError::UnknownUser => "etcdserver: user name not found",
        UserError::RoleExists => "etcdserver: role name already exists",
        UserError::UnknownRole => "etcdserver: role name not found",
        UserError::RoleNotGranted => "etcdserver: role is not granted to the user",
        UserError::PermissionNotGranted => "etcdserver: permission is not granted to the role",
        UserError::Needed => return RpcStatus::INVALID_AUTH,
        UserError::TooMany | UserError::TooLong => {
            let message = "there are as many users, roles or permissions as there may be: nothing \
                           was done";
            return known(Code::ResourceExhausted, message);
        }
        // No call of etcd's has such rules.
        UserError::KeysAfterAll | UserError::ChannelsAfterAll | UserError::UnknownPassword => {
            "the rules do not fit the user"
        }
    };
    known(Code::FailedPrecondition, message)
}

/// The request did not reach the store, or its answer did not come back.
pub fn status_of_failure(failure: &Failure) -> RpcStatus {
    let described = |code| RpcStatus { code, message: failure.message.clone().into() };
    match failure.cause() {
        Some(Cause::StoreFull) => return RpcStatus::NO_SPACE,
        // This node hears of the change in a moment.
        Some(Cause::UsersChanged) => return RpcStatus::NOT_DONE,
        Some(Cause::Loading) => return described(Code::Unavailable),
        Some(Cause::NoPermission) => return RpcStatus::PERMISSION_DENIED,
        Some(Cause::NoLogin) => return RpcStatus::NO_USER,
        Some(Cause::WrongType) => return RpcStatus::WRONG_TYPE,
        _ => {}
    }
    match failure.code {
        FailureCode::NotLeader | FailureCode::NoLeader => RpcStatus::NO_LEADER,
        FailureCode::TooLarge => RpcStatus::TOO_LARGE,
        FailureCode::Malformed => described(Code::InvalidArgument),
        FailureCode::Overloaded => RpcStatus::TOO_MANY_REQUESTS,
        FailureCode::ShuttingDown => RpcStatus::STOPPED,
        FailureCode::NotPossible => described(Code::FailedPrecondition),
        FailureCode::Compacted => RpcStatus::COMPACTED,
        FailureCode::OutcomeUnknown | FailureCode::TimedOut => RpcStatus::TIMED_OUT,
    }
}

/// The same for a change of the members. Programs know these errors by their words.
pub fn status_of_member_failure(failure: &Failure) -> RpcStatus {
    match failure.cause() {
        Some(Cause::Members(ChangeError::WouldLoseQuorum)) => RpcStatus::TOO_FEW_MEMBERS,
        Some(Cause::Members(ChangeError::AlreadyVoter)) => RpcStatus::NO_LEARNER,
        Some(Cause::Members(ChangeError::NotCaughtUp)) => RpcStatus::LEARNER_NOT_READY,
        _ => status_of_failure(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clientv3_repeats_a_write_only_if_it_was_not_done() {
        let is_repeated = |code| {
            let failure = Failure { code, message: "x".to_owned(), leader: None };
            let status = status_of_failure(&failure).for_write();
            matches!(status.code, Code::Canceled | Code::DeadlineExceeded)
                || status.message == "there is no connection available"
        };
        let repeated = FailureCode::ALL.into_iter().filter(|code| is_repeated(*code));
        assert_eq!(
            repeated.collect::<Vec<_>>(),
            [FailureCode::NotLeader, FailureCode::NoLeader, FailureCode::ShuttingDown]
        );
    }

    #[test]
    fn a_message_in_a_header_and_in_json() {
        let status = RpcStatus::invalid("100 % \"é\"\n".to_owned());
        assert_eq!(status.grpc_message(), "100 %25 \"%C3%A9\"%0A");
        let mut out = Vec::new();
        RpcStatus::COMPACTED.to_json(&mut out);
        // As etcd 3.4.23 answers.
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "{\"error\":\"etcdserver: mvcc: required revision has been compacted\",\
             \"message\":\"etcdserver: mvcc: required revision has been compacted\",\"code\":11}"
        );
    }
}
