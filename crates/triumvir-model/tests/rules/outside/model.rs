//! One transaction at one outside resource, alone or beside one participant. The application may be slow or gone, and
//! recovery acts on answers of any age. The adapter of the resource's database recovers at the same time, and so does
//! the adapter of another database.
//!
//! The replicated state and the leader are the shipped code. The participant is reduced to its states, because the main
//! model checks it. The leader may change once, and the cluster may be restored once.

use std::collections::{BTreeSet, VecDeque};

use stateright::{Model, Property};
use triumvir_protocol::Decision::{Abort, Commit};
use triumvir_protocol::*;

const TXN: TxnId = TxnId::from_u128(5);
const ABOVE: Horizon = Horizon(TxnId::from_u128(9));
const NAME: &str = "db";
const PEER: ParticipantId = ParticipantId(1);
const APPLICATION: Caller = Caller(1);
const LIMITS: Limits = Limits {
    inflight_max: 1,
    open_max: 1,
};

pub(crate) const AGREEMENT: &str = "agreement";
pub(crate) const TRUE: &str = "no prepared branch is confirmed";
pub(crate) const LATE: &str = "recovery may commit after the horizon has passed";
pub(crate) const FREED: &str = "the log keeps nothing of a commit";
pub(crate) const LOST: &str = "a branch waits for an operator";

/// The bounds of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) rules: Rules,
    /// The mode, if the transaction has a participant.
    pub(crate) mode: Option<Mode>,
    pub(crate) restore: bool,
    /// Breaks rule 43: recovery scans before it asks what is owed.
    pub(crate) scan_first: bool,
    pub(crate) has_adapter: bool,
    /// Breaks rule 43: an adapter confirms for a resource that has another identity than its database.
    pub(crate) any_database: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Work {
    None,
    Prepared,
    PreCommitted,
    Refused,
    Ended(Decision),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Heard {
    CanCommit,
    PreCommit,
    Outcome(Decision),
}

/// How far a round of an adapter has come.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Adapter {
    Idle,
    HasVerdict(Decision),
    /// It has heard that the commit is owed, or has tried to carry it out.
    KnowsOwed,
    HasMissed,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct State {
    log: Decisions,
    leader: Coordinator,
    proposed: VecDeque<Record>,
    /// What the participant can hear, at any time.
    sent: BTreeSet<Heard>,
    participant: Work,
    branch: Work,
    told: Option<Decision>,
    /// What recovery has heard and seen.
    verdict: Option<Decision>,
    is_owed: bool,
    is_absent: bool,
    adapter: Adapter,
    has_failed_over: bool,
    backup: Option<Decisions>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Step {
    ApplicationPrepares,
    ApplicationAsks,
    ApplicationFinishes,
    Applied,
    VoteTimesOut,
    HorizonPasses,
    LeaderChanges,
    Backup,
    Restore,
    Close,
    ParticipantHears,
    ParticipantRefuses,
    ParticipantFences,
    ParticipantInquires,
    ParticipantAnswers,
    Resolve { decide: bool },
    RecoveryFinishes,
    Confirm,
    ReadOwed,
    Scan,
    ConfirmAbsent,
    AdapterResolves,
    AdapterFinishes { succeeds: bool },
    AdapterAttends,
    AdapterScans { is_here: bool },
    AdapterConfirms,
}

impl State {
    fn propose(&mut self, record: Record) {
        if !self.proposed.contains(&record) {
            self.proposed.push_back(record);
        }
    }

    fn lead(&mut self, act: impl FnOnce(&mut Coordinator, &Decisions, &mut CoordinatorOutputs)) {
        let mut out = CoordinatorOutputs::default();
        act(&mut self.leader, &self.log, &mut out);
        out.propose.into_iter().for_each(|one| self.propose(one));
        let heard = out.send.into_iter().filter_map(|sent| match sent.3 {
            Request::CanCommit { .. } => Some(Heard::CanCommit),
            Request::Accept { value: Commit, .. } => Some(Heard::PreCommit),
            Request::DoCommit => Some(Heard::Outcome(Commit)),
            Request::Abort | Request::Over => Some(Heard::Outcome(Abort)),
            Request::Accept { .. } | Request::Fence { .. } | Request::Poll => None,
        });
        self.sent.extend(heard);
        let own = out.replies.into_iter().filter(|one| one.0 == APPLICATION);
        own.for_each(|(_, _, reply)| self.tell(&reply));
    }

    fn tell(&mut self, reply: &Reply) {
        match reply {
            Reply::Committed { .. } => self.told = Some(Commit),
            Reply::Aborted(_) | Reply::IdInUse => self.told = Some(Abort),
            _ => {}
        }
    }

    fn elect(&mut self, rules: Rules) {
        self.proposed.clear();
        self.lead(|leader, log, out| *leader = Coordinator::new(rules, LIMITS, log, out));
    }

    fn confirm(&mut self, how: Confirmation) {
        let (name, txns) = (NAME.into(), [TXN].into());
        self.propose(Record::Outside(OutsideRecord::Confirm { name, txns, how }));
    }

    fn finish(&mut self, outcome: Option<Decision>) -> Option<()> {
        (self.branch == Work::Prepared).then_some(())?;
        self.branch = Work::Ended(outcome?);
        Some(())
    }

    fn verdict(&self) -> Verdict {
        self.leader.verdict(&self.log, NAME, TXN)
    }

    fn agrees(&self) -> bool {
        !(self.has(Commit) && self.has(Abort))
    }

    fn is_confirmed_truly(&self) -> bool {
        self.branch != Work::Prepared || self.verdict() != Verdict::Confirmed
    }

    fn has(&self, outcome: Decision) -> bool {
        let early = [Work::Refused, Work::PreCommitted][usize::from(outcome == Commit)];
        [self.branch, self.participant].contains(&Work::Ended(outcome))
            || self.participant == early
            || self.told == Some(outcome)
    }

    fn hear(&self) -> Option<Work> {
        let mut heard = self.sent.iter();
        heard.find_map(|request| match (self.participant, request) {
            (Work::None, Heard::CanCommit) => Some(Work::Prepared),
            (Work::Prepared, Heard::PreCommit) => Some(Work::PreCommitted),
            (Work::Prepared | Work::PreCommitted, Heard::Outcome(it)) => Some(Work::Ended(*it)),
            _ => None,
        })
    }

    fn answer(&self) -> Option<Answer> {
        let (results, ballot) = ([].into(), Ballot::ZERO);
        Some(match self.participant {
            Work::None => return None,
            Work::Prepared => Answer::Yes { results },
            Work::PreCommitted => Answer::Ack { ballot },
            Work::Refused => Answer::No {
                reason: NoReason::OtherContent,
            },
            Work::Ended(Commit) => Answer::Committed {
                results: Some(results),
            },
            Work::Ended(Abort) => Answer::Aborted,
        })
    }
}

impl Run {
    fn content(&self) -> (Claim, Option<Terms>) {
        let terms = |mode| Terms::of(mode, &[(PEER, [].into())]).expect("one participant");
        let mut terms = self.mode.map(terms);
        (Claim::new([NAME.into()].into(), terms.as_mut()), terms)
    }

    fn ask(&self, state: &mut State) -> Option<()> {
        let ((claim, terms), txn, alone) = (self.content(), TXN, self.mode.is_none());
        match state.log.claim_step(txn, &claim, alone) {
            ClaimStep::Propose => {
                state.propose(Record::Outside(OutsideRecord::Claim { txn, claim, alone }));
            }
            ClaimStep::Reply(reply) => state.tell(&reply),
            ClaimStep::Begin => {
                let submission = Submission {
                    txn,
                    terms: terms?,
                    payloads: [(PEER, [].into())].into(),
                    age: txn,
                };
                state.lead(|one, log, out| one.handle_commit(log, APPLICATION, submission, out));
            }
        }
        Some(())
    }

    fn at_cluster(&self, state: &mut State, step: Step) -> Option<()> {
        let is_restored = state.log.past().restored == ABOVE;
        let is_in_doubt = matches!(state.participant, Work::Prepared | Work::PreCommitted);
        match step {
            Step::Applied => match state.log.apply(1, state.proposed.pop_front()?) {
                Effect::Transaction(txn) | Effect::Outside(Some(txn)) => {
                    state.lead(|leader, log, out| leader.on_applied(log, txn, out));
                }
                _ => {}
            },
            Step::VoteTimesOut => state.lead(|leader, _, out| leader.on_vote_timeout(TXN, out)),
            Step::HorizonPasses if state.log.horizon() < ABOVE => {
                state.log.apply(1, Record::Horizon(ABOVE));
                state.lead(Coordinator::on_horizon);
            }
            Step::LeaderChanges if !state.has_failed_over && !self.restore => {
                state.has_failed_over = true;
                state.elect(self.rules);
            }
            Step::Backup if self.restore && !is_restored => state.backup = Some(state.log.clone()),
            Step::Restore => {
                state.log = state.backup.take()?;
                state.log.restore_after_loss(ABOVE);
                state.sent.clear();
                state.elect(self.rules);
            }
            Step::Close if is_restored && !is_in_doubt => {
                state.log.apply(1, Record::Close);
            }
            _ => return None,
        }
        Some(())
    }

    fn at_participant(&self, state: &mut State, step: Step) -> Option<()> {
        let terms = self.content().1?;
        match (step, state.participant) {
            (Step::ParticipantHears, _) => state.participant = state.hear()?,
            (Step::ParticipantRefuses, Work::None) => {
                state.participant = state.hear().map(|_| Work::Refused)?;
            }
            (Step::ParticipantFences, Work::Prepared) if terms.mode == Mode::ThreePhase => {
                state.participant = Work::Ended(Abort);
            }
            (Step::ParticipantInquires, Work::Prepared) => {
                state.lead(|one, log, out| {
                    one.handle_inquiry(log, PEER, TXN, Inquiry { terms }, out)
                });
            }
            (Step::ParticipantAnswers, _) => {
                let (answer, digest) = (state.answer()?, terms.digest);
                state.lead(|one, log, out| one.handle_answer(log, PEER, TXN, digest, answer, out));
            }
            _ => return None,
        }
        Some(())
    }

    fn at_resource(&self, state: &mut State, step: Step) -> Option<()> {
        match (step, state.branch) {
            (Step::ApplicationPrepares, Work::None) => state.branch = Work::Prepared,
            (Step::ApplicationAsks, Work::Prepared | Work::Ended(_)) => self.ask(state)?,
            (Step::ApplicationFinishes, _) => state.finish(state.told)?,
            (Step::Resolve { decide }, Work::Prepared) => match state.verdict() {
                Verdict::Commit => state.verdict = Some(Commit),
                Verdict::Rollback => state.verdict = Some(Abort),
                Verdict::NoRecord if decide => {
                    state.lead(|one, log, out| one.handle_outcome(log, Caller(2), TXN, true, out));
                }
                _ => return None,
            },
            (Step::RecoveryFinishes, _) => state.finish(state.verdict)?,
            (Step::Confirm, Work::Ended(Commit)) => state.confirm(Confirmation::Committed),
            (Step::ReadOwed, _) => {
                state.is_owed |= state.leader.owed(&state.log, NAME, None).next().is_some();
            }
            (Step::Scan, Work::None | Work::Ended(_)) if state.is_owed || self.scan_first => {
                state.is_absent = true;
            }
            (Step::ConfirmAbsent, _) if state.is_owed && state.is_absent => {
                state.confirm(Confirmation::Absent);
            }
            _ => return None,
        }
        Some(())
    }

    /// To abort a transaction without a record, an adapter does the same as `Resolve`.
    fn at_adapter(&self, state: &mut State, step: Step) -> Option<()> {
        self.has_adapter.then_some(())?;
        let is_prepared = state.branch == Work::Prepared;
        state.adapter = match (step, state.adapter) {
            (Step::AdapterResolves, Adapter::Idle) if is_prepared => match state.verdict() {
                Verdict::Commit => Adapter::HasVerdict(Commit),
                Verdict::Rollback => Adapter::HasVerdict(Abort),
                _ => return None,
            },
            (Step::AdapterFinishes { succeeds }, Adapter::HasVerdict(outcome)) => {
                state.finish(succeeds.then_some(outcome));
                match outcome {
                    Commit => Adapter::KnowsOwed,
                    Abort => Adapter::Idle,
                }
            }
            (Step::AdapterAttends, Adapter::Idle) => {
                state.leader.owed(&state.log, NAME, None).next()?;
                Adapter::KnowsOwed
            }
            (Step::AdapterScans { is_here }, Adapter::KnowsOwed) => match is_here {
                true if !is_prepared => Adapter::HasMissed,
                false if self.any_database => Adapter::HasMissed,
                _ => Adapter::Idle,
            },
            (Step::AdapterConfirms, Adapter::HasMissed) => {
                state.confirm(Confirmation::Absent);
                Adapter::Idle
            }
            _ => return None,
        };
        Some(())
    }
}

impl Model for Run {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let (log, mut out) = (Decisions::new(self.rules), CoordinatorOutputs::default());
        vec![State {
            leader: Coordinator::new(self.rules, LIMITS, &log, &mut out),
            log,
            proposed: VecDeque::new(),
            sent: BTreeSet::new(),
            participant: Work::None,
            branch: Work::None,
            told: None,
            verdict: None,
            is_owed: false,
            is_absent: false,
            adapter: Adapter::Idle,
            has_failed_over: false,
            backup: None,
        }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        use Step::*;
        if !state.agrees() || !state.is_confirmed_truly() {
            return;
        }
        steps.extend([ApplicationPrepares, ApplicationAsks, ApplicationFinishes]);
        steps.extend([Applied, VoteTimesOut, HorizonPasses, LeaderChanges]);
        steps.extend([Backup, Restore, Close]);
        steps.extend([ParticipantHears, ParticipantRefuses, ParticipantFences]);
        steps.extend([ParticipantInquires, ParticipantAnswers]);
        steps.extend([false, true].map(|decide| Resolve { decide }));
        steps.extend([RecoveryFinishes, Confirm, ReadOwed, Scan, ConfirmAbsent]);
        steps.extend([AdapterResolves, AdapterAttends, AdapterConfirms]);
        steps.extend([true, false].map(|succeeds| AdapterFinishes { succeeds }));
        steps.extend([true, false].map(|is_here| AdapterScans { is_here }));
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = last.clone();
        self.at_resource(&mut state, step)
            .or_else(|| self.at_adapter(&mut state, step))
            .or_else(|| self.at_cluster(&mut state, step))
            .or_else(|| self.at_participant(&mut state, step))?;
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AGREEMENT, |_, state: &State| state.agrees()),
            Property::always(TRUE, |_, state: &State| state.is_confirmed_truly()),
            Property::sometimes(LATE, |_, state: &State| {
                let is_passed = state.log.horizon() == ABOVE && state.log.ended().is_empty();
                is_passed && state.log.open().is_empty() && state.verdict() == Verdict::Commit
            }),
            Property::sometimes(FREED, |_, state: &State| {
                state.branch == Work::Ended(Commit) && *state.log.outside() == Outside::default()
            }),
            Property::sometimes(LOST, |_, state: &State| {
                state.branch == Work::Prepared && state.verdict() == Verdict::Lost
            }),
        ]
    }
}
