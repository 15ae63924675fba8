//! Commands that read a value, and write what they make of it, with the replies of Redis 7.2.

use super::*;

const TOO_LONG: &str = "-ERR string exceeds maximum allowed size (proto-max-bulk-len)";

#[test]
fn a_part_of_a_value_is_overwritten() {
    let mut client = Client::default();
    client.expect(&[
        ("SET a Hello_World", "+OK"),
        ("SETRANGE a 6 Redis", ":11"),
        ("GET a", "$11 Hello_Redis"),
        ("SETRANGE a 0 J", ":11"),
        ("GET a", "$11 Jello_Redis"),
        ("SETRANGE a 10 ing", ":13"),
        ("GET a", "$13 Jello_Rediing"),
        ("SETRANGE a 99 ", ":13"),
        ("GET a", "$13 Jello_Rediing"),
        // Zeros fill the gap.
        ("SETRANGE new 2 x", ":3"),
        ("GET new", "$3 \0\0x"),
        ("SETRANGE nothing 2 ", ":0"),
        ("EXISTS nothing", ":0"),
        ("SETRANGE a -1 x", "-ERR offset is out of range"),
        ("SETRANGE long 1572863 x", ":1572864"),
        ("SETRANGE long 1572864 x", TOO_LONG),
        ("SETRANGE long 9223372036854775807 x", TOO_LONG),
    ]);
}

#[test]
fn a_number_with_a_fraction_is_added() {
    let not_finite = "-ERR increment would produce NaN or Infinity";
    Client::default().expect(&[
        // The examples of Redis's documentation.
        ("SET a 10.50", "+OK"),
        ("INCRBYFLOAT a 0.1", "$4 10.6"),
        ("INCRBYFLOAT a -5", "$3 5.6"),
        ("SET a 5.0e3", "+OK"),
        ("INCRBYFLOAT a 2.0e2", "$4 5200"),
        ("GET a", "$4 5200"),
        ("INCRBYFLOAT new 0.5", "$3 0.5"),
        ("SET word x", "+OK"),
        ("INCRBYFLOAT word 1", "-ERR value is not a valid float"),
        // Redis adds long doubles.
        ("INCRBYFLOAT tenths 0.1", "$3 0.1"),
        ("INCRBYFLOAT tenths 0.2", "$3 0.3"),
        ("SET large 1.1e4932", "+OK"),
        ("INCRBYFLOAT large 1.1e4932", not_finite),
        ("GET large", "$8 1.1e4932"),
        ("INCRBYFLOAT n nan", "-ERR value is not a valid float"),
        ("INCRBYFLOAT a -inf", not_finite),
        ("INCRBYFLOAT n +inf", not_finite),
        ("INCRBYFLOAT word inf", "-ERR value is not a valid float"),
        ("INCRBYFLOAT a x", "-ERR value is not a valid float"),
    ]);
}

#[test]
fn a_key_gets_another_name_and_keeps_its_value_and_time() {
    let mut client = Client::at(1_000_000);
    client.expect(&[
        ("SET a 1 EX 10", "+OK"),
        ("SET b 2 EX 99", "+OK"),
        ("RENAME a b", "+OK"),
        ("MGET a b", "*2 $-1 $1 1"),
        ("TTL b", ":10"),
        ("RENAME b b", "+OK"),
        ("GET b", "$1 1"),
        ("RENAME a b", "-ERR no such key"),
        ("RENAME a a", "-ERR no such key"),
        ("RENAMENX a b", "-ERR no such key"),
        ("RENAMENX b b", ":0"),
        ("SET c 3", "+OK"),
        ("RENAMENX b c", ":0"),
        ("MGET b c", "*2 $1 1 $1 3"),
        ("RENAMENX b d", ":1"),
        ("MGET b d", "*2 $-1 $1 1"),
        ("TTL d", ":10"),
    ]);
}

#[test]
fn a_copy_leaves_its_source_and_replaces_only_if_asked() {
    let mut client = Client::at(1_000_000);
    client.expect(&[
        ("SET a 1 EX 10", "+OK"),
        ("COPY a b", ":1"),
        ("MGET a b", "*2 $1 1 $1 1"),
        ("TTL b", ":10"),
        ("SET a 2", "+OK"),
        ("COPY a b", ":0"),
        ("GET b", "$1 1"),
        ("COPY a b DB 0", ":0"),
        ("COPY a b DB 0 REPLACE", ":1"),
        ("GET b", "$1 2"),
        ("TTL b", ":-1"),
        ("COPY nothing b REPLACE", ":0"),
        ("GET b", "$1 2"),
        ("COPY nothing new", ":0"),
        ("EXISTS new", ":0"),
        ("COPY a b DB 4096", "-ERR DB index is out of range"),
        ("COPY a b DB x", "-ERR value is not an integer or out of range"),
        ("COPY a b DB", "-ERR syntax error"),
        ("COPY a b OVER", "-ERR syntax error"),
        ("COPY a b OVER 0", "-ERR syntax error"),
        ("COPY a a", "-ERR source and destination objects are the same"),
    ]);
}
