//! Compares the backend with a model in memory. After any number of crashes, at any point, the
//! database must have the state of its last force, or of the force that was running.

use std::io;
use std::sync::{OnceLock, Weak, mpsc};
use std::thread;
use std::time::Duration;

use super::*;
use crate::power_loss::{Disk, Power, Random};

const SEEDS: u64 = 400;
const LIVES: u64 = 6;
const STEPS: u64 = 120;
/// Maximum length of the main file.
const LEN_MAX: u64 = 40 * BLOCK_BYTES as u64;
/// A log of few blocks, so that its files are switched often.
const LOG_LEN: u64 = 24 * BLOCK_BYTES as u64;

type Disks = [Disk; 3];

fn open([main, log, other]: Disks) -> io::Result<WalBackend<Disk>> {
    WalBackend::open(main, [log, other], LOG_LEN, 7, CheckpointMode::Inline)
}

fn content(ahead: &WalBackend<Disk>) -> Vec<u8> {
    let mut all = vec![1; usize::try_from(ahead.len().unwrap()).unwrap()];
    ahead.read(0, &mut all).unwrap();
    all
}

/// The expected content of the main file.
struct Model {
    /// The content with all writes.
    image: Vec<u8>,
    /// The content after the last force.
    forced: Vec<u8>,
    /// The content if the force that the power loss interrupted has reached the disk.
    under_way: Option<Vec<u8>>,
}

impl Model {
    /// Makes one random call and checks a random read. Returns false once the power is off.
    fn step(&mut self, ahead: &WalBackend<Disk>, random: &mut Random) -> bool {
        let len = self.image.len() as u64;
        match random.below(12) {
            0 => {
                let len = random.below(LEN_MAX);
                ahead.set_len(len).unwrap();
                self.image.resize(len as usize, 0);
            }
            1..=7 if len > 0 => {
                let offset = random.below(len);
                let most = (len - offset).min(3 * BLOCK_BYTES as u64);
                let data = vec![random.below(255) as u8 + 1; 1 + random.below(most) as usize];
                if ahead.write(offset, &data).is_err() {
                    return false;
                }
                self.image[offset as usize..][..data.len()].copy_from_slice(&data);
            }
            8 => {
                ahead.checkpoint();
            }
            _ => {
                if ahead.sync_data().is_err() {
                    self.under_way = Some(self.image.clone());
                    return false;
                }
                self.forced.clone_from(&self.image);
            }
        }
        let offset = random.below(self.image.len() as u64 + 1) as usize;
        let mut found = vec![1; random.below((self.image.len() - offset) as u64 + 1) as usize];
        ahead.read(offset as u64, &mut found).unwrap();
        let expected = &self.image[offset..][..found.len()];
        assert!(found == expected, "{} bytes at {offset}", found.len());
        true
    }
}

#[test]
fn forced_data_survives_any_crashes() {
    let (mut crashes, mut kept, mut cut_short) = (0, 0, 0);
    for seed in 0..SEEDS {
        let mut random = Random::new(seed + 1);
        let power = Power::new(u64::MAX);
        let mut disks = [(); 3].map(|()| power.disk(Vec::new()));
        let (mut forced, mut under_way) = (Vec::new(), None);
        for life in 0..LIVES {
            let last = life + 1 == LIVES;
            let power = match last {
                true => Power::new(u64::MAX),
                false if random.below(2) == 0 => Power::new(random.below(60)),
                // The power fails during recovery or soon after it.
                false => Power::new(random.below(10)),
            };
            disks = match random.below(2) {
                // After a power loss.
                0 => disks.map(|disk| power.disk(disk.platter(&mut random))),
                // After a kill of the process.
                _ => disks.map(|disk| disk.reopened(&power)),
            };
            let ahead = match open(disks.clone()) {
                Ok(ahead) => ahead,
                Err(error) => {
                    assert_eq!(error.kind(), io::ErrorKind::Other, "seed {seed}: {error}");
                    cut_short += 1;
                    continue;
                }
            };
            let found = content(&ahead);
            if found != forced {
                let was_under_way = under_way.as_ref() == Some(&found);
                assert!(
                    was_under_way,
                    "seed {seed}, life {life}: {} bytes",
                    found.len()
                );
                kept += 1;
            }
            let mut model = Model {
                image: found.clone(),
                forced: found,
                under_way: None,
            };
            let steps = if last { 0 } else { random.below(STEPS) };
            for _ in 0..steps {
                if !model.step(&ahead, &mut random) {
                    crashes += 1;
                    break;
                }
            }
            if random.below(4) == 0 {
                // Close cleanly. This fails if the power fails.
                let _ = ahead.close();
            }
            power.cut();
            (forced, under_way) = (model.forced, model.under_way);
        }
    }
    // Make sure that the test covered these cases: crashes, interrupted forces whose writes were
    // kept, and interrupted recoveries.
    let seen = (crashes, kept, cut_short);
    assert!(crashes > 200 && kept > 30 && cut_short > 100, "{seen:?}");
}

#[test]
fn after_a_failed_checkpoint_forces_fail_and_no_data_is_lost() {
    let (main_power, log_power) = (Power::new(4), Power::new(u64::MAX));
    let disks = [&main_power, &log_power, &log_power].map(|power| power.disk(Vec::new()));
    let [main, log, other] = disks.clone();
    let ahead =
        WalBackend::open(main, [log, other], LOG_LEN, 7, CheckpointMode::Background).unwrap();
    ahead.set_len(LEN_MAX).unwrap();
    let mut forced = Vec::new();
    let error = loop {
        let block = forced.len() % 30;
        let data = [forced.len() as u8 + 1; BLOCK_BYTES];
        ahead.write((block * BLOCK_BYTES) as u64, &data).unwrap();
        match ahead.sync_data() {
            Ok(()) => forced.push((block, data)),
            Err(error) => break error,
        }
    };
    // The main file is written only when a log file is full, so the log was filled at least once.
    assert!(forced.len() > 10, "{} forces before: {error}", forced.len());
    assert!(ahead.sync_data().is_err());
    drop(ahead);
    let power = Power::new(u64::MAX);
    let ahead = open(disks.map(|disk| disk.reopened(&power))).unwrap();
    let found = content(&ahead);
    // The force that failed may still have reached the log.
    for (block, data) in forced.iter().rev().take(20) {
        assert!(
            found[block * BLOCK_BYTES..].starts_with(data),
            "block {block}"
        );
    }
}

#[test]
fn a_record_may_be_larger_than_the_log() {
    let power = Power::new(u64::MAX);
    let disks = [(); 3].map(|()| power.disk(Vec::new()));
    let len = 5 * LOG_LEN;
    for round in 0..4 {
        let ahead = open(disks.clone().map(|disk| disk.reopened(&power))).unwrap();
        assert!(content(&ahead).iter().all(|byte| *byte == round));
        ahead.set_len(len).unwrap();
        ahead.write(0, &vec![round + 1; len as usize]).unwrap();
        ahead.sync_data().unwrap();
    }
}

#[test]
fn a_log_that_was_created_larger_is_checkpointed_as_early_as_a_new_one() {
    let power = Power::new(u64::MAX);
    let disks = [(); 3].map(|()| power.disk(Vec::new()));
    let [main, log, other] = disks.clone();
    let large = WalBackend::open(main, [log, other], 20 * LOG_LEN, 7, CheckpointMode::Inline);
    large.unwrap().close().unwrap();

    let ahead = open(disks.clone()).unwrap();
    ahead.set_len(LEN_MAX).unwrap();
    for offset in (0..LEN_MAX).step_by(BLOCK_BYTES) {
        ahead.write(offset, &[1; BLOCK_BYTES]).unwrap();
        ahead.sync_data().unwrap();
    }
    assert_eq!(disks[0].len().unwrap(), LEN_MAX);
    drop(ahead);
    assert!(content(&open(disks).unwrap()).iter().all(|byte| *byte == 1));
}

#[test]
fn the_log_may_be_full_when_it_is_opened() {
    for forces in 1..24_u64 {
        let power = Power::new(u64::MAX);
        let disks = [(); 3].map(|()| power.disk(Vec::new()));
        let mut expected = vec![0; LEN_MAX as usize];
        // The process is killed after the first two rounds, and closes the files after the third.
        for round in 1..4 {
            let [main, log, other] = disks.clone();
            let ahead =
                WalBackend::open(main, [log, other], LOG_LEN, 7, CheckpointMode::Background)
                    .unwrap();
            assert!(
                round == 1 || content(&ahead) == expected,
                "{forces}, {round}"
            );
            ahead.set_len(LEN_MAX).unwrap();
            for at in 0..forces * round {
                let offset = (at % 40) as usize * BLOCK_BYTES;
                let data = [(at + round) as u8; BLOCK_BYTES];
                ahead.write(offset as u64, &data).unwrap();
                ahead.sync_data().unwrap();
                expected[offset..][..BLOCK_BYTES].copy_from_slice(&data);
            }
            if round == 3 {
                ahead.close().unwrap();
            }
        }
        let ahead = open(disks).unwrap();
        assert!(content(&ahead) == expected, "{forces}");
    }
}

#[test]
fn recovery_forces_the_last_record_again() {
    let power = Power::new(u64::MAX);
    let disks = [(); 3].map(|()| power.disk(Vec::new()));
    let ahead = open(disks.clone()).unwrap();
    ahead.set_len(LEN_MAX).unwrap();
    ahead.write(0, &[1; BLOCK_BYTES]).unwrap();
    ahead.sync_data().unwrap();
    disks[1].fail_next_sync();
    assert!(ahead.close().is_err());
    drop(ahead);
    // The marker written by `close` can be read, but is not durable.
    let ahead = open(disks.clone().map(|disk| disk.reopened(&power))).unwrap();
    ahead.write(0, &[2; BLOCK_BYTES]).unwrap();
    ahead.sync_data().unwrap();
    drop(ahead);
    let platters = disks.map(|disk| power.disk(disk.platter(&mut Random::new(1))));
    assert!(content(&open(platters).unwrap()).starts_with(&[2; BLOCK_BYTES]));
}

#[test]
fn a_gap_in_the_log_is_refused() {
    let power = Power::new(u64::MAX);
    let disks = [(); 3].map(|()| power.disk(Vec::new()));
    let [main, log, other] = disks.clone();
    let ahead = WalBackend::open(main, [log, other], 8 << 20, 7, CheckpointMode::Inline).unwrap();
    ahead.set_len(LEN_MAX).unwrap();
    for round in 0..900_u32 {
        ahead.write(0, &round.to_le_bytes()).unwrap();
        ahead.sync_data().unwrap();
    }
    drop(ahead);
    disks[1].write(100 * 4096, &vec![0; 6 << 20]).unwrap();
    let refused = open(disks.map(|disk| disk.reopened(&power))).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
}

/// A disk whose every sync first writes a block to the database. In the same way, redb's readers
/// write during a force: they write back pages that a commit has left in the cache.
#[derive(Clone, Debug)]
struct WritesDuringSync {
    disk: Disk,
    database: Arc<OnceLock<Weak<WalBackend<Self>>>>,
}

impl StorageBackend for WritesDuringSync {
    fn len(&self) -> Result<u64, redb::BackendError> {
        self.disk.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), redb::BackendError> {
        self.disk.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), redb::BackendError> {
        self.disk.set_len(len)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), redb::BackendError> {
        self.disk.write(offset, data)
    }

    fn sync_data(&self) -> Result<(), redb::BackendError> {
        if let Some(database) = self.database.get().and_then(Weak::upgrade) {
            let (done, written) = mpsc::channel();
            thread::spawn(move || done.send(database.write(0, &[7; BLOCK_BYTES])));
            let written = written.recv_timeout(Duration::from_secs(10));
            written.expect("a write does not wait for a force")?;
        }
        self.disk.sync_data()
    }
}

#[test]
fn a_block_written_during_a_force_is_in_the_next_record() {
    let power = Power::new(u64::MAX);
    let disks = [(); 3].map(|()| power.disk(Vec::new()));
    let database = Arc::default();
    let files = disks.clone().map(|disk| WritesDuringSync {
        disk,
        database: Arc::clone(&database),
    });
    let [main, log, other] = files;
    let mode = CheckpointMode::Inline;
    let ahead = Arc::new(WalBackend::open(main, [log, other], LOG_LEN, 7, mode).unwrap());
    ahead.set_len(2 * BLOCK_BYTES as u64).unwrap();
    database.set(Arc::downgrade(&ahead)).unwrap();
    for expected in [0, 7] {
        ahead.write(BLOCK_BYTES as u64, &[1; BLOCK_BYTES]).unwrap();
        ahead.sync_data().unwrap();
        let mut found = [0; 2 * BLOCK_BYTES];
        ahead.read(0, &mut found).unwrap();
        assert_eq!([found[0], found[BLOCK_BYTES]], [7, 1]);
        // The content of the disks after a crash.
        let platters = disks.clone().map(|disk| disk.platter(&mut Random::new(1)));
        let found = content(&open(platters.map(|platter| power.disk(platter))).unwrap());
        assert_eq!([found[0], found[BLOCK_BYTES]], [expected, 1]);
    }
}

#[test]
fn a_crash_at_any_call_loses_no_force_while_the_log_is_filled_with_zeros() {
    // Longer than a record and the zeros that are written after it.
    const LONG_LOG: u64 = 100 * BLOCK_BYTES as u64;
    let open = |[main, log, other]: Disks| {
        WalBackend::open(main, [log, other], LONG_LOG, 7, CheckpointMode::Inline)
    };
    // Writes different blocks in each round, and returns the last two states.
    let fill = |ahead: &WalBackend<Disk>, rounds: u64| {
        let mut states = [content(ahead), content(ahead)];
        for round in 0..rounds {
            let len = LEN_MAX - round % 3 * 1000;
            ahead.set_len(len).unwrap();
            states[1].resize(len as usize, 0);
            let (at, bytes) = (
                (round * 5 % 30) as usize * BLOCK_BYTES,
                [round as u8 + 1; 9000],
            );
            ahead.write(at as u64, &bytes).unwrap();
            states[1][at..][..bytes.len()].copy_from_slice(&bytes);
            if ahead.sync_data().is_err() {
                return states;
            }
            states[0] = states[1].clone();
        }
        states
    };
    let mut random = Random::new(1);
    // At first the log files are new, or one of them has been full, or both have been.
    for earlier in [0, 30, 55] {
        let power = Power::new(u64::MAX);
        let disks = [(); 3].map(|()| power.disk(Vec::new()));
        fill(&open(disks.clone()).unwrap(), earlier);
        for calls in 0..75 {
            let images = disks.clone().map(|disk| disk.platter(&mut Random::new(1)));
            let power = Power::new(calls);
            let mut disks = images.map(|image| power.disk(image));
            let Ok(ahead) = open(disks.clone()) else {
                continue;
            };
            let states = fill(&ahead, u64::MAX);
            power.cut();
            // The power also fails during the recovery.
            for calls in [random.below(12), u64::MAX] {
                let power = Power::new(calls);
                disks = disks.map(|disk| power.disk(disk.platter(&mut random)));
                if let Ok(ahead) = open(disks.clone()) {
                    let found = content(&ahead);
                    assert!(states.contains(&found), "{earlier} rounds, {calls} calls");
                }
                power.cut();
            }
        }
    }
}
