//! What a change of users means for connections that are open. A request is checked when it comes. But a
//! client that gets messages without asking would go on getting them. So its connection is closed if it
//! could not begin that again. Redis does the same, and also closes the connections of deleted users.

use crate::handlers::{Handler, Handlers};
use raftkv_kv::User;
use raftkv_node::{Node, Service};
use raftkv_protocol::acl;
use raftkv_protocol::redis::Call;

const NO_LONGER: &str = "its user may no longer do what it does";

impl Handlers {
    /// Once a turn: closes connections that have lost their user, or what they listen to.
    /// Returns whether the users have changed.
    pub fn apply_users(&mut self, node: &Node) -> bool {
        let users = node.users();
        let had_caught_up =
            std::mem::replace(&mut self.access.has_caught_up, node.service() != Service::Starting);
        if users.version() == std::mem::replace(&mut self.access.users_version, users.version()) {
            return false;
        }
        for conn in self.all.keys() {
            match self.all.get_mut(&conn) {
                Some(Handler::Redis(client)) => client.info.login.confirm_password(users),
                Some(Handler::Binary(client)) => client.login.confirm_password(users),
                _ => {}
            }
        }
        let lost = self.all.iter().filter_map(|(conn, handler)| {
            let (login, is_listening) = match handler {
                Handler::Redis(client) => (
                    &client.info.login,
                    handler.has_listener() || self.redis.rdb_transfers.has(conn),
                ),
                Handler::Binary(client) => (&client.login, client.stream.is_some()),
                Handler::Etcd(client) if !client.may_go_on(conn, self.etcd.watches(), users) => {
                    return Some((conn, NO_LONGER));
                }
                _ => return None,
            };
            if login.is_operator {
                return None;
            }
            let may_stay = match login.user(users) {
                // After its start, a node accepts the passwords of its snapshot, which may be replaced.
                Some(user) if !had_caught_up && login.has_lost_password(user) => false,
                Some(user) => !is_listening || self.may_listen(conn, handler, user),
                // It may log in, if its user was not deleted.
                None => !is_listening && users.get(login.name()).is_some(),
            };
            (!may_stay).then_some((conn, NO_LONGER))
        });
        let lost: Vec<_> = lost.collect();
        lost.into_iter().for_each(|(conn, why)| self.all.close(conn, why));
        true
    }

    fn may_listen(&self, conn: raftkv_net::ConnId, handler: &Handler, user: &User) -> bool {
        let prefix = handler.stream_prefix();
        let may = |check: &dyn Fn(&User) -> bool| user.rule_sets().any(check);
        let is_monitor = matches!(handler, Handler::Redis(client) if client.is_monitor);
        let may_call = |name: &[u8]| {
            may(&|user| {
                Call::new(&[name]).is_ok_and(|call| acl::admit_call(user, &call, 0).is_ok())
            })
        };
        (!is_monitor || may_call(b"monitor"))
            && (!self.redis.rdb_transfers.has(conn) || may_call(b"sync"))
            && prefix.is_none_or(|prefix| may(&|user| acl::check_changes(user, prefix).is_ok()))
            && self
                .redis
                .tracking()
                .prefixes
                .of(conn)
                .all(|it| may(&|user| user.may_read_prefix(it)))
            && self.redis.pubsub().names(conn).all(|(name, is_pattern)| match is_pattern {
                true => may(&|user| user.may_use_channel_pattern(name)),
                false => may(&|user| user.may_use_channel(name)),
            })
    }
}
