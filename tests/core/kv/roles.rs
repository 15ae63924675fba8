//! Roles of users, as clients of etcd make them.

use super::apply;
use raftkv_kv::{
    AuthAction, AuthChange, Command, KeyAccess, Loader, Machine, Outcome, Permission, Refusal,
    User, UserError, UsersChange,
};

const ROLES_MAX: usize = 1000;
const USER_ROLES_MAX: usize = 16;

fn change(machine: &mut Machine, action: AuthAction, name: &str, value: &[u8]) -> Outcome {
    let change = AuthChange { action, name, value };
    apply(machine, Command::Users(UsersChange::Auth(change))).outcome
}

fn refused(error: UserError) -> Outcome {
    Outcome::Refused(Refusal::User(error))
}

fn range(access: KeyAccess, key: &str, range_end: &str) -> Vec<u8> {
    let mut message = Vec::new();
    let (key, range_end) = (key.as_bytes(), range_end.as_bytes());
    Permission { access, key, range_end }.put(&mut message);
    message
}

/// Makes a role with these permissions, and gives it to user `ann`.
fn grant(machine: &mut Machine, role: &str, permissions: &[(KeyAccess, &str, &str)]) {
    change(machine, AuthAction::AddRole, role, b"");
    for (access, key, end) in permissions {
        let permission = range(*access, key, end);
        assert_eq!(change(machine, AuthAction::Permit, role, &permission), Outcome::Put);
    }
    change(machine, AuthAction::AddUser, "ann", b"on");
    let rule = format!("+role:{role}");
    assert_eq!(change(machine, AuthAction::ChangeUser, "ann", rule.as_bytes()), Outcome::Put);
}

fn may(machine: &Machine, check: impl Fn(&User) -> bool) -> bool {
    machine.users().get("ann").expect("there is one").rule_sets().any(check)
}

fn rules(machine: &Machine) -> String {
    String::from_utf8(machine.users().get("ann").expect("there is one").rules()).expect("text")
}

#[test]
fn a_role_allows_keys_and_ranges_and_only_what_it_says() {
    let mut machine = Machine::default();
    let permissions =
        [(KeyAccess::READ, "a", "b"), (KeyAccess::WRITE, "one", ""), (KeyAccess::BOTH, "x", "\0")];
    grant(&mut machine, "reader", &permissions);
    let key = |key: &str, access| may(&machine, |user| user.may_use_key(key.as_bytes(), access));
    assert!(key("a", KeyAccess::READ) && key("azz", KeyAccess::READ) && !key("b", KeyAccess::READ));
    assert!(!key("a", KeyAccess::WRITE) && !key("", KeyAccess::READ));
    assert!(key("one", KeyAccess::WRITE) && !key("one", KeyAccess::READ));
    assert!(!key("one\0", KeyAccess::WRITE) && !key("on", KeyAccess::WRITE));
    assert!(key("x", KeyAccess::BOTH) && key("\u{7f}", KeyAccess::BOTH));
    assert!(may(&machine, |user| user.may_run(|rule| ["get", "@read"].contains(&rule))));
    assert!(!may(&machine, |user| user.may_run(|rule| ["flushall", "@admin"].contains(&rule))));
    assert!(!may(&machine, |user| user.may_use_channel(b"a") || user.may_write_all_keys()));
}

#[test]
fn ranges_of_all_roles_count_together() {
    let mut machine = Machine::default();
    grant(&mut machine, "2", &[(KeyAccess::READ, "a", "c"), (KeyAccess::READ, "e", "g")]);
    grant(&mut machine, "1", &[(KeyAccess::READ, "c", "e"), (KeyAccess::BOTH, "g", "\0")]);
    let range = |start: &[u8], end: Option<&[u8]>, access| {
        may(&machine, |user| user.may_use_range(start, end, access))
    };
    assert!(range(b"a", Some(b"c"), KeyAccess::READ) && range(b"a", None, KeyAccess::READ));
    assert!(!range(b"A", Some(b"c"), KeyAccess::READ) && !range(b"a", None, KeyAccess::WRITE));
    assert!(range(b"g", None, KeyAccess::WRITE) && !range(b"f", None, KeyAccess::WRITE));
    assert!(range(b"b", Some(b"d"), KeyAccess::READ));
    assert!(may(&machine, |user| user.may_read_prefix(b"b")));
    assert!(!may(&machine, |user| user.may_read_prefix(b"")));
    let mut half = Machine::default();
    grant(&mut half, "half", &[(KeyAccess::READ, "b", "bm"), (KeyAccess::READ, "d", "e")]);
    assert!(!may(&half, |user| user.may_read_prefix(b"b")));
    assert!(may(&half, |user| user.may_read_prefix(b"d")));
    assert!(may(&half, |user| user.may_use_range(b"ba", Some(b"bm"), KeyAccess::READ)));
    assert!(!may(&half, |user| user.may_use_range(b"ba", Some(b"c"), KeyAccess::READ)));
    grant(&mut machine, "all", &[(KeyAccess::BOTH, "\0", "\0")]);
    assert!(may(&machine, |user| user.may_read_prefix(b"") && user.may_write_all_keys()));
}

/// Otherwise a user that may write one key, and read all, could write all.
/// Promise: Rules or roles allow a request, never a mixture.
#[test]
fn a_request_is_allowed_by_rules_or_by_roles_and_not_by_a_mixture() {
    let mut machine = Machine::default();
    grant(&mut machine, "writer", &[(KeyAccess::WRITE, "a", "")]);
    change(&mut machine, AuthAction::ChangeUser, "ann", b"~* +get");
    let sets = |key: &[u8]| {
        may(&machine, |user| {
            user.may_run(|rule| ["set", "@write"].contains(&rule))
                && user.may_use_key(key, KeyAccess::WRITE)
        })
    };
    assert!(sets(b"a") && !sets(b"b"));
}

/// Promise: A change of roles holds everywhere once it is acknowledged.
#[test]
fn a_changed_role_changes_its_users_and_a_deleted_one_leaves_them() {
    let mut machine = Machine::default();
    grant(&mut machine, "reader", &[(KeyAccess::READ, "a", "")]);
    assert_eq!(rules(&machine), "on resetchannels -@all +role:reader");
    let reads =
        |machine: &Machine, key: &[u8]| may(machine, |user| user.may_use_key(key, KeyAccess::READ));
    let before = machine.users().version();
    change(&mut machine, AuthAction::Permit, "reader", &range(KeyAccess::BOTH, "b", ""));
    assert!(reads(&machine, b"b") && machine.users().version() > before);
    let forbidden = range(KeyAccess::READ, "a", "");
    assert_eq!(change(&mut machine, AuthAction::Forbid, "reader", &forbidden), Outcome::Put);
    assert!(!reads(&machine, b"a") && reads(&machine, b"b"));
    let again = change(&mut machine, AuthAction::Forbid, "reader", &forbidden);
    assert_eq!(again, refused(UserError::PermissionNotGranted));
    assert_eq!(change(&mut machine, AuthAction::DeleteRole, "reader", b""), Outcome::Put);
    assert!(!reads(&machine, b"b") && machine.users().role("reader").is_none());
    assert_eq!(rules(&machine), "on resetchannels -@all");
}

#[test]
fn each_change_fails_as_in_etcd() {
    use AuthAction as Act;
    let mut machine = Machine::default();
    grant(&mut machine, "reader", &[]);
    for (action, name, value, error) in [
        (Act::Enable, "", "", UserError::NoRoot),
        (Act::AddUser, "ann", "on", UserError::UserExists),
        (Act::AddUser, "default", "on", UserError::UserExists),
        (Act::ChangeUser, "bob", "resetpass", UserError::UnknownUser),
        (Act::ChangeUser, "ann", "+role:none", UserError::UnknownRole),
        (Act::ChangeUser, "ann", "-role:none", UserError::RoleNotGranted),
        (Act::DeleteUser, "bob", "", UserError::UnknownUser),
        (Act::DeleteUser, "default", "", UserError::Needed),
        (Act::AddRole, "reader", "", UserError::RoleExists),
        (Act::DeleteRole, "none", "", UserError::UnknownRole),
        (Act::Permit, "none", "\x12\x01a", UserError::UnknownRole),
        (Act::Forbid, "reader", "\x12\x01a", UserError::PermissionNotGranted),
    ] {
        let outcome = change(&mut machine, action, name, value.as_bytes());
        assert_eq!(outcome, refused(error), "{action:?} {name} {value}");
    }
}

/// Promise: etcd clients cannot remove `root` while authentication is on.
#[test]
fn authentication_needs_root_and_turns_default_off() {
    use AuthAction as Act;
    let mut machine = Machine::default();
    change(&mut machine, Act::AddUser, "root", b"on");
    assert_eq!(change(&mut machine, Act::Enable, "", b""), refused(UserError::NoRootRole));
    assert_eq!(change(&mut machine, Act::ChangeUser, "root", b"+role:root"), Outcome::Put);
    assert!(machine.users().are_open());
    assert_eq!(change(&mut machine, Act::Enable, "", b""), Outcome::Put);
    assert!(machine.users().get("default").is_some_and(|user| !user.is_on()));
    assert!(machine.users().get("root").is_some_and(User::may_do_everything));
    for (action, value) in [(Act::DeleteUser, ""), (Act::ChangeUser, "-role:root")] {
        let outcome = change(&mut machine, action, "root", value.as_bytes());
        assert_eq!(outcome, refused(UserError::Needed), "nobody could administrate");
    }
    assert_eq!(change(&mut machine, Act::ChangeUser, "root", b"nopass"), Outcome::Put);
    change(&mut machine, Act::AddUser, "ann", b"on +role:root");
    assert_eq!(change(&mut machine, Act::ChangeUser, "ann", b"-role:root"), Outcome::Put);
    assert_eq!(change(&mut machine, Act::DeleteUser, "ann", b""), Outcome::Put);
    assert_eq!(change(&mut machine, Act::Disable, "", b""), Outcome::Put);
    assert!(machine.users().are_open());
    assert_eq!(change(&mut machine, Act::DeleteUser, "root", b""), Outcome::Put);
    assert!(machine.users().are_initial(), "an older node could read the state again");
}

#[test]
fn roles_have_limits() {
    let mut machine = Machine::default();
    grant(&mut machine, "0", &[]);
    let long = range(KeyAccess::READ, &"k".repeat(4096), "");
    assert_eq!(change(&mut machine, AuthAction::Permit, "0", &long), refused(UserError::TooLong));
    // Its tags and lengths take six bytes.
    for (key_bytes, outcome) in [(4091, refused(UserError::TooLong)), (4090, Outcome::Put)] {
        let longest = range(KeyAccess::READ, &"k".repeat(key_bytes), "");
        assert_eq!(change(&mut machine, AuthAction::Permit, "0", &longest), outcome);
    }
    for number in 1..ROLES_MAX {
        let name = number.to_string();
        assert_eq!(change(&mut machine, AuthAction::AddRole, &name, b""), Outcome::Put);
        let granted =
            change(&mut machine, AuthAction::ChangeUser, "ann", format!("+role:{name}").as_bytes());
        assert_eq!(granted == Outcome::Put, number < USER_ROLES_MAX, "{number}: {granted:?}");
    }
    assert_eq!(change(&mut machine, AuthAction::AddRole, "a", b""), refused(UserError::TooMany));
    assert_eq!(change(&mut machine, AuthAction::SetRole, "0", b""), Outcome::Put);
}

#[test]
fn roles_survive_a_snapshot_and_are_in_the_digest() {
    let mut machine = Machine::default();
    let empty = machine.digest();
    change(&mut machine, AuthAction::AddRole, "none", b"");
    assert_ne!(machine.digest(), empty, "a role without users counts, too");
    grant(&mut machine, "b", &[(KeyAccess::BOTH, "z", "\0"), (KeyAccess::READ, "a", "b")]);
    machine.begin_snapshot();
    let (bytes, _) = machine.snapshot_piece(usize::MAX);
    let mut loader = Loader::default();
    bytes.chunks(7).for_each(|piece| loader.feed(piece).expect("it is whole"));
    let loaded = loader.finish().expect("it is whole");
    assert_eq!((loaded.users(), loaded.digest()), (machine.users(), machine.digest()));
    assert!(may(&loaded, |user| user.may_use_key(b"zz", KeyAccess::WRITE)));
}

#[test]
fn what_is_no_change_of_roles_does_not_get_into_the_log() {
    use AuthAction as Act;
    let two = b"\x12\x03\x12\x01b\x12\x03\x12\x01a";
    for (action, name, value) in [
        (Act::Enable, "a", &b""[..]),
        (Act::Disable, "", b"a"),
        (Act::AddRole, "", b""),
        (Act::AddRole, "a b", b""),
        (Act::AddUser, "a", b"hey"),
        (Act::Permit, "a", b""),
        (Act::Permit, "a", b"\x08\x03\x12\x01a"),
        (Act::Permit, "a", b"\x12\x01b\x1a\x01a"),
        (Act::Permit, "a", b"\x12\x01a\x1a\x01a"),
        (Act::SetRole, "a", two),
        (Act::SetRole, "a", b"\x12\x03\x12\x01a\x12\x03\x12\x01a"),
    ] {
        let change = UsersChange::Auth(AuthChange { action, name, value });
        assert!(Command::decode(&Command::Users(change).to_bytes()).is_err(), "{action:?} {name}");
    }
}

/// Its clients would have to log in anew.
#[test]
fn authentication_that_is_on_or_off_already_changes_nothing() {
    use AuthAction as Act;
    let mut machine = Machine::default();
    change(&mut machine, Act::AddUser, "root", b"on +role:root");
    for action in [Act::Disable, Act::Enable, Act::Enable, Act::Disable, Act::Disable] {
        let (version, was_open) = (machine.users().version(), machine.users().are_open());
        assert_eq!(change(&mut machine, action, "", b""), Outcome::Put);
        let is_new = was_open == (action == Act::Enable);
        assert_eq!(machine.users().version() > version, is_new, "{action:?}");
    }
}
