//! Invariants that must hold in every state, and states that a run must reach. The second kind
//! shows that the run is not too small: an invariant also holds if nothing happens.

use stateright::{Model, Property};
use triumvir_protocol::{
    AbortReason, Answer, BranchState, Decision, Mode, NoReason, ParticipantId, Phase, Record,
    RecordState,
};

use crate::network::{Body, TXN};
use crate::state::State;
use crate::world::World;
use crate::{Bounds, Content, Vote, non_blocking, recovery};

macro_rules! invariants {
    ($($name:literal,)*) => {
        vec![$(Property::always($name, |world: &World, state: &State| {
            let holds = state.broken.as_ref().is_none_or(|broken| broken.0 != $name);
            holds || !world.is_counted($name, state)
        }),)*]
    };
}

/// The properties that a run checks. With [`Bounds::conditions`], they include the conditions of
/// *Non-blocking*.
pub(crate) fn all(bounds: &Bounds) -> Vec<Property<World>> {
    let mut all = invariants![
        "agreement",
        "validity",
        "stability",
        "client truth",
        "one value per ballot",
        "chosen value",
        "witness",
        "abort evidence",
        "closure",
        "forget",
        "forget in doubt",
        "no resurrection",
        "durability",
        "isolation",
        "no alarm",
        "no panic",
    ];
    if bounds.conditions {
        let counts = |name| bounds.only.is_none_or(|only| only == name);
        let conditions = non_blocking::conditions().into_iter();
        all.extend(conditions.filter(|own| counts(own.name)));
    }
    all.extend(reachable(bounds));
    all
}

fn reachable(bounds: &Bounds) -> Vec<Property<World>> {
    let mut some = vec![Property::sometimes(
        "commit",
        |world: &World, state: &State| any_content_ended(world, state, Decision::Commit),
    )];
    let prepared_abort = bounds.timeouts || bounds.inquired();
    if prepared_abort {
        some.push(Property::sometimes(
            "abort",
            |world: &World, state: &State| any_content_ended(world, state, Decision::Abort),
        ));
    }
    if bounds.timeouts {
        some.push(Property::sometimes(
            "vote timeout",
            |_: &World, state: &State| {
                let reason = match state.log_state.record_state(TXN) {
                    RecordState::Ended(ended) => ended.reason,
                    _ => None,
                };
                matches!(reason, Some(AbortReason::VoteTimeout(_)))
            },
        ));
        some.push(Property::sometimes(
            "work timeout",
            |_: &World, state: &State| {
                let refused = BranchState::Refused(NoReason::Timeout);
                (0..state.participants.len())
                    .any(|at| state.branch(at).is_some_and(|b| b.state == refused))
            },
        ));
    }
    some.extend(reachable_by_peers(bounds));
    if three_phases(bounds) && bounds.commit_is_acceptance.contains(&false) {
        some.push(Property::sometimes(
            "finish alone",
            recovery::finished_alone,
        ));
    }
    if bounds.horizon {
        some.push(Property::sometimes(
            "the horizon passes an open record",
            |_: &World, state: &State| {
                let record = state.log_state.record_state(TXN);
                state.log_state.horizon().covers(TXN) && matches!(record, RecordState::Open(_))
            },
        ));
        some.push(Property::sometimes(
            "forgotten",
            |_: &World, state: &State| {
                let forgot = |at| state.branch(at).is_none();
                state.log_state.horizon().covers(TXN)
                    && !state.participants[0].effects.is_empty()
                    && (0..state.participants.len()).all(forgot)
            },
        ));
    }
    some
}

/// Whether a transaction of the run uses three phases, so that peers can decide among themselves.
fn three_phases(bounds: &Bounds) -> bool {
    let three = |content: &Content| content.terms.mode == Mode::ThreePhase;
    bounds.contents.iter().any(three)
}

fn reachable_by_peers(bounds: &Bounds) -> Vec<Property<World>> {
    let mut some = vec![Property::sometimes("resend", recovery::outcome_repeated)];
    if !bounds.inquired() {
        return some;
    }
    // Polls help only if at least two participants can vote YES.
    let voters = bounds
        .votes
        .iter()
        .filter(|votes| votes.contains(&Vote::Yes));
    if voters.count() > 1 {
        some.push(Property::sometimes("poll", recovery::outcome_from_peer));
    }
    if bounds.leaders > 1 && bounds.timeouts {
        some.push(Property::sometimes(
            "inquiry",
            recovery::outcome_from_inquiry,
        ));
    }
    if bounds.leaders > bounds.called_leaders && !bounds.is_recorded() {
        some.push(Property::sometimes("adoption", adoption));
    }
    if three_phases(bounds) {
        some.push(Property::sometimes(
            "fence round",
            |world: &World, state: &State| {
                world.bounds.contents.iter().any(|content| {
                    // The abort must come from the fence round, not from a leader or from a
                    // conflict with another content.
                    let by_peers = match state.log_state.record_state(TXN) {
                        RecordState::Absent => true,
                        RecordState::Open(open) => {
                            open.accepted.value == Decision::Commit
                                && open.terms.digest == content.terms.digest
                        }
                        RecordState::Ended(_) | RecordState::Forgotten => false,
                    };
                    by_peers && content_ended(state, content, Decision::Abort)
                })
            },
        ));
    }
    if three_phases(bounds) && bounds.rounds > 1 {
        some.push(Property::sometimes(
            "refusal resolved to commit",
            |_: &World, s: &State| resolved(s, Decision::Commit),
        ));
        some.push(Property::sometimes(
            "refusal resolved to abort",
            |_: &World, s: &State| resolved(s, Decision::Abort),
        ));
    }
    some
}

/// Whether there is a content for which all participants have applied `outcome`. READ voters do not
/// count.
fn any_content_ended(world: &World, state: &State, outcome: Decision) -> bool {
    let mut contents = world.bounds.contents.iter();
    contents.any(|content| content_ended(state, content, outcome))
}

/// Whether all participants of `content` have applied `outcome`. READ voters do not count.
fn content_ended(state: &State, content: &Content, outcome: Decision) -> bool {
    let key = (TXN, content.terms.digest);
    let at = |id: &ParticipantId| id.0 as usize - 1;
    let read = |id: &ParticipantId| {
        let branch = state.branch(at(id));
        branch.is_some_and(|branch| matches!(branch.state, BranchState::Read { .. }))
    };
    let effect = |id: &ParticipantId| state.participants[at(id)].effects.get(&key);
    let listed = &content.terms.participants;
    listed.iter().any(|id| effect(id).is_some())
        && listed
            .iter()
            .all(|id| effect(id) == Some(&outcome) || read(id))
}

/// Whether a leader that no client has called has collected all votes, while no earlier leader has
/// collected them.
fn adoption(world: &World, state: &State) -> bool {
    let proposed = |record: &Record| matches!(record, Record::PreCommit { .. });
    let phase = |at: usize| {
        let coordinator = state.leaders[at].coordinator.as_ref();
        coordinator.and_then(|coordinator| coordinator.phase(TXN))
    };
    let first = world.bounds.called_leaders;
    state.log_state.record_state(TXN) == RecordState::Absent
        && state.proposed.iter().any(|record| proposed(record))
        && state.leaders.len() > first
        && (0..first).all(|at| !matches!(phase(at), Some(Phase::Proposed)))
        && (first..state.leaders.len()).any(|at| phase(at) == Some(Phase::Proposed))
}

/// Whether the coordinator has accepted `value` at a ballot above the first one, and a participant
/// has acknowledged this ballot.
fn resolved(state: &State, value: Decision) -> bool {
    let RecordState::Open(open) = state.log_state.record_state(TXN) else {
        return false;
    };
    let ack = Answer::Ack {
        ballot: open.accepted.ballot,
    };
    open.accepted.value == value
        && open.accepted.ballot.round > 0
        && state
            .network
            .iter()
            .any(|envelope| envelope.body == Body::Answer(ack.clone()))
}

impl World {
    /// The names of the states that must be reachable.
    pub fn reachable(&self) -> Vec<&'static str> {
        let sometimes = stateright::Expectation::Sometimes;
        let all = self.properties().into_iter();
        all.filter(|p| p.expectation == sometimes)
            .map(|p| p.name)
            .collect()
    }
}
