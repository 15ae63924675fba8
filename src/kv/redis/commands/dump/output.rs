//! Writes the lengths, strings and listpacks of a payload into the reply.

use super::input::COMPRESSED;
use super::lzf::{self, LZF_PART_BYTES_MAX};
use crate::redis::context::{Context, PART_BYTES, Replied};
use crc::{CRC_64_REDIS, Crc};

/// As in Redis, a shorter string is not compressed.
const COMPRESSED_BYTES_MIN: usize = 21;
/// What compression has to save at least, for the longer head of the string.
const COMPRESSED_HEAD_BYTES: usize = 4;

static CRC: Crc<u64> = Crc::<u64>::new(&CRC_64_REDIS);

/// Continues the checksum `crc`, which begins as 0.
pub fn crc64(crc: u64, bytes: &[u8]) -> u64 {
    // The crate reflects an initial value, and `crc` is reflected already.
    let mut digest = CRC.digest_with_initial(crc.reverse_bits());
    digest.update(bytes);
    digest.finalize()
}

pub struct Output<'a> {
    cx: &'a Context,
    begin: usize,
    crc: u64,
    /// In a file, the key of the value. The file has one checksum for all its bytes.
    key: Option<&'a [u8]>,
    /// Never for `DUMP`, whose reply is part of the log's format.
    pub is_compressed: bool,
}

impl<'a> Output<'a> {
    pub fn new(cx: &'a Context) -> Self {
        Output { cx, begin: cx.mark(), crc: 0, key: None, is_compressed: false }
    }

    #[cfg(feature = "server")]
    pub fn in_file(cx: &'a Context, key: &'a [u8]) -> Self {
        Output { key: Some(key), ..Output::new(cx) }
    }

    #[inline(never)]
    pub fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        if self.key.is_none() {
            self.crc = crc64(self.crc, bytes);
        }
        self.cx.raw(bytes);
        self
    }

    /// Begins a value with its type. A file has the key between them.
    pub fn kind(&mut self, kind: u8) -> &mut Self {
        self.bytes(&[kind]);
        if let Some(key) = self.key {
            self.string(key);
        }
        self
    }

    /// A file or a streamed reply is sent while it is written, so it never has all of a long value in
    /// memory.
    async fn in_parts(&mut self, mut bytes: &[u8]) {
        if self.key.is_none() && bytes.len() > PART_BYTES {
            self.cx.expect_long(bytes.len());
        }
        while let Some(part) = bytes.split_off(..PART_BYTES) {
            self.bytes(part).cx.note_part();
            // The work of `DUMP` is part of the log's format, so only a file counts more.
            self.cx.add_work(if self.key.is_some() { PART_BYTES as u64 } else { 0 });
            self.cx.pause().await;
        }
        self.bytes(bytes);
    }

    pub async fn long_string(&mut self, bytes: &[u8]) {
        let is_worth_trying = self.is_compressed && bytes.len() >= COMPRESSED_BYTES_MIN;
        // The box keeps the future of `DUMP` small.
        if !is_worth_trying || !Box::pin(self.compressed(bytes)).await {
            self.length(bytes.len() as u64).in_parts(bytes).await;
        }
    }

    /// Returns false, and writes nothing, unless compression makes the string shorter. The compressed
    /// length comes first, so a string of several parts is compressed twice instead of being held.
    async fn compressed(&mut self, bytes: &[u8]) -> bool {
        let (mut compressed, mut length) = (Vec::new(), 0);
        for part in bytes.chunks(LZF_PART_BYTES_MAX) {
            self.compress(part, &mut compressed).await;
            length += compressed.len();
        }
        if length + COMPRESSED_HEAD_BYTES > bytes.len() {
            return false;
        }
        self.bytes(&[COMPRESSED]).length(length as u64).length(bytes.len() as u64);
        for part in bytes.chunks(LZF_PART_BYTES_MAX) {
            if part.len() < bytes.len() {
                self.compress(part, &mut compressed).await;
            }
            self.bytes(&compressed);
        }
        true
    }

    async fn compress(&self, part: &[u8], compressed: &mut Vec<u8>) {
        compressed.clear();
        compressed.reserve(part.len() + part.len() / 16);
        lzf::compress(part, compressed);
        self.cx.add_work(part.len() as u64);
        self.cx.pause().await;
    }

    #[inline(never)]
    pub fn length(&mut self, length: u64) -> &mut Self {
        match length {
            0..0x40 => self.bytes(&[length as u8]),
            0x40..0x4000 => self.bytes(&(0x4000 | length as u16).to_be_bytes()),
            0x4000..=0xFFFF_FFFF => self.bytes(&[0x80]).bytes(&(length as u32).to_be_bytes()),
            _ => self.bytes(&[0x81]).bytes(&length.to_be_bytes()),
        }
    }

    pub fn string(&mut self, bytes: &[u8]) -> &mut Self {
        self.length(bytes.len() as u64).bytes(bytes)
    }

    pub async fn listpack(&mut self, listpack: &Listpack<'_>) {
        let bytes = LISTPACK_HEAD_BYTES + listpack.len() + 1;
        // The highest count means that a reader has to count.
        let count = u16::try_from(listpack.count).unwrap_or(u16::MAX);
        if self.is_compressed && listpack.long.is_empty() {
            let (size, count) = ((bytes as u32).to_le_bytes(), count.to_le_bytes());
            return self.long_string(&[&size[..], &count, &listpack.bytes, &[END]].concat()).await;
        }
        self.length(bytes as u64).bytes(&(bytes as u32).to_le_bytes()).bytes(&count.to_le_bytes());
        let mut written = 0;
        for &(at, body) in &listpack.long {
            self.in_parts(&listpack.bytes[written..at]).await;
            self.in_parts(body).await;
            written = at;
        }
        self.in_parts(&listpack.bytes[written..]).await;
        self.bytes(&[END]);
    }

    pub fn finish(mut self, version: u16) -> Replied {
        let crc = self.bytes(&version.to_le_bytes()).crc;
        self.cx.raw(&crc.to_le_bytes());
        let head = format!("${}\r\n", self.cx.mark() - self.begin);
        self.cx.raw(b"\r\n");
        self.cx.insert_at(self.begin, &|| self.cx.raw(head.as_bytes()))
    }
}

pub const LISTPACK_HEAD_BYTES: usize = 6;
/// The last byte of a listpack or a ziplist.
pub const END: u8 = 0xFF;

/// How many bytes follow an entry of a listpack to tell its length to a reader that goes backwards.
pub fn back_length_bytes(entry_bytes: usize) -> usize {
    1 + [128, 16_383, 2_097_151, 268_435_455].iter().filter(|min| entry_bytes >= **min).count()
}

#[derive(Default)]
pub struct Listpack<'a> {
    bytes: Vec<u8>,
    /// Strings that are too long to be copied, each with its place in `bytes`.
    long: Vec<(usize, &'a [u8])>,
    count: usize,
}

impl<'a> Listpack<'a> {
    /// The bytes of its entries.
    pub fn len(&self) -> usize {
        self.bytes.len() + self.long.iter().map(|(_, body)| body.len()).sum::<usize>()
    }

    /// The bits are read as a signed number.
    pub fn number(&mut self, number: u64) {
        match number {
            0..0x80 => self.entry(&[number as u8], &[]),
            0x80..0x1000 => self.entry(&(0xC000 | number as u16).to_be_bytes(), &[]),
            _ => self.entry(&[0xF4], &number.to_le_bytes()),
        }
    }

    pub fn string(&mut self, bytes: &'a [u8]) {
        let [first, second, third, fourth] = (bytes.len() as u32).to_le_bytes();
        match bytes.len() {
            0..0x40 => self.entry(&[0x80 | first], bytes),
            0x40..0x1000 => self.entry(&[0xE0 | second, first], bytes),
            _ => {
                let head = [0xF0, first, second, third, fourth];
                self.bytes.extend(head);
                self.long.push((self.bytes.len(), bytes));
                self.end_entry(head.len() + bytes.len());
            }
        }
    }

    /// Copies a string, and stores a number in the fewest bytes, as Redis does.
    #[cfg(feature = "server")]
    pub fn element(&mut self, bytes: &[u8]) {
        let [first, second, third, fourth] = (bytes.len() as u32).to_le_bytes();
        match crate::parse_integer(bytes) {
            Some(number @ 0..0x1000) => self.number(number as u64),
            Some(number) => {
                let widths = [(0xF1, 2), (0xF2, 3), (0xF3, 4)];
                let fits = |(_, width): &(u8, usize)| matches!(number >> (8 * width - 1), 0 | -1);
                let (kind, width) = widths.into_iter().find(fits).unwrap_or((0xF4, 8));
                self.entry(&[kind], &number.to_le_bytes()[..width]);
            }
            None if bytes.len() < 0x40 => self.entry(&[0x80 | first], bytes),
            None if bytes.len() < 0x1000 => self.entry(&[0xE0 | second, first], bytes),
            None => self.entry(&[0xF0, first, second, third, fourth], bytes),
        }
    }

    #[inline(never)]
    fn entry(&mut self, head: &[u8], body: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        self.end_entry(head.len() + body.len());
    }

    fn end_entry(&mut self, length: usize) {
        let groups = back_length_bytes(length);
        for group in (0..groups).rev() {
            let has_more = u8::from(group + 1 < groups);
            self.bytes.push((length >> (7 * group)) as u8 & 0x7F | has_more << 7);
        }
        self.count += 1;
    }
}
