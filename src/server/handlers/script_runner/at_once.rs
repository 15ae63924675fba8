//! Runs a script of one of the leader's own clients when its command is read, if nothing waits
//! before it (`redis/scripts/runs.rs`).
//!
//! If the script only reads the applied state, and the node needs no further proof that it leads, its
//! reply counts at once. Otherwise the connection submits the call as usual, and the runner goes on from
//! the run that it has made. A run that meets anything unusual is dropped, and the script is queued.

use super::attempt::Attempt;
use super::{Messages, RunnerContext, ScriptRunner, due_keys, is_unapplied, must_see_applied_log};
use raftkv_host as host;
use raftkv_node::{Node, ScriptSite};
use raftkv_protocol::binary::scripts::{Call, Notes};
use raftkv_raft::{Index, Position};
use raftkv_script::Script;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The node has no pulse meanwhile (`script/clock.rs`). So if other members wait for one, a longer
/// script is given up and queued.
const AT_ONCE_TIME_MAX: Duration = Duration::from_millis(5);
/// All scripts are queued for so long after that, which bounds the time that is lost.
const QUEUEING_TIME: Duration = Duration::from_secs(1);

/// A script has run before the node has got its call.
#[derive(Debug)]
pub(crate) struct EarlyRun {
    attempt: Attempt,
    /// The end of the log that it has seen.
    last: Position,
    /// The entry that the variables of its library may show.
    awaited: Index,
}

impl EarlyRun {
    /// Takes the reply if the script has had no effect, and has seen a state that a read may see now.
    /// Its connection has no unanswered request, and its newest write is the entry `after`.
    #[inline]
    pub fn take_final_reply(&mut self, after: Index, node: &mut Node) -> Option<Vec<u8>> {
        let Attempt { end, effects, .. } = &mut self.attempt;
        let is_final = effects.steps.steps().count() == 0
            && end.published.is_empty()
            && end.notes == Notes::default()
            && !effects.seen.iter().any(is_unapplied)
            && (!effects.has_read() || node.admit_read_at_once(after.max(self.awaited)));
        is_final.then(|| std::mem::take(&mut end.reply))
    }
}

impl ScriptRunner {
    /// Whether no script is ahead of a new one, and the state at the end of the log is known.
    pub(crate) fn may_run_at_once(&mut self, node: &mut Node, now: Instant) -> bool {
        self.follow(node);
        self.forget_applied(node);
        matches!(self.site, ScriptSite::Leader(_))
            && self.queue.is_empty()
            && self.paused_until.max(self.queues_until).is_none_or(|until| until <= now)
            && self.has_capacity(node)
            && !self.is_behind_barrier()
            && self.follow_log(node)
    }

    /// `None`: the script has to be queued.
    #[inline]
    pub(super) fn run_at_once(
        &mut self,
        script: &Rc<Script>,
        call: &Call<'_>,
        context: &mut RunnerContext<'_>,
    ) -> Option<EarlyRun> {
        let (is_function, has_full_time) =
            (script.function_name().is_some(), context.node.leads_alone());
        // A function that is given up loses the variables of its library (`libraries.rs`).
        if (is_function && !has_full_time)
            || self.declares_unexecuted_key(call)
            || host::now() >= context.until
        {
            return None;
        }
        let time = self.time_max(context.node);
        let time = if has_full_time { time } else { time.min(AT_ONCE_TIME_MAX) };
        let monitored = context.monitors.mark();
        let attempt = self.attempt(call, Some(script), &Default::default(), time, context)?;
        let is_given_up = attempt.is_over && !has_full_time;
        if is_given_up {
            self.queues_until = Some(host::now() + QUEUEING_TIME);
        }
        let counts = !is_given_up
            && attempt.question.is_none()
            && !attempt.effects.needs_replay
            && !attempt.effects.lacks_space
            && due_keys(&attempt, 1, context.node).is_none()
            && !must_see_applied_log(&attempt, attempt.needs_entry(call));
        if !counts {
            context.monitors.take_back(monitored);
            self.variables.note_dropped_run(call);
            return None;
        }
        let last = context.node.raft().log().last();
        let awaited = if is_function { self.variables.awaited_entry(last.index) } else { 0 };
        Some(EarlyRun { attempt, last, awaited })
    }

    /// The connection has just submitted the call of this run. The node may have refused or delayed it.
    pub(super) fn continue_from(
        &mut self,
        run: EarlyRun,
        call: &Call<'_>,
        node: &mut Node,
    ) -> Messages {
        self.take_arrived(node);
        match self.site {
            ScriptSite::Leader(term)
                if self.queue.len() == 1 && node.raft().log().last() == run.last =>
            {
                let mut job = self.queue.pop_front().expect("it was just counted");
                job.runs = 1;
                self.conclude(job, call, run.attempt, term, node)
            }
            _ => {
                self.variables.note_dropped_run(call);
                Vec::new()
            }
        }
    }
}
