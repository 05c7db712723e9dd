//! Checks the rules of schedules. An expression is a period here, and its times are the multiples of that.

use stateright::{Model, Property};
use triumvir_protocol::sagas::{NO_VALUE, SagaName, SagaRecord, Schedule};
use triumvir_protocol::{Decisions, Horizon, Record, Rules};

use super::{caught, holds};

const ONCE: &str = "no time starts two sagas";
const DUE: &str = "a saga starts only for a time of the current schedule";
const ALL: &str = "no time is left out, except by a restore";
const CATCHES_UP: &str = "a time is started when the next one has passed";

const END: u64 = 6;

#[derive(Default)]
struct Run {
    rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    TimePasses,
    Sets { period: u64 },
    Removes,
    LeaderProposes,
    Applied,
    Backup,
    Restore,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    now: u64,
    proposed: Option<SagaRecord>,
    backup: Option<(Box<Decisions>, Option<u64>)>,
    /// The period that was set last, and the time from which none of its times may be left out.
    period: Option<u64>,
    since: u64,
    started: Vec<u64>,
    is_undue: bool,
    changes: usize,
    is_restored: bool,
}

fn name() -> SagaName {
    SagaName("report/often".into())
}

fn after(time: u64, period: u64) -> u64 {
    (time / period + 1) * period
}

impl State {
    fn schedule(&self) -> Option<&Schedule> {
        self.log.sagas().schedules().get(&name())
    }

    fn set(&mut self, period: Option<u64>) {
        let schedule = period.map(|period| Schedule {
            cron: period.to_string().into(),
            zone: "UTC".into(),
            input: NO_VALUE.into(),
            next: Some(after(self.now, period)),
        });
        self.log.apply(
            1,
            Record::Saga(self.now, SagaRecord::Schedule(name(), schedule)),
        );
        if std::mem::replace(&mut self.period, period) != period {
            self.since = self.now;
        }
        self.changes += 1;
    }

    fn propose(&mut self) -> Option<()> {
        let seen = self
            .schedule()
            .filter(|one| one.next <= Some(self.now))?
            .clone();
        self.proposed = Some(SagaRecord::Fire {
            name: name(),
            saga: seen.next.map(|at| SagaName(format!("report/{at}").into())),
            next: after(seen.next.unwrap_or(self.now), seen.cron.parse().ok()?),
            seen,
        });
        Some(())
    }

    fn apply(&mut self) -> Option<()> {
        let (record, before) = (self.proposed.take()?, self.log.sagas().open());
        let SagaRecord::Fire { seen, .. } = record.clone() else {
            return None;
        };
        self.log.apply(1, Record::Saga(self.now, record));
        if let Some(at) = seen.next.filter(|_| self.log.sagas().open() > before) {
            self.is_undue |= self.period.is_none_or(|period| at % period != 0);
            self.started.push(at);
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let log = Decisions::new(self.rules);
        vec![State {
            log,
            ..State::default()
        }]
    }

    fn actions(&self, state: &State, events: &mut Vec<Event>) {
        events.extend((state.now < END).then_some(Event::TimePasses));
        events.push(if state.proposed.is_some() {
            Event::Applied
        } else {
            Event::LeaderProposes
        });
        if state.changes < 2 {
            events.extend([
                Event::Sets { period: 2 },
                Event::Sets { period: 3 },
                Event::Removes,
            ]);
        }
        if !state.is_restored {
            events.push(if state.backup.is_some() {
                Event::Restore
            } else {
                Event::Backup
            });
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::TimePasses => state.now += 1,
            Event::Sets { period } => state.set(Some(period)),
            Event::Removes => state.set(None),
            Event::LeaderProposes => state.propose()?,
            Event::Applied => state.apply()?,
            Event::Backup => state.backup = Some((state.log.clone().into(), state.period)),
            Event::Restore => {
                let (log, period) = state.backup.take()?;
                (state.log, state.period, state.proposed, state.is_restored) =
                    (*log, period, None, true);
                state.log.restore_after_loss(Horizon::default());
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, State { started, .. }| {
                (1..started.len()).all(|at| !started[..at].contains(&started[at]))
            }),
            Property::always(DUE, |_, state: &State| !state.is_undue),
            Property::always(ALL, |_, state: &State| {
                let Some((period, next)) =
                    state.period.zip(state.schedule().and_then(|one| one.next))
                else {
                    return true;
                };
                let mut passed = (state.since + 1..next).filter(|at| at % period == 0);
                state.is_restored || passed.all(|at| state.started.contains(&at))
            }),
            Property::sometimes(CATCHES_UP, |_, state: &State| {
                let mut sagas = state.log.sagas().all().iter();
                sagas.any(|(name, saga)| *name.0 == *"report/2" && saga.started > 4)
            }),
        ]
    }
}

#[test]
fn with_schedules() {
    holds(Run::default(), &[CATCHES_UP]);
}

mutants! {
    s30_schedule_begins_anew: schedule_begins_anew, Run::default(), ALL;
    s30_fire_unchecked: fire_unchecked, Run::default(), DUE;
    s30_restored_schedule_runs: restored_schedule_runs, Run::default(), ONCE;
}
