//! Large JSON documents, and the levels of filters.

use super::with_words;
use crate::redis::{Bounds, Run, Writable};
use crate::{LEVEL_12, LEVEL_13, Store};

const SLICE_WORK: u64 = 100_000;

/// Returns the reply, and the most work of one slice.
fn execute(store: &mut Store, line: &str, bounds: Bounds) -> (String, u64) {
    with_words(line, |mut command| {
        command.value_bytes_max = u32::MAX;
        let keyspace = &mut Writable(store, 1);
        let (mut run, mut longest) = (Run::new((0, &command), (1, 0), keyspace, bounds), 0);
        loop {
            let (before, reply) = (run.work(), run.resume(keyspace, SLICE_WORK));
            longest = longest.max(run.work() - before);
            if let Some(reply) = reply {
                return (String::from_utf8_lossy(&reply[..reply.len().min(60)]).into(), longest);
            }
        }
    })
}

fn large_text() -> String {
    let members: String = (0..20_000).map(|it| format!("\"m{it}\":[{it}.50],")).collect();
    format!("{{{members}\"m0\":[],\"s\":\"{}\"}}", "\\n".repeat(100_000))
}

/// Promise: A command does the same wherever it pauses; a long read sees one moment.
#[test]
fn every_command_pauses_within_a_large_document() {
    let (mut store, text) = (Store::default(), large_text());
    store.set_agreed_level(LEVEL_12);
    let (set, merge) = (format!("json.set d $ {text}"), format!("json.merge d $ {text}"));
    let others = "json.get d $..*; json.get d indent x; json.mget d d $[?(@[0]>$.m9[0])]; json.resp d; \
        json.objkeys d; json.strlen d s; json.arrindex d $.* 1; json.type d $.*; json.set d $.*[0] 1; \
        json.numincrby d $..* 1; json.arrappend d $.* 1; json.arrpop d $.*; json.clear d $.*";
    for line in [&*set, &*merge].into_iter().chain(others.split("; ")) {
        let (reply, longest) = execute(&mut store, line, Bounds::MAX);
        // Only a copy of the whole text counts at once.
        let allowed = SLICE_WORK..2 * SLICE_WORK + text.len() as u64;
        assert!(
            !reply.starts_with('-') && allowed.contains(&longest),
            "{line:.30}: {reply} {longest}"
        );
    }
}

#[test]
fn a_write_that_would_outgrow_its_allowance_changes_nothing() {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_12);
    execute(&mut store, &format!("json.set d $ [{}0]", "0,".repeat(999)), Bounds::MAX);
    let (before, long) = (store.digests(), format!("\"{}\"", "x".repeat(10_000)));
    for line in [format!("json.set d $[*] {long}"), format!("json.mset e $ 1 d $[*] {long}")] {
        let (reply, _) = execute(&mut store, &line, Bounds::allowance(2 << 20));
        assert!(reply.starts_with("-OOM") && store.digests() == before, "{reply}");
    }
}

#[test]
fn many_paths_of_one_key_count_as_one_document() {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_12);
    execute(&mut store, &format!("json.set d $ [0,\"{}\"]", "x".repeat(100_000)), Bounds::MAX);
    let line = format!("json.mset{}", " d $[0] 1".repeat(100));
    assert_eq!(execute(&mut store, &line, Bounds::allowance(2 << 20)).0, "+OK\r\n");
}

#[test]
fn a_write_follows_the_filters_of_the_agreed_level() {
    for (level, left) in [(LEVEL_12, "[[[1]]]"), (LEVEL_13, "[[[1,2],[1]]]")] {
        let mut store = Store::default();
        store.set_agreed_level(level);
        execute(&mut store, r#"json.set d $ {"a":[[1,2],[2],[1]]}"#, Bounds::MAX);
        execute(&mut store, "json.del d $.a[?(@[*]!=1)]", Bounds::MAX);
        let (reply, _) = execute(&mut store, "json.get d $.a", Bounds::MAX);
        assert_eq!(reply.lines().nth(1), Some(left));
    }
}
