//! Positions on the earth, the scores that stand for them, and the distances between them.
//!
//! A score is a geohash of 52 bits: the column of a grid in its odd bits, and the row in its even bits.
//! So each cell of a coarser grid is one range of scores.
//!
//! Results get into the state, so the trigonometry is that of `libm`. The standard library's is the
//! platform's, and differs in the last bit.

use libm::{asin, cos, sin};
use std::f64::consts::{FRAC_PI_2, PI};
use std::ops::{Range, RangeInclusive};

const LONGITUDE_MAX: f64 = 180.0;
/// The edge of the Web Mercator projection.
const LATITUDE_MAX: f64 = 85.051_128_78;
/// Redis's sphere has this radius.
const EARTH_METERS: f64 = 6_372_797.560_856;
const RADIANS_PER_DEGREE: f64 = PI / 180.0;

const AXIS_BITS: u32 = 26;
const AXIS_CELLS: f64 = (1 << AXIS_BITS) as f64;
/// A search covers its area with at most this many columns and rows. Finer cells would pass fewer
/// members, and cost more searches.
const SPAN_CELLS: u64 = 4;
/// It widens the area that a search passes, so that rounding hides no member.
const MARGIN_DEGREES: f64 = 1e-5;

/// In degrees.
#[derive(Clone, Copy, Default)]
pub struct Position {
    pub longitude: f64,
    pub latitude: f64,
}

/// The column or row of a coordinate. That of the upper edge is one beyond the grid, as in Redis.
fn cell_of(degrees: f64, max: f64) -> u64 {
    ((degrees + max) / (2.0 * max) * AXIS_CELLS) as u64
}

fn middle_of(cell: u64, max: f64) -> f64 {
    let edge = |cell: u64| cell as f64 / AXIS_CELLS * (2.0 * max) - max;
    ((edge(cell) + edge(cell + 1)) / 2.0).min(max)
}

fn interleaved(column: u64, row: u64) -> u64 {
    (0..32)
        .fold(0, |hash, at| hash | (column >> at & 1) << (2 * at + 1) | (row >> at & 1) << (2 * at))
}

fn even_bits(hash: u64) -> u64 {
    (0..32).fold(0, |bits, at| bits | (hash >> (2 * at) & 1) << at)
}

impl Position {
    pub fn new(longitude: f64, latitude: f64) -> Result<Position, String> {
        if longitude.abs() <= LONGITUDE_MAX && latitude.abs() <= LATITUDE_MAX {
            return Ok(Position { longitude, latitude });
        }
        Err(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
    }

    /// The middle of the cell. Any score stands for some position.
    pub fn of_score(score: f64) -> Position {
        let (column, row) = (even_bits(score as u64 >> 1), even_bits(score as u64));
        Position {
            longitude: middle_of(column, LONGITUDE_MAX),
            latitude: middle_of(row, LATITUDE_MAX),
        }
    }

    fn hash(self, latitude_max: f64) -> u64 {
        interleaved(cell_of(self.longitude, LONGITUDE_MAX), cell_of(self.latitude, latitude_max))
    }

    pub fn score(self) -> f64 {
        self.hash(LATITUDE_MAX) as f64
    }

    /// The standard geohash, whose grid reaches the poles. There are too few bits for its last letter.
    pub fn geohash(self) -> [u8; 11] {
        const LETTERS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
        let hash = self.hash(90.0);
        std::array::from_fn(|at| match (2 * AXIS_BITS as usize).checked_sub(5 * (at + 1)) {
            Some(shift) => LETTERS[(hash >> shift) as usize % LETTERS.len()],
            None => LETTERS[0],
        })
    }

    /// In meters, by the haversine formula.
    pub fn distance(self, other: Position) -> f64 {
        let (from, to) = (self.latitude * RADIANS_PER_DEGREE, other.latitude * RADIANS_PER_DEGREE);
        let turn = other.longitude * RADIANS_PER_DEGREE - self.longitude * RADIANS_PER_DEGREE;
        if turn == 0.0 {
            return EARTH_METERS * (to - from).abs();
        }
        let (north, east) = (sin((to - from) / 2.0), sin(turn / 2.0));
        let haversine = north * north + cos(from) * cos(to) * east * east;
        2.0 * EARTH_METERS * asin(haversine.min(1.0).sqrt())
    }
}

/// In meters.
#[derive(Clone, Copy)]
pub enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Shape {
    /// The distance from the center, if the position is inside.
    pub fn distance_within(self, center: Position, position: Position) -> Option<f64> {
        match self {
            Shape::Circle { radius } => Some(center.distance(position)).filter(|it| *it <= radius),
            Shape::Box { width, height } => {
                // The width is measured at the latitude of the position.
                let corner = Position { longitude: center.longitude, ..position };
                let is_inside = center.distance(corner) <= height / 2.0
                    && corner.distance(position) <= width / 2.0;
                is_inside.then(|| center.distance(position))
            }
        }
    }

    /// How far it reaches from the center at most, in degrees of longitude and of latitude.
    fn reach(self, center: Position) -> (f64, f64) {
        let (east, north) = match self {
            Shape::Circle { radius } => (radius, radius),
            Shape::Box { width, height } => (width / 2.0, height / 2.0),
        };
        let north = north / EARTH_METERS / RADIANS_PER_DEGREE + MARGIN_DEGREES;
        // A degree of longitude is shortest at the latitude that is nearest to a pole.
        let narrowest = cos((center.latitude.abs() + north).min(LATITUDE_MAX) * RADIANS_PER_DEGREE);
        let sine = sin((east / EARTH_METERS / 2.0).min(FRAC_PI_2)) / narrowest;
        (2.0 * asin(sine.min(1.0)) / RADIANS_PER_DEGREE + MARGIN_DEGREES, north)
    }

    /// Ranges of scores that have all positions inside, in rising order and without overlap.
    pub fn cover(self, center: Position) -> Vec<Range<u64>> {
        let (east, north) = self.reach(center);
        let cells = |middle: f64, reach: f64, max: f64| {
            let (low, high) = ((middle - reach).max(-max), (middle + reach).min(max));
            (low <= high).then(|| (cell_of(low, max), cell_of(high, max)))
        };
        let rows = cells(center.latitude, north, LATITUDE_MAX).unwrap_or_default();
        // The area may go on at the other side of the 180th meridian.
        let turns = [-360.0, 0.0, 360.0].into_iter();
        let columns: Vec<_> =
            turns.filter_map(|turn| cells(center.longitude + turn, east, LONGITUDE_MAX)).collect();
        let fits = |shift: &u32| {
            let mut spans = columns.iter().chain([&rows]);
            spans.all(|(low, high)| (high >> shift) - (low >> shift) < SPAN_CELLS)
        };
        let shift = (0..AXIS_BITS).find(fits).unwrap_or(AXIS_BITS);
        let coarse = |(low, high): (u64, u64)| RangeInclusive::new(low >> shift, high >> shift);
        let mut hashes = Vec::new();
        for column in columns.into_iter().flat_map(coarse) {
            hashes.extend(coarse(rows).map(|row| interleaved(column, row)));
        }
        hashes.sort_unstable();
        hashes.dedup();
        hashes.into_iter().map(|hash| hash << (2 * shift)..(hash + 1) << (2 * shift)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replicas must agree on every bit, so a new version of `libm` must not change these. They are also
    /// the numbers of Redis 8.8.
    #[test]
    fn scores_positions_and_distances_are_exact() {
        let score = Position::new(13.361_389, 38.115_556).expect("it is valid").score();
        let palermo = Position::of_score(score);
        assert_eq!((score, &palermo.geohash()), (3_479_099_956_230_698.0, b"sqc8b49rny0"));
        assert_eq!(
            (palermo.longitude, palermo.latitude),
            (13.361_389_338_970_184, 38.115_556_395_496_3)
        );
        let center = Position { longitude: 15.0, latitude: 37.0 };
        assert_eq!(center.distance(palermo) / 1000.0, 190.442_429_847_757_84);
    }

    #[test]
    fn the_cover_has_every_position_inside_also_at_the_edges_of_the_map() {
        let (mut rng, mut inside) = (fastrand::Rng::with_seed(1), 0);
        for _ in 0..5000 {
            let mut near = |middle: f64, reach: f64| middle + reach * (2.0 * rng.f64() - 1.0);
            let center = Position {
                longitude: near(0.0, 200.0).clamp(-LONGITUDE_MAX, LONGITUDE_MAX),
                latitude: near(0.0, 95.0).clamp(-LATITUDE_MAX, LATITUDE_MAX),
            };
            let meters = libm::exp2(near(12.0, 14.0));
            let degrees = meters / 100_000.0;
            let stretched = Shape::Box { width: meters * near(2.0, 2.0), height: meters };
            for shape in [Shape::Circle { radius: meters }, stretched] {
                let cover = shape.cover(center);
                for _ in 0..20 {
                    let longitude = near(center.longitude, 4.0 * degrees) + 180.0;
                    let latitude =
                        near(center.latitude, degrees).clamp(-LATITUDE_MAX, LATITUDE_MAX);
                    let score =
                        Position { longitude: longitude.rem_euclid(360.0) - 180.0, latitude }
                            .score();
                    if shape.distance_within(center, Position::of_score(score)).is_some() {
                        assert!(
                            cover.iter().any(|range| range.contains(&(score as u64))),
                            "{score}"
                        );
                        inside += 1;
                    }
                }
            }
        }
        assert!(inside > 20_000, "{inside} positions were inside");
    }
}
