//! `EVAL` and its relatives.

use super::{SYNTAX_ERROR, TextCommand, integer, is_flush_mode, unknown_subcommand, wrong_number};
use crate::kv::RequestId;
use std::rc::Rc;

/// A script with its keys and arguments.
#[derive(Debug, Clone, PartialEq)]
pub struct ScriptCall {
    pub script: ScriptName,
    pub keys: Vec<Rc<[u8]>>,
    pub arguments: Vec<Vec<u8>>,
    pub may_write: bool,
    /// In a session, a retry gets the first reply.
    pub request: Option<RequestId>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ScriptName {
    Text(Vec<u8>),
    /// Its SHA-1.
    Hash(String),
}

/// `SCRIPT`
#[derive(Debug, Clone, PartialEq)]
pub enum ScriptQuery {
    Load(Vec<u8>),
    /// Which scripts with these hashes are known.
    Exists(Vec<String>),
    Flush,
    Kill,
}

impl ScriptCall {
    /// Bytes of memory that it keeps.
    pub fn bytes(&self) -> usize {
        let name = match &self.script {
            ScriptName::Text(text) => text.len(),
            ScriptName::Hash(hash) => hash.len(),
        };
        let keys: usize = self.keys.iter().map(|key| size_of::<Rc<[u8]>>() + key.len()).sum();
        let arguments = self.arguments.iter().map(|word| size_of::<Vec<u8>>() + word.len());
        name + keys + arguments.sum::<usize>()
    }
}

/// `args` are the script, the number of keys, the keys and the arguments.
pub(super) fn call(args: &[&[u8]], is_hash: bool, may_write: bool) -> Result<TextCommand, String> {
    let script = match is_hash {
        true => ScriptName::Hash(String::from_utf8_lossy(args[0]).into_owned()),
        false => ScriptName::Text(args[0].to_vec()),
    };
    let count = integer(args[1])?;
    let count = usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")?;
    let Some((keys, arguments)) = args[2..].split_at_checked(count) else {
        return Err("ERR Number of keys can't be greater than number of args".to_owned());
    };
    Ok(TextCommand::Script(ScriptCall {
        script,
        keys: keys.iter().map(|key| (*key).into()).collect(),
        arguments: super::owned(arguments),
        may_write,
        request: None,
    }))
}

pub(super) fn query(args: &[&[u8]]) -> Result<ScriptQuery, String> {
    let (what, args) = args.split_first().expect("its row asks for an argument");
    match (what.to_ascii_lowercase().as_slice(), args) {
        (b"load", [text]) => Ok(ScriptQuery::Load(text.to_vec())),
        (b"exists", [_, ..]) => {
            let hash = |hash: &&[u8]| String::from_utf8_lossy(hash).into_owned();
            Ok(ScriptQuery::Exists(args.iter().map(hash).collect()))
        }
        (b"flush", []) => Ok(ScriptQuery::Flush),
        (b"flush", [how]) if is_flush_mode(how) => Ok(ScriptQuery::Flush),
        (b"flush", _) => Err(SYNTAX_ERROR.to_owned()),
        (b"kill", []) => Ok(ScriptQuery::Kill),
        (b"load" | b"exists" | b"kill", _) => Err(wrong_number("script")),
        _ => Err(unknown_subcommand("SCRIPT", what)),
    }
}
