//! Checks the rules of schedules. An expression is a period here, and its times are the multiples of that.

use stateright::{Model, Property};
use triumvir_protocol::sagas::{DEPLOY_LEVEL, NO_VALUE, Overlap, SagaName, SagaRecord, Schedule};
use triumvir_protocol::{Decisions, Horizon, Record, Rules};

use super::{caught, holds};

const ONCE: &str = "no time starts two sagas";
const DUE: &str = "a saga starts only for a time of the current schedule";
const ALL: &str = "no time is left out, except by a restore, a pause or the policy";
const ALONE: &str = "under a policy, no saga starts beside an open one or in a pause";
const CATCHES_UP: &str = "a time is started when the next one has passed";

const END: u64 = 6;

#[derive(Default)]
struct Run {
    rules: Rules,
    /// A declaration may bring this policy. Such a run has pauses in place of restores.
    overlap: Option<Overlap>,
}

fn with(overlap: Overlap) -> Run {
    Run {
        overlap: Some(overlap),
        ..Run::default()
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    TimePasses,
    Sets { period: u64 },
    SetsPolicy,
    Pauses(bool),
    SagaEnds { at: u64 },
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
    has_policy: bool,
    /// `Some(false)` after a pause.
    paused: Option<bool>,
    is_forbidden: bool,
}

fn name() -> SagaName {
    SagaName("report/often".into())
}

fn saga(at: u64) -> SagaName {
    SagaName(format!("{}@{at}", name()).into())
}

fn after(time: u64, period: u64) -> u64 {
    (time / period + 1) * period
}

impl State {
    fn schedule(&self) -> Option<&Schedule> {
        self.log.sagas().schedules().get(&name())
    }

    fn set(&mut self, period: Option<u64>, overlap: Option<Overlap>) {
        self.has_policy |= overlap.is_some();
        let schedule = period.map(|period| Schedule {
            cron: period.to_string().into(),
            zone: "UTC".into(),
            input: NO_VALUE.into(),
            next: Some(after(self.now, period)),
            overlap,
            ..Schedule::default()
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
            saga: seen.next.map(saga),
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
            self.is_forbidden |= self.has_policy && before > 0 || self.paused == Some(true);
            self.started.push(at);
        }
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Event;

    fn init_states(&self) -> Vec<State> {
        let mut log = Decisions::new(self.rules);
        log.apply(1, Record::FeatureLevel(DEPLOY_LEVEL));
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
        if self.overlap.is_some() {
            events.extend(
                [Event::SetsPolicy, Event::Sets { period: 2 }]
                    .into_iter()
                    .filter(|_| state.changes < 2),
            );
            events.extend(
                (state.paused != Some(false)).then_some(Event::Pauses(state.paused.is_none())),
            );
            return events.extend(state.started.iter().map(|at| Event::SagaEnds { at: *at }));
        }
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
            Event::Sets { period } => state.set(Some(period), None),
            Event::Removes => state.set(None, None),
            Event::SetsPolicy => state.set(Some(2), self.overlap),
            Event::Pauses(paused) => {
                state.paused = state.period.map(|_| paused);
                state.log.apply(
                    1,
                    Record::Saga(state.now, SagaRecord::Pause(name(), paused)),
                );
            }
            Event::SagaEnds { at } => {
                _ = state
                    .log
                    .apply(1, Record::Saga(0, SagaRecord::Cancel(saga(at))))
            }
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
            Property::always(ALONE, |_, state: &State| !state.is_forbidden),
            Property::always(ALL, |run: &Self, state: &State| {
                let Some((period, next)) =
                    state.period.zip(state.schedule().and_then(|one| one.next))
                else {
                    return true;
                };
                let mut passed = (state.since + 1..next).filter(|at| at % period == 0);
                state.is_restored
                    || state.paused.is_some()
                    || run.overlap == Some(Overlap::Skip)
                    || passed.all(|at| state.started.contains(&at))
            }),
            Property::sometimes(CATCHES_UP, |_, state: &State| {
                let mut sagas = state.log.sagas().all().iter();
                sagas.any(|(name, saga)| *name.0 == *"report/often@2" && saga.started > 4)
            }),
        ]
    }
}

#[test]
fn with_schedules() {
    holds(Run::default(), &[CATCHES_UP]);
}

#[test]
fn with_policies_and_pauses() {
    holds(with(Overlap::Skip), &[]);
    holds(with(Overlap::Wait), &[CATCHES_UP]);
}

mutants! {
    s40_overlap_ignored: overlap_ignored, with(Overlap::Skip), ALONE;
    s40_declaration_resets: declaration_resets, with(Overlap::Wait), ALONE;
    s30_schedule_begins_anew: schedule_begins_anew, Run::default(), ALL;
    s30_fire_unchecked: fire_unchecked, Run::default(), DUE;
    s30_restored_schedule_runs: restored_schedule_runs, Run::default(), ONCE;
}
