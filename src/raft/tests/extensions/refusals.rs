//! What a refusal says. Operators and logs show these texts, so each names its own reason.

use raftkv_raft::{ChangeError, Contradiction, Distrust, HandoverError};
use std::collections::BTreeSet;

#[test]
fn every_refusal_says_why_in_one_line_of_its_own() {
    let changes = [
        ChangeError::NotLeader,
        ChangeError::TermNotBegun,
        ChangeError::UnderWay,
        ChangeError::HandingOver,
        ChangeError::AlreadyMember,
        ChangeError::WasRemoved,
        ChangeError::NotAMember,
        ChangeError::AlreadyVoter,
        ChangeError::NotCaughtUp,
        ChangeError::WouldLoseQuorum,
        ChangeError::TooMany,
    ];
    let handovers = [
        HandoverError::NotLeader,
        HandoverError::UnderWay,
        HandoverError::NotAVoter,
        HandoverError::Silent,
    ];
    let cause = "its end is missing";
    let messages = [
        Contradiction { term: 1, known: 2, claims: 3 }.into(),
        Distrust::TermJump { own: 1, theirs: 9 },
        Distrust::IndexJump { own: 1, theirs: 9 },
        Distrust::NeverSent,
        Distrust::Stranger,
        Distrust::OtherCluster,
        Distrust::Committed { index: 9 },
        Distrust::Members { index: 9 },
        Distrust::Unreadable { index: 9, cause },
        Distrust::Snapshot { index: 9, cause },
    ];
    for texts in [
        changes.map(|error| error.to_string()).to_vec(),
        handovers.map(|error| error.to_string()).to_vec(),
        messages.map(|error| error.to_string()).to_vec(),
    ] {
        assert!(texts.iter().all(|text| text.len() > 10 && !text.contains('\n')), "{texts:?}");
        assert_eq!(texts.iter().collect::<BTreeSet<_>>().len(), texts.len(), "{texts:?}");
    }
}
