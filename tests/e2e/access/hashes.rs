//! Only those see the hashes of passwords, or change users, who are allowed to.

use super::*;
use raftkv::client::{Client, ClientConfig};
use raftkv_kv::{Answer, Command, Request, UsersChange};
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::put_frame;
use raftkv_protocol::binary::hello::Speaker;

#[test]
fn a_user_who_may_not_list_users_gets_a_snapshot_only_by_the_rule_for_backups() {
    let users =
        [("reader", "~* +@read +@keyspace"), ("app", "~* +@all -acl"), ("timer", "~* +backup")];
    let (cluster, leader) = start_with_users(&users);
    let follower = (leader + 1) % 3;
    for (name, _) in users {
        let user = Some((name.to_owned(), PASSWORD.to_owned()));
        let config = ClientConfig { user, ..ClientConfig::new([cluster.address(leader)]) };
        let backup = Client::new(config).begin_backup();
        let token = token(&cluster, follower, name);
        let snapshot = call(&cluster, follower, &token, "maintenance/snapshot", "{}");
        if name == "timer" {
            assert!(backup.is_ok() && snapshot.contains("blob"), "{snapshot}");
        } else {
            assert!(backup.is_err_and(|error| error.to_string().contains("NOPERM")), "{name}");
            assert!(snapshot.contains("permission denied"), "{snapshot}");
        }
    }
    let listed = log_in(&cluster, follower, "app").ask("EVAL return(redis.call('acl','list')) 0");
    assert!(listed.starts_with('-'), "{listed}");
}

#[test]
fn no_form_of_a_write_changes_users_without_the_permission() {
    let cluster = Cluster::start(1, &STEADY);
    let mut redis = Resp::connect(&cluster, cluster.await_leader());
    redis.expect(&[("ACL SETUSER default -acl|setuser", "+OK")]);
    let change = Command::Users(UsersChange::Set { name: "new", rules: b"on" }).to_bytes();
    let in_envelope = [&[29][..], &[0; 20], &change].concat();
    let (mut client, _) = Forger::connect(&cluster, 0, Speaker::Client { name: "test".into() });
    for command in [change, in_envelope] {
        let body = RequestBody::Ask(Request::Write { command: command.into() });
        let mut bytes = Vec::new();
        put_frame(&mut bytes, |out| RequestFrame { id: 1, body }.encode(out));
        client.send_bytes(&bytes);
        let reply = ReplyFrame::decode(&client.next_payload().unwrap()).unwrap().body;
        assert!(matches!(reply, ReplyBody::Answer(Answer::Failed(_))), "{reply:?}");
    }
    redis.expect(&[("ACL USERS", "[default]")]);
}
