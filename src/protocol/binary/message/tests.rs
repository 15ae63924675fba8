use super::*;
use raftkv_kv::Request;
use raftkv_node::{ClockReading, Forward, ForwardBody, Submission, TermTag};
use std::time::Duration;

fn bytes_of(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    assert_eq!(Message::decode(&bytes).as_ref(), Ok(message));
    bytes
}

fn assert_only_encoding(message: Message, documented: &[u8]) {
    assert_eq!(bytes_of(&message), documented);
    for end in 0..documented.len() {
        assert!(Message::decode(&documented[..end]).is_err(), "{message:?}, cut at {end}");
    }
    assert!(Message::decode(&[documented, b"x"].concat()).is_err(), "{message:?}");
}

fn publication(channel: &[u8]) -> Publication {
    Publication { after: 5, is_relayed: true, channel: channel.into(), message: b"hi"[..].into() }
}

#[test]
fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
    let reading = ClockReading { asked_at_ms: 1, wall_ms: 2, cluster_ms: None };
    let turn = LongTurn { duration: Duration::from_millis(258), leads: true };
    let counts = SubscriberCounts(vec![(Topic { is_pattern: true, name: b"n*"[..].into() }, 3)]);
    let script = Message::LoadedScript { flushed_at_ms: 5, text: Some(b"a"[..].into()) };
    for (message, documented) in [
        (Message::Clock(ClockMessage::Ask { asked_at_ms: 1 }), &b"\x66\0\0\0\0\0\0\0\x01"[..]),
        (
            Message::Clock(ClockMessage::Answer(reading)),
            b"\x67\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0",
        ),
        (Message::LeaderPriority(3), b"\x61\x03"),
        (Message::UnreachedVoters(vec![7]), b"\x63\0\0\0\x01\0\0\0\0\0\0\0\x07"),
        (Message::HasListeners(true), b"\x68\x01"),
        (Message::SearchState(SearchState::Unable), b"\x7e\x01"),
        (Message::SearchState(SearchState::StandsBack), b"\x7e\x02"),
        (Message::Durability(Durability::Ask(7)), b"\x6d\0\0\0\0\0\0\0\x07"),
        (Message::Durability(Durability::Has(7)), b"\x6e\0\0\0\0\0\0\0\x07"),
        (Message::SentinelPort(26379), b"\x6f\x67\x0b"),
        (Message::Ping(Ping { is_pong: true, release: "0.2.0".into() }), b"\x71\0\0\0\x050.2.0"),
        (Message::Memory(MemoryReport::Connections(1 << 20)), b"\x62\0\0\0\0\0\x10\0\0"),
        (Message::Memory(MemoryReport::Pressure(1 << 20)), b"\x77\0\0\0\0\0\x10\0\0"),
        (
            Message::Publication(publication(b"c")),
            b"\x79\0\0\0\0\0\0\0\x05\x01\0\0\0\x01c\0\0\0\x02hi",
        ),
        (Message::LongTurn(turn), b"\x7a\0\0\x01\x02\x01"),
        (Message::FailedClient, b"\x7f"),
        (Message::Memory(MemoryReport::Limit(1 << 30)), b"\x7b\0\0\0\0\x40\0\0\0"),
        (script, b"\x7c\0\0\0\0\0\0\0\x05\x01\0\0\0\x01a"),
        (Message::Subscribers(counts), b"\x7d\0\0\0\x01\x01\0\0\0\x02n*\0\0\0\x03"),
    ] {
        assert_only_encoding(message, documented);
    }
}

#[test]
fn the_messages_of_surveys_have_their_documented_bytes() {
    let mut counters = Counters::default();
    counters.add(CounterKind::Command, "get", &[0, 5]);
    let query = Query::Statistics { with_commands: true };
    let event = ListenerEvent::Invalidate(vec![b"k".to_vec()]);
    for (message, kind, body) in [
        (Message::Query { id: 7, query }, 0x69, &b"\x04\x01"[..]),
        (
            Message::Finding { id: 7, finding: Finding::Clients("a".into()) },
            0x6a,
            b"\x01\0\0\0\x01a",
        ),
        (
            Message::Counters { epoch: 7, counters },
            0x6b,
            b"\0\0\0\x01\x03\0\0\0\x03get\0\0\x01\x01\0\0\0\0\0\0\0\x05",
        ),
        (Message::Listener { listener: 7, event }, 0x6c, b"\0\0\0\0\x01\0\0\0\x01k"),
    ] {
        assert_only_encoding(message, &[&[kind][..], &7u64.to_be_bytes(), body].concat());
    }
}

#[test]
fn notices_have_their_documented_bytes() {
    use raftkv_raft::Notice::*;
    let (long, time) = (u64::to_be_bytes, Duration::from_micros);
    let grant = GrantLease { asked_at: time(1), length: time(2), floor: 3 };
    let end = raftkv_raft::Position { index: 1, term: 2 };
    for (notice, kind, body) in [
        (Synced { index: 1, holders: vec![2] }, 0, [&long(1)[..], &[1], &long(2)].concat()),
        (HolderSynced { index: 1 }, 1, long(1).into()),
        (RequestLease { asked_at: time(1) }, 2, long(1).into()),
        (grant, 3, [1, 2, 3].map(long).concat()),
        (RecallLease, 4, Vec::new()),
        (ReturnLease { at: time(1) }, 5, long(1).into()),
        (WantsStretch(true), 6, Vec::new()),
        (WantsStretch(false), 7, Vec::new()),
        (SureVote, 8, Vec::new()),
        (WantsBarrier, 11, Vec::new()),
        (LogEnd(raftkv_raft::LogEnd::Whole(end)), 9, [1, 2].map(long).concat()),
        (LogEnd(raftkv_raft::LogEnd::Damaged(end)), 10, [1, 2].map(long).concat()),
    ] {
        let message = Message::Node(NodeMessage::Notice { term: 7, notice });
        assert_only_encoding(message, &[&[0x60][..], &long(7), &[kind], &body].concat());
    }
}

#[test]
fn a_long_turn_and_the_name_of_a_release_are_bounded() {
    let longest = Message::LongTurn(LongTurn { duration: LONG_TURN_MAX, leads: false });
    assert_eq!(Message::decode(b"\x7a\xff\xff\xff\xff\0"), Ok(longest));
    assert!(Message::decode(&[&b"\x70\0\0\0\x41"[..], &[b'1'; 65]].concat()).is_err());
}

#[test]
fn a_cache_report_ends_with_the_hashes() {
    let (report, bytes) = (Message::Cache(vec![5]), b"\x76\0\0\0\0\0\0\0\0\0\0\x05");
    assert_eq!(bytes_of(&report), bytes);
    assert_eq!(Message::decode(bytes), Ok(report));
    for end in (1..bytes.len()).filter(|end| *end != bytes.len() - 8) {
        assert!(Message::decode(&bytes[..end]).is_err());
    }
    assert!(Message::decode(b"\x76\0\x01\0").is_err());
}

#[test]
fn a_pause_has_its_documented_bytes() {
    let pause = Some((Duration::from_millis(5), crate::redis::PauseScope::All));
    let message = Message::Query { id: 7, query: Query::Pause(PauseOrder { epoch: 2, pause }) };
    let long = u64::to_be_bytes;
    let documented = [&[0x69][..], &long(7), &[10], &long(2), &[1], &long(5), &[1]].concat();
    assert_only_encoding(message, &documented);
}

#[test]
fn an_order_to_save_and_a_report_have_their_documented_bytes() {
    let long = u64::to_be_bytes;
    let order = SaveOrder { number: 2, rdb: true, aof: false, lifts_mark: true };
    let of_order = [&long(2)[..], &[1, 0, 1]].concat();
    let query = Message::Query { id: 7, query: Query::Save(order) };
    assert_only_encoding(query, &[&[0x69][..], &long(7), &[11], &of_order].concat());
    let ledger = SaveLedger { order, settled: 1, last_at_s: 3, count: 4 };
    let own = MemberSaves { ended: 5, last_at_s: 6, is_ready: true, ..MemberSaves::default() };
    let of_own = [&[1][..], &long(5), &long(6), &[0, 1, 0, 0, 0]].concat();
    let documented = [&[0x80][..], &of_order, &long(1), &long(3), &long(4), &of_own].concat();
    assert_only_encoding(Message::Saves(SaveReport { ledger, own: Some(own) }), &documented);
}

#[test]
fn a_forward_names_its_client_before_the_older_fields() {
    let body = ForwardBody::Submission(Request::Get { key: b"a"[..].into() }.into());
    let forward = Forward { id: 41, client: 7, users: 12, term: None, body };
    let numbers = [7, 12, 41].map(u64::to_be_bytes).concat();
    let documented = [b"\x5f", &numbers[..], b"\x10\0\0\0\x01a"].concat();
    assert_only_encoding(Message::Node(NodeMessage::Forward(forward)), &documented);
}

#[test]
fn every_kind_of_forward_has_its_released_bytes_in_every_term() {
    let pop = ForwardBody::RegisterPop { waited_ms: 2, pop: b"pop"[..].into() };
    for (body, documented) in [
        (ForwardBody::Submission(Submission::Script(b"\x3fa"[..].into())), &b"\x11\x3fa"[..]),
        (pop, b"\x11\x3d\0\0\0\0\0\0\0\x02pop"),
        (ForwardBody::WithdrawPop { registration: 3 }, b"\x11\x3c\0\0\0\0\0\0\0\x03"),
        (ForwardBody::Fence, b"\0\0\0\0"),
    ] {
        for term in [1, 2046, 2047, 4094, 4095] {
            let (term, body) = (Some(TermTag::of(term)), body.clone());
            let forward = Forward { id: 1, client: 0, users: 0, term, body };
            assert!(bytes_of(&Message::Node(NodeMessage::Forward(forward))).ends_with(documented));
        }
    }
}
