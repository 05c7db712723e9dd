//! The two files of the log, and recovery from them after a crash.

use std::io;

use redb::StorageBackend;
use twox_hash::XxHash3_64;

use super::BLOCK_BYTES;
use super::layer::{Layer, UNFORCED_BYTES_MAX};
use super::record::{self, Header, Record};

const BLOCK: u64 = BLOCK_BYTES as u64;
/// "TVLOG" and the format version.
const MAGIC: u64 = u64::from_le_bytes(*b"TVLOG\0\0\x01");
/// How many bytes are read at once while a file is searched for records.
const CHUNK_BYTES: usize = 1 << 20;
/// How many bytes are filled with zeros after a record, if they were never written before.
const FILLED_AHEAD_BYTES: u64 = 256 << 10;
/// How much memory the buffer keeps after a large record.
const KEPT_BYTES_MAX: usize = 8 << 20;

/// The log files. New records are appended to the current file; the other file has older records.
/// Before the log switches to the other file, the blocks of all records in that file must be
/// durable in the main file, and a log record must state this.
pub(super) struct Log<B> {
    files: [B; 2],
    lens: [u64; 2],
    /// How much of a longer file is used. The blocks of its records stay in memory until their checkpoint.
    used_max: u64,
    /// Up to this offset each file has been written, with records or with zeros.
    filled: [u64; 2],
    /// Sequence number of the last record in each file.
    last_in_file: [u64; 2],
    salt: u64,
    current: usize,
    /// Sequence number of the last record.
    last: u64,
    /// Offset of the next record in the current file.
    at: u64,
    /// The `floor` of the last record: the sequence number of the highest record whose blocks are
    /// known to be durable in the main file.
    floor: u64,
    buffer: Vec<u8>,
}

impl<B: StorageBackend> Log<B> {
    /// Opens the log of `main` and replays it, so that `main` has the last forced state. If the log
    /// files and `main` are empty, creates a log whose files have `len` bytes each and whose
    /// checksums are seeded with `salt`. Of longer files, it uses only `len` bytes.
    ///
    /// # Errors
    ///
    /// [`io::ErrorKind::InvalidData`] if the files are damaged or do not belong together. Then
    /// nothing was changed. Any other error comes from reading or writing.
    pub(super) fn open(main: &B, files: [B; 2], len: u64, salt: u64) -> io::Result<Self> {
        Ok(Self {
            used_max: len,
            ..Self::recover_or_create(main, files, len, salt)?
        })
    }

    fn recover_or_create(main: &B, files: [B; 2], len: u64, salt: u64) -> io::Result<Self> {
        let lens = [files[0].len()?, files[1].len()?];
        let salts = [
            read_file_header(&files[0], lens[0])?,
            read_file_header(&files[1], lens[1])?,
        ];
        match salts {
            [Some(salt), Some(other)] if salt == other => {
                let log = Self::recover(main, files, lens, salt)?;
                // No record was forced yet. Perhaps the file headers were not forced either, so
                // write them again.
                match log.last {
                    0 => Self::create(log.files, len.max(lens[0]).max(lens[1]), log.salt),
                    _ => Ok(log),
                }
            }
            // The files are new, or the process crashed before it had forced the second header. The
            // first header is always forced first.
            [_, None] if main.len()? == 0 && are_blank(&files, lens)? => {
                Self::create(files, len, salt)
            }
            _ if lens == [0, 0] => {
                let why = "its write-ahead log is missing; data directories of releases without a \
                           write-ahead log cannot be read";
                Err(damaged(why))
            }
            _ => Err(damaged(
                "its write-ahead log is damaged or belongs to another file",
            )),
        }
    }

    fn create(files: [B; 2], len: u64, salt: u64) -> io::Result<Self> {
        let len = len.max(4 * BLOCK);
        for file in &files {
            file.set_len(len)?;
            file.write(0, &file_header(salt, len))?;
            file.sync_data()?;
        }
        Ok(Self {
            files,
            lens: [len; 2],
            used_max: len,
            filled: [BLOCK; 2],
            last_in_file: [0; 2],
            salt,
            current: 0,
            last: 0,
            at: BLOCK,
            floor: 0,
            buffer: Vec::new(),
        })
    }

    fn recover(main: &B, files: [B; 2], lens: [u64; 2], salt: u64) -> io::Result<Self> {
        let chains = [
            Chain::read(&files[0], lens[0], salt)?,
            Chain::read(&files[1], lens[1], salt)?,
        ];
        let last_in_file = [chains[0].last, chains[1].last];
        let current = usize::from(last_in_file[1] > last_in_file[0]);
        let [newer, older] = [&chains[current], &chains[1 - current]];
        for place in 0..2 {
            check_nothing_newer(
                &files[place],
                lens[place],
                chains[place].end,
                newer.last,
                salt,
            )?;
        }
        let needs_older = newer.first > newer.floor + 1;
        let has_older = older.first <= newer.floor + 1 && older.last + 1 == newer.first;
        if needs_older && !has_older {
            return Err(damaged("records of its write-ahead log are missing"));
        }
        // After a checkpoint of everything, the length of the main file is known. Otherwise the main
        // file must at least have the blocks up to `floor`, so it is empty only if `floor` is 0.
        let found = main.len()?;
        let fits = if newer.floor == newer.last {
            found == newer.len
        } else {
            found > 0 || newer.floor == 0
        };
        if !fits {
            return Err(damaged("its write-ahead log belongs to another file"));
        }
        let (at, floor, last, len) = (newer.end, newer.floor, newer.last, newer.len);
        let mut log = Self {
            files,
            lens,
            used_max: u64::MAX,
            filled: [chains[0].end, chains[1].end],
            last_in_file,
            salt,
            current,
            last,
            at,
            floor,
            buffer: Vec::new(),
        };
        if last > 0 {
            log.force_last_again()?;
        }
        if floor < last {
            let mut written = Layer::new(found);
            if needs_older {
                log.replay_into(1 - current, &mut written)?;
            }
            log.replay_into(current, &mut written)?;
            written.write_to(main)?;
            main.sync_data()?;
            log.append_marker(last, len)?;
        }
        Ok(log)
    }

    /// Forces the last record again. A record that can be read is not always durable: the process
    /// may have been killed before the fsync, or the fsync may have failed.
    fn force_last_again(&self) -> io::Result<()> {
        let (file, mut at) = (&self.files[self.current], BLOCK);
        let record = loop {
            let record = self.record(self.current, at)?;
            if record.header.sequence == self.last {
                break record;
            }
            at += record.header.size();
        };
        record.write(file, at)?;
        Ok(file.sync_data()?)
    }

    /// Applies the records of one file to `written`, except those up to `floor`, whose blocks are
    /// already in the main file.
    fn replay_into(&self, place: usize, written: &mut Layer) -> io::Result<()> {
        let mut at = BLOCK;
        loop {
            let record = self.record(place, at)?;
            if record.header.sequence > self.floor {
                written.absorb(record.layer());
            }
            if record.header.sequence == self.last_in_file[place] {
                return Ok(());
            }
            at += record.header.size();
        }
    }

    /// Reads the record at offset `at` again.
    fn record(&self, place: usize, at: u64) -> io::Result<Record> {
        let record = Record::read(&self.files[place], self.lens[place], at, self.salt)?;
        record.ok_or_else(|| damaged("its write-ahead log changed during recovery"))
    }

    /// Sequence number of the last record.
    pub(super) fn last(&self) -> u64 {
        self.last
    }

    /// Whether the last record states that the main file is complete. Then nothing has to be
    /// replayed.
    pub(super) fn is_checkpointed(&self) -> bool {
        self.floor == self.last
    }

    /// Sequence number of the last record in the file that is not current.
    pub(super) fn last_of_other(&self) -> u64 {
        self.last_in_file[1 - self.current]
    }

    /// Whether a record of `count` blocks fits into the current file. One block is reserved for
    /// [`Log::append_marker`].
    pub(super) fn has_room(&self, count: usize) -> bool {
        self.end_after(count) <= self.lens[self.current].min(self.used_max)
    }

    fn end_after(&self, count: usize) -> u64 {
        self.at + record::size(count) as u64 + BLOCK
    }

    /// Switches to the other file, and enlarges it if a record of `count` blocks needs that. No
    /// record in the other file may be newer than `floor`, the highest record whose blocks are
    /// durable in the main file. `len` is the length of the database after the last record.
    pub(super) fn switch_file(&mut self, count: usize, floor: u64, len: u64) -> io::Result<()> {
        assert!(
            self.last_of_other() <= floor,
            "only checkpointed records are overwritten"
        );
        if self.floor < self.last_of_other() {
            self.append_marker(floor, len)?;
        }
        self.current = 1 - self.current;
        self.at = BLOCK;
        let len = self.end_after(count);
        if len > self.lens[self.current] {
            self.files[self.current].set_len(len)?;
            self.lens[self.current] = len;
        }
        Ok(())
    }

    /// Forces a *marker*: a record without blocks. It states that the main file has the blocks of
    /// all records up to `floor`, and that the database has `len` bytes. If `floor` is the last
    /// record, the marker includes itself in this statement, so that nothing has to be replayed.
    pub(super) fn append_marker(&mut self, floor: u64, len: u64) -> io::Result<()> {
        let all = floor == self.last;
        self.append(floor + u64::from(all), &Layer::new(len))
    }

    /// Forces a record with the blocks of `written`. The record also states that the main file has
    /// the blocks of all records up to `floor`.
    pub(super) fn append(&mut self, floor: u64, written: &Layer) -> io::Result<()> {
        let sequence = self.last + 1;
        record::encode(&mut self.buffer, self.salt, sequence, floor, written);
        let end = self.at + self.buffer.len() as u64;
        let file = &self.files[self.current];
        let mut at = self.at;
        for part in self.buffer.chunks(UNFORCED_BYTES_MAX) {
            if at > self.at {
                file.sync_data()?;
            }
            file.write(at, part)?;
            at += part.len() as u64;
        }
        self.fill_ahead(end)?;
        self.files[self.current].sync_data()?;
        self.at = end;
        self.last_in_file[self.current] = sequence;
        self.last = sequence;
        self.buffer.clear();
        self.buffer.shrink_to(KEPT_BYTES_MAX);
        self.floor = floor;
        Ok(())
    }

    /// Fills the file with zeros after a record that ends at `end`, unless that part was written
    /// before. Later records then overwrite blocks that the file system has already allocated. An
    /// fsync of new blocks takes twice as long, because it also writes metadata of the file system.
    fn fill_ahead(&mut self, end: u64) -> io::Result<()> {
        if end > self.filled[self.current] {
            // `end` can be after the end of the file: a marker may use the reserved last block, and
            // recovery after a crash then appends another marker.
            let until = end.max(self.lens[self.current].min(end + FILLED_AHEAD_BYTES));
            self.files[self.current].write(end, &vec![0; (until - end) as usize])?;
            self.filled[self.current] = until;
        }
        Ok(())
    }
}

/// The unbroken sequence of records at the beginning of a file.
struct Chain {
    first: u64,
    last: u64,
    /// The `floor` of the last record.
    floor: u64,
    /// The length of the database after the last record.
    len: u64,
    /// The offset after the last record.
    end: u64,
}

impl Chain {
    fn read(file: &impl StorageBackend, len: u64, salt: u64) -> io::Result<Self> {
        let mut chain = Self {
            first: 1,
            last: 0,
            floor: 0,
            len: 0,
            end: BLOCK,
        };
        while let Some(Record { header, .. }) = Record::read(file, len, chain.end, salt)? {
            if chain.end == BLOCK {
                chain.first = header.sequence;
            } else if header.sequence != chain.last + 1 {
                break; // An old record, from before the last switch to this file.
            }
            (chain.last, chain.floor, chain.len) = (header.sequence, header.floor, header.len);
            chain.end += header.size();
        }
        Ok(chain)
    }
}

/// Checks that no record after `at` is newer than `last + 1`. Records that remain from before the
/// last switch to this file are older, and the record that was being written at the crash is
/// `last + 1`. A newer record proves that a forced record before it is damaged.
fn check_nothing_newer(
    file: &impl StorageBackend,
    len: u64,
    mut at: u64,
    last: u64,
    salt: u64,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    while at + BLOCK <= len {
        let whole = (len - at).min(CHUNK_BYTES as u64) / BLOCK * BLOCK;
        let chunk = &mut chunk[..whole as usize];
        file.read(at, chunk)?;
        let headers = chunk
            .chunks(BLOCK_BYTES)
            .filter_map(|block| Header::read(block, salt));
        if headers.into_iter().any(|header| header.sequence > last + 1) {
            let why = "a record in the middle of its write-ahead log is damaged";
            return Err(damaged(why));
        }
        at += whole;
    }
    Ok(())
}

/// Whether the files contain only zeros after their headers.
fn are_blank(files: &[impl StorageBackend; 2], lens: [u64; 2]) -> io::Result<bool> {
    let mut chunk = vec![0; CHUNK_BYTES];
    for (file, len) in files.iter().zip(lens) {
        for at in (BLOCK..len).step_by(CHUNK_BYTES) {
            let chunk = &mut chunk[..(len - at).min(CHUNK_BYTES as u64) as usize];
            file.read(at, chunk)?;
            if chunk.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// The header of a log file.
fn file_header(salt: u64, len: u64) -> [u8; 32] {
    let mut header = [0; 32];
    for (field, at) in [MAGIC, salt, len].iter().zip((0..).step_by(8)) {
        header[at..at + 8].copy_from_slice(&field.to_le_bytes());
    }
    let sum = XxHash3_64::oneshot_with_seed(salt, &header[..24]);
    header[24..].copy_from_slice(&sum.to_le_bytes());
    header
}

/// Reads the salt from the header of a log file with `len` bytes. `None` if the header is invalid.
fn read_file_header(file: &impl StorageBackend, len: u64) -> io::Result<Option<u64>> {
    if len < BLOCK {
        return Ok(None);
    }
    let mut found = [0; 32];
    file.read(0, &mut found)?;
    let field = |at: usize| u64::from_le_bytes(found[at..at + 8].try_into().expect("eight bytes"));
    let (salt, created) = (field(8), field(16));
    Ok((found == file_header(salt, created) && len >= created).then_some(salt))
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
