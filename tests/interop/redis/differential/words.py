"""The words that fill the templates of commands.txt. Few keys and members make commands meet."""


def pool(text: str, *more: bytes) -> list[bytes]:
    return [*text.encode().split(), *more]


KEYS = pool("s1 s2 h1 h2 l1 l2 t1 t2 z1 z2 x1 x2")
# Only the commands of their family get these keys, because two servers may encode a sketch differently.
SKETCHES = pool("p1 p1 p2 p3")
# The same for these, because Redis reads no position in most other scores.
PLACES = pool("g1 g1 g1 g2")
# The placeholders that mostly yield a key of their type, and sometimes any key.
TYPED_KEYS = {
    "s": pool("s1 s1 s2"),
    "h": pool("h1 h1 h1 h2"),
    "l": pool("l1 l1 l2"),
    "t": pool("t1 t1 t2"),
    "z": pool("z1 z1 z2"),
    "zt": pool("z1 z1 z2 z2 t1"),
    "x": pool("x1 x1 x1 x1 x1 x1 x2"),
    "sortable": pool("l1 l1 t1 z1"),
}
LARGEST, SMALLEST = b"9223372036854775807", b"-9223372036854775808"
MEMBERS = pool("a a a a b b b c c ab 1 1 2 10 -1 007", b"", b"\xff\x00\r\n")
LONG_WORDS = [b"m" * 65, b"n" * 4100, b"o" * 9000]
SCORES = pool("0 1 1 1 2 2 3 -1 1.5 0.1 -2.5 100 inf -inf +inf -0 1e17 1e-7 1e308 5e-324 9007199254740993")
SCORES += pool("3.141592653589793238462643 0.30000000000000004 123456789012345678 1e21 1700000000000.123 .5")

POOLS = {
    "key": [*KEYS, b"none"],
    "member": MEMBERS,
    "value": [*MEMBERS, *pool("5 10.5 3.0e3 hello", b" 1", LARGEST, SMALLEST)],
    "integer": pool("0 1 1 -1 5 -7 1000000", LARGEST, SMALLEST),
    "float": pool("0 1 -1 0.5 0.1 -2.25 1e3 1e17 -0 inf 1.23456789012345678901"),
    "score": SCORES,
    "bound": pool("-inf -inf -inf +inf +inf +inf 0 1 2 3 (0 (1 (2 1.5 -1 100 (500 1e17 -0 (inf (-inf ("),
    "name": pool("- - - + + + [a (a [b (b [c [ ( [1 (5 [ab a"),
    "index": pool("0 0 0 0 1 1 2 3 -1 -1 -1 -2 -3 100 -100 127 128 1000 -1000", LARGEST, SMALLEST),
    "near": pool("0 0 0 1 1 2 3 -1 -1 -2 -3 100 -100 127 128 1000 -1000"),
    "count": pool("0 1 1 1 2 2 3 5 10 129 2000 -1"),
    "picks": pool("0 1 2 3 50 2000 -1 -3 -200"),
    "page": pool("7 10 100 5000 0"),
    "pattern": pool(r"* * * a* ? *1 [a-c] [^a]* 1?? \a [hlz]?"),
    "db": pool("0 0 0 1 1 15 16 -1"),
    "offset": pool("0 0 1 3 7 8 9 15 63 64 100 5000 -1"),
    "field": pool("0 0 0 1 3 7 8 9 63 100 5000 #0 #1 #3"),
    "width": pool("u1 u2 u7 u8 u8 u16 u33 u63 i1 i5 i8 i8 i32 i63 i64"),
    # The first two are the digest of "hello".
    "digest": pool("9555e8555c62dcfd 9555E8555C62DCFD 0000000000000000"),
    "policy": pool("KEEPREF DELREF DELREF ACKED ACKED"),
    "places": PLACES,
    "length": pool("0 1 50 300 300 2000 2000 9000 30000"),
    "unit": pool("m km km km KM mi ft"),
    "sketch": SKETCHES,
    "side": pool("LEFT RIGHT"),
    # No time lies near the present, so nothing expires while a sequence runs.
    "seconds": pool("100000 100000 200000 200000 0 -1"),
    "millis": pool("300000000 300000000 400000000 400000000 0 -1"),
    "at": pool("4102444800 4102444800 4102444801 4200000000 1000 0"),
    "atms": pool("4102444800000 4102444800001 4102444800999 4200000000000 1000 281474976710656"),
    "timeout": pool("0.01 0.01 0.01 0.01 0.01 0.01 -1 abc"),
    "block": pool("10 10 10 10 10 -1 0.5"),
    "idle": pool("0 0 0 1000000"),
    "group": pool("g1 g1 g1 g1 g1 g1 g2"),
    "consumer": pool("alice alice bob", b""),
    "weight": pool("w_1 w_2 w_3 w_10"),
    "get": pool("# w_* o_*->f o_*->none o_*-> fixed"),
}
COORDINATES = {"longitude": [13, 13, 13, 14, 0, 179, -179], "latitude": [38, 38, 38, 37, 0, 80, -70]}
LAST_ID = b"18446744073709551615-18446744073709551615"
ODD_IDS = pool("0 0-0 0-1 1- 1-x 18446744073709551616", LAST_ID)
# What replaces an argument of a damaged command. None of them is a time in the near future.
JUNK = pool("abc -1 0 1.5 nan 1e400 +1 01 9223372036854775808", b"", b" 1", LARGEST, SMALLEST)
