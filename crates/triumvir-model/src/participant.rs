//! A participant process: the shipped state machine, a disk and a resource. The functions here are
//! pure, because their results are cached.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use triumvir_protocol::invariants::Stored;
use triumvir_protocol::{
    Action as Job, Alarm, Answer, Branch, BranchState, Decision, Digest, Epoch, Force, Horizon,
    HorizonNotice, Message, NoReason, Participant, ParticipantId, ParticipantOutputs,
    ParticipantTimer, Payload, PrepareResult, Rules, Source, Target, TxnId,
};

use crate::Vote;
use crate::network::{Body, Envelope, TXN};
use crate::shared::Shared;

/// The replica id of all leaders. The model needs only one, because leaders are distinguished by
/// their index.
pub(crate) const REPLICA: triumvir_protocol::ReplicaId = triumvir_protocol::ReplicaId(1);

/// An event at a participant. Messages are identified by their hashes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum ParticipantEvent {
    Receive(u64),
    /// The participant receives a message and crashes before it forces its records. `counted` says
    /// whether the bounds limit the number of restarts.
    CrashBeforeForce {
        message: u64,
        counted: bool,
    },
    /// The participant learns from a replica that the horizon has passed the transaction. The flag
    /// says whether the replica lists the transaction as an exception.
    LearnHorizon(bool),
    FinishJob(Vote),
    Timer(ParticipantTimer),
    /// The inquire timer fires two times in immediate succession.
    InquireTwice,
    Restart {
        counted: bool,
    },
}

/// The effects of an event.
#[derive(Clone, Debug)]
pub(crate) struct ParticipantStep {
    /// The participant after the event.
    pub(crate) participant: Shared<ParticipantProcess>,
    /// Messages that are sent before their records are forced. Always empty unless a rule is
    /// broken.
    pub(crate) unforced: Vec<Shared<Envelope>>,
    pub(crate) force: Vec<Force>,
    pub(crate) jobs: Vec<Job>,
    pub(crate) send: Vec<Shared<Envelope>>,
    pub(crate) alarm: Option<Alarm>,
    /// Whether the event changes data that the invariants depend on.
    pub(crate) observable: bool,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct ParticipantProcess {
    pub(crate) machine: Participant,
    pub(crate) horizon: Horizon,
    /// What is durable. A commit that is an acceptance appears as a pre-committed branch.
    pub(crate) branches: BTreeMap<TxnId, Branch>,
    /// What the journal has meanwhile.
    row: Option<Branch>,
    /// See [`crate::Bounds::commit_is_acceptance`].
    commit_is_acceptance: bool,
    pub(crate) effects: BTreeMap<(TxnId, Digest), Decision>,
    pub(crate) locked: BTreeSet<TxnId>,
    pub(crate) jobs: VecDeque<(TxnId, Job)>,
    /// Whether the inquire timer has fired since the participant last started. Used only with
    /// [`crate::Inquiries::Twice`].
    pub(crate) inquired: bool,
    /// Number of restarts. Stays 0 if the bounds do not limit the number of restarts.
    pub(crate) restarts: u8,
}

impl ParticipantProcess {
    pub(crate) fn new(rules: Rules, id: ParticipantId, commit_is_acceptance: bool) -> Self {
        let (horizon, branches) = Default::default();
        let mut process = Self {
            machine: Participant::restore(rules, id, horizon, BTreeMap::new()),
            horizon,
            branches,
            row: None,
            commit_is_acceptance,
            effects: BTreeMap::new(),
            locked: BTreeSet::new(),
            jobs: VecDeque::new(),
            inquired: false,
            restarts: 0,
        };
        process.restore(rules);
        process
    }

    /// Applies `event`. `message` is the received message, if there is one.
    pub(crate) fn step(
        &self,
        rules: Rules,
        event: ParticipantEvent,
        message: Option<&Envelope>,
    ) -> ParticipantStep {
        let mut participant = self.clone();
        let mut out = ParticipantOutputs::default();
        match event {
            ParticipantEvent::Receive(_) => participant.receive(message, &mut out),
            ParticipantEvent::CrashBeforeForce { counted, .. } => {
                participant.receive(message, &mut out);
                let unforced = participant.unforced(&mut out);
                participant = self.clone();
                let step = participant.step(rules, ParticipantEvent::Restart { counted }, None);
                return ParticipantStep { unforced, ..step };
            }
            ParticipantEvent::LearnHorizon(excepted) => {
                let (horizon, open) = (Horizon(TXN), excepted.then_some(TXN));
                let open = open.into_iter().collect();
                let notice = HorizonNotice {
                    horizon,
                    open,
                    ..HorizonNotice::default()
                };
                participant.machine.on_horizon(&notice, &mut out);
            }
            ParticipantEvent::FinishJob(vote) => participant.work(vote, &mut out),
            ParticipantEvent::Timer(timer) => participant.fire(timer, &mut out),
            ParticipantEvent::InquireTwice => {
                // The second firing also polls the peers, because no replica has answered the first
                // inquiry.
                participant.fire(ParticipantTimer::Inquire, &mut out);
                participant.fire(ParticipantTimer::Inquire, &mut out);
                participant.inquired |= !out.send.is_empty();
            }
            ParticipantEvent::Restart { counted } => {
                participant.restore(rules);
                participant.restarts += u8::from(counted);
                participant.machine.start(&mut out);
                if participant.commit_is_acceptance && participant.has_committed() {
                    participant.machine.on_found_committed(TXN, &mut out);
                }
            }
        }
        participant.collect_outputs(event, out)
    }

    fn collect_outputs(
        mut self,
        event: ParticipantEvent,
        mut out: ParticipantOutputs,
    ) -> ParticipantStep {
        let unforced = self.unforced(&mut out);
        let send = out.send.drain(..);
        let send = send.map(|(target, _, digest, message)| self.envelope(target, digest, message));
        let send: Vec<_> = send.collect();
        out.force.iter().for_each(|force| self.force(force));
        let jobs = out.actions.iter().map(|(_, job)| job.clone()).collect();
        let observable =
            matches!(
                event,
                ParticipantEvent::FinishJob(_) | ParticipantEvent::Restart { .. }
            ) || !(out.force.is_empty() && out.actions.is_empty() && out.alarms.is_empty());
        self.take(out.actions);
        ParticipantStep {
            participant: Shared::new(self),
            unforced,
            force: out.force,
            jobs,
            send,
            alarm: out.alarms.last().map(|(_, alarm)| *alarm),
            observable,
        }
    }

    fn receive(&mut self, message: Option<&Envelope>, out: &mut ParticipantOutputs) {
        let Envelope {
            from, digest, body, ..
        } = message.expect("a message is received").clone();
        match (from, body) {
            (None, Body::Request(epoch, request)) => {
                let source = Source::Replica(REPLICA, epoch);
                self.machine
                    .handle_request(source, TXN, digest, request, out);
            }
            (Some(from), Body::Request(_, request)) => {
                let source = Source::Peer(from);
                self.machine
                    .handle_request(source, TXN, digest, request, out);
            }
            (Some(from), Body::Answer(answer)) => {
                self.machine.handle_answer(from, TXN, digest, answer, out);
            }
            (_, body) => unreachable!("{body:?} is not for a participant"),
        }
    }

    fn fire(&mut self, timer: ParticipantTimer, out: &mut ParticipantOutputs) {
        match timer {
            ParticipantTimer::Work => self.machine.on_work_timeout(TXN, out),
            ParticipantTimer::Inquire => self.machine.on_inquire(TXN, out),
            ParticipantTimer::Fence => self.machine.on_fence(TXN, out),
            ParticipantTimer::Finish => self.machine.on_finish(TXN, out),
        }
    }

    #[cfg_attr(not(feature = "mutants"), allow(clippy::unused_self))]
    fn unforced(&self, out: &mut ParticipantOutputs) -> Vec<Shared<Envelope>> {
        #[cfg(feature = "mutants")]
        let all = std::mem::take(&mut out.send_unforced);
        #[cfg(not(feature = "mutants"))]
        let all: Vec<(Target, TxnId, Digest, Message)> = {
            let _ = out;
            Vec::new()
        };
        let all = all.into_iter();
        all.map(|(target, _, digest, message)| self.envelope(target, digest, message))
            .collect()
    }

    fn envelope(&self, target: Target, digest: Digest, message: Message) -> Shared<Envelope> {
        let body = match message {
            Message::Answer(answer) => Body::Answer(answer),
            Message::Request(request) => Body::Request(Epoch(0), request),
            Message::Inquiry(inquiry) => Body::Inquiry(inquiry),
            Message::Visible => unreachable!("only a driver sends it"),
        };
        let to = match target {
            Target::AllReplicas | Target::Replica(_) => None,
            Target::Peer(peer) => Some(peer),
        };
        let from = Some(self.machine.id());
        Shared::new(Envelope {
            from,
            to,
            digest,
            body,
        })
    }

    /// Restores the participant from its disk. The caller then calls `start`.
    fn restore(&mut self, rules: Rules) {
        let live = self.branches.iter().filter(|(_, b)| b.is_live());
        self.locked = live.map(|(txn, _)| *txn).collect();
        self.jobs.clear();
        self.inquired = false;
        let mut journal = self.branches.clone();
        journal.extend(self.row.clone().map(|row| (TXN, row)));
        let machine = Participant::restore(rules, self.machine.id(), self.horizon, journal);
        self.machine = match self.commit_is_acceptance {
            true => machine.with_commit_as_acceptance(),
            false => machine,
        };
    }

    /// Whether the resource's next step is a commit that counts without a record.
    pub(crate) fn is_about_to_commit(&self) -> bool {
        let commits = matches!(self.jobs.front(), Some((_, Job::Commit)));
        commits && self.commit_is_acceptance && !self.has_committed()
    }

    /// Whether the resource has committed the work of the branch.
    fn has_committed(&self) -> bool {
        let effect = |branch: &Branch| self.effects.get(&(TXN, branch.digest));
        self.branches.get(&TXN).and_then(effect) == Some(&Decision::Commit)
    }

    pub(crate) fn stored(&self) -> Stored<'_> {
        Stored {
            horizon: self.horizon,
            branches: &self.branches,
            effects: &self.effects,
            locked: &self.locked,
        }
    }

    fn force(&mut self, force: &Force) {
        match force {
            Force::Branch(_, branch) if self.row.is_some() && branch.is_in_doubt() => {
                self.row = Some(branch.clone());
            }
            Force::Branch(txn, branch) => {
                self.row = None;
                self.branches.insert(*txn, branch.clone());
            }
            Force::Horizon(horizon) => self.horizon = *horizon,
            Force::Forget(txn) => {
                self.branches.remove(txn);
            }
        }
    }

    /// Adds `jobs` to the queue of the resource. `Cancel` and `Release` need no report, so they
    /// finish as soon as they are first in the queue.
    fn take(&mut self, jobs: Vec<(TxnId, Job)>) {
        self.jobs.extend(jobs);
        while let Some((txn, Job::Cancel | Job::Release)) = self.jobs.front() {
            self.locked.remove(txn);
            self.jobs.pop_front();
        }
    }

    /// The resource finishes its oldest job.
    fn work(&mut self, vote: Vote, out: &mut ParticipantOutputs) {
        if self.is_about_to_commit() {
            return self.commit_without_record(out);
        }
        let Some((txn, job)) = self.jobs.pop_front() else {
            return;
        };
        let results = Payload::from([]);
        match job {
            Job::Prepare { .. } => {
                if vote != Vote::No {
                    self.locked.insert(txn);
                }
                let result = match vote {
                    Vote::Yes => PrepareResult::Yes { results },
                    Vote::Read => PrepareResult::Read { results },
                    Vote::No => PrepareResult::No(NoReason::Resource {
                        code: "no".into(),
                        detail: "".into(),
                        retryable: false,
                    }),
                };
                self.machine.on_prepared(txn, result, out);
            }
            Job::Commit => {
                self.machine.on_applied(txn, out);
                // It was sent with the commit.
                out.send.retain(|(.., message)| !is_ack(message));
                self.settle(txn, Decision::Commit);
            }
            Job::Abort => {
                self.machine.on_undone(txn, out);
                self.settle(txn, Decision::Abort);
            }
            Job::Cancel | Job::Release => {
                self.locked.remove(&txn);
            }
        }
    }

    /// The resource commits, and the acknowledgement leaves at once. The job stays until its record is written.
    fn commit_without_record(&mut self, out: &mut ParticipantOutputs) {
        let mut applied = ParticipantOutputs::default();
        self.machine.clone().on_applied(TXN, &mut applied);
        applied.send.retain(|(.., message)| is_ack(message));
        let branch = self.branches.get_mut(&TXN).expect("it has voted");
        self.effects.insert((TXN, branch.digest), Decision::Commit);
        if let Some(&(.., Message::Answer(Answer::Ack { ballot }))) = applied.send.first() {
            self.row = Some(branch.clone());
            let (terms, age) = branch.live().expect("it is prepared");
            let terms = terms.clone();
            branch.state = BranchState::PreCommitted { terms, age, ballot };
        }
        out.send = applied.send;
    }

    /// Records the outcome as the resource's final effect, if the branch was prepared.
    fn settle(&mut self, txn: TxnId, outcome: Decision) {
        if let Some(branch) = self.branches.get(&txn)
            && branch.is_in_doubt()
        {
            self.effects.insert((txn, branch.digest), outcome);
        }
        self.locked.remove(&txn);
    }
}

fn is_ack(message: &Message) -> bool {
    matches!(message, Message::Answer(Answer::Ack { .. }))
}
