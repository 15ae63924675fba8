//! A client like Lettuce: all threads of an application share one connection, so it never pauses. It
//! reads only now and then, drops unread replies when a send fails, and resends what is unanswered. A
//! planned stop must double none of its writes.

use super::Run;
use super::client::{Client, Lost};
use super::excuses::{Complaint, Event, Harm};
use crate::world::{MS, Micros};
use std::collections::VecDeque;

const SEND_EVERY: Micros = 5 * MS;
const SENDS_PER_READ: usize = 20;
/// The application's threads, each of which waits for one reply.
const UNANSWERED_MAX: usize = 200;

/// Sets one bit. The reply is the old bit, and so shows a repetition.
struct Write {
    bit: usize,
    sent_at: Micros,
    /// The connections on which it got no reply.
    lost: Vec<Complaint<'static>>,
}

impl Write {
    fn send(&mut self, run: &Run, client: &mut Client<'_>) {
        self.sent_at = run.cluster.now();
        client.send(&[format!("SETBIT shared {} 1", self.bit)]);
    }

    fn check(&self, run: &Run, reply: &str) {
        let is_excused = |lost: &Complaint<'_>| {
            let events = run.cluster.events(&lost.during);
            events.iter().any(|it| it.0 == Event::Reset(lost.connection))
                || run.cluster.is_excused(lost)
        };
        assert!(
            reply != ":1" || self.lost.iter().any(is_excused),
            "write {} was done twice, after {:?}",
            self.bit,
            self.lost
        );
    }
}

pub async fn write_and_resend(run: &Run) {
    let (mut bits, mut unanswered) = (0.., VecDeque::<Write>::new());
    while !run.is_healed() {
        let mut client = run.connect().await;
        // The other clients judge errors, because they know when the request behind each was sent.
        client.needs_excuses = false;
        client.timeout = 0;
        unanswered.iter_mut().for_each(|write| write.send(run, &mut client));
        let has_replies = use_until_closed(run, &mut client, &mut bits, &mut unanswered).await;
        let (node, connection, now) = (client.node, client.id, run.cluster.now());
        for write in &mut unanswered {
            let during = write.sent_at..now;
            write.lost.push(Complaint { harm: Harm::Duplicate, node, connection, during });
        }
        let events = run.cluster.events(&(now..now));
        if has_replies && events.iter().any(|it| it.0 == Event::PlannedStop(node)) {
            run.count("a shared connection ends in a planned stop");
        }
    }
}

/// Returns whether the node has answered anything.
async fn use_until_closed(
    run: &Run,
    client: &mut Client<'_>,
    bits: &mut impl Iterator<Item = usize>,
    unanswered: &mut VecDeque<Write>,
) -> bool {
    let mut has_replies = false;
    while !run.is_healed() {
        for _ in 0..SENDS_PER_READ {
            if run.cluster.tcp.borrow().ends[client.id].error.is_some() {
                return has_replies;
            }
            if unanswered.len() < UNANSWERED_MAX {
                let bit = bits.next().expect("there are many");
                let mut write = Write { bit, sent_at: 0, lost: Vec::new() };
                write.send(run, client);
                unanswered.push_back(write);
            }
            run.cluster.sleep(SEND_EVERY).await;
        }
        loop {
            let reply = match client.receive().await {
                Ok(reply) => reply,
                Err(Lost::TimedOut) => break,
                Err(Lost::Closed) => return has_replies,
            };
            unanswered.pop_front().expect("a reply has a command").check(run, &reply);
            has_replies = true;
            if reply.starts_with("-NOAUTH") {
                // The client itself gives these up, so they are not sent again.
                unanswered.clear();
                return has_replies;
            }
        }
    }
    has_replies
}
