//! One transaction, a restored cluster, and the lost cluster, which may still run.
//!
//! Participants, the restored state and the conditions of Decide and Close are the shipped code. Messages may be lost,
//! repeated, delayed and reordered, and the leader may act on answers of any age. The lost cluster is reduced to what it
//! can tell participants at ballot 0. Each step of a participant is durable at once, and none restarts.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::sync::Arc;

use foldhash::quality::FixedState;
use stateright::{Model, Property};
use triumvir_protocol::*;

const TXN: TxnId = TxnId::from_u128(5);
/// Replicas appear as this peer. Then participants never wait for them, which allows more executions in fewer states.
const REPLICA: ParticipantId = ParticipantId(0);
/// The participant that an operator may remove.
const FIRST: ParticipantId = ParticipantId(1);

pub(crate) const AGREEMENT: &str = "agreement";
pub(crate) const DECIDED: &str = "an operator decides";
pub(crate) const CLOSED: &str = "the restore is closed after a commit";
pub(crate) const RELEASED: &str = "readers release their locks among themselves";

/// The bounds of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Restore {
    pub(crate) rules: Rules,
    pub(crate) mode: Mode,
    pub(crate) participants: u32,
    /// The participants that vote READ. The others vote YES.
    pub(crate) readers: &'static [u32],
    /// The participants whose timers fire. Fence rounds end with round 1.
    pub(crate) timers: &'static [u32],
    /// Whether an operator may remove the first participant.
    pub(crate) removal: bool,
    /// Whether the id is above the bound, because a clock was wrong or the lost cluster has gone on.
    pub(crate) newer: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Node {
    core: Participant,
    joined: Joined,
    preparing: bool,
    /// What the resource has done with the prepared changes.
    outcome: Option<Decision>,
}

/// Sender, receiver and content.
type Envelope = Arc<(ParticipantId, ParticipantId, Message)>;

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct State {
    nodes: Vec<Arc<Node>>,
    /// All that participants have sent to each other, by its hash.
    network: BTreeMap<u64, Envelope>,
    /// Who has voted YES or READ for the lost cluster.
    votes: BTreeSet<ParticipantId>,
    /// What the lost cluster has recorded.
    recorded: Option<Decision>,
    log: Arc<Decisions>,
    poll: LostPoll,
    in_doubt: BTreeMap<ParticipantId, u64>,
    /// The operator's decision.
    decided: Option<Decision>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Step {
    At(ParticipantId, Event),
    Deliver(Envelope),
    LostClusterRecords(Decision),
    VoteTimesOut,
    Remove(ParticipantId),
    Decide(Decision),
    Close,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Event {
    HearsLostCluster,
    Votes,
    Timer(ParticipantTimer),
    Joins,
    HearsOutcome,
    HearsHorizon,
    AnswersPoll,
    ReportsInDoubt,
}

fn index(id: ParticipantId) -> usize {
    id.0 as usize - 1
}

impl State {
    fn apply(&mut self, record: Record) {
        Arc::make_mut(&mut self.log).apply(1, record);
    }

    fn is_closed(&self) -> bool {
        self.log.past().bound == Horizon::default()
    }

    /// Whether the operator has chosen `outcome`, or a participant that is not removed has carried it out.
    fn has(&self, outcome: Decision) -> bool {
        let counts = |node: &Node| !self.poll.removed.contains(&node.core.id());
        let mut nodes = self.nodes.iter();
        self.decided == Some(outcome)
            || nodes.any(|node| counts(node) && node.outcome == Some(outcome))
    }

    fn lost_request(&self) -> Request {
        let terms = self.poll.terms.clone();
        match self.recorded {
            None => Request::CanCommit {
                terms,
                payload: Some([].into()),
                age: TXN,
            },
            Some(value @ Decision::Commit) if terms.mode == Mode::ThreePhase => {
                let ballot = Ballot::ZERO;
                Request::Accept { ballot, value }
            }
            Some(Decision::Commit) => Request::DoCommit,
            Some(Decision::Abort) => Request::Abort,
        }
    }

    /// Plays the resource and the network of `node`. `None` if it goes beyond the bounds.
    fn absorb(&mut self, mut node: Node, mut out: ParticipantOutputs) -> Option<()> {
        let id = node.core.id();
        for (_, action) in std::mem::take(&mut out.actions) {
            match action {
                Action::Prepare { .. } => node.preparing = true,
                Action::Cancel => node.preparing = false,
                Action::Commit => {
                    node.outcome = Some(Decision::Commit);
                    node.core.on_applied(TXN, &mut out);
                }
                Action::Abort => {
                    node.outcome = Some(Decision::Abort);
                    node.core.on_undone(TXN, &mut out);
                }
                Action::Release => {}
            }
        }
        self.nodes[index(id)] = Arc::new(node);
        for (target, _, _, message) in out.send {
            if matches!(message, Message::Request(Request::Fence { ballot }) if ballot.round > 1) {
                return None;
            }
            if let Target::Peer(to) = target
                && to != REPLICA
            {
                let envelope = Arc::new((id, to, message));
                let hash = FixedState::default().hash_one(&envelope);
                self.network.insert(hash, envelope);
            }
        }
        // Answers only matter to a branch that holds locks.
        self.network.retain(|_, envelope| {
            let (_, to, message) = &**envelope;
            let waits = self.nodes[index(*to)].core.in_doubt().next().is_some();
            waits || matches!(message, Message::Request(_))
        });
        Some(())
    }

    fn deliver(&mut self, envelope: &Envelope) -> Option<()> {
        let (from, to, message) = (**envelope).clone();
        let mut node = Node::clone(&self.nodes[index(to)]);
        let (core, digest) = (&mut node.core, self.poll.terms.digest);
        let mut out = ParticipantOutputs::default();
        match message {
            _ if !core.hears_peer(&node.joined, from, TXN) => return None,
            Message::Request(request) => {
                core.handle_request(Source::Peer(from), TXN, digest, request, &mut out);
            }
            Message::Answer(answer) => core.handle_answer(from, TXN, digest, answer, &mut out),
            Message::Inquiry(_) | Message::Visible => return None,
        }
        self.absorb(node, out)
    }
}

impl Restore {
    fn ids(&self) -> impl Iterator<Item = ParticipantId> {
        (1..=self.participants).map(ParticipantId)
    }

    fn bound(&self) -> Horizon {
        Horizon(if self.newer {
            TXN.before()
        } else {
            TXN.after()
        })
    }

    fn happen(&self, state: &mut State, id: ParticipantId, event: Event) -> Option<()> {
        let mut node = Node::clone(&state.nodes[index(id)]);
        let (core, digest) = (&mut node.core, state.poll.terms.digest);
        let (replica, mut out) = (Source::Peer(REPLICA), ParticipantOutputs::default());
        match event {
            Event::HearsLostCluster => {
                core.handle_request(replica, TXN, digest, state.lost_request(), &mut out);
            }
            Event::Votes => {
                let results = [].into();
                let vote = match self.readers.contains(&id.0) {
                    true => PrepareResult::Read { results },
                    false => PrepareResult::Yes { results },
                };
                core.on_prepared(TXN, vote, &mut out);
                node.preparing = false;
                state.votes.insert(id);
            }
            Event::Timer(ParticipantTimer::Fence) => core.on_fence(TXN, &mut out),
            Event::Timer(ParticipantTimer::Finish) => core.on_finish(TXN, &mut out),
            // Only the second inquiry polls the peers.
            Event::Timer(_) => (0..2).for_each(|_| core.on_inquire(TXN, &mut out)),
            Event::Joins => {
                core.join(&mut node.joined, self.bound(), &mut out).ok()?;
            }
            Event::HearsOutcome => {
                let request = Coordinator::evidence(&state.log, self.rules, TXN, digest)?;
                core.handle_request(replica, TXN, digest, request, &mut out);
            }
            Event::HearsHorizon => core.on_horizon(&state.log.horizon_notice(id), &mut out),
            Event::AnswersPoll => {
                node.joined.removed.extend(&state.poll.removed);
                core.handle_request(replica, TXN, digest, Request::Poll, &mut out);
                if let Some((.., Message::Answer(answer))) = out.send.pop() {
                    state.poll.answers.insert(id, Polled::from(&answer));
                }
            }
            Event::ReportsInDoubt => {
                let count = core.in_doubt_before(&node.joined);
                state.in_doubt.insert(id, count);
            }
        }
        state.absorb(node, out)
    }
}

impl Model for Restore {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let mut log = Decisions::new(self.rules);
        for id in self.ids() {
            let register = Register {
                name: id.to_string().into(),
                disk: DiskId(id.0.into()),
                previous: Incarnation(0),
                nonce: 0,
                address: "".into(),
                replace: false,
                kind: ParticipantKind::default(),
                at_millis: 0,
                id: None,
            };
            log.apply(1, Record::Register(register));
        }
        log.restore_after_loss(self.bound());
        let node = |id| Node {
            core: Participant::restore(self.rules, id, Horizon::default(), BTreeMap::new()),
            joined: Joined::default(),
            preparing: false,
            outcome: None,
        };
        let terms = Terms::from_parts(self.mode, Digest([1; 32]), self.ids());
        vec![State {
            nodes: self.ids().map(node).map(Arc::new).collect(),
            network: BTreeMap::new(),
            votes: BTreeSet::new(),
            recorded: None,
            poll: LostPoll::new(&log, terms.expect("a list")),
            log: Arc::new(log),
            in_doubt: BTreeMap::new(),
            decided: None,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let is_lost = state.log.is_lost(TXN);
        let is_open = !state.is_closed() && !self.newer;
        for (id, node) in self.ids().zip(&state.nodes) {
            let timers = self.timers.contains(&id.0);
            let member = !state.poll.removed.contains(&id);
            let connected = member && node.joined.bound == self.bound();
            let hears_lost = node.core.hears_replica(&node.joined, Horizon::default());
            let events = [
                (hears_lost, Event::HearsLostCluster),
                (node.preparing, Event::Votes),
                (timers, Event::Timer(ParticipantTimer::Inquire)),
                (timers, Event::Timer(ParticipantTimer::Fence)),
                (timers, Event::Timer(ParticipantTimer::Finish)),
                (member && !connected, Event::Joins),
                (connected, Event::HearsOutcome),
                (connected, Event::HearsHorizon),
                (connected && is_lost, Event::AnswersPoll),
                (connected && is_open, Event::ReportsInDoubt),
            ];
            let possible = events.into_iter().filter(|(possible, _)| *possible);
            steps.extend(possible.map(|(_, event)| Step::At(id, event)));
        }
        steps.extend(state.network.values().cloned().map(Step::Deliver));
        let voting = state.recorded.is_none();
        let voted = voting && state.votes.len() == state.nodes.len();
        let removable = self.removal && state.poll.removed.is_empty();
        let others = [
            (voted, Step::LostClusterRecords(Decision::Commit)),
            (voting, Step::LostClusterRecords(Decision::Abort)),
            (self.newer, Step::VoteTimesOut),
            (removable, Step::Remove(FIRST)),
            (is_lost, Step::Decide(Decision::Commit)),
            (is_lost, Step::Decide(Decision::Abort)),
            (is_open, Step::Close),
        ];
        let possible = others.into_iter().filter(|(possible, _)| *possible);
        steps.extend(possible.map(|(_, step)| step));
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        match step {
            Step::At(id, event) => self.happen(&mut state, id, event)?,
            Step::Deliver(envelope) => state.deliver(&envelope)?,
            Step::LostClusterRecords(decision) => state.recorded = Some(decision),
            Step::VoteTimesOut => state.apply(Record::Abort {
                txn: TXN,
                digest: None,
                reason: AbortReason::VoteTimeout(FIRST),
            }),
            Step::Remove(participant) => {
                state.apply(Record::Remove { participant });
                state.poll = LostPoll::new(&state.log, state.poll.terms);
                state.in_doubt.remove(&participant);
            }
            Step::Decide(outcome) => {
                state.apply(last.poll.decide(self.rules, TXN, outcome).ok()?);
                state.decided = Some(outcome);
                state.poll.answers.clear();
            }
            Step::Close => {
                state.apply(close_restore(self.rules, &last.log, &last.in_doubt).ok()?);
                state.poll.answers.clear();
                state.in_doubt.clear();
            }
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AGREEMENT, |_, state: &State| {
                !(state.has(Decision::Commit) && state.has(Decision::Abort))
            }),
            Property::sometimes(DECIDED, |_, state: &State| state.decided.is_some()),
            Property::sometimes(CLOSED, |_, state: &State| {
                state.is_closed() && state.has(Decision::Commit)
            }),
            Property::sometimes(RELEASED, |_, state: &State| {
                let released = |node: &Arc<Node>| {
                    let branch = node.core.branches().get(&TXN).map(|branch| &branch.state);
                    matches!(branch, Some(BranchState::Read { released: true, .. }))
                };
                state.recorded.is_none()
                    && state.log.is_lost(TXN)
                    && state.nodes.iter().all(released)
            }),
        ]
    }
}
