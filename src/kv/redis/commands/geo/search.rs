//! `GEOSEARCH` and its older forms. What they find goes into a tree, so that sorting can pause.

use super::super::prelude::*;
use super::{meters_per, position, put_distance, put_position};
use crate::collections::{ordered, scored};
use raftkv_util::earth::{Position, Shape};
use std::ops::Range;

/// The work of decoding a score and measuring its distance.
const DISTANCE_WORK: u64 = 250;

#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// `GEORADIUS`
    AroundPosition,
    /// `GEORADIUSBYMEMBER`
    AroundMember,
    /// Options name the center and the shape.
    Search,
}

impl Form {
    /// Where the key after the last `STORE` or `STOREDIST` of an older form is.
    pub fn destination(self, args: &[&[u8]]) -> Range<usize> {
        let (mut at, mut found) = (if self == Form::AroundMember { 4 } else { 5 }, 0..0);
        while at + 1 < args.len() {
            if matches!(&*Keyword::new(args[at]), b"store" | b"storedist") {
                (found, at) = (at + 1..at + 2, at + 1);
            }
            at += 1;
        }
        found
    }
}

#[derive(Default)]
struct Query<'a> {
    center: Option<Position>,
    is_around_member: bool,
    /// With the meters per unit of the distances in the reply.
    shape: Option<(Shape, f64)>,
    /// `None`: the order does not matter.
    is_descending: Option<bool>,
    count: Option<usize>,
    /// The first members that it finds will do.
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_position: bool,
    destination: Option<&'a [u8]>,
    stores_distances: bool,
}

fn values<'a, const N: usize>(args: &mut Args<'a>) -> Result<[&'a [u8]; N], String> {
    args.take().map_err(|_| syntax_error())
}

fn length(text: &[u8], name: &str) -> Result<f64, String> {
    parse_double(text).ok_or_else(|| format!("ERR need numeric {name}"))
}

fn circle([radius, unit]: [&[u8]; 2]) -> Result<(Shape, f64), String> {
    let radius = length(radius, "radius")?;
    if radius < 0.0 {
        return Err("ERR radius cannot be negative".to_owned());
    }
    let unit = meters_per(unit)?;
    Ok((Shape::Circle { radius: radius * unit }, unit))
}

fn rectangle([width, height, unit]: [&[u8]; 3]) -> Result<(Shape, f64), String> {
    let (width, height) = (length(width, "width")?, length(height, "height")?);
    if width < 0.0 || height < 0.0 {
        return Err("ERR height or width cannot be negative".to_owned());
    }
    let unit = meters_per(unit)?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}

impl<'a> Query<'a> {
    /// A key that does not exist has no members near any center.
    fn center_on(&mut self, set: &Collection, member: &[u8]) -> Result<(), &'static str> {
        let score = set.score(member).or(set.is_empty().then_some(0.0));
        let score = score.ok_or("ERR could not decode requested zset member")?;
        (self.center, self.is_around_member) = (Some(Position::of_score(score)), true);
        Ok(())
    }

    /// The arguments that an older form has before its options.
    fn read_area(
        &mut self,
        args: &mut Args<'a>,
        set: &Collection,
        form: Form,
    ) -> Result<(), String> {
        match form {
            Form::Search => return Ok(()),
            Form::AroundMember => self.center_on(set, args.value()?)?,
            Form::AroundPosition => self.center = Some(position(args.value()?, args.value()?)?),
        }
        let words = args.take()?;
        // Without the key, Redis does not look at the radius around a member.
        let is_ignored = form == Form::AroundMember && set.is_empty();
        self.shape = Some(circle(if is_ignored { [b"0", b"m"] } else { words })?);
        Ok(())
    }

    fn read_options(
        &mut self,
        args: &mut Args<'a>,
        set: &Collection,
        (is_search, may_store): (bool, bool),
    ) -> Result<(), String> {
        while let Some(option) = args.option() {
            let is_box = self.shape.map(|(shape, _)| matches!(shape, Shape::Box { .. }));
            match &*option {
                b"withdist" => self.with_distance = true,
                b"withhash" => self.with_hash = true,
                b"withcoord" => self.with_position = true,
                b"any" => self.takes_any = true,
                name @ (b"asc" | b"desc") => self.is_descending = Some(name == b"desc"),
                b"count" => match args.integer()? {
                    ..=0 => return Err("ERR COUNT must be > 0".to_owned()),
                    count => self.count = Some(count as usize),
                },
                b"storedist" if may_store && is_search => self.stores_distances = true,
                name @ (b"store" | b"storedist") if may_store && !is_search => {
                    self.destination = Some(args.value()?);
                    self.stores_distances = name == b"storedist";
                }
                _ if !is_search => return Err(syntax_error()),
                b"frommember" if self.center.is_none() || self.is_around_member => {
                    self.center_on(set, args.value()?)?;
                }
                b"fromlonlat" if !self.is_around_member => {
                    let [longitude, latitude] = values(args)?;
                    self.center = Some(position(longitude, latitude)?);
                }
                b"byradius" if is_box != Some(true) => self.shape = Some(circle(values(args)?)?),
                b"bybox" if is_box != Some(false) => self.shape = Some(rectangle(values(args)?)?),
                _ => return Err(syntax_error()),
            }
        }
        Ok(())
    }

    /// How many facts follow each member in the reply.
    fn facts(&self) -> usize {
        [self.with_distance, self.with_hash, self.with_position].map(usize::from).iter().sum()
    }

    fn checked_area(&self, name: &str, form: Form) -> Result<Area, String> {
        if self.destination.is_some() && self.facts() > 0 {
            let what =
                if form == Form::Search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            ));
        }
        let missing = |options: &str| {
            format!(
                "ERR exactly one of {options} can be specified for {}",
                name.to_ascii_uppercase()
            )
        };
        let center = self.center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
        let (shape, unit) = self.shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
        if self.takes_any && self.count.is_none() {
            return Err("ERR the ANY argument requires COUNT argument".to_owned());
        }
        Ok(Area { center, shape, unit })
    }
}

#[derive(Clone, Copy)]
struct Area {
    center: Position,
    shape: Shape,
    /// In meters.
    unit: f64,
}

/// The members in the order of the reply. Each key ends with the member's rank in the set.
async fn find<'a>(cx: &'a Context, set: &Collection, area: Area, query: &Query<'_>) -> Built<'a> {
    let (mut found, count) = (cx.begin_map(), query.count.unwrap_or(usize::MAX));
    let wants_nearest = query.count.is_some() && !query.takes_any;
    let is_descending = query.is_descending.or(wants_nearest.then_some(false));
    for scores in area.shape.cover(area.center) {
        let [first, end] = [scores.start, scores.end].map(|it| set.members_below(it as f64, false));
        cx.search(0).await;
        for (rank, element) in (first..end).zip(set.iter(first..end.max(first))) {
            if query.takes_any && found.len() == count {
                return found;
            }
            cx.add_work(DISTANCE_WORK);
            cx.step(0).await;
            let position = Position::of_score(scored(element).1);
            let Some(distance) = area.shape.distance_within(area.center, position) else {
                continue;
            };
            let order = match is_descending {
                None => 0,
                Some(false) => ordered(distance),
                Some(true) => !ordered(distance),
            };
            found.put([order, rank as u64].map(u64::to_be_bytes).as_flattened(), &[]);
            if found.len() > count {
                found.remove_at(count);
            } else if cx.counts_results() {
                cx.build_member(2 * size_of::<u64>());
            } else {
                cx.build(2 * size_of::<u64>());
            }
            cx.search_again().await;
        }
    }
    found
}

pub async fn search(cx: &Context, mut args: Args<'_>, form: Form, may_store: bool) -> Done {
    let mut query = Query::default();
    if form == Form::Search && may_store {
        query.destination = Some(args.value()?);
    }
    let [key] = args.take()?;
    let set = cx.read(key, Type::SortedSet).await?;
    query.read_area(&mut args, &set, form)?;
    query.read_options(&mut args, &set, (form == Form::Search, may_store))?;
    let area = query.checked_area(args.name, form)?;
    let found = find(cx, &set, area, &query).await;
    let mut result = query.destination.map(|key| (key, cx.begin_collection(Layout::SortedSet)));
    result.is_none().then(|| cx.array(found.len()));
    for (key, _) in found.iter(0..found.len()) {
        let rank = key.last_chunk().map_or(0, |rank| u64::from_be_bytes(*rank));
        let (member, score) = set.member_at(rank as usize);
        let position = Position::of_score(score);
        let distance = area.center.distance(position) / area.unit;
        if let Some((_, stored)) = &mut result {
            stored.set_score(&member, if query.stores_distances { distance } else { score });
            cx.build_scored(member.len());
        } else {
            (query.facts() > 0).then(|| cx.array(1 + query.facts()));
            cx.bulk(&member);
            query.with_distance.then(|| put_distance(cx, distance));
            query.with_hash.then(|| cx.integer(score as i64));
            query.with_position.then(|| put_position(cx, position));
        }
        cx.add_work(DISTANCE_WORK);
        cx.search(2 * member.len()).await;
    }
    let event = if form == Form::Search { "geosearchstore" } else { "georadiusstore" };
    Ok(match result {
        Some((key, stored)) => cx.store(key, stored.clone(), event).await,
        None => Replied,
    })
}
