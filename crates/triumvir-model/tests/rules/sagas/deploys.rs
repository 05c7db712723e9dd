//! Checks rule S36 with the workers of two releases. Either may claim at any moment, which covers every rollout, canary and
//! rollback, and more than a leader allows. Two sagas run one after the other, so that the second has evidence.

use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::sagas::*;
use triumvir_protocol::{Decisions, Record, Rules, TxnId};

use super::{caught, holds};

const PATH: &str = "a saga's path is one of a single release";
const SERVED: &str = "a step that is due can be served by one of the releases";
const MOVED: &str = "a saga ends in another plan than it began with";
const WAITS: &str = "a worker has a step, and does not get it";

/// Each step has its name, and after `>` its choices. `+` chooses nothing, and `.` ends the saga.
const RELEASES: [&[&str]; 4] = [
    &["open pack charge ship", "prepay open pack>ship charge ship"],
    &[
        "charge ship",
        "charge ship>. refund",
        "charge>+,refund ship>. refund",
        "charge>+,refund ship mail>. refund",
        "log charge>+,refund ship mail>. refund",
        "log charge ship mail",
        "ship charge",
    ],
    &[
        "check>+,ship hold ship",
        "check>+,screen hold screen ship",
        "log check>+,screen hold screen ship",
        "check hold ship mail",
    ],
    &[
        "bill decide>+,bill",
        "bill mail decide>+,bill",
        "bill decide mail>+,bill",
    ],
];
const VISITS_MAX: usize = 6;

#[derive(Default)]
struct Run {
    rules: Rules,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Event {
    Deploys([&'static str; 2]),
    Starts,
    Claims {
        release: usize,
    },
    Commits(&'static str),
    /// The local step commits with this choice, and its worker dies.
    CommitsUnheard(&'static str),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
struct State {
    log: Decisions,
    releases: Option<[&'static str; 2]>,
    sagas: u8,
    claims: u128,
    /// The releases that have claimed first and last.
    workers: Option<[usize; 2]>,
    marker: Option<&'static str>,
    has_died: bool,
}

fn steps(release: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    release
        .split(' ')
        .map(|step| step.split_once('>').unwrap_or((step, "+")))
}

fn plan(release: &'static str) -> Arc<Plan> {
    let steps = steps(release)
        .map(|(name, _)| Step::new(name, StepKind::Local))
        .collect();
    Arc::new(Plan {
        steps,
        ..Plan::default()
    })
}

fn has_path(release: &'static str, path: &[&str]) -> bool {
    let next = steps(release).map(|(name, _)| name).skip(1).chain(["."]);
    let edges = steps(release)
        .zip(next)
        .flat_map(|((from, choices), next)| {
            choices
                .split(',')
                .map(move |to| [from, if to == "+" { next } else { to }])
        });
    let edges: Vec<_> = edges.collect();
    edges[0][0] == path[0]
        && path
            .windows(2)
            .all(|pair| edges.iter().any(|edge| edge == pair))
}

impl State {
    fn name(&self) -> SagaName {
        SagaName(format!("order/{}", self.sagas).into())
    }

    fn saga(&self) -> Option<&Saga> {
        self.log.sagas().get(&self.name())
    }

    fn record(&mut self, record: SagaRecord) {
        self.log.apply(1, Record::Saga(0, record));
    }

    /// The steps that it has done, and the one that it is at.
    fn path(&self) -> Option<Vec<&str>> {
        let saga = self.saga().filter(|saga| saga.plan.is_some())?;
        let done = saga
            .path
            .moves
            .iter()
            .map(|one| &*saga.steps()[one.step].name);
        Some(
            done.chain([saga.current().map_or(".", |step| &step.name)])
                .collect(),
        )
    }

    fn has_code(&self, release: usize) -> Option<Offer> {
        let plan = plan(self.releases?[release]);
        match self.saga()?.need()? {
            Some(task) => plan.step(&task.step).map(|_| Offer::Task(task)),
            None => Some(Offer::Plan(plan)),
        }
    }

    fn claim(&mut self, release: usize) -> Option<()> {
        let (offer, deployed) = (
            self.has_code(release)?,
            Some(Deployed::Other(plan(self.releases?[release]))),
        );
        self.claims += 1;
        let (name, txn, by) = (
            self.name(),
            TxnId::from_u128(self.claims),
            Some(Claimant {
                deployed,
                ..Claimant::default()
            }),
        );
        self.record(SagaRecord::Claim {
            name,
            txn,
            offer,
            timeout: 1,
            by,
        });
        self.workers.get_or_insert([release; 2])[1] = release;
        self.saga()?.attempt.as_ref().map(drop)
    }

    fn commit(&mut self, choice: &str) {
        let goto = match choice {
            "+" => None,
            "." => Some(Goto::End),
            step => Some(Goto::Step(step.into())),
        };
        let (txn, then) = (
            TxnId::from_u128(self.claims),
            Then {
                goto,
                ..Then::default()
            },
        );
        self.record(SagaRecord::Result {
            txn,
            digest: None,
            value: NO_VALUE.into(),
            then,
        });
        self.marker = None;
    }

    fn choices(&self) -> Option<&'static str> {
        let step = self
            .saga()
            .filter(|saga| saga.attempt.is_some())?
            .current()?;
        let (_, own) =
            steps(self.releases?[self.workers?[1]]).find(|(name, _)| **name == *step.name)?;
        Some(self.marker.unwrap_or(own))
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
        if state.releases.is_none() {
            for all in RELEASES {
                for (at, new) in all.iter().enumerate() {
                    events.extend(all[..at].iter().map(|old| Event::Deploys([old, new])));
                }
            }
        } else if state.saga().is_none_or(|saga| saga.ended.is_some()) {
            events.extend((state.sagas < 2).then_some(Event::Starts));
        } else if let Some(choices) = state.choices() {
            events.extend(choices.split(',').map(Event::Commits));
            events.extend(
                choices
                    .split(',')
                    .map(Event::CommitsUnheard)
                    .filter(|_| !state.has_died),
            );
        } else if state.path().is_none_or(|path| path.len() <= VISITS_MAX) {
            events.extend([0, 1].map(|release| Event::Claims { release }));
        }
    }

    fn next_state(&self, last: &State, event: Event) -> Option<State> {
        let mut state = last.clone();
        match event {
            Event::Deploys(releases) => state.releases = Some(releases),
            Event::Starts => {
                (state.sagas, state.workers) = (state.sagas + 1, None);
                state.record(SagaRecord::Start {
                    name: state.name(),
                    input: NO_VALUE.into(),
                    txn: None,
                });
            }
            Event::Claims { release } => state.claim(release)?,
            Event::Commits(choice) => state.commit(choice),
            Event::CommitsUnheard(choice) => {
                (state.marker, state.has_died) = (Some(choice), true);
                state.record(SagaRecord::Release(
                    TxnId::from_u128(state.claims),
                    Release::Lapsed("".into()),
                    None,
                ));
                state.record(SagaRecord::Retry(state.name()));
            }
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(PATH, |_, state: &State| {
                let both = state.path().zip(state.releases);
                both.is_none_or(|(path, releases)| releases.iter().any(|one| has_path(one, &path)))
            }),
            Property::always(SERVED, |_, state: &State| {
                state.saga().and_then(Saga::need).is_none()
                    || (0..2).any(|release| state.clone().claim(release).is_some())
            }),
            Property::sometimes(MOVED, |_, state: &State| {
                let first = state
                    .releases
                    .zip(state.workers)
                    .map(|(releases, [first, _])| plan(releases[first]));
                state
                    .saga()
                    .is_some_and(|saga| saga.ended.is_some() && saga.plan != first)
            }),
            Property::sometimes(WAITS, |_, state: &State| {
                state.has_code(1).is_some() && state.clone().claim(1).is_none()
            }),
        ]
    }
}

#[test]
fn with_two_releases() {
    holds(Run::default(), &[MOVED, WAITS]);
}

mutants! {
    s36_any_release_serves: any_release_serves, Run::default(), PATH;
    s36_move_any_past: move_any_past, Run::default(), PATH;
    s36_move_any_jump: move_any_jump, Run::default(), PATH;
    s36_other_next_ignored: other_next_ignored, Run::default(), PATH;
    s36_foreign_choice_followed: foreign_choice_followed, Run::default(), PATH;
    s36_unknown_past_ignored: unknown_past_ignored, Run::default(), PATH;
    s36_foreign_marker_followed: foreign_marker_followed, Run::default(), PATH;
    s36_move_beside_marker: move_beside_marker, Run::default(), PATH;
}
