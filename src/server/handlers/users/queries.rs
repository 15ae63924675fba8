//! `ACL`, as far as this node answers it from its own state.

use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use raftkv_host as host;
use raftkv_kv::hex;
use raftkv_kv::redis::Db;
use raftkv_protocol::acl::{self, ACL_HELP, AclQuery, LeaseUse};
use raftkv_protocol::redis::resp;
use raftkv_protocol::redis::{self, Action, Call, Scope};

impl RedisHandler {
    pub fn answer_acl(&mut self, context: &mut Context<'_>, query: AclQuery) -> Step {
        let users = context.node.users();
        let (mut reply, version) = (Vec::new(), self.version());
        let out = &mut reply;
        match query {
            AclQuery::Cat(names) => {
                resp::put_array(out, names.len());
                names.iter().for_each(|name| resp::put_bulk(out, name.as_bytes()));
            }
            AclQuery::DryRun { user, args } => {
                match try_command(context, &user, &args, self.info.db) {
                    Ok(None) => resp::put_simple(out, "OK"),
                    Ok(Some(denied)) => resp::put_bulk(out, denied.as_bytes()),
                    Err(error) => resp::put_error(out, &error),
                }
            }
            AclQuery::GenPass { digits } => resp::put_bulk(out, new_password(digits).as_bytes()),
            AclQuery::GetUser(name) => match users.get(&name) {
                Some(user) => acl::put_user(out, version, user),
                None => resp::put_null(out, version),
            },
            AclQuery::Help => resp::put_lines(out, ACL_HELP),
            AclQuery::List => acl::put_rules(out, users),
            AclQuery::Log(entries_max) => {
                context.shared.access.denials.put(out, version, entries_max, context.now);
            }
            AclQuery::ResetLog => {
                context.shared.access.denials.clear();
                resp::put_simple(out, "OK");
            }
            AclQuery::Users => acl::put_users(out, users),
            AclQuery::WhoAmI => resp::put_bulk(out, self.info.login.name().as_bytes()),
        }
        context.say(self, |out, _| *out = reply)
    }
}

/// `ACL DRYRUN`: why the user may not run the command, if so.
fn try_command(
    context: &Context<'_>,
    name: &str,
    args: &[Vec<u8>],
    db: Db,
) -> Result<Option<String>, String> {
    let user = context.node.users().get(name);
    let user = user.ok_or_else(|| format!("ERR User '{name}' not found"))?;
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    if redis::find(args[0]).is_none() {
        return Err(format!("ERR Command '{}' not found", String::from_utf8_lossy(args[0])));
    }
    let call = Call::new(&args)?;
    let checked = acl::check_sets(user, |user| acl::admit_call(user, &call, db));
    let checked = checked.and_then(|()| {
        let action =
            call.action_in(Scope { db, ..Scope::default() }, &context.node.cluster_limits().limits);
        let Action::Store { request, .. } = action else { return Ok(()) };
        let store = context.node.machine().store();
        LeaseUse::of(&request, store).map_or(Ok(()), |used| used.check(user, store, &mut 0))
    });
    Ok(checked.err().map(|denial| denial.in_words(name)))
}

fn new_password(digits: usize) -> String {
    let mut random = vec![0; digits.div_ceil(2)];
    host::fill_secret(&mut random);
    let mut password = hex(&random);
    password.truncate(digits);
    password
}
