//! One open file of Redis. Its first bytes tell its format, and whether gzip or Valkey has packed it.

use super::compressed::{Decompressed, VALKEY_MAGIC};
use crate::backup::name_of;
use crate::command_line::backups::FileName;
use flate2::read::MultiGzDecoder;
use raftkv_kv::RdbRole;
use std::fs::File;
use std::io::{self, Cursor, Read};

/// Enough for the properties of an RDB file, and for the first header of a tar archive.
const HEAD_BYTES: u64 = 4096;
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
/// Other packers, with the position and the bytes of their magic numbers.
const OTHER_PACKERS: [(&str, usize, &[u8]); 6] = [
    ("tar", 257, b"ustar"),
    ("zip", 0, b"PK\x03\x04"),
    ("zstd", 0, b"\x28\xb5\x2f\xfd"),
    ("xz", 0, b"\xfd7zXZ"),
    ("bzip2", 0, b"BZh"),
    ("lz4", 0, b"\x04\x22\x4d\x18"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileFormat {
    Rdb(RdbRole),
    Commands,
    Empty,
}

pub(super) struct InputFile {
    pub name: String,
    /// Already unpacked.
    pub bytes: Box<dyn Read>,
    /// Unknown for a pipe and for a packed file.
    pub length: Option<u64>,
    head: Vec<u8>,
}

impl InputFile {
    pub fn open(file: &FileName) -> Result<Self, String> {
        let name = name_of(file);
        let mut input = match file {
            FileName::Standard => InputFile::new(name, Box::new(io::stdin().lock()), None)?,
            FileName::Path(path) => {
                let file =
                    File::open(path).map_err(|error| format!("cannot open {name}: {error}"))?;
                let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
                InputFile::new(name, Box::new(file), length)?
            }
        };
        if input.head.starts_with(GZIP_MAGIC) {
            input = InputFile::new(input.name, Box::new(MultiGzDecoder::new(input.bytes)), None)?;
        }
        if input.head.starts_with(VALKEY_MAGIC) {
            let InputFile { name, bytes, .. } = input;
            let bytes =
                Decompressed::new(bytes).map_err(|it| format!("cannot read {name}: {it}"))?;
            input = InputFile::new(name, Box::new(bytes), None)?;
            if input.head.is_empty() {
                return Err(format!("{} is damaged: it ends too early", input.name));
            }
        }
        Ok(input)
    }

    fn new(name: String, mut bytes: Box<dyn Read>, length: Option<u64>) -> Result<Self, String> {
        let mut head = Vec::new();
        let read = bytes.by_ref().take(HEAD_BYTES).read_to_end(&mut head);
        read.map_err(|error| format!("cannot read {name}: {error}"))?;
        let bytes = Box::new(Cursor::new(head.clone()).chain(bytes));
        Ok(InputFile { name, bytes, length, head })
    }

    pub fn format(&self) -> Result<FileFormat, String> {
        let InputFile { name, head, .. } = self;
        let has_at = |at, magic| head.get(at..).is_some_and(|rest: &[u8]| rest.starts_with(magic));
        if head.is_empty() {
            Ok(FileFormat::Empty)
        } else if has_at(0, b"REDIS") || has_at(0, b"VALKEY") {
            Ok(FileFormat::Rdb(RdbRole::of(head)))
        } else if has_at(0, b"*") || has_at(0, b"#") {
            Ok(FileFormat::Commands)
        } else if let Some((packer, ..)) = OTHER_PACKERS.iter().find(|it| has_at(it.1, it.2)) {
            Err(format!("{name} is packed with {packer}: unpack it first"))
        } else {
            Err(format!("{name} is no RDB file of Redis or Valkey, and no append-only file"))
        }
    }
}
