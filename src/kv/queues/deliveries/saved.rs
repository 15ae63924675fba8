//! In a snapshot, a delivery is the only element of a hold that has moved it from the empty key to the
//! empty key. No pop makes such a hold. The `cltraft` of an older release can read it, and returns
//! nothing for it, because that list does not have the element.
//!
//! From level 13 on, a delivery ends in its claim. An empty element names the newest revoked pop.

use super::super::hold::Place;
use super::super::{HeldPop, Holder};
use super::{Claim, Deliveries, Delivery, DeliveryId, HeldEntries, Taken};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_bool, put_option, put_u8, put_u64};

impl HeldPop {
    pub(in crate::queues) fn is_saved_delivery(&self) -> bool {
        self.moved_to.as_ref() == Some(&self.key)
    }
}

fn as_hold(holder: Holder, index: Index, element: Vec<u8>) -> HeldPop {
    HeldPop {
        holder,
        index,
        db: 0,
        key: Box::default(),
        place: Place::Head,
        moved_to: Some(Box::default()),
        returns: 0,
        words: vec![element.into()],
        job: None,
    }
}

impl Deliveries {
    pub(in crate::queues) fn saved_count(&self) -> usize {
        self.all.len() + usize::from(self.newest_revoked > 0)
    }

    pub(in crate::queues) fn saved(&self) -> impl Iterator<Item = HeldPop> {
        let revoked = (self.newest_revoked > 0)
            .then(|| as_hold(Holder::default(), self.newest_revoked, Vec::new()));
        let deliveries = self.all.iter().map(|(id, delivery)| {
            let mut out = Vec::with_capacity(delivery.bytes());
            put_u64(&mut out, delivery.expires_at);
            put_option(&mut out, delivery.returned_before, put_u64);
            put_bool(&mut out, matches!(delivery.taken, Taken::Entries(_)));
            match &delivery.taken {
                Taken::Elements(hold) => hold.encode(&mut out),
                Taken::Entries(entries) => entries.encode(&mut out),
            }
            if delivery.claim != Claim::NotNeeded {
                put_u8(&mut out, delivery.claim as u8);
            }
            as_hold(Holder { node: delivery.node, connection: 0, pop: id.part }, id.index, out)
        });
        deliveries.chain(revoked)
    }

    pub(in crate::queues) fn load(&mut self, saved: &HeldPop) -> Result<(), Malformed> {
        let mut reader = Reader::new(&saved.words[0]);
        if reader.is_empty() {
            self.newest_revoked = saved.index;
            return Ok(());
        }
        let expires_at = reader.u64("expiry time")?;
        let returned_before = reader.option("index", |reader| reader.u64("index"))?;
        let taken = if reader.bool("kind of a delivery")? {
            Taken::Entries(HeldEntries::read(&mut reader)?)
        } else {
            Taken::Elements(HeldPop::decode(reader.blob("elements")?)?)
        };
        let claim = match reader.rest() {
            [] => Claim::NotNeeded,
            [1] => Claim::Awaited,
            [2] => Claim::Made,
            _ => return Err(Malformed("delivery: bytes after its end")),
        };
        let node = saved.holder.node;
        let delivery = Delivery { node, taken, expires_at, returned_before, claim };
        self.insert(DeliveryId { index: saved.index, part: saved.holder.pop }, Box::new(delivery));
        Ok(())
    }
}
