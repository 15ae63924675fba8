use super::*;
use raftkv_raft::Payload;
use raftkv_raft::{Entry, Position};

const ENTRY_BYTES: usize = 10_000;
const ENTRIES_PER_RECORD: usize = 10;

/// A node that has applied so many entries, and has no snapshot.
struct Applied(Index);

impl JournalSource for Applied {
    fn applied(&self) -> Index {
        self.0
    }

    fn applied_bytes(&self) -> u64 {
        self.0 * (ENTRY_BYTES + Entry::OVERHEAD_BYTES) as u64
    }

    fn newest_snapshot(&self) -> Option<SnapshotFile> {
        None
    }

    fn snapshot_piece(&self, _: Position, _: u64) -> Option<Vec<u8>> {
        None
    }

    fn read_applied(&self, first: Index, each: &mut dyn FnMut(&Entry)) {
        for index in (first..=self.0).take(ENTRIES_PER_RECORD) {
            each(&Entry { term: 1, index, payload: Payload::Command(vec![7; ENTRY_BYTES].into()) });
        }
    }
}

#[test]
fn a_step_keeps_up_with_a_long_turn_and_takes_a_backlog_in_pieces() {
    let dir = std::env::temp_dir().join(format!("raftkv-journal-{}", std::process::id()));
    let files = RedisFiles {
        dir: dir.clone(),
        dbfilename: "dump.rdb".to_owned(),
        appendonly: true,
        appendfilename: "appendonly.aof".to_owned(),
        appenddirname: "appendonlydir".to_owned(),
        aof_load_truncated: true,
    };
    std::fs::create_dir_all(files.append_only_dir()).unwrap();
    let (place, now) =
        (JournalPlace { files: &files, data_dir: &dir, reserved_bytes: 0 }, Instant::now());
    let mut journal = Journal::new(now);
    journal.present = Some(Writer::create(&files.journal(), None, &dir).unwrap());
    // The journal begins 30 entries behind, and then each turn applies 45.
    let copied = [30, 30, 75, 120, 165, 210].map(|applied| {
        journal.go_on(&place, &Applied(applied), &|| false, now);
        journal.present.as_ref().map(|writer| writer.last_index)
    });
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(copied, [0, 10, 60, 110, 160, 210].map(Some));
}
