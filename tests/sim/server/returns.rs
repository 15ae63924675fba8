//! Elements that a blocking pop has taken, and that a later entry puts back.
//!
//! Such a pop did not happen for its client, though others may have missed the element meanwhile. So the
//! oracle gets the pop and the push as operations of nobody. No element may return that a client has
//! received.

use super::cluster::Cluster;
use super::oracle::{NOBODY, Operation, Outcome};
use raftkv_raft::Index;

const RETURN_POP: u8 = 44;
const SETTLE_DELIVERIES: u8 = 56;
const REVOKE_DELIVERIES: [u8; 2] = [53, 0];
/// Pushes the first argument behind those further ones that lie at the head of the list.
const PUSH_BEHIND: &str = "local t={ARGV[1]} for i=2,#ARGV do \
    if redis.call('lindex',KEYS[1],0)==ARGV[i] then table.insert(t,2,redis.call('lpop',KEYS[1])) end \
    end redis.call('lpush',KEYS[1],unpack(t))";

/// A blocking pop with a tag.
pub struct Pop {
    pub index: Index,
    /// So many tags precede it.
    pub place: usize,
    /// The key, and an element or a member and its score.
    pub words: Vec<String>,
}

#[derive(Debug)]
pub enum Returned {
    /// Below level 10, an entry repeats the words of the pop's reply.
    Words(Vec<String>),
    Entry(Index),
}

impl Returned {
    /// Follows these entries and both envelopes in docs/internals/peer-protocol.md. `None`: it is
    /// another entry.
    pub fn read(command: &[u8], reply: &str) -> Option<Vec<Returned>> {
        fn text(bytes: &mut &[u8]) -> Option<String> {
            let length = u32::from_be_bytes(bytes.split_off(..4)?.try_into().ok()?);
            String::from_utf8(bytes.split_off(..length as usize)?.to_vec()).ok()
        }
        let command = match command.first() {
            Some(29) => command.get(21..)?,
            Some(47) => command.get(29..)?,
            _ => command,
        };
        if command.first() == Some(&SETTLE_DELIVERIES) || command.starts_with(&REVOKE_DELIVERIES) {
            let indexes = reply.lines().skip(1).map(|it| it[1..].parse().expect("an index"));
            return Some(indexes.map(Returned::Entry).collect());
        }
        let mut rest = command.strip_prefix(&[RETURN_POP])?.get(4 + 32 + 1..)?;
        let mut words = vec![text(&mut rest)?];
        let [_, 0, _, _, _, _, _, rest @ ..] = rest else { return None };
        let mut rest = rest;
        words.extend(std::iter::from_fn(|| text(&mut rest)));
        Some(vec![Returned::Words(words)])
    }

    fn matches(&self, pop: &Pop) -> bool {
        match self {
            Returned::Words(words) => pop.words.starts_with(&words[..2]),
            Returned::Entry(index) => *index == pop.index,
        }
    }
}

fn add_write(history: &mut Vec<Operation>, line: String) -> usize {
    let (connection, lines) = (NOBODY + history.len(), vec![line]);
    history.push(Operation {
        connection,
        lines,
        is_write: true,
        sent_at: 0,
        outcome: Outcome::Unknown,
    });
    history.len() - 1
}

/// Returns the writes in the order of the log.
pub fn add_to_history(history: &mut Vec<Operation>, cluster: &Cluster) -> Vec<usize> {
    let journal = cluster.journal.borrow();
    let (mut writes, mut pushes) = (journal.tags.clone(), Vec::new());
    let mut returned_at = vec![None; journal.pops.len()];
    for (place, returned) in &journal.returns {
        let is_received = |pop: &Pop| {
            let number = journal.tags[pop.place];
            // A pop that has timed out counts as a read, and one that was repeated got a later element.
            let is_last =
                history[number].is_write && !journal.tags[pop.place + 1..].contains(&number);
            is_last && matches!(history[number].outcome, Outcome::Done { .. })
        };
        let earlier = journal.pops.iter().enumerate().filter(|(_, pop)| pop.place < *place);
        let found = earlier
            .filter(|(_, pop)| returned.matches(pop))
            .max_by_key(|(rank, pop)| (returned_at[*rank].is_none(), !is_received(pop)));
        // The oracle does not know the keys of other pops.
        let Some((rank, pop)) = found else { continue };
        assert!(returned_at[rank].replace(*place).is_none(), "{:?} returns twice", pop.words);
        let (key, element, score) = (&pop.words[0], &pop.words[1], pop.words.get(2));
        let is_delivery = matches!(returned, Returned::Entry(_));
        assert!(!is_received(pop), "{:?} returns, but its client has it", pop.words);
        let name = if score.is_some() { "ZPOPMIN" } else { "LPOP" };
        writes[pop.place] = add_write(history, format!("{name} {key}"));
        let older = journal.pops[..rank].iter().zip(&returned_at);
        let ahead: String = older
            .filter(|(it, at)| is_delivery && it.words[0] == *key && **at > Some(pop.place))
            .flat_map(|(it, _)| [" ", &it.words[1]])
            .collect();
        let push = match score {
            Some(score) => format!("ZADD {key} NX {score} {element}"),
            None => format!("EVAL {} 1 {key} {element}{ahead}", PUSH_BEHIND.replace(' ', "\t")),
        };
        pushes.push((*place, add_write(history, push)));
    }
    for (place, push) in pushes.into_iter().rev() {
        writes.insert(place, push);
    }
    writes
}
