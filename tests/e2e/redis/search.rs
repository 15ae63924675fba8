//! Search indexes in real clusters. `src/search/` tests the queries.

use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;

const BOOKS: &str = "FT.CREATE books PREFIX 1 book: SCHEMA genre TAG year NUMERIC SORTABLE";
const CARTS: &str = "FT.CREATE carts ON JSON PREFIX 1 cart: SCHEMA $.user AS user TAG";
const ALL_BOOKS: &str = "FT.SEARCH books * NOCONTENT SORTBY year";
const COUNT_BOOKS: &str = "FT.SEARCH books * LIMIT 0 0";

fn with_books(nodes: usize, flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(nodes, &[&STEADY, flags].concat());
    let leader = cluster.await_voters(&Vec::from_iter(0..nodes));
    let mut client = Resp::connect(&cluster, (leader + 1) % nodes);
    client.expect(&[
        ("HSET book:1 genre travel year 1999", ":2"),
        (BOOKS, "+OK"),
        ("HSET book:2 genre fiction year 2011", ":2"),
    ]);
    (cluster, client)
}

fn add_books(client: &mut Resp, numbers: std::ops::Range<usize>) {
    for part in Vec::from_iter(numbers).chunks(500) {
        let lines: Vec<_> =
            part.iter().map(|n| format!("HSET book:{n} genre g{n} year {n}")).collect();
        let replies = client.pipeline(&Vec::from_iter(lines.iter().map(String::as_str)));
        assert!(replies.iter().all(|reply| reply == ":2"), "{replies:?}");
    }
}

fn expect_everywhere(cluster: &Cluster, said: &[(&str, &str)]) {
    for node in cluster.running() {
        Resp::connect(cluster, node).expect(said);
    }
}

#[track_caller]
fn assert_begins(said: &str, start: &str) {
    assert!(said.starts_with(start), "{said}");
}

/// Promise: a search at any node sees every acknowledged write, also after a failover and a restart.
#[test]
fn a_search_sees_every_write_at_any_node_after_a_failover_and_a_restart() {
    let (mut cluster, mut client) = with_books(3, &["--snapshot-log-bytes", "64KiB"]);
    client.expect(&[(CARTS, "+OK"), (r#"JSON.SET cart:1 $ {"user":"ann"}"#, "+OK")]);
    let cart = ("FT.SEARCH carts @user:{ann}", r#"[:1 cart:1 [$ {"user":"ann"}]]"#);
    expect_everywhere(&cluster, &[(ALL_BOOKS, "[:2 book:1 book:2]"), cart]);
    let leader = cluster.await_leader();
    cluster.kill(leader);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("DEL book:1", ":1")]);
    add_books(&mut client, 3000..6000);
    let expected = [(COUNT_BOOKS, "[:3001]"), ("FT.SEARCH books @genre:{travel}", "[:0]"), cart];
    expect_everywhere(&cluster, &expected);
    cluster.start_node(leader);
    cluster.await_leader();
    expect_everywhere(&cluster, &expected);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_leader();
    expect_everywhere(&cluster, &expected);
}

#[test]
fn an_index_follows_every_way_in_which_a_key_changes() {
    let (_cluster, mut client) = with_books(1, &[]);
    for (lines, found) in [
        (&["RENAME book:1 book:3"][..], "[:2 book:3 book:2]"),
        (&["RENAME book:3 other"], "[:1 book:2]"),
        (&["COPY other book:1"], "[:2 book:1 book:2]"),
        (&["EVAL redis.call('hset',KEYS[1],'year',2020) 1 book:1"], "[:2 book:2 book:1]"),
        (&["SET book:1 text"], "[:1 book:2]"),
        (&["MOVE book:2 1"], "[:0]"),
        (&["SWAPDB 0 1"], "[:1 book:2]"),
        (&["SELECT 1", "FLUSHDB", "SELECT 0"], "[:1 book:2]"),
    ] {
        assert!(client.pipeline(lines).iter().all(|reply| !reply.starts_with('-')), "{lines:?}");
        assert_eq!(client.ask(ALL_BOOKS), found, "{lines:?}");
    }
    // So many keys exchange their tables.
    add_books(&mut client, 3000..5000);
    client.expect(&[("SWAPDB 0 1", "+OK"), (COUNT_BOOKS, "[:0]"), ("HSET book:7 year 7", ":1")]);
    client.expect(&[(COUNT_BOOKS, "[:1]"), ("SWAPDB 0 1", "+OK"), (COUNT_BOOKS, "[:2001]")]);
    client.expect(&[("PEXPIRE book:2 1", ":1"), ("HPEXPIRE book:3000 1 FIELDS 1 genre", "[:1]")]);
    await_condition("the expiry", || client.ask("HEXISTS book:3000 genre") == ":0");
    client.expect(&[("FT.SEARCH books @genre:{fiction|g3000}", "[:0]"), (COUNT_BOOKS, "[:2000]")]);
    client.expect(&[("FLUSHDB", "+OK"), ("FT._LIST", "[]"), (ALL_BOOKS, "-No such index books")]);
    await_condition("the memory", || client.ask("INFO").contains("search_used_memory_indexes:0\r"));
}

/// Promise: a search sees the keys and the indexes that an undo has brought back.
#[test]
fn an_undo_brings_back_the_indexes_of_a_flush_and_of_a_drop() {
    let (cluster, mut client) = with_books(3, &[]);
    let last_index = || cluster.client().digest().expect("a digest").index.to_string();
    client.expect(&[(CARTS, "+OK"), ("FLUSHALL", "+OK")]);
    let flush = last_index();
    client.expect(&[("HSET book:3 year 2024", ":1"), ("FT.CREATE carts SCHEMA own TAG", "+OK")]);
    let said = cltraft_exits(&cluster, &["undo", &flush, "--yes"], 1);
    assert!(said.contains("conflict: the search index \"carts\""), "{said}");
    expect_everywhere(&cluster, &[(ALL_BOOKS, "[:3 book:1 book:2 book:3]")]);
    assert!(client.ask("FT.INFO carts").contains("own"));
    client.expect(&[("FT.DROPINDEX books", "+OK")]);
    let drop = last_index();
    assert!(cltraft_exits(&cluster, &["undo"], 0).contains("FT.DROPINDEX"));
    cltraft_exits(&cluster, &["undo", &drop, "--yes"], 0);
    expect_everywhere(&cluster, &[(COUNT_BOOKS, "[:3]")]);
}

#[test]
fn a_backup_has_the_indexes() {
    let (cluster, mut client) = with_books(1, &[]);
    let file = cluster.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    cltraft_exits(&cluster, &["backup", file], 0);
    client.expect(&[("FLUSHALL", "+OK"), ("FT._LIST", "[]")]);
    cltraft_exits(&cluster, &["restore", file], 0);
    client.expect(&[(ALL_BOOKS, "[:2 book:1 book:2]")]);
}

#[test]
fn a_drop_with_dd_deletes_only_the_keys_of_the_index() {
    let (_cluster, mut client) = with_books(3, &[]);
    add_books(&mut client, 3000..4500);
    client.expect(&[
        ("HSET book:unfit year never", ":1"),
        ("SET book:text 1", "+OK"),
        ("HSET other year 1", ":1"),
        (BOOKS, "-Index already exists"),
        ("FT._LIST", "[+books]"),
        ("FT.DROPINDEX books DD", "+OK"),
        ("DBSIZE", ":3"),
        ("FT.DROPINDEX books", "-books: no such index"),
        ("FT.INFO books", "-books: no such index"),
    ]);
    client.expect(&[
        ("HSET book:1 year 1", ":1"),
        (BOOKS, "+OK"),
        ("FT.DROP books KEEPDOCS", "+OK"),
    ]);
    client.expect(&[("DBSIZE", ":4"), (BOOKS, "+OK"), ("FT.DROP books", "+OK"), ("DBSIZE", ":3")]);
}

#[test]
fn one_undo_brings_back_an_index_and_all_keys_that_its_drop_has_deleted() {
    let (cluster, mut client) = with_books(1, &[]);
    add_books(&mut client, 3000..4050);
    client.expect(&[("FT.DROPINDEX books DD", "+OK")]);
    let listed = cltraft_exits(&cluster, &["undo"], 0);
    let rows: Vec<_> = listed.lines().filter(|it| it.contains("cltraft undo")).collect();
    assert!(
        matches!(rows[..], [row] if row.contains("FT.DROPINDEX") && row.contains(" 1052 ")),
        "{listed}"
    );
    let words = rows[0].split_once("cltraft ").expect("it was found").1.split(' ');
    let mut words: Vec<_> = words.take(2).collect();
    words.push("--yes");
    let said = cltraft_exits(&cluster, &words, 0);
    assert_eq!(said.matches("keys that come back").count(), 1, "{said}");
    assert!(
        !listed.contains("undo at") && cltraft_exits(&cluster, &["undo"], 0).contains("undo at")
    );
    client.expect(&[(COUNT_BOOKS, "[:1052]"), (CARTS, "+OK"), ("FLUSHALL", "+OK")]);
    let flush = cluster.client().digest().expect("a digest").index.to_string();
    cltraft_exits(&cluster, &["undo", &flush, "--match", "book:*", "--yes"], 0);
    client.expect(&[("FT._LIST", "[+books]")]);
}

#[test]
fn the_undo_of_a_drop_revives_no_deletion_of_another_client() {
    let (cluster, mut client) = with_books(1, &[]);
    add_books(&mut client, 3000..9000);
    let sessions: Vec<_> = (0..2000).map(|it| format!("book:session:{it}")).collect();
    client.expect(&[(&format!("MSET {} x", sessions.join(" x ")), "+OK")]);
    let (mut other, mut ended) = (Resp::connect(&cluster, 0), 0);
    client.send_line("FT.DROPINDEX books DD");
    while ended < sessions.len() && other.ask("FT._LIST") != "[]" {
        other.expect(&[(&format!("DEL {}", sessions[ended]), ":1")]);
        ended += 1;
    }
    assert_eq!(client.hear(), "+OK");
    let listed = cltraft_exits(&cluster, &["undo"], 0);
    let row = listed.lines().find(|it| it.contains("FT.DROPINDEX books")).expect(&listed);
    cltraft_exits(&cluster, &["undo", row.split(' ').next().expect("an index"), "--yes"], 0);
    let left = format!(":{}", sessions.len() - ended);
    client.expect(&[(COUNT_BOOKS, "[:6002]"), (&format!("EXISTS {}", sessions.join(" ")), &left)]);
}

#[test]
fn an_undo_gives_a_replaced_index_its_old_definition() {
    let (cluster, mut client) = with_books(1, &[]);
    let last_index = || cluster.client().digest().expect("a digest").index.to_string();
    let (drop, wrong) = (("FT.DROPINDEX books", "+OK"), ("FT.CREATE books SCHEMA own TAG", "+OK"));
    for (is_range, is_dropped_again) in [(false, false), (false, true), (true, false), (true, true)]
    {
        client.expect(&[drop]);
        let first = last_index();
        client.expect(&[wrong, drop][..=usize::from(is_dropped_again)]);
        let range = ["undo", "--from", &first, "--yes"];
        let single = ["undo", &first, "--yes"];
        cltraft_exits(&cluster, if is_range { &range[..] } else { &single }, 0);
        assert!(client.ask("FT.INFO books").contains("year"), "{is_range}, {is_dropped_again}");
    }
}

#[test]
fn a_user_needs_the_command_and_all_prefixes_of_an_index() {
    let (cluster, mut admin) = with_books(1, &[]);
    admin.expect(&[
        ("FT.CREATE all SCHEMA year NUMERIC", "+OK"),
        ("ACL SETUSER reader on nopass %R~book:* +@search", "+OK"),
        ("ACL SETUSER other on nopass ~* +@all -@search", "+OK"),
    ]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("AUTH reader any", "+OK"), (COUNT_BOOKS, "[:2]")]);
    for line in ["FT.SEARCH all *", "FT.INFO all", "FT.DROPINDEX all", "FT.DROPINDEX books DD"] {
        assert_begins(&client.ask(line), "-NOPERM");
    }
    for line in ["FT.CREATE own SCHEMA a TAG", "FT.CREATE own PREFIX 2 book: b SCHEMA a TAG"] {
        assert_begins(&client.ask(line), "-NOPERM");
    }
    client.expect(&[
        ("FT.CREATE own PREFIX 1 book:1 SCHEMA a TAG", "+OK"),
        ("FT.DROP own KEEPDOCS", "+OK"),
    ]);
    client.expect(&[("AUTH other any", "+OK")]);
    assert_begins(&client.ask(COUNT_BOOKS), "-NOPERM");
    admin.expect(&[("FT._LIST", "[+all +books]"), (COUNT_BOOKS, "[:2]")]);
    assert!(admin.ask("ACL LOG").contains("reason key context toplevel object * username reader"));
}

#[test]
fn what_is_missing_is_refused_by_name_and_clients_find_the_module() {
    let (_cluster, mut client) = with_books(1, &[]);
    assert!(client.ask("FT.EXPLAIN books *").contains("'FT.EXPLAIN': raftkv does not support"));
    assert!(
        client.ask("EVAL return(redis.call('ft.search','books','*')) 0").contains("not allowed")
    );
    let replies = client.pipeline(&["MULTI", ALL_BOOKS, "EXEC"]);
    assert!(
        replies[1].contains("without MULTI") && replies[2].starts_with("-EXECABORT"),
        "{replies:?}"
    );
    let replies = client.pipeline(&["MULTI", "FT.CREATE alone SCHEMA a TAG", "EXEC", "FT._LIST"]);
    assert_eq!(replies[2..], ["[+OK]", "[+alone +books]"]);
    client.expect(&[("SELECT 1", "+OK"), (CARTS, "-Cannot create index on db != 0")]);
    assert!(client.ask("INFO").contains("\r\nmodule:name=search,ver=8"));
    assert!(client.ask("MODULE LIST").contains("[name search ver :8"));
    assert_begins(&client.ask("COMMAND INFO ft.search"), "[[ft.search :-3 [+readonly +module]");
}

#[test]
fn an_index_counts_towards_the_limit_of_the_store() {
    let (_cluster, mut client) = with_books(1, &[]);
    let field = |client: &mut Resp, name: &str| -> usize {
        let info = client.ask("INFO");
        let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        value.expect(name).parse().expect("a number")
    };
    add_books(&mut client, 3000..8000);
    client.expect(&[(COUNT_BOOKS, "[:5002]")]);
    let index_bytes = field(&mut client, "search_used_memory_indexes");
    let limit = field(&mut client, "used_memory") - index_bytes / 2;
    assert!(index_bytes > 100_000, "{index_bytes}");
    client.expect(&[(&format!("CONFIG SET maxmemory {limit}"), "+OK")]);
    for line in ["HSET book:9 year 9", CARTS] {
        assert_begins(&client.ask(line), "-OOM");
    }
    client.expect(&[("FT.DROPINDEX books", "+OK")]);
    await_condition("the memory", || client.ask("HSET book:9 year 9") == ":1");
}

#[test]
fn a_search_without_a_dialect_has_that_of_the_setting() {
    let flags = ["--search-default-dialect", "2", "--loadmodule", "/modules/redisearch.so"];
    let (_cluster, mut client) = with_books(1, &flags);
    let comparison = "FT.SEARCH books @year>2000 NOCONTENT";
    client.expect(&[
        (comparison, "[:1 book:2]"),
        ("CONFIG GET search-default-dialect", "[search-default-dialect 2]"),
    ]);
    assert_begins(&client.pipeline(&[&format!("{comparison} DIALECT 1")])[0], "-Syntax error");
}

fn long_text(words: usize) -> String {
    Vec::from_iter((0..words).map(|word| format!("w{}", word % 50))).join(",")
}

/// The first keys of the index are far larger than the others. The store is less than half full.
fn restarted_with_long_first_texts(flags: &[&str]) -> (Cluster, Resp) {
    let (mut cluster, mut client) =
        with_books(1, &[&["--store-bytes-max", "64MiB"], flags].concat());
    client.expect(&[("FT.ALTER books SCHEMA ADD text TEXT", "+OK")]);
    for number in 0..12 {
        client.expect(&[(&format!("HSET book:0{number} text {}", long_text(60_000)), ":1")]);
    }
    add_books(&mut client, 3000..6000);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

fn expect_writes_and_all_keys_during_the_build(client: &mut Resp) {
    for _ in 0..50 {
        assert_eq!(client.pipeline(&["SET plain 1", "DEL plain"]), ["+OK", ":1"]);
    }
    client.expect(&[(COUNT_BOOKS, "[:3014]"), ("DBSIZE", ":3014")]);
}

#[test]
fn long_first_texts_refuse_no_write_after_a_restart() {
    let (_cluster, mut client) = restarted_with_long_first_texts(&[]);
    expect_writes_and_all_keys_during_the_build(&mut client);
}

#[test]
fn a_cache_that_fits_loses_no_key_to_a_restart_or_a_new_field() {
    let (_cluster, mut client) = restarted_with_long_first_texts(&["--evictable", "*"]);
    expect_writes_and_all_keys_during_the_build(&mut client);
    client.expect(&[("FT.ALTER books SCHEMA ADD pages NUMERIC", "+OK")]);
    expect_writes_and_all_keys_during_the_build(&mut client);
}

#[test]
fn the_members_of_a_document_that_no_index_reads_need_no_room_in_it() {
    let (_cluster, mut client) = with_books(1, &["--memory-limit", "256MiB"]);
    let series = format!("[{}1]", "1,".repeat(900_000));
    client.expect(&[
        ("FT.CREATE prices ON JSON SCHEMA $.price AS price NUMERIC", "+OK"),
        (&format!(r#"JSON.SET a $ {{"series":{series},"price":1}}"#), "+OK"),
        (&format!("JSON.SET a $.series {series}"), "+OK"),
        ("FT.SEARCH prices * NOCONTENT", "[:1 a]"),
    ]);
    for member in ["price", r"pr\u0069ce"] {
        assert_begins(&client.ask(&format!(r#"JSON.SET b $ {{"{member}":{series}}}"#)), "-OOM");
    }
}
