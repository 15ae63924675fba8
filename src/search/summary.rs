//! One byte of each posting, which mostly spares a search the document's record.
//!
//! ```text
//! summary: | the term's frequency: 5 bits | a later text field has it | the second | the first |
//! ```

use super::definition::{Definition, FieldKind};
use super::extraction::frequency_of;
use super::index::Schema;
use super::postings::POSTED_BYTES_MAX;
use super::query::TextFields;
use super::record::{Payload, is_stem_label, is_text_label};

const FIELD_BITS: u32 = 3;
const ALL_FIELDS: u8 = (1 << FIELD_BITS) - 1;
const LATER_FIELDS: u8 = 1 << (FIELD_BITS - 1);
const FREQUENCY_MAX: u32 = u8::MAX as u32 >> FIELD_BITS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Summary(pub u8);

impl Summary {
    /// The frequency is too high, or the label may have been cut.
    const UNKNOWN: Summary = Summary(0);
    /// That of a tag or a number.
    pub const PLAIN: Summary = Summary(1 << FIELD_BITS | ALL_FIELDS);

    /// From an entry of a record.
    pub fn of(label: &[u8], payload: Payload, schema: &Schema) -> Summary {
        if label.len() >= POSTED_BYTES_MAX {
            return Summary::UNKNOWN;
        }
        if !is_text_label(label) {
            return Summary::PLAIN;
        }
        let (mut frequency, mut fields) = (0u32, 0);
        for (field, _) in payload.occurrences() {
            let added = frequency_of(&schema.definition.fields[field], is_stem_label(label));
            frequency = frequency.saturating_add(added);
            if frequency > FREQUENCY_MAX {
                return Summary::UNKNOWN;
            }
            fields |= schema.field_bits.bits[field];
        }
        Summary((frequency as u8) << FIELD_BITS | fields)
    }

    #[inline]
    pub fn frequency(self) -> u32 {
        u32::from(self.0) >> FIELD_BITS
    }
}

/// The bit of each field of a schema. Only text fields have one.
pub(super) struct FieldBits {
    bits: Vec<u8>,
    later_fields: usize,
}

impl FieldBits {
    pub fn of(definition: &Definition) -> FieldBits {
        let (mut bits, mut texts) = (Vec::new(), 0);
        for field in &definition.fields {
            let is_text = matches!(field.kind, FieldKind::Text { .. });
            bits.push(u8::from(is_text) << texts.min(FIELD_BITS - 1));
            texts += u32::from(is_text);
        }
        FieldBits { later_fields: texts.saturating_sub(FIELD_BITS - 1) as usize, bits }
    }

    pub fn filter(&self, wanted: &TextFields) -> FieldFilter {
        let Some(wanted) = wanted else { return FieldFilter { sure: ALL_FIELDS, possible: 0 } };
        let bits = wanted.iter().map(|field| self.bits[*field]);
        let possible = bits.clone().fold(0, |all, bit| all | bit);
        let has_all_later = bits.filter(|bit| *bit == LATER_FIELDS).count() == self.later_fields;
        FieldFilter {
            sure: if has_all_later { possible } else { possible & !LATER_FIELDS },
            possible,
        }
    }
}

/// The bits of the fields in which a lookup wants its words.
#[derive(Clone, Copy)]
pub(super) struct FieldFilter {
    sure: u8,
    possible: u8,
}

impl FieldFilter {
    /// `None` if only the record can tell.
    #[inline]
    pub fn accepts(self, summary: Summary) -> Option<bool> {
        if summary.0 & self.sure != 0 {
            return Some(true);
        }
        (summary != Summary::UNKNOWN && summary.0 & self.possible == 0).then_some(false)
    }
}
