//! Which commands need a survey, and how its findings enter their replies.

use super::Findings;
use crate::admission::Step;
use crate::handlers::context::{Context, Question};
use crate::handlers::redis::RedisHandler;
use raftkv_node::Node;
use raftkv_protocol::binary::message::{Query, SaveOrder};
use raftkv_protocol::redis::resp::put_simple;
use raftkv_protocol::redis::{
    Action, Admin, Call, ClientCommand, Clients, LatencyQuery, Local, ScriptCall, ScriptName,
    ScriptQuery, Setting, SlowLogQuery, TransactionCommand,
};
use std::rc::Rc;

const SCRIPT_HASH_BYTES: usize = 40;
/// One command asks the other members for at most so many scripts.
const SURVEYED_SCRIPTS_MAX: usize = 1024;

/// The surveys of a connection's next command. Only `EXEC` has several, one after the other.
#[derive(Debug, Default)]
pub(crate) struct CommandSurveys {
    /// The next query is the last.
    unasked: Vec<Query>,
    awaited: Option<u64>,
    findings: Vec<Rc<Findings>>,
    findings_bytes: usize,
    /// So many of the findings have been used for replies.
    used: usize,
}

fn query_of_info(sections: &[String]) -> Option<Query> {
    let has_any = |names: &[&str]| sections.iter().any(|it| names.contains(&it.as_str()));
    let with_commands = has_any(&["all", "everything", "commandstats", "latencystats"]);
    let has_fields = has_any(&["default", "clients", "persistence", "stats", "cpu", "errorstats"]);
    (sections.is_empty() || has_fields || with_commands)
        .then_some(Query::Statistics { with_commands })
}

/// Every node takes writes, so a pause concerns all nodes at any port.
fn query_of_pause(context: &Context<'_>, local: &Local) -> Option<Query> {
    let Local::Admin(command) = local else { return None };
    context.shared.redis.oversight.pause.order_for(command).map(Query::Pause)
}

fn hash_of(call: &ScriptCall) -> Option<&String> {
    if let ScriptName::Hash(hash) = &call.script { Some(hash) } else { None }
}

impl RedisHandler {
    /// Whether the client takes several nodes for one server.
    #[inline]
    pub(crate) fn sees_other_nodes(&self, node: &Node) -> bool {
        self.info.port.is_standalone() && node.raft().membership().members.len() > 1
    }

    /// Stalls the connection until the command has the findings that it needs.
    #[cold]
    pub(crate) fn await_surveys(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Step {
        if self.surveys.is_none() {
            let mut unasked = self.queries_of(context, action);
            if unasked.is_empty() {
                return Ok(());
            }
            // The command takes effect at other nodes first, so a pause and the audit cannot wait.
            if context.shared.redis.oversight.is_active() {
                self.oversee(context, call, action)?;
            }
            unasked.reverse();
            self.surveys = Some(Box::new(CommandSurveys { unasked, ..CommandSurveys::default() }));
        }
        self.await_findings(context)
    }

    /// Like `await_surveys`, for a deferred command of a transaction.
    pub(crate) fn await_surveys_of(&mut self, context: &mut Context<'_>, local: &Local) -> Step {
        if self.surveys.is_none() {
            let unasked = self.queries_for(context, vec![local], Vec::new());
            self.surveys = Some(Box::new(CommandSurveys { unasked, ..CommandSurveys::default() }));
        }
        self.await_findings(context)
    }

    fn await_findings(&mut self, context: &mut Context<'_>) -> Step {
        let Some(surveys) = &mut self.surveys else { return Ok(()) };
        if surveys.awaited.is_none() {
            let Some(query) = surveys.unasked.pop() else { return Ok(()) };
            if surveys.findings_bytes > context.request_bytes_max() {
                self.collected.fail();
                return Ok(());
            }
            let id = context.shared.redis.surveys.request(query, context.conn, context.now);
            surveys.awaited = Some(id);
        }
        Err(self.stall())
    }

    pub(super) fn note_findings(&mut self, id: u64, findings: &Rc<Findings>) {
        if let Some(surveys) = self.surveys.as_mut().filter(|it| it.awaited == Some(id)) {
            surveys.awaited = None;
            surveys.findings_bytes += size_of::<Findings>() + findings.kept.bytes();
            surveys.findings.push(Rc::clone(findings));
            self.is_blocked = false;
        }
    }

    fn queries_of(&mut self, context: &mut Context<'_>, action: &Action) -> Vec<Query> {
        let (mut locals, mut hashes) = (Vec::new(), Vec::new());
        match action {
            Action::Local(local) => locals.push(local),
            Action::Script(call) => hashes.extend(hash_of(call)),
            Action::Transaction(TransactionCommand::Exec(_)) if self.may_exec(context) => {
                if !self.collected.has_effects() {
                    locals.extend(self.collected.locals());
                }
                hashes.extend(self.collected.scripts().filter_map(hash_of));
            }
            _ => {}
        }
        self.queries_for(context, locals, hashes)
    }

    fn queries_for<'a>(
        &self,
        context: &Context<'_>,
        locals: Vec<&'a Local>,
        mut hashes: Vec<&'a String>,
    ) -> Vec<Query> {
        let mut queries = Vec::new();
        // The last member of a cluster still shows what the former ones have counted.
        let is_shared = self.info.port.is_standalone() && context.shared.redis.ledger.is_shared();
        if !is_shared && !self.sees_other_nodes(context.node) {
            queries.extend(locals.iter().filter_map(|local| query_of_pause(context, local)));
            return queries;
        }
        for local in locals {
            queries.extend(self.query_of(context, local));
            if let Local::Scripts(ScriptQuery::Exists(asked)) = local {
                hashes.extend(asked);
            }
        }
        let scripts = &context.shared.redis.scripts;
        let unknown =
            hashes.iter().filter(|it| it.len() == SCRIPT_HASH_BYTES && scripts.find(it).is_none());
        let hashes: Vec<_> =
            unknown.take(SURVEYED_SCRIPTS_MAX).map(|it| it.as_bytes().to_vec()).collect();
        if !hashes.is_empty() {
            queries.push(Query::Scripts { hashes });
        }
        queries
    }

    fn query_of(&self, context: &Context<'_>, local: &Local) -> Option<Query> {
        Some(match local {
            Local::Client(ClientCommand::List(filter)) => Query::ListClients(filter.clone()),
            Local::Client(ClientCommand::Kill(filter)) => Query::KillClients(filter.clone()),
            Local::Client(ClientCommand::KillAt(address)) => {
                let address = Some(address.clone());
                Query::KillClients(Box::new(Clients { address, ..Clients::default() }))
            }
            &Local::Unblock { client, is_error } => {
                Query::Unblock { client: client as u64, is_error }
            }
            Local::Tracking(options) => Query::Listen { client: options.redirect? },
            Local::Info { sections } => query_of_info(sections)?,
            // A node that has just started learns of the last save only from the others.
            Local::Admin(Admin::LastSave) => Query::Statistics { with_commands: false },
            Local::Admin(Admin::Latency(LatencyQuery::Histogram(_))) => {
                Query::Statistics { with_commands: true }
            }
            Local::Admin(
                command @ (Admin::Save | Admin::BeginSave(_) | Admin::BeginRewrite(_)),
            ) => {
                context.shared.redis.saves.of_all(self.info.port.is_standalone())?;
                let aof = matches!(command, Admin::BeginRewrite(_));
                let lifts_mark = !matches!(command, Admin::BeginSave(_));
                Query::Save(SaveOrder { number: 0, rdb: !aof, aof, lifts_mark })
            }
            Local::ResetStats => Query::ResetStatistics,
            Local::SlowLog(SlowLogQuery::Get(count)) => Query::SlowEntries { count: *count as u64 },
            Local::SlowLog(SlowLogQuery::Len) => Query::SlowEntries { count: 0 },
            Local::SlowLog(SlowLogQuery::Reset) => Query::ResetSlowLog,
            Local::Configure(settings) => self.query_of_settings(context, settings)?,
            _ => return query_of_pause(context, local),
        })
    }

    fn query_of_settings(&self, context: &Context<'_>, settings: &[Setting]) -> Option<Query> {
        let (mut slower_than, mut entries_max) = (None, None);
        for setting in settings {
            match setting {
                Setting::SlowerThan(micros) => slower_than = Some(*micros),
                Setting::SlowEntriesMax(entries) => entries_max = Some(*entries as u64),
                Setting::Fixed { name, value, .. } if !self.has_setting(context, name, value) => {
                    return None;
                }
                _ => {}
            }
        }
        (slower_than.is_some() || entries_max.is_some())
            .then_some(Query::ConfigureSlowLog { slower_than, entries_max })
    }

    /// Executes a command with the findings of its survey. `None`: its reply needs no findings.
    #[cold]
    pub(crate) fn answer_for_all(
        &mut self,
        context: &mut Context<'_>,
        local: &Local,
    ) -> Option<Step> {
        let query = self.query_of(context, local)?;
        let surveys = self.surveys.as_mut()?;
        // The survey has changed the pause, and with it the query that the command would need now.
        if matches!(query, Query::Pause(_)) {
            return Some(match surveys.findings.first()?.error.clone() {
                Some(error) => context.say_error(self, &error),
                None => context.say_ok(self),
            });
        }
        let found = Rc::clone(surveys.findings.get(surveys.used).filter(|it| it.query == query)?);
        surveys.used += 1;
        Some(match local {
            Local::Client(ClientCommand::List(filter)) => context
                .say_about(self, &Question::Clients { filter, elsewhere: &found.client_lists }),
            Local::Client(ClientCommand::Kill(filter)) => {
                self.kill_matching(context, filter, found.count)
            }
            Local::Client(ClientCommand::KillAt(address)) => {
                self.kill_at(context, address, found.count)
            }
            Local::Unblock { .. } if found.count > 0 => context.say_number(self, 1),
            Local::Tracking(options) => {
                self.track(context, options, found.found_at.last().copied())
            }
            Local::Info { sections } => {
                context.say_about(self, &Question::InfoOfAll { sections, totals: &found.totals })
            }
            Local::Admin(Admin::Latency(LatencyQuery::Histogram(names))) => {
                let stats = context.shared.counts.commands.with_totals(&found.totals);
                context.said(self, stats.histograms(names, self.version()))
            }
            Local::Admin(Admin::Save) => self.save_at_all(context, found.error.clone()),
            Local::Admin(Admin::BeginSave(reply) | Admin::BeginRewrite(reply)) => {
                match &found.error {
                    Some(error) => context.say_error(self, error),
                    None => context.say(self, |out, _| put_simple(out, reply)),
                }
            }
            Local::ResetStats => context.say_ok(self),
            Local::SlowLog(SlowLogQuery::Get(count)) => {
                let log = &context.shared.redis.slow_log;
                context.said(self, log.merged(*count, context.config.number, &found.slow_entries))
            }
            Local::SlowLog(SlowLogQuery::Len) => {
                let log = &context.shared.redis.slow_log;
                let length = found.count.saturating_add(log.length()).min(log.entries_max() as u64);
                context.say_number(self, length as i64)
            }
            _ => return None,
        })
    }
}
