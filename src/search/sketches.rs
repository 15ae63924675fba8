//! *Sketches*: copies of vectors with 8 bits for each element, and the length of their rounding error.
//!
//! A sketch gives a lower bound of a distance from a quarter of the memory, by a sum of integers. A
//! search computes the distance itself only if the bound does not rule the document out. So its results
//! are exact, and depend neither on sketches nor on the CPU.
//!
//! ```text
//! sketch: | field: 2 | dimensions: 2 | scale: f32 | error: f32 | length: f32 | codes: 1 each |
//! ```

use super::definition::{ElementType, Metric, VectorField};
use super::vectors::sum_in_lanes;
use raftkv_util::cpu::product;
use std::ops::RangeInclusive;
use std::rc::Rc;

const HEAD_BYTES: usize = 16;
/// With fewer, the head would save too little.
const DIMENSIONS_MIN: usize = 32;
/// A document has sketches of so many fields, because a search passes all that come before its own.
const FIELDS_MAX: usize = 8;
const WARMED_BYTES: usize = 4096;
/// With such lengths, the floats of a distance neither overflow nor lose much by underflow.
const LENGTHS: RangeInclusive<f64> = 1e-10..=1e10;

impl VectorField {
    /// Integers are their own sketches, so a copy would only take memory.
    pub(super) fn has_sketches(&self) -> bool {
        let is_integer = matches!(self.element, ElementType::Int8 | ElementType::Uint8);
        !is_integer && self.dimensions >= DIMENSIONS_MIN
    }
}

/// A vector is `scale` times its codes, plus a vector that is no longer than `error`.
#[derive(Clone, Copy)]
struct Rounding {
    scale: f32,
    error: f32,
    length: f32,
}

/// The codes of a stored vector, from `-code_max` to `code_max`.
fn round(shape: &VectorField, stored: &[u8], code_max: i16) -> Option<(Rounding, Vec<i16>)> {
    /// A sum with this has its integer part in its lowest bits.
    const ROUNDER: f64 = (3u64 << 51) as f64;
    let (elements, divisor) = (shape.elements(stored), f64::from(shape.length(stored)));
    let length = sum_in_lanes(&elements, &elements, |it, _| it * it).sqrt();
    if !LENGTHS.contains(&length) {
        return None;
    }
    // The bits of positive floats have their order.
    let highest = elements.iter().map(|it| (*it as f32).abs().to_bits() as i32).max()?;
    let step = f64::from(f32::from_bits(highest as u32)) / f64::from(code_max);
    let inverse = step.recip();
    let codes = Vec::from_iter(elements.iter().map(|it| (it * inverse + ROUNDER).to_bits() as i16));
    let scale = (step / divisor) as f32;
    let step = f64::from(scale) * divisor;
    let error = sum_in_lanes(&elements, &codes, |it, code| {
        let error = it - step * f64::from(code);
        error * error
    });
    let error = ((error.sqrt() / divisor) as f32).next_up();
    Some((Rounding { scale, error, length: (length / divisor) as f32 }, codes))
}

/// The sketches of a document while they are made.
#[derive(Default)]
pub(super) struct SketchWriter {
    bytes: Vec<u8>,
    fields: usize,
}

impl SketchWriter {
    /// `stored` has the vectors of the field. Only a single one gets a sketch.
    pub fn add(&mut self, field: usize, shape: &VectorField, stored: &[u8]) {
        if shape.has_sketches()
            && stored.len() == shape.stored_bytes()
            && self.fields < FIELDS_MAX
            && let Some((Rounding { scale, error, length }, codes)) = round(shape, stored, 127)
        {
            self.fields += 1;
            self.bytes.reserve_exact(HEAD_BYTES + codes.len());
            self.bytes
                .extend([field, codes.len()].map(|it| (it as u16).to_le_bytes()).as_flattened());
            self.bytes.extend([scale, error, length].map(f32::to_le_bytes).as_flattened());
            self.bytes.extend(codes.iter().map(|code| *code as u8));
        }
    }

    pub fn finish(self) -> Option<Sketches> {
        (self.fields > 0).then(|| Sketches(self.bytes.into()))
    }
}

/// They are apart from the record, so that the allocator puts those of many documents side by side.
#[derive(Clone)]
pub(super) struct Sketches(Rc<[u8]>);

impl Sketches {
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    #[inline]
    fn of(&self, field: usize) -> Option<(Rounding, &[u8])> {
        let mut rest = &self.0[..];
        loop {
            let head = rest.split_off(..HEAD_BYTES)?;
            let short = |at: usize| usize::from(u16::from_le_bytes(head.as_chunks().0[at]));
            let codes = rest.split_off(..short(1))?;
            if short(0) == field {
                let [scale, error, length] =
                    [1, 2, 3].map(|at| f32::from_le_bytes(head.as_chunks().0[at]));
                return Some((Rounding { scale, error, length }, codes));
            }
        }
    }
}

/// The vector of a query, with codes of up to 16 bits.
pub(super) struct ProbeSketch {
    field: usize,
    is_l2: bool,
    rounding: Rounding,
    codes: Vec<i16>,
    /// The most that floats can change a distance, relative to the size of its terms.
    float_error: f64,
}

impl ProbeSketch {
    pub fn new(field: usize, shape: &VectorField, stored: &[u8]) -> Option<ProbeSketch> {
        // The sum of the products must fit its 32 bits.
        let code_max = (i32::MAX as usize / 127 / shape.dimensions).min(i16::MAX as usize) as i16;
        let (rounding, codes) = shape.has_sketches().then(|| round(shape, stored, code_max))??;
        // Twice what `sum_in_lanes` and the few operations around it can lose.
        let float_error = (shape.dimensions / 32 + 80) as f64 * f64::from(f32::EPSILON);
        Some(ProbeSketch { field, is_l2: shape.metric == Metric::L2, rounding, codes, float_error })
    }

    /// The work of one bound.
    pub fn work(&self) -> usize {
        20 + self.codes.len() / 12
    }

    /// So many sketches should be on their way from memory while one is read.
    pub fn warmed_ahead(&self) -> usize {
        WARMED_BYTES.div_ceil(HEAD_BYTES + self.codes.len())
    }

    /// What a bound will read. It guesses that the wanted sketch comes first, since looking would wait.
    #[inline]
    pub fn bytes_in<'a>(&self, sketches: Option<&'a Sketches>) -> &'a [u8] {
        sketches.map_or(&[], |it| &it.0[..it.0.len().min(HEAD_BYTES + self.codes.len())])
    }

    /// No more than what `Probe::distance` gives for the sketched vector. Meanwhile `later` is warmed.
    #[inline]
    pub fn least_distance(&self, sketches: &Sketches, later: &[u8]) -> Option<f64> {
        let (other, codes) = sketches.of(self.field)?;
        let wide = |it: Rounding| [it.scale, it.error, it.length].map(f64::from);
        let ([own_scale, own_error, own_length], [scale, error, length]) =
            (wide(self.rounding), wide(other));
        let estimate = own_scale * scale * f64::from(product(&self.codes, codes, later));
        // By the inequality of Cauchy and Schwarz.
        let highest = estimate + own_length * error + own_error * (length + error);
        Some(if self.is_l2 {
            let (squares, size) = (own_length * own_length + length * length, own_length + length);
            squares - 2.0 * highest - self.float_error * size * size
        } else {
            1.0 - highest - self.float_error * (1.0 + own_length * length)
        })
    }
}
