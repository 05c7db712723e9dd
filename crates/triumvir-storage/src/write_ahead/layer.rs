//! An in-memory layer of written blocks over a file or over another layer.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use redb::StorageBackend;

use super::BLOCK_BYTES;

const BLOCK: u64 = BLOCK_BYTES as u64;
/// Maximum size of one write to the file.
const RUN_BYTES_MAX: usize = 64 << 10;
/// How much is written before a force. All files on the disk would wait for the force of more.
pub(super) const UNFORCED_BYTES_MAX: usize = 1 << 20;

pub(super) type Block = [u8; BLOCK_BYTES];

/// Written blocks and a new length. All other blocks are read from the *base*, which is the layer
/// below or the file.
pub(super) struct Layer {
    blocks: BTreeMap<u64, Box<Block>>,
    /// The length of the base.
    base_len: u64,
    /// Blocks that are not in this layer are read from the base up to this offset, and are zero
    /// after it.
    kept: u64,
    len: u64,
}

impl Layer {
    /// An empty layer over a base of `len` bytes.
    pub(super) fn new(len: u64) -> Self {
        Self {
            blocks: BTreeMap::new(),
            base_len: len,
            kept: len,
            len,
        }
    }

    /// The layer of a log record: it first sets the length of the base to `kept`, then writes
    /// `blocks`, then sets the length to `len`.
    pub(super) fn recorded(
        kept: u64,
        len: u64,
        blocks: impl Iterator<Item = (u64, Block)>,
    ) -> Self {
        Self {
            blocks: blocks
                .map(|(at, content)| (at, Box::new(content)))
                .collect(),
            base_len: kept,
            kept,
            len,
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// The length of the base.
    pub(super) fn base_len(&self) -> u64 {
        self.base_len
    }

    pub(super) fn kept(&self) -> u64 {
        self.kept
    }

    /// Whether this layer changes nothing.
    pub(super) fn is_clean(&self) -> bool {
        self.blocks.is_empty() && self.kept == self.base_len && self.len == self.base_len
    }

    /// Block numbers with their content, in ascending order. The last block may reach beyond the
    /// end of the file.
    pub(super) fn blocks(&self) -> impl ExactSizeIterator<Item = (u64, &Block)> {
        self.blocks.iter().map(|(at, content)| (*at, &**content))
    }

    /// Merges the layer above into this layer.
    pub(super) fn absorb(&mut self, upper: Self) {
        self.set_len(upper.kept);
        self.len = upper.len;
        self.blocks.extend(upper.blocks);
    }

    pub(super) fn set_len(&mut self, len: u64) {
        if len < self.len {
            self.kept = self.kept.min(len);
            drop(self.blocks.split_off(&len.div_ceil(BLOCK)));
            // If the file grows again, the bytes after `len` must be zero.
            if let Some(last) = self.blocks.get_mut(&(len / BLOCK)) {
                last[(len % BLOCK) as usize..].fill(0);
            }
        }
        self.len = len;
    }

    /// Reads the blocks of this layer, and calls `base` to read all other blocks.
    pub(super) fn read(
        &self,
        base: impl Fn(u64, &mut [u8]) -> io::Result<()>,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<()> {
        let end = self.checked_end(offset, out.len())?;
        let own = || self.blocks.range(offset / BLOCK..end.div_ceil(BLOCK));
        let all = end.div_ceil(BLOCK) - offset / BLOCK;
        if self.blocks.is_empty() || (own().count() as u64) < all {
            self.read_base(base, offset, out)?;
        }
        for (block, content) in own() {
            let (into, from) = overlap(*block, offset, out.len());
            let from = from..from + into.len();
            out[into].copy_from_slice(&content[from]);
        }
        Ok(())
    }

    /// Writes to this layer. Calls `base` to read the rest of a partially written block.
    pub(super) fn write(
        &mut self,
        base: impl Fn(u64, &mut [u8]) -> io::Result<()>,
        offset: u64,
        data: &[u8],
    ) -> io::Result<()> {
        let end = self.checked_end(offset, data.len())?;
        for block in offset / BLOCK..end.div_ceil(BLOCK) {
            let (from, into) = overlap(block, offset, data.len());
            if from.len() == BLOCK_BYTES {
                let whole = Box::<[u8]>::from(&data[from]).try_into();
                self.blocks
                    .insert(block, whole.expect("it has the length of a block"));
                continue;
            }
            if !self.blocks.contains_key(&block) {
                let mut content = Box::new([0; BLOCK_BYTES]);
                self.read_base(&base, block * BLOCK, &mut *content)?;
                self.blocks.insert(block, content);
            }
            let content = self
                .blocks
                .get_mut(&block)
                .expect("the layer has the block now");
            content[into..into + from.len()].copy_from_slice(&data[from]);
        }
        Ok(())
    }

    /// Writes this layer to `file`. Adjacent blocks are written in one call.
    pub(super) fn write_to(&self, file: &impl StorageBackend) -> io::Result<()> {
        let mut len = file.len()?;
        if self.kept < len {
            file.set_len(self.kept)?;
            len = self.kept;
        }
        if self.len != len {
            file.set_len(self.len)?;
        }
        let mut run = Vec::with_capacity(RUN_BYTES_MAX);
        let (mut start, mut unforced) = (0, 0);
        for (block, content) in &self.blocks {
            let offset = block * BLOCK;
            if offset != start + run.len() as u64 || run.len() >= RUN_BYTES_MAX {
                self.write_run(file, start, &run)?;
                unforced += run.len();
                if unforced >= UNFORCED_BYTES_MAX {
                    file.sync_data()?;
                    unforced = 0;
                }
                run.clear();
                start = offset;
            }
            run.extend_from_slice(&**content);
        }
        self.write_run(file, start, &run)
    }

    fn write_run(&self, file: &impl StorageBackend, start: u64, run: &[u8]) -> io::Result<()> {
        let inside = self.len.saturating_sub(start).min(run.len() as u64) as usize;
        match inside {
            0 => Ok(()),
            _ => Ok(file.write(start, &run[..inside])?),
        }
    }

    /// Reads from the base up to `kept`, and returns zeros after that offset.
    fn read_base(
        &self,
        base: impl Fn(u64, &mut [u8]) -> io::Result<()>,
        offset: u64,
        out: &mut [u8],
    ) -> io::Result<()> {
        let valid = self.kept.saturating_sub(offset).min(out.len() as u64) as usize;
        let (valid, zeros) = out.split_at_mut(valid);
        zeros.fill(0);
        match valid.is_empty() {
            true => Ok(()),
            false => base(offset, valid),
        }
    }

    fn checked_end(&self, offset: u64, length: usize) -> io::Result<u64> {
        let end = offset.checked_add(length as u64);
        end.filter(|end| *end <= self.len)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

/// A buffer holds `length` bytes of the file, from `offset` on. Finds those that belong to `block`.
/// Returns their range in the buffer, and where they start in the block.
fn overlap(block: u64, offset: u64, length: usize) -> (Range<usize>, usize) {
    let start = block * BLOCK;
    let first = start.max(offset);
    let last = (start + BLOCK).min(offset + length as u64);
    let range = (first - offset) as usize..(last - offset) as usize;
    (range, (first - start) as usize)
}
