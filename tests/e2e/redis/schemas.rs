//! Changes of a schema: `FT.ALTER`, and aliases of search indexes.

use crate::support::processes::{Cluster, STEADY, cltraft_exits};
use crate::support::resp::Resp;

const BY_YEAR: &str = "FT.SEARCH books * NOCONTENT SORTBY year";

/// The alias `books` stands for `old`, which lacks the year.
fn with_alias(nodes: usize) -> (Cluster, Resp) {
    let cluster = Cluster::start(nodes, &STEADY);
    let leader = cluster.await_voters(&Vec::from_iter(0..nodes));
    let mut client = Resp::connect(&cluster, (leader + 1) % nodes);
    client.expect(&[
        ("HSET book:1 genre travel year 2011", ":2"),
        ("HSET book:2 genre travel year 1999", ":2"),
        ("FT.CREATE old PREFIX 1 book: SCHEMA genre TAG", "+OK"),
        ("FT.CREATE new PREFIX 1 book: SCHEMA genre TAG year NUMERIC", "+OK"),
        ("FT.ALIASADD books old", "+OK"),
    ]);
    (cluster, client)
}

fn stands_for(client: &mut Resp, index: &str) -> bool {
    client.ask("FT.INFO books").starts_with(&format!("[+index_name +{index} "))
}

#[test]
fn an_alias_moves_and_fields_are_added_at_all_nodes_and_both_outlast_a_restart() {
    let (mut cluster, mut client) = with_alias(3);
    client.expect(&[
        ("FT.ALIASADD books new", "-Alias already exists"),
        ("FT.ALIASADD old new", "-Alias conflicts with an existing index name"),
        ("FT.ALIASUPDATE books books", "-Unknown index name (or name is an alias itself)"),
        ("FT.ALIASDEL old", "-Alias does not exist"),
        ("FT.ALTER none SCHEMA ADD a TAG", "-none: no such index"),
        ("FT.ALTER books SCHEMA ADD a TAG genre TAG", "-Duplicate field in schema - genre"),
        ("FT.ALIASUPDATE books new", "+OK"),
        ("FT.DROPINDEX old", "+OK"),
        ("SAVE", "+OK"),
        ("FT.ALTER books SCHEMA ADD year AS a TAG", "+OK"),
    ]);
    for restarts in [true, false] {
        for node in 0..3 {
            Resp::connect(&cluster, node).expect(&[
                (BY_YEAR, "[:2 book:2 book:1]"),
                ("FT.SEARCH books @a:{1999} NOCONTENT", "[:1 book:2]"),
                ("FT._LIST", "[+new]"),
            ]);
        }
        if restarts {
            (0..3).for_each(|node| cluster.kill(node));
            (0..3).for_each(|node| cluster.start_node(node));
            cluster.await_leader();
        }
    }
    Resp::connect(&cluster, 0).expect(&[
        ("FT.DROPINDEX books DD", "+OK"),
        ("DBSIZE", ":0"),
        ("FT._LIST", "[]"),
        ("FT.ALIASDEL books", "-Alias does not exist"),
    ]);
}

#[test]
fn clients_that_add_fields_at_once_lose_none() {
    let (cluster, mut client) = with_alias(3);
    let mut others: Vec<_> = (0..6).map(|it| Resp::connect(&cluster, it % 3)).collect();
    for (number, other) in others.iter_mut().enumerate() {
        other.send_line(&format!("FT.ALTER old SCHEMA ADD added{number} TAG"));
    }
    others.iter_mut().for_each(|other| assert_eq!(other.hear(), "+OK"));
    let info = client.ask("FT.INFO old");
    assert!((0..6).all(|number| info.contains(&format!("added{number}"))), "{info}");
}

#[test]
fn a_user_changes_only_indexes_and_aliases_whose_keys_it_may_read() {
    let (cluster, mut admin) = with_alias(1);
    admin.expect(&[("ACL SETUSER carts on nopass ~cart:* +@search", "+OK")]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("AUTH carts any", "+OK"),
        ("FT.CREATE own PREFIX 1 cart: SCHEMA user TAG", "+OK"),
        ("FT.ALIASADD carts own", "+OK"),
        ("FT.ALTER carts SCHEMA ADD total NUMERIC", "+OK"),
    ]);
    for line in [
        "FT.SEARCH books *",
        "FT.ALTER books SCHEMA ADD a TAG",
        "FT.ALIASUPDATE books own",
        "FT.ALIASUPDATE carts old",
        "FT.ALIASDEL books",
        "FT.DROPINDEX books",
    ] {
        assert!(client.ask(line).starts_with("-NOPERM"), "{line}");
    }
    assert!(stands_for(&mut admin, "old"));
}

#[test]
fn an_undo_a_backup_and_an_export_bring_back_aliases() {
    let (cluster, mut client) = with_alias(1);
    for mistake in [
        "FT.ALIASUPDATE books new",
        "FT.ALIASDEL books",
        "FT.DROPINDEX books",
        "FT.ALTER books SCHEMA ADD wrong TAG",
        "FLUSHALL",
    ] {
        client.expect(&[(mistake, "+OK")]);
        let index = cluster.client().digest().expect("a digest").index.to_string();
        cltraft_exits(&cluster, &["undo", &index, "--yes"], 0);
        assert!(stands_for(&mut client, "old"), "{mistake}");
        assert!(!client.ask("FT.INFO books").contains("wrong"));
    }
    let file = |extension| cluster.data_dir(0).with_extension(extension).display().to_string();
    let (backup, rdb) = (file("backup"), file("rdb"));
    cltraft_exits(&cluster, &["backup", &backup], 0);
    cltraft_exits(&cluster, &["export", "--rdb", &rdb, "--for", "redis-8.8"], 0);
    for way in [&["restore", &backup][..], &["import", "--from-rdb", &rdb]] {
        client.expect(&[("FLUSHALL", "+OK"), ("FT.INFO books", "-books: no such index")]);
        cltraft_exits(&cluster, way, 0);
        assert!(stands_for(&mut client, "old"), "{way:?}");
    }
    client.expect(&[("FT.ALIASUPDATE books new", "+OK")]);
    let said = cltraft_exits(&cluster, &["import", "--from-rdb", &rdb, "--merge"], 3);
    assert!(said.contains("conflict: the cluster has the search alias \"books\""), "{said}");
    assert!(stands_for(&mut client, "new"));
}

#[test]
fn a_language_outlasts_a_restart() {
    const CREATE: &str = "FT.CREATE german LANGUAGE german PREFIX 1 de: SCHEMA t TEXT";
    let (mut cluster, mut client) = with_alias(1);
    client.expect(&[(CREATE, "+OK"), ("HSET de:1 t Kinder", ":1")]);
    client.expect(&[("SAVE", "+OK"), ("FT.ALTER german SCHEMA ADD u TAG", "+OK")]);
    cluster.kill(0);
    cluster.start_node(0);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("FT.SEARCH german Kindern NOCONTENT", "[:1 de:1]")]);
}
