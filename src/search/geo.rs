//! Points on the earth as an index keeps them, and the circles that queries ask for.

use super::numbers::{from_sortable, parse_number, sortable};
use raftkv_util::earth::Position;

/// A little less than the length of a degree of latitude, so that a band is never too narrow.
const DEGREE_METERS: f64 = 111_000.0;

/// From `longitude,latitude`.
pub(super) fn parse_point(text: &[u8]) -> Option<Position> {
    let (longitude, latitude) = text.split_at(text.iter().position(|it| b", ".contains(it))?);
    Position::new(parse_number(longitude)?, parse_number(latitude[1..].trim_ascii())?).ok()
}

/// The latitude comes first, so the points of a circle lie in one range of these bytes.
pub(super) fn point_bytes(point: Position) -> Vec<u8> {
    [sortable(point.latitude), sortable(point.longitude)].concat()
}

pub(super) struct Circle {
    center: Position,
    radius_meters: f64,
}

impl Circle {
    /// `center` is a longitude and a latitude.
    pub fn parse(center: Option<(f64, f64)>, radius: &[u8], unit: &[u8]) -> Result<Circle, String> {
        let center = center
            .and_then(|(longitude, latitude)| Position::new(longitude, latitude).ok())
            .ok_or("Invalid GeoFilter lat/lon")?;
        let radius =
            parse_number(radius).filter(|it| *it > 0.0).ok_or("Invalid GeoFilter radius")?;
        let units = [("m", 1.0), ("km", 1000.0), ("mi", 1609.34), ("ft", 0.3048)];
        let (_, meters) = units
            .iter()
            .find(|(name, _)| unit.eq_ignore_ascii_case(name.as_bytes()))
            .ok_or("Invalid GeoFilter unit")?;
        Ok(Circle { center, radius_meters: radius * meters })
    }

    /// The lowest and the highest latitude that a point inside may have.
    pub fn latitudes(&self) -> (f64, f64) {
        let degrees = self.radius_meters / DEGREE_METERS;
        (self.center.latitude - degrees, self.center.latitude + degrees)
    }

    pub fn contains(&self, point: &[u8]) -> bool {
        let point =
            Position { latitude: from_sortable(point), longitude: from_sortable(&point[8..]) };
        self.center.distance(point) <= self.radius_meters
    }
}
