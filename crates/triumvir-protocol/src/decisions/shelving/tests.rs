//! Compares states that have segments with states that have none.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;
use crate::{AbortReason, Commits, Decision, Horizon, Mode, ParticipantId, Record, Terms};

/// A shelf that has only the rows that the last snapshot needs.
#[derive(Debug, Default)]
struct Rows {
    outcomes: Mutex<BTreeMap<u64, Arc<[Outcome]>>>,
    commits: Mutex<BTreeMap<u64, Arc<[TxnId]>>>,
    reads: AtomicUsize,
}

impl SegmentShelf<Outcome> for Rows {
    fn read(&self, number: u64) -> Arc<[Outcome]> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.outcomes.lock().unwrap()[&number].clone()
    }
}

impl SegmentShelf<TxnId> for Rows {
    fn read(&self, number: u64) -> Arc<[TxnId]> {
        self.commits.lock().unwrap()[&number].clone()
    }
}

impl Rows {
    fn write(&self, state: &Decisions) {
        fn write<T: crate::Item>(rows: &mut BTreeMap<u64, Arc<[T]>>, all: &[&crate::Segments<T>]) {
            let shelved = || all.iter().flat_map(|segments| segments.shelved());
            rows.retain(|row, _| shelved().any(|(number, _)| number == *row));
            for (number, items) in all.iter().flat_map(|segments| segments.planned()) {
                assert!(rows.insert(number, items.into()).is_none());
            }
        }
        let outcomes = [state.ended().segments(), state.past().outcomes.segments()];
        write(&mut self.outcomes.lock().unwrap(), &outcomes);
        let commits = [state.commits().segments()];
        write(&mut self.commits.lock().unwrap(), &commits);
    }
}

fn id(number: u64) -> TxnId {
    TxnId::from_u128(number.into())
}

/// The records that end a transaction, with a content of its own.
fn ending(number: u64, commits: bool) -> Vec<Record> {
    let (txn, voter) = (id(number), ParticipantId(1));
    let terms = Terms::of(Mode::ThreePhase, &[(voter, number.to_be_bytes().into())]).unwrap();
    if !commits {
        let (digest, reason) = (Some(terms.digest), AbortReason::Reported(voter));
        return vec![Record::Abort {
            txn,
            digest,
            reason,
        }];
    }
    let (voters, outcome) = ([voter].into(), Decision::Commit);
    vec![
        Record::PreCommit { txn, terms, voters },
        Record::End { txn, outcome },
    ]
}

fn assert_same(shelving: &Decisions, plain: &Decisions, txn: TxnId) {
    assert_eq!(shelving.record_state(txn), plain.record_state(txn));
    let (ended, all) = (shelving.ended(), plain.ended());
    assert_eq!((ended.len(), ended.newest()), (all.len(), all.newest()));
    let page = |state: &Decisions| state.ended().after(Some(txn)).take(30).collect::<Vec<_>>();
    assert_eq!(page(shelving), page(plain));
    let (commits, all) = (shelving.commits(), plain.commits());
    assert_eq!(commits.position(txn), all.position(txn));
    assert_eq!(commits.forgotten(), all.forgotten());
    let from = all.position(txn).unwrap_or(all.forgotten());
    let page = |commits: &Commits| commits.after(from).unwrap().take(30).collect::<Vec<_>>();
    assert_eq!(page(commits), page(all));
}

/// Ids come late and twice, the horizon cuts segments, and some snapshots are not saved.
#[test]
fn a_state_with_segments_says_the_same_as_one_without() {
    let mut dice = 7_u64;
    let mut below = |bound: u64| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (dice >> 33) % bound
    };
    let (mut shelving, mut plain) = (Decisions::default(), Decisions::default());
    let (rows, mut written) = (Arc::new(Rows::default()), false);
    shelving.use_segment_shelf(rows.clone());
    let steps = 3 * Commits::KEPT_MIN as u64;
    for step in 1..=steps {
        let now = 10_000 + 4 * step;
        let late = [4, 4, 4, 60, 9000][below(5) as usize];
        let mut records = ending(now - below(late), below(5) > 0);
        if below(100) == 0 {
            records.push(Record::Horizon(Horizon(id(now - 8000))));
        }
        for record in records {
            shelving.apply(step, record.clone());
            plain.apply(step, record);
        }
        shelving.seal(16);
        if written && below(20) == 0 {
            shelving.on_segments_written();
        }
        if below(200) == 0 {
            shelving.plan_segments();
            written = below(4) > 0;
            if written {
                rows.write(&shelving);
            }
        }
        if [1000, 2000].contains(&step) {
            shelving.restore_after_loss(Horizon(id(now)));
            plain.restore_after_loss(Horizon(id(now)));
        }
        if step % 5 == 0 {
            let back = [10_000, now][below(2) as usize];
            assert_same(&shelving, &plain, id(now - below(back)));
        }
    }
    assert!(shelving.ended().segments().shelved().count() > 10);
    assert!(shelving.past().outcomes.segments().shelved().count() > 10);
    assert!(shelving.commits().segments().shelved().count() > 10);
    assert!(plain.commits().last() - plain.commits().forgotten() < 11_000);
    shelving.unseal();
    assert!(shelving == plain);
}

/// The ids 10, 20, … have ended as commits, and all but the last are on the shelf.
fn shelved(count: u64, size: usize) -> (Decisions, Arc<Rows>) {
    let (mut state, rows) = (Decisions::default(), Arc::new(Rows::default()));
    state.use_segment_shelf(rows.clone());
    for record in (1..=count).flat_map(|number| ending(10 * number, true)) {
        state.apply(1, record);
    }
    state.seal(size);
    state.plan_segments();
    rows.write(&state);
    state.on_segments_written();
    (state, rows)
}

#[test]
fn commits_are_forgotten_alike_in_segments() {
    let count = Commits::KEPT_MIN as u64 + 500;
    let ((mut state, _), (mut plain, _)) = (shelved(count, 64), shelved(count, usize::MAX / 2));
    for bound in [5, 10, 640, 1285, 4000, 10 * count] {
        for state in [&mut state, &mut plain] {
            state.apply(2, Record::Horizon(Horizon(id(bound))));
        }
        assert_eq!(state.commits().forgotten(), (bound / 10).min(500));
        for near in [bound, bound + 10, 5000, 5010] {
            assert_same(&state, &plain, id(near));
        }
    }
}

#[test]
fn new_ids_do_not_read_the_shelf_again_and_again() {
    let (state, rows) = shelved(100, 10);
    assert_eq!(state.ended().unshelved().count(), 10);
    assert_eq!(state.ended().get(id(1001)), None);
    assert_eq!(rows.reads.load(Ordering::Relaxed), 0);
    for number in (11..100).filter(|number| number % 10 > 0) {
        assert_eq!(state.ended().get(id(number)), None);
    }
    assert_eq!(rows.reads.load(Ordering::Relaxed), 1);
}

#[test]
fn the_oldest_outcomes_are_counted_without_reading_them() {
    let (state, rows) = shelved(100, 10);
    let bound = |count| state.ended().bound_of_oldest(count);
    assert_eq!(bound(85), Some(id(850)));
    assert_eq!(rows.reads.load(Ordering::Relaxed), 1);
    for count in 1..=100 {
        assert_eq!(bound(count), Some(id(10 * count as u64)));
    }
    assert_eq!((bound(0), bound(101)), (None, None));
}
