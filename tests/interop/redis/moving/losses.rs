//! Loses each party of a move in each of its phases. No key is lost, and one store takes writes.

use super::gate::Gate;
use super::*;
use std::io::Write;

#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
enum MovePhase {
    FirstCopy,
    CatchingUp,
    CaughtUp,
    /// The import has the request to cut over, and only the command keeps Redis paused.
    ShortPause,
    /// The import has paused Redis for good, and has not told the cluster.
    FinalPause,
}
use MovePhase::{CatchingUp, CaughtUp, FinalPause, FirstCopy, ShortPause};

const PHASES: [MovePhase; 5] = [FirstCopy, CatchingUp, CaughtUp, ShortPause, FinalPause];

/// A move into three nodes, which stands still in one phase until [`Halted::go_on`].
struct Halted {
    import: Background,
    cut_over: Option<Background>,
    gates: [Gate; 2],
    moving: Move,
}

impl Halted {
    fn at(phase: MovePhase) -> Self {
        println!("{phase:?}");
        let moving = Move::new(&programs()[1], Cluster::start(3, &STEADY));
        let mut redis = moving.redis();
        succeed(&mut redis, "RPUSH early a b");
        let (at_cluster, at_redis) = match phase {
            FirstCopy => (Some("early"), None),
            CatchingUp => (Some("EXEC"), None),
            CaughtUp => (None, None),
            ShortPause => (None, Some("replication")),
            FinalPause => (None, Some("86400000")),
        };
        let leader = moving.cluster.address(moving.cluster.await_leader());
        let gates = [Gate::to(leader, at_cluster), Gate::to(moving.source.address(), at_redis)];
        let [ours, theirs] = gates.each_ref().map(|gate| &gate.address);
        let import = moving
            .spawn(&format!("cltraft --servers {ours} import --from-redis {theirs} --follow"));
        await_condition("the stream", || redis.ask("INFO").contains("state=online"));
        succeed(&mut redis, "INCR later");
        if at_cluster.is_some() {
            gates[0].await_client();
        } else {
            await_condition("the write", || moving.ours().ask("GET later") == "1");
        }
        let cut_over = at_redis.map(|_| moving.spawn(CUT_OVER));
        if cut_over.is_some() {
            gates[1].await_client();
        }
        Halted { import, cut_over, gates, moving }
    }

    fn go_on(&self) {
        self.gates.iter().for_each(Gate::open);
    }

    fn expect_failed_cut_over(&mut self) {
        if let Some(mut cut_over) = self.cut_over.take() {
            cut_over.expect_exit(3);
        }
    }

    /// Waits until one store takes writes, and returns whether that is the cluster.
    fn await_one_writable(&self) -> bool {
        let (mut ours, mut socket) = (self.moving.ours(), self.moving.source.connect());
        socket.write_all(b"INCR contested\r\n").expect("Redis reads");
        socket.set_nonblocking(true).expect("a socket");
        let mut writable = || (ours.ask("DEL none") == ":0", socket.peek(&mut [0]).is_ok());
        await_condition("a store that takes writes", || writable() != (false, false));
        let (cluster, redis) = writable();
        assert_ne!(cluster, redis);
        cluster
    }

    /// Completes the move in the ordinary way.
    fn finish(mut self) {
        let status = self.cut_over.take().and_then(|mut it| wait_for_exit(&mut it.process).code());
        let is_done = self.await_one_writable();
        assert!(status.is_none_or(|status| status == if is_done { 0 } else { 3 }), "{status:?}");
        if !is_done {
            self.moving.expect(CUT_OVER, 0, "has all writes");
        }
        self.import.expect_exit(0);
        assert!(self.await_one_writable());
        assert_eq!(
            contents(&mut self.moving.ours(), false),
            contents(&mut self.moving.redis(), false)
        );
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_copy_outlives_redis() {
    for phase in PHASES {
        let mut halted = Halted::at(phase);
        halted.moving.stop_redis();
        halted.expect_failed_cut_over();
        halted.go_on();
        halted.import.await_words("keys loaded");
        let (moving, mut ours) = (&halted.moving, halted.moving.ours());
        moving.expect(CUT_OVER, 3, "--force");
        expect_read_only(&mut ours, "SET a 1");
        moving.expect(FORCE, 1, "the cluster takes writes now");
        halted.import.expect_exit(1);
        ours.expect(&[("LRANGE early 0 -1", "[a b]"), ("SET lock 1 NX PX 1", "+OK")]);
        // Redis may not have begun its stream yet.
        assert!(phase == FirstCopy || ours.ask("GET later") == "1");
        await_condition("expiry", || ours.ask("EXISTS lock") == ":0");
        moving.expect("cltraft backup copy", 0, "");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_killed_import_is_run_again() {
    for phase in PHASES {
        let mut halted = Halted::at(phase);
        halted.import.signal(Signal::KILL);
        halted.expect_failed_cut_over();
        assert!(!halted.await_one_writable());
        halted.import = halted.moving.follow();
        halted.finish();
    }
}

#[test]
#[ignore = "needs redis-server"]
fn an_interrupted_cut_over_leaves_one_store_writable() {
    for phase in [FirstCopy, CatchingUp, ShortPause, FinalPause] {
        for signal in [Signal::INT, Signal::KILL] {
            let mut halted = Halted::at(phase);
            let mut redis = halted.moving.redis();
            let cut_over = halted.cut_over.get_or_insert_with(|| halted.moving.spawn(CUT_OVER));
            await_condition("a probe", || redis.ask("INFO all").contains("cmdstat_publish"));
            cut_over.signal(signal);
            if signal == Signal::INT {
                halted.expect_failed_cut_over();
            } else if phase < FinalPause {
                assert!(!halted.await_one_writable());
            }
            halted.go_on();
            assert!(signal == Signal::KILL || !halted.await_one_writable());
            halted.finish();
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_move_goes_on_under_another_leader() {
    for phase in PHASES {
        let mut halted = Halted::at(phase);
        let leader = halted.moving.cluster.await_leader();
        halted.moving.cluster.kill(leader);
        halted.go_on();
        // The import knows only the lost node, so it has not cut over.
        expect_read_only(&mut halted.moving.ours(), "SET a 1");
        halted.moving.cluster.start_node(leader);
        halted.finish();
    }
}

#[test]
#[ignore = "needs redis-server"]
fn the_move_goes_on_after_a_restart_of_the_cluster() {
    for phase in PHASES {
        let mut halted = Halted::at(phase);
        for node in 0..3 {
            succeed(&mut Resp::connect(&halted.moving.cluster, node), "SAVE");
        }
        (0..3).for_each(|node| halted.moving.cluster.kill(node));
        if phase == ShortPause {
            halted.cut_over.as_ref().expect("it runs").signal(Signal::INT);
        }
        if phase < FinalPause {
            succeed(&mut halted.moving.redis(), "SET meanwhile 1");
        }
        halted.go_on();
        (0..3).for_each(|node| halted.moving.cluster.start_node(node));
        halted.finish();
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_part_of_the_first_copy_is_kept_only_on_request() {
    let Halted { moving, import, gates: _closed, .. } = Halted::at(FirstCopy);
    drop(import);
    moving.expect(FORCE, 3, "the first copy has not ended");
    succeed(&mut moving.redis(), "SET a 1");
    moving.stop_redis();
    moving.expect(FORCE, 3, "the first copy has not ended");
    moving.expect("cltraft backup copy", 3, "incomplete");
    assert!(moving.ours().ask("REPLICAOF NO ONE").contains("has not ended"));
    moving.expect(&format!("{FORCE} --partial"), 1, "may lack any part");
    moving.ours().expect(&[("RPUSH early c", ":3")]);
}

#[test]
#[ignore = "needs redis-server"]
fn force_pauses_only_the_followed_redis() {
    for is_followed in [true, false] {
        let halted = Halted::at(CaughtUp);
        halted.import.signal(Signal::KILL);
        if is_followed {
            halted.moving.expect(FORCE, 1, "no write for 24 hours");
            assert!(halted.await_one_writable());
        } else {
            let other = Valkey::start_redis();
            halted.moving.expect(&FORCE.replace("$REDIS_URL", &other.address()), 1, "not paused");
            succeed(&mut Resp::over(other.connect()), "SET a 1");
        }
    }
}

#[test]
#[ignore = "needs redis-server"]
fn redis_is_not_paused_for_a_part_of_the_first_copy() {
    let Halted { moving, import, gates: _closed, .. } = Halted::at(FirstCopy);
    drop(import);
    moving.expect(&format!("{FORCE} --partial"), 1, "not paused");
    succeed(&mut moving.redis(), "SET a 1");
}

#[test]
#[ignore = "needs redis-server"]
fn a_redis_that_refuses_the_user_is_not_lost() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    let mut redis = moving.redis();
    succeed(&mut redis, "ACL SETUSER ann on >right +info +psync +replconf +multi");
    succeed(&mut redis, "CONFIG SET requirepass other");
    let with = |line: &str, login| {
        line.replace("$REDIS_URL", &format!("redis://{login}{}", moving.source.address()))
    };
    let import = moving.spawn(&with(FOLLOW, "ann:right@"));
    import.await_words("caught up");
    assert!(import.said().contains("+client|unpause before the cut-over"), "{}", import.said());
    for login in ["", "ann:wrong@", "ann:right@"] {
        moving.expect(&with(FORCE, login), 3, "Redis may still take writes");
        expect_read_only(&mut moving.ours(), "SET a 1");
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_cut_over_passes_a_balancer_with_a_lost_node() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    let (_import, balancer) =
        (moving.follow(), Gate::closing_every_other(moving.cluster.address(0)));
    moving.expect(&format!("{CUT_OVER} --servers {}", balancer.address), 0, "has all writes");
}
