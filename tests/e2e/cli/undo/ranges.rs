//! What a range reverts of the application that has run meanwhile, and what it leaves.

use super::{exits, last_index, listed_undo, mistake, send, single_node};

#[test]
fn what_the_range_has_created_is_named_and_comes_back_on_request() {
    let (cluster, mut client) = single_node(&[]);
    let lines = ["HSET order:1 paid 1", "SET order:2 good", "DEL order:1", "SET order:2 bad"];
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &lines));
    let said = exits(1, &cluster, &undo);
    assert!(said.contains("created in the range") && said.contains("order:1, order:2"), "{said}");
    exits(0, &cluster, &format!("{undo} --with-new"));
    client.expect(&[("HGET order:1 paid", "1"), ("GET order:2", "good")]);
}

#[test]
fn ids_of_new_jobs_do_not_return_without_their_data_in_silence() {
    let (cluster, mut client) = single_node(&[]);
    let enqueue = |n| [format!("HSET job:{n} data 1"), format!("RPUSH queue {n}")];
    send(&mut client, enqueue(1));
    let [data, id] = enqueue(2);
    let lines = ["DEL job:1", "MULTI", &data, &id, "EXEC", "DEL job:2", "DEL queue"];
    let undo = format!("undo {} --only-removals --yes", mistake(&cluster, &mut client, &lines));
    assert!(exits(1, &cluster, &format!("{undo} --dry-run")).contains("new: db 0, job:2\n"));
    exits(0, &cluster, &format!("{undo} --with-new"));
    client.expect(&[("LRANGE queue 0 -1", "[1 2]"), ("EXISTS job:1 job:2", ":2")]);
}

#[test]
fn the_listed_undo_of_a_series_keeps_the_updates_beside_it() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, (0..200).map(|n| format!("HSET user:{n} balance 1")));
    let update = |n| format!("HSET user:{} balance 2", 150 + n % 50);
    send(&mut client, (0..120).flat_map(|n| [format!("DEL user:{n}"), update(n)]));
    exits(0, &cluster, &(listed_undo(&cluster, "series") + " --yes"));
    client.expect(&[("DBSIZE", ":200"), ("HGET user:150 balance", "2")]);
}

#[test]
fn a_range_without_an_end_is_not_repeated_over_later_writes() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["SET a old", "DEL a"]);
    let undo = format!("undo --from {} --yes", last_index(&cluster));
    exits(0, &cluster, &undo);
    client.expect(&[("SET a new GET", "old")]);
    exits(3, &cluster, &undo);
    client.expect(&[("GET a", "new")]);
}

#[test]
fn jobs_that_workers_have_taken_from_sorted_sets_stay_away() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["ZADD delayed 5 a 6 b 7 c", "RPUSH jobs d"]);
    send(&mut client, ["MULTI", "LPOP jobs", "ZADD reserved 9 d", "EXEC"]);
    let migrate = ["MULTI", "ZREMRANGEBYRANK delayed 0 0", "RPUSH jobs a", "EXEC"];
    let lines = [&migrate[..], &["ZREM reserved d", "ZADD delayed 0 c"]].concat();
    let range = mistake(&cluster, &mut client, &lines);
    client.expect(&[("ZPOPMIN delayed", "[c 0]")]);
    exits(1, &cluster, &format!("undo {range} --yes"));
    client.expect(&[("ZRANGE delayed 0 -1", "[b]"), ("EXISTS reserved", ":0")]);
}
