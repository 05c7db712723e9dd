//! The format of a log record, which holds the blocks that one force made durable.

use std::io;

use redb::StorageBackend;
use twox_hash::XxHash3_64;

use super::BLOCK_BYTES;
use super::layer::Layer;

/// "TVAHEAD" and the format version.
const MAGIC: u64 = u64::from_le_bytes(*b"TVAHEAD\x01");
/// Size of the fixed part of a header. The block numbers follow.
const HEADER_BYTES: usize = 64;
/// Size of the part that the header checksum covers.
const COVERED_BYTES: usize = HEADER_BYTES - 8;

/// The header of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// Sequence number, without gaps.
    pub(super) sequence: u64,
    /// Sequence number of the highest record whose blocks were known to be durable in the main file
    /// when this record was written.
    pub(super) floor: u64,
    /// Replay first cuts the file to this length, if it is longer.
    pub(super) kept: u64,
    /// The length of the file after this record.
    pub(super) len: u64,
    /// Number of blocks.
    count: usize,
    body_sum: u64,
}

/// A record with valid checksums.
pub(super) struct Record {
    pub(super) header: Header,
    bytes: Vec<u8>,
}

/// Size of a record with `count` blocks.
pub(super) fn size(count: usize) -> usize {
    header_size(count) + count * BLOCK_BYTES
}

/// Size of the header of a record with `count` blocks, padded to whole blocks.
fn header_size(count: usize) -> usize {
    (HEADER_BYTES + 8 * count).next_multiple_of(BLOCK_BYTES)
}

/// Encodes a record of the layer `written`. Replaces the content of `buffer`.
pub(super) fn encode(buffer: &mut Vec<u8>, salt: u64, sequence: u64, floor: u64, written: &Layer) {
    let blocks = written.blocks();
    let count = blocks.len();
    buffer.clear();
    buffer.resize(header_size(count), 0);
    buffer.reserve(count * BLOCK_BYTES);
    for (place, (block, content)) in blocks.enumerate() {
        let at = HEADER_BYTES + 8 * place;
        buffer[at..at + 8].copy_from_slice(&block.to_le_bytes());
        buffer.extend_from_slice(content);
    }
    let body_sum = XxHash3_64::oneshot_with_seed(salt, &buffer[HEADER_BYTES..]);
    let fields = [
        MAGIC,
        sequence,
        floor,
        written.kept(),
        written.len(),
        count as u64,
        body_sum,
    ];
    for (field, at) in fields.iter().zip((0..).step_by(8)) {
        buffer[at..at + 8].copy_from_slice(&field.to_le_bytes());
    }
    let sum = XxHash3_64::oneshot_with_seed(salt, &buffer[..COVERED_BYTES]);
    buffer[COVERED_BYTES..HEADER_BYTES].copy_from_slice(&sum.to_le_bytes());
}

impl Header {
    /// Reads the header at the start of `block`. `None` if there is no valid header.
    pub(super) fn read(block: &[u8], salt: u64) -> Option<Self> {
        let sum = XxHash3_64::oneshot_with_seed(salt, &block[..COVERED_BYTES]);
        (field(block, 0) == MAGIC && field(block, 7) == sum).then(|| Self::fields(block))
    }

    fn fields(block: &[u8]) -> Self {
        Self {
            sequence: field(block, 1),
            floor: field(block, 2),
            kept: field(block, 3),
            len: field(block, 4),
            count: field(block, 5) as usize,
            body_sum: field(block, 6),
        }
    }

    /// Size of the record.
    pub(super) fn size(&self) -> u64 {
        size(self.count) as u64
    }
}

fn field(block: &[u8], place: usize) -> u64 {
    let bytes = block[8 * place..8 * place + 8].try_into();
    u64::from_le_bytes(bytes.expect("eight bytes"))
}

impl Record {
    /// Reads the record at offset `at` of `log`, which is `len` bytes long. `None` if there is no
    /// complete record.
    pub(super) fn read(
        log: &impl StorageBackend,
        len: u64,
        at: u64,
        salt: u64,
    ) -> io::Result<Option<Self>> {
        if at + BLOCK_BYTES as u64 > len {
            return Ok(None);
        }
        let mut bytes = vec![0; BLOCK_BYTES];
        log.read(at, &mut bytes)?;
        let Some(header) = Header::read(&bytes, salt) else {
            return Ok(None);
        };
        if at.saturating_add(header.size()) > len {
            return Ok(None);
        }
        bytes.resize(size(header.count), 0);
        log.read(at, &mut bytes)?;
        let whole = XxHash3_64::oneshot_with_seed(salt, &bytes[HEADER_BYTES..]) == header.body_sum;
        Ok(whole.then_some(Self { header, bytes }))
    }

    /// Writes the same bytes again, at offset `at` of `log`.
    pub(super) fn write(&self, log: &impl StorageBackend, at: u64) -> io::Result<()> {
        Ok(log.write(at, &self.bytes)?)
    }

    /// The blocks of the record as a layer.
    pub(super) fn layer(&self) -> Layer {
        let count = self.header.count;
        let numbers = self.bytes[HEADER_BYTES..].as_chunks::<8>().0[..count].iter();
        let contents = self.bytes[header_size(count)..]
            .as_chunks::<BLOCK_BYTES>()
            .0
            .iter();
        let blocks = numbers.map(|number| u64::from_le_bytes(*number));
        Layer::recorded(
            self.header.kept,
            self.header.len,
            blocks.zip(contents.copied()),
        )
    }
}
