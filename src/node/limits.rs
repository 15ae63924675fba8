//! The longest keys and values in this cluster. Each node has limits of its own. They should be alike,
//! but differ while an operator changes them node by node. Every node has to store what one node
//! accepts, so the smallest limit counts.

use super::peers::Peers;
use super::{Node, Peer};
use raftkv_kv::entry::op::Op;
use raftkv_kv::{Command, Failure, Limits, Request, TimedOp, Transaction, WriteOp};
use raftkv_raft::{Membership, NodeId};
use raftkv_util::codec::put_u32;
use raftkv_util::vec_map::VecMap;

/// Limits of values from this length on follow from the memory of their nodes, so they may differ.
const DERIVED_VALUE_BYTES_MIN: u32 = 12 * 1024 * 1024;

/// What all members of the cluster accept, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterLimits {
    pub limits: Limits,
    /// The member whose limit for keys is below this node's own.
    pub of_keys: Option<String>,
    /// Like `of_keys`, but for values.
    pub of_values: Option<String>,
}

impl ClusterLimits {
    fn alone(limits: Limits) -> Self {
        ClusterLimits { limits, of_keys: None, of_values: None }
    }

    fn of(own: Limits, others: &VecMap<NodeId, Limits>, membership: &Membership) -> Self {
        let mut smallest = ClusterLimits::alone(own);
        for (id, limits) in others.iter() {
            let Some(member) = membership.members.get(id) else { continue };
            if limits.key_bytes_max < smallest.limits.key_bytes_max {
                smallest.limits.key_bytes_max = limits.key_bytes_max;
                smallest.of_keys = Some(member.name.clone());
            }
            if limits.value_bytes_max < smallest.limits.value_bytes_max {
                smallest.limits.value_bytes_max = limits.value_bytes_max;
                smallest.of_values = Some(member.name.clone());
            }
        }
        smallest
    }

    /// A message, if this node accepts more than others do.
    pub fn trouble(&self, own: &Limits) -> Option<String> {
        let line = |what: &str, name: &Option<String>, limit: u32, own: u32| {
            let name = name.as_ref()?;
            Some(format!("{what} of up to {own} bytes, and {name} takes {limit}"))
        };
        let Limits { key_bytes_max: keys, value_bytes_max: values } = self.limits;
        let keys = line("keys", &self.of_keys, keys, own.key_bytes_max);
        // The default follows from the memory. No operator has made a mistake if it differs.
        let values = line("values", &self.of_values, values, own.value_bytes_max)
            .filter(|_| values < DERIVED_VALUE_BYTES_MIN);
        let both: Vec<String> = keys.into_iter().chain(values).collect();
        (!both.is_empty()).then(|| {
            format!(
                "it would take {}; longer ones are refused: give all nodes the same limits",
                both.join(", ")
            )
        })
    }

    /// Refuses what another member would not accept, and names that member.
    pub(super) fn check(
        &self,
        command: &Command<'_>,
        command_bytes: usize,
        own: &Limits,
    ) -> Result<(), Failure> {
        let keys = Limits { key_bytes_max: self.limits.key_bytes_max, ..*own };
        let values = Limits { value_bytes_max: self.limits.value_bytes_max, ..*own };
        for (limits, name) in [(keys, &self.of_keys), (values, &self.of_values)] {
            let Some(name) = name else { continue };
            limits.check_lengths(command, command_bytes).map_err(|mut failure| {
                failure.message += &format!(
                    "; {name} takes no more, and has to store it as well: nothing was done, give \
                     all nodes the same limits"
                );
                failure
            })?;
        }
        Ok(())
    }
}

/// The limits that other nodes have announced, and what follows from them.
#[derive(Debug)]
pub(super) struct AnnouncedLimits {
    own: Limits,
    others: VecMap<NodeId, Limits>,
    smallest: ClusterLimits,
}

impl AnnouncedLimits {
    pub fn new(own: Limits) -> Self {
        let smallest = ClusterLimits::alone(own);
        AnnouncedLimits { own, others: VecMap::new(), smallest }
    }

    /// What all members accept.
    pub fn smallest(&self) -> &ClusterLimits {
        &self.smallest
    }

    /// Another node has announced its limits. They count as long as it is a member, even while it is
    /// away, because it must store everything when it comes back.
    pub fn add(&mut self, peer: &Peer, peers: &Peers, membership: &Membership) {
        self.others.retain(|id, _| membership.contains(*id) || peers.contains(*id));
        match peer.limits {
            Some(limits) => drop(self.others.insert(peer.id, limits)),
            None => drop(self.others.remove(&peer.id)),
        }
        self.update(membership);
    }

    /// Members may have come or gone.
    pub fn update(&mut self, membership: &Membership) {
        let are_alike = self.others.values().all(|limits| *limits == self.own);
        if !are_alike || self.smallest.limits != self.own {
            self.smallest = ClusterLimits::of(self.own, &self.others, membership);
        }
    }
}

impl Node {
    /// The members may have changed.
    pub(super) fn update_limits(&mut self) {
        self.limits.update(self.raft.membership());
    }

    /// A transaction names its longest reply, and an append its longest result. The node that wrote
    /// those figures may not have met a member with smaller limits yet. Returns whether any was lowered.
    #[cold]
    pub(super) fn lower_limits(&self, request: &mut Request) -> bool {
        let has_lowered_reply = self.lower_reply_limit(request);
        self.lower_append_limits(request) || has_lowered_reply
    }

    /// An append may be nested in a database and a transaction, so its limit is replaced in the bytes.
    fn lower_append_limits(&self, request: &mut Request) -> bool {
        let Request::Write { command } = request else { return false };
        let Ok(Command::Write { op, .. }) = Command::decode(command) else { return false };
        let (mut smallest, mut lowered) = (Vec::new(), None);
        let value_bytes_max = self.limits.smallest.limits.value_bytes_max;
        put_u32(&mut smallest, value_bytes_max);
        op.ops().for_each_step(|step| {
            if let Op::Append { key, bytes_max, .. } = step.op
                && bytes_max > value_bytes_max
            {
                // The key is a part of `command`, and in the log's format the limit follows it.
                let at = key.as_ptr_range().end.addr() - command.as_ptr().addr();
                let bytes = lowered.get_or_insert_with(|| command.to_vec());
                bytes[at..at + smallest.len()].copy_from_slice(&smallest);
            }
        });
        let Some(lowered) = lowered else { return false };
        *command = lowered.into();
        true
    }

    fn lower_reply_limit(&self, request: &mut Request) -> bool {
        let answer_bytes_max = self.config.limits.answer_bytes_max() as u32;
        if let Request::Write { command } = request
            && let Ok(Command::Write { request, op }) = Command::decode(command)
            && let WriteOp::Timed { stamp, op: TimedOp::Transaction(transaction) } = op
            && transaction.answer_bytes_max > answer_bytes_max
        {
            let op = TimedOp::Transaction(Transaction { answer_bytes_max, ..transaction });
            *command =
                Command::Write { request, op: WriteOp::Timed { stamp, op } }.to_bytes().into();
            return true;
        }
        false
    }
}
