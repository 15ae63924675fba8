//! Commands about a part of a value, with the replies of Redis 7.2.

use super::*;
use raftkv_kv::ITEM_BYTES;

const NOT_A_BIT_OFFSET: &str = "-ERR bit offset is not an integer or out of range";

#[test]
fn a_range_of_bytes_has_both_ends_and_counts_from_either_end() {
    Client::default().expect(&[
        ("SET a Hello_World", "+OK"),
        ("GETRANGE a 0 3", "$4 Hell"),
        ("GETRANGE a -4 -1", "$4 orld"),
        ("GETRANGE a 0 -1", "$11 Hello_World"),
        ("GETRANGE a 0 -5", "$7 Hello_W"),
        ("GETRANGE a 5 5000", "$6 _World"),
        ("GETRANGE a 11 12", "$0"),
        ("GETRANGE a 5 3", "$0"),
        ("GETRANGE a -1 -5", "$0"),
        // Redis moves both to the first byte, unless they are in the wrong order.
        ("GETRANGE a -20 -30", "$0"),
        ("GETRANGE a -30 -20", "$1 H"),
        ("GETRANGE a -20 -20", "$1 H"),
        ("SUBSTR a 0 0", "$1 H"),
        ("GETRANGE nothing 0 -1", "$0"),
        ("GETRANGE a 0 x", "-ERR value is not an integer or out of range"),
    ]);
}

#[test]
fn the_first_bit_of_a_byte_is_the_highest() {
    Client::default().expect(&[
        // A `B` is 0100 0010.
        ("SET a B", "+OK"),
        ("GETBIT a 0", ":0"),
        ("GETBIT a 1", ":1"),
        ("GETBIT a 6", ":1"),
        ("GETBIT a 7", ":0"),
        ("GETBIT a 8", ":0"),
        ("GETBIT a 4294967295", ":0"),
        ("GETBIT nothing 1", ":0"),
        ("GETBIT a 4294967296", NOT_A_BIT_OFFSET),
        ("GETBIT a -1", NOT_A_BIT_OFFSET),
        ("SETBIT a -1 1", NOT_A_BIT_OFFSET),
        ("SETBIT a 0 2", "-ERR bit is not an integer or out of range"),
        ("SETBIT a 0 00", "-ERR bit is not an integer or out of range"),
    ]);
}

#[test]
fn a_bit_is_written_among_the_others() {
    let mut client = Client::default();
    // The example of Redis's documentation.
    for bit in [2, 3, 5, 10, 11, 14] {
        assert_eq!(client.ask(&format!("SETBIT bitmap {bit} 1")), ":0");
    }
    client.expect(&[
        ("GET bitmap", "$2 42"),
        ("SETBIT bitmap 14 1", ":1"),
        ("GET bitmap", "$2 42"),
        ("SETBIT bitmap 14 0", ":1"),
        ("GET bitmap", "$2 40"),
        ("SETBIT bitmap 14 0", ":0"),
        ("GET bitmap", "$2 40"),
        ("SETBIT bitmap 31 0", ":0"),
        ("GET bitmap", "$4 40\0\0"),
        // The last bit of the longest value.
        ("SETBIT long 12582911 1", ":0"),
        ("STRLEN long", ":1572864"),
        ("SETBIT long 12582912 1", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"),
        ("STRLEN long", ":1572864"),
    ]);
}

#[test]
fn bits_are_counted_in_a_range_of_bytes_or_bits() {
    Client::default().expect(&[
        // The examples of Redis's documentation.
        ("SET a foobar", "+OK"),
        ("BITCOUNT a", ":26"),
        ("BITCOUNT a 0 0", ":4"),
        ("BITCOUNT a 1 1", ":6"),
        ("BITCOUNT a 1 1 BYTE", ":6"),
        ("BITCOUNT a 5 30 BIT", ":17"),
        // An `f` is 0110 0110, an `o` is 0110 1111, and an `r` is 0111 0010.
        ("BITCOUNT a 0 0 bit", ":0"),
        ("BITCOUNT a 1 1 bit", ":1"),
        ("BITCOUNT a 1 2 bit", ":2"),
        ("BITCOUNT a 12 15 bit", ":4"),
        ("BITCOUNT a 0 7 bit", ":4"),
        ("BITCOUNT a 0 -1 bit", ":26"),
        ("BITCOUNT a -2 -1 bit", ":1"),
        ("BITCOUNT a -8 -1 bit", ":4"),
        ("BITCOUNT a 48 50 bit", ":0"),
        ("BITCOUNT a 4 2", ":0"),
        ("BITCOUNT nothing", ":0"),
        ("BITCOUNT nothing 0 -1 BIT", ":0"),
        ("BITCOUNT a 0", "-ERR syntax error"),
        ("BITCOUNT a 0 0 WORD", "-ERR syntax error"),
        ("BITCOUNT a 0 x", "-ERR value is not an integer or out of range"),
    ]);
}

#[test]
fn the_form_of_a_value_has_the_name_that_redis_gives_it() {
    let mut client = Client::default();
    let (short, long) = ("x".repeat(44), "x".repeat(45));
    for (value, encoding) in [
        ("7", "int"),
        ("-9223372036854775808", "int"),
        ("9223372036854775808", "embstr"),
        ("7.0", "embstr"),
        (&short, "embstr"),
        (&long, "raw"),
    ] {
        client.ask(&format!("SET a {value}"));
        let expected = format!("${} {encoding}", encoding.len());
        assert_eq!(client.ask("OBJECT ENCODING a"), expected, "{value}");
    }
    let unknown = "-ERR it is not known here when keys are read";
    client.expect(&[("OBJECT ENCODING nothing", "$-1"), ("OBJECT IDLETIME a", unknown)]);
}

#[test]
fn the_memory_of_a_key_includes_its_name_and_value() {
    let mut client = Client::default();
    let expected = format!(":{}", ITEM_BYTES + "name".len() + "Ann".len());
    client.expect(&[
        ("SET name Ann", "+OK"),
        ("MEMORY USAGE name", &expected),
        ("MEMORY USAGE name SAMPLES 5", &expected),
        ("MEMORY USAGE nothing", "$-1"),
        ("MEMORY USAGE name SAMPLES x", "-ERR value is not an integer or out of range"),
        ("MEMORY USAGE name SAMPLES", "-ERR syntax error"),
        ("MEMORY USAGE name EXAMPLES 5", "-ERR syntax error"),
    ]);
}
