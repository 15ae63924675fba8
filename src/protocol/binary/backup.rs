//! The file of a backup (wire-protocol.md): blocks with checksums, around the bytes of a snapshot.
//!
//! ```text
//! magic "raftkvB", version 1 or 2
//! blocks, each as a frame on the wire: length 4, CRC32C 4, payload
//!   'H' header, first: cluster's id 8, index 8, term 8, taken at (seconds since 1970) 8,
//!       length of the snapshot 8
//!   'S' the next bytes of the snapshot, as often as necessary
//!   'E' end, last: length of the snapshot 8, its XXH3 8
//! version 2: zeros up to a multiple of 512 bytes, then the SHA-256 of everything before it
//! ```
//!
//! Clients of etcd only take a file that ends like version 2.

use super::frame::put_frame;
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u64};
use ring::digest::{Context, SHA256};
use xxhash_rust::xxh3::Xxh3;

/// It is followed by the version.
pub const MAGIC: [u8; 7] = *b"raftkvB";
pub const PLAIN: u8 = 1;
pub const SEALED: u8 = 2;

pub const SNAPSHOT: u8 = b'S';
pub const END: u8 = b'E';
const HEADER: u8 = b'H';

/// The length of a sealed file without its hash is a multiple of this.
const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: u64 = 32;
/// Bytes of the magic, the header and the end.
const AROUND_BYTES: u64 = 8 + (8 + 41) + (8 + 17);
/// Bytes of an `S` block besides those of the snapshot.
const PIECE_BYTES: u64 = 8 + 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupHeader {
    pub cluster_id: u64,
    /// The backup has everything up to this log index.
    pub index: u64,
    pub term: u64,
    /// Seconds since 1970.
    pub taken_at: u64,
    /// Length of the snapshot.
    pub bytes: u64,
}

impl BackupHeader {
    /// Reads the payload of the first block.
    pub fn read(block: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(block);
        if reader.u8("kind of block")? != HEADER {
            return Err(Malformed("the first block is no header"));
        }
        let header = BackupHeader {
            cluster_id: reader.u64("cluster")?,
            index: reader.u64("index")?,
            term: reader.u64("term")?,
            taken_at: reader.u64("time")?,
            bytes: reader.u64("bytes")?,
        };
        reader.finish("header: bytes after its end")?;
        Ok(header)
    }
}

/// What the last block says.
pub fn read_end(block: &[u8]) -> Result<(u64, u64), Malformed> {
    let mut reader = Reader::new(block);
    let told = (reader.u64("length")?, reader.u64("hash")?);
    reader.finish("end: bytes after it")?;
    Ok(told)
}

/// Makes a file out of a snapshot.
pub struct BackupFile {
    hash: Xxh3,
    snapshot_bytes: u64,
    /// Only of a sealed one.
    seal: Option<Seal>,
}

impl BackupFile {
    /// Appends the beginning to `out`.
    pub fn begin(version: u8, header: &BackupHeader, out: &mut Vec<u8>) -> Self {
        let seal = (version == SEALED).then(Seal::default);
        let mut file = BackupFile { hash: Xxh3::new(), snapshot_bytes: 0, seal };
        file.put(out, |out| {
            out.extend_from_slice(&MAGIC);
            put_u8(out, version);
            put_frame(out, |out| {
                put_u8(out, HEADER);
                let BackupHeader { cluster_id, index, term, taken_at, bytes } = *header;
                for field in [cluster_id, index, term, taken_at, bytes] {
                    put_u64(out, field);
                }
            });
        });
        file
    }

    /// Appends the next bytes of the snapshot.
    pub fn add(&mut self, piece: &[u8], out: &mut Vec<u8>) {
        self.hash.update(piece);
        self.snapshot_bytes += piece.len() as u64;
        self.put(out, |out| {
            out.reserve(piece.len() + PIECE_BYTES as usize);
            put_frame(out, |out| {
                put_u8(out, SNAPSHOT);
                out.extend_from_slice(piece);
            });
        });
    }

    pub fn end(&mut self, out: &mut Vec<u8>) {
        let (bytes, hash) = (self.snapshot_bytes, self.hash.digest());
        self.put(out, |out| {
            put_frame(out, |out| {
                put_u8(out, END);
                put_u64(out, bytes);
                put_u64(out, hash);
            });
        });
        if let Some(mut seal) = self.seal.take() {
            let zeros = vec![0; seal.missing_bytes()];
            seal.add(&zeros);
            out.extend_from_slice(&zeros);
            out.extend_from_slice(&seal.hash());
        }
    }

    fn put(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        let begin = out.len();
        write(out);
        if let Some(seal) = &mut self.seal {
            seal.add(&out[begin..]);
        }
    }
}

/// The length of a sealed file whose snapshot comes in pieces of this length.
pub fn sealed_bytes(snapshot_bytes: u64, piece_bytes: u64) -> u64 {
    let pieces = snapshot_bytes.div_ceil(piece_bytes.max(1));
    let blocks = AROUND_BYTES + snapshot_bytes + pieces * PIECE_BYTES;
    blocks.next_multiple_of(SECTOR_BYTES) + HASH_BYTES
}

/// What a sealed file has after its last block.
pub struct Seal {
    hash: Context,
    bytes: u64,
}

impl Default for Seal {
    fn default() -> Self {
        Seal { hash: Context::new(&SHA256), bytes: 0 }
    }
}

impl Seal {
    /// Takes in the next bytes of the file.
    pub fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    /// How many zeros have to come before the hash.
    pub fn missing_bytes(&self) -> usize {
        (self.bytes.next_multiple_of(SECTOR_BYTES) - self.bytes) as usize
    }

    pub fn hash(self) -> Vec<u8> {
        self.hash.finish().as_ref().to_vec()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_sealed_file_is_known_before_it_is_written() {
        for bytes in [1, 1000, 1001, 5000, 5432] {
            let header = BackupHeader { cluster_id: 1, index: 2, term: 3, taken_at: 4, bytes };
            let mut out = Vec::new();
            let mut file = BackupFile::begin(SEALED, &header, &mut out);
            vec![7; bytes as usize].chunks(1000).for_each(|piece| file.add(piece, &mut out));
            file.end(&mut out);
            assert_eq!(out.len() as u64, sealed_bytes(bytes, 1000), "{bytes}");
            // As etcdctl wants it.
            assert_eq!(out.len() % 512, 32);
            let (before, hash) = out.split_at(out.len() - 32);
            assert_eq!(ring::digest::digest(&SHA256, before).as_ref(), hash);
        }
    }
}
