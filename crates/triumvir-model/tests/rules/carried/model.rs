//! One transaction whose application carries the votes of its databases. A message that was sent can arrive at any later
//! time or never, so a condition that stays true stands for it. Any leader can act on the cluster's log at any time.
//!
//! The rules are mostly SQL, so this model runs no shipped code. It relies on the model of copies for this: the holders of a
//! database are one acceptor, and their own writes are durable. It leaves out databases that lose writes, the removal of a
//! participant, and an operator's decision after a restore.

use stateright::{Model, Property};
use triumvir_protocol::Decision::{Abort, Commit};

use super::application::{MOVES, Move, STATEMENTS, Statement};
use super::bounds::{Bounds, Outage};
use super::cluster::{ENTRIES, Entry};
use super::holder::{Act, ENDING, OTHERS};
use super::state::{Ballot, Restore, Row, Session, Site, State, Work};

pub(crate) const AGREEMENT: &str = "agreement";
pub(crate) const WHOLE: &str = "a hold shows no half of a transaction";
pub(crate) const RIVAL_STAYS: &str = "other content keeps its vote and its commit";
pub(crate) const FINISHES: &str = "the branches end without the application";
pub(crate) const CARRIED: &str = "the application commits everywhere, and no journal has a row";
pub(crate) const UNPROVED: &str = "the holders commit after an unproved request";
pub(crate) const FENCED: &str = "the participants abort after the record";

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Step {
    Application(Move),
    Database(usize, Statement),
    Holder(usize, Act),
    Cluster(Entry),
}

pub(crate) struct Carried {
    bounds: Bounds,
    /// The one property to check, or `None` for all.
    only: Option<&'static str>,
    steps: Vec<Step>,
    /// For each outage, the steps by which the others finish.
    recoveries: Vec<(Bounds, Vec<Step>)>,
}

impl Carried {
    pub(crate) fn new(bounds: Bounds, only: Option<&'static str>) -> Self {
        let mut steps = MOVES.map(Step::Application).to_vec();
        for at in bounds.sites() {
            steps.extend(STATEMENTS.map(|statement| Step::Database(at, statement)));
            steps.extend(OTHERS.map(|act| Step::Holder(at, act)));
            steps.extend(ending(at, 1..=bounds.ballot_max));
        }
        steps.extend(ENTRIES.map(Step::Cluster));
        let outages = [Outage::Nothing, Outage::Cluster].into_iter();
        let outages = outages.chain(bounds.sites().map(Outage::Site));
        Self {
            bounds,
            only,
            steps,
            recoveries: outages.map(|outage| recovery(bounds, outage)).collect(),
        }
    }

    /// This counts the databases, the journals, and all that the application can have reported.
    fn agrees(&self, state: &State) -> bool {
        let (own, bounds) = (state.application, self.bounds);
        let has = |work| bounds.any(state, |site| site.work == work);
        let is_committed =
            own.has_reported || bounds.is_commit_known(state) || has(Work::Committed);
        !(is_committed
            && (own.has_given_up || bounds.tells_aborted(state) || has(Work::RolledBack)))
    }

    fn is_whole(&self, state: &State) -> bool {
        let has = |work| self.bounds.any(state, |site| site.work == work);
        !(state.cluster.is_holding && has(Work::Committed) && has(Work::Prepared))
    }

    /// The conditions 1 to 4 of *Non-blocking*. After a restore, only the participants can finish.
    fn finishes(&self, state: &State) -> bool {
        let mut recoveries = self.recoveries.iter();
        recoveries.all(|(bounds, steps)| {
            let is_promised = state.restore == Restore::None || !bounds.is_cluster_up();
            !is_promised || frees_rows(bounds, steps, *state)
        })
    }
}

/// The steps that end the branch at one participant, with new rounds at these ballots.
fn ending(at: usize, ballots: std::ops::RangeInclusive<Ballot>) -> Vec<Step> {
    let mut acts = ENDING.to_vec();
    for ballot in 0..=*ballots.end() {
        acts.extend([Commit, Abort].map(|value| Act::Accepts(ballot, value)));
    }
    acts.extend(ballots.clone().map(Act::Promises));
    let records = ballots.map(|ballot| Step::Cluster(Entry::RecordsBallot(ballot, at)));
    let acts = acts.into_iter().map(|act| Step::Holder(at, act));
    acts.chain(records).collect()
}

/// One new round must do: that of the cluster if it is up, and else that of a peer.
fn recovery(bounds: Bounds, outage: Outage) -> (Bounds, Vec<Step>) {
    let ballot = bounds.ballot_max + if outage == Outage::Cluster { 1 } else { 2 };
    let mut steps = vec![Step::Cluster(Entry::RecordsAbort)];
    for at in bounds.sites() {
        let statements = [Statement::Prepares, Statement::SessionEnds];
        steps.extend(statements.map(|statement| Step::Database(at, statement)));
        steps.extend(ending(at, ballot..=ballot));
    }
    let outage = Some(outage);
    (Bounds { outage, ..bounds }, steps)
}

/// Whether this step comes although the application is paused, which keeps its sessions open.
fn is_due(state: &State, step: Step) -> bool {
    match step {
        // PREPARE has reached the server together with the marker.
        Step::Database(at, Statement::Prepares) => state.sites[at].holds_key,
        Step::Database(at, Statement::SessionEnds) => state.sites[at].session == Session::Ending,

        _ => true,
    }
}

/// Takes these steps in turn until no work is prepared and no row is in doubt, or nothing changes.
fn frees_rows(bounds: &Bounds, steps: &[Step], mut state: State) -> bool {
    while bounds.any(&state, |site| {
        site.work == Work::Prepared || site.row.is_in_doubt()
    }) {
        let before = state;
        for step in steps {
            if is_due(&state, *step) {
                happen(bounds, &mut state, *step);
            }
        }
        if state == before {
            return false;
        }
    }
    true
}

/// A step that is not possible changes nothing.
fn happen(bounds: &Bounds, state: &mut State, step: Step) -> Option<()> {
    match step {
        Step::Application(step) => bounds.application(state, step),
        Step::Database(at, statement) => bounds.database(state, at, statement),
        Step::Holder(at, act) => bounds.holder(state, at, act),
        Step::Cluster(entry) => bounds.cluster(state, entry),
    }
}

impl Model for Carried {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, _: &State, steps: &mut Vec<Step>) {
        steps.extend(&self.steps);
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = *last;
        happen(&self.bounds, &mut state, step)?;
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always(AGREEMENT, Self::agrees),
            Property::always(WHOLE, Self::is_whole),
            Property::always(RIVAL_STAYS, |model: &Self, state| {
                !model.bounds.any(state, |site| site.has_lost_rival)
            }),
            Property::always(FINISHES, Self::finishes),
            Property::sometimes(CARRIED, |model: &Self, state| {
                let is_untouched = |site: &Site| site.row == Row::Absent && !site.sent.decided;
                model.bounds.all(state, |site| {
                    site.work == Work::Committed && is_untouched(site)
                })
            }),
            Property::sometimes(UNPROVED, |model: &Self, state: &State| {
                state.application.has_sent_unproved
                    && model.bounds.all(state, |site| site.sent.committed)
            }),
            Property::sometimes(FENCED, |model: &Self, state: &State| {
                state.cluster.values[0].is_some() && model.bounds.tells_aborted(state)
            }),
        ];
        properties.retain(|property| self.only.is_none_or(|name| name == property.name));
        properties
    }
}
