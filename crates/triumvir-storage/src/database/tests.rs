//! Tests of opening a data folder: locks, format versions, migrations, and damaged files.

use super::*;
use crate::{Limits, WriteBatch, Writer};

#[test]
fn a_folder_is_created_and_locked() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("deep/data");
    let database = Database::open(&path, &Options::default()).unwrap();
    let again = Database::open(&path, &Options::default()).unwrap_err();
    assert!(matches!(again, OpenError::Locked { .. }), "{again:?}");
    let weak = database.downgrade();
    drop(database);
    assert!(matches!(weak.upgrade(), Err(StorageError::Closed)));
    Database::open(&path, &Options::default()).unwrap();
}

#[test]
fn a_full_disk_is_reported_as_an_io_error() {
    let error = |number| folder_error(Path::new("data"), io::Error::from_raw_os_error(number));
    let [full, no_folder] = [28, 20].map(error);
    assert!(matches!(full, OpenError::Io { .. }), "{full:?}");
    assert!(
        matches!(no_folder, OpenError::Folder { .. }),
        "{no_folder:?}"
    );
}

#[test]
fn an_unknown_format_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path(), &Options::default()).unwrap();
    let txn = database.begin_write().unwrap();
    txn.open_table(FORMAT)
        .unwrap()
        .insert(FORMAT_KEY, FORMAT_WITH_CHANGES + 1)
        .unwrap();
    txn.commit().unwrap();
    drop(database);
    let error = Database::open(folder.path(), &Options::default()).unwrap_err();
    assert!(
        matches!(error, OpenError::UnknownFormat { found, known, .. } if found == FORMAT_WITH_CHANGES + 1 && known == FORMAT_VERSION),
        "{error:?}"
    );
}

#[test]
fn earlier_releases_can_read_the_folder_of_a_stopped_process() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path(), &Options::default()).unwrap();
    let writer = Writer::start(&database, Limits::default());
    let (sender, answer) = std::sync::mpsc::channel();
    for number in [1, 2] {
        let sender = sender.clone();
        let write = move |write: &mut WriteBatch<'_>| write.insert(NUMBERS, number, number);
        writer.submit(8, write, move |result| sender.send(result).unwrap());
        answer.recv().unwrap().unwrap();
        assert_eq!(database.format_version().unwrap(), FORMAT_WITH_CHANGES);
    }
    writer.shutdown();
    assert_eq!(database.format_version().unwrap(), FORMAT_VERSION);
}

#[test]
fn an_older_format_is_migrated_step_by_step() {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(folder.path(), &Options::default()).unwrap();
    fn add(txn: &WriteTransaction, number: u64) -> Result<(), StorageError> {
        txn.open_table(NUMBERS)?.insert(number, number)?;
        Ok(())
    }
    let steps: [(u32, Migration); 2] = [
        (FORMAT_VERSION, |txn| add(txn, 1)),
        (FORMAT_VERSION + 1, |txn| add(txn, 2)),
    ];
    let wanted = FORMAT_VERSION + 2;
    let migrated = database.migrate(FORMAT_VERSION, &steps, wanted);
    assert!(migrated.unwrap());
    let table = database.read().unwrap().open_table(NUMBERS).unwrap();
    assert!([1, 2].map(|number| table.get(number).unwrap().is_some()) == [true; 2]);
    assert_eq!(database.format_version().unwrap(), wanted);
    // There is no migration from a version before the first one, and none back to an older
    // version.
    assert!(
        !database
            .migrate(FORMAT_VERSION - 1, &steps, wanted)
            .unwrap()
    );
    assert!(!database.migrate(wanted + 1, &steps, wanted).unwrap());
}

#[test]
fn a_file_that_is_not_a_database_is_corrupted() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(FILE_NAME), vec![7_u8; 1 << 20]).unwrap();
    let error = Database::open(folder.path(), &Options::default()).unwrap_err();
    assert!(matches!(error, OpenError::Corrupted { .. }), "{error:?}");
}

const NUMBERS: TableDefinition<'_, u64, u64> = TableDefinition::new("numbers");

/// The content of the three files of a folder.
type Files = [Vec<u8>; 3];

fn names() -> [&'static str; 3] {
    [FILE_NAME, LOG_NAMES[0], LOG_NAMES[1]]
}

/// The files of a database with several pages, after a clean close or after a kill.
fn numbers(closed: bool) -> Files {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        log_bytes: 1 << 20,
        ..Options::default()
    };
    let database = Database::open(folder.path(), &options).unwrap();
    for part in 0..10_u64 {
        let txn = database.begin_write().unwrap();
        let mut table = txn.open_table(NUMBERS).unwrap();
        (200 * part..200 * (part + 1)).for_each(|n| drop(table.insert(n, n * n).unwrap()));
        drop(table);
        txn.commit().unwrap();
    }
    let read = || names().map(|name| fs::read(folder.path().join(name)).unwrap());
    if !closed {
        return read();
    }
    drop(database);
    read()
}

/// Opens a database from these files and reads all its entries.
fn read_numbers(files: &Files) -> Result<Vec<(u64, u64)>, OpenError> {
    let folder = tempfile::tempdir().unwrap();
    for (name, bytes) in names().iter().zip(files) {
        fs::write(folder.path().join(name), bytes).unwrap();
    }
    let database = Database::open(folder.path(), &Options::default())?;
    let table = database.read().unwrap().open_table(NUMBERS).unwrap();
    let entries = redb::ReadableTable::iter(&table).unwrap().map(|entry| {
        let (key, value) = entry.unwrap();
        (key.value(), value.value())
    });
    Ok(entries.collect())
}

/// Damages file `which` once per block, each time at another offset within the block. Returns
/// in how many cases opening was refused, and in how many the last force was lost because
/// recovery considered it unfinished. In all other cases the data must be complete.
fn refusals(whole: &Files, which: usize) -> (usize, usize) {
    let expected = read_numbers(whole).unwrap();
    assert_eq!(expected.len(), 2_000);
    let places = (0..whole[which].len()).step_by(4_093);
    let (mut refused, mut unfinished) = (0, 0);
    for at in places {
        let mut damaged = whole.clone();
        let bytes = damaged[which][at..].iter_mut();
        bytes.take(16).for_each(|byte| *byte ^= 0xa5);
        match read_numbers(&damaged) {
            Ok(found) if found == expected => {}
            Ok(found) if found == expected[..1_800] => unfinished += 1,
            Ok(found) => panic!("file {which} damaged at {at}: {} found", found.len()),
            Err(OpenError::Corrupted { .. }) => refused += 1,
            Err(other) => panic!("file {which} damaged at {at}: {other:?}"),
        }
    }
    (refused, unfinished)
}

#[test]
fn a_damaged_page_is_refused_or_harmless() {
    let (refused, unfinished) = refusals(&numbers(true), 0);
    assert!(refused > 10 && unfinished == 0, "{refused}, {unfinished}");
}

#[test]
fn a_damaged_log_is_refused_if_recovery_needs_it() {
    let mut killed = numbers(false);
    let (refused, unfinished) = refusals(&killed, 1);
    assert!(refused > 10 && unfinished < 30, "{refused}, {unfinished}");
    killed[1].clear();
    assert!(matches!(
        read_numbers(&killed),
        Err(OpenError::Corrupted { .. })
    ));
    let (_, unfinished) = refusals(&numbers(true), 1);
    assert_eq!(unfinished, 0);
}

#[test]
fn a_truncated_file_is_corrupted() {
    let whole = numbers(true);
    for which in [0, 1, 2] {
        let bytes = whole[which].len();
        for length in [100, 4_096, bytes / 2, bytes - 1] {
            let mut cut = whole.clone();
            cut[which].truncate(length);
            let error = read_numbers(&cut).unwrap_err();
            assert!(
                matches!(error, OpenError::Corrupted { .. }),
                "{which}: {error:?}"
            );
        }
    }
}

#[test]
fn a_file_with_a_missing_or_foreign_log_is_corrupted() {
    let (whole, other) = (numbers(true), numbers(true));
    for [main, log, second] in [
        [&whole[0], &Vec::new(), &Vec::new()],
        [&whole[0], &whole[1], &other[2]],
        [&Vec::new(), &whole[1], &whole[2]],
    ] {
        let files = [main.clone(), log.clone(), second.clone()];
        let error = read_numbers(&files).unwrap_err();
        assert!(matches!(error, OpenError::Corrupted { .. }), "{error:?}");
    }
}

#[test]
fn a_row_that_is_damaged_while_the_database_is_open_is_not_returned() {
    use std::os::unix::fs::FileExt as _;
    const ROWS: TableDefinition<'_, &str, &str> = TableDefinition::new("rows");

    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        cache_bytes: 0,
        ..Options::default()
    };
    let database = Database::open(folder.path(), &options).unwrap();
    let txn = database.begin_write().unwrap();
    txn.open_table(ROWS)
        .unwrap()
        .insert("pay", "EUR-1000")
        .unwrap();
    txn.commit().unwrap();
    drop(database);

    let database = Database::open(folder.path(), &options).unwrap();
    let path = folder.path().join(FILE_NAME);
    let bytes = fs::read(&path).unwrap();
    let at = bytes
        .windows(8)
        .position(|some| some == b"EUR-1000")
        .unwrap();
    open_file(&path)
        .unwrap()
        .write_all_at(b"9", at as u64 + 4)
        .unwrap();
    let read = || -> Result<_, StorageError> {
        let row = database.read()?.open_table(ROWS)?.get_owned("pay")?;
        Ok(row.map(|row| row.value().to_owned()))
    };
    let found = read();
    assert!(
        matches!(found, Err(StorageError::Corrupted(_))),
        "{found:?}"
    );
    assert!(
        database.begin_write().is_err(),
        "the process must not go on"
    );
}
