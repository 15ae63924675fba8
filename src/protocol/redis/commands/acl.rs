//! `ACL`. Passwords are hashed here, before anybody keeps them.

use super::prelude::*;
use crate::acl::{
    AclQuery, PASSWORD_CHARS_MIN, has_first_argument, hash_password, is_known, names_in,
};
use crate::redis::args::NO_ACL_FILE;
use crate::redis::reply::user_error;
use crate::redis::table::CATEGORIES;
use raftkv_kv::UserError;
use raftkv_kv::{
    Command, DEFAULT_USER, Rule, USERS_LEVEL, UsersChange, hex, is_user_name, selector_rules,
};

pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("acl", at_least(1), NoScript, "@slow", &[], acl)
        .doc("ACL CAT|DELUSER|DRYRUN|GENPASS|GETUSER|HELP|LIST|LOG|SETUSER|USERS|WHOAMI [argument ...]",
            "the users, and what they may do")
        .differs("[Below](#users).")
        .with_subcommands(ACL),
];

#[rustfmt::skip]
const ACL: &[Row] = &[
    command("acl|cat", at_least(0), NoScript, "@slow", &[], cat)
        .doc("ACL CAT [category]", "all categories, or the commands of one"),
    command("acl|deluser", at_least(1), Apart, "@admin @slow @dangerous", &[], delete_users)
        .doc("ACL DELUSER name [name ...]", "delete users, and close their connections")
        .needs_level(USERS_LEVEL),
    command("acl|dryrun", at_least(2), NoScript, "@admin @slow @dangerous", &[], dry_run)
        .doc("ACL DRYRUN name command [argument ...]", "whether the user may run the command"),
    command("acl|genpass", between(0, 1), NoScript, "@slow", &[], generate_password)
        .doc("ACL GENPASS [bits]", "a random password"),
    command("acl|getuser", exactly(1), NoScript, "@admin @slow @dangerous", &[],
        |args| query(AclQuery::GetUser(text(args.value()?))))
        .doc("ACL GETUSER name", "what one user may do"),
    command("acl|help", exactly(0), Anywhere, "@slow", &[], |_| query(AclQuery::Help))
        .doc("ACL HELP", "the subcommands"),
    command("acl|list", exactly(0), NoScript, "@admin @slow @dangerous", &[], |_| query(AclQuery::List))
        .doc("ACL LIST", "all users with their rules"),
    command("acl|log", between(0, 1), NoScript, "@admin @slow @dangerous", &[], log)
        .doc("ACL LOG [count|RESET]", "what this node has denied to users"),
    command("acl|setuser", at_least(1), Apart, "@admin @slow @dangerous", &[], set_user)
        .doc("ACL SETUSER name [rule ...]", "create or change a user, at all nodes")
        .needs_level(USERS_LEVEL),
    command("acl|users", exactly(0), NoScript, "@admin @slow @dangerous", &[],
        |_| query(AclQuery::Users))
        .doc("ACL USERS", "the names of all users"),
    command("acl|whoami", exactly(0), NoScript, "@slow", &[], |_| query(AclQuery::WhoAmI))
        .doc("ACL WHOAMI", "the user of this connection"),
];

/// Bits of a password that `ACL GENPASS` makes if nothing else is said, and the most.
const GENPASS_BITS: usize = 256;
const GENPASS_BITS_MAX: usize = 4096;

/// As many as Redis shows.
const LOG_ENTRIES_SHOWN: usize = 10;

fn query(query: AclQuery) -> Parsed {
    local(Local::Acl(query))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Explains two of Redis's subcommands that cannot exist here.
fn acl(args: &mut Args<'_>) -> Parsed {
    let Some(name) = ["load", "save"].into_iter().find(|name| args.accept(name)) else {
        return unknown_subcommand(args);
    };
    args.end().map_err(|_| wrong_number(&format!("acl|{name}")))?;
    Err(NO_ACL_FILE.to_owned())
}

fn cat(args: &mut Args<'_>) -> Parsed {
    let Some(category) = args.optional() else {
        return query(AclQuery::Cat(CATEGORIES.map(str::to_owned).to_vec()));
    };
    if !args.is_empty() {
        return Err(
            "ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.".into()
        );
    }
    let (shown, category) = (text(category), text(category).to_ascii_lowercase());
    if !CATEGORIES.contains(&category.as_str()) {
        return Err(format!("ERR Unknown category '{shown}'"));
    }
    query(AclQuery::Cat(names_in(&category)))
}

fn dry_run(args: &mut Args<'_>) -> Parsed {
    let [user] = args.take()?;
    query(AclQuery::DryRun { user: text(user), args: owned(args.rest()) })
}

fn generate_password(args: &mut Args<'_>) -> Parsed {
    let bits = if args.is_empty() { Ok(GENPASS_BITS) } else { usize::try_from(args.integer()?) };
    let Ok(bits @ 1..=GENPASS_BITS_MAX) = bits else {
        return Err(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive \
             number up to {GENPASS_BITS_MAX}"
        ));
    };
    query(AclQuery::GenPass { digits: bits.div_ceil(4) })
}

fn log(args: &mut Args<'_>) -> Parsed {
    query(match args.optional() {
        None => AclQuery::Log(LOG_ENTRIES_SHOWN),
        Some(word) if word.eq_ignore_ascii_case(b"reset") => AclQuery::ResetLog,
        Some(count) => AclQuery::Log(usize::try_from(integer(count)?).unwrap_or(0)),
    })
}

/// A change of the log, with hashes in place of passwords.
fn set_user(args: &mut Args<'_>) -> Parsed {
    let [name] = args.take()?;
    let name = user_name(name)?;
    let (rules, mut words) = (args.rest(), Vec::new());
    let is_short =
        |rule: &&[u8]| rule.strip_prefix(b">").is_some_and(|it| it.len() < PASSWORD_CHARS_MIN);
    let has_short_password = rules.iter().any(is_short);
    for rule in &joined_selectors(rules)? {
        words.push(checked_rule(rule).map_err(|error| {
            let shown = shown_rule(rule);
            format!("ERR Error in ACL SETUSER modifier '{shown}': {error}")
        })?);
    }
    let rules = words.join(&b' ');
    let command = Command::Users(UsersChange::Set { name, rules: &rules });
    if !has_short_password {
        return propose(&command);
    }
    let (request, short_for) = (write_request(&command), Some(name.to_owned()));
    local(Local::SetPassword(PasswordChange { request, short_for, required: None }))
}

/// The rules that are not empty. A selector may come as several arguments, and becomes one rule.
pub fn joined_selectors(arguments: &[&[u8]]) -> Result<Vec<Vec<u8>>, String> {
    let (mut rest, mut rules) = (arguments.iter().filter(|it| !it.is_empty()), Vec::new());
    while let Some(first) = rest.next() {
        let mut rule = first.to_vec();
        while rule.starts_with(b"(") && !rule.ends_with(b")") {
            let unmatched = || {
                let first = shown_rule(first);
                format!("ERR Unmatched parenthesis in acl selector starting at '{first}'.")
            };
            rule.push(b' ');
            rule.extend_from_slice(rest.next().ok_or_else(unmatched)?);
        }
        rules.push(rule);
    }
    Ok(rules)
}

fn user_name(name: &[u8]) -> Result<&str, String> {
    let name = std::str::from_utf8(name).ok().filter(|name| is_user_name(name));
    name.ok_or("ERR Usernames can't contain spaces or null characters".to_owned())
}

/// A refused rule for its error. Only a selector can be refused for a password, which is left out.
pub fn shown_rule(rule: &[u8]) -> String {
    let is_password = |at: &usize| b"><".contains(&rule[*at]) && b"( ".contains(&rule[at - 1]);
    match (1..rule.len()).find(is_password) {
        Some(at) => format!("{}...", text(&rule[..=at])),
        None => text(rule),
    }
}

fn check_name(rule: &Rule<'_>) -> Result<(), String> {
    let Rule::Commands { are_allowed, name } = *rule else { return Ok(()) };
    let name = name.to_ascii_lowercase();
    if is_known(&name) || are_allowed && has_first_argument(&name) {
        return Ok(());
    }
    if name.rsplit_once('|').is_some_and(|(start, _)| start.contains('|') && is_known(start)) {
        return Err("Allowing first-arg of a subcommand is not supported".to_owned());
    }
    Err("Unknown command or category name in ACL".to_owned())
}

/// The state machine would refuse such a selector too, but could not say which one it was.
fn check_channels(rules: &[Rule<'_>]) -> Result<(), String> {
    let mut has_all = false;
    for rule in rules {
        if let Rule::Channels(pattern) = *rule {
            if has_all && pattern != b"*" {
                let error = user_error(UserError::ChannelsAfterAll);
                return Err(error.split_once(": ").map_or(error, |(_, why)| why).to_owned());
            }
            has_all = pattern == b"*";
        } else if matches!(rule, Rule::ResetChannels) {
            has_all = false;
        }
    }
    Ok(())
}

/// A rule as the log has it.
pub fn checked_rule(rule: &[u8]) -> Result<Vec<u8>, String> {
    let hashed = |sign: char, password: &[u8]| {
        format!("{sign}{}", hex(&hash_password(password))).into_bytes()
    };
    match (rule, Rule::parse(rule)) {
        ([b'>', password @ ..], _) => Ok(hashed('#', password)),
        ([b'<', password @ ..], _) => Ok(hashed('!', password)),
        ([b'#' | b'!', ..], None) => {
            Err("The password hash must be exactly 64 characters and contain \
                                          only lowercase hexadecimal characters"
                .to_owned())
        }
        ([b'(', ..], _) => {
            let rules = selector_rules(rule).ok_or("Syntax error")?;
            rules.iter().try_for_each(check_name)?;
            check_channels(&rules)?;
            Ok(rule.to_vec())
        }
        (_, Some(parsed)) => check_name(&parsed).map(|()| rule.to_vec()),
        // Older nodes know only its opposite, and neither has an effect.
        _ if rule.eq_ignore_ascii_case(b"skip-sanitize-payload") => {
            Ok(b"sanitize-payload".to_vec())
        }
        ([b'd', b'b', b'=', b'-' | b'0'..=b'9', ..], None) if !rule.ends_with(b",") => {
            Err("The provided database ID is out of range".to_owned())
        }
        (_, None) => Err("Syntax error".to_owned()),
    }
}

fn delete_users(args: &mut Args<'_>) -> Parsed {
    let names = args.rest().iter().map(|name| user_name(name)).collect::<Result<Vec<&str>, _>>()?;
    if names.contains(&DEFAULT_USER) {
        return Err("ERR The 'default' user cannot be removed".to_owned());
    }
    let names = names.join(" ");
    propose(&Command::Users(UsersChange::Delete { names: &names }))
}
