//! Any message, for proptest.

use proptest::collection::vec;
use proptest::prelude::*;
use raftkv_kv::{
    Answer, BackupPart, BackupRequest, Blobs, Change, Command, Condition, EtcdError, EtcdResult,
    FIRST_LEVEL, Failure, FailureCode, Found, Key, LeaderHint, MemberRequest, NEWEST_LEVEL,
    Outcome, Range, ReadOp, Refusal, Request, RequestId, Value, WriteOp,
};
use raftkv_node::{Applicant, DiskSpace, NodeMessage, Standing};
use raftkv_protocol::Limits;
use raftkv_protocol::binary::changes::Streamed;
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::forward::of_fields;
use raftkv_protocol::binary::hello::{Hello, HelloReply, Refused, RefusedCode, Speaker, Welcome};
use raftkv_protocol::binary::peer::NUMBER_MAX;
use raftkv_protocol::binary::proof::Nonce;
use raftkv_raft::{AppendOutcome, Entry, INDEX_MAX, Member, Membership, Message, Payload};
use std::rc::Rc;
use std::time::Duration;

pub fn bytes(up_to: usize) -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..up_to)
}

fn name() -> impl Strategy<Value = String> {
    "[a-zA-Z0-9ñ.-]{0,40}"
}

/// An encoded command of any kind.
fn command() -> impl Strategy<Value = Vec<u8>> {
    let request = proptest::option::of((1..=u64::MAX, any::<u64>()));
    (0..10u8, request, bytes(20), proptest::option::of(bytes(40)), bytes(40), any::<i64>())
        .prop_map(|(kind, request, key, expected, value, delta)| {
            let request = request.map(|(session, sequence)| RequestId { session, sequence });
            let (key, value) = (key.as_slice(), value.as_slice());
            let many;
            let op = match kind {
                0 => return Command::OpenSession.to_bytes(),
                1 => WriteOp::Put { key, value },
                2 => WriteOp::Delete { key },
                3 => WriteOp::CompareAndSet { key, expected: expected.as_deref(), value },
                4 => WriteOp::Increment { key, delta },
                5 => {
                    let condition = match expected.as_deref() {
                        Some(expected) => Condition::Equals(expected),
                        None if delta < 0 => Condition::Absent,
                        None => Condition::Present,
                    };
                    WriteOp::Set { key, value, condition, get: delta % 2 == 0 }
                }
                6 => WriteOp::Remove { key, expected: expected.as_deref(), get: delta < 0 },
                7 => {
                    many = Blobs::to_bytes([key, value, value, key]);
                    WriteOp::PutMany { pairs: Blobs::new(&many).unwrap() }
                }
                8 => {
                    many = Blobs::to_bytes([key, value, key]);
                    WriteOp::DeleteMany { keys: Blobs::new(&many).unwrap() }
                }
                _ => WriteOp::Append { key, value, bytes_max: delta as u32 },
            };
            Command::Write { request, op }.to_bytes()
        })
}

fn held() -> impl Strategy<Value = Value> {
    keyed().prop_map(Value::from)
}

fn keyed() -> impl Strategy<Value = Rc<[u8]>> {
    bytes(20).prop_map(Into::into)
}

fn range() -> impl Strategy<Value = Range> {
    let bounds = (keyed(), proptest::option::of(keyed()), proptest::option::of(keyed()));
    (bounds, any::<(bool, bool, bool, u32)>()).prop_map(
        |((start, end, pattern), (reverse, with_values, partial, keys_max))| Range {
            start,
            end,
            reverse,
            pattern,
            with_values,
            keys_max,
            // Only a forward range can be partial.
            partial: partial && !reverse,
        },
    )
}

fn request() -> impl Strategy<Value = Request> {
    prop_oneof![
        bytes(40).prop_map(|key| Request::Get { key: key.into() }),
        command().prop_map(|command| Request::Write { command: command.into() }),
        Just(Request::Digest),
        vec(keyed(), 0..4).prop_map(|keys| Request::Read(ReadOp::Values(keys))),
        vec(keyed(), 0..4).prop_map(|keys| Request::Read(ReadOp::Lengths(keys))),
        range().prop_map(|range| Request::Read(ReadOp::Range(range))),
        Just(Request::Read(ReadOp::RandomKey)),
        keyed().prop_map(|key| Request::Read(ReadOp::Stat(key))),
        keyed().prop_map(|range| Request::Read(ReadOp::Etcd(range))),
        any::<u16>().prop_map(|level| Request::Member(MemberRequest::Level { level })),
        Just(Request::Backup(BackupRequest::Begin)),
        any::<u64>().prop_map(|index| Request::Backup(BackupRequest::Find { index })),
        any::<(u64, u64, u64)>().prop_map(|(index, term, offset)| Request::Backup(
            BackupRequest::Piece { index, term, offset }
        )),
    ]
}

fn backup_part() -> impl Strategy<Value = BackupPart> {
    prop_oneof![
        Just(BackupPart::Begun),
        Just(BackupPart::NotYet),
        any::<(u64, u64)>().prop_map(|(term, bytes)| BackupPart::Found { term, bytes }),
        keyed().prop_map(BackupPart::Piece),
    ]
}

fn etcd_result() -> impl Strategy<Value = EtcdResult> {
    prop_oneof![
        keyed().prop_map(|answer| Ok(answer.to_vec())),
        proptest::sample::select(&EtcdError::ALL[..]).prop_map(Err)
    ]
}

fn outcome() -> impl Strategy<Value = Outcome> {
    prop_oneof![
        Just(Outcome::Put),
        any::<bool>().prop_map(Outcome::Deleted),
        any::<bool>().prop_map(Outcome::Swapped),
        any::<i64>().prop_map(Outcome::Counter),
        (any::<bool>(), proptest::option::of(held()))
            .prop_map(|(done, old)| Outcome::Changed { done, old }),
        any::<u64>().prop_map(|session| Outcome::SessionOpened { session }),
        etcd_result().prop_map(Outcome::Etcd),
        prop_oneof![
            Just(Refusal::NotAnInteger),
            Just(Refusal::Overflow),
            Just(Refusal::UnknownSession),
            Just(Refusal::StaleSequence),
            Just(Refusal::TooLong),
            Just(Refusal::AnswerForgotten)
        ]
        .prop_map(Outcome::Refused),
    ]
}

fn found() -> impl Strategy<Value = Found> {
    prop_oneof![
        vec(proptest::option::of(held()), 0..4).prop_map(Found::Values),
        vec(proptest::option::of(any::<u32>()), 0..4).prop_map(Found::Lengths),
        (vec(held(), 0..4), proptest::option::of(keyed()))
            .prop_map(|(items, next)| Found::Keys { items, next }),
        etcd_result().prop_map(Found::Etcd),
    ]
}

fn answer() -> impl Strategy<Value = Answer> {
    let leader = proptest::option::of((any::<u64>(), ".{0,30}"));
    prop_oneof![
        (proptest::option::of(bytes(60)), any::<u64>(), any::<u64>()).prop_map(
            |(value, index, leader)| Answer::Value { value: value.map(Into::into), index, leader }
        ),
        (found(), any::<u64>(), any::<u64>()).prop_map(|(found, index, leader)| Answer::Found {
            found,
            index,
            leader
        }),
        (outcome(), any::<u64>(), any::<u64>())
            .prop_map(|(outcome, index, leader)| Answer::Written { outcome, index, leader }),
        any::<(u64, u64, u64, u64)>().prop_map(|(digest, keys, index, leader)| Answer::Digest {
            digest,
            keys,
            index,
            leader
        }),
        (backup_part(), any::<u64>(), any::<u64>())
            .prop_map(|(part, index, leader)| Answer::Backup { part, index, leader }),
        (proptest::sample::select(FailureCode::ALL.to_vec()), ".{0,60}", leader).prop_map(
            |(code, message, leader)| Answer::Failed(Failure {
                code,
                message,
                leader: leader.map(|(id, address)| LeaderHint { id, address }),
            })
        ),
    ]
}

/// Index and term of a log entry. The term is not above `term`.
fn position(term: u64) -> impl Strategy<Value = (u64, u64)> {
    prop_oneof![Just((0, 0)), (1..NUMBER_MAX - 100, 1..=term)]
}

fn append_entries() -> impl Strategy<Value = Message> {
    let numbers = (1..NUMBER_MAX, 0..NUMBER_MAX, 0..NUMBER_MAX);
    numbers.prop_flat_map(|(term, leader_commit, round)| {
        position(term).prop_flat_map(move |(prev_log_index, prev_log_term)| {
            let entry = (prev_log_term.max(1)..=term, proptest::option::of(bytes(40)));
            vec(entry, 0..6).prop_map(move |entries| Message::AppendEntries {
                term,
                prev_log_index,
                prev_log_term,
                leader_commit,
                round,
                entries: log_after(prev_log_index, entries),
            })
        })
    })
}

/// Entries whose terms never fall, as in every log.
fn log_after(prev_log_index: u64, mut entries: Vec<(u64, Option<Vec<u8>>)>) -> Vec<Entry> {
    entries.sort_by_key(|(term, _)| *term);
    let indexes = prev_log_index + 1..;
    let numbered = entries.into_iter().zip(indexes);
    numbered
        .map(|((term, command), index)| {
            let payload = command.map_or(Payload::Noop, |bytes| Payload::Command(bytes.into()));
            Entry { term, index, payload }
        })
        .collect()
}

fn snapshot_message() -> impl Strategy<Value = Message> {
    let data = prop::collection::vec(any::<u8>(), 0..50);
    (1..NUMBER_MAX, 1..NUMBER_MAX, 0..NUMBER_MAX - 50, data, any::<bool>(), any::<bool>()).prop_map(
        |(term, last_included_index, offset, data, done, is_reply)| {
            let last_included_term = term.min(7);
            if is_reply {
                let term = term.max(last_included_term);
                return Message::SnapshotReply {
                    term,
                    last_included_index,
                    last_included_term,
                    offset,
                };
            }
            let data = data.into();
            Message::InstallSnapshot {
                term,
                last_included_index,
                last_included_term,
                offset,
                data,
                done,
            }
        },
    )
}

fn raft_message() -> impl Strategy<Value = Message> {
    let ballot = || (1..NUMBER_MAX).prop_flat_map(|term| (Just(term), position(term)));
    let outcome = prop_oneof![
        (0..NUMBER_MAX).prop_map(|match_index| AppendOutcome::Accepted { match_index }),
        (0..NUMBER_MAX, 0..NUMBER_MAX, 0..NUMBER_MAX, any::<bool>()).prop_map(
            |(prev_log_index, hint_index, hint_term, lost_entries)| AppendOutcome::Rejected {
                prev_log_index,
                hint_index,
                hint_term,
                lost_entries
            }
        ),
    ];
    prop_oneof![
        ballot().prop_map(|(term, (last_log_index, last_log_term))| {
            Message::RequestPreVote { term, last_log_index, last_log_term }
        }),
        ballot().prop_map(|(term, (last_log_index, last_log_term))| {
            Message::RequestVote { term, last_log_index, last_log_term, by_leader: term % 2 == 0 }
        }),
        (1..NUMBER_MAX).prop_map(|term| Message::TimeoutNow { term }),
        (1..NUMBER_MAX, any::<bool>())
            .prop_map(|(term, granted)| Message::PreVoteReply { term, granted }),
        (1..NUMBER_MAX, any::<bool>())
            .prop_map(|(term, granted)| Message::VoteReply { term, granted }),
        append_entries(),
        (1..NUMBER_MAX, 0..NUMBER_MAX, outcome)
            .prop_map(|(term, round, outcome)| Message::AppendReply { term, round, outcome }),
        snapshot_message(),
    ]
}

pub fn peer_message() -> impl Strategy<Value = NodeMessage> {
    prop_oneof![
        raft_message().prop_map(NodeMessage::Raft),
        (any::<u64>(), request(), 0..=INDEX_MAX)
            .prop_map(|(id, request, users)| NodeMessage::Forward(of_fields(id, users, request))),
        (any::<u64>(), answer()).prop_map(|(id, answer)| NodeMessage::ForwardReply { id, answer }),
        membership().prop_map(|membership| NodeMessage::Found(membership.into())),
        (any::<u64>(), name(), name())
            .prop_map(|(id, name, address)| NodeMessage::Applies(Applicant { id, name, address })),
        any::<u64>().prop_map(|question| NodeMessage::AskStanding { question }),
        (any::<u64>(), standing())
            .prop_map(|(question, standing)| NodeMessage::Standing { question, standing }),
        (1..NUMBER_MAX, 0..NUMBER_MAX, 0..NUMBER_MAX).prop_map(|(leader_term, index, term)| {
            NodeMessage::Acknowledged { leader_term, index, term }
        }),
        (prop::sample::select(&DiskSpace::ALL[..]), any::<u16>()).prop_map(|(disk, http_port)| {
            NodeMessage::NodeStatus { disk, http_port, stays_learner: false }
        }),
        (1..NUMBER_MAX, any::<u64>(), any::<Option<u64>>()).prop_map(|(term, asked_at, length)| {
            let asked_at = Duration::from_micros(asked_at);
            match length.map(Duration::from_micros) {
                Some(length) => NodeMessage::Promise { term, asked_at, length },
                None => NodeMessage::RequestPromise { term, asked_at },
            }
        }),
    ]
}

fn membership() -> impl Strategy<Value = Membership> {
    let member = (name(), name(), any::<bool>()).prop_map(|(name, address, is_voter)| Member {
        name,
        address,
        is_voter,
    });
    let members = prop::collection::btree_map(any::<u64>(), member, 0..4);
    let level = prop_oneof![Just(0), FIRST_LEVEL + 1..=NEWEST_LEVEL];
    (any::<u64>(), members, vec(any::<u64>(), 0..4), level).prop_map(
        |(cluster_id, members, removed, level)| {
            let members = members.into_iter().collect();
            Membership { cluster_id, members, removed: removed.into(), level }
        },
    )
}

fn standing() -> impl Strategy<Value = Standing> {
    prop_oneof![
        Just(Standing::Empty),
        Just(Standing::Contacted),
        Just(Standing::Lost),
        (1..=u64::MAX).prop_map(|cluster_id| Standing::Member { cluster_id }),
    ]
}

pub fn request_frame() -> impl Strategy<Value = RequestFrame> {
    let changes = (vec(any::<u8>(), 0..10), proptest::option::of(any::<u64>()))
        .prop_map(|(prefix, from)| RequestBody::Changes { prefix, from });
    let ask = request().prop_map(RequestBody::Ask);
    let log_in = ("[a-z]{1,9}", vec(any::<u8>(), 0..9))
        .prop_map(|(user, password)| RequestBody::LogIn { user, password });
    let body = prop_oneof![ask, Just(RequestBody::Status), changes, log_in];
    (any::<u64>(), body).prop_map(|(id, body)| RequestFrame { id, body })
}

fn streamed() -> impl Strategy<Value = Streamed> {
    let blob = || vec(any::<u8>(), 0..10).prop_map(Rc::from);
    let change = prop_oneof![
        (blob(), blob()).prop_map(|(key, value)| Change::Set { key: Key::from(&*key), value }),
        blob().prop_map(|key| Change::Deleted { key: Key::from(&*key) }),
        Just(Change::Flushed),
    ];
    let changes = (any::<u64>(), vec(change, 0..5), any::<bool>())
        .prop_map(|(index, changes, more)| Streamed::Changes { index, changes, more });
    prop_oneof![
        any::<u64>().prop_map(|from| Streamed::Begun { from }),
        any::<u64>().prop_map(|index| Streamed::Progress { index }),
        changes,
    ]
}

pub fn reply_frame() -> impl Strategy<Value = ReplyFrame> {
    let body = prop_oneof![
        answer().prop_map(ReplyBody::Answer),
        vec((".{0,10}", ".{0,10}"), 0..5).prop_map(ReplyBody::Status),
        streamed().prop_map(ReplyBody::Changes),
    ];
    (any::<u64>(), body).prop_map(|(id, body)| ReplyFrame { id, body })
}

fn limits() -> impl Strategy<Value = Limits> {
    (any::<u32>(), any::<u32>())
        .prop_map(|(key_bytes_max, value_bytes_max)| Limits { key_bytes_max, value_bytes_max })
}

pub fn hello() -> impl Strategy<Value = Hello> {
    let speaker = prop_oneof![
        (
            any::<u64>(),
            any::<u64>(),
            name(),
            standing(),
            name(),
            (limits(), any::<Option<Nonce>>())
        )
            .prop_map(|(node, incarnation, name, standing, address, (limits, nonce))| {
                Speaker::Peer {
                    node,
                    incarnation,
                    name,
                    standing,
                    address,
                    limits: Some(limits),
                    nonce,
                }
            }),
        name().prop_map(|name| Speaker::Client { name }),
    ];
    (any::<u16>(), any::<u16>(), any::<u64>(), speaker).prop_map(|(a, b, cluster_id, speaker)| {
        Hello { version_min: a.min(b), version_max: a.max(b), cluster_id, speaker }
    })
}

pub fn hello_reply() -> impl Strategy<Value = HelloReply> {
    prop_oneof![
        (
            any::<u16>(),
            any::<(u64, u64, u64)>(),
            name(),
            any::<(u32, u32, u32)>(),
            standing(),
            (name(), any::<Option<Nonce>>())
        )
            .prop_map(
                |(
                    version,
                    (cluster_id, node, incarnation),
                    name,
                    (frame, key, value),
                    standing,
                    (address, nonce),
                )| {
                    HelloReply::Welcome(Welcome {
                        version,
                        cluster_id,
                        node,
                        incarnation,
                        name,
                        frame_bytes_max: frame,
                        key_bytes_max: key,
                        value_bytes_max: value,
                        standing,
                        address,
                        nonce,
                    })
                }
            ),
        (any::<u8>(), ".{0,60}").prop_map(|(code, reason)| HelloReply::Refused(Refused {
            code: RefusedCode::from_u8(code),
            reason
        })),
    ]
}
