//! An RDB file that Valkey 9.2 has compressed as a whole: an envelope, and one frame of LZ4 or
//! Zstandard. The file inside has no checksum, so only that of the frame finds damage.

use ruzstd::decoding::{FrameDecoder, StreamingDecoder};
use std::fmt::Display;
use std::io::{self, BufReader, ErrorKind, Read};

pub(super) const VALKEY_MAGIC: &[u8] = b"VCS";
/// The magic number, the version, the codec, a reserved byte, and the kind of the contents.
const LZ4_ENVELOPE: [u8; 7] = *b"VCS\x01\x01\x00\x01";
const ZSTD_ENVELOPE: [u8; 7] = *b"VCS\x01\x02\x00\x01";

type Source = BufReader<Box<dyn Read>>;

enum Frame {
    Lz4(Box<lz4_flex::frame::FrameDecoder<Source>>),
    Zstd(Box<StreamingDecoder<Source, FrameDecoder>>),
}

/// The contents of the frame, and then the bytes after it, which may be commands.
pub(super) struct Decompressed {
    frame: Frame,
    has_frame_ended: bool,
}

fn damaged(why: impl Display) -> io::Error {
    let why = format!("its compressed data are damaged or cut short: {why}");
    io::Error::new(ErrorKind::InvalidData, why)
}

impl Decompressed {
    pub fn new(bytes: Box<dyn Read>) -> io::Result<Self> {
        let (mut source, mut envelope) = (BufReader::new(bytes), [0; 7]);
        source.read_exact(&mut envelope).map_err(damaged)?;
        let frame = match envelope {
            LZ4_ENVELOPE => Frame::Lz4(Box::new(lz4_flex::frame::FrameDecoder::new(source))),
            ZSTD_ENVELOPE => Frame::Zstd(Box::new(StreamingDecoder::new(source).map_err(damaged)?)),
            _ => {
                return Err(io::Error::other(
                    "Valkey has compressed it in an unknown way. Save it with rdbcompression yes",
                ));
            }
        };
        Ok(Decompressed { frame, has_frame_ended: false })
    }
}

impl Read for Decompressed {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        let read = match &mut self.frame {
            Frame::Lz4(frame) if self.has_frame_ended => return frame.get_mut().read(place),
            Frame::Zstd(frame) if self.has_frame_ended => return frame.get_mut().read(place),
            Frame::Lz4(frame) => frame.read(place).map_err(damaged)?,
            Frame::Zstd(frame) => frame.read(place).map_err(damaged)?,
        };
        if read > 0 || place.is_empty() {
            return Ok(read);
        }
        // This decoder leaves the comparison to its caller.
        if let Frame::Zstd(frame) = &self.frame
            && let Some(checksum) = frame.decoder.get_checksum_from_data()
            && Some(checksum) != frame.decoder.get_calculated_checksum()
        {
            return Err(damaged("the checksum is wrong"));
        }
        self.has_frame_ended = true;
        self.read(place)
    }
}
