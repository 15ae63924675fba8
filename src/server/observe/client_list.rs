//! `CLIENT LIST` and `CLIENT INFO`: the fields of Redis's line that have a meaning here.

use super::View;
use crate::logging::clean;
use crate::net::{ConnId, Entrance};
use crate::protocol::redis::Clients;
use crate::protocol::redis::resp::Version;
use crate::raft::{NodeId, number};
use crate::server::admission::memory::CONNECTION_BYTES;
use crate::server::handlers::context::Moment;
use crate::server::handlers::redis::RedisHandler;
use crate::util::sorting;

impl View<'_> {
    /// The clients that `clients` selects, among the lines of other members, in the order of their ids.
    pub fn client_list(
        &self,
        clients: &Clients,
        elsewhere: &[(NodeId, String)],
        moment: &Moment<'_>,
    ) -> String {
        let local = self.handlers.local_address();
        let all = self.handlers.redis_clients().chain(moment.asking);
        let mut wanted: Vec<_> =
            all.filter(|(_, client)| client.is_one_of(clients, local, self.now)).collect();
        sorting::sort_by_key(&mut wanted, |(_, client)| client.info.id);
        let (before, after) =
            elsewhere.split_at(elsewhere.partition_point(|it| number(it.0) < self.config.number));
        let mut lines: String = before.iter().map(|it| &*it.1).collect();
        lines.extend(wanted.iter().map(|(conn, client)| self.client_line(*conn, client, moment)));
        lines.extend(after.iter().map(|it| &*it.1));
        lines
    }

    /// The client that asks.
    pub fn asking_client(&self, moment: &Moment<'_>) -> String {
        let asking = moment.asking;
        asking.map_or(String::new(), |(conn, client)| self.client_line(conn, client, moment))
    }

    fn client_line(&self, conn: ConnId, client: &RedisHandler, moment: &Moment<'_>) -> String {
        let (info, subscriptions) = (&client.info, &client.subscriptions);
        let queued = client.collected.queued();
        let marks = [
            (info.caching.is_some(), 't'),
            (info.is_broadcast, 'B'),
            (client.is_monitor, 'O'),
            (info.read_only, 'r'),
            (!subscriptions.is_empty(), 'P'),
            (queued.is_some(), 'x'),
            (self.handlers.redis.blocking.is_blocked(client), 'b'),
            (self.net.entrance_of(conn) == Entrance::Unix, 'U'),
            (info.no_evict, 'e'),
            (info.no_touch, 'T'),
        ];
        let mut flags: String = marks.iter().filter(|(is, _)| *is).map(|(_, mark)| mark).collect();
        if flags.is_empty() {
            flags.push('N');
        }
        let is_asking = moment.asking.is_some_and(|(asking, _)| asking == conn);
        let unserved = match is_asking {
            true => moment.unread,
            false => self.net.inbox(conn).map_or(0, <[u8]>::len),
        };
        let unread = self.net.outbox_len(conn) + client.held_bytes();
        format!(
            "id={} addr={} laddr={} name={} age={} idle={} flags={flags} db={} sub={} psub={} \
             ssub={} multi={} watch={} qbuf={unserved} multi-mem={} omem={unread} tot-mem={} cmd={} \
             user={} redir={} resp={} lib-name={} lib-ver={}\n",
            info.id,
            info.remote,
            info.port.address(self.handlers.local_address()),
            info.name,
            (self.now - info.since).as_secs(),
            self.now.saturating_duration_since(info.last_command_at).as_secs(),
            info.db,
            subscriptions.channels,
            subscriptions.patterns,
            subscriptions.shard_channels,
            queued.map_or(-1, |queued| queued as i64),
            client.collected.watches(),
            client.collected.kept_bytes(),
            CONNECTION_BYTES + unserved + unread + client.kept_bytes(),
            clean(&info.command.to_string()),
            clean(info.login.name()),
            self.handlers.redis.tracking().redirect_id(conn),
            if info.version == Version::Resp3 { 3 } else { 2 },
            info.library_name,
            info.library_version,
        )
    }
}
