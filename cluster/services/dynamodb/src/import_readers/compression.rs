//! Streaming decompression, with a check that the object is compressed as the request says.

use super::{Compression, Input};
use flate2::bufread::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use std::io::{self, BufRead, BufReader, Cursor, Read};

/// The decoder holds a window in memory. `zstd -19` uses 8 MiB; only `--ultra` and `--long` use more.
const ZSTD_WINDOW_BYTES_MAX: u64 = 32 << 20;

pub(super) fn decompress(mut input: Input, compression: Compression) -> io::Result<Input> {
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic)?;
    let found = match magic[..] {
        [] => return Ok(input),
        [0x1f, 0x8b, ..] => Compression::Gzip,
        [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => Compression::Zstd,
        [b'P', b'K', 3, 4] => {
            return Err(io::Error::other("The object is a ZIP archive or a workbook. Extract it, or save it as CSV"));
        }
        _ => Compression::None,
    };
    if found != compression {
        let (found, requested) = (found.name(), compression.name());
        let reason = format!("The object's compression is {found}, but InputCompressionType is {requested}");
        return Err(io::Error::other(reason));
    }
    let input: Input = Box::new(Cursor::new(magic).chain(input));
    Ok(match compression {
        Compression::None => input,
        Compression::Gzip => Box::new(Explained(MultiGzDecoder::new(BufReader::new(input)), compression)),
        Compression::Zstd => Box::new(Explained(ZstdFrames::new(input), compression)),
    })
}

impl Compression {
    /// The value of `InputCompressionType`.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "NONE",
            Compression::Gzip => "GZIP",
            Compression::Zstd => "ZSTD",
        }
    }
}

/// Replaces a decoder's errors, which may quote the data.
struct Explained<R>(R, Compression);

impl<R: Read> Read for Explained<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).map_err(|e| match e.kind() {
            io::ErrorKind::Unsupported => e,
            _ => io::Error::other(format!("The {} data is damaged or truncated", self.1.name())),
        })
    }
}

/// Decodes all frames of a file and verifies their checksums. The library's own reader does neither.
struct ZstdFrames {
    input: BufReader<Input>,
    decoder: FrameDecoder,
    is_in_frame: bool,
}

impl ZstdFrames {
    fn new(input: Input) -> Self {
        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(ZSTD_WINDOW_BYTES_MAX);
        ZstdFrames { input: BufReader::new(input), decoder, is_in_frame: false }
    }

    fn start_frame(&mut self) -> io::Result<()> {
        match self.decoder.reset(&mut self.input) {
            Ok(()) => self.is_in_frame = true,
            Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame { length, .. })) => {
                if io::copy(&mut self.input.by_ref().take(length.into()), &mut io::sink())? < length.into() {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            Err(FrameDecoderError::WindowSizeTooBig { .. }) => {
                let reason = format!(
                    "The ZSTD window is larger than {} MiB. Compress the file without --long and --ultra",
                    ZSTD_WINDOW_BYTES_MAX >> 20
                );
                return Err(io::Error::new(io::ErrorKind::Unsupported, reason));
            }
            Err(e) => return Err(io::Error::other(e)),
        }
        Ok(())
    }
}

impl Read for ZstdFrames {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            if !self.is_in_frame {
                if self.input.fill_buf()?.is_empty() {
                    return Ok(0);
                }
                self.start_frame()?;
            } else if self.decoder.can_collect() > 0 {
                return self.decoder.read(buffer);
            } else if self.decoder.is_finished() {
                let stored = self.decoder.get_checksum_from_data();
                if stored.is_some() && stored != self.decoder.get_calculated_checksum() {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                self.is_in_frame = false;
            } else {
                let one_block = BlockDecodingStrategy::UptoBlocks(1);
                self.decoder.decode_blocks(&mut self.input, one_block).map_err(io::Error::other)?;
            }
        }
    }
}
