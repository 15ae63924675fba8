//! A transaction with scripts, at the leader. Its commands and scripts run in order on one scratch, and
//! their effects become one entry.

use super::attempt::{find_script, run_script};
use raftkv_kv::redis::Db;
use raftkv_kv::{Found, Outcome, StepOutcome, TransactionStep};
use raftkv_protocol::binary::scripts::Part;
use raftkv_protocol::redis::resp::Version;
use raftkv_raft::Index;
use raftkv_script::{CallHost, Scratch, Script, Scripts};
use raftkv_util::codec::Reader;
use raftkv_util::vec_map::VecMap;
use std::rc::Rc;

const TOO_LONG: &str =
    "ERR the answers of the transaction would be longer than allowed; nothing was done";

/// Scripts by their hashes. The cache may forget one while others are compiled.
type FoundScripts<'a> = VecMap<&'a str, Rc<Script>>;

pub struct Run<'a> {
    pub version: Version,
    pub reply_bytes_max: usize,
    pub found: FoundScripts<'a>,
    pub scripts: &'a mut Scripts,
}

/// Only the first use of a script may have its text. `None`: one is unknown.
pub fn find_scripts<'a>(parts: &[Part<'a>], scripts: &Scripts) -> Option<FoundScripts<'a>> {
    let mut found = FoundScripts::new();
    for part in parts {
        if let Part::Script(eval) = part
            && !found.contains_key(eval.hash)
        {
            found.insert(eval.hash, find_script(eval, scripts)?);
        }
    }
    Some(found)
}

fn not_done(error: String) -> String {
    format!("{error}; the transaction was not done")
}

impl Run<'_> {
    /// After an error, nothing of what is on the scratch may take effect.
    pub fn execute(
        self,
        watched: &[(Db, &[u8], Index)],
        parts: &[Part<'_>],
        scratch: &mut Scratch<'_>,
        host: &mut dyn CallHost,
    ) -> Result<Outcome, String> {
        for (db, key, version) in watched {
            if !scratch.is_unchanged(*db, key, *version)? {
                return Ok(Outcome::Transaction(None));
            }
        }
        let (mut outcomes, mut bytes) = (Vec::with_capacity(parts.len()), 0);
        for part in parts {
            scratch.check_time()?;
            let outcome = match part {
                Part::Script(eval) => {
                    let script = (&self.found[eval.hash], eval);
                    let reply = run_script(script, self.version, self.scripts, scratch, host);
                    // In Redis this script would have run, so the others must not take effect without
                    // it.
                    scratch.check_exhaustion().map_err(not_done)?;
                    StepOutcome::Found(Found::reply(reply))
                }
                Part::Step(bytes) => {
                    let step = TransactionStep::read(&mut Reader::new(bytes));
                    let step = step.map_err(|malformed| format!("ERR {malformed}"))?;
                    let outcome = scratch
                        .check_space(&step)
                        .and_then(|()| scratch.execute(&step, bytes.len()));
                    outcome.map_err(not_done)?
                }
                Part::Publish { channel, message } => {
                    scratch.publish(((*channel).into(), (*message).into()));
                    continue;
                }
            };
            // The outcome has to fit into a frame between nodes.
            bytes += outcome.bytes();
            if bytes > self.reply_bytes_max {
                return Err(TOO_LONG.to_owned());
            }
            outcomes.push(outcome);
        }
        // The last script does not count as an error in its place if the time is over.
        if scratch.is_over() {
            scratch.check_time()?;
        }
        Ok(Outcome::Transaction(Some(outcomes)))
    }
}
