//! Vectors and their exact distances.
//!
//! A stored vector has its elements in little-endian order, as clients send them. For the cosine, floats
//! of 32 and 64 bits are scaled to length 1. Narrower elements would lose precision by that, so their
//! length follows them as an `f32`.

use super::definition::{ElementType, Metric, VectorField};
use super::sketches::ProbeSketch;
use raftkv_util::half_floats::{from_bfloat16, from_float16, to_bfloat16, to_float16};
use std::iter::Sum;
use std::ops::{AddAssign, Mul, Sub};

/// Separate sums let the compiler use vector instructions. Their number is fixed, so every CPU gives the
/// same bits.
const LANES: usize = 32;

impl ElementType {
    pub(super) fn bytes(self) -> usize {
        match self {
            ElementType::Float64 => 8,
            ElementType::Float32 => 4,
            ElementType::BFloat16 | ElementType::Float16 => 2,
            ElementType::Int8 | ElementType::Uint8 => 1,
        }
    }

    /// Appends a number of a JSON document. Returns false if an integer type cannot hold it.
    pub(super) fn put(self, out: &mut Vec<u8>, number: f64) -> bool {
        match self {
            ElementType::Float64 => out.extend(number.to_le_bytes()),
            ElementType::Float32 => out.extend((number as f32).to_le_bytes()),
            ElementType::BFloat16 => out.extend(to_bfloat16(number as f32).to_le_bytes()),
            ElementType::Float16 => out.extend(to_float16(number as f32).to_le_bytes()),
            ElementType::Int8 if f64::from(number as i8) == number => out.push(number as i8 as u8),
            ElementType::Uint8 if f64::from(number as u8) == number => out.push(number as u8),
            ElementType::Int8 | ElementType::Uint8 => return false,
        }
        true
    }

    fn decode(self, elements: &[u8]) -> Vec<f64> {
        fn all<const N: usize, T: Into<f64>>(
            bytes: &[u8],
            read: impl Fn([u8; N]) -> T,
        ) -> Vec<f64> {
            bytes.as_chunks().0.iter().map(|it| read(*it).into()).collect()
        }
        match self {
            ElementType::Float64 => all(elements, f64::from_le_bytes),
            ElementType::Float32 => all(elements, f32::from_le_bytes),
            ElementType::BFloat16 => all(elements, from_bfloat16),
            ElementType::Float16 => all(elements, from_float16),
            ElementType::Int8 => all(elements, i8::from_le_bytes),
            ElementType::Uint8 => all(elements, u8::from_le_bytes),
        }
    }
}

impl VectorField {
    /// The length of a vector as a client sends it.
    pub(super) fn blob_bytes(&self) -> usize {
        self.dimensions * self.element.bytes()
    }

    fn stores_length(&self) -> bool {
        self.metric == Metric::Cosine && self.element.bytes() < 4
    }

    pub(super) fn stored_bytes(&self) -> usize {
        self.blob_bytes() + if self.stores_length() { size_of::<f32>() } else { 0 }
    }

    /// Appends the stored form of a blob.
    pub(super) fn put_stored(&self, out: &mut Vec<u8>, blob: &[u8]) {
        if self.metric != Metric::Cosine {
            return out.extend_from_slice(blob);
        }
        let elements = self.element.decode(blob);
        let length = elements.iter().map(|it| it * it).sum::<f64>().sqrt();
        match self.element {
            ElementType::Float64 => {
                out.extend(elements.iter().flat_map(|it| (it / length).to_le_bytes()));
            }
            ElementType::Float32 => {
                let scaled = elements.iter().map(|it| (*it as f32 / length as f32).to_le_bytes());
                out.extend_from_slice(Vec::from_iter(scaled).as_flattened());
            }
            _ => {
                out.extend_from_slice(blob);
                out.extend((length as f32).to_le_bytes());
            }
        }
    }

    pub(super) fn elements(&self, stored: &[u8]) -> Vec<f64> {
        self.element.decode(&stored[..self.blob_bytes()])
    }

    /// What the elements have yet to be divided by.
    pub(super) fn length(&self, stored: &[u8]) -> f32 {
        stored[self.blob_bytes()..].try_into().map_or(1.0, f32::from_le_bytes)
    }
}

/// The vector of a query.
pub(super) struct Probe {
    pub field: usize,
    pub shape: VectorField,
    /// The elements, if the field has floats of 64 bits.
    wide: Vec<f64>,
    /// The elements, for all other types.
    narrow: Vec<f32>,
    length: f32,
    pub sketch: Option<ProbeSketch>,
}

impl Probe {
    pub fn new(field: usize, shape: &VectorField, blob: &[u8]) -> Result<Probe, String> {
        if blob.len() != shape.blob_bytes() {
            return Err(format!(
                "Error parsing vector similarity query: query vector blob size ({}) does not match \
                 index's expected size ({}).",
                blob.len(),
                shape.blob_bytes()
            ));
        }
        let mut stored = Vec::new();
        shape.put_stored(&mut stored, blob);
        let (mut wide, mut narrow) = (shape.elements(&stored), Vec::new());
        if shape.element != ElementType::Float64 {
            narrow = std::mem::take(&mut wide).into_iter().map(|it| it as f32).collect();
        }
        let (length, sketch) = (shape.length(&stored), ProbeSketch::new(field, shape, &stored));
        Ok(Probe { field, shape: shape.clone(), wide, narrow, length, sketch })
    }

    /// The work of one distance.
    pub fn work(&self) -> usize {
        50 + self.shape.dimensions / if self.shape.element == ElementType::Float32 { 2 } else { 1 }
    }

    /// The square of the Euclidean distance, or 1 minus the inner product or the cosine.
    pub fn distance(&self, stored: &[u8]) -> f64 {
        let is_l2 = self.shape.metric == Metric::L2;
        let (own, other) = (&self.narrow[..], &stored[..self.shape.blob_bytes()]);
        let sum = match self.shape.element {
            ElementType::Float64 => {
                let sum = sum(is_l2, &self.wide, other, f64::from_le_bytes);
                return if is_l2 { sum } else { 1.0 - sum };
            }
            ElementType::Float32 => sum(is_l2, own, other, f32::from_le_bytes),
            ElementType::BFloat16 => sum(is_l2, own, other, from_bfloat16),
            ElementType::Float16 => sum(is_l2, own, other, from_float16),
            ElementType::Int8 => sum(is_l2, own, other, |[byte]| f32::from(byte as i8)),
            ElementType::Uint8 => sum(is_l2, own, other, |[byte]| f32::from(byte)),
        };
        f64::from(if is_l2 { sum } else { 1.0 - sum / (self.length * self.shape.length(stored)) })
    }
}

/// The sum of the squared differences, or of the products.
fn sum<const N: usize, T>(is_l2: bool, own: &[T], other: &[u8], read: impl Fn([u8; N]) -> T) -> T
where
    T: Copy + Default + AddAssign + Sub<Output = T> + Mul<Output = T> + Sum,
{
    let other = other.as_chunks().0;
    if is_l2 {
        sum_in_lanes(own, other, |own, other| {
            let difference = own - read(other);
            difference * difference
        })
    } else {
        sum_in_lanes(own, other, |own, other| own * read(other))
    }
}

#[inline(never)]
pub(super) fn sum_in_lanes<T, E>(own: &[T], other: &[E], term: impl Fn(T, E) -> T) -> T
where
    T: Copy + Default + AddAssign + Sum,
    E: Copy,
{
    let mut sums = [T::default(); LANES];
    let (own, own_rest) = own.as_chunks::<LANES>();
    let (other, other_rest) = other.as_chunks::<LANES>();
    for (own, other) in own.iter().zip(other) {
        for lane in 0..LANES {
            sums[lane] += term(own[lane], other[lane]);
        }
    }
    let rest = own_rest.iter().zip(other_rest).map(|(own, other)| term(*own, *other));
    sums.into_iter().chain(rest).sum()
}
