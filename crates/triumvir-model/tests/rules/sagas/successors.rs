//! Checks the rule of successors. Each saga makes a call, takes one signal, makes another call, and ends. The clock stands still.

use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Effect, Record, Rules, TxnId};

use super::{caught, holds};

const ONCE: &str = "no signal is taken twice";
const KEYS: &str = "no two sagas have the same idempotency key";
const TAKEN: &str = "a start never makes a second saga with its name";
const HEARD: &str = "an ended saga does not refuse a new signal that can start another";
const KEPT: &str = "each signal is taken, or still queues";
const THIRD: &str = "three sagas have had one name";

#[derive(Default)]
struct Run {
    rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Starts,
    Signals { id: u64 },
    SignalsInTransaction { id: u64 },
    SenderCommits,
    SenderAborts,
    Works,
    Cancel,
    Tick,
    OnlyTheTombstoneStays,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    sender: Option<TxnId>,
    has_sent: bool,
    /// The signals that were accepted, or may have been.
    sent: Vec<u64>,
    taken: Vec<String>,
    keys: Vec<u128>,
    has_existed: bool,
    has_cancelled: bool,
    wrong: Option<&'static str>,
}

fn name() -> SagaName {
    SagaName("cart/1".into())
}

fn plan() -> Arc<Plan> {
    let wait = Step {
        signals: vec!["add".into()],
        ..Step::new("change", StepKind::Wait)
    };
    Arc::new(Plan {
        steps: vec![
            Step::new("open", StepKind::Call),
            wait,
            Step::new("order", StepKind::Call),
        ],
        ..Plan::default()
    })
}

impl State {
    fn saga(&self) -> Option<&Saga> {
        self.log.sagas().get(&name())
    }

    fn record(&mut self, record: SagaRecord) -> Option<()> {
        let effect = self.log.apply(1, Record::Saga(0, record));
        matches!(effect, Effect::Saga(Ok(_))).then_some(())
    }

    fn commit(&mut self, txn: TxnId) -> Option<()> {
        self.record(SagaRecord::Result {
            txn,
            digest: None,
            value: NO_VALUE.into(),
            then: Then::default(),
        })
    }

    fn start(&mut self) -> Option<()> {
        let open = self.log.sagas().open();
        self.record(SagaRecord::Start {
            name: name(),
            input: NO_VALUE.into(),
            txn: None,
        })?;
        if self.has_existed && self.log.sagas().open() > open {
            self.wrong = Some(TAKEN);
        }
        Some(())
    }

    fn signal(&mut self, id: u64, txn: Option<TxnId>) -> Option<()> {
        let is_due = self.log.sagas().has_ended(&name()) && self.sender.is_none();
        let committed = false;
        let sent = self.record(SagaRecord::Send {
            name: name(),
            signal: Signal {
                start: None,
                name: "add".into(),
                value: id.to_string().into(),
                id,
                txn: txn.map(|txn| Binding { txn, committed }),
            },
            start: Some(NO_VALUE.into()),
        });
        match (sent, self.sent.contains(&id)) {
            (None, false) if is_due => self.wrong = Some(HEARD),
            (None, _) => return None,
            (Some(()), false) => self.sent.push(id),
            (Some(()), true) => {}
        }
        Some(())
    }

    fn work(&mut self) -> Option<()> {
        let need = self.saga()?.need()?;
        let txn = TxnId::from_u128(100 + self.keys.len() as u128);
        self.record(SagaRecord::Claim {
            name: name(),
            txn,
            offer: need.map_or(Offer::Plan(plan()), Offer::Task),
            timeout: 1000,
            by: Some(Claimant::default()),
        })?;
        if let Some(saga) = self.log.sagas().attempted(txn) {
            self.taken
                .extend(saga.results().nth(1).map(|(_, signal)| signal.to_owned()));
            self.keys.push(saga.key(&name()));
            self.commit(txn)?;
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut state = State {
            log: Decisions::new(self.rules),
            ..State::default()
        };
        let (kind, plan, keep) = (name().kind().into(), plan(), true);
        state.record(SagaRecord::Declare { kind, plan, keep });
        vec![state]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        use Event::*;
        events.extend([Starts, Works, Tick, OnlyTheTombstoneStays]);
        events.extend((!state.has_cancelled).then_some(Cancel));
        events.extend([1, 2].map(|id| Signals { id }));
        match state.sender {
            Some(_) => events.extend([SenderCommits, SenderAborts]),
            None if !state.has_sent => {
                events.extend([1, 3].map(|id| SignalsInTransaction { id }));
            }
            None => {}
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::Starts => state.start()?,
            Event::Signals { id } => state.signal(id, None)?,
            Event::SignalsInTransaction { id } => {
                let txn = TxnId::from_u128(1);
                state.has_sent = true;
                state.signal(id, Some(txn))?;
                state.sender = Some(txn);
            }
            // Another sender may have aborted it, or the saga may have ended.
            Event::SenderCommits => _ = state.sender.take().map(|txn| state.commit(txn)),
            Event::SenderAborts => {
                let txn = state.sender.take()?;
                state.record(SagaRecord::Release(txn, Release::Error("no".into()), None));
            }
            Event::Works => state.work()?,
            Event::Cancel => {
                state.record(SagaRecord::Cancel(name()))?;
                state.has_cancelled = true;
            }
            Event::Tick => state.record(SagaRecord::Tick)?,
            // No saga is buried while it has work to do.
            Event::OnlyTheTombstoneStays
                if state.saga()?.timer().is_some()
                    || state.saga()?.mailbox.late_senders().next().is_some() =>
            {
                return None;
            }
            Event::OnlyTheTombstoneStays => state.log.sagas_mut().bury_oldest(),
        }
        state.has_existed |= state.saga().is_some_and(|saga| saga.starting.is_none());
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn differ<T: PartialEq>(all: &[T]) -> bool {
            (1..all.len()).all(|at| !all[..at].contains(&all[at]))
        }
        vec![
            Property::always(ONCE, |_, state: &State| differ(&state.taken)),
            Property::always(KEYS, |_, state: &State| differ(&state.keys)),
            Property::always(TAKEN, |_, state: &State| state.wrong != Some(TAKEN)),
            Property::always(HEARD, |_, state: &State| state.wrong != Some(HEARD)),
            Property::always(KEPT, |_, state: &State| {
                let queued = state.saga().map_or(0, |saga| saga.mailbox.inbox.len());
                let heard = state
                    .saga()
                    .filter(|saga| saga.ended.is_none() && saga.results().count() == 2);
                // A cancel or an abort may drop a signal.
                state.has_cancelled
                    || state.has_sent
                    || state.sent.len() == state.taken.len() + queued + heard.iter().len()
            }),
            Property::sometimes(THIRD, |_, state: &State| state.taken.len() == 3),
        ]
    }
}

#[test]
fn with_successors() {
    holds(Run::default(), &[THIRD]);
}

mutants! {
    s32_no_successor: no_successor, Run::default(), HEARD;
    s32_successor_forgets_signals: successor_forgets_signals, Run::default(), ONCE;
    s32_buried_signal_new: buried_signal_new, Run::default(), ONCE;
    s32_left_signal_lost: left_signal_lost, Run::default(), KEPT;
    s32_successor_has_old_keys: successor_has_old_keys, Run::default(), KEYS;
    s32_aborted_successor_frees_name: aborted_successor_frees_name, Run::default(), TAKEN;
}
