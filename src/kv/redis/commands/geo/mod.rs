//! Geospatial commands. An index is a sorted set whose scores stand for positions.

mod search;

use super::prelude::*;
use raftkv_util::earth::Position;
use search::{Form, search};

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    command("geoadd", at_least(4), "write denyoom @write @geo @slow", &[key(0, Write)], run!(geoadd))
        .writes(LEVEL_8, Growth::Request, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::to_key(args.first(), Type::SortedSet, args.len() / 3))
        .doc("GEOADD key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]",
            "add members at positions, or move them"),
    command("geopos", at_least(1), "readonly @read @geo @slow", &[key(0, Read)], run!(geopos, false))
        .reads(LEVEL_8)
        .returns(extent::per_argument)
        .doc("GEOPOS key [member ...]", "the positions of members"),
    command("geohash", at_least(1), "readonly @read @geo @slow", &[key(0, Read)], run!(geopos, true))
        .reads(LEVEL_8)
        .returns(extent::per_argument)
        .doc("GEOHASH key [member ...]", "the same as geohashes"),
    command("geodist", at_least(3), "readonly short_reply @read @geo @slow", &[key(0, Read)],
        run!(geodist))
        .reads(LEVEL_8)
        .doc("GEODIST key member member [M|KM|FT|MI]", "the distance between two members"),
    command("geosearch", at_least(6), "readonly @read @geo @slow", &[key(0, Read)],
        run!(search, Form::Search, false))
        .reads(LEVEL_8)
        .returns(extent::count)
        .doc("GEOSEARCH key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX \
              width height unit [option ...]",
            "the members in an area; options: ASC, DESC, COUNT n [ANY], WITHCOORD, WITHDIST, WITHHASH")
        .differs("Without `ASC`, `DESC` or `COUNT`, members come in the order of their scores."),
    command("geosearchstore", at_least(7), "write denyoom @write @geo @slow",
        &[key(0, Write), key(1, Read)], run!(search, Form::Search, true))
        .writes(LEVEL_8, Growth::Sources, Undo::Never, NewExpiry::None)
        .returns(extent::nothing)
        .supplies(|args| waiting::as_key(args.first(), Some(Type::SortedSet)))
        .doc("GEOSEARCHSTORE destination key ... [STOREDIST]", "store them: how many"),
    command("georadius", at_least(5), "write denyoom @write @geo @slow",
        &[key(0, Read), found_by(|args| Form::AroundPosition.destination(args), Write)],
        run!(search, Form::AroundPosition, true))
        .writes(LEVEL_8, Growth::FirstKey, Undo::Never, NewExpiry::None)
        .writes_only_if(|args| !Form::AroundPosition.destination(args).is_empty())
        .doc("GEORADIUS key longitude latitude radius unit [option ...] [STORE key|STOREDIST key]",
            "an older form of both"),
    command("georadius_ro", at_least(5), "readonly @read @geo @slow", &[key(0, Read)],
        run!(search, Form::AroundPosition, false))
        .reads(LEVEL_8)
        .returns(extent::count)
        .doc("GEORADIUS_RO key longitude latitude radius unit [option ...]", "the same without STORE"),
    command("georadiusbymember", at_least(4), "write denyoom @write @geo @slow",
        &[key(0, Read), found_by(|args| Form::AroundMember.destination(args), Write)],
        run!(search, Form::AroundMember, true))
        .writes(LEVEL_8, Growth::FirstKey, Undo::Never, NewExpiry::None)
        .writes_only_if(|args| !Form::AroundMember.destination(args).is_empty())
        .doc("GEORADIUSBYMEMBER key member radius unit [option ...] [STORE key|STOREDIST key]",
            "GEORADIUS around a member"),
    command("georadiusbymember_ro", at_least(4), "readonly @read @geo @slow", &[key(0, Read)],
        run!(search, Form::AroundMember, false))
        .reads(LEVEL_8)
        .returns(extent::count)
        .doc("GEORADIUSBYMEMBER_RO key member radius unit [option ...]", "the same without STORE"),
];

fn position(longitude: &[u8], latitude: &[u8]) -> Result<Position, String> {
    Position::new(double(longitude)?, double(latitude)?)
}

fn meters_per(unit: &[u8]) -> Result<f64, &'static str> {
    match &*Keyword::new(unit) {
        b"m" => Ok(1.0),
        b"km" => Ok(1000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI"),
    }
}

fn put_position(cx: &Context, position: Position) -> Replied {
    cx.array(2);
    cx.double(position.longitude);
    cx.double(position.latitude)
}

fn put_distance(cx: &Context, distance: f64) -> Replied {
    cx.bulk(format!("{distance:.4}").as_bytes())
}

async fn geoadd(cx: &Context, mut args: Args<'_>) -> Done {
    let [key] = args.take()?;
    let (mut rest, [mut nx, mut xx, mut ch]) = (args.rest(), [false; 3]);
    while let [word, after @ ..] = rest {
        *match &*Keyword::new(word) {
            b"nx" => &mut nx,
            b"xx" => &mut xx,
            b"ch" => &mut ch,
            _ => break,
        } = true;
        rest = after;
    }
    let ((triples @ [_, ..], []), false) = (rest.as_chunks(), nx && xx) else {
        return Err(syntax_error());
    };
    let mut scores = Vec::with_capacity(triples.len());
    for [longitude, latitude, _] in triples {
        scores.push(position(longitude, latitude)?.score());
        cx.step(16 * (longitude.len() + latitude.len())).await;
    }
    let (mut set, mut added, mut moved) = (cx.edit(key, Type::SortedSet).await?, 0, 0);
    for ([.., member], score) in triples.iter().zip(scores) {
        set.search_step(2 * member.len()).await;
        let place = set.find_member(member);
        let old = place.score;
        let is_refused = if old.is_some() { nx } else { xx };
        if !is_refused && old != Some(score) {
            set.set_score_at(place, member, score);
            *if old.is_some() { &mut moved } else { &mut added } += 1;
        }
    }
    set.note_if(added + moved > 0, "zadd");
    Ok(cx.count(if ch { added + moved } else { added }))
}

/// `GEOPOS` and `GEOHASH`.
async fn geopos(cx: &Context, mut args: Args<'_>, as_hashes: bool) -> Done {
    let ([key], members) = (args.take()?, args.rest());
    let set = cx.read(key, Type::SortedSet).await?;
    cx.array(members.len());
    for member in members {
        match set.score(member).map(Position::of_score) {
            Some(position) if as_hashes => cx.bulk(&position.geohash()),
            Some(position) => put_position(cx, position),
            None if as_hashes => cx.null(),
            None => cx.null_array(),
        };
        cx.search(member.len()).await;
    }
    Ok(Replied)
}

async fn geodist(cx: &Context, mut args: Args<'_>) -> Done {
    let ([key, from, to], unit) = (args.take()?, args.optional());
    args.end()?;
    let unit = unit.map_or(Ok(1.0), meters_per)?;
    let set = cx.read(key, Type::SortedSet).await?;
    Ok(match [from, to].map(|member| set.score(member).map(Position::of_score)) {
        [Some(from), Some(to)] => put_distance(cx, from.distance(to) / unit),
        _ => cx.null(),
    })
}
