//! Checks the property *Non-blocking* of docs/internals/protocol.md. The check starts in a given state, and
//! all messages in the network are lost. Then only the parties that a condition names continue,
//! under a fair schedule, until all their branches are decided. The check runs once after a restart
//! of these parties and once with the data in their memory, because both the loss of this data and
//! the data itself could block a party. The outcome must agree with every outcome that a
//! participant, a client or the log already has.

mod ending;
mod higher_ballots;
mod single_timers;

use std::panic::{AssertUnwindSafe, catch_unwind};

use ending::{agreed, has_ended};
use higher_ballots::{HigherBallots, announce_higher_ballots, has_ballots};
use stateright::Property;
use triumvir_protocol::{
    Branch, BranchState, CoordinatorTimer, Decision, Mode, ParticipantId, ParticipantTimer,
};

use crate::Action;
use crate::network::TXN;
use crate::shared::hash;
use crate::state::{ScheduleResult, State};
use crate::step::{Step, reason};
use crate::world::World;

const ROUNDS_MAX: usize = 80;
const QUIET_MAX: usize = 400;

/// Which parties continue, and what happens to them first.
#[derive(Clone, Copy, Hash)]
struct Scenario<'a> {
    /// The leader that continues, if any.
    led: Option<ActingLeader>,
    /// The participants that continue. The branch of the first one is in doubt.
    parties: &'a [usize],
    /// Whether the participants first restart and lose the data in their memory.
    restarted: bool,
    /// Whether the parties first receive messages with ballots beyond the bounds, and which.
    higher_ballots: Option<HigherBallots>,
    /// Whether a participant that has not voted can still vote. If not, its resource never finishes
    /// preparing, and the participant votes NO when its work timer fires.
    votes: bool,
}

#[derive(Clone, Copy, Hash)]
enum ActingLeader {
    /// A leader that is activated now.
    New,
    /// The leader that was activated last, with the data in its memory.
    Last,
}

type Check = fn(&World, &State) -> Result<(), String>;

const CONDITIONS: [(&str, Check); 4] = [
    ("condition 1", |world, state| {
        if state.log_state.is_lost(TXN) {
            return Ok(()); // No leader can know the outcome.
        }
        let mut in_doubt = in_doubt(state);
        in_doubt.try_for_each(|(at, _)| world.check_parties(state, 1, &[at]))
    }),
    ("condition 2", |world, state| {
        let knows = |peer: Option<&Branch>, branch: &Branch| {
            peer.is_some_and(|peer| peer.digest == branch.digest && has_outcome(peer))
        };
        let alone = in_doubt(state).filter(|(_, branch)| has_outcome(branch));
        let alone = alone.map(|(at, _)| vec![at]);
        let told = pairs(state, knows).map(|(at, peer)| vec![at, peer]);
        let mut all = told.chain(alone);
        all.try_for_each(|parties| world.check_parties(state, 2, &parties))
    }),
    ("condition 3", |world, state| {
        let everyone = |first| {
            let rest = (0..state.participants.len()).filter(move |at| *at != first);
            std::iter::once(first).chain(rest).collect::<Vec<_>>()
        };
        let three = |branch: &Branch| {
            let live = branch.live();
            live.is_some_and(|(terms, _)| terms.mode == Mode::ThreePhase)
        };
        let mut in_doubt = in_doubt(state).filter(|(_, branch)| three(branch));
        in_doubt.try_for_each(|(at, _)| world.check_parties(state, 3, &everyone(at)))
    }),
    ("condition 4", |world, state| {
        let refuses = |peer: Option<&Branch>, branch: &Branch| {
            peer.is_none_or(|peer| {
                peer.digest != branch.digest || matches!(peer.state, BranchState::Refused(_))
            })
        };
        let mut pairs = pairs(state, refuses);
        pairs.try_for_each(|(at, peer)| world.check_parties(state, 4, &[at, peer]))
    }),
];

/// The conditions of *Non-blocking* as properties for the checker.
pub(crate) fn conditions() -> Vec<Property<World>> {
    vec![
        Property::always(CONDITIONS[0].0, holds::<0>),
        Property::always(CONDITIONS[1].0, holds::<1>),
        Property::always(CONDITIONS[2].0, holds::<2>),
        Property::always(CONDITIONS[3].0, holds::<3>),
    ]
}

fn holds<const NUMBER: usize>(world: &World, state: &State) -> bool {
    let (name, check) = CONDITIONS[NUMBER];
    world.is_deadline_hit() || check(world, state).is_ok() || !world.is_counted(name, state)
}

fn has_outcome(branch: &Branch) -> bool {
    matches!(
        branch.state,
        BranchState::PreCommitted { .. } | BranchState::Committed | BranchState::Aborted
    )
}

/// Participants in doubt, with their branches.
fn in_doubt(state: &State) -> impl Iterator<Item = (usize, &Branch)> {
    let branches = (0..state.participants.len()).filter_map(|at| Some((at, state.branch(at)?)));
    branches.filter(|(_, branch)| branch.is_in_doubt())
}

/// All pairs of a participant in doubt and another participant of the same transaction for which
/// `is` returns true.
fn pairs<'a>(
    state: &'a State,
    is: impl Fn(Option<&Branch>, &Branch) -> bool + Copy + 'a,
) -> impl Iterator<Item = (usize, usize)> + 'a {
    in_doubt(state).flat_map(move |(at, branch)| {
        let terms = branch.live().map(|(terms, _)| terms.clone());
        let listed = move |peer: &usize| {
            let id = ParticipantId(*peer as u32 + 1);
            terms.as_ref().is_some_and(|terms| terms.lists(id))
        };
        let peers = (0..state.participants.len()).filter(move |peer| *peer != at);
        peers
            .filter(listed)
            .filter(move |peer| is(state.branch(*peer), branch))
            .map(move |peer| (at, peer))
    })
}

impl World {
    /// The conditions that `state` violates, and why.
    pub(crate) fn blocked(&self, state: &State) -> Vec<(&'static str, String)> {
        if !self.bounds.conditions {
            return Vec::new();
        }
        let failed =
            |(name, check): &(&'static str, Check)| Some((*name, check(self, state).err()?));
        CONDITIONS.iter().filter_map(failed).collect()
    }

    /// Checks that all `parties` reach the same outcome, and that it agrees with every outcome that
    /// is already known. Only the `parties` continue, and for condition 1 also a leader.
    fn check_parties(&self, state: &State, condition: u8, parties: &[usize]) -> Result<(), String> {
        if state.broken.is_some() {
            return Ok(());
        }
        let led = condition == 1;
        let scenario = |leader, restarted, higher_ballots| Scenario {
            led: led.then_some(leader),
            parties,
            restarted,
            higher_ballots,
            votes: condition != 4,
        };
        let mut scenarios = vec![scenario(ActingLeader::New, true, None)];
        if self.bounds.memories {
            let fences = parties.iter().any(|at| has_ballots(state.branch(*at)));
            let ways = [
                None,
                Some(HigherBallots::Refused),
                Some(HigherBallots::Polled),
            ];
            for higher_ballots in ways.into_iter().take(if fences { 3 } else { 1 }) {
                scenarios.push(scenario(ActingLeader::New, false, higher_ballots));
                let last = state.leaders.last();
                if led && last.is_some_and(|last| last.coordinator.is_some()) {
                    scenarios.push(scenario(ActingLeader::Last, false, higher_ballots));
                }
            }
        }
        let branch = state.branch(parties[0]).expect("it is in doubt");
        let known = state.history.known_outcomes(TXN, branch.digest);
        for scenario in scenarios {
            let outcome = self
                .schedule_result(state, scenario)
                .map_err(|why| why.to_string())?;
            if known.iter().any(|known| *known != outcome) {
                let name = parties[0] + 1;
                return Err(format!(
                    "p{name} reaches {outcome:?}, which contradicts a known outcome"
                ));
            }
            if condition == 4 && outcome == Decision::Commit {
                return Err(
                    "a transaction is committed although a participant refuses it".to_owned(),
                );
            }
        }
        Ok(())
    }

    /// Runs a schedule and returns its outcome. The outcome depends only on the scenario and on the
    /// state of its parties, not on the history, so it is cached for all histories. The caller
    /// compares the outcome with the history. The steps of a schedule are not checked against the
    /// invariants. The normal exploration checks these steps, except those with ballots beyond its
    /// bounds.
    fn schedule_result(&self, state: &State, scenario: Scenario<'_>) -> ScheduleResult {
        let participants = |state: &State| -> Vec<u64> {
            let participants = scenario
                .parties
                .iter()
                .map(|at| state.participants[*at].hash());
            participants.collect()
        };
        let log_state = scenario
            .led
            .map(|_| (state.log_state.hash(), state.leaders.len()));
        let last = match scenario.led {
            Some(ActingLeader::Last) => state.leaders.last().map(hash),
            _ => None,
        };
        let key = hash(&("as found", scenario, log_state, last, participants(state)));
        self.memo.schedule(key, || {
            let mut bounds = self.bounds.clone();
            bounds.rounds = u32::MAX;
            bounds.alarms = false;
            bounds.restarts_max = None;
            let attempt = || {
                let mut step =
                    Step::new(&bounds, &self.memo, scenario.begin(state), false).unobserved();
                if let Some(how) = scenario.higher_ballots {
                    announce_higher_ballots(&mut step, scenario, how, self.bounds.rounds);
                }
                if !scenario.restarted {
                    return schedule(&mut step, scenario);
                }
                for &party in scenario.parties {
                    step.restart(party);
                }
                // Many states are equal after the restart, so the result is cached a second time,
                // by the state after the restart.
                let key = hash(&("restarted", scenario, log_state, participants(&step.state)));
                self.memo.schedule(key, || schedule(&mut step, scenario))
            };
            let done = catch_unwind(AssertUnwindSafe(attempt));
            done.unwrap_or_else(|panic| Err(reason(&*panic).into()))
        })
    }
}

impl<'a> Scenario<'a> {
    /// All `parties` continue, with the data in their memory.
    fn everyone(parties: &'a [usize], led: Option<ActingLeader>) -> Self {
        Self {
            led,
            parties,
            restarted: false,
            higher_ballots: None,
            votes: true,
        }
    }

    /// A description for error messages.
    fn how(self) -> String {
        let found = match (self.restarted, self.higher_ballots) {
            (true, _) => "after a restart",
            (false, None) => "as they are",
            (false, Some(HigherBallots::Refused)) => "after refusals by higher ballots",
            (false, Some(HigherBallots::Polled)) => "after poll answers with higher ballots",
        };
        let led = match self.led {
            Some(ActingLeader::New) => ", and a new leader",
            Some(ActingLeader::Last) => ", and the leader",
            None => "",
        };
        format!("{found}{led}")
    }

    /// The index of the leader in a schedule from `state`.
    fn leader(self, state: &State) -> usize {
        match self.led {
            Some(ActingLeader::Last) => state.leaders.len() - 1,
            _ => state.leaders.len(),
        }
    }

    /// The start of the schedule: `state` without messages, without proposed records, and without
    /// the leaders that do not continue.
    fn begin(self, state: &State) -> State {
        let mut from = state.clone();
        from.network = Default::default();
        from.proposed.clear();
        let acting = self.leader(state);
        for (at, leader) in from.leaders.iter_mut().enumerate() {
            if at != acting {
                leader.coordinator = None;
                leader.behind.clear();
            }
        }
        from
    }
}

fn schedule(step: &mut Step<'_>, scenario: Scenario<'_>) -> ScheduleResult {
    let parties = scenario.parties;
    let leader = scenario.leader(&step.state);
    let (txn, digest) = match step.state.branch(parties[0]) {
        Some(branch) => (TXN, branch.digest),
        None => return Err("there is no branch".into()),
    };
    if matches!(scenario.led, Some(ActingLeader::New)) {
        step.act(Action::Activate);
    }
    for round in 0..ROUNDS_MAX {
        if !run_until_quiet(step, scenario) {
            return Err("the parties exchange messages for ever".into());
        }
        if let Some((name, why)) = step.state.broken() {
            return Err(format!("{name}: {why}").into());
        }
        let ended = |at: &usize| has_ended(&step.state, *at, digest);
        if let Some(&outcome) = step.state.participants[parties[0]]
            .effects
            .get(&(txn, digest))
            && parties.iter().all(ended)
        {
            return agreed(step, scenario, digest, outcome);
        }
        // The fence timers take turns, so that fence rounds do not always start together.
        if round % 2 == 1 {
            let turn = parties[round / 2 % parties.len()];
            step.act(Action::ParticipantTimer(turn, ParticipantTimer::Fence));
            continue;
        }
        for &party in parties {
            for timer in [
                ParticipantTimer::Work,
                ParticipantTimer::Inquire,
                ParticipantTimer::Finish,
            ] {
                step.act(Action::ParticipantTimer(party, timer));
            }
        }
        if scenario.led.is_some() {
            step.act(Action::LeaderTimer(leader, CoordinatorTimer::Vote));
            step.act(Action::LeaderTimer(leader, CoordinatorTimer::Resend));
        }
    }
    let mut open = parties
        .iter()
        .filter(|at| !has_ended(&step.state, **at, digest));
    let first = open.next().map_or(parties[0], |at| *at) + 1;
    let names: Vec<_> = parties.iter().map(|at| format!("p{}", at + 1)).collect();
    let (names, how) = (names.join(" and "), scenario.how());
    Err(format!("p{first} stays in doubt if only {names} continue, {how}").into())
}

/// Delivers messages, finishes jobs of resources, and appends and applies records until no such
/// step is possible. Returns false if this does not end after `QUIET_MAX` repetitions.
fn run_until_quiet(step: &mut Step<'_>, scenario: Scenario<'_>) -> bool {
    let parties = scenario.parties;
    let leader = step
        .state
        .leaders
        .iter()
        .rposition(|leader| leader.coordinator.is_some());
    let leader = leader.filter(|_| scenario.led.is_some());
    for _ in 0..QUIET_MAX {
        let messages = std::mem::take(&mut step.state.network);
        let mut busy = messages.iter().next().is_some();
        for envelope in messages.iter() {
            match (envelope.to.map(|id| id.0 as usize - 1), leader) {
                (Some(to), _) if parties.contains(&to) => step.deliver(to, envelope),
                (None, Some(leader)) => step.receive(leader, envelope),
                _ => {}
            }
        }
        for &party in parties {
            busy |= step.work_off(party, scenario.votes);
        }
        let Some(leader) = leader else {
            if busy {
                continue;
            }
            return true;
        };
        while let Some(record) = step.state.proposed.first().cloned() {
            busy = true;
            step.act(Action::Append(record.hash()));
            step.state.proposed.retain(|own| *own != record);
        }
        while !step.state.leaders[leader].behind.is_empty() {
            busy = true;
            step.act(Action::Apply(leader));
        }
        if !busy {
            return true;
        }
    }
    false
}
