use super::*;
use std::net::Ipv4Addr;

/// A dialer that knows peer 1, and the address of that.
fn dialer_and_peer() -> (Dialer, SocketAddr) {
    let host = Ipv4Addr::LOCALHOST.to_string();
    let address = PeerAddress { id: 1, name: "raft-1".to_string(), host, port: 1 };
    let dialer = Dialer {
        peers: [(1, DialedPeer::new(address))].into_iter().collect(),
        resolver: ResolverConfig::default(),
        connect_timeout: Duration::from_millis(100),
        redial_max: Duration::from_secs(1),
        random: fastrand::Rng::with_seed(0),
    };
    (dialer, SocketAddr::from((Ipv4Addr::LOCALHOST, 1)))
}

fn steps(dialer: &mut Dialer, now: Instant) -> Vec<DialStep> {
    let poll = mio::Poll::new().expect("a poll");
    let mut steps = Vec::new();
    dialer.poll(poll.registry(), now, &mut steps);
    steps
}

/// Dials an address that never answers. Returns the sockets that asked in turn, and the present
/// time.
fn asked_in_vain(dialer: &mut Dialer, to: SocketAddr) -> (Vec<ConnId>, Instant) {
    let mut now = Instant::now();
    dialer.dial(1, now);
    let conns: Vec<ConnId> = (0..4).map(ConnId::for_test).collect();
    for conn in &conns {
        assert_eq!(steps(dialer, now), [DialStep::Connect { peer: 1, to }]);
        dialer.connecting(1, *conn);
        assert_eq!(steps(dialer, now), [], "not before it is time");
        now += ASKED_AGAIN_AFTER;
        assert_eq!(dialer.deadline(now), Some(now));
    }
    (conns, now)
}

fn abandoned(conns: &[ConnId]) -> Vec<DialStep> {
    conns.iter().map(|conn| DialStep::Abandon { conn: *conn }).collect()
}

#[test]
fn a_duration_for_a_person_is_rounded() {
    let said = |ms| seconds(Duration::from_millis(ms));
    assert_eq!([49, 50, 1249, 9949].map(said), ["0.0 s", "0.1 s", "1.2 s", "9.9 s"]);
    assert_eq!([9950, 12_499, 12_500].map(said), ["10 s", "12 s", "13 s"]);
}

#[test]
fn of_several_sockets_that_ask_one_address_the_first_that_connects_is_kept() {
    let (mut dialer, to) = dialer_and_peer();
    let (conns, now) = asked_in_vain(&mut dialer, to);
    assert!(dialer.connected(1, conns[2]));
    assert!(!dialer.connected(1, conns[3]), "there is one already");
    assert_eq!(dialer.deadline(now), Some(now), "the others are to be closed");
    let others: Vec<ConnId> = conns.into_iter().filter(|conn| conn.slot() != 2).collect();
    assert_eq!(steps(&mut dialer, now), abandoned(&others));
    assert_eq!((steps(&mut dialer, now), dialer.deadline(now)), (vec![], None));
}

#[test]
fn an_address_that_does_not_answer_is_given_up_with_all_that_asked_it() {
    let (mut dialer, to) = dialer_and_peer();
    let (conns, now) = asked_in_vain(&mut dialer, to);
    let mut steps = steps(&mut dialer, now);
    steps.retain(|step| matches!(step, DialStep::Abandon { .. }));
    assert_eq!(steps, abandoned(&conns));
}

#[test]
fn one_refusal_is_the_answer_to_all_that_asked() {
    let (mut dialer, to) = dialer_and_peer();
    let (conns, now) = asked_in_vain(&mut dialer, to);
    dialer.connect_failed(1, &ErrorKind::ConnectionRefused.into());
    let mut steps = steps(&mut dialer, now);
    assert!(matches!(steps[0], DialStep::Failed { refused: true, .. }), "{steps:?}");
    steps.retain(|step| matches!(step, DialStep::Abandon { .. }));
    assert_eq!(steps, abandoned(&conns));
}

#[test]
fn a_probe_that_meets_a_process_at_its_end_is_made_again_until_it_is_refused() {
    let poll = mio::Poll::new().expect("a poll");
    let (mut dialer, to) = dialer_and_peer();
    let mut now = Instant::now();
    dialer.probe(1, now);
    for (kind, is_refused) in
        [(ErrorKind::ConnectionReset, false), (ErrorKind::ConnectionRefused, true)]
    {
        let mut steps = Vec::new();
        dialer.poll(poll.registry(), now, &mut steps);
        assert_eq!(steps, [DialStep::Connect { peer: 1, to }]);
        dialer.connect_failed(1, &kind.into());
        let mut steps = Vec::new();
        dialer.poll(poll.registry(), now, &mut steps);
        let [DialStep::Failed { peer: 1, refused, .. }] = steps[..] else { panic!("{steps:?}") };
        assert_eq!(refused, is_refused, "{steps:?}");
        now += PROBE_PAUSE;
    }
    let mut steps = Vec::new();
    dialer.poll(poll.registry(), now, &mut steps);
    assert_eq!(steps, [], "what was refused is not asked again");
}

#[test]
fn a_peer_that_came_by_itself_is_forgotten_when_it_has_gone_and_one_that_is_dialled_is_not() {
    let (mut dialer, _) = dialer_and_peer();
    let conn = ConnId::for_test(0);
    let host = String::new();
    dialer.know(PeerAddress { id: 2, name: "raft-2".to_string(), host, port: 0 });
    dialer.attached(2, conn);
    dialer.forget(2);
    assert!(dialer.peers.contains_key(&2), "it is connected");
    dialer.closed(2, conn);
    dialer.forget(2);
    assert!(!dialer.peers.contains_key(&2));
    dialer.closed(2, conn);
    dialer.dial(1, Instant::now());
    dialer.forget(1);
    assert!(dialer.peers.contains_key(&1));
}
