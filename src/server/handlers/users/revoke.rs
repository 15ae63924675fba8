//! What a change of users means for connections that are open. A request is checked when it comes. But a
//! client that gets messages without asking would go on getting them. So its connection is closed if it
//! could not begin that again. Redis does the same, and also closes the connections of deleted users.

use crate::kv::{User, Users};
use crate::protocol::acl;
use crate::server::handlers::{Conversation, Conversations};

const NO_LONGER: &str = "its user may no longer do what it does";

impl Conversations {
    /// Once a turn: closes connections that have lost their user, or what they listen to.
    pub fn apply_users(&mut self, users: &Users) {
        if users.version() == std::mem::replace(&mut self.users_version, users.version()) {
            return;
        }
        let lost = self.all.iter().filter_map(|(conn, conversation)| {
            let (login, is_listening) = match conversation {
                Conversation::Text(client) => (
                    &client.info.login,
                    client.stream.is_some() || !client.subscriptions.is_empty(),
                ),
                Conversation::Binary(client) => (&client.login, client.stream.is_some()),
                Conversation::Etcd(client) if !client.may_go_on(conn, &self.watches, users) => {
                    return Some((conn, NO_LONGER));
                }
                _ => return None,
            };
            if login.is_operator {
                return None;
            }
            let may_stay = match login.user(users) {
                Some(user) => !is_listening || self.may_listen(conn, conversation, user),
                // It may log in, if its user was not deleted.
                None => !is_listening && users.get(login.name()).is_some(),
            };
            (!may_stay).then_some((conn, NO_LONGER))
        });
        let lost: Vec<_> = lost.collect();
        self.unwanted.extend(lost);
    }

    fn may_listen(
        &self,
        conn: crate::net::ConnId,
        conversation: &Conversation,
        user: &User,
    ) -> bool {
        let prefix = conversation.stream_prefix();
        let may = |check: &dyn Fn(&User) -> bool| user.rule_sets().any(check);
        prefix.is_none_or(|prefix| may(&|user| acl::check_changes(user, prefix).is_ok()))
            && self.pubsub.names(conn).all(|(name, is_pattern)| match is_pattern {
                true => may(&|user| user.may_use_channel_pattern(name)),
                false => may(&|user| user.may_use_channel(name)),
            })
    }
}
