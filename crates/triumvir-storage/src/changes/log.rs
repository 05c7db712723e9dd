//! The file with the records of changes, and recovery from it.

use std::io;

use redb::{
    ReadableDatabase as _, ReadableTable as _, StorageBackend, TableDefinition, WriteTransaction,
};
use twox_hash::XxHash3_64;

use super::{Changes, apply};
use crate::error::StorageError;

/// Records begin at multiples of this, so that no write touches the block of a forced record.
const BLOCK_BYTES: usize = 4096;
const BLOCK: u64 = BLOCK_BYTES as u64;
/// "TVDELTA" and the format version.
const MAGIC: u64 = u64::from_le_bytes(*b"TVDELTA\x01");
/// Size of the header of a record: five numbers.
const HEADER_BYTES: usize = 40;
/// How much of a new file is filled with zeros at once. More would delay the next force noticeably.
const FILLED_AHEAD_BYTES: u64 = 128 << 10;

/// The salt of the log, and the number of the first record that the database does not contain.
const STATE: TableDefinition<'_, (), (u64, u64)> = TableDefinition::new("change_log");

/// Where recovery begins: at the first record of a part.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Start {
    salt: u64,
    number: u64,
}

impl Start {
    /// Stores it in a transaction that has all earlier records. It may have later ones, too: to apply these again changes
    /// nothing, because each only sets and removes keys.
    pub(crate) fn put(self, transaction: &WriteTransaction) -> Result<(), StorageError> {
        let state = (self.salt, self.number);
        transaction.open_table(STATE)?.insert((), state)?;
        Ok(())
    }
}

/// The log of changes. Its records are numbered. The file has two parts: while the database is being forced with all
/// records of one part, new records are written to the other part.
#[derive(Debug)]
pub(crate) struct ChangeLog {
    file: Box<dyn StorageBackend>,
    /// Size of each part.
    part_bytes: [u64; 2],
    /// Up to this offset the file needs no filling with zeros.
    filled: u64,
    /// Seeds all checksums. Each start has another one, so that no older record is valid.
    salt: u64,
    /// Whether `salt` is from the database. If not, the database has never used the log.
    is_known: bool,
    /// Number of the next record. A batch that is forced with the database takes a number, too.
    next: u64,
    /// The offset of the next record. `None` if the database on the disk does not know of the log yet.
    at: Option<u64>,
    /// The part with the next record.
    part: usize,
    buffer: Vec<u8>,
}

impl ChangeLog {
    /// The log in `file`, with two parts of `part_bytes`. `salt` is for a new log.
    pub(crate) fn new(file: impl StorageBackend, part_bytes: [u64; 2], salt: u64) -> Self {
        Self {
            file: Box::new(file),
            part_bytes,
            filled: 0,
            salt,
            is_known: false,
            next: 1,
            at: None,
            part: 0,
            buffer: Vec::new(),
        }
    }

    /// Whether the log was never used.
    pub(crate) fn is_new(&self) -> io::Result<bool> {
        Ok(self.file.len()? == 0)
    }

    /// Reads what the database knows of the log.
    ///
    /// # Errors
    ///
    /// When the database cannot be read.
    pub(crate) fn load(&mut self, database: &redb::Database) -> Result<(), StorageError> {
        if let Some(table) = crate::existing(&database.begin_read()?, STATE)?
            && let Some(state) = table.get(())?
        {
            (self.salt, self.next) = state.value();
            self.is_known = true;
        }
        Ok(())
    }

    /// Checks a log that the database does not ask for. The first record after a start is written when the database has
    /// the new salt. So a record with a later salt than that of the database proves that the database has lost a commit.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupted`] if there is such a record.
    pub(crate) fn check_unused(&self) -> Result<(), StorageError> {
        let file = self.content().map_err(redb::StorageError::Io)?;
        let is_newer = |block: &[u8]| match self.is_known {
            true => read_header(next_salt(self.salt), block).is_some(),
            false => block.starts_with(&MAGIC.to_le_bytes()),
        };
        let (blocks, _) = file.as_chunks::<BLOCK_BYTES>();
        match blocks.iter().skip(1).any(|block| is_newer(block)) {
            true => damaged("a commit before the records in its log of changes is lost"),
            false => Ok(()),
        }
    }

    /// Applies the records that the database does not contain.
    ///
    /// # Errors
    ///
    /// [`StorageError::Corrupted`] if the log is damaged, or does not belong to the database.
    pub(crate) fn replay(&mut self, transaction: &WriteTransaction) -> Result<(), StorageError> {
        let file = self.content().map_err(redb::StorageError::Io)?;
        if !file.starts_with(&self.file_header()) {
            return damaged("its log of changes is missing or belongs to another directory");
        }
        // Earlier releases do not note the size.
        let size = read_header(self.salt, &file[HEADER_BYTES..]);
        if size.is_some_and(|(size, ..)| size > file.len() as u64) {
            return damaged("its log of changes is truncated");
        }
        let first = self.next;
        // The records begin in one part, and may go on in the other one.
        for part in [0, 1, 0] {
            let mut at = usize::try_from(self.start_of(part)).unwrap_or(usize::MAX);
            while let Some((number, changes)) = file.get(at..).and_then(|rest| self.read(rest))
                && number == self.next
            {
                apply(transaction, changes)?;
                at += (HEADER_BYTES + changes.len()).next_multiple_of(BLOCK_BYTES);
                self.next += 1;
            }
        }
        // The record that was being written at the crash is the next one. Any later one proves that a commit before it
        // is damaged, here or in the write-ahead log.
        let (blocks, _) = file.as_chunks::<BLOCK_BYTES>();
        let mut headers = blocks
            .iter()
            .skip(1)
            .filter_map(|block| read_header(self.salt, block));
        if headers.any(|(number, ..)| number > self.next) {
            return damaged(
                "a commit in the middle of its logs is damaged, or its log of changes is newer",
            );
        }
        tracing::info!(
            count = self.next - first,
            "applied the latest changes to the database"
        );
        Ok(())
    }

    fn content(&self) -> io::Result<Vec<u8>> {
        let mut content = vec![0; self.file.len()? as usize];
        self.file.read(0, &mut content)?;
        Ok(content)
    }

    /// Forces a record. Returns false if there is no room; then the database itself must be forced.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn append(&mut self, changes: &Changes) -> io::Result<bool> {
        let size = (HEADER_BYTES + changes.bytes.len()).next_multiple_of(BLOCK_BYTES);
        let Some(at) = self
            .at
            .filter(|at| at + size as u64 <= self.start_of(self.part + 1))
        else {
            return Ok(false);
        };
        let sum = XxHash3_64::oneshot_with_seed(self.salt, &changes.bytes);
        let header = sealed(
            self.salt,
            [MAGIC, self.next, changes.bytes.len() as u64, sum],
        );
        self.buffer.clear();
        self.buffer.extend(header);
        self.buffer.extend(&changes.bytes);
        self.buffer.resize(size, 0);
        let end = at + size as u64;
        if end > self.filled {
            self.fill_to(self.start_of(2).min(end + FILLED_AHEAD_BYTES))?;
        }
        self.file.write(at, &self.buffer)?;
        self.file.sync_data()?;
        self.at = Some(end);
        self.next += 1;
        Ok(true)
    }

    /// Fills a new file with zeros before the records reach its end, while no batch waits.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn fill_ahead(&mut self) -> io::Result<()> {
        let len = self.start_of(2).min(self.filled + FILLED_AHEAD_BYTES);
        let is_near = |at| at + FILLED_AHEAD_BYTES > self.filled;
        if len > self.filled && self.at.is_some_and(is_near) {
            self.fill_to(len)?;
        }
        Ok(())
    }

    /// Whether the next part should be started soon.
    pub(crate) fn is_nearly_full(&self) -> bool {
        let full = self.start_of(self.part + 1) - self.part_bytes[self.part] / 4;
        self.at.is_some_and(|at| at > full)
    }

    /// Whether there may be records that the database on the disk does not have.
    pub(crate) fn is_open(&self) -> bool {
        self.at.is_some()
    }

    /// Gives the next number to a batch that is forced with the database. If that commit is lost, recovery finds a gap
    /// before the later records.
    pub(crate) fn skip_number(&mut self) {
        self.next += 1;
    }

    /// Goes on in the other part, whose records the database on the disk must have. Recovery finds the new records from
    /// the former start, too. But the database must be forced with the returned start before the next call. After the
    /// first call, and after [`Self::skip_number`], it must be forced even before the next record.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn start_part(&mut self) -> io::Result<Start> {
        if self.at.is_none() {
            (self.salt, self.next) = (next_salt(self.salt), 1);
            self.create()?;
        }
        self.part = 1 - self.part;
        self.at = Some(self.start_of(self.part));
        Ok(Start {
            salt: self.salt,
            number: self.next,
        })
    }

    /// Offset of a part, or of the end of the file.
    fn start_of(&self, part: usize) -> u64 {
        BLOCK + self.part_bytes[..part].iter().sum::<u64>()
    }

    /// Fills the file with zeros, because writes into new blocks take longer to force. Each block gets a write of its
    /// own: Linux caches a large write as one large page, which makes every later force in it slower.
    fn fill_to(&mut self, len: u64) -> io::Result<()> {
        for at in (self.filled.next_multiple_of(BLOCK)..len).step_by(BLOCK_BYTES) {
            self.file.write(at, &[0; BLOCK_BYTES])?;
        }
        self.filled = len;
        Ok(())
    }

    /// Gives the file its full size, and notes that after the header, so that recovery notices a truncated file.
    fn create(&mut self) -> io::Result<()> {
        let (found, size) = (self.file.len()?, self.start_of(2));
        if found < size {
            self.file.set_len(size)?;
        }
        self.filled = found.max(BLOCK);
        let headers = [self.file_header(), sealed(self.salt, [MAGIC, size, 0, 0])];
        self.file.write(0, headers.as_flattened())?;
        Ok(self.file.sync_data()?)
    }

    fn file_header(&self) -> [u8; HEADER_BYTES] {
        sealed(self.salt, [MAGIC, 0, 0, 0])
    }

    /// The number of the record at the start of `rest`, and its changes.
    fn read<'f>(&self, rest: &'f [u8]) -> Option<(u64, &'f [u8])> {
        let (number, len, sum) = read_header(self.salt, rest)?;
        let changes = rest[HEADER_BYTES..].get(..usize::try_from(len).ok()?)?;
        let whole = XxHash3_64::oneshot_with_seed(self.salt, changes) == sum;
        whole.then_some((number, changes))
    }
}

/// The salt of the start after the one with `salt`.
fn next_salt(salt: u64) -> u64 {
    salt.wrapping_add(1)
}

/// Four numbers and their checksum.
fn sealed(salt: u64, fields: [u64; 4]) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    for (field, place) in fields.iter().zip(header.as_chunks_mut().0) {
        *place = field.to_le_bytes();
    }
    let (covered, sum) = header.split_at_mut(HEADER_BYTES - 8);
    let found = XxHash3_64::oneshot_with_seed(salt, covered);
    sum.copy_from_slice(&found.to_le_bytes());
    header
}

/// The number of the record that begins with `block`, its length and its checksum. `None` if no record begins there.
fn read_header(salt: u64, block: &[u8]) -> Option<(u64, u64, u64)> {
    let header: &[u8; HEADER_BYTES] = block.first_chunk()?;
    let field = |place: usize| u64::from_le_bytes(header.as_chunks().0[place]);
    let fields = [field(0), field(1), field(2), field(3)];
    let valid = fields[0] == MAGIC && sealed(salt, fields) == *header;
    valid.then_some((fields[1], fields[2], fields[3]))
}

fn damaged(why: &str) -> Result<(), StorageError> {
    Err(StorageError::Corrupted(why.to_owned()))
}
