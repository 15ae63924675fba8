//! The search: breadth first, so the path to a broken rule is as short as can be.
//!
//! Two facts keep it small. Both hold because messages never leave the network.
//!
//! - A node that answers without changing itself may answer at once. Whatever could happen without that
//!   answer can still happen, as an answer need not arrive.
//! - For the same reason, a state needs no visit if one with the same nodes and more messages had one.

use super::mail::{MessageId, SetId};
use super::replicas::{Input, Messages, NODES_MAX, Notices, Replicas, StateId, Step, next_life};
use super::rules::{Past, View};
use raftkv_raft::{FOUNDING_TERM, NodeId, Term, node_id, number};
use std::collections::HashMap;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::rc::Rc;
use std::time::Instant;

mod links;
mod terms;

use links::Links;

/// A node whose clock ticks has fewer messages than this to read on each connection.
const UNREAD_MAX: usize = 3;

/// How far the search goes.
#[derive(Debug, Clone, Default)]
pub struct Bounds {
    /// These have founded the cluster. Their terms begin with 1.
    pub voters: usize,
    /// The first `lost` voters come back with empty disks.
    pub lost: usize,
    /// What is in their logs after the founding, as terms: the traces of earlier leaders.
    pub logs: Vec<Vec<Term>>,
    /// All voters have crashed, and the longest of their whole `logs` was committed from memory.
    pub have_crashed: bool,
    /// The first `damaged` of these voters come back damaged.
    pub damaged: usize,
    /// These have empty disks.
    pub others: usize,
    /// All nodes are connected, and the others found a cluster.
    pub are_connected: bool,
    pub notices: Notices,
    /// How many messages may reach a node while its syncs are in flight, at one node at a time.
    pub overlaps: u8,
    pub terms: Term,
    pub writes: u8,
    pub reads: u8,
    pub restarts: u8,
    /// How often the last voter loses its disk.
    pub wipes: u8,
    /// Additions that an operator asks a leader for, in this order, and how many of them.
    pub changes: Vec<Input>,
    pub additions: u8,
    /// How many voters, whichever they are, an operator removes.
    pub removals: u8,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Used {
    writes: u8,
    reads: u8,
    restarts: u8,
    changes: u8,
    removals: u8,
    wipes: u8,
}

/// Everything but the messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Nodes {
    states: [StateId; NODES_MAX],
    past: u32,
    links: u32,
    used: Used,
    /// The votes of the newest term are over, and its leader works.
    is_led: bool,
}

#[derive(Clone, Copy)]
struct World {
    nodes: Nodes,
    messages: Messages,
}

struct Reached {
    world: World,
    /// The world before, and what happened there.
    before: u32,
    event: Event,
    /// The last place before with the same nodes, and other messages.
    alike: Option<u32>,
}

#[derive(Debug, Clone, Copy)]
struct Event {
    at: usize,
    input: Input,
    /// The power fails before the first sync of the turn. Only messages that need no sync have left.
    is_cut: bool,
}

/// What the messages to a node can do with it.
#[derive(Default)]
struct Effects {
    answers: Messages,
    changes: Vec<(Input, Rc<Step>)>,
    /// The messages that may still change it.
    live: SetId,
}

pub struct Search {
    bounds: Bounds,
    replicas: Replicas,
    pasts: Vec<Past>,
    by_past: HashMap<Past, u32>,
    links: Vec<Links>,
    by_links: HashMap<Links, u32>,
    /// What a node in this state adds to a past.
    later_pasts: HashMap<(u32, StateId), u32>,
    effects: HashMap<(StateId, SetId), Rc<Effects>>,
    /// The last place in `reached` with these nodes.
    visited: HashMap<Nodes, u32>,
    reached: Vec<Reached>,
    /// What happens now, for the report of a broken rule.
    event: Event,
}

/// Prints past the test harness, which hides the output of tests that pass.
fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// The most memory that this process has had, in MiB. 0: the system does not say.
fn memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = peak.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) / 1024
}

/// Visits every state within the bounds. Returns whether any has a leader.
///
/// # Panics
///
/// If a rule is broken, after it has printed the shortest way there.
pub fn explore(name: &str, bounds: &Bounds) -> bool {
    let begun = Instant::now();
    let mut search = Search::new(bounds.clone());
    let (mut next, mut depth, mut level_ends) = (0, 0, 1);
    while next < search.reached.len() {
        if next == level_ends {
            (depth, level_ends) = (depth + 1, search.reached.len());
        }
        let result = catch_unwind(AssertUnwindSafe(|| search.go_on_from(next)));
        if let Err(panic) = result {
            say(&format!("{name}: a rule is broken after these events:\n{}", search.path_to(next)));
            resume_unwind(panic);
        }
        next += 1;
    }
    search.check_old_answers();
    say(&format!(
        "{name}: {} states, {} of single nodes, {depth} events deep, {:.1} s, {} MiB",
        search.reached.len(),
        search.replicas.len(),
        begun.elapsed().as_secs_f64(),
        memory_mib()
    ));
    search.reached.iter().any(|it| search.views(&it.world.nodes).any(|view| view.leads))
}

impl Search {
    fn new(bounds: Bounds) -> Search {
        let count = (bounds.voters + bounds.others) as u64;
        let mut replicas = Replicas::new(1..=count, bounds.notices, bounds.lost as u64);
        replicas.has_queue = bounds.overlaps > 0;
        let voters: Vec<NodeId> =
            (1..=bounds.voters as u64).map(|number| node_id(number, 1)).collect();
        let mut states = [0; NODES_MAX];
        let term = bounds.logs.iter().flatten().copied().max().unwrap_or(FOUNDING_TERM);
        for (at, state) in states[..bounds.voters + bounds.others].iter_mut().enumerate() {
            let id = node_id(at as u64 + 1, 1);
            let log = bounds.logs.get(at).map_or(&[][..], |log| log);
            *state = match at < bounds.voters {
                true if at < bounds.lost => replicas.start_empty(next_life(id)),
                true if bounds.have_crashed => {
                    let before = replicas.start_voter(id, &voters, term, log);
                    replicas.crash(before, at < bounds.damaged)
                }
                true => replicas.start_voter(id, &voters, term, log),
                false => replicas.start_empty(id),
            };
        }
        let crashed = if bounds.have_crashed { &states[..bounds.voters] } else { &[] };
        let past = Past::with_longest_log(crashed.iter().map(|state| &**replicas.view(*state)));
        let nodes = Nodes {
            states,
            past: 0,
            links: 0,
            used: Used::default(),
            is_led: bounds.are_connected,
        };
        let world = World { nodes, messages: [0; NODES_MAX] };
        let event = Event { at: 0, input: Input::Tick, is_cut: false };
        let mut search = Search {
            bounds,
            replicas,
            pasts: vec![past.clone()],
            by_past: HashMap::from([(past, 0)]),
            later_pasts: HashMap::new(),
            links: vec![Links::new()],
            by_links: HashMap::from([(Links::new(), 0)]),
            effects: HashMap::new(),
            visited: HashMap::new(),
            reached: vec![Reached { world, before: 0, event, alike: None }],
            event,
        };
        if search.bounds.are_connected {
            let mut nodes = nodes;
            (0..search.count()).for_each(|at| search.connect(&mut nodes, at));
            search.reached[0].world.nodes = nodes;
        }
        search
    }

    fn count(&self) -> usize {
        self.bounds.voters + self.bounds.others
    }

    fn go_on_from(&mut self, before: usize) {
        let world = self.reached[before].world;
        // If the founders are alike, only the first one needs to begin.
        let Bounds { wipes, are_connected, logs, .. } = &self.bounds;
        let are_alike = *wipes == 0 && !are_connected && logs.is_empty();
        let count = if before == 0 && are_alike { 1 } else { self.count() };
        for at in 0..count {
            let state = world.nodes.states[at];
            let effects = self.effects(at, state, world.messages[at]);
            // The heartbeats of a leader are part of its work.
            let is_time = |input: &Input| world.nodes.is_led || *input != Input::Tick;
            for (input, step) in effects.changes.iter().filter(|(input, _)| is_time(input)) {
                self.go_both_ways(before, world, Event { at, input: *input, is_cut: false }, step);
            }
            self.begin_stalls(before, world, at, &effects);
            for from in 0..self.count() {
                self.hear_in_order(before, world, from, at);
            }
            let view = self.replicas.view(state);
            if view.leads && !world.nodes.is_led && view.term == self.newest_term(&world.nodes) {
                let step = self.replicas.step(state, Input::Lead);
                self.go(before, world, Event { at, input: Input::Lead, is_cut: false }, &step);
            }
            for (input, used) in self.choices(&world, at) {
                self.event = Event { at, input, is_cut: false };
                let step = self.replicas.step(state, input);
                let nodes = Nodes { used, ..world.nodes };
                self.go_both_ways(before, World { nodes, ..world }, self.event, &step);
            }
        }
    }

    /// A message arrives, and the sync that it causes stays in flight.
    fn begin_stalls(&mut self, before: usize, world: World, at: usize, effects: &Effects) {
        let states = &world.nodes.states[..self.count()];
        let is_stalled = |state: &StateId| self.replicas.overlaps(*state).is_some();
        if self.bounds.overlaps == 0 || states.iter().any(is_stalled) {
            return;
        }
        for (input, _) in &effects.changes {
            let Input::Message(id) = *input else { continue };
            self.event = Event { at, input: Input::Stalled(id), is_cut: false };
            let step = self.replicas.step(states[at], self.event.input);
            if self.replicas.overlaps(step.after).is_some() {
                self.go(before, world, self.event, &step);
            }
        }
    }

    /// The event happens. Or the power fails in the middle of it, if that makes a difference.
    fn go_both_ways(&mut self, before: usize, mut world: World, event: Event, step: &Step) {
        self.go(before, world, event, step);
        let used = &mut world.nodes.used;
        if step.early == Messages::default() || used.restarts == self.bounds.restarts {
            return;
        }
        used.restarts += 1;
        let Step { after, .. } = *self.replicas.step(world.nodes.states[event.at], Input::Restart);
        let cut = Step { after, sent: step.early, ..Step::default() };
        self.go(before, world, Event { is_cut: true, ..event }, &cut);
    }

    /// What may happen at a node without a message, within the bounds.
    fn choices(&self, world: &World, at: usize) -> Vec<(Input, Used)> {
        let view = self.replicas.view(world.nodes.states[at]);
        let (used, bounds) = (world.nodes.used, &self.bounds);
        let mut choices = Vec::new();
        if self.replicas.overlaps(world.nodes.states[at]).is_some() {
            choices.push((Input::Synced, used));
            if used.restarts < bounds.restarts {
                choices.push((Input::Restart, Used { restarts: used.restarts + 1, ..used }));
            }
            return choices;
        }
        let is_led = world.nodes.is_led;
        let newest = self.newest_term(&world.nodes);
        let open_terms = newest + Term::from(is_led)..=bounds.terms;
        if !bounds.are_connected && open_terms.contains(&(view.term + 1)) {
            choices.push((Input::Campaign, used));
        }
        // This makes a difference to clients that wait.
        if view.leads && is_led && used.writes + used.reads > 0 {
            choices.push((Input::Timeout, used));
        }
        // With each tick, a node says the same again. A few unread messages are enough.
        let links = &self.links[world.nodes.links as usize];
        let is_quiet = links
            .iter()
            .all(|((from, to), queue)| *from != at && (*to != at || queue.len() < UNREAD_MAX));
        if bounds.are_connected && is_quiet {
            choices.push((Input::Tick, used));
        }
        if used.restarts < bounds.restarts && (bounds.are_connected || view.term == newest) {
            choices.push((Input::Restart, Used { restarts: used.restarts + 1, ..used }));
        }
        if used.wipes < bounds.wipes && (at + 1 == bounds.voters || bounds.are_connected) {
            choices.push((Input::Wipe, Used { wipes: used.wipes + 1, ..used }));
        }
        if !view.leads || !is_led {
            return choices;
        }
        if used.writes < bounds.writes {
            let writes = used.writes + 1;
            choices.push((Input::Write(writes), Used { writes, ..used }));
        }
        if used.reads < bounds.reads {
            let acknowledged = self.pasts[world.nodes.past as usize].acknowledged;
            choices.push((Input::Read(acknowledged), Used { reads: used.reads + 1, ..used }));
        }
        if let Some(change) = bounds.changes.get(used.changes as usize)
            && used.changes < bounds.additions
        {
            choices.push((*change, Used { changes: used.changes + 1, ..used }));
        }
        if used.removals < bounds.removals {
            let used = Used { removals: used.removals + 1, ..used };
            choices.extend(view.membership.voters().map(|id| (Input::Remove(id), used)));
        }
        choices
    }

    fn effects(&mut self, at: usize, state: StateId, messages: SetId) -> Rc<Effects> {
        if let Some(known) = self.effects.get(&(state, messages)) {
            return Rc::clone(known);
        }
        let overlaps = self.replicas.overlaps(state);
        if overlaps == Some(self.bounds.overlaps) {
            return Rc::new(Effects { live: messages, ..Effects::default() });
        }
        let arrival = if overlaps.is_some() { Input::Stalled } else { Input::Message };
        let (mut effects, mut live) = (Effects::default(), Vec::new());
        let view = Rc::clone(self.replicas.view(state));
        let mail = &self.replicas.mail;
        let is_for_it = |id: &MessageId| mail.letter(*id).to == view.id;
        let inputs = mail.messages(messages).into_iter().filter(is_for_it).map(arrival);
        let inputs: Vec<Input> = inputs.collect();
        let heartbeat = (view.leads && overlaps.is_none()).then_some(Input::Tick);
        for input in inputs.into_iter().chain(heartbeat) {
            self.event = Event { at, input, is_cut: false };
            let step = self.replicas.step(state, input);
            if step.after == state && step.heard.is_empty() {
                self.send(&mut effects.answers, &step.sent);
                if let Input::Message(id) | Input::Stalled(id) = input
                    && self.replicas.mail.letter(id).is_over(&view)
                {
                    continue;
                }
            } else if !effects.changes.iter().any(|(_, other)| *other == step) {
                effects.changes.push((input, step));
            }
            if let Input::Message(id) | Input::Stalled(id) = input {
                live.push(id);
            }
        }
        effects.live = self.replicas.mail.set_of(live.into_iter());
        let effects = Rc::new(effects);
        self.effects.insert((state, messages), Rc::clone(&effects));
        effects
    }

    /// One event has happened.
    fn go(&mut self, before: usize, mut world: World, event: Event, step: &Step) {
        self.event = event;
        let view = Rc::clone(self.replicas.view(step.after));
        if view.term > self.bounds.terms {
            return;
        }
        let newest = self.newest_term(&world.nodes);
        let is_led = world.nodes.is_led;
        world.nodes.states[event.at] =
            if is_led { self.replicas.without_vote(step.after) } else { step.after };
        world.nodes.past = self.past_after(world.nodes.past, step, &view);
        let begins = matches!(event.input, Input::Campaign) && view.term > newest;
        if begins || matches!(event.input, Input::Lead) {
            self.begin_anew(&mut world, event.at);
            world.nodes.is_led = !begins;
        }
        if self.bounds.are_connected {
            self.say_in_order(&mut world.nodes, event, step);
        }
        self.send(&mut world.messages, &step.sent);
        self.keep_timely_messages(&mut world);
        self.answer_at_once(&mut world);
        self.keep_timely_messages(&mut world);
        let alike = self.visited.get(&world.nodes).copied();
        if self.is_covered(&world, alike) {
            return;
        }
        if alike.is_none() {
            let views: Vec<Rc<View>> = self.views(&world.nodes).cloned().collect();
            self.pasts[world.nodes.past as usize].check(&views);
        }
        self.visited.insert(world.nodes, self.reached.len() as u32);
        self.reached.push(Reached { world, before: before as u32, event, alike });
    }

    /// Whether a visit to the same nodes had these messages, and perhaps more.
    fn is_covered(&self, world: &World, mut alike: Option<u32>) -> bool {
        while let Some(place) = alike {
            let known = &self.reached[place as usize];
            let mut pairs = world.messages.iter().zip(&known.world.messages);
            if pairs.all(|(part, whole)| self.replicas.mail.is_within(*part, *whole)) {
                return true;
            }
            alike = known.alike;
        }
        false
    }

    fn past_after(&mut self, before: u32, step: &Step, view: &View) -> u32 {
        if let Some(known) = self.later_pasts.get(&(before, step.after))
            && step.heard.is_empty()
        {
            return *known;
        }
        let mut past = self.pasts[before as usize].clone();
        past.note(view);
        step.heard.iter().for_each(|heard| past.hear(heard));
        if self.bounds.reads == 0 {
            past.acknowledged = 0;
        }
        let id = self.past_id(past);
        if step.heard.is_empty() {
            self.later_pasts.insert((before, step.after), id);
        }
        id
    }

    fn past_id(&mut self, past: Past) -> u32 {
        let next = self.pasts.len() as u32;
        let id = *self.by_past.entry(past.clone()).or_insert(next);
        if id == next {
            self.pasts.push(past);
        }
        id
    }

    fn send(&mut self, messages: &mut Messages, sent: &Messages) {
        for (all, new) in messages.iter_mut().zip(sent) {
            *all = self.replicas.mail.union(*all, *new);
        }
    }

    fn answer_at_once(&mut self, world: &mut World) {
        loop {
            let before = world.messages;
            for at in 0..self.count() {
                let effects = self.effects(at, world.nodes.states[at], world.messages[at]);
                self.send(&mut world.messages, &effects.answers);
            }
            if world.messages == before {
                break;
            }
        }
        for at in 0..self.count() {
            world.messages[at] = self.effects(at, world.nodes.states[at], world.messages[at]).live;
        }
    }

    /// The events up to a broken rule.
    fn path_to(&self, place: usize) -> String {
        let (mut events, mut at) = (vec![self.event], place);
        while at > 0 {
            events.push(self.reached[at].event);
            at = self.reached[at].before as usize;
        }
        events.iter().rev().map(|event| self.tell(event)).collect()
    }

    fn tell(&self, Event { at, input, is_cut }: &Event) -> String {
        let what = match input {
            Input::Message(id) | Input::Stalled(id) => {
                let letter = self.replicas.mail.letter(*id);
                let disk = if *input == Input::Stalled(*id) { " with a stalled disk" } else { "" };
                format!("hears {}{disk}: {:x?}", number(letter.from), letter.content)
            }
            other => format!("{other:x?}"),
        };
        let end = if *is_cut { ", and its power fails before the sync" } else { "" };
        format!("  node {}: {what}{end}\n", at + 1)
    }
}
