//! Notices a block that changes on the disk while the database is open.
//!
//! redb verifies its own checksums when it opens a file, and not when it reads a page again. So a block is sound when it
//! is first read or written, and its checksum is kept from then on: four bytes of memory for each block, and none on disk.

use std::io;
use std::num::NonZeroU32;

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use super::BLOCK_BYTES;

/// The checksums of a file's blocks, by their numbers.
#[derive(Default)]
pub(super) struct Checksums(Mutex<Vec<Option<NonZeroU32>>>);

impl Checksums {
    /// Notes that `data` was written at `offset`.
    pub(super) fn note(&self, offset: u64, data: &[u8]) {
        for (number, checksum) in blocks(offset, data) {
            *slot(&mut self.0.lock(), number) = checksum;
        }
    }

    /// Fails if `data`, which was read at `offset`, differs from what was last seen there.
    pub(super) fn verify(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        for (number, checksum) in blocks(offset, data) {
            if let Some(found) = checksum
                && *slot(&mut self.0.lock(), number).get_or_insert(found) != found
            {
                let why = format!(
                    "the database file is damaged: its block {number} has changed on the disk"
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        }
        Ok(())
    }

    /// Forgets the blocks that do not fit into a file of `len` bytes.
    pub(super) fn truncate(&self, len: u64) {
        self.0.lock().truncate((len / BLOCK_BYTES as u64) as usize);
    }
}

fn slot(known: &mut Vec<Option<NonZeroU32>>, number: usize) -> &mut Option<NonZeroU32> {
    known.resize(known.len().max(number + 1), None);
    &mut known[number]
}

/// The numbers of the blocks that `data` touches, with a checksum for the whole ones. Only redb's header is less.
fn blocks(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, Option<NonZeroU32>)> {
    let size = BLOCK_BYTES as u64;
    let (first, rest) = data.split_at(data.len().min((size - offset % size) as usize));
    let checksum = |piece: &[u8]| {
        let hash = (piece.len() == BLOCK_BYTES).then(|| XxHash3_64::oneshot(piece) as u32)?;
        NonZeroU32::new(hash.max(1))
    };
    let pieces = std::iter::once(first).chain(rest.chunks(BLOCK_BYTES));
    ((offset / size) as usize..).zip(pieces.map(checksum))
}
