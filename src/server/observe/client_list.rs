//! `CLIENT LIST` and `CLIENT INFO`: which clients they show, and with which sockets.

use super::View;
use crate::handlers::context::Moment;
use crate::handlers::redis::RedisHandler;
use raftkv_net::ConnId;
use raftkv_protocol::redis::Clients;
use raftkv_raft::{NodeId, number};
use raftkv_util::sorting;

impl View<'_> {
    /// The clients that `clients` selects, among the lines of other members, in the order of their ids.
    pub fn client_list(
        &self,
        clients: &Clients,
        elsewhere: &[(NodeId, String)],
        moment: &Moment<'_>,
    ) -> String {
        let all = self.handlers.redis_clients().chain(moment.asking);
        let mut wanted: Vec<_> =
            all.filter(|(_, client)| client.is_one_of(clients, self.now)).collect();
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
        let mut socket = self.net.usage_of(conn);
        if moment.asking.is_some_and(|(asking, _)| asking == conn) {
            socket.inbox_bytes = moment.unread;
        }
        client.line(conn, &self.handlers.redis, socket, self.now) + "\n"
    }
}
