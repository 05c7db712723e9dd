//! Implements the trait `Model` of the library stateright: initial state, possible actions, and
//! steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use stateright::{Model, Property};
use triumvir_protocol::invariants::History;
use triumvir_protocol::{
    Action as Job, Answer, Branch, BranchState, CoordinatorTimer, Decisions, Horizon,
    ParticipantId, ParticipantTimer, Record, Request,
};

use crate::network::{Body, Envelope, Network, TXN};
use crate::participant::ParticipantProcess;
use crate::shared::Shared;
use crate::state::State;
use crate::step::Step;
use crate::world::World;
use crate::{Action, Inquiries, Vote, properties};

impl World {
    /// A readable transcript of `actions`: one line for each action, followed by its effects.
    pub fn transcript(&self, actions: &[Action]) -> String {
        let mut lines = Vec::new();
        let mut state = self.start();
        let (opening, opened) = self.opening();
        for action in opening.iter().chain(actions) {
            let mut step = Step::new(&self.bounds, &self.memo, state.clone(), true);
            let acted = step.complete(&state, *action);
            lines.extend(step.trace.take().into_iter().flatten());
            state = step.state;
            if let Err(panic) = acted {
                state.broken = Some(Arc::new(("no panic", panic)));
            }
        }
        if state.broken.is_none() && actions.is_empty() {
            state.broken = opened.broken;
        }
        if let Some((name, why)) = state.broken() {
            lines.push(format!("BROKEN {name}: {why}"));
        } else {
            let blocked = self.blocked(&state).into_iter();
            lines.extend(blocked.map(|(name, why)| format!("BROKEN {name}: {why}")));
        }
        lines.push(String::new());
        lines.join("\n")
    }

    /// The actions of [`crate::Bounds::opening`], and the state after them. If an action is
    /// impossible or panics, the returned state is marked as broken.
    fn opening(&self) -> (Vec<Action>, State) {
        let mut state = self.start();
        let mut taken = Vec::new();
        for line in &self.bounds.opening {
            let mut actions = Vec::new();
            self.all_actions(&state, &mut actions);
            let mut step = Step::new(&self.bounds, &self.memo, state.clone(), false);
            let action = actions.into_iter().find(|a| step.describe(*a) == *line);
            let done = action.map_or_else(
                || Err(format!("this action is impossible here: {line}")),
                |action| {
                    taken.push(action);
                    step.complete(&state, action)
                },
            );
            state = step.state;
            if let Err(why) = done {
                state.broken = Some(Arc::new(("no panic", why)));
                break;
            }
        }
        (taken, state)
    }

    pub(crate) fn start(&self) -> State {
        let rules = self.bounds.rules;
        let participant = |(id, commit_is_acceptance): (u32, &bool)| {
            let process = ParticipantProcess::new(rules, ParticipantId(id), *commit_is_acceptance);
            Shared::new(process)
        };
        let mut history = History::default();
        for content in &self.bounds.contents {
            history.add_terms(TXN, &content.terms);
        }
        State {
            log_state: Shared::new(Decisions::new(rules)),
            leaders: Vec::new(),
            proposed: Vec::new(),
            restored: false,
            participants: (1..)
                .zip(&self.bounds.commit_is_acceptance)
                .map(participant)
                .collect(),
            network: Network::default(),
            history: Shared::new(history),
            broken: None,
        }
    }

    fn all_actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.log_actions(state, actions);
        self.leader_actions(state, actions);
        self.participant_actions(state, actions);
        self.message_actions(state, actions);
    }

    fn log_actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.leaders.len() < self.bounds.leaders {
            actions.push(Action::Activate);
        }
        if self.bounds.restore && !state.restored && !state.leaders.is_empty() {
            actions.extend((0..=state.leaders.len() + 1).map(Action::Restore));
        }
        let mut changes_nothing = false;
        for record in &state.proposed {
            if state.changes(record, &self.memo) {
                actions.push(Action::Append(record.hash()));
            } else {
                changes_nothing |= !matches!(**record, Record::Horizon(_));
            }
        }
        for (at, leader) in state.leaders.iter().enumerate() {
            match leader.behind.first().map(|record| &**record) {
                // A leader stops when it applies the activation of another leader. The model needs
                // no action for this, because a leader that takes no more steps has the same
                // effect.
                Some(Record::Activate { .. }) => {}
                Some(_) => actions.push(Action::Apply(at)),
                None if changes_nothing => actions.push(Action::Idle(at)),
                None => {}
            }
        }
    }

    fn leader_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (at, leader) in state.leaders.iter().enumerate() {
            let Some(coordinator) = &leader.coordinator else {
                continue;
            };
            if at < self.bounds.called_leaders {
                let client_calls = self.bounds.client_calls.iter().enumerate();
                let client_calls =
                    client_calls.filter(|(number, _)| leader.answered & 1 << number == 0);
                actions.extend(client_calls.map(|(_, call)| Action::Call(at, *call)));
            }
            if coordinator.phase(TXN).is_some() {
                if self.bounds.timeouts {
                    actions.push(Action::LeaderTimer(at, CoordinatorTimer::Vote));
                }
                actions.push(Action::LeaderTimer(at, CoordinatorTimer::Resend));
            }
            if self.bounds.horizon {
                actions.push(Action::ProposeHorizon(at));
            }
        }
    }

    fn participant_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (at, participant) in state.participants.iter().enumerate() {
            match participant.jobs.front() {
                Some((_, Job::Prepare { .. })) => {
                    let votes = self.bounds.votes[at].iter();
                    actions.extend(votes.map(|vote| Action::FinishJob(at, *vote)));
                }
                Some(_) => actions.push(Action::FinishJob(at, Vote::Yes)),
                None => {}
            }
            if self.bounds.timeouts {
                actions.push(Action::ParticipantTimer(at, ParticipantTimer::Work));
            }
            if let Some(branch) = state.branch(at) {
                self.doubt_actions(state, at, branch, actions);
            }
            Self::horizon_actions(state, at, actions);
            let max = self.bounds.restarts_max;
            if self.bounds.restarts[at] && max.is_none_or(|max| participant.restarts < max) {
                actions.push(Action::Restart(at));
            }
        }
    }

    /// Adds the notices about the horizon that participant `at` can receive from a replica. The
    /// model has no late notices, because they would have no other effect: a transaction that is
    /// over stays over, and a notice that lists the transaction as an exception changes no branch.
    fn horizon_actions(state: &State, at: usize, actions: &mut Vec<Action>) {
        let machine = &state.participants[at].machine;
        let leaders = state
            .leaders
            .iter()
            .map(|leader| match &leader.coordinator {
                Some(coordinator) => coordinator.horizon_notice(&leader.decisions, machine.id()),
                None => leader.decisions.horizon_notice(machine.id()),
            });
        let last = state.log_state.horizon_notice(machine.id());
        let notices = leaders
            .chain([last])
            .filter(|notice| notice.horizon.covers(TXN));
        let excepted: BTreeSet<_> = notices.map(|notice| !notice.is_over(TXN)).collect();
        let is_new = |excepted: &bool| {
            machine.horizon() < Horizon(TXN) || !excepted && state.branch(at).is_some()
        };
        let excepted = excepted.into_iter().filter(is_new);
        actions.extend(excepted.map(|excepted| Action::LearnHorizon(at, excepted)));
    }

    /// Adds the timers of a branch in doubt that can fire: inquire, fence and finish.
    fn doubt_actions(&self, state: &State, at: usize, branch: &Branch, actions: &mut Vec<Action>) {
        let inquire = Action::ParticipantTimer(at, ParticipantTimer::Inquire);
        match self.bounds.inquiries[at] {
            Inquiries::Twice if !state.participants[at].inquired => {
                actions.push(Action::InquireTwice(at))
            }
            Inquiries::AnyTime if branch.is_live() => actions.push(inquire),
            Inquiries::BeforeFence if branch.is_live() && !self.has_inquired(state, at) => {
                actions.push(inquire);
            }
            _ => {}
        }
        match branch.state {
            BranchState::Prepared { .. } if self.may_fence(state, at) => {
                if self.bounds.inquiries[at] == Inquiries::BeforeFence {
                    self.round_actions(state, at, actions);
                } else {
                    actions.push(Action::ParticipantTimer(at, ParticipantTimer::Fence));
                }
            }
            BranchState::PreCommitted { .. } => {
                actions.push(Action::ParticipantTimer(at, ParticipantTimer::Finish));
            }
            _ => {}
        }
    }

    /// Whether the inquire timer of participant `at` can send nothing new. Polls to peers that have
    /// already answered with an outcome do not count as new.
    fn has_inquired(&self, state: &State, at: usize) -> bool {
        let id = Some(state.participants[at].machine.id());
        let terms = state.branch(at).and_then(|branch| branch.live());
        let is_sent =
            |is: &dyn Fn(&Envelope) -> bool| state.network.iter().any(|message| is(message));
        let over = |answer: &Answer| {
            matches!(
                answer,
                Answer::No { .. } | Answer::Aborted | Answer::Committed { .. }
            )
        };
        let polled = |peer: Option<ParticipantId>| {
            is_sent(&|message| match &message.body {
                Body::Request(_, Request::Poll) => (message.from, message.to) == (id, peer),
                Body::Answer(answer) => (message.from, message.to) == (peer, id) && over(answer),
                _ => false,
            })
        };
        let peers = terms
            .into_iter()
            .flat_map(|(terms, _)| terms.participants.iter());
        let mut peers = peers.map(|peer| Some(*peer)).filter(|peer| *peer != id);
        is_sent(&|message| message.from == id && matches!(message.body, Body::Inquiry(_)))
            && peers.all(polled)
    }

    /// Adds one fence round for each combination of poll answers. A combination has one answer from
    /// each peer that has answered.
    fn round_actions(&self, state: &State, at: usize, actions: &mut Vec<Action>) {
        let id = Some(state.participants[at].machine.id());
        let mut choices: [Vec<Option<u64>>; 2] = Default::default();
        let peers = (0..state.participants.len()).filter(|peer| *peer != at);
        for (choice, peer) in choices.iter_mut().zip(peers) {
            let from = Some(state.participants[peer].machine.id());
            let answers = state
                .network
                .iter()
                .filter(|message| is_polled(&message.body));
            let answers = answers.filter(|message| (message.from, message.to) == (from, id));
            choice.extend(answers.map(|message| Some(message.hash())));
        }
        let [first, second] = choices.map(|mut choice| {
            if choice.is_empty() {
                choice.push(None);
            }
            choice
        });
        for one in first {
            actions.extend(
                second
                    .iter()
                    .map(|other| Action::FenceRound(at, [one, *other])),
            );
        }
    }

    /// Whether the fence timer can have an effect. It has none if the participant has peers and
    /// none of them has answered a poll.
    fn may_fence(&self, state: &State, at: usize) -> bool {
        let id = Some(state.participants[at].machine.id());
        let polled = |body: &Body| {
            matches!(
                body,
                Body::Answer(Answer::Prepared { .. } | Answer::Read { .. })
            )
        };
        let terms = state.branch(at).and_then(|branch| branch.live());
        terms.is_some_and(|(terms, _)| terms.participants.len() == 1)
            || state
                .network
                .iter()
                .any(|envelope| envelope.to == id && polled(&envelope.body))
    }

    fn message_actions(&self, state: &State, actions: &mut Vec<Action>) {
        for envelope in state.network.iter() {
            let key = envelope.hash();
            if let Some(to) = envelope.to {
                let at = to.0 as usize - 1;
                let later = self.bounds.inquiries[at] == Inquiries::BeforeFence;
                if later && is_polled(&envelope.body) {
                    continue;
                }
                actions.push(Action::ReceiveAtParticipant(at, key));
                #[cfg(feature = "mutants")]
                if self.bounds.rules.ack_unforced && self.bounds.restarts[at] {
                    actions.push(Action::CrashBeforeForce(at, key));
                }
                continue;
            }
            let acting = |at: &usize| state.leaders[*at].coordinator.is_some();
            let receives = |at: &usize| acting(at) && !self.is_stale_vote(state, *at, envelope);
            let leaders = (0..state.leaders.len()).filter(receives);
            actions.extend(leaders.map(|at| Action::ReceiveAtLeader(at, key)));
            if matches!(envelope.body, Body::Inquiry(_)) {
                actions.push(Action::ReceiveAtLeader(state.leaders.len(), key));
            }
        }
    }
}

impl Model for World {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.opening().1]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.broken.is_none() && !self.has_stopped() {
            self.all_actions(state, actions);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut step = Step::new(&self.bounds, &self.memo, last.clone(), false);
        if let Err(panic) = step.complete(last, action) {
            if self.bounds.only.is_some_and(|only| only != "no panic") {
                return None;
            }
            let broken = Some(Arc::new(("no panic", panic)));
            let state = last.clone();
            return Some(State { broken, ..state });
        }
        // Most steps repeat a message, and change nothing.
        if step.discarded || step.state == *last {
            return None;
        }
        let mut state = step.state;
        self.drop_obsolete_messages(&mut state);
        if self.prunes() {
            self.prune(&mut state);
        }
        (state != *last).then_some(state)
    }

    fn format_action(&self, action: &Action) -> String {
        format!("{action:?}")
    }

    fn format_step(&self, last: &State, action: Action) -> Option<String> {
        let mut step = Step::new(&self.bounds, &self.memo, last.clone(), true);
        step.complete(last, action).ok()?;
        step.trace.map(|lines| lines.join("\n"))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::all(&self.bounds)
    }
}

/// Whether `body` is the answer of a prepared participant to a poll.
fn is_polled(body: &Body) -> bool {
    matches!(body, Body::Answer(Answer::Prepared { .. }))
}
