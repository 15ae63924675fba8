//! Rules of Redis's ACL beyond one set for each user. The replies are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

const NO_KEY: &str = "-NOPERM No permissions to access a key";

#[test]
fn one_selector_must_allow_the_whole_command_also_after_a_restart() {
    let mut cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[
        ("ACL SETUSER app on >pw ~a* +get +mget (+set +mget ~b*) (+publish &news)", "+OK"),
        ("SAVE", "+OK"),
    ]);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    let (mut admin, mut app) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    app.expect(&[
        ("AUTH app pw", "+OK"),
        ("SET b 1", "+OK"),
        ("MGET b", "[1]"),
        ("PUBLISH news x", ":0"),
        ("SET a 1", NO_KEY),
        ("GET b", NO_KEY),
        ("MGET a b", NO_KEY),
    ]);
    let listed = "+mget (~b* resetchannels -@all +set +mget) (resetchannels &news -@all +publish)";
    assert!(admin.ask("ACL LIST").contains(listed));
    assert!(
        admin.ask("ACL GETUSER app").contains("selectors [[commands -@all +set +mget keys ~b* ")
    );
    admin.expect(&[("ACL SETUSER app clearselectors", "+OK")]);
    app.expect(&[("SET b 2", "-NOPERM User app has no permissions to run the 'set' command")]);
}

#[test]
fn a_rule_may_name_a_first_argument_and_unknown_subcommands_are_no_denials() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("ACL SETUSER app on nopass skip-sanitize-payload +@all -select +select|1", "+OK"),
        ("AUTH app any", "+OK"),
        ("CLIENT NEWER on", "-ERR unknown subcommand 'NEWER'. Try CLIENT HELP."),
        ("CLIENT CAPA redirect", "+OK"),
        ("ACL LOG", "[]"),
        ("SELECT 1", "+OK"),
        ("SELECT 10", "-NOPERM User app has no permissions to run the 'select' command"),
    ]);
}
