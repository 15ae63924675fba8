//! Commands that have a faster way for large values give the results of the slower one.

use super::with_words;
use crate::redis::{Bounds, Run, Writable};
use crate::{LEVEL_8, LEVEL_9, Store};

/// Returns the reply and the work.
fn execute(store: &mut Store, line: &str) -> (Vec<u8>, u64) {
    with_words(line, |mut command| {
        command.value_bytes_max = u32::MAX;
        let keyspace = &mut Writable(store, 1);
        let mut run = Run::new((0, &command), (1, 0), keyspace, Bounds::MAX);
        (run.resume(keyspace, u64::MAX).expect("nothing pauses without a limit"), run.work())
    })
}

#[test]
fn a_trim_costs_what_it_keeps() {
    for trim in ["ltrim l 0 9", "ltrim l -10 -1", "ltrim l 2000 2009", "xtrim x maxlen 10"] {
        let [slow, fast] = [LEVEL_8, LEVEL_9].map(|level| {
            let mut store = Store::default();
            store.set_agreed_level(level);
            for line in (0..5000).flat_map(|n| [format!("rpush l e{n}"), format!("xadd x * f {n}")])
            {
                execute(&mut store, &line);
            }
            let (reply, work) = execute(&mut store, trim);
            (reply, store.digests(), work)
        });
        assert_eq!((&slow.0, slow.1), (&fast.0, fast.1), "{trim}");
        assert!(fast.2 * 100 < slow.2, "{trim}: {} against {}", fast.2, slow.2);
    }
}

#[test]
fn a_remembered_count_follows_each_change_of_its_sketch() {
    let mut store = Store::default();
    store.set_agreed_level(LEVEL_9);
    for n in 0..3000 {
        execute(&mut store, &format!("pfadd p {n}"));
        if n % 100 == 0 {
            let of_union = execute(&mut store, "pfcount p none").0;
            assert_eq!([0, 1].map(|_| execute(&mut store, "pfcount p").0), [&of_union[..]; 2]);
        }
    }
}
