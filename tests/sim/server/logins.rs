//! Passwords and users change while clients work. Those with a password notice nothing, and those
//! without one get nothing.

use super::Run;
use super::operator::{await_applied, insist};
use super::oracle::Outcome;
use super::plan::{Password, any};
use crate::world::{MS, SECOND};
use std::rc::Rc;

/// The password of the user `default`.
pub const PASSWORD: &str = "the-password-of-the-default-user";

const FORBIDDEN: [&str; 9] = [
    "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru",
    "CONFIG GET maxmemory",
    "ACL SETUSER default off",
    "ACL LIST",
    "CLIENT KILL TYPE pubsub",
    "PUBLISH other 1",
    "SUBSCRIBE news",
    "GET s0",
    "SET s0 #",
];

pub async fn require_password(run: &Run) {
    insist(run, &format!("CONFIG SET requirepass {PASSWORD}")).await;
    await_applied(run).await;
}

/// No node does anything for a client without the password, not even a node that is starting.
pub async fn ask_without_password(run: &Run) {
    match run.plan.password {
        Password::Never => return,
        Password::Midway => {
            run.rest_until_midway().await;
            require_password(run).await;
        }
        Password::ByFlag | Password::ByCommand => {}
    }
    while !run.is_healed() {
        let starting = run.restarting.borrow().first().copied();
        let mut client = run.cluster.connect(starting.unwrap_or_else(|| run.any_node()));
        client.timeout = any(&[50 * MS, 2 * SECOND]);
        let (number, lines) = run.begin(client.id, any(&FORBIDDEN));
        run.history.borrow_mut()[number].outcome = Outcome::NotDone("no password".to_owned());
        if let Ok(reply) = client.try_ask(&lines[0]).await {
            let node = client.node;
            assert!(reply.starts_with('-'), "raft-{node} needs no password for {lines:?}: {reply}");
            run.count("a client without the password is refused");
        }
        run.rest(if run.restarting.borrow().is_empty() { 100 * MS } else { 10 * MS }).await;
    }
}

/// Other users come and go, and the application's password is rotated as the manual says.
pub async fn change_users(run: &Run) {
    let password = |number: u32| format!("the-password-of-generation-{number}");
    for number in (0..).take_while(|_| run.plan.changes_users && !run.is_healed()) {
        insist(run, &format!("ACL SETUSER app on >{} ~* &* +@all", password(number))).await;
        let old = run.login.replace(Some(format!("AUTH app {}", password(number)).into()));
        run.rest(fastrand::u64(..500 * MS)).await;
        insist(run, any(&["ACL SETUSER monitor on nopass +info", "ACL DELUSER monitor"])).await;
        run.rest(fastrand::u64(..500 * MS)).await;
        // The old password stays if a client is still logging in with it.
        if number > 0 && old.is_some_and(|it| Rc::strong_count(&it) == 1) {
            let removal = format!("ACL SETUSER app <{}", password(number - 1));
            if run.connect().await.attempt(&removal).await.is_some() {
                run.count("a password is rotated");
            }
        }
    }
}
