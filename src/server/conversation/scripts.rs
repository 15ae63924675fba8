//! `EVAL`: a script on its way to the log. The leader runs it on its own state. Other nodes read the
//! keys from the leader first.

use super::Conversations;
use super::clients::ClientInfo;
use super::context::Context;
use super::requests::ReplyTo;
use super::subscriptions::PubSub;
use super::text_client::TextClient;
use super::users::denials::Asker;
use super::users::{Login, NotAllowed};
use crate::kv::{
    Answer, Found, Item, Outcome, ReadOp, Request, SESSION_VALUE_BYTES_MAX, Stay, StepBuffer,
    StepOutcome, TransactionStep, Users, WatchedBuffer,
};
use crate::node::{Node, RequestKind};
use crate::protocol::acl::{self, Denial};
use crate::protocol::resp::{Version, error_reply, put_array, put_bulk, put_integer};
use crate::protocol::text::{
    self, Published, Reply, ScriptCall, ScriptName, ScriptQuery, Spec, TextCommand, answer_to_resp,
    transaction, transaction_once,
};
use crate::raft::{Index, number};
use crate::script::{
    Done, Host, Inputs, KnownKeys, Ran, Script, Scripts, Unapplied, WrittenItem, convert_reply,
    is_release,
};
use crate::server::admission::{Admission, Step};
use crate::stamp::{unix_ms, unix_time};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

/// Attempts on the leader's own state. Later ones read the keys from the log, at one moment.
const LOCAL_TRIES_MAX: u32 = 8;
/// Attempts before the command gives up.
const TRIES_MAX: u32 = 16;
const CHANGED: &str = "TRYAGAIN the keys of the script are being changed by others all the time; \
    nothing was done, try again";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
/// Refusals of one script that `ACL LOG` shows.
const REFUSALS_MAX: usize = 8;
/// Steps of other work that take as long as a nanosecond of a script, about.
const WORK_PER_NANOSECOND: u64 = 4;

/// A script under way.
#[derive(Debug)]
pub struct RunningScript {
    script: Rc<Script>,
    call: ScriptCall,
    /// Of the client's connection.
    version: Version,
    /// Its keys, and others that it has asked for.
    keys: Vec<Rc<[u8]>>,
    tries: u32,
    stage: ScriptStage,
    /// What comes out of it, if nothing has changed meanwhile.
    end: ScriptEnd,
    /// In a session, what the log remembers begins with this. So a retry can tell whether it was the one
    /// that took effect.
    attempt: [u8; 8],
}

#[derive(Debug)]
enum ScriptStage {
    /// The keys are being read.
    Reads,
    /// It writes nothing. Its reply holds if the keys still have these versions.
    Checks { versions: Vec<Index> },
    /// What it writes is on its way.
    Writes { written: Vec<WrittenItem> },
}

/// What others hear of a script.
#[derive(Debug, Default)]
pub struct ScriptEnd {
    pub reply: Vec<u8>,
    pub published: Vec<Published>,
    pub refused: Vec<Denial>,
}

impl ScriptEnd {
    fn error(error: &str) -> Self {
        ScriptEnd { reply: error_reply(error), ..ScriptEnd::default() }
    }

    fn bytes(&self) -> usize {
        let published = self
            .published
            .iter()
            .map(|(channel, message)| size_of::<Published>() + channel.len() + message.len());
        self.reply.capacity() + published.sum::<usize>()
    }
}

/// Where a script runs, and for whom.
pub struct Site<'a> {
    pub scripts: &'a mut Scripts,
    pub unapplied: &'a mut Unapplied,
    pub node: &'a Node,
    pub login: &'a mut Login,
    pub pubsub: &'a PubSub,
    /// Steps of work, which only grow.
    pub work: &'a mut u64,
}

/// What comes next: a request, or the end.
type Next = Result<Request, ScriptEnd>;

/// For the commands of a script.
struct NodeHost<'a> {
    users: &'a Users,
    login: &'a mut Login,
    pubsub: &'a PubSub,
    refused: Vec<Denial>,
}

impl Host for NodeHost<'_> {
    fn permit(&mut self, spec: &'static Spec, words: &[&[u8]]) -> Result<(), String> {
        let checked = self.login.check(self.users, |user| acl::check_command(user, spec, words));
        let Err(refused) = checked else { return Ok(()) };
        let error = refused.error(self.login.name());
        if let NotAllowed::Denied(denial) = refused
            && self.refused.len() < REFUSALS_MAX
            && !self.refused.contains(&denial)
        {
            self.refused.push(denial);
        }
        Err(error)
    }

    fn listeners(&mut self, channel: &[u8]) -> usize {
        self.pubsub.receivers(channel).len()
    }
}

impl RunningScript {
    pub fn bytes(&self) -> usize {
        size_of::<RunningScript>() + self.call.bytes() + self.end.bytes()
    }

    fn begin(&mut self, site: &mut Site<'_>) -> Next {
        self.tries += 1;
        if self.tries > TRIES_MAX {
            return Err(ScriptEnd::error(CHANGED));
        }
        match site.node.term_in_charge() {
            Some(term) if self.tries <= LOCAL_TRIES_MAX => {
                site.unapplied.look(term, site.node.machine().applied());
                self.run(site, None)
            }
            // It may need none, or say which ones it needs.
            _ if self.keys.is_empty() => self.run(site, Some(&BTreeMap::new())),
            _ => Ok(self.read(site)),
        }
    }

    /// The request for what the script writes was passed on to the node. `before`: the end of the log
    /// before that.
    pub fn asked(&mut self, before: Index, node: &Node, unapplied: &mut Unapplied) {
        let ScriptStage::Writes { written } = &mut self.stage else { return };
        let last = node.raft().log().last().index;
        if node.term_in_charge().is_some() && last == before + 1 {
            unapplied.add(last, std::mem::take(written));
        }
    }

    fn read(&mut self, site: &Site<'_>) -> Request {
        let mut steps = StepBuffer::default();
        steps.push(&TransactionStep::Read(ReadOp::Versions(self.keys.clone())));
        steps.push(&TransactionStep::Read(ReadOp::Values(self.keys.clone())));
        for key in &self.keys {
            steps.push(&TransactionStep::Read(ReadOp::Expiry(key.clone())));
        }
        self.stage = ScriptStage::Reads;
        transaction(&WatchedBuffer::default(), &steps, &site.node.cluster_limits().limits)
    }

    /// `read`: the keys as they were read. `None`: the state of this node is new enough.
    fn run(
        &mut self,
        site: &mut Site<'_>,
        read: Option<&BTreeMap<Rc<[u8]>, Option<Item>>>,
    ) -> Next {
        let (began, node, limits) = (Instant::now(), site.node, site.node.cluster_limits().limits);
        let ScriptCall { keys, arguments, may_write, request, .. } = &self.call;
        let inputs = Inputs { keys, arguments, may_write: *may_write, limits, now_ms: unix_ms() };
        let store = node.machine().store();
        let (users, pubsub) = (node.machine().users(), site.pubsub);
        let mut host = NodeHost { users, login: site.login, pubsub, refused: Vec::new() };
        let mut run =
            |known| site.scripts.run_in(self.version, &self.script, &inputs, known, &mut host);
        let mut ran = match read {
            Some(items) => run(KnownKeys::Only(items)),
            None => run(KnownKeys::All { store, unapplied: Some(site.unapplied) }),
        };
        // A script that writes nothing has its answer from what is committed.
        let is_early = |(_, version): &(_, Index)| *version > node.machine().applied();
        if let Ok(Ran::Done(Done { seen, steps, .. })) = &ran
            && steps.steps().count() == 0
            && request.is_none()
            && read.is_none()
            && seen.iter().any(is_early)
        {
            ran = run(KnownKeys::All { store, unapplied: None });
        }
        *site.work += began.elapsed().as_nanos() as u64 * WORK_PER_NANOSECOND;
        let refused = host.refused;
        let done = match ran.map_err(|error| ScriptEnd::error(&error))? {
            Ran::Needs(more) => {
                self.keys.extend(more);
                return Ok(self.read(site));
            }
            Ran::Done(done) => done,
        };
        let Done { reply, seen, steps, written, published } = done;
        self.end = ScriptEnd { reply, published, refused };
        // In a session, the reply has to be in the log, whatever the script does.
        if steps.steps().count() == 0 && request.is_none() {
            // What was read from the log was so at one moment, and after the script had come.
            if seen.is_empty() || read.is_some() {
                return Err(std::mem::take(&mut self.end));
            }
            let (keys, versions) = seen.into_iter().unzip();
            self.stage = ScriptStage::Checks { versions };
            return Ok(Request::Read(ReadOp::Versions(keys)));
        }
        let mut watched = WatchedBuffer::default();
        seen.iter().for_each(|(key, version)| watched.push(key, *version));
        self.stage = ScriptStage::Writes { written };
        // Nobody remembers a longer one.
        let short = &self.end.reply[..self.end.reply.len().min(SESSION_VALUE_BYTES_MAX)];
        let remembered = [&self.attempt, short].concat();
        let once = request.map(|request| (request, &remembered[..]));
        Ok(transaction_once(once, &watched, &steps, &limits))
    }

    /// The log has what a script of this session has said. If an earlier attempt has taken effect, that
    /// was the first reply, and its messages are not sent again.
    fn end_once(&mut self, steps: &[StepOutcome]) -> Option<ScriptEnd> {
        let end = std::mem::take(&mut self.end);
        if self.call.request.is_none() {
            return Some(end);
        }
        let [StepOutcome::Found(Found::Values(values))] = steps else { return None };
        let (attempt, reply) = values.first()?.as_ref()?.split_first_chunk()?;
        match *attempt == self.attempt {
            true => Some(end),
            false => Some(ScriptEnd {
                reply: convert_reply(reply, self.version),
                ..ScriptEnd::default()
            }),
        }
    }

    fn go_on(&mut self, answer: &Answer, form: Reply, site: &mut Site<'_>) -> Next {
        let stage = std::mem::replace(&mut self.stage, ScriptStage::Reads);
        match (stage, answer) {
            (
                ScriptStage::Reads,
                Answer::Written { outcome: Outcome::Transaction(Some(read)), .. },
            ) => {
                let items = items(&self.keys, read);
                self.run(site, Some(&items))
            }
            (
                ScriptStage::Writes { .. },
                Answer::Written { outcome: Outcome::Transaction(Some(steps)), .. },
            ) => Err(self.end_once(steps).unwrap_or_else(|| in_words(answer, form))),
            (
                ScriptStage::Checks { versions },
                Answer::Found { found: Found::Versions(now), .. },
            ) if *now == versions => Err(std::mem::take(&mut self.end)),
            (
                ScriptStage::Writes { .. },
                Answer::Written { outcome: Outcome::Transaction(None), .. },
            )
            | (ScriptStage::Checks { .. }, Answer::Found { .. }) => self.begin(site),
            _ => Err(in_words(answer, form)),
        }
    }
}

/// The answer to a request that was none of this script, or has failed.
fn in_words(answer: &Answer, form: Reply) -> ScriptEnd {
    let mut end = ScriptEnd::default();
    answer_to_resp(answer, form, &mut end.reply);
    end
}

/// The items of these keys, from the answers to [`RunningScript::read`].
fn items(keys: &[Rc<[u8]>], read: &[StepOutcome]) -> BTreeMap<Rc<[u8]>, Option<Item>> {
    let [
        StepOutcome::Found(Found::Versions(versions)),
        StepOutcome::Found(Found::Values(values)),
        expiries @ ..,
    ] = read
    else {
        return BTreeMap::new();
    };
    let mut items = BTreeMap::new();
    for (((key, version), value), expiry) in keys.iter().zip(versions).zip(values).zip(expiries) {
        let stay = match expiry {
            StepOutcome::Found(Found::Expiry { stay, .. }) => stay.unwrap_or_default(),
            _ => Stay::FOREVER,
        };
        let item = value.clone().map(|value| Item::new(key, value, *version, stay));
        items.insert(key.clone(), item);
    }
    items
}

impl Context<'_> {
    /// A script that only releases a lock becomes the command that does so.
    pub fn shorten_script(&mut self, client: &mut TextClient, command: TextCommand) -> TextCommand {
        let TextCommand::Script(call) = command else { return command };
        let ([key], [value], true, None) =
            (&call.keys[..], &call.arguments[..], call.may_write, call.request)
        else {
            return TextCommand::Script(call);
        };
        let scripts = &mut self.shared.scripts;
        let script = match &call.script {
            ScriptName::Text(text) => is_release(text).then(|| Rc::new(Script::new(text.clone()))),
            ScriptName::Hash(hash) => scripts.find(hash).filter(|script| script.is_release),
        };
        // What its user may do depends on the commands of the script.
        if let Some(script) = script
            && !client.collected.is_queueing()
            && client.info.login.is_unrestricted(self.node.machine().users())
            && scripts.load(&script).is_ok()
        {
            return text::parse(&[b"DELIFEQ", key, value], &self.node.cluster_limits().limits);
        }
        TextCommand::Script(call)
    }

    pub fn begin_script(&mut self, client: &mut TextClient, mut call: ScriptCall) -> Step {
        let script = match &mut call.script {
            ScriptName::Text(text) => Some(Rc::new(Script::new(std::mem::take(text)))),
            ScriptName::Hash(hash) => self.shared.scripts.find(hash),
        };
        let Some(script) = script else { return self.say_error(client, NO_SCRIPT) };
        let keys = call.keys.clone();
        let attempt = unix_time().as_nanos() as u64 ^ number(self.node.raft().id());
        let mut running = RunningScript {
            script,
            call,
            version: client.version(),
            keys,
            tries: 0,
            stage: ScriptStage::Reads,
            end: ScriptEnd::default(),
            attempt: attempt.to_be_bytes(),
        };
        let next = running.begin(&mut Site {
            scripts: &mut self.shared.scripts,
            unapplied: &mut self.shared.unapplied,
            node: self.node,
            login: &mut client.info.login,
            pubsub: &self.shared.pubsub,
            work: &mut self.shared.requests.work,
        });
        match next {
            Ok(request) => {
                if self.node.term_in_charge().is_none() {
                    self.shared.script_turns.begin(self.conn, &running.call.keys);
                }
                client.running = Some(Box::new(running));
                let slot = client.next_slot();
                let reply = Reply { version: client.version(), ..Reply::default() };
                let before = self.node.raft().log().last().index;
                self.ask_for(client, ReplyTo::Slot(slot, reply), RequestKind::Alone, request);
                if let Some(running) = &mut client.running {
                    running.asked(before, self.node, &mut self.shared.unapplied);
                }
                Ok(())
            }
            Err(end) => {
                let ClientInfo { login, id, remote, .. } = &client.info;
                let (user, at) = (login.name(), self.now);
                let asker = Asker { user, client: Some(*id), remote: *remote, at };
                let reply = self.shared.end_script(end, asker, self.admission);
                self.said(client, reply)
            }
        }
    }

    pub fn answer_about_scripts(&mut self, client: &mut TextClient, query: ScriptQuery) -> Step {
        let scripts = &mut self.shared.scripts;
        match query {
            ScriptQuery::Load(text) => {
                let script = Rc::new(Script::new(text));
                match scripts.load(&script) {
                    Ok(()) => self.say(client, |out, _| put_bulk(out, script.hash.as_bytes())),
                    Err(error) => self.say_error(client, &error),
                }
            }
            ScriptQuery::Exists(hashes) => {
                let known: Vec<bool> =
                    hashes.iter().map(|hash| scripts.find(hash).is_some()).collect();
                self.say(client, |out, _| {
                    put_array(out, known.len());
                    known.iter().for_each(|known| put_integer(out, i64::from(*known)));
                })
            }
            ScriptQuery::Flush => {
                scripts.flush();
                self.say_ok(client)
            }
            // Nobody can ask while one runs.
            ScriptQuery::Kill => {
                self.say_error(client, "NOTBUSY No scripts in execution right now.")
            }
        }
    }
}

impl Conversations {
    /// Tells subscribers and `ACL LOG` of a script that has ended. Returns the reply.
    pub fn end_script(
        &mut self,
        end: ScriptEnd,
        asker: Asker<'_>,
        admission: &mut Admission,
    ) -> Vec<u8> {
        self.publish_all(end.published, admission);
        end.refused.iter().for_each(|denial| self.note_denial(asker, denial, "lua"));
        end.reply
    }
}

impl TextClient {
    /// Takes the answer to one step of a script. Returns the next request, or the reply.
    pub fn go_on_with_script(
        &mut self,
        answer: &Answer,
        form: Reply,
        (scripts, unapplied, pubsub): (&mut Scripts, &mut Unapplied, &PubSub),
        node: &Node,
        work: &mut u64,
    ) -> Next {
        let mut running = self.running.take().expect("whoever calls this has looked");
        let login = &mut self.info.login;
        let mut site = Site { scripts, unapplied, node, login, pubsub, work };
        let next = running.go_on(answer, form, &mut site);
        self.running = next.is_ok().then_some(running);
        self.recount();
        next
    }
}
