//! The distances between the vector of a query and documents.

use super::documents::{Document, Documents};
use super::meter::Meter;
use super::query::Distance;
use super::record::Class;
use super::records::RECORD_WORK;
use super::sets::{Mask, number_at};
use raftkv_util::cpu::warm_bytes;

/// The work on sketches between two chances to pause.
const PART_WORK: usize = 3000;

impl Distance {
    /// The distance to the document's nearest vector, if that is within the radius.
    pub async fn of(&self, document: &Document, meter: &Meter) -> Option<f64> {
        meter.spend(RECORD_WORK).await;
        let vectors = document.record.entries().payload(Class::Vectors(self.probe.field))?;
        let mut least = f64::NAN;
        for vector in vectors.chunks_exact(self.probe.shape.stored_bytes()) {
            least = least.min(self.probe.distance(vector));
            meter.spend(self.probe.work()).await;
        }
        self.radius.is_none_or(|radius| least <= radius).then_some(least)
    }

    /// Each place with a distance that its document is not below.
    pub async fn bounds(
        &self,
        window: usize,
        places: &Mask,
        documents: &Documents,
        meter: &Meter,
    ) -> Vec<(usize, f64)> {
        let mut bounds = Vec::from_iter(places.places().map(|place| (place, f64::NEG_INFINITY)));
        let Some(probe) = &self.probe.sketch else { return bounds };
        let sketches =
            Vec::from_iter(bounds.iter().map(|it| documents.sketches_at(number_at(window, it.0))));
        let bytes_at = |at: usize| probe.bytes_in(sketches.get(at).copied().flatten());
        let (ahead, part_len) = (probe.warmed_ahead(), 1 + PART_WORK / probe.work());
        (0..ahead).for_each(|at| warm_bytes(bytes_at(at)));
        for (before, part) in bounds.chunks_mut(part_len).enumerate() {
            for (at, (_, bound)) in (before * part_len..).zip(&mut *part) {
                let least =
                    sketches[at].and_then(|it| probe.least_distance(it, bytes_at(at + ahead)));
                *bound = least.unwrap_or(*bound);
            }
            meter.spend(part.len() * probe.work()).await;
        }
        bounds
    }

    /// Those of the places whose documents are within the radius.
    pub async fn within(
        &self,
        window: usize,
        places: &Mask,
        documents: &Documents,
        meter: &Meter,
    ) -> Mask {
        let mut near = Mask::default();
        for (place, bound) in self.bounds(window, places, documents, meter).await {
            if self.radius.is_none_or(|radius| bound <= radius)
                && self.of(documents.at(number_at(window, place)), meter).await.is_some()
            {
                near.add(place);
            }
        }
        near
    }
}
