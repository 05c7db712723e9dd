//! Flips bits in every record of every log file. Raft's log, a participant's journal and an outbox are tables, so these
//! records are all that they have on the disk besides the pages of the database.

use super::*;

const SEEDS: u64 = 16;
const BLOCK_BYTES: usize = 4096;

type Images = [Vec<u8>; 4];

/// Writes batches in up to three lives, and kills the last one. Batch `n` inserts the key `n`. Returns the files and the
/// number of batches.
fn killed(seed: u64, random: &mut Random) -> (Images, u64) {
    let (mut images, mut count) = (Images::default(), 0);
    for lives_left in (0..=seed % 3).rev() {
        let power = Power::new(u64::MAX);
        let disks = images.map(|image| power.disk(image));
        let writer = Writer::start(&open(disks.clone()).unwrap(), Limits::default());
        // In half of the lives, only the first batch is forced with the database.
        let is_mixed = random.below(2) == 0;
        for _ in 0..3 + random.below(if seed % 4 == 3 { 30 } else { 5 }) {
            writer.submit_lazy(0, move |write| write.insert(TABLE, count, count));
            if is_mixed && random.below(4) == 0 {
                writer.submit_lazy(0, |write| write.insert(OTHERS, 1, 1));
            }
            force(&writer).unwrap();
            count += 1;
        }
        if lives_left == 0 || random.below(2) == 0 {
            power.cut();
        }
        writer.shutdown();
        images = disks.map(|disk| disk.platter(random));
    }
    (images, count)
}

/// The header and the body of each record in a log file, as ranges of bytes.
fn parts_of_records(image: &[u8]) -> Vec<std::ops::Range<usize>> {
    let mut parts = Vec::new();
    for at in (0..image.len()).step_by(BLOCK_BYTES) {
        let field = |place: usize| u64::from_le_bytes(image[at..].as_chunks().0[place]) as usize;
        let (header, size) = match &image[at..at + 7] {
            b"TVAHEAD" => (64, (1 + field(5)) * BLOCK_BYTES),
            b"TVDELTA" => (40, 40 + field(2).max(40)),
            b"TVLOG\0\0" => (24, 32),
            _ => continue,
        };
        parts.extend([at..at + header, at + header..image.len().min(at + size)]);
    }
    parts
}

#[test]
fn a_flipped_bit_in_any_record_is_refused_unless_only_the_last_commit_is_lost() {
    let (mut refused, mut harmless) = ([0; 4], 0);
    for seed in 0..SEEDS {
        let mut random = Random::new(seed + 1);
        let (whole, count) = killed(seed, &mut random);
        for file in 1..4 {
            for part in parts_of_records(&whole[file]) {
                let at = part.start + random.below(part.len() as u64) as usize;
                let mut images = whole.clone();
                images[file][at] ^= 1 << random.below(8);
                let power = Power::new(u64::MAX);
                let disks = images.map(|image| power.disk(image));
                let what = format!("seed {seed}, file {file}, byte {at}");
                // A supervisor starts a refused process again.
                match open(disks.clone()).or_else(|_| open(disks)) {
                    Err(OpenError::Corrupted { .. }) => refused[file] += 1,
                    Err(other) => panic!("{what}: {other:?}"),
                    Ok(database) => {
                        let found = numbers(&database).unwrap();
                        let lost = (0..count - 1).find(|key| !found.contains_key(key));
                        assert_eq!(lost, None, "{what}, {count} batches");
                        harmless += 1;
                        // Closing would only take time.
                        power.cut();
                    }
                }
            }
        }
    }
    let is_covered = refused[1..].iter().all(|count| *count > 50) && harmless > 50;
    assert!(is_covered, "{refused:?}, {harmless}");
}
