//! Reads the values of flags: the defaults, then the environment, a configuration file and the command
//! line. A later value replaces an earlier one.

use super::flags::{Flag, Raw};
use super::{UsageError, file, redis, split_name, variable};
use raftkv_protocol::redis::known_settings::{self, is_secret};
use std::ffi::{OsStr, OsString};

pub enum Typed {
    Help,
    Version,
    /// The values, and the words that are no flags.
    Values(Box<Raw>, Vec<String>),
}

/// What a command line may have besides our flags.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    FlagsOnly,
    /// Redis's settings, and a configuration file.
    Node,
    /// The same, for a program that was started under the name of Redis's or Valkey's.
    RedisServer,
}

/// A flag with its values, or a line of a configuration file.
pub struct Directive {
    pub name: String,
    pub values: Vec<String>,
}

/// `unknown` says what is wrong with a flag that is not among `flags`.
#[cold]
pub fn read(
    flags: &[&Flag],
    dialect: Dialect,
    args: Vec<OsString>,
    env: &dyn Fn(&str) -> Option<String>,
    unknown: fn(&str) -> UsageError,
) -> Result<Typed, UsageError> {
    let (mut directives, mut files, mut words) = (Vec::new(), Vec::new(), Vec::new());
    let is_node = dialect != Dialect::FlagsOnly;
    let (mut parser, mut question) = (lexopt::Parser::from_args(args), None);
    while question.is_none() {
        if let Some(line) = next_if(&mut parser, &|arg| is_node && is_whole_line(arg))? {
            let mut directive = file::parse_line(&line.as_bytes()[2..]).map_err(UsageError)?;
            take_more_values(&mut parser, &mut directive)?;
            directives.push(directive);
            continue;
        }
        let Some(arg) = parser.next().map_err(|e| UsageError(e.to_string()))? else { break };
        match arg {
            lexopt::Arg::Short('h') | lexopt::Arg::Long("help") => question = Some(Typed::Help),
            lexopt::Arg::Short('V') | lexopt::Arg::Long("version") => {
                question = Some(Typed::Version)
            }
            lexopt::Arg::Short('v') if dialect == Dialect::RedisServer => {
                question = Some(Typed::Version);
            }
            lexopt::Arg::Long(long) => {
                let name = long.to_ascii_lowercase();
                let is_ours = flags.iter().any(|flag| flag.name == name);
                if !is_ours && (!is_node || known_settings::find(name.as_bytes()).is_none()) {
                    return Err(unknown(&format!("--{long}")));
                }
                directives.push(take_values(&mut parser, name, is_ours)?);
            }
            lexopt::Arg::Short(short) => return Err(unknown(&format!("-{short}"))),
            lexopt::Arg::Value(word) => {
                let word = as_text("NAME", word)?;
                let is_first = directives.is_empty() && files.is_empty();
                let is_file = file::is_meant(&word, is_first && dialect == Dialect::RedisServer);
                if is_node && is_file { &mut files } else { &mut words }.push(word);
            }
        }
    }
    let mut raw = of_environment(flags, env)?;
    raw.redis.has_its_defaults = dialect == Dialect::RedisServer || !files.is_empty();
    for path in &files {
        file::load(&mut raw, path, dialect == Dialect::RedisServer).map_err(UsageError)?;
    }
    for directive in &directives {
        apply(&mut raw, flags, directive, "--").map_err(UsageError)?;
    }
    // The values before `--help` are checked all the same.
    Ok(question.unwrap_or(Typed::Values(raw, words)))
}

pub fn of_environment(
    flags: &[&Flag],
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Box<Raw>, UsageError> {
    let mut raw = Box::<Raw>::default();
    for flag in flags {
        let variable = variable(flag.name);
        match env(&variable).filter(|text| !text.is_empty() && flag.has_variable()) {
            Some(text) => flag
                .give(&mut raw, &text)
                .map_err(|why| UsageError(format!("{variable} '{text}': {why}")))?,
            None if flag.default.is_empty() => {}
            None => (flag.set)(&mut raw, flag.default).map_err(UsageError)?,
        }
    }
    Ok(raw)
}

/// In an error, `dashes` stand before the name. A line of a file has none.
#[cold]
pub fn apply(
    raw: &mut Raw,
    flags: &[&Flag],
    directive: &Directive,
    dashes: &str,
) -> Result<(), String> {
    let Directive { name, values } = directive;
    let result = if let Some(flag) = flags.iter().find(|flag| flag.name == name) {
        only_value(values).and_then(|value| flag.give(raw, value))
    } else if let Some((name, meaning)) = known_settings::find(name.as_bytes()) {
        redis::apply(raw, name, meaning, values)
    } else if dashes.is_empty() && super::unknown::may_ignore(directive) {
        raw.redis.warnings.push(format!("the setting {name} is unknown, and has no effect here"));
        Ok(())
    } else {
        return Err(super::unknown_flag(&format!("{dashes}{name}")).0);
    };
    result.map_err(|why| {
        let shown =
            if is_secret(name) { String::new() } else { format!(" '{}'", values.join(" ")) };
        format!("{dashes}{name}{shown}: {why}")
    })
}

pub fn only_value(values: &[String]) -> Result<&str, String> {
    match values {
        [value] => Ok(value),
        _ => Err(format!("it takes one value, not {}; quote a value with spaces", values.len())),
    }
}

/// Compose files often have a setting and its values in one argument: `"--save 60 1"`.
fn is_whole_line(arg: &str) -> bool {
    arg.starts_with("--") && arg.split_once(' ').is_some_and(|(name, _)| !name.contains('='))
}

fn take_values(
    parser: &mut lexopt::Parser,
    name: String,
    is_ours: bool,
) -> Result<Directive, UsageError> {
    let mut directive = Directive { name, values: Vec::new() };
    // As in Redis, only these two may stand alone. The first value of any other may look like a flag.
    let first = match directive.name.as_str() {
        "save" | "sentinel" => parser.optional_value(),
        _ => Some(parser.value().map_err(|e| UsageError(e.to_string()))?),
    };
    if let Some(first) = first {
        directive.values.push(as_text(&format!("--{}", directive.name), first)?);
    }
    if !is_ours {
        take_more_values(parser, &mut directive)?;
    }
    Ok(directive)
}

/// The values of one of Redis's settings end at the next flag, or at the node's name.
fn take_more_values(
    parser: &mut lexopt::Parser,
    directive: &mut Directive,
) -> Result<(), UsageError> {
    // A rule such as `>secret-1` looks like a name.
    let has_rules = directive.name == "user";
    let is_value = |arg: &str| {
        let is_flag = arg.starts_with("--") || matches!(arg, "-" | "-h" | "-v" | "-V");
        !is_flag && (has_rules || (split_name(arg).is_err() && !arg.ends_with(".conf")))
    };
    while let Some(value) = next_if(parser, &is_value)? {
        directive.values.push(value);
    }
    Ok(())
}

fn next_if(
    parser: &mut lexopt::Parser,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Option<String>, UsageError> {
    let is_wanted = |arg: &OsStr| is_wanted(&arg.to_string_lossy());
    let next = parser.try_raw_args().and_then(|mut args| args.next_if(is_wanted));
    next.map(|arg| as_text("an argument", arg)).transpose()
}

/// Replacement characters would name another directory.
fn as_text(what: &str, value: OsString) -> Result<String, UsageError> {
    let wrong = |_| UsageError(format!("{what}: the value is not UTF-8 text"));
    value.into_string().map_err(wrong)
}
