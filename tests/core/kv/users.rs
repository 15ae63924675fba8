//! Users in the state machine: rules as in Redis, all or none, and the same after a snapshot.

use super::apply;
use raftkv_kv::{
    AuthAction, AuthChange, Command, KeyAccess, Loader, Machine, Outcome, Refusal, Rule, Store,
    User, UserError, Users, UsersChange,
};

const HASH: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

fn set(machine: &mut Machine, name: &str, rules: &str) -> Outcome {
    apply(machine, Command::Users(UsersChange::Set { name, rules: rules.as_bytes() })).outcome
}

fn delete(machine: &mut Machine, names: &str) -> Outcome {
    apply(machine, Command::Users(UsersChange::Delete { names })).outcome
}

fn rules(users: &Users, name: &str) -> String {
    String::from_utf8(users.get(name).expect("there is one").rules()).expect("text")
}

/// A user with these rules, after those of a new one.
fn user(rules: &str) -> User {
    let mut machine = Machine::default();
    assert_eq!(set(&mut machine, "a", rules), Outcome::Put, "{rules}");
    machine.users().get("a").expect("there is one").clone()
}

/// Redis 7.0 prints the same, except in the last two lines: since 7.2 it keeps the order of the rules.
#[test]
fn rules_are_shown_as_in_redis() {
    for (given, shown) in [
        ("", "off resetchannels -@all"),
        ("on nopass allkeys allchannels allcommands", "on nopass ~* &* +@all"),
        (
            "ON ~a* %R~b* %W~c* &d* +@all -@admin",
            "on ~a* %R~b* %W~c* resetchannels &d* +@all -@admin",
        ),
        ("%R~a %W~a %RW~b", "~a ~b resetchannels -@all"),
        ("%R~* %W~*", "~* resetchannels -@all"),
        ("~a ~*", "~* resetchannels -@all"),
        ("+@all reset on", "on resetchannels -@all"),
        ("+GET +set -get +get", "resetchannels -@all +set +get"),
        ("+client|list +client|id -client", "resetchannels -@all -client"),
    ] {
        let shown = match shown.starts_with("on") || shown.starts_with("off") {
            true => shown.to_owned(),
            false => format!("off {shown}"),
        };
        assert_eq!(String::from_utf8(user(given).rules()).unwrap(), shown, "{given}");
    }
    let with_password = format!("off #{HASH} resetchannels -@all");
    assert_eq!(
        String::from_utf8(user(&format!("nopass #{HASH} #{HASH}")).rules()).unwrap(),
        with_password
    );
}

#[test]
fn the_last_rule_that_fits_a_command_counts() {
    let runs = |rules: &str, names: &[&str]| user(rules).may_run(|rule| names.contains(&rule));
    let get = ["@read", "get"];
    assert!(!runs("", &get));
    assert!(runs("+@all", &get) && runs("+get", &get) && runs("+@read", &get));
    assert!(!runs("+get -@read", &get) && runs("-@read +get", &get));
    assert!(!runs("+@all -get", &get) && runs("+@all -get", &["set"]));
}

#[test]
fn one_pattern_has_to_allow_all_that_is_done_with_a_key() {
    let user = user("~both* %R~read* %W~write*");
    let may = |key: &str, access| user.may_use_key(key.as_bytes(), access);
    assert!(may("both1", KeyAccess::BOTH) && may("read1", KeyAccess::READ));
    assert!(!may("read1", KeyAccess::WRITE) && !may("write1", KeyAccess::READ));
    assert!(may("write1", KeyAccess::NONE) && !may("other", KeyAccess::NONE));
}

#[test]
fn a_range_is_readable_if_one_prefix_has_all_its_keys() {
    let user = user("~app:* %W~log:* ~x[12]*");
    let may = |start: &[u8], end: &[u8]| {
        let end = Some(end).filter(|end| !end.is_empty());
        user.may_use_range(start, end, KeyAccess::READ)
    };
    assert!(may(b"app:", b"app;") && may(b"app:a", b"app:b"));
    assert!(!may(b"app:", b"app<") && !may(b"app:", b"") && !may(b"app", b"app:z"));
    assert!(!may(b"log:", b"log;") && !may(b"x1", b"x2"));
    assert!(!may(b"app:", b"zzz;") && !may(b"app:", b"app;x") && !may(b"app:", b"apq"));
    let one = super::users::user("~one %W~two");
    let may_one = |key: &[u8]| one.may_use_range(key, Some(&[key, &[0]].concat()), KeyAccess::READ);
    assert!(may_one(b"one") && !may_one(b"two"), "a range of one key");
    assert!(user.may_read_prefix(b"app:x") && !user.may_read_prefix(b"app"));
}

/// Promise: A change of users is atomic.
#[test]
fn a_change_is_made_as_a_whole_or_not_at_all() {
    let mut machine = Machine::default();
    set(&mut machine, "a", "on ~a");
    let refused = |error| Outcome::Refused(Refusal::User(error));
    assert_eq!(set(&mut machine, "a", "off ~* ~b"), refused(UserError::KeysAfterAll));
    assert_eq!(set(&mut machine, "a", "off &* &b"), refused(UserError::ChannelsAfterAll));
    let unknown = format!("off !{HASH}");
    assert_eq!(set(&mut machine, "a", &unknown), refused(UserError::UnknownPassword));
    let long = format!("off ~{}", "k".repeat(5000));
    assert_eq!(set(&mut machine, "a", &long), refused(UserError::TooLong));
    assert_eq!(rules(machine.users(), "a"), "on ~a resetchannels -@all");
    for number in 2..1000 {
        assert_eq!(set(&mut machine, &number.to_string(), ""), Outcome::Put);
    }
    assert_eq!(set(&mut machine, "b", ""), refused(UserError::TooMany));
    assert_eq!(set(&mut machine, "a", "off"), Outcome::Put, "it is there already");
}

#[test]
fn default_stays_and_a_deleted_user_that_is_made_again_is_another_one() {
    let mut machine = Machine::default();
    set(&mut machine, "a", "");
    let before = machine.users().get("a").unwrap().created_at();
    assert_eq!(delete(&mut machine, "a default b"), Outcome::Counter(1));
    set(&mut machine, "a", "");
    assert!(machine.users().get("a").unwrap().created_at() > before);
    assert!(machine.users().get("default").is_some_and(User::may_do_everything));
}

#[test]
fn users_survive_a_snapshot_and_change_the_digest_only_while_there_are_any() {
    let snapshot = |machine: &mut Machine| {
        machine.begin_snapshot();
        let (bytes, is_last) = machine.snapshot_piece(usize::MAX);
        assert!(is_last);
        let mut loader = Loader::default();
        bytes.chunks(7).for_each(|piece| loader.feed(piece).expect("it is whole"));
        (bytes[0], loader.finish().expect("it is whole"))
    };
    let mut machine = Machine::default();
    apply(&mut machine, Command::OpenSession);
    let before = machine.digest();
    assert_eq!(snapshot(&mut machine).0, 3, "an older node can read it");

    let rules = format!("on #{HASH} ~a* %R~b &c +@all -@admin +client|list");
    set(&mut machine, "a", &rules);
    set(&mut machine, "default", "off");
    assert_ne!(machine.digest(), before);
    let (version, loaded) = snapshot(&mut machine);
    assert_eq!((version, loaded.users(), loaded.digest()), (4, machine.users(), machine.digest()));

    delete(&mut machine, "a");
    set(&mut machine, "default", "on");
    assert_eq!((machine.digest(), machine.users().version()), (before, 0));
    assert_eq!(snapshot(&mut machine).0, 3);
}

#[test]
fn what_is_no_change_of_users_does_not_get_into_the_log() {
    let change = |change| Command::Users(change).to_bytes();
    for (name, rules) in [("a b", ""), ("", ""), ("a", "hey"), ("a", "on  off"), ("a", "#12")] {
        let bytes = change(UsersChange::Set { name, rules: rules.as_bytes() });
        assert!(Command::decode(&bytes).is_err(), "{name:?} {rules:?}");
    }
    assert!(Command::decode(&change(UsersChange::Delete { names: "a  b" })).is_err());
}

#[test]
fn a_user_has_each_of_its_passwords_until_it_is_removed() {
    let (one, other) = ("11".repeat(32), "22".repeat(32));
    let both = format!("#{one} #{other}");
    for (rules, has) in [
        (both.clone(), [true, true]),
        (format!("{both} !{one}"), [false, true]),
        (format!("{both} nopass"), [false, false]),
        (format!("{both} resetpass"), [false, false]),
    ] {
        let user = user(&rules);
        assert_eq!([0x11, 0x22].map(|byte| user.has_password(&[byte; 32])), has, "{rules}");
        assert!(!user.has_password(&[0x33; 32]));
        assert_eq!(user.needs_no_password(), rules.ends_with("nopass"), "{rules}");
    }
}

#[test]
fn a_role_is_taken_away_only_from_a_user_that_has_it() {
    let mut machine = Machine::default();
    assert_eq!(set(&mut machine, "a", "+role:root"), Outcome::Put);
    assert_eq!(set(&mut machine, "a", "-role:root"), Outcome::Put);
    let refused = Outcome::Refused(Refusal::User(UserError::RoleNotGranted));
    assert_eq!(set(&mut machine, "a", "-role:root"), refused);
}

#[test]
fn only_a_user_without_any_bound_may_do_everything() {
    assert!(user("allkeys allchannels +@all").may_do_everything());
    for rules in [
        "allkeys allchannels",
        "allkeys allchannels +@all -get",
        "allkeys +@all",
        "allchannels +@all",
        "%R~* allchannels +@all",
        "~a* &a* +@all",
    ] {
        assert!(!user(rules).may_do_everything(), "{rules}");
    }
}

/// As in Redis: a rule for `news.*` allows that pattern, and no other one that fits it.
#[test]
fn a_pattern_of_channels_is_allowed_if_a_rule_has_the_same() {
    let reader = user("&news.* &a");
    let allowed = ["news.*", "a", "news.a", "news.?", "*"]
        .map(|pattern| reader.may_use_channel_pattern(pattern.as_bytes()));
    assert_eq!(allowed, [true, true, false, false, false]);
    assert!(user("allchannels").may_use_channel_pattern(b"news.?"));
}

/// As in Redis: such a rule would seem to be a bound, and be none.
#[test]
fn after_a_rule_for_everything_another_pattern_is_refused() {
    for (rules, error) in
        [("~* ~a", UserError::KeysAfterAll), ("&* &a", UserError::ChannelsAfterAll)]
    {
        let refused = Outcome::Refused(Refusal::User(error));
        assert_eq!(set(&mut Machine::default(), "a", rules), refused, "{rules}");
    }
}

#[test]
fn all_keys_are_writable_only_by_a_rule_that_says_so() {
    let may = |rules| user(rules).may_write_all_keys();
    assert_eq!(["~*", "%W~*", "%R~*", "~a", ""].map(may), [true, true, false, false, false]);
}

#[test]
fn a_channel_may_be_used_if_a_pattern_fits_it() {
    let reader = user("&news.* &a");
    let allowed = ["news.a", "a", "b", "new"].map(|it| reader.may_use_channel(it.as_bytes()));
    assert_eq!(allowed, [true, true, false, false]);
}

/// Spaces separate rules, and a zero byte ends texts elsewhere.
#[test]
fn a_rule_has_no_blanks_and_says_each_thing_once() {
    for (word, is_rule) in [
        ("~a", true),
        ("~a\tb", false),
        ("~a b", false),
        ("~a\0", false),
        ("%RW~a", true),
        ("%wr~a", true),
        ("%RR~a", false),
        ("%WW~a", false),
        ("%~a", false),
        ("%X~a", false),
    ] {
        assert_eq!(Rule::parse(word.as_bytes()).is_some(), is_rule, "{word:?}");
    }
}

/// A client logs in anew after each change.
#[test]
fn a_deletion_of_nobody_is_no_change() {
    let mut machine = Machine::default();
    set(&mut machine, "a", "on");
    let version = machine.users().version();
    assert_eq!(delete(&mut machine, "b default"), Outcome::Counter(0));
    assert_eq!(machine.users().version(), version);
    assert_eq!(delete(&mut machine, "a"), Outcome::Counter(1));
}

#[test]
fn a_change_of_users_costs_what_its_bytes_cost() {
    let work = |change| Command::Users(change).needs(&Store::default()).work;
    let (name, rules) = ("n".repeat(200), "~a ".repeat(200) + "on");
    let auth =
        |name, value| UsersChange::Auth(AuthChange { action: AuthAction::ChangeUser, name, value });
    let nothing = work(UsersChange::Delete { names: "" });
    for (change, bytes) in [
        (UsersChange::Delete { names: &name }, 200),
        (UsersChange::Set { name: &name, rules: rules.as_bytes() }, 802),
        (auth(&name, rules.as_bytes()), 802),
    ] {
        assert_eq!(work(change) - nothing, bytes / 4, "four bytes a nanosecond: {change:?}");
    }
}

#[test]
fn the_rules_of_a_user_may_have_4096_bytes() {
    for (pattern_bytes, fits) in [(4071, true), (4072, false)] {
        let (mut machine, rule) = (Machine::default(), format!("~{}", "k".repeat(pattern_bytes)));
        let outcome = set(&mut machine, "a", &rule);
        assert_eq!(outcome == Outcome::Put, fits, "{pattern_bytes}");
        let length = machine.users().get("a").map(|user| user.rules().len());
        assert_eq!(length, fits.then_some(4096));
    }
}
