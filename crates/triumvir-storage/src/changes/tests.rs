//! Compares the database with a model in memory. After any number of crashes, at any point, it must have everything that
//! was answered, and of the batch that was being written all or nothing.

mod damage;

use std::collections::BTreeMap;
use std::sync::mpsc;

use redb::{ReadableTable as _, TableDefinition};

use crate::power_loss::{Disk, Power, Random};
use crate::{
    Database, Limits, OpenError, Options, StorageError, WriteBatch, WriteError, Writer, existing,
};

const SEEDS: u64 = 150;
const LIVES: u64 = 6;
const BATCHES: u64 = 40;
const KEYS: u64 = 30;
/// Room for few records, so that the database is forced often.
const LEN: u64 = 8 * 4096;

const TABLE: TableDefinition<'_, u64, u64> = TableDefinition::new("numbers");
const TEXTS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("texts");
/// No record can have the changes of this table.
const OTHERS: TableDefinition<'_, i8, i8> = TableDefinition::new("others");

type Disks = [Disk; 4];
type Numbers = BTreeMap<u64, u64>;

fn open([main, log, other, changes]: Disks) -> Result<Database, OpenError> {
    let options = Options {
        log_bytes: 64 * 4096,
        ..Options::default()
    };
    Database::open_with_logs_on(main, [log, other], changes, LEN, &options)
}

fn numbers(database: &Database) -> Result<Numbers, StorageError> {
    let mut numbers = Numbers::new();
    if let Some(table) = existing(&database.read()?, TABLE)? {
        for row in table.iter()? {
            let (key, value) = row?;
            numbers.insert(key.value(), value.value());
        }
    }
    Ok(numbers)
}

/// One change of the table and of the model.
fn change(writer: &Writer, model: &mut Numbers, random: &mut Random) {
    let (key, value) = (random.below(KEYS), random.below(1 << 30));
    match random.below(60) {
        0..=4 => {
            model.retain(|known, _| !(key..=key + 3).contains(known));
            writer.submit_lazy(0, move |write| write.remove_range(TABLE, key, key + 3));
        }
        5..=14 => {
            model.remove(&key);
            writer.submit_lazy(0, move |write| write.remove(TABLE, key));
        }
        15 => {
            model.insert(key, value);
            writer.submit_lazy(0, move |write| {
                write.open_table(TABLE)?.insert(key, value)?;
                Ok(())
            });
        }
        16 => {
            let long = vec![7; random.below(2 * LEN) as usize];
            writer.submit_lazy(0, move |write| write.insert(TEXTS, "long", &long[..]));
        }
        17 => writer.submit_lazy(0, |write| write.insert(OTHERS, 1, 1)),
        _ => {
            model.insert(key, value);
            writer.submit_lazy(0, move |write| write.insert(TABLE, key, value));
        }
    }
}

/// Forces everything that was submitted.
fn force(writer: &Writer) -> Result<(), WriteError> {
    let (sender, answer) = mpsc::channel();
    writer.barrier(move |result| sender.send(result).unwrap());
    answer.recv().unwrap()
}

#[test]
fn answered_batches_survive_any_crashes() {
    let (mut crashes, mut kept, mut cut_short, mut recovered) = (0, 0, 0, 0);
    for seed in 0..SEEDS {
        let mut random = Random::new(seed + 1);
        let power = Power::new(u64::MAX);
        let mut disks = [(); 4].map(|()| power.disk(Vec::new()));
        let (mut forced, mut under_way) = (Numbers::new(), None);
        for life in 0..LIVES {
            let last = life + 1 == LIVES;
            let power = match last {
                true => Power::new(u64::MAX),
                false => Power::new(random.below(90)),
            };
            disks = match random.below(2) {
                // After a power loss.
                0 => disks.map(|disk| power.disk(disk.platter(&mut random))),
                // After a kill of the process.
                _ => disks.map(|disk| disk.reopened(&power)),
            };
            let Ok(database) = open(disks.clone()) else {
                assert!(!last, "seed {seed}: {:?}", open(disks.clone()).err());
                cut_short += 1;
                continue;
            };
            let found = numbers(&database).unwrap();
            if found != forced {
                assert_eq!(Some(&found), under_way.as_ref(), "seed {seed}, life {life}");
                kept += 1;
            }
            recovered += u64::from(!found.is_empty());
            let mut model = found.clone();
            (forced, under_way) = (found, None);
            let writer = Writer::start(&database, Limits::default());
            for _ in 0..random.below(BATCHES) {
                for _ in 0..=random.below(4) {
                    change(&writer, &mut model, &mut random);
                }
                if force(&writer).is_err() {
                    under_way = Some(model);
                    crashes += 1;
                    break;
                }
                // Without readers, the database gets the changes later. The power may be gone since the answer.
                if random.below(12) == 0
                    && let Ok(found) = numbers(&database)
                {
                    assert_eq!(found, model, "seed {seed}, life {life}");
                }
                forced.clone_from(&model);
            }
            if random.below(3) > 0 {
                // The process does not stop cleanly.
                power.cut();
            }
            writer.shutdown();
            power.cut();
        }
    }
    // Make sure that the test covered these cases.
    let seen = (crashes, kept, cut_short, recovered);
    assert!(
        crashes > 50 && kept > 5 && cut_short > 10 && recovered > 75,
        "{seen:?}"
    );
}

/// Where the second record of [`with_changes`] is.
const SECOND: usize = 4096 + LEN as usize + 4096;

/// Disks whose log of changes has four records.
fn with_changes(power: &Power) -> Disks {
    let disks = [(); 4].map(|()| power.disk(Vec::new()));
    let database = open(disks.clone()).unwrap();
    let writer = Writer::start(&database, Limits::default());
    for key in 0..5 {
        writer.submit_lazy(0, move |write: &mut WriteBatch<'_>| {
            write.insert(TABLE, key, key)
        });
        force(&writer).unwrap();
    }
    let images = disks.map(|disk| disk.platter(&mut Random::new(1)));
    writer.shutdown();
    images.map(|image| power.disk(image))
}

#[test]
fn a_damaged_or_missing_log_of_changes_is_refused() {
    let power = Power::new(u64::MAX);
    let whole = with_changes(&power);
    let image = whole[3].platter(&mut Random::new(1));
    assert_eq!(numbers(&open(whole).unwrap()).unwrap().len(), 5);
    let damage: [fn(&mut Vec<u8>); 6] = [
        |image| image.truncate(SECOND),
        |image| image.truncate(4096),
        |image| image[SECOND + 60] ^= 1,
        |image| image[SECOND..SECOND + 4096].fill(0),
        |image| image[..4096].fill(0),
        Vec::clear,
    ];
    for damage in damage {
        let mut disks = with_changes(&power);
        let mut damaged = image.clone();
        damage(&mut damaged);
        disks[3] = power.disk(damaged);
        let refused = open(disks).unwrap_err();
        assert!(matches!(refused, OpenError::Corrupted { .. }), "{refused}");
    }
}

#[test]
fn a_force_writes_one_small_record() {
    let power = Power::new(u64::MAX);
    let disks = [(); 4].map(|()| power.disk(Vec::new()));
    let database = open(disks).unwrap();
    let writer = Writer::start(&database, Limits::default());
    let put = |key: u64| {
        writer.submit_lazy(0, move |write: &mut WriteBatch<'_>| {
            write.insert(TABLE, key, key)
        });
        force(&writer).unwrap();
    };
    // The first ones create the log, and fill it with zeros.
    put(1);
    put(2);
    // One write and one sync.
    power.cut_after(2);
    put(3);
    writer.submit_lazy(0, |write: &mut WriteBatch<'_>| write.insert(TABLE, 4, 4));
    assert!(force(&writer).is_err());
}

#[test]
fn readers_see_what_was_answered() {
    let power = Power::new(u64::MAX);
    let database = open([(); 4].map(|()| power.disk(Vec::new()))).unwrap();
    let writer = Writer::start(&database, Limits::default());
    let (mut model, mut random) = (Numbers::new(), Random::new(1));
    for unread in 0..BATCHES {
        for _ in 0..unread {
            change(&writer, &mut model, &mut random);
            force(&writer).unwrap();
        }
        assert_eq!(numbers(&database).unwrap(), model);
    }
}

#[test]
fn a_batch_reads_earlier_ones_without_forcing_the_database() {
    let power = Power::new(u64::MAX);
    let disks = [(); 4].map(|()| power.disk(Vec::new()));
    let database = open(disks.clone()).unwrap();
    let writer = Writer::start(&database, Limits::default());
    for key in 1..=3 {
        writer.submit_lazy(0, move |write| write.insert(TABLE, key, key));
        force(&writer).unwrap();
    }
    let pages = || [1, 2].map(|log| disks[log].platter(&mut Random::new(1)));
    let before = pages();
    writer.submit_lazy(0, |write| {
        write.insert(TABLE, 4, 4)?;
        for row in write.read_earlier()?.open_table(TABLE)?.iter()? {
            write.remove(TABLE, row?.0.value())?;
        }
        Ok(())
    });
    force(&writer).unwrap();
    assert_eq!(numbers(&database).unwrap(), Numbers::from([(4, 4)]));
    assert!(pages() == before, "the database was forced");
}

/// The force that fails is the one in the background, if one has begun before the batch `careless`.
#[test]
fn a_write_that_ignores_a_failed_force_loses_nothing_that_was_answered() {
    for careless in 2..24 {
        let power = Power::new(u64::MAX);
        let disks = [(); 4].map(|()| power.disk(Vec::new()));
        let writer = Writer::start(&open(disks.clone()).unwrap(), Limits::default());
        let mut answered = Numbers::new();
        for key in 0..2 * BATCHES {
            if key == careless {
                disks[1].fail_next_sync();
                disks[2].fail_next_sync();
                writer.submit_lazy(0, |write| {
                    let _ = write.open_table(TABLE);
                    Ok(())
                });
            }
            writer.submit_lazy(0, move |write| write.insert(TABLE, key, key));
            if force(&writer).is_err() {
                break;
            }
            answered.insert(key, key);
        }
        power.cut();
        writer.shutdown();
        let power = Power::new(u64::MAX);
        let disks = disks.map(|disk| power.disk(disk.platter(&mut Random::new(1))));
        let mut found = numbers(&open(disks).unwrap()).unwrap();
        found.retain(|key, _| answered.contains_key(key));
        assert_eq!(found, answered, "{careless}");
    }
}

#[test]
fn a_write_that_ignores_a_failed_change_fails_its_batch() {
    const WRONG: TableDefinition<'_, u128, ()> = TableDefinition::new("numbers");
    // The change fails at once, or when the batch applies what it has noted.
    for is_noted in [false, true] {
        let database = open(with_changes(&Power::new(u64::MAX))).unwrap();
        let writer = Writer::start(&database, Limits::default());
        writer.submit_lazy(0, move |write| write.insert(TABLE, 5, 5));
        writer.submit_lazy(0, move |write| {
            if is_noted {
                let kind = crate::rows::kind::<u128, ()>().unwrap();
                database.checked_tables().insert("numbers".into(), kind);
            }
            let _ = write.insert(WRONG, 1, ());
            let _ = write.open_table(OTHERS);
            Ok(())
        });
        assert!(force(&writer).is_err(), "{is_noted}");
    }
}

/// With real files, the database is forced by another thread.
#[test]
fn batches_and_readers_go_on_while_the_database_is_forced() {
    let folder = tempfile::tempdir().unwrap();
    let open = || Database::open(folder.path(), &Options::default()).unwrap();
    let database = open();
    let writer = Writer::start(&database, Limits::default());
    let (mut model, mut random) = (Numbers::new(), Random::new(1));
    // These fill both parts of the log several times.
    for batch in 0..400 {
        change(&writer, &mut model, &mut random);
        writer.submit_lazy(0, |write| write.insert(TEXTS, "long", &[7; 100_000][..]));
        force(&writer).unwrap();
        if batch % 13 == 0 {
            assert_eq!(numbers(&database).unwrap(), model);
        }
    }
    writer.shutdown();
    drop(database);
    assert_eq!(numbers(&open()).unwrap(), model);
}

#[test]
fn a_write_with_wrong_types_does_not_spoil_the_folder() {
    let power = Power::new(u64::MAX);
    let disks = with_changes(&power);
    let writer = Writer::start(&open(disks.clone()).unwrap(), Limits::default());
    writer.submit_lazy(0, |write| write.insert(TABLE, 5, 5));
    force(&writer).unwrap();
    let wrong = TableDefinition::<u128, ()>::new("numbers");
    writer.submit_lazy(0, move |write| write.insert(wrong, 1, ()));
    assert!(force(&writer).is_err());
    writer.shutdown();
    assert_eq!(numbers(&open(disks).unwrap()).unwrap().len(), 6);
}
