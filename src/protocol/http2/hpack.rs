//! HPACK (RFC 7541): the fields of a request or response in few bytes.
//!
//! The decoder does all of it, because clients choose. What the encoder writes is the same for every
//! client, whatever was sent before: no dynamic table and no Huffman code. The headers of a response
//! are few and short. So there is no state that both sides must keep equal, and no secret can be
//! guessed from lengths.

use super::{HEADER_TABLE_BYTES_MAX, HEADERS_BYTES_MAX, huffman};
use raftkv_util::codec::Malformed;
use std::borrow::Cow;
use std::collections::VecDeque;

/// A name and a value, in whatever bytes the client sent.
type HpackField = (Vec<u8>, Vec<u8>);

/// Appendix A. After the space: the value, if there is one.
const STATIC_TABLE: [&str; 61] = [
    ":authority",
    ":method GET",
    ":method POST",
    ":path /",
    ":path /index.html",
    ":scheme http",
    ":scheme https",
    ":status 200",
    ":status 204",
    ":status 206",
    ":status 304",
    ":status 400",
    ":status 404",
    ":status 500",
    "accept-charset",
    "accept-encoding gzip, deflate",
    "accept-language",
    "accept-ranges",
    "accept",
    "access-control-allow-origin",
    "age",
    "allow",
    "authorization",
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-length",
    "content-location",
    "content-range",
    "content-type",
    "cookie",
    "date",
    "etag",
    "expect",
    "expires",
    "from",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "last-modified",
    "link",
    "location",
    "max-forwards",
    "proxy-authenticate",
    "proxy-authorization",
    "range",
    "referer",
    "refresh",
    "retry-after",
    "server",
    "set-cookie",
    "strict-transport-security",
    "transfer-encoding",
    "user-agent",
    "vary",
    "via",
    "www-authenticate",
];

/// What each field costs beside its bytes (section 4.1).
const FIELD_BYTES: usize = 32;

pub struct HpackDecoder {
    /// The newest first.
    table: VecDeque<HpackField>,
    table_bytes: usize,
    /// The client may choose less than [`HEADER_TABLE_BYTES_MAX`].
    table_bytes_max: usize,
}

fn cost(name: &[u8], value: &[u8]) -> usize {
    name.len() + value.len() + FIELD_BYTES
}

impl HpackDecoder {
    pub fn new() -> Self {
        let table_bytes_max = HEADER_TABLE_BYTES_MAX;
        HpackDecoder { table: VecDeque::new(), table_bytes: 0, table_bytes_max }
    }

    /// The memory of the table, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.table_bytes + self.table.capacity() * size_of::<HpackField>()
    }

    /// Shows the fields of a whole block. After an error, later blocks cannot be read.
    pub fn decode(
        &mut self,
        block: &[u8],
        show: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<(), Malformed> {
        let (mut block, mut is_first, mut bytes) = (HpackBlock(block), true, 0);
        while let Some(first) = block.0.first() {
            // A byte can stand for a field of 4 KiB.
            let mut show = |name: &[u8], value: &[u8]| {
                bytes += cost(name, value);
                if bytes > HEADERS_BYTES_MAX {
                    return Err(Malformed("HPACK: headers that are too long"));
                }
                show(name, value);
                Ok(())
            };
            match first {
                0x80.. => {
                    let (name, value) = self.field(block.integer(7)?)?;
                    show(name, value)?;
                }
                0x40.. => {
                    let (name, value) = self.literal(&mut block, 6)?;
                    show(&name, &value)?;
                    self.keep(name, value);
                }
                0x20.. => {
                    self.table_bytes_max = block.integer(5)?;
                    if !is_first || self.table_bytes_max > HEADER_TABLE_BYTES_MAX {
                        return Err(Malformed("HPACK: size of the table"));
                    }
                    self.make_room(0);
                    continue;
                }
                _ => {
                    let (name, value) = self.literal(&mut block, 4)?;
                    show(&name, &value)?;
                }
            }
            is_first = false;
        }
        Ok(())
    }

    /// Section 2.3.3: both tables have one row of numbers.
    fn field(&self, index: usize) -> Result<(&[u8], &[u8]), Malformed> {
        let at = index.checked_sub(1).ok_or(Malformed("HPACK: field 0"))?;
        if let Some(field) = STATIC_TABLE.get(at) {
            let (name, value) = field.split_once(' ').unwrap_or((field, ""));
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        let field = self.table.get(at - STATIC_TABLE.len());
        field.map(|(name, value)| (&name[..], &value[..])).ok_or(Malformed("HPACK: unknown field"))
    }

    fn literal(&self, block: &mut HpackBlock<'_>, bits: u32) -> Result<HpackField, Malformed> {
        let name = match block.integer(bits)? {
            0 => block.text()?.into_owned(),
            index => self.field(index)?.0.to_vec(),
        };
        Ok((name, block.text()?.into_owned()))
    }

    /// A field that is larger than the table leaves it empty (section 4.4).
    fn keep(&mut self, name: Vec<u8>, value: Vec<u8>) {
        let bytes = cost(&name, &value);
        self.make_room(bytes);
        if bytes <= self.table_bytes_max {
            self.table_bytes += bytes;
            self.table.push_front((name, value));
        }
    }

    fn make_room(&mut self, bytes: usize) {
        while self.table_bytes + bytes > self.table_bytes_max {
            let Some((name, value)) = self.table.pop_back() else { return };
            self.table_bytes -= cost(&name, &value);
        }
    }
}

/// What is left of a block.
struct HpackBlock<'a>(&'a [u8]);

impl<'a> HpackBlock<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let parts = self.0.split_at_checked(length).ok_or(Malformed("HPACK: end of a block"))?;
        self.0 = parts.1;
        Ok(parts.0)
    }

    /// Section 5.1: an integer that begins in the lowest `bits` of the next byte.
    fn integer(&mut self, bits: u32) -> Result<usize, Malformed> {
        let most = (1 << bits) - 1;
        let mut number = usize::from(self.take(1)?[0]) & most;
        if number < most {
            return Ok(number);
        }
        for shift in [0, 7, 14] {
            let byte = self.take(1)?[0];
            number += usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(Malformed("HPACK: a large number"))
    }

    fn text(&mut self) -> Result<Cow<'a, [u8]>, Malformed> {
        let is_coded = self.0.first().is_some_and(|first| first & 0x80 != 0);
        let length = self.integer(7)?;
        let bytes = self.take(length)?;
        Ok(if is_coded { huffman::decode(bytes)?.into() } else { bytes.into() })
    }
}

/// The block of a response or of trailers: first its status, if it has one.
pub fn encode(status: Option<u16>, headers: &[(&str, &str)]) -> Vec<u8> {
    // The table has no room from now on, whatever the client's settings allow (section 4.2).
    let length = headers.iter().map(|(name, value)| name.len() + value.len() + 8).sum::<usize>();
    let mut block = Vec::with_capacity(8 + length);
    block.push(0x20);
    match status {
        Some(200) => block.push(0x88),
        Some(status) => put_field(&mut block, ":status", &status.to_string()),
        None => {}
    }
    headers.iter().for_each(|(name, value)| put_field(&mut block, name, value));
    block
}

/// A literal that nobody has to remember (section 6.2.2).
fn put_field(block: &mut Vec<u8>, name: &str, value: &str) {
    block.push(0);
    for text in [name, value] {
        put_length(block, text.len());
        block.extend_from_slice(text.as_bytes());
    }
}

/// An integer with 7 bits in its first byte, whose highest bit says that no Huffman code follows.
fn put_length(block: &mut Vec<u8>, length: usize) {
    let Some(mut rest) = length.checked_sub(0x7f) else { return block.push(length as u8) };
    block.push(0x7f);
    while rest >= 0x80 {
        block.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    block.push(rest as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from_hex(text: &str) -> Vec<u8> {
        let digits: Vec<char> = text.chars().filter(|c| c.is_ascii_hexdigit()).collect();
        let byte = |pair: &[char]| u8::from_str_radix(&String::from_iter(pair), 16).unwrap();
        digits.chunks(2).map(byte).collect()
    }

    fn fields_of(decoder: &mut HpackDecoder, block: &[u8]) -> Result<Vec<HpackField>, Malformed> {
        let mut fields = Vec::new();
        decoder.decode(block, &mut |name, value| fields.push((name.to_vec(), value.to_vec())))?;
        Ok(fields)
    }

    /// Decodes each block, and compares it with its fields and the table's bytes after it.
    fn check(decoder: &mut HpackDecoder, examples: &[(&str, &[&str], usize)]) {
        for (block, expected, table_bytes) in examples {
            let fields = fields_of(decoder, &from_hex(block)).unwrap();
            let text = |bytes| String::from_utf8(bytes).unwrap();
            let fields: Vec<String> =
                fields.into_iter().map(|(n, v)| format!("{} {}", text(n), text(v))).collect();
            assert_eq!(fields, *expected);
            assert_eq!(decoder.table_bytes, *table_bytes);
        }
    }

    /// Appendix C.3 and C.4: the same requests without and with Huffman code.
    #[test]
    fn requests_of_the_specification() {
        let get = [":method GET", ":scheme http", ":path /", ":authority www.example.com"];
        let second = [&get[..], &["cache-control no-cache"]].concat();
        let third = [
            ":method GET",
            ":scheme https",
            ":path /index.html",
            ":authority www.example.com",
            "custom-key custom-value",
        ];
        let plain = [
            "828684410f7777772e6578616d706c652e636f6d",
            "828684be58086e6f2d6361636865",
            "828785bf400a637573746f6d2d6b65790c637573746f6d2d76616c7565",
        ];
        let coded = [
            "828684418cf1e3c2e5f23a6ba0ab90f4ff",
            "828684be5886a8eb10649cbf",
            "828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf",
        ];
        for [first, then, last] in [plain, coded] {
            let examples = [(first, &get[..], 57), (then, &second, 110), (last, &third, 164)];
            check(&mut HpackDecoder::new(), &examples);
        }
    }

    /// Appendix C.5 and C.6: the table has room for 256 bytes, and drops its oldest fields.
    #[test]
    fn responses_of_the_specification() {
        let date = "date Mon, 21 Oct 2013 20:13:21 GMT";
        let location = "location https://www.example.com";
        let first = [":status 302", "cache-control private", date, location];
        let second = [":status 307", "cache-control private", date, location];
        let third = [
            ":status 200",
            "cache-control private",
            "date Mon, 21 Oct 2013 20:13:22 GMT",
            location,
            "content-encoding gzip",
            "set-cookie foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1",
        ];
        let plain = [
            "4803333032580770726976617465611d4d6f6e2c203231204f637420323031332032303a31333a323120474d54\
             6e1768747470733a2f2f7777772e6578616d706c652e636f6d",
            "4803333037c1c0bf",
            "88c1611d4d6f6e2c203231204f637420323031332032303a31333a323220474d54c05a04677a69707738666f6f\
             3d4153444a4b48514b425a584f5157454f50495541585157454f49553b206d61782d6167653d333630303b2076\
             657273696f6e3d31",
        ];
        let coded = [
            "488264025885aec3771a4b6196d07abe941054d444a8200595040b8166e082a62d1bff6e919d29ad171863c78f\
             0b97c8e9ae82ae43d3",
            "4883640effc1c0bf",
            "88c16196d07abe941054d444a8200595040b8166e084a62d1bffc05a839bd9ab77ad94e7821dd7f2e6c7b335df\
             dfcd5b3960d5af27087f3672c1ab270fb5291f9587316065c003ed4ee5b1063d5007",
        ];
        for [one, two, three] in [plain, coded] {
            let mut decoder = HpackDecoder::new();
            check(&mut decoder, &[("3fe101", &[], 0)]);
            check(&mut decoder, &[(one, &first, 222), (two, &second, 222), (three, &third, 215)]);
        }
    }

    #[test]
    fn every_byte_has_its_huffman_code() {
        let coded = from_hex(
            "ffc7fffd8fffffe2fffffe3fffffe4fffffe5fffffe6fffffe7fffffe8ffffeafffffff3fffffa7fffffabff \
             ffffdfffffebfffffecfffffedfffffeefffffefffffff0ffffff1ffffff2fffffffbfffffcffffffd3fffff \
             d7fffffdbfffffdffffffe3fffffe7fffffebfffffed4fe3f9ffaffcabf1febfafefe7fdfd2cbb00089969b7 \
             1d79fb9f7fff20ffbff3ff50ddbd7f061c58f265cd9f469d5af66dddbf871e5f9cff7ff7fffc3ff9ffe45fff \
             4719242cb34e6e9d68a6a3d7dac426defe3cfaf7fffbfe7ffbffdffffffcfffe6ffff4bfff9ffffa3fffd3ff \
             ff53fffd5ffffb3fffeb7fffdaffffb7ffff73fffeeffffdeffffebffffbfffffd9ffffdbfffebffffe0ffff \
             eeffffc3ffff8bffff1ffffe4fffee7fffb1ffff97fffd9ffffcdffff9fffffbffffdafffeeffff4ffffb7ff \
             fee7fffe8ffffd3fffdeffffd5fffeeffffbdffffe1fffdfffff7fffff5ffffecffff07fff87fffe0ffff17f \
             ffedffff87ffff77fffeffffeaffff8bfffe3ffff93ffff87fffcbffff37ffff1fffff83ffffe1fffebfffe3 \
             ffff3fffff2ffffa3ffffd9fffff17ffffc7fffff27ffffdefffffbffffff2fffff8fffffb7fff97fff8ffff \
             fe6fffffc1fffff87ffffe7fffffc5ffffe5fffe4ffff2fffffd1fffff4ffffffefffffe3fffffc9fffff97f \
             ffb3ffffcffffb7fffcdffff4ffff9ffffd1ffffcffffeaffffafffffddffffeffffff4fffff5fffffabffff \
             a7ffffd7fffff9bffffecfffffb7fffff3fffffe8fffffd3fffffabfffff5fffffff7ffffecfffffdbfffffb \
             bfffff7ffffff0fffffbbf",
        );
        assert_eq!(huffman::decode(&coded).unwrap(), (0..=255).collect::<Vec<u8>>());
    }

    #[test]
    fn what_is_no_block_gets_an_error() {
        let broken = [
            ("80", "field 0"),
            ("be", "a field that nobody has sent"),
            ("7f004161", "the name of one"),
            ("3fe21f", "a table of 4097 bytes"),
            ("8220", "a new size of the table after a field"),
            ("82ff", "a number without an end"),
            ("00ff80808001", "a number that is too large"),
            ("000161", "a missing value"),
            ("0001610561", "a value that is cut short"),
            ("00016182ffff", "padding of more than 7 bits"),
            ("000161811c", "padding that is not all ones"),
            ("00016184ffffffff", "the end within a text"),
        ];
        for (block, what) in broken {
            assert!(fields_of(&mut HpackDecoder::new(), &from_hex(block)).is_err(), "{what}");
        }
    }

    /// One byte each brings back a field of 4 KB.
    #[test]
    fn a_short_block_cannot_become_long() {
        let long = "x".repeat(4000);
        let mut decoder = HpackDecoder::new();
        let mut block = vec![0x40];
        for text in ["a", &long] {
            put_length(&mut block, text.len());
            block.extend_from_slice(text.as_bytes());
        }
        assert_eq!(fields_of(&mut decoder, &block).unwrap().len(), 1);
        assert_eq!(fields_of(&mut decoder, &[0xbe; 4]).unwrap().len(), 4);
        assert!(fields_of(&mut decoder, &[0xbe; 5]).is_err());
    }

    #[test]
    fn what_is_encoded_can_be_decoded() {
        let long = "y".repeat(300);
        for status in [Some(200), Some(404), None] {
            let block = encode(status, &[("grpc-status", "0"), ("grpc-message", &long)]);
            let fields = fields_of(&mut HpackDecoder::new(), &block).unwrap();
            let expected = status.map(|status| (b":status".to_vec(), status.to_string().into()));
            let expected = expected.into_iter().chain([
                (b"grpc-status".to_vec(), b"0".to_vec()),
                (b"grpc-message".to_vec(), long.clone().into_bytes()),
            ]);
            assert_eq!(fields, expected.collect::<Vec<HpackField>>());
        }
    }
}
