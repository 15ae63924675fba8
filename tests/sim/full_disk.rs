//! A follower that needs its leader's snapshot, but has no room for it.

use super::faults::{Fault, Swarm};
use super::world::{Ending, MS, SECOND, World};

const SEEDS: std::ops::Range<u64> = 1..6;
/// So long that the others drop the part of the log that it needs.
const DOWN_MAX: u64 = 5 * SECOND;

#[test]
fn a_follower_without_room_for_a_snapshot_keeps_running_and_takes_it_later() {
    let mut given_up = 0;
    for seed in SEEDS {
        let mut rng = fastrand::Rng::with_seed(seed);
        let swarm = Swarm {
            snapshot_log_bytes: 200,
            think: 5 * MS,
            clients: 4,
            down_max: DOWN_MAX,
            ..Swarm::without_faults(&mut rng)
        };
        let mut world = World::of(swarm, rng, false);
        world.start_all();
        world.wait_for("commits", |world| world.judge.committed() > 100);
        let leader = world.leader().expect("they have just committed something");
        let id = world.ids().find(|id| *id != leader).expect("there are three");
        world.end_process(id, Ending::Process, None);
        // If the disk copied on write, the process could not start.
        world.host(id).disk.write_in_place();
        world.fill_disk(id, u64::MAX);
        // A node that already waits for disk space does not begin to receive.
        world.run_until(world.now + 2 * DOWN_MAX, |world| world.faults.has(Fault::IncomingGivenUp));
        given_up += u32::from(world.faults.has(Fault::IncomingGivenUp));
        let process = world.process_of(id);
        let then = world.judge.committed();
        world.wait_for("commits", |world| world.judge.committed() > then + 50);
        assert!(world.is_process(id, process), "it continues without the snapshot");

        world.host(id).full_until = 0;
        world.space_again(id);
        world.wait_for("the snapshot", |world| world.applied(id) > then + 50);
        assert!(world.is_process(id, process), "it needs no restart");
        assert!(world.faults.has(Fault::SnapshotInstalled));
    }
    assert!(given_up > 0, "no follower has begun to receive");
}
