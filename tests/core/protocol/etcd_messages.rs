//! Messages of etcd's API: what clients read in an answer, what a request means, and how a call ends.

use raftkv_kv::{
    AuthAction, AuthChange, Command, Failure, FailureCode, Machine, STORE_IS_FULL,
    USERS_HAVE_CHANGED, UsersChange,
};
use raftkv_protocol::etcd::answers::{
    EtcdMember, NO_WATCH, StatusAnswer, WatchAnswer, put_alarm, put_auth_status, put_hash,
    put_leader, put_leader_key, put_lease, put_leases, put_lock, put_snapshot, put_time_to_live,
    put_token,
};
use raftkv_protocol::etcd::requests::{
    AlarmRequest, CompactRequest, LeaderKey, LeaseTimeToLive, WatchCreate, WatchRequest,
    requested_bytes, requested_number,
};
use raftkv_protocol::etcd::{
    Code, Method, RpcStatus, auth, from_json, revision_in, status_of_failure,
    status_of_member_failure, to_json,
};
use raftkv_raft::{ChangeError, Entry, Payload};

/// The request with this meaning, as a client sends it.
fn request(method: Method, json: &str) -> Vec<u8> {
    from_json(method.request(), json.as_bytes()).expect(json)
}

fn json(method: Method, answer: &[u8]) -> String {
    let mut out = Vec::new();
    to_json(method.response(), answer, &mut out).expect("an answer of this method");
    String::from_utf8(out).expect("text")
}

#[test]
fn clients_find_each_value_of_an_answer_under_its_name() {
    type Put = fn(&mut Vec<u8>);
    let rows: [(Method, Put, &str); 15] = [
        (Method::LeaseGrant, |out| put_lease(out, 77, 60), r#"{"ID":"77","TTL":"60"}"#),
        (
            Method::LeaseTimeToLive,
            |out| put_time_to_live(out, (77, -1, 60), [&b"a"[..], b""].into_iter()),
            r#"{"ID":"77","TTL":"-1","grantedTTL":"60","keys":["YQ==",""]}"#,
        ),
        (
            Method::LeaseLeases,
            |out| put_leases(out, [1, -2].into_iter()),
            r#"{"leases":[{"ID":"1"},{"ID":"-2"}]}"#,
        ),
        (
            Method::Alarm,
            |out| put_alarm(out, 7),
            r#"{"alarms":[{"memberID":"7","alarm":"NOSPACE"}]}"#,
        ),
        (
            Method::HashKv,
            |out| put_hash(out, u32::MAX, 8, 9),
            r#"{"hash":4294967295,"compact_revision":"8","hash_revision":"9"}"#,
        ),
        (
            Method::Snapshot,
            |out| put_snapshot(out, 5, b"a"),
            r#"{"remaining_bytes":"5","blob":"YQ=="}"#,
        ),
        (Method::Authenticate, |out| put_token(out, "t.1"), r#"{"token":"t.1"}"#),
        (
            Method::AuthStatus,
            |out| put_auth_status(out, true, 4),
            r#"{"enabled":true,"authRevision":"4"}"#,
        ),
        (Method::AuthStatus, |out| put_auth_status(out, false, 0), "{}"),
        (Method::Lock, |out| put_lock(out, b"a"), r#"{"key":"YQ=="}"#),
        (
            Method::Campaign,
            |out| put_leader_key(out, &LeaderKey { name: b"a", key: b"b", revision: 3, lease: 4 }),
            r#"{"leader":{"name":"YQ==","key":"Yg==","rev":"3","lease":"4"}}"#,
        ),
        (
            Method::Leader,
            |out| put_leader(out, b"\x0a\x01a\x2a\x01b"),
            r#"{"kv":{"key":"YQ==","value":"Yg=="}}"#,
        ),
        (Method::MemberList, put_learner, MEMBER),
        (Method::Status, put_status, STATUS),
        (Method::Watch, put_refused_watch, REFUSED_WATCH),
    ];
    for (method, put, expected) in rows {
        let mut answer = Vec::new();
        put(&mut answer);
        assert_eq!(json(method, &answer), expected, "{method:?}");
        let read_back = from_json(method.response(), expected.as_bytes());
        assert_eq!(read_back, Ok(answer), "{method:?}");
    }
}

const MEMBER: &str = r#"{"members":[{"ID":"7","name":"n","peerURLs":["http://a:1"],"clientURLs":["http://a:2"],"isLearner":true}]}"#;
fn put_learner(out: &mut Vec<u8>) {
    let (peer_url, client_url) = ("http://a:1", "http://a:2");
    EtcdMember { id: 7, name: "n", peer_url, client_url, is_learner: true }.put(2, out);
}

const STATUS: &str = r#"{"version":"3.6.0","dbSize":"1","leader":"4","raftIndex":"5","raftTerm":"7","raftAppliedIndex":"6","errors":["x","y"],"dbSizeInUse":"2","isLearner":true,"dbSizeQuota":"3"}"#;
fn put_status(out: &mut Vec<u8>) {
    let status = StatusAnswer {
        version: "3.6.0",
        db_bytes: 1,
        db_bytes_in_use: 2,
        db_bytes_max: 3,
        leader: 4,
        commit_index: 5,
        applied_index: 6,
        term: 7,
        errors: &["x".to_owned(), "y".to_owned()],
        is_learner: true,
    };
    status.put(out);
}

const REFUSED_WATCH: &str = r#"{"watch_id":"-1","created":true,"canceled":true,"compact_revision":"7","cancel_reason":"old","fragment":true}"#;
fn put_refused_watch(out: &mut Vec<u8>) {
    let watch = WatchAnswer {
        watch_id: NO_WATCH,
        is_created: true,
        is_canceled: true,
        compact_revision: 7,
        cancel_reason: "old",
        is_fragment: true,
    };
    watch.put(out);
}

#[test]
fn the_revision_of_an_answer_is_found() {
    let answer = br#"{"header":{"revision":"9"},"count":"2"}"#;
    let range = from_json(Method::Range.response(), answer).expect("an answer");
    assert_eq!((revision_in(&range), revision_in(b"")), (9, 0));
}

/// A client repeats reads more freely than writes, and a stream stays open.
#[test]
fn each_method_says_what_kind_of_call_it_is() {
    let is = |path: &str, check: fn(Method) -> bool| check(Method::of_http(path).expect(path));
    for path in ["kv/range", "lease/timetolive", "lease/leases"] {
        assert!(!is(&format!("/v3/{path}"), Method::writes), "{path}");
    }
    for path in ["kv/put", "kv/txn", "lease/grant", "lock/lock", "auth/user/add"] {
        assert!(is(&format!("/v3/{path}"), Method::writes), "{path}");
    }
    for (path, hears_many, answers_many, is_about_users) in [
        ("/v3/watch", true, true, false),
        ("/v3/lease/keepalive", true, true, false),
        ("/v3/maintenance/snapshot", false, true, false),
        ("/v3/election/observe", false, true, false),
        ("/v3/kv/range", false, false, false),
        ("/v3/auth/authenticate", false, false, true),
        ("/v3/auth/role/grant", false, false, true),
    ] {
        let found = [Method::hears_many, Method::answers_many, Method::is_about_users];
        let found = found.map(|check| is(path, check));
        assert_eq!(found, [hears_many, answers_many, is_about_users], "{path}");
    }
}

#[test]
fn requests_mean_what_they_say() {
    for (json, expected) in [
        ("{}", AlarmRequest::List { of_space: true }),
        (r#"{"alarm":"NOSPACE"}"#, AlarmRequest::List { of_space: true }),
        (r#"{"alarm":"CORRUPT"}"#, AlarmRequest::List { of_space: false }),
        (r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#, AlarmRequest::Begin),
        (r#"{"action":"DEACTIVATE","alarm":"NOSPACE"}"#, AlarmRequest::End),
    ] {
        assert_eq!(AlarmRequest::read(&request(Method::Alarm, json)), Ok(expected), "{json}");
    }
    for (json, revision, physical) in
        [(r#"{"revision":"-5"}"#, -5, false), (r#"{"revision":"5","physical":true}"#, 5, true)]
    {
        let read = CompactRequest::read(&request(Method::Compact, json));
        assert_eq!(read, Ok(CompactRequest { revision, physical }), "{json}");
    }
    for (json, id, keys) in [(r#"{"ID":"-5"}"#, -5, false), (r#"{"ID":"5","keys":true}"#, 5, true)]
    {
        let read = LeaseTimeToLive::read(&request(Method::LeaseTimeToLive, json));
        assert_eq!(read, Ok(LeaseTimeToLive { id, keys }), "{json}");
    }
    for (filters, without) in
        [("", [false; 2]), ("\"NOPUT\"", [true, false]), ("\"NODELETE\"", [false, true])]
    {
        let json = format!(r#"{{"create_request":{{"key":"YQ==","filters":[{filters}]}}}}"#);
        let bytes = request(Method::Watch, &json);
        let Ok(WatchRequest::Create(create)) = WatchRequest::read(&bytes) else { panic!("{json}") };
        assert_eq!([create.without_puts, create.without_deletes], without, "{json}");
    }
    assert_eq!(requested_bytes(&request(Method::Unlock, r#"{"key":"YWI="}"#)), Ok(&b"ab"[..]));
    let member = format!(r#"{{"ID":"{}"}}"#, u64::MAX);
    assert_eq!(requested_number(&request(Method::MemberRemove, &member)), Ok(u64::MAX));
    assert_eq!(requested_number(b"\x48\x01\x08\x05\x52\x01a"), Ok(5), "later versions say more");
}

/// What the call changes: the action, the name, and the value.
type Wanted<'a> = (AuthAction, &'a str, &'a [u8]);

#[test]
fn calls_of_auth_become_changes_of_users() {
    let hash = "#c4bbcb1fbec99d65bf59d85c8cb62ee2db963f0fe106f483d9afa73bd4e39a8a";
    let (on, reset) = (format!("on {hash}"), format!("resetpass {hash}"));
    let changes: [(Method, &str, Wanted); 13] = [
        (Method::AuthEnable, "{}", (AuthAction::Enable, "", b"")),
        (Method::AuthDisable, "{}", (AuthAction::Disable, "", b"")),
        (
            Method::UserAdd,
            r#"{"name":"ann","password":"correct horse battery staple"}"#,
            (AuthAction::AddUser, "ann", on.as_bytes()),
        ),
        (
            Method::UserAdd,
            r#"{"name":"ann","options":{"no_password":true}}"#,
            (AuthAction::AddUser, "ann", b"on"),
        ),
        (
            Method::UserChangePassword,
            r#"{"name":"ann","password":"correct horse battery staple"}"#,
            (AuthAction::ChangeUser, "ann", reset.as_bytes()),
        ),
        (Method::UserDelete, r#"{"name":"ann"}"#, (AuthAction::DeleteUser, "ann", b"")),
        (
            Method::UserGrantRole,
            r#"{"user":"ann","role":"r"}"#,
            (AuthAction::ChangeUser, "ann", b"+role:r"),
        ),
        (
            Method::UserRevokeRole,
            r#"{"name":"ann","role":"r"}"#,
            (AuthAction::ChangeUser, "ann", b"-role:r"),
        ),
        (Method::RoleAdd, r#"{"name":"r"}"#, (AuthAction::AddRole, "r", b"")),
        (Method::RoleDelete, r#"{"role":"r"}"#, (AuthAction::DeleteRole, "r", b"")),
        (
            Method::RoleGrantPermission,
            r#"{"name":"r","perm":{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}}"#,
            (AuthAction::Permit, "r", b"\x08\x02\x12\x01a\x1a\x01b"),
        ),
        (
            Method::RoleRevokePermission,
            r#"{"role":"r","key":"YQ==","range_end":"Yg=="}"#,
            (AuthAction::Forbid, "r", b"\x12\x01a\x1a\x01b"),
        ),
        (
            Method::RoleRevokePermission,
            r#"{"role":"r","key":"YQ=="}"#,
            (AuthAction::Forbid, "r", b"\x12\x01a"),
        ),
    ];
    for (method, json, (action, name, value)) in changes {
        let command = auth::change(method, &request(method, json)).expect(json).expect(json);
        let expected = Command::Users(UsersChange::Auth(AuthChange { action, name, value }));
        assert_eq!(Command::decode(&command), Ok(expected), "{method:?} {json}");
    }
    for method in [Method::UserGet, Method::UserList, Method::RoleGet, Method::RoleList] {
        assert_eq!(auth::change(method, b""), Ok(None), "{method:?}");
    }
}

#[test]
fn names_passwords_and_ranges_that_cannot_be_are_refused() {
    let unknown_user = "etcdserver: user name not found";
    let unknown_role = "etcdserver: role name not found";
    for (method, json, message) in [
        (Method::UserAdd, r#"{"options":{"no_password":true}}"#, "etcdserver: user name is empty"),
        (Method::UserAdd, r#"{"name":"a b","options":{"no_password":true}}"#, "no spaces"),
        (Method::UserAdd, r#"{"name":"a"}"#, "is empty"),
        (Method::UserChangePassword, r#"{"name":"a","password":""}"#, "is empty"),
        (Method::UserDelete, r#"{"name":"a b"}"#, unknown_user),
        (Method::UserGrantRole, r#"{"user":"","role":"r"}"#, unknown_user),
        (Method::UserGrantRole, r#"{"user":"a","role":"r s"}"#, unknown_role),
        (Method::UserRevokeRole, r#"{"name":"a","role":""}"#, unknown_role),
        (Method::RoleAdd, "{}", "etcdserver: role name is empty"),
        (Method::RoleAdd, r#"{"name":"r s"}"#, "no spaces"),
        (Method::RoleDelete, r#"{"role":"r s"}"#, unknown_role),
        (
            Method::RoleGrantPermission,
            r#"{"name":"r","perm":{"key":"Yg==","range_end":"YQ=="}}"#,
            "etcdserver: invalid auth management",
        ),
        (Method::RoleRevokePermission, r#"{"role":"r"}"#, "etcdserver: invalid auth management"),
    ] {
        let refusal = auth::change(method, &request(method, json)).expect_err(json);
        assert!(refusal.message.contains(message), "{method:?} {json}: {refusal}");
    }
    let shortest = r#"{"name":"a","password":"1"}"#;
    assert!(auth::change(Method::UserAdd, &request(Method::UserAdd, shortest)).is_ok());
}

#[test]
fn users_and_roles_are_told_as_they_were_made() {
    let mut machine = Machine::default();
    for (method, json) in [
        (Method::RoleAdd, r#"{"name":"r"}"#),
        (Method::RoleAdd, r#"{"name":"s"}"#),
        (Method::RoleGrantPermission, r#"{"name":"r","perm":{"permType":"WRITE","key":"YQ=="}}"#),
        (Method::UserAdd, r#"{"name":"ann","options":{"no_password":true}}"#),
        (Method::UserAdd, r#"{"name":"eve","options":{"no_password":true}}"#),
        (Method::UserGrantRole, r#"{"user":"ann","role":"s"}"#),
        (Method::UserGrantRole, r#"{"user":"ann","role":"r"}"#),
    ] {
        let command = auth::change(method, &request(method, json)).expect(json).expect(json);
        let payload = Payload::Command(command.into());
        let entry = Entry { term: 1, index: machine.applied() + 1, payload };
        machine.apply(&entry).expect("a command");
    }
    let ask = |method: Method, asked: &str| {
        let mut out = Vec::new();
        let told = auth::put_users(method, &request(method, asked), machine.users(), &mut out);
        told.map(|()| json(method, &out)).map_err(|status| status.message.into_owned())
    };
    for (method, asked, told) in [
        (Method::UserList, "{}", Ok(r#"{"users":["ann","eve"]}"#)),
        (Method::UserGet, r#"{"name":"ann"}"#, Ok(r#"{"roles":["r","s"]}"#)),
        (Method::UserGet, r#"{"name":"eve"}"#, Ok("{}")),
        (Method::UserGet, r#"{"name":"bob"}"#, Err("etcdserver: user name not found")),
        (Method::RoleList, "{}", Ok(r#"{"roles":["r","s"]}"#)),
        (Method::RoleGet, r#"{"role":"r"}"#, Ok(r#"{"perm":[{"permType":"WRITE","key":"YQ=="}]}"#)),
        (Method::RoleGet, r#"{"role":"t"}"#, Err("etcdserver: role name not found")),
    ] {
        let told = told.map(str::to_owned).map_err(str::to_owned);
        assert_eq!(ask(method, asked), told, "{method:?} {asked}");
    }
}

/// Clients decide by the code and the text whether they repeat a call.
#[test]
fn a_failure_ends_the_call_as_in_etcd() {
    let failed = |code, message: &str| Failure { code, message: message.to_owned(), leader: None };
    let other = |code, message| RpcStatus { code, message };
    for (failure, status) in [
        (failed(FailureCode::NoLeader, "x"), RpcStatus::NO_LEADER),
        (failed(FailureCode::TooLarge, "x"), RpcStatus::TOO_LARGE),
        (failed(FailureCode::Overloaded, "x"), RpcStatus::TOO_MANY_REQUESTS),
        (failed(FailureCode::Overloaded, STORE_IS_FULL), RpcStatus::NO_SPACE),
        (failed(FailureCode::Overloaded, USERS_HAVE_CHANGED), RpcStatus::NOT_DONE),
        (failed(FailureCode::Compacted, "x"), RpcStatus::COMPACTED),
        (failed(FailureCode::TimedOut, "x"), RpcStatus::TIMED_OUT),
        (failed(FailureCode::Malformed, "x"), other(Code::InvalidArgument, "x".into())),
        (failed(FailureCode::NotPossible, "x"), other(Code::FailedPrecondition, "x".into())),
    ] {
        assert_eq!(status_of_failure(&failure), status, "{failure:?}");
        assert_eq!(status_of_member_failure(&failure), status, "{failure:?}");
    }
    for (error, message) in [
        (ChangeError::AlreadyVoter, "etcdserver: can only promote a learner member"),
        (ChangeError::NotAMember, "it is not a member"),
    ] {
        let failure = failed(FailureCode::NotPossible, &error.to_string());
        assert_eq!(status_of_member_failure(&failure).message, message);
    }
}

#[test]
fn a_status_is_shown_as_by_go_and_has_a_number_in_http() {
    let shown = "rpc error: code = NotFound desc = etcdserver: requested lease not found";
    assert_eq!(RpcStatus::LEASE_NOT_FOUND.to_string(), shown);
    for (status, number) in [
        (RpcStatus::OK, 200),
        (RpcStatus::COMPACTED, 400),
        (RpcStatus::INVALID_TOKEN, 401),
        (RpcStatus::PERMISSION_DENIED, 403),
        (RpcStatus::LEASE_NOT_FOUND, 404),
        (RpcStatus::NO_SPACE, 429),
        (RpcStatus::unimplemented("x"), 501),
        (RpcStatus::NO_LEADER, 503),
    ] {
        assert_eq!(status.http_status(), number, "{status}");
    }
}

#[test]
fn a_watch_may_ask_to_hear_of_progress() {
    let expected = WatchCreate { key: b"a", progress_notify: true, ..WatchCreate::default() };
    let read = WatchRequest::read(b"\x0a\x05\x0a\x01a\x20\x01").expect("a request");
    assert_eq!(format!("{read:?}"), format!("{:?}", WatchRequest::Create(expected)));
}

/// A newer client may send any field, as a number or as bytes.
#[test]
fn fields_that_a_request_does_not_have_are_ignored() {
    for field in 2..20 {
        let mut request = Vec::new();
        raftkv_util::protobuf::put_number(&mut request, 1, 77);
        raftkv_util::protobuf::put_number(&mut request, field, 5);
        raftkv_util::protobuf::put_bytes(&mut request, field, b"x");
        assert_eq!(requested_number(&request), Ok(77), "field {field}");
    }
}
