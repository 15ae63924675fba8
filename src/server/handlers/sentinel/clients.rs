//! `CLIENT` at the sentinel port. As if the sentinel were a process of its own, it lists and closes only
//! the clients of that port.

use super::SentinelClient;
use super::commands::{SentinelReply, not_at_sentinel};
use crate::handlers::context::Context;
use crate::handlers::redis::client_line::ClientActivity;
use raftkv_kv::DEFAULT_USER;
use raftkv_net::ConnId;
use raftkv_protocol::redis::resp;
use raftkv_protocol::redis::{CLIENT_HELP, Call, ClientCommand, Clients, Replies};
use raftkv_util::sorting;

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
            ClientCommand::Info => {
                resp::put_text(out, version, &(self.line(context.conn, context) + "\n"))
            }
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
        self.info.is_one_of(clients, self.is_subscribed(), context.now)
    }

    /// The clients that `clients` selects, oldest first.
    fn list(&self, context: &Context<'_>, clients: &Clients) -> String {
        let all = context.shared.sentinel_clients().chain([(context.conn, self)]);
        let mut wanted: Vec<_> =
            all.filter(|(_, client)| client.is_one_of(clients, context)).collect();
        sorting::sort_by_key(&mut wanted, |(_, client)| client.info.id);
        wanted.iter().map(|(conn, client)| client.line(*conn, context) + "\n").collect()
    }

    pub(super) fn line(&self, conn: ConnId, context: &Context<'_>) -> String {
        let activity = ClientActivity {
            channels: self.subscriptions.channels.len(),
            patterns: self.subscriptions.patterns.len(),
            kept_bytes: self.kept_bytes(),
            socket: context.about.socket_of(conn),
            ..ClientActivity::default()
        };
        self.info.line(DEFAULT_USER, &activity, context.now)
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
