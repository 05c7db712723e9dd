//! In-memory disks that lose power, for tests. A power loss keeps, loses, or tears (at sector
//! boundaries) each write since the last sync. The same seed and the same sequence of calls give
//! the same result.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use redb::{BackendError, StorageBackend};

const SECTOR_BYTES: usize = 512;

/// A small pseudo-random number generator (xorshift64*), so that a failure can be repeated.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Starts the sequence of `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    /// The next number, less than `bound`.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        (self.0.wrapping_mul(0x2545_F491_4F6C_DD1D) >> 33) % bound
    }
}

/// The power supply of several disks, which therefore fail together. Clones are the same power
/// supply.
#[derive(Debug, Clone)]
pub struct Power {
    /// How many more writes, changes of length and syncs will succeed.
    calls_left: Arc<Mutex<u64>>,
}

impl Power {
    /// Creates a power supply that fails after `calls` writes, changes of length and syncs, and
    /// never comes back.
    #[must_use]
    pub fn new(calls: u64) -> Self {
        let calls_left = Arc::new(Mutex::new(calls));
        Self { calls_left }
    }

    /// A disk on this power supply with `content`.
    #[must_use]
    pub fn disk(&self, content: Vec<u8>) -> Disk {
        let state = State {
            image: content.clone(),
            durable: content,
            pending: Vec::new(),
            failing: false,
            lying: false,
        };
        Disk {
            power: self.clone(),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Cuts the power now.
    pub fn cut(&self) {
        self.cut_after(0);
    }

    /// Cuts the power after `calls` more writes, changes of length and syncs.
    pub fn cut_after(&self, calls: u64) {
        *self.left() = calls;
    }

    fn spend(&self) -> io::Result<()> {
        let mut left = self.left();
        *left = left
            .checked_sub(1)
            .ok_or_else(|| io::Error::other("the power is off"))?;
        Ok(())
    }

    fn left(&self) -> MutexGuard<'_, u64> {
        self.calls_left.lock().expect("no panic while it is held")
    }
}

/// An in-memory disk. Clones share its content.
#[derive(Debug, Clone)]
pub struct Disk {
    power: Power,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    /// What a read returns.
    image: Vec<u8>,
    /// What survives a power loss for certain.
    durable: Vec<u8>,
    /// Writes and changes of length since the last sync.
    pending: Vec<Change>,
    /// Whether the next sync fails. Later syncs then do not write the data that the failed sync has
    /// lost, as on Linux.
    failing: bool,
    /// Whether syncs do nothing.
    lying: bool,
}

#[derive(Debug)]
enum Change {
    Length(usize),
    Write(usize, Vec<u8>),
}

impl Disk {
    /// The content after a power loss. Cut the power first.
    #[must_use]
    pub fn platter(&self, random: &mut Random) -> Vec<u8> {
        let state = self.lock();
        let mut found = state.durable.clone();
        for change in &state.pending {
            match change {
                Change::Length(length) => found.resize(*length, 0),
                Change::Write(offset, data) => tear(&mut found, *offset, data, random),
            }
        }
        found
    }

    /// Makes the next sync fail as on a broken disk: reads still return the unsynced data, but
    /// later syncs do not write it.
    pub fn fail_next_sync(&self) {
        self.lock().failing = true;
    }

    /// From now on, syncs succeed and do nothing.
    pub fn lie(&self) {
        self.lock().lying = true;
    }

    /// The same disk on another power supply, for the process that starts after a kill. It can read
    /// everything that was written, but a power loss can still destroy the data that was not
    /// synced.
    #[must_use]
    pub fn reopened(&self, power: &Power) -> Self {
        Self {
            power: power.clone(),
            state: self.state.clone(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while it is held")
    }
}

/// Writes all, none, or some sectors of `data`.
fn tear(found: &mut Vec<u8>, offset: usize, data: &[u8], random: &mut Random) {
    let fate = random.below(3);
    for (number, sector) in data.chunks(SECTOR_BYTES).enumerate() {
        if fate == 0 || (fate == 1 && random.below(2) == 0) {
            continue;
        }
        write(found, offset + number * SECTOR_BYTES, sector);
    }
}

fn write(image: &mut Vec<u8>, offset: usize, data: &[u8]) {
    let end = offset + data.len();
    if image.len() < end {
        image.resize(end, 0);
    }
    image[offset..end].copy_from_slice(data);
}

impl StorageBackend for Disk {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.lock().image.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let state = self.lock();
        let start = usize::try_from(offset).expect("it fits into memory");
        let bytes = state.image.get(start..start + out.len());
        out.copy_from_slice(bytes.ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.power.spend()?;
        let mut state = self.lock();
        let length = usize::try_from(len).expect("it fits into memory");
        state.image.resize(length, 0);
        state.pending.push(Change::Length(length));
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.power.spend()?;
        let mut state = self.lock();
        if state.lying {
            return Ok(());
        }
        let State {
            durable,
            pending,
            failing,
            ..
        } = &mut *state;
        if std::mem::take(failing) {
            pending.clear();
            return Err(io::Error::other("the disk is broken").into());
        }
        for change in pending.drain(..) {
            match change {
                Change::Length(length) => durable.resize(length, 0),
                Change::Write(offset, data) => write(durable, offset, &data),
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.power.spend()?;
        let mut state = self.lock();
        let offset = usize::try_from(offset).expect("it fits into memory");
        write(&mut state.image, offset, data);
        state.pending.push(Change::Write(offset, data.to_vec()));
        Ok(())
    }
}
