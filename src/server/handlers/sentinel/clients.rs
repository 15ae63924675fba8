//! `CLIENT` at the sentinel port. As if the sentinel were a process of its own, it lists and closes only
//! the clients of that port.

use super::SentinelClient;
use super::commands::{SentinelReply, not_at_sentinel};
use crate::kv::DEFAULT_USER;
use crate::logging::clean;
use crate::protocol::redis::resp::{self, Version};
use crate::protocol::redis::{CLIENT_HELP, Call, ClientCommand, Clients, Replies};
use crate::server::handlers::context::Context;
use crate::util::sorting;

impl SentinelClient {
    pub(super) fn client_command(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        command: ClientCommand,
        reply: &mut SentinelReply,
    ) -> Result<(), String> {
        let (version, out) = (self.info.version, &mut reply.bytes);
        match command {
            ClientCommand::Id => resp::put_integer(out, self.info.id as i64),
            ClientCommand::GetName if self.info.name.is_empty() => resp::put_null(out, version),
            ClientCommand::GetName => resp::put_bulk(out, self.info.name.as_bytes()),
            ClientCommand::Help => resp::put_lines(out, CLIENT_HELP),
            ClientCommand::Info => resp::put_text(out, version, &self.line(context)),
            ClientCommand::List(clients) => {
                resp::put_text(out, version, &self.list(context, &clients));
            }
            ClientCommand::Kill(clients) => {
                reply.is_last = !clients.not_me && self.is_one_of(&clients, context);
                let count = kill_others(context, &clients) + usize::from(reply.is_last);
                resp::put_integer(out, count as i64);
            }
            ClientCommand::KillAt(address) => {
                let clients = Clients { address: Some(address), ..Clients::default() };
                reply.is_last = self.is_one_of(&clients, context);
                if kill_others(context, &clients) == 0 && !reply.is_last {
                    return Err("ERR No such client".to_owned());
                }
            }
            ClientCommand::SetName(name) => self.info.name = name,
            ClientCommand::SetLibraryName(name) => self.info.library_name = name,
            ClientCommand::SetLibraryVersion(version) => self.info.library_version = version,
            ClientCommand::Replies(replies) => {
                self.info.replies = replies;
                // Only ON is answered.
                context.is_silent = replies != Replies::On;
            }
            // Libraries send these on every connection. Without keys, they have no effect.
            ClientCommand::NoEvict(_) | ClientCommand::NoTouch(_) | ClientCommand::Tracking(_) => {}
            ClientCommand::Cache(_)
            | ClientCommand::TrackingInfo
            | ClientCommand::GetRedirection => return Err(not_at_sentinel(call)),
        }
        if out.is_empty() {
            resp::put_simple(out, "OK");
        }
        Ok(())
    }

    fn is_one_of(&self, clients: &Clients, context: &Context<'_>) -> bool {
        self.info.is_one_of(
            clients,
            self.is_subscribed(),
            context.shared.local_address,
            context.now,
        )
    }

    /// The clients that `clients` selects, oldest first.
    fn list(&self, context: &Context<'_>, clients: &Clients) -> String {
        let all = context.shared.sentinel_clients().map(|(_, client)| client).chain([self]);
        let mut wanted: Vec<_> = all.filter(|client| client.is_one_of(clients, context)).collect();
        sorting::sort_by_key(&mut wanted, |client| client.info.id);
        wanted.iter().map(|client| client.line(context)).collect()
    }

    /// The fields of Redis's line that have a meaning here.
    fn line(&self, context: &Context<'_>) -> String {
        let info = &self.info;
        format!(
            "id={} addr={} laddr={} name={} age={} idle={} flags={} db=0 sub={} psub={} ssub=0 \
             multi=-1 cmd={} user={DEFAULT_USER} redir=-1 resp={} lib-name={} lib-ver={}\n",
            info.id,
            info.remote,
            info.port.address(context.shared.local_address),
            info.name,
            context.now.saturating_duration_since(info.since).as_secs(),
            context.now.saturating_duration_since(info.last_command_at).as_secs(),
            if self.is_subscribed() { 'P' } else { 'N' },
            self.subscriptions.channels.len(),
            self.subscriptions.patterns.len(),
            clean(&info.command.to_string()),
            if info.version == Version::Resp3 { 3 } else { 2 },
            info.library_name,
            info.library_version,
        )
    }
}

/// Returns how many connections it closes.
fn kill_others(context: &mut Context<'_>, clients: &Clients) -> usize {
    let others = context.shared.sentinel_clients().filter(|(_, it)| it.is_one_of(clients, context));
    let others: Vec<_> = others.map(|(conn, _)| conn).collect();
    for conn in &others {
        context.shared.all.close(*conn, "a client has said CLIENT KILL");
    }
    others.len()
}
