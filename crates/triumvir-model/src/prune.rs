//! Removes messages and records that can no longer have an effect. States that differ only in such
//! messages or records then become one state.
//!
//! Comments in the code give the reason for each removal. There are three kinds of reasons: the
//! message or record can no longer have an effect, its effect is beyond the bounds, or another
//! message with the same effect is kept. The reasons hold only if no protocol rule is switched off
//! and the horizon does not move.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use triumvir_protocol::{
    Answer, Ballot, BranchState, Decision, Digest, Mode, ParticipantId, Phase, RecordState, Request,
};

use crate::network::{Body, Envelope, TXN};
use crate::participant::{ParticipantEvent, ParticipantStep};
use crate::shared::Shared;
use crate::state::State;
use crate::world::World;

/// What to do with a message.
enum Fate {
    Kept,
    /// It can have no effect any more.
    Dead,
    /// All messages with the same sender, receiver and group number have the same effect. Of each
    /// group, only the message with the lowest ballot is kept.
    OneOf(u32, Ballot),
}

impl World {
    /// Whether this run removes messages and records.
    pub(crate) fn prunes(&self) -> bool {
        let bounds = &self.bounds;
        bounds.prune && !bounds.moves_horizon() && !bounds.epochs
    }

    /// The effects of `message` at participant `at`. `None` if the participant panics.
    pub(crate) fn effects_of(
        &self,
        state: &State,
        at: usize,
        message: &Shared<Envelope>,
    ) -> Option<Arc<ParticipantStep>> {
        let (rules, participant) = (self.bounds.rules, &state.participants[at]);
        let event = ParticipantEvent::Receive(message.hash());
        let key = (participant.hash(), event);
        let step = || participant.step(rules, event, Some(message));
        catch_unwind(AssertUnwindSafe(|| self.memo.participant(&key, step))).ok()
    }

    pub(crate) fn prune(&self, state: &mut State) {
        let droppable = self.droppable(state);
        if !droppable.is_empty() {
            let keep = |envelope: &Shared<Envelope>| !droppable.contains(&envelope.hash());
            state.network.retain(keep);
        }
        // These records would change nothing, because their condition can never hold again. When a
        // leader applies such a record, it only looks at the current state again. One of these
        // records is enough for that, so the others are removed.
        let dead = state
            .proposed
            .iter()
            .filter(|record| !state.changes(record, &self.memo));
        let dead: Vec<_> = dead.map(Shared::hash).collect();
        let rest = dead.get(1..).unwrap_or_default();
        state
            .proposed
            .retain(|record| !rest.contains(&record.hash()));
    }

    fn droppable(&self, state: &State) -> Vec<u64> {
        let mut droppable = Vec::new();
        let mut kept: BTreeMap<_, (Ballot, u64)> = BTreeMap::new();
        for envelope in state.network.iter() {
            let fate = match (&envelope.body, envelope.to) {
                (Body::Answer(answer), None) => self.answer_to_leader(state, envelope, answer),
                (Body::Answer(answer), Some(to)) => {
                    self.answer_to_participant(state, envelope, answer, to)
                }
                (Body::Request(_, request), Some(to)) => {
                    request_to_participant(state, envelope, request, to)
                }
                _ => Fate::Kept,
            };
            match fate {
                Fate::Kept => {}
                Fate::Dead => droppable.push(envelope.hash()),
                Fate::OneOf(number, ballot) => {
                    let is_answer = matches!(envelope.body, Body::Answer(_));
                    let key = (envelope.to, envelope.from, is_answer, number);
                    let own = (ballot, envelope.hash());
                    let first = kept.entry(key).or_insert(own);
                    if own != *first {
                        droppable.push(own.max(*first).1);
                        *first = own.min(*first);
                    }
                }
            }
        }
        droppable
    }

    /// Decides about an answer to a leader. A leader that has evidence of an outcome sends the
    /// outcome in response to every answer of a voter. The vote, which is still in the network, has
    /// the same effect. So a later answer is needed only for the promise or refusal in it.
    fn answer_to_leader(&self, state: &State, envelope: &Envelope, answer: &Answer) -> Fate {
        let voted = |from, digest| {
            state.network.iter().any(|envelope| {
                matches!(
                    envelope.body,
                    Body::Answer(Answer::Yes { .. } | Answer::Read { .. })
                ) && (envelope.from, envelope.to, envelope.digest) == (from, None, digest)
            })
        };
        match answer {
            // A leader responds to a refusal with a fence at a higher ballot. The refusal has no
            // effect if this higher ballot is beyond the bounds, or if all leaders have already
            // applied the refusing ballot or a higher one. Leaders ignore the field `accepted` of a
            // refusal.
            Answer::Refuse { promised, .. } if voted(envelope.from, envelope.digest) => {
                if promised.round >= self.bounds.rounds || is_superseded(state, *promised) {
                    Fate::Dead
                } else {
                    Fate::OneOf(promised.round << 16 | promised.proposer, *promised)
                }
            }
            // A leader uses a promise only while it runs a fence at exactly this ballot, and it
            // never starts a fence at a ballot that it has already applied.
            Answer::Promise { ballot, .. }
                if voted(envelope.from, envelope.digest) && is_superseded(state, *ballot) =>
            {
                Fate::Dead
            }
            _ => Fate::Kept,
        }
    }

    /// Decides about a peer's answer to a participant.
    fn answer_to_participant(
        &self,
        state: &State,
        envelope: &Shared<Envelope>,
        answer: &Answer,
        to: ParticipantId,
    ) -> Fate {
        let at = to.0 as usize - 1;
        let Some(branch) = state.branch(at).filter(|b| b.digest == envelope.digest) else {
            return Fate::Kept;
        };
        let (mode, mb) = match &branch.state {
            BranchState::Prepared {
                terms, promised, ..
            } => (terms.mode, *promised),
            // The outcome of a pre-committed branch is certain, so it ignores answers.
            BranchState::PreCommitted { .. } => return Fate::Dead,
            _ => return Fate::Kept,
        };
        let rounds = self.bounds.rounds;
        match answer {
            // A promise or an acknowledgement counts only in the fence round of its ballot. Later
            // rounds have higher ballots, also after a restart. So if the participant ignores the
            // message now, it will always ignore it.
            Answer::Promise { .. } | Answer::Ack { .. } => {
                let step = self.effects_of(state, at, envelope);
                let idle = step.is_some_and(|step| {
                    step.participant == state.participants[at]
                        && step.send.is_empty()
                        && step.force.is_empty()
                        && step.jobs.is_empty()
                });
                if idle { Fate::Dead } else { Fate::Kept }
            }
            // A refusal ends the fence rounds below its ballot. If the participant itself has
            // promised that ballot or a higher one, these rounds have already ended. If the ballot
            // is beyond the bounds, the refusal only ends the current round and prevents later
            // ones. The same happens in executions in which the participant takes no more steps.
            Answer::Refuse { promised, .. } if *promised <= mb || promised.round >= rounds => {
                Fate::Dead
            }
            // Of other refusals, only the round of the ballot has an effect: the next fence round
            // must be higher.
            Answer::Refuse { promised, .. } => Fate::OneOf(promised.round, *promised),
            // An answer to a poll allows a new fence round. The round is higher than the ballot in
            // the answer and than the participant's own promise. In two-phase mode there are no
            // fence rounds.
            Answer::Prepared { promised, .. } => {
                let round = promised.round.max(mb.round);
                if mode == Mode::TwoPhase || round >= rounds {
                    Fate::Dead
                } else {
                    Fate::OneOf(1 << 31 | round, *promised)
                }
            }
            _ => Fate::Kept,
        }
    }

    /// Whether the vote `envelope` is useless for leader `at`. After the votes are recorded, a
    /// leader needs only the results in a vote, to answer a client. So the vote is useless if no
    /// client waits at this leader or will call it.
    pub(crate) fn is_stale_vote(&self, state: &State, at: usize, envelope: &Envelope) -> bool {
        let vote = matches!(
            envelope.body,
            Body::Answer(Answer::Yes { .. } | Answer::Read { .. })
        );
        let leader = &state.leaders[at];
        let all = (1 << self.bounds.client_calls.len()) - 1;
        let alone = at >= self.bounds.called_leaders || leader.answered == all;
        let recorded = |coordinator: &triumvir_protocol::Coordinator| {
            coordinator.in_flight().any(|(_, digest, phase)| {
                digest == envelope.digest && matches!(phase, Phase::Recorded | Phase::Committed)
            })
        };
        vote && alone && self.prunes() && leader.coordinator.as_deref().is_some_and(recorded)
    }
}

/// Whether every leader, including future ones, has applied `ballot`, a higher ballot, or the end
/// of the transaction.
fn is_superseded(state: &State, ballot: Ballot) -> bool {
    let leaders = state.leaders.iter().map(|leader| &leader.decisions);
    leaders
        .chain([&state.log_state])
        .all(|decisions| match decisions.record_state(TXN) {
            RecordState::Open(open) => open.accepted.ballot >= ballot,
            RecordState::Ended(_) => true,
            RecordState::Absent | RecordState::Forgotten => false,
        })
}

/// Decides about a request to a participant.
fn request_to_participant(
    state: &State,
    envelope: &Envelope,
    request: &Request,
    to: ParticipantId,
) -> Fate {
    let same = |digest: Digest| digest == envelope.digest;
    let branch = state.branch(to.0 as usize - 1);
    match branch.filter(|b| same(b.digest)).map(|b| &b.state) {
        // A prepared branch gives the same refusal to all ballots below its promise. Once it has
        // ended, it answers all of them with its outcome.
        Some(BranchState::Prepared {
            terms, promised, ..
        }) if terms.mode == Mode::ThreePhase => match request {
            Request::Fence { ballot } | Request::Accept { ballot, .. } if ballot < promised => {
                Fate::OneOf(0, *ballot)
            }
            _ => Fate::Kept,
        },
        // A pre-committed branch gives the same answer to all requests that do not contradict the
        // commit.
        Some(BranchState::PreCommitted { ballot: own, .. }) => match request {
            Request::Poll => Fate::OneOf(0, Ballot::ZERO),
            Request::Fence { ballot } => Fate::OneOf(0, *ballot),
            Request::Accept { ballot, value } if *value == Decision::Commit || ballot < own => {
                Fate::OneOf(0, *ballot)
            }
            _ => Fate::Kept,
        },
        _ => Fate::Kept,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use stateright::Model;
    use triumvir_protocol::Rules;

    use crate::shared::hash;
    use crate::{Bounds, Inquiries, World};

    /// Returns the set of everything that was durable, recorded or reported in any execution, and
    /// the number of states visited.
    fn lasting(bounds: Bounds) -> (HashSet<u64>, usize) {
        let world = World::new(bounds);
        let (mut seen, mut lasting, mut open) =
            (HashSet::new(), HashSet::new(), world.init_states());
        while let Some(state) = open.pop() {
            if !seen.insert(hash(&state)) {
                continue;
            }
            assert_eq!(state.broken(), None);
            let participants = state.participants.iter();
            let disks: Vec<_> = participants
                .map(|participant| (&participant.branches, &participant.effects))
                .collect();
            lasting.insert(hash(&(&state.log_state, &state.history, disks)));
            let mut actions = Vec::new();
            world.actions(&state, &mut actions);
            let next = actions.into_iter();
            open.extend(next.filter_map(|action| world.next_state(&state, action)));
        }
        (lasting, seen.len())
    }

    fn compare(participants: u32, whole: impl Fn(&mut Bounds), fewer: impl Fn(&mut Bounds)) {
        let run = |with: &dyn Fn(&mut Bounds)| {
            let mut bounds = Bounds::new(Rules::default(), participants);
            bounds.open_voted();
            bounds.eager = true;
            with(&mut bounds);
            lasting(bounds)
        };
        let ((whole, all), (pruned, fewer)) = (run(&whole), run(&fewer));
        assert!(fewer < all, "{fewer} of {all}");
        assert_eq!(whole.len(), pruned.len());
        assert!(whole == pruned);
    }

    /// Only p1 runs fence rounds.
    fn alone(b: &mut Bounds) {
        b.inquiries = vec![Inquiries::Twice, Inquiries::Never];
    }

    fn higher_ballots(b: &mut Bounds) {
        alone(b);
        b.rounds = 2;
    }

    fn two_leaders(b: &mut Bounds) {
        alone(b);
        b.leaders = 2;
    }

    fn crashes(b: &mut Bounds) {
        b.inquiries = vec![Inquiries::AnyTime, Inquiries::Never];
        b.restarts.fill(true);
    }

    /// Both participants run fence rounds, and each of them has started a round.
    fn against(b: &mut Bounds) {
        let begun = [
            "p1: timer Inquire, twice",
            "p2: timer Inquire, twice",
            "p1 receives p2 -> p1: PREPARED 0.0 a",
            "p2 receives p1 -> p2: PREPARED 0.0 a",
            "p1: timer Fence",
            "p2: timer Fence",
        ];
        b.opening.extend(begun.map(String::from));
    }

    fn against_higher(b: &mut Bounds) {
        against(b);
        b.rounds = 2;
    }

    fn against_leaders(b: &mut Bounds) {
        against(b);
        b.leaders = 2;
    }

    /// Two of three participants run fence rounds, and the first participant has started a round.
    fn of_three(b: &mut Bounds) {
        let begun = [
            "p1: timer Inquire, twice",
            "p2: timer Inquire, twice",
            "p1 receives p2 -> p1: PREPARED 0.0 a",
            "p1 receives p3 -> p1: PREPARED 0.0 a",
            "p1: timer Fence",
            "p2 receives p1 -> p2: FENCE 1.1 a",
        ];
        b.opening.extend(begun.map(String::from));
        b.inquiries[2] = Inquiries::Never;
    }

    fn pruned(participants: u32, with: fn(&mut Bounds)) {
        let whole = |b: &mut Bounds| {
            with(b);
            b.prune = false;
        };
        compare(participants, whole, with);
    }

    #[test]
    fn pruning_loses_no_lasting_result() {
        for with in [higher_ballots, two_leaders, crashes] {
            pruned(2, with);
        }
    }

    #[test]
    fn pruning_with_two_fence_rounds_loses_nothing() {
        pruned(2, |_| {});
    }

    #[test]
    fn pruning_with_two_fence_rounds_and_higher_ballots_loses_nothing() {
        pruned(2, against_higher);
    }

    #[test]
    fn pruning_with_two_fence_rounds_and_two_leaders_loses_nothing() {
        pruned(2, against_leaders);
    }

    #[test]
    fn pruning_with_three_participants_loses_nothing() {
        pruned(3, of_three);
    }

    #[test]
    fn inquiries_before_the_fence_lose_no_lasting_result() {
        for with in [higher_ballots, two_leaders, crashes] {
            let inquiries = |b: &mut Bounds, when| {
                with(b);
                let some = b.inquiries.iter_mut();
                some.filter(|own| **own != Inquiries::Never)
                    .for_each(|own| *own = when);
            };
            compare(
                2,
                |b| inquiries(b, Inquiries::AnyTime),
                |b| inquiries(b, Inquiries::BeforeFence),
            );
        }
    }
}
