//! In a snapshot, a delivery is the only element of a hold that has moved it from the empty key to the
//! empty key. No pop makes such a hold. The `cltraft` of an older release can read it, and returns
//! nothing for it, because that list does not have the element.

use super::super::hold::Place;
use super::super::{HeldPop, Holder};
use super::{Deliveries, Delivery, DeliveryId, HeldEntries, Taken};
use crate::util::codec::{Malformed, Reader, put_bool, put_option, put_u64};

impl HeldPop {
    pub(in crate::kv::queues) fn is_saved_delivery(&self) -> bool {
        self.moved_to.as_ref() == Some(&self.key)
    }
}

impl Deliveries {
    pub(in crate::kv::queues) fn saved(&self) -> impl ExactSizeIterator<Item = HeldPop> {
        self.all.iter().map(|(id, delivery)| {
            let mut out = Vec::with_capacity(delivery.bytes());
            put_u64(&mut out, delivery.expires_at);
            put_option(&mut out, delivery.returned_before, put_u64);
            put_bool(&mut out, matches!(delivery.taken, Taken::Entries(_)));
            match &delivery.taken {
                Taken::Elements(hold) => hold.encode(&mut out),
                Taken::Entries(entries) => entries.encode(&mut out),
            }
            HeldPop {
                holder: Holder { node: delivery.node, connection: 0, pop: id.part },
                index: id.index,
                db: 0,
                key: Box::default(),
                place: Place::Head,
                moved_to: Some(Box::default()),
                returns: 0,
                words: vec![out.into()],
                job: None,
            }
        })
    }

    pub(in crate::kv::queues) fn load(&mut self, saved: &HeldPop) -> Result<(), Malformed> {
        let mut reader = Reader::new(&saved.words[0]);
        let expires_at = reader.u64("expiry time")?;
        let returned_before = reader.option("index", |reader| reader.u64("index"))?;
        let taken = if reader.bool("kind of a delivery")? {
            Taken::Entries(HeldEntries::read(&mut reader)?)
        } else {
            Taken::Elements(HeldPop::decode(reader.blob("elements")?)?)
        };
        reader.finish("delivery: bytes after its end")?;
        let delivery = Delivery { node: saved.holder.node, taken, expires_at, returned_before };
        self.insert(DeliveryId { index: saved.index, part: saved.holder.pop }, Box::new(delivery));
        Ok(())
    }
}
