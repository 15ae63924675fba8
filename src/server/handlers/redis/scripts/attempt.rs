//! One run of a script on this node's state, and what has to happen before its reply counts.

use crate::kv::{
    Found, Outcome, Request, SESSION_VALUE_BYTES_MAX, StepBuffer, StepOutcome, Users, WatchedBuffer,
};
use crate::node::Node;
use crate::protocol::acl::{self, Denial, LeaseUse};
use crate::protocol::binary::scripts::Call;
use crate::protocol::redis::resp::{Version, error_reply};
use crate::protocol::redis::{self, Published, Spec, transaction_once};
use crate::raft::{Bytes, Index};
use crate::script::{
    Done, Host, Inputs, KnownKeys, Ran, Script, Scripts, Unapplied, WrittenItem, convert_reply,
};
use crate::server::handlers::redis::subscriptions::PubSub;
use crate::server::handlers::users::leases::lease_error;
use crate::server::handlers::users::{Login, NotAllowed};
use std::rc::Rc;

/// Refusals of one script that `ACL LOG` shows.
const REFUSALS_MAX: usize = 8;

/// What others learn of a script once it has taken effect.
#[derive(Debug, Default)]
pub struct ScriptEnd {
    /// In RESP.
    pub reply: Vec<u8>,
    pub published: Vec<Published>,
    pub denials: Vec<Denial>,
}

/// A script has run, and has changed nothing yet.
#[derive(Debug, Default)]
pub struct Attempt {
    pub end: ScriptEnd,
    /// The keys that it has used, each with the index of its last change.
    pub seen: Vec<(Rc<[u8]>, Index)>,
    pub written: Vec<WrittenItem>,
    steps: StepBuffer,
}

/// Tells an attempt from the other attempts of the same request of a session. What the session remembers
/// begins with it.
pub type AttemptId = [u8; 8];

/// For the commands of a script.
struct NodeHost<'a> {
    users: &'a Users,
    login: Login,
    pubsub: &'a PubSub,
    denials: Vec<Denial>,
}

impl Host for NodeHost<'_> {
    fn permit(&mut self, _: &'static Spec, words: &[&[u8]]) -> Result<(), String> {
        self.permit_words(words)
    }

    fn permit_words(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let call = redis::Call::new(words)?;
        let checked = self.login.check(self.users, |user| acl::check_call(user, &call));
        let Err(refused) = checked else { return Ok(()) };
        let error = refused.error(self.login.name());
        if let NotAllowed::Denied(denial) = refused
            && self.denials.len() < REFUSALS_MAX
            && !self.denials.contains(&denial)
        {
            self.denials.push(denial);
        }
        Err(error)
    }

    fn listeners(&mut self, channel: &[u8]) -> usize {
        self.pubsub.receivers(channel).len()
    }
}

impl Attempt {
    /// Runs the script on the applied state and what is `unapplied`. `None`: the call has no text, and
    /// this node does not know the script.
    pub fn run(
        call: &Call<'_>,
        node: &Node,
        unapplied: Option<&Unapplied>,
        scripts: &mut Scripts,
        pubsub: &PubSub,
    ) -> Option<Attempt> {
        let from_text = || call.text.map(|text| Rc::new(Script::new(text.to_vec())));
        let script = scripts.find(call.hash).or_else(from_text)?;
        let Call { keys, arguments, may_write, .. } = call;
        // The entry gets the same time, so keys expire there as they did here.
        let (limits, now_ms) = (node.cluster_limits().limits, node.now_ms());
        let inputs = Inputs { keys, arguments, may_write: *may_write, limits, now_ms };
        let (users, login) = (node.machine().users(), Login::of_caller(&call.caller));
        let mut host = NodeHost { users, login, pubsub, denials: Vec::new() };
        let known = KnownKeys::All { store: node.machine().store(), unapplied };
        Some(match scripts.run_in(call.version, &script, &inputs, known, &mut host) {
            Ok(Ran::Done(Done { reply, seen, steps, written, published })) => {
                let end = ScriptEnd { reply, published, denials: host.denials };
                Attempt { end, seen, written, steps }.with_leases_checked(
                    call,
                    &mut host.login,
                    node,
                )
            }
            Ok(Ran::Needs(_)) => unreachable!("all keys are known"),
            Err(error) => {
                Attempt { end: ScriptEnd::of_reply(error_reply(&error)), ..Attempt::default() }
            }
        })
    }

    /// A script that attaches a key to a lease that its user may not use writes nothing.
    fn with_leases_checked(mut self, call: &Call<'_>, login: &mut Login, node: &Node) -> Self {
        if self.steps.steps().count() == 0 || login.is_unrestricted(node.machine().users()) {
            return self;
        }
        let request =
            Request::Write { command: self.command(call, AttemptId::default(), &[], node) };
        let used = LeaseUse::of(&request, node.machine().store());
        let Some(Err(denial)) = used.map(|used| login.check_leases(&used, node, &mut 0)) else {
            return self;
        };
        let reply = error_reply(&lease_error(&denial, login.name()));
        self.end.denials.push(denial);
        let end = ScriptEnd { reply, published: Vec::new(), denials: self.end.denials };
        Attempt { end, seen: self.seen, ..Attempt::default() }
    }

    /// In a session, the reply has to be in the log, whatever the script does.
    pub fn needs_entry(&self, call: &Call<'_>) -> bool {
        self.steps.steps().count() > 0 || call.request.is_some()
    }

    /// The command for the log. It does nothing unless the `watched` keys have these versions.
    pub fn command(
        &self,
        call: &Call<'_>,
        id: AttemptId,
        watched: &[(Rc<[u8]>, Index)],
        node: &Node,
    ) -> Bytes {
        let mut buffer = WatchedBuffer::default();
        watched.iter().for_each(|(key, version)| buffer.push(key, *version));
        // No session remembers a longer one.
        let short = &self.end.reply[..self.end.reply.len().min(SESSION_VALUE_BYTES_MAX)];
        let remembered = call.request.map(|request| (request, [&id, short].concat()));
        let once = remembered.as_ref().map(|(request, reply)| (*request, &reply[..]));
        match transaction_once(once, &buffer, &self.steps, &node.cluster_limits().limits) {
            Request::Write { command } => command,
            _ => unreachable!("a transaction is a write"),
        }
    }

    /// The memory that it keeps until its entry is applied.
    pub fn bytes(&self) -> usize {
        let ScriptEnd { reply, published, denials } = &self.end;
        let published = published.iter().map(|(channel, message)| channel.len() + message.len());
        let denied = denials.iter().map(|denial| denial.object().len());
        let seen = self.seen.iter().map(|(key, _)| size_of::<WrittenItem>() + key.len());
        let written = self.written.iter().flat_map(|(_, item)| item).map(|item| item.value.len());
        reply.capacity() + published.chain(denied).chain(seen).chain(written).sum::<usize>()
    }
}

impl ScriptEnd {
    pub fn of_reply(reply: Vec<u8>) -> Self {
        ScriptEnd { reply, ..ScriptEnd::default() }
    }

    /// The session has remembered `outcome`. If that comes from an earlier attempt, its reply counts,
    /// and its messages are not sent again. `None`: the request with this number was no script.
    pub fn in_session(self, id: AttemptId, outcome: &Outcome, version: Version) -> Option<Self> {
        let Outcome::Transaction(Some(steps)) = outcome else { return None };
        let [StepOutcome::Found(Found::Values(values))] = &steps[..] else { return None };
        let (first, reply) = values.first()?.as_ref()?.split_first_chunk()?;
        Some(if *first == id { self } else { ScriptEnd::of_reply(convert_reply(reply, version)) })
    }
}
