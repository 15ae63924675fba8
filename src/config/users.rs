//! The users of the settings `user` and `aclfile`. `server/declared_users.rs` writes them to the log.

use super::redis::RedisValues;
use super::{Password, file};
use raftkv_kv::{DEFAULT_USER, Outcome, Refusal, User, Users, UsersChange, is_user_name};
use raftkv_protocol::redis::{checked_rule, joined_selectors, user_error};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeclaredUser {
    pub name: String,
    /// What its rules make of a new user.
    pub user: User,
}

impl DeclaredUser {
    /// `words` are a name and its rules. An error shows no rule, which may be a mistyped password.
    #[cold]
    pub(super) fn add(
        all: &mut Vec<DeclaredUser>,
        words: &[&[u8]],
        has_all_channels: bool,
    ) -> Result<(), String> {
        let name = words.first().and_then(|name| std::str::from_utf8(name).ok());
        let name = name.filter(|name| is_user_name(name)).ok_or("no valid name of a user")?;
        if all.iter().any(|known| known.name == name) {
            return Err(format!("{name} is declared twice"));
        }
        if all.len() + 1 >= raftkv_kv::USERS_MAX {
            return Err("too many users".to_owned());
        }
        let mut rules = b"reset".to_vec();
        if has_all_channels {
            rules.extend_from_slice(b" &*");
        }
        for (at, rule) in joined_selectors(&words[1..])?.iter().enumerate() {
            let wrong = |why| format!("rule {} of {name}: {why}", at + 1);
            rules.push(b' ');
            rules.extend(checked_rule(rule).map_err(wrong)?);
        }
        let mut users = Users::default();
        let outcome = users.carry_out(UsersChange::Set { name, rules: &rules }, 1);
        if let Outcome::Refused(Refusal::User(error)) = outcome {
            return Err(format!("the rules of {name}: {}", user_error(error)));
        }
        let user = users.get(name).expect("it was just made").clone();
        all.push(DeclaredUser { name: name.to_owned(), user });
        Ok(())
    }
}

/// `required`: the passwords of `--requirepass`.
#[cold]
pub(super) fn check(
    redis: &RedisValues,
    required: &[Password],
) -> Result<Vec<DeclaredUser>, String> {
    let has_all_channels = redis.is("acl-pubsub-default", "allchannels");
    let mut users = Vec::new();
    for line in &redis.user_lines {
        let words: Vec<&[u8]> = line.iter().map(String::as_bytes).collect();
        DeclaredUser::add(&mut users, &words, has_all_channels)?;
    }
    if let Some(path) = redis.path("aclfile") {
        if !users.is_empty() {
            return Err("give either user or aclfile, not both".to_owned());
        }
        file::for_each_line(&path.to_string_lossy(), &file::read(&path)?, &mut |line| {
            // As in Redis, a quote is an ordinary character in this file.
            let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
            match &words.collect::<Vec<_>>()[..] {
                [b"user", rest @ ..] => DeclaredUser::add(&mut users, rest, has_all_channels),
                _ => Err("a line must begin with the word user".to_owned()),
            }
        })?;
    }
    // Redis would silently drop the password.
    if let Some(default) = users.iter().find(|it| it.name == DEFAULT_USER)
        && !required.iter().all(|password| default.user.has_password(&password.hash))
    {
        return Err(format!(
            "the rules of the user {DEFAULT_USER} lack the password of requirepass: add it there, or \
             remove requirepass"
        ));
    }
    Ok(users)
}
