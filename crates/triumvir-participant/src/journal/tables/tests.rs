//! Terms on tables in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use redb::ReadableTable as _;
use triumvir_protocol::{
    Ballot, Branch, BranchState, ClusterId, Digest, Horizon, HorizonNotice, Incarnation, LogMark,
    Mode, ParticipantId, Terms, Voters,
};
use triumvir_storage::{Limits, Writer};
use triumvir_wire::v1;

use super::*;
use crate::journal::JournalEntry;
use crate::{Write, Writes};

/// Tables in memory.
#[derive(Default, Debug)]
struct Memory {
    state: BTreeMap<(String, Vec<u8>), Vec<u8>>,
    branches: BTreeMap<TxnId, BranchRow>,
    writes: Vec<Changes>,
    prunes: Vec<Prune>,
    reads: usize,
}

impl Memory {
    fn stored(&self) -> Stored {
        let state = self.state.clone().into_iter();
        let last = self
            .branches
            .values()
            .filter(|row| row.ended.is_some())
            .max_by_key(|row| row.ended);
        let live = self.branches.values().filter(|row| row.ended.is_none());
        Stored {
            state: state
                .map(|((part, key), value)| StateRow { part, key, value })
                .collect(),
            branches: live.chain(last).cloned().collect(),
            highest: self.branches.keys().next_back().copied(),
        }
    }

    fn apply(&mut self, changes: Changes) {
        for row in changes.put_state.clone() {
            self.state.insert((row.part, row.key), row.value);
        }
        self.state
            .retain(|key, _| !changes.delete_state.contains(key));
        self.branches.extend(
            changes
                .put_branches
                .iter()
                .map(|row| (row.txn, row.clone())),
        );
        self.branches
            .retain(|txn, _| !changes.delete_branches.contains(txn));
        self.writes.push(changes);
    }

    fn serve(&mut self, job: Job) {
        match job {
            Job::Write(changes, done) => {
                self.apply(changes);
                done.send(()).unwrap();
            }
            Job::Read(Wanted::These(txns), answer) => {
                self.reads += 1;
                let rows = txns.iter().filter_map(|txn| self.branches.get(txn));
                answer.send(rows.cloned().collect()).unwrap();
            }
            Job::Prune(prune) => self.prunes.push(prune),
            Job::Read(..) | Job::Registered => {}
        }
    }
}

struct HolderTerm {
    opened: Opened,
    writes: Writes,
}

impl HolderTerm {
    fn begin(memory: &Arc<Mutex<Memory>>, cluster: &str) -> Result<Self, TablesError> {
        let (jobs, mut queue) = mpsc::unbounded_channel();
        let tables = Tables {
            stored: memory.lock().unwrap().stored(),
            jobs,
            registers_first: false,
            before_write: Box::new(|| {}),
        };
        let memory = memory.clone();
        std::thread::spawn(move || {
            while let Some(job) = queue.blocking_recv() {
                memory.lock().unwrap().serve(job);
            }
        });
        let opened = Rows::open(tables, cluster)?;
        let writer = Writer::start(&opened.database, Limits::default());
        let writes = Writes::new(writer, opened.rows.clone());
        Ok(Self { opened, writes })
    }

    /// Returns when `entries` and `writes` are durable.
    fn commit(&self, entries: Vec<JournalEntry>, writes: Vec<Write>) {
        let (done, synced) = std::sync::mpsc::channel();
        let (apply, _) = self.writes.join(entries, writes);
        let done = move |result| done.send(result).unwrap();
        self.writes.writer.submit(0, apply, done);
        synced.recv().unwrap().unwrap();
    }

    fn append(&self, entries: impl IntoIterator<Item = JournalEntry>) {
        self.commit(entries.into_iter().collect(), Vec::new());
    }

    fn register(&self) {
        self.append([JournalEntry::Registration {
            id: ParticipantId(1),
            incarnation: Incarnation(1),
            name_since_millis: 5,
        }]);
    }
}

fn id(number: u64) -> TxnId {
    TxnId::at_millis(number)
}

fn branch(state: BranchState) -> Branch {
    Branch {
        digest: Digest([7; 32]),
        state,
        results: [1, 2].into(),
    }
}

fn prepared() -> Branch {
    let terms = Terms::from_parts(Mode::ThreePhase, Digest([7; 32]), [1, 2].map(ParticipantId));
    branch(BranchState::Prepared {
        terms: terms.unwrap(),
        age: id(1),
        promised: Ballot::ZERO,
        accepted: None,
    })
}

fn voted(number: u64) -> JournalEntry {
    JournalEntry::Branch(id(number), prepared())
}

fn committed(number: u64) -> JournalEntry {
    JournalEntry::Branch(id(number), branch(BranchState::Committed))
}

fn mark(index: u64) -> LogMark {
    LogMark {
        cluster: ClusterId(3),
        restored: Horizon::default(),
        nonce: 4,
        index,
    }
}

/// A journal with a committed and a live branch.
fn used() -> Arc<Mutex<Memory>> {
    let memory = Arc::default();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    let peer = v1::DirectoryEntry {
        participant: 2,
        name: "stock".to_owned(),
        ..v1::DirectoryEntry::default()
    };
    term.append([JournalEntry::Peer(peer)]);
    term.register();
    let votes = vec![voted(1), voted(2), JournalEntry::Seen(mark(8))];
    term.commit(votes, vec![Write::note(id(2), b"xid".into())]);
    term.append([committed(2), JournalEntry::Seen(mark(9))]);
    memory
}

/// Checks the next term of [`used`].
fn check_used(memory: &Arc<Mutex<Memory>>) {
    let Opened { rows, contents, .. } = HolderTerm::begin(memory, "shop").unwrap().opened;
    assert_eq!(contents.branches, BTreeMap::from([(id(1), prepared())]));
    assert_eq!(
        contents.registration,
        Some((ParticipantId(1), Incarnation(1)))
    );
    assert_eq!(contents.peers[&ParticipantId(2)].name, "stock");
    assert_eq!(
        (contents.seen, contents.newest(), rows.number()),
        (Some(mark(9)), id(2), 2)
    );
    let row = rows.get(id(2)).unwrap().unwrap();
    assert_eq!(
        (&*row.note, &*row.at, row.committed),
        (&b"xid"[..], ",p1,stock,", true)
    );
    assert_eq!(decode(&row).unwrap(), branch(BranchState::Committed));
    assert_eq!(rows.get(id(3)).unwrap(), None);
    assert_eq!(
        memory.lock().unwrap().reads,
        1,
        "only what may have a row is looked for"
    );
}

#[test]
fn the_next_term_has_all_that_was_written() {
    let memory = used();
    check_used(&memory);
    let writes = &memory.lock().unwrap().writes;
    assert!(
        writes[2..]
            .iter()
            .all(|changes| changes.put_state.is_empty()),
        "a branch changes no row of the state"
    );
}

/// What [`used`] has written in the first release with tables.
fn format_1() -> Memory {
    let bytes = |hex: &str| {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>()
    };
    let mut memory = Memory::default();
    for line in include_str!("format-1.txt").lines() {
        match line.split('|').collect::<Vec<_>>()[..] {
            [part, key, value] => drop(
                memory
                    .state
                    .insert((part.to_owned(), bytes(key)), bytes(value)),
            ),
            [txn, ended, committed, at, branch, note, seen] => {
                let row = BranchRow {
                    txn: id(txn.parse().unwrap()),
                    ended: ended.parse().ok(),
                    committed: committed == "true",
                    at: at.to_owned(),
                    branch: bytes(branch),
                    note: bytes(note),
                    seen: bytes(seen),
                };
                memory.branches.insert(row.txn, row);
            }
            _ => panic!("{line}"),
        }
    }
    memory
}

#[test]
fn format_1_is_read() {
    check_used(&Arc::new(Mutex::new(format_1())));
}

#[test]
fn format_1_is_written() {
    let (used, mut released) = (used(), format_1());
    let written = used.lock().unwrap();
    let id = ("journal".to_owned(), b"id".to_vec());
    released
        .state
        .insert(id.clone(), written.state[&id].clone());
    assert_eq!(written.state, released.state);
    assert_eq!(written.branches, released.branches);
}

#[test]
fn a_vote_and_the_writes_of_the_resource_are_one_transaction() {
    const OUTBOX: redb::TableDefinition<'_, u64, u64> = redb::TableDefinition::new("outbox");
    let memory = used();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    let write = Write::new(16, |batch| batch.insert(OUTBOX, 1, 2));
    term.commit(vec![voted(3)], vec![write]);
    let last = memory.lock().unwrap().writes.pop().unwrap();
    assert_eq!(
        (last.put_branches[0].txn, &*last.put_state[0].part),
        (id(3), "outbox")
    );
    for opened in [
        term.opened,
        HolderTerm::begin(&memory, "shop").unwrap().opened,
    ] {
        let table = opened.database.read().unwrap().open_table(OUTBOX).unwrap();
        assert_eq!(table.get(1).unwrap().unwrap().value(), 2);
    }
}

#[test]
fn nothing_raises_the_number_before_the_registration() {
    let memory = used();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    term.append([committed(1)]);
    assert_eq!(
        HolderTerm::begin(&memory, "shop")
            .unwrap()
            .opened
            .rows
            .number(),
        2
    );
    term.register();
    assert_eq!(
        HolderTerm::begin(&memory, "shop")
            .unwrap()
            .opened
            .rows
            .number(),
        3
    );
}

#[test]
fn the_number_stays_when_carried_work_replaces_the_last_ended_row() {
    let memory = Arc::default();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    term.register();
    term.append([JournalEntry::Branch(id(1), branch(BranchState::Aborted))]);
    assert_eq!(memory.lock().unwrap().stored().number(), 2);
    let terms = Voters::new(1_002).unwrap().terms();
    let carried = Branch {
        digest: terms.digest,
        ..branch(BranchState::Prepared {
            terms,
            age: id(1),
            promised: Ballot::ZERO,
            accepted: None,
        })
    };
    term.append([JournalEntry::Branch(id(1), carried)]);
    assert_eq!(memory.lock().unwrap().stored().number(), 2);
}

#[test]
fn ended_rows_outlive_the_horizon_and_are_deleted_only_when_they_are_over() {
    let memory = used();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    term.opened.rows.set_over(HorizonNotice {
        horizon: Horizon(id(9)),
        open: [id(4)].into(),
        lost: Horizon(id(1)),
    });
    let forget = |number| JournalEntry::Forget(id(number));
    term.append([
        committed(3),
        JournalEntry::Horizon(Horizon(id(5))),
        forget(1),
        forget(2),
        forget(3),
    ]);
    // The next job comes after the deletion.
    term.register();
    let memory = memory.lock().unwrap();
    assert!(memory.branches.keys().eq(&[id(2), id(3)]), "{memory:?}");
    let [prune] = &memory.prunes[..] else {
        panic!("{memory:?}")
    };
    assert_eq!(
        (prune.after, prune.up_to, &prune.except[..]),
        (id(1), id(5), &[id(4)][..])
    );
}

#[test]
fn a_row_that_has_left_memory_is_read_again() {
    let memory = Arc::default();
    let term = HolderTerm::begin(&memory, "shop").unwrap();
    term.append((1..=RECENT_MAX as u64 + 1).map(committed));
    for (number, reads) in [(2, 0), (1, 1)] {
        assert!(term.opened.rows.get(id(number)).unwrap().unwrap().committed);
        assert_eq!(memory.lock().unwrap().reads, reads);
    }
}

#[test]
fn the_journal_of_another_cluster_or_a_later_version_is_refused() {
    let memory = used();
    assert!(matches!(
        HolderTerm::begin(&memory, "bank"),
        Err(TablesError::OtherCluster { .. })
    ));
    memory
        .lock()
        .unwrap()
        .state
        .insert(("journal".to_owned(), b"format".into()), b"3".into());
    assert!(matches!(
        HolderTerm::begin(&memory, "shop"),
        Err(TablesError::Format(_))
    ));
}

#[test]
fn an_abandoned_journal_keeps_only_what_has_ended() {
    let memory = used();
    let mut stored = memory.lock().unwrap().stored();
    let former = stored.id().unwrap();
    memory.lock().unwrap().apply(stored.abandon(|_| false));
    assert_eq!(stored, memory.lock().unwrap().stored());
    let Opened {
        disk,
        contents,
        rows,
        ..
    } = HolderTerm::begin(&memory, "shop").unwrap().opened;
    assert!(disk != former && contents.registration.is_none() && contents.branches.is_empty());
    assert!(rows.get(id(2)).unwrap().is_some());
}

#[test]
fn the_revocations_outlast_their_journal() {
    let mark = LogMark {
        cluster: ClusterId(7),
        restored: Horizon(id(3)),
        nonce: 1,
        index: 1,
    };
    let list = v1::Revocations {
        version: 5,
        ..Default::default()
    };
    let memory = used();
    let mut memory = memory.lock().unwrap();
    memory.apply(Header::put_revocations(&mark, &list));
    memory.apply(Header::put_revocations_apart(&list));
    let mut stored = memory.stored();
    assert_ne!(Header::of(&stored).participant, 0);
    memory.apply(stored.abandon_except_revocations(|_| false));
    let header = Header::of(&memory.stored());
    assert_eq!(header, Header::of(&stored));
    assert_eq!((header.id, header.participant), (None, 0));
    assert_eq!(header.revocations_cluster(), Some(mark.cluster));
    assert_eq!(header.revocations, Some((mark.restored, list.clone())));
    assert_eq!(header.revocations_apart, Some(list));
}
