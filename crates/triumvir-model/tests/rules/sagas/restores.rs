//! Checks the idempotency keys across a restore. A saga handles signals in a loop, then starts a child, and leaves a history.
//! The operator skips nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Horizon, Record, Rules, TxnId};

use super::{caught, holds};

const OWN: &str = "no call gets the answer that a key has had for another signal";
const ONCE: &str = "no call that follows from the same signal has two keys";
const REPEATED: &str = "a history finds its key from the lost cluster";

#[derive(Default)]
struct Run {
    rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Signal { id: u64 },
    WaitRunsOut,
    Works { kind: &'static str },
    Backup,
    Restore,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    now: u64,
    claims: u128,
    /// What the waits of the root have given it.
    results: Vec<String>,
    backup: Option<(Box<Decisions>, Vec<String>)>,
    is_restored: bool,
    /// The kind of the saga, and those results from the last signal on, for each key that the provider has seen.
    provider: BTreeMap<u128, (&'static str, Vec<String>)>,
    wrong: Option<&'static str>,
    has_repeated: bool,
}

fn root() -> SagaName {
    SagaName("root/1".into())
}

fn plan(kind: &str) -> Arc<Plan> {
    let is_root = kind == root().kind();
    let wait = is_root.then(|| Step {
        signals: vec!["add".into()],
        within: Some(10),
        otherwise: Some("0".into()),
        ..Step::new("mail", StepKind::Wait)
    });
    Arc::new(Plan {
        steps: wait
            .into_iter()
            .chain([Step::new("handle", StepKind::Call)])
            .collect(),
        history: is_root.then(|| "archive".into()),
        ..Plan::default()
    })
}

impl State {
    fn record(&mut self, record: SagaRecord) -> Option<()> {
        let effect = self.log.apply(1, Record::Saga(self.now, record));
        matches!(effect, Effect::Saga(Ok(_))).then_some(())
    }

    fn work(&mut self, kind: &'static str) -> Option<()> {
        let mut all = self.log.sagas().all().iter();
        let (name, saga) = all.find(|(name, _)| name.kind() == kind)?;
        let (name, need) = (name.clone(), saga.need()?);
        self.claims += 1;
        let txn = TxnId::from_u128(self.claims);
        self.record(SagaRecord::Claim {
            name: name.clone(),
            txn,
            offer: need.map_or(Offer::Plan(plan(kind)), Offer::Task),
            timeout: 1000,
            by: Some(Claimant::default()),
        })?;
        let Some(saga) = self.log.sagas().attempted(txn) else {
            return Some(());
        };
        let (key, mut then) = (saga.key(&name), Then::default());
        if let Some((_, result)) = saga.results().next() {
            self.results.push(result.to_owned());
            match self.results.len() {
                1 => then.goto = Some(Goto::Step("mail".into())),
                _ => then.children = vec![(SagaName("child/1".into()), NO_VALUE.into())],
            }
        }
        self.call(key, kind);
        let (digest, value) = (None, NO_VALUE.into());
        self.record(SagaRecord::Result {
            txn,
            digest,
            value,
            then,
        })
    }

    fn call(&mut self, key: u128, kind: &'static str) {
        let last_signal = self.results.iter().rposition(|result| result != "0");
        // A saga has one history, whatever its path was.
        let cause = self.results[last_signal.unwrap_or(0)..]
            .iter()
            .filter(|_| kind != "archive");
        let call = (kind, cause.cloned().collect());
        match self.provider.get(&key) {
            Some(first) if *first != call => self.wrong = Some(OWN),
            Some(_) => self.has_repeated |= kind == "archive",
            None if self.provider.values().any(|one| *one == call) => self.wrong = Some(ONCE),
            None => _ = self.provider.insert(key, call),
        }
    }

    fn restore(&mut self) -> Option<()> {
        let (log, results) = self.backup.take()?;
        (self.log, self.results, self.is_restored) = (*log, results, true);
        self.log.restore_after_loss(Horizon::default());
        self.now += 1;
        for name in self.log.sagas().all().clone().into_keys() {
            self.record(SagaRecord::Retry(name));
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let log = Decisions::new(self.rules);
        let mut state = State {
            log,
            ..State::default()
        };
        let (name, input, txn) = (root(), NO_VALUE.into(), None);
        state.record(SagaRecord::Start { name, input, txn });
        state.work("root");
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.extend([1, 2].map(|id| Event::Signal { id }));
        events.extend(["root", "child", "archive"].map(|kind| Event::Works { kind }));
        events.push(Event::WaitRunsOut);
        let next = if state.backup.is_some() {
            Event::Restore
        } else {
            Event::Backup
        };
        events.extend((!state.is_restored).then_some(next));
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::Signal { id } => {
                let (name, value, txn) = ("add".into(), id.to_string().into(), None);
                let signal = Signal {
                    start: None,
                    name,
                    value,
                    id,
                    txn,
                };
                state.record(SagaRecord::Send {
                    name: root(),
                    signal,
                    start: None,
                })?;
            }
            Event::WaitRunsOut => {
                state.now = state.now.max(state.log.sagas().get(&root())?.wait_until()?);
                state.record(SagaRecord::Tick)?;
            }
            Event::Works { kind } => state.work(kind)?,
            Event::Backup => state.backup = Some((state.log.clone().into(), state.results.clone())),
            Event::Restore => state.restore()?,
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(OWN, |_, state: &State| state.wrong != Some(OWN)),
            Property::always(ONCE, |_, state: &State| state.wrong != Some(ONCE)),
            Property::sometimes(REPEATED, |_, state: &State| state.has_repeated),
        ]
    }
}

#[test]
fn with_keys_across_a_restore() {
    holds(Run::default(), &[REPEATED]);
}

mutants! {
    s33_keys_ignore_signals: keys_ignore_signals, Run::default(), OWN;
    s33_keys_by_visit: keys_by_visit, Run::default(), ONCE;
    s33_child_keys_by_time: child_keys_by_time, Run::default(), ONCE;
    s33_history_keys_by_time: history_keys_by_time, Run::default(), ONCE;
}
