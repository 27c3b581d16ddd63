//! The compression of the records in a batch.

use std::borrow::Cow;
use std::io::{Read, Write as _};

use bytes::Buf as _;
use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;
use kafka_protocol::ResponseError as Error;
use lz4_flex::frame::{BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

#[derive(Clone, Copy, Debug)]
pub(super) enum Codec {
    Uncompressed,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    pub(super) const fn from_number(number: u16) -> Result<Self, Error> {
        match number {
            0 => Ok(Self::Uncompressed),
            1 => Ok(Self::Gzip),
            2 => Ok(Self::Snappy),
            3 => Ok(Self::Lz4),
            4 => Ok(Self::Zstd),
            _ => Err(Error::UnsupportedCompressionType),
        }
    }

    /// Fails with `InvalidRecord`, or with `MessageTooLarge` above [`DECOMPRESSED_BYTES_MAX`].
    pub(super) fn decompress(self, input: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
        let records = match self {
            Self::Uncompressed => return Ok(Cow::Borrowed(input)),
            Self::Gzip => read_bounded(MultiGzDecoder::new(input))?,
            Self::Snappy => read_snappy(input)?,
            Self::Lz4 => read_bounded(FrameDecoder::new(input))?,
            // The library refuses windows above 128 MiB, which its highest level uses.
            Self::Zstd => read_bounded(zstd::Decoder::with_buffer(input).map_err(invalid)?)?,
        };
        Ok(Cow::Owned(records))
    }

    /// Returns `None` for `Uncompressed`, and if the library fails.
    pub(super) fn compress(self, records: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Uncompressed => None,
            Self::Gzip => {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
                encoder.write_all(records).ok()?;
                encoder.finish().ok()
            }
            Self::Snappy => snap::raw::Encoder::new().compress_vec(records).ok(),
            Self::Lz4 => {
                // Producers write blocks of this size, so every consumer reads them.
                let frame = FrameInfo::new().block_size(BlockSize::Max64KB);
                let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
                encoder.write_all(records).ok()?;
                encoder.finish().ok()
            }
            // Unlike a stream, this frame states its size, which some consumers need.
            Self::Zstd => zstd::bulk::compress(records, zstd::DEFAULT_COMPRESSION_LEVEL).ok(),
        }
    }
}

fn read_bounded(decoder: impl Read) -> Result<Vec<u8>, Error> {
    let mut records = Vec::new();
    decoder.take(DECOMPRESSED_BYTES_MAX as u64 + 1).read_to_end(&mut records).map_err(invalid)?;
    if records.len() > DECOMPRESSED_BYTES_MAX {
        return Err(Error::MessageTooLarge);
    }
    Ok(records)
}

/// Reads one raw block, as librdkafka writes it, or the xerial framing of the Java client.
fn read_snappy(input: &[u8]) -> Result<Vec<u8>, Error> {
    let mut records = Vec::new();
    let Some(mut rest) = input.strip_prefix(XERIAL_MAGIC) else {
        read_snappy_block(input, &mut records)?;
        return Ok(records);
    };

    let _versions = rest.try_get_u64().map_err(invalid)?;
    while !rest.is_empty() {
        let length = rest.try_get_u32().map_err(invalid)? as usize;
        let block = rest.split_off(..length).ok_or(Error::InvalidRecord)?;
        read_snappy_block(block, &mut records)?;
    }
    Ok(records)
}

fn read_snappy_block(block: &[u8], records: &mut Vec<u8>) -> Result<(), Error> {
    let start = records.len();
    let length = snap::raw::decompress_len(block).map_err(invalid)?;
    if length > DECOMPRESSED_BYTES_MAX - start {
        return Err(Error::MessageTooLarge);
    }

    records.resize(start + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut records[start..]).map_err(invalid)?;
    Ok(())
}

fn invalid<E>(_cause: E) -> Error {
    Error::InvalidRecord
}

/// By default, librdkafka gathers about 1 MB before it compresses. Clients without such a limit
/// can still fill a batch of the default size at a ratio of 32.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = 32 << 20;

const XERIAL_MAGIC: &[u8] = b"\x82SNAPPY\0";
