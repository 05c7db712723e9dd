//! A replica that keeps waiting sagas on a shelf in memory. It can crash at any moment, and then replays its log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Record, TxnId};

use super::{name, rebuilt, start};

#[derive(Debug, Default)]
struct Rows(Mutex<BTreeMap<SagaName, Arc<Saga>>>);

impl Shelf for Rows {
    fn saga(&self, name: &SagaName) -> Option<Saga> {
        self.0
            .lock()
            .unwrap()
            .get(name)
            .map(|saga| Saga::clone(saga))
    }

    fn sagas_after(&self, after: &SagaName, count: usize) -> Vec<(SagaName, Saga)> {
        let rows = self.0.lock().unwrap();
        let later = rows.iter().filter(|(name, _)| *name > after).take(count);
        later
            .map(|(name, saga)| (name.clone(), Saga::clone(saga)))
            .collect()
    }

    fn timers_from(&self, first: &(u64, SagaName), count: usize) -> Vec<(u64, SagaName)> {
        let rows = self.0.lock().unwrap();
        let timers = rows
            .iter()
            .filter_map(|(name, saga)| Some((saga.timer()?, name.clone())));
        let mut timers: Vec<_> = timers.filter(|timer| timer >= first).collect();
        timers.sort();
        timers.truncate(count);
        timers
    }

    fn saga_of(&self, txn: TxnId) -> Option<SagaName> {
        let rows = self.0.lock().unwrap();
        let found = rows
            .iter()
            .find(|(_, saga)| saga.transactions().any(|one| one == txn));
        found.map(|(name, _)| name.clone())
    }
}

#[derive(Default)]
pub(super) struct Replica {
    pub(super) state: Decisions,
    rows: Arc<Rows>,
    snapshot: Decisions,
    log: Vec<Record>,
    parking: Parking,
    /// How many rows of `parking` the shelf has.
    written: usize,
}

impl Replica {
    pub(super) fn apply(&mut self, record: Record) -> Effect {
        self.log.push(record.clone());
        self.state.apply(1, record)
    }

    /// Takes a snapshot, writes one of its rows, or drops its sagas from memory: whichever is next.
    pub(super) fn shelve(&mut self) {
        if let Some((name, saga)) = self.parking.get(self.written).cloned() {
            let mut rows = self.rows.0.lock().unwrap();
            rows.remove(&name);
            rows.extend(saga.map(|saga| (name, saga)));
            self.written += 1;
        } else if self.parking.is_empty() {
            self.state.sagas_mut().use_shelf(self.rows.clone());
            (self.parking, self.written) = (self.state.sagas_mut().plan_parking(), 0);
            (self.snapshot, self.log) = (self.state.clone(), Vec::new());
        } else {
            self.state
                .sagas_mut()
                .park(std::mem::take(&mut self.parking));
        }
    }

    pub(super) fn crash(&mut self) {
        self.state = self
            .snapshot
            .clone()
            .with_sagas(rebuilt(self.snapshot.sagas()));
        self.state.sagas_mut().use_shelf(self.rows.clone());
        self.parking.clear();
        for record in self.log.clone() {
            self.state.apply(1, record);
        }
    }

    /// It must be indistinguishable from a replica that has everything in memory.
    #[track_caller]
    pub(super) fn assert_is(&self, other: &Decisions) {
        let listed =
            |state: &Decisions| Vec::from_iter(state.sagas().after(SagaName("".into()), true));
        assert_eq!(listed(&self.state), listed(other));
        let mut whole = self.state.clone();
        whole.sagas_mut().fetch_all();
        assert_eq!(whole, *other);
    }
}

/// A Tick moves 256 sagas, and a page of the shelf has as many rows.
#[test]
fn timers_fire_in_one_order_wherever_their_sagas_are() {
    let (mut plain, mut replica) = (Decisions::default(), Replica::default());
    let mut txn = TxnId::default();
    for key in 0..1500 {
        let nap = Step {
            within: Some(10_000 - key as u64 % 7),
            ..Step::new("nap", StepKind::Wait)
        };
        let offer = Offer::Plan(Arc::new(Plan {
            steps: vec![nap],
            ..Plan::default()
        }));
        txn = txn.after();
        let claim = SagaRecord::Claim {
            name: name(key),
            txn,
            offer,
            timeout: 1,
            by: None,
        };
        for record in [start(key, "1"), claim].map(|record| Record::Saga(0, record)) {
            assert_eq!(replica.apply(record.clone()), plain.apply(1, record));
        }
        if key == 999 {
            (0..1002).for_each(|_| replica.shelve());
        }
    }
    assert_eq!(
        (
            replica.state.sagas().parked(),
            replica.state.sagas().all().len()
        ),
        (1000, 500)
    );
    assert!(!replica.state.sagas().has_due(9000));
    for tick in 0..6 {
        assert!(replica.state.sagas().has_due(10_000));
        let record = Record::Saga(10_000, SagaRecord::Tick);
        assert_eq!(replica.apply(record.clone()), plain.apply(1, record));
        replica.assert_is(&plain);
        if tick == 2 {
            replica.crash();
        }
    }
    assert_eq!(replica.state.sagas().open(), 0);
}
