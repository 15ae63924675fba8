//! Commands in transactions and scripts that concern the connection or the node.

use crate::support::processes::{Cluster, QUICK};
use crate::support::resp::Resp;

fn at_leader_and_follower(check: impl Fn(&Cluster, usize)) {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    for node in [leader, (leader + 1) % 3] {
        check(&cluster, node);
    }
}

fn exec(client: &mut Resp, lines: &[&str]) -> String {
    let mut replies = client.pipeline(&[&["MULTI"], lines, &["EXEC"]].concat());
    assert!(replies[1..=lines.len()].iter().all(|it| it == "+QUEUED"), "{replies:?}");
    replies.pop().expect("EXEC has a reply")
}

#[test]
fn a_transaction_with_one_command_on_keys_may_log_in_subscribe_and_change_users() {
    at_leader_and_follower(|cluster, node| {
        let mut client = Resp::connect(cluster, node);
        let lines =
            ["ACL SETUSER app on nopass ~* &* +@all", "AUTH app any", "SET a 1", "ACL WHOAMI"];
        assert_eq!(exec(&mut client, &lines), "[+OK +OK +OK app]");
        assert_eq!(
            exec(&mut client, &["BGSAVE", "WAITAOF 1 0 0"]),
            "[+Background saving scheduled [:1 :1]]"
        );
        let error = exec(&mut client, &["INCR a", "AUTH app any", "INCR a"]);
        assert!(error.starts_with("-ERR AUTH cannot be queued with"), "{error}");
        client.expect(&[("GET a", "1")]);
        client.ask("HELLO 3");
        let reply = exec(&mut client, &["SUBSCRIBE news", "PUBLISH news hello", "PING"]);
        assert_eq!(reply, "[>[subscribe news :1] :1 +PONG]");
        assert_eq!(client.hear(), ">[message news hello]");
        client.ask("UNSUBSCRIBE");
    });
}

#[test]
fn a_transaction_is_one_command_for_subscriptions_and_for_caching() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let [mut subscriber, mut cache, mut writer] = [(); 3].map(|()| Resp::connect(&cluster, 0));
    let replies = subscriber.pipeline(&["MULTI", "SUBSCRIBE a", "EXISTS k", "EXEC"]);
    assert_eq!(replies[3], "[[subscribe a :1] :0]");
    cache.pipeline(&["HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES"]);
    cache.pipeline(&["MULTI", "HELLO 3", "GET k", "EXEC"]);
    writer.expect(&[("SET k 1", "+OK")]);
    assert_eq!(cache.hear(), ">[invalidate [k]]");
}

#[test]
fn a_script_that_asks_about_the_node_takes_effect_once() {
    at_leader_and_follower(|cluster, node| {
        let mut client = Resp::connect(cluster, node);
        let script = "local n = redis.call('incr', KEYS[1]) \
            local info = redis.pcall('info', 'server') \
            return {n, string.match(info, 'server_name:(%a+)'), redis.call('slowlog', 'len') >= 0}";
        client.send(&["EVAL", script, "1", &format!("counter{node}")]);
        assert_eq!(client.hear(), "[:1 raftkv :1]");
        client.send(&["EVAL", "for n = 1, 9 do redis.call('info', 'section' .. n) end", "0"]);
        assert!(client.hear().starts_with("-ERR a script may ask 8 different questions"));
    });
}

#[test]
fn a_monitor_shows_the_commands_of_its_nodes_scripts_once() {
    at_leader_and_follower(|cluster, node| {
        let [mut monitor, mut client] = [(); 2].map(|()| Resp::connect(cluster, node));
        monitor.expect(&[("MONITOR", "+OK")]);
        client.expect(&[("EVAL return(redis.call('set','a','1')) 0", "+OK"), ("ECHO end", "end")]);
        for part in ["\"EVAL\"", "[0 lua] \"set\" \"a\" \"1\"", "\"ECHO\""] {
            let line = monitor.hear();
            assert!(line.contains(part), "{line}");
        }
    });
}
