//! `CLIENT TRACKING` and `CLIENT TRACKINGINFO`.

use super::{Redirect, Target};
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use raftkv_protocol::redis::resp;
use raftkv_protocol::redis::{Caching, TrackingOptions};
use raftkv_raft::NodeId;

const NO_SUCH_CLIENT: &str = "ERR The client ID you want redirect to does not exist";

fn cannot_switch(mode: &str) -> String {
    format!(
        "ERR You can't switch {mode} before disabling tracking for this client, and then re-enabling it \
         with a different mode."
    )
}

impl RedisHandler {
    /// `None`: ends the tracking.
    pub fn set_tracking(
        &mut self,
        context: &mut Context<'_>,
        wanted: Option<TrackingOptions>,
    ) -> Step {
        let Some(options) = wanted else {
            self.info.end_tracking();
            context.shared.redis.tracking.forget(context.conn);
            return context.say_ok(self);
        };
        self.track(context, &options, None)
    }

    /// `listener_at` is the other member that has the client of `REDIRECT`.
    pub(crate) fn track(
        &mut self,
        context: &mut Context<'_>,
        options: &TrackingOptions,
        listener_at: Option<NodeId>,
    ) -> Step {
        match self.begin_tracking(context, options, listener_at) {
            Ok(()) => context.say_ok(self),
            Err(error) => context.say_error(self, &error),
        }
    }

    fn begin_tracking(
        &mut self,
        context: &mut Context<'_>,
        options: &TrackingOptions,
        listener_at: Option<NodeId>,
    ) -> Result<(), String> {
        let TrackingOptions { caching, prefixes, redirect, skips_own } = options;
        let (info, is_broadcast) = (&self.info, !prefixes.is_empty());
        let find = |id: u64| {
            let mut clients = context.shared.redis_clients().chain([(context.conn, &*self)]);
            let found = clients.find(|(_, client)| client.info.id == id);
            let target = found.map(|(conn, _)| Target::Here(conn)).or(listener_at.map(Target::At));
            target.map(|target| Redirect { id, target }).ok_or(NO_SUCH_CLIENT)
        };
        let redirect = redirect.map(find).transpose()?;
        match (info.caching, caching) {
            (Some(_), _) if info.is_broadcast != is_broadcast => {
                return Err(cannot_switch("BCAST mode on/off"));
            }
            (Some(Caching::OptIn), Caching::OptOut) | (Some(Caching::OptOut), Caching::OptIn) => {
                return Err(cannot_switch("OPTIN/OPTOUT mode"));
            }
            _ => {}
        }
        let tracking = &mut context.shared.redis.tracking;
        // A repeated `BCAST` without `PREFIX` adds nothing.
        if !(info.is_broadcast && *prefixes == [b""]) {
            tracking.prefixes.add(context.conn, prefixes)?;
        }
        tracking.insert(context.conn, redirect, context.node.machine().applied_revision());
        if *skips_own {
            tracking.skipping_own.insert(info.id, context.conn);
        } else {
            tracking.skipping_own.remove(&info.id);
        }
        self.info.skips_own_writes = *skips_own;
        (self.info.caching, self.info.is_broadcast) = (Some(*caching), is_broadcast);
        Ok(())
    }

    pub fn describe_tracking(&mut self, context: &mut Context<'_>) -> Step {
        let (info, tracking) = (&self.info, &context.shared.redis.tracking);
        let is_gone = |it: Redirect| match it.target {
            Target::Here(conn) => conn != context.conn && context.shared.all.get(&conn).is_none(),
            Target::At(_) => false,
            Target::Gone => true,
        };
        let is = |mode| info.caching == Some(mode);
        let flags = [
            (true, if info.caching.is_some() { "on" } else { "off" }),
            (info.is_broadcast, "bcast"),
            (is(Caching::OptIn), "optin"),
            (is(Caching::OptIn) && info.is_tracked(), "caching-yes"),
            (is(Caching::OptOut), "optout"),
            (is(Caching::OptOut) && !info.is_tracked(), "caching-no"),
            (info.skips_own_writes, "noloop"),
            (tracking.redirect(context.conn).is_some_and(is_gone), "broken_redirect"),
        ];
        let flags: Vec<&str> = flags.iter().filter(|(is, _)| *is).map(|(_, flag)| *flag).collect();
        let mut out = Vec::new();
        resp::put_map(&mut out, info.version, 3);
        resp::put_bulk(&mut out, b"flags");
        resp::put_set(&mut out, info.version, flags.len());
        flags.iter().for_each(|flag| resp::put_bulk(&mut out, flag.as_bytes()));
        resp::put_bulk(&mut out, b"redirect");
        resp::put_integer(&mut out, tracking.redirect_id(context.conn));
        resp::put_bulk(&mut out, b"prefixes");
        resp::put_array(&mut out, tracking.prefixes.of(context.conn).count());
        tracking.prefixes.of(context.conn).for_each(|prefix| resp::put_bulk(&mut out, prefix));
        context.said(self, out)
    }
}
