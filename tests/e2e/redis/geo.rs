//! Geospatial commands. The replies are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

#[test]
fn members_are_found_by_their_distance_also_across_the_180th_meridian() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[
        ("GEOADD g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania", ":2"),
        ("GEOADD g 1 1 a 200 1 b", "-ERR invalid longitude,latitude pair 200.000000,1.000000"),
        ("GEOPOS g Palermo a", "[[13.361389338970184 38.1155563954963] (nil2)]"),
        ("GEOHASH g Palermo", "[sqc8b49rny0]"),
        ("GEODIST g Palermo Catania", "166274.1516"),
        (
            "GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 200 km DESC WITHDIST",
            "[[Palermo 190.4424] [Catania 56.4413]]",
        ),
        ("GEOSEARCH g FROMLONLAT 15 37 BYBOX 200 400 km WITHHASH", "[[Catania :3479447370796909]]"),
        ("GEORADIUSBYMEMBER g Catania 200 km COUNT 1", "[Catania]"),
        ("GEORADIUS g 15 37 200 km STOREDIST d", ":2"),
        ("ZSCORE d Catania", "56.4412578701582"),
        ("GEOSEARCHSTORE d g FROMLONLAT 0 0 BYRADIUS 1 m", ":0"),
        ("EXISTS d", ":0"),
        ("GEOADD g 179.9 0 west -179.9 0 east", ":2"),
        ("GEORADIUSBYMEMBER_RO g west 30 km ASC", "[west east]"),
    ]);
}
