//! One transaction of two participants. The first has its journal in its database, and any number of terms. Each term can
//! lose the lock at any moment, and go on without noticing. Messages may be lost, repeated, delayed and reordered.
//!
//! The rules are mostly SQL, so this model runs no shipped code. It leaves out what the main model has: digests, READ
//! votes, forgetting, and higher ballots. So two promises are an abort here. It also leaves out branches with several
//! pieces, and incarnations, which only refuse more journals.

use std::collections::HashSet;

use dashmap::DashMap;
use stateright::{Model, Property};
use triumvir_protocol::Decision::{self, Abort, Commit};

use super::state::{Database, Job, Peer, Phase, Record, Row, State, Term, Work, XIDS_MAX};
use super::term::{EVENTS, Event, Turn};

pub(crate) const AGREEMENT: &str = "agreement";
pub(crate) const ONE_VOTE: &str = "one vote, and no other work is committed";
pub(crate) const FINISHES: &str = "the participants can finish without the cluster";
pub(crate) const FOUND: &str = "a holder finds the commit of a former one";
pub(crate) const LATE: &str = "a former holder's commit is on its way after a takeover";
pub(crate) const FENCED: &str = "the participants abort after pre-commit";
pub(crate) const UNDONE: &str = "a failover would undo a commit";
pub(crate) const REFUSED: &str = "the cluster refuses a journal";

/// The switches. docs/internals/protocol.md, "Copies", says what each rule demands.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Rule {
    WriteWithLock,
    EndSessions,
    CheckLock,
    ForceFirst,
    ReadEnded,
    QuietWhileCommitting,
    AskFate,
    ForceWhatIsSeen,
    ByXid,
    OrphanRecord,
    Number,
    NumberAfterCheck,
    OpenVotes,
}

/// What can happen to the database, once.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Fault {
    /// The synchronous standby takes over.
    Failover,
    /// It goes back to any earlier state, after the commit has ended. A failover that loses writes does the same.
    Restore,
    /// The same while the record is open.
    RestoreWhileOpen,
    /// It goes back to a state before the vote, while the record is open. It loses no promise: that is a known limit.
    RestoreBeforeVote,
}

/// The bounds of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// The rule that is switched off.
    pub(crate) without: Option<Rule>,
    /// Whether the holder runs SQL of the request. Otherwise the application prepares, perhaps repeatedly.
    pub(crate) sql: bool,
    pub(crate) fault: Option<Fault>,
    /// How often work can be prepared under the name.
    pub(crate) xids: u8,
    /// The highest number of the journal. It limits the registrations in runs with a restore.
    pub(crate) number_max: u8,
    /// Whether a term can poll its peer before it has registered. It does so only if no replica answers.
    pub(crate) polls_unregistered: bool,
    /// Whether [`FINISHES`] must also hold while the journal has no row.
    pub(crate) finishes_without_row: bool,
    /// Whether the cluster and the application run.
    pub(crate) has_cluster: bool,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Step {
    CopyTakesLock,
    Holder(Event),
    Former(Event),
    PeerVotes,
    PeerSendsFence,
    PeerEnds(Decision),
    ApplicationPrepares,
    LeaderRecordsPreCommit,
    LeaderTellsCommit,
    LeaderRecordsEnd(Decision),
    HorizonPasses,
    DatabaseFailsOver,
    DatabaseIsSaved,
    DatabaseIsRestored,
}

const OF_PARTICIPANTS: [Step; 4] = [
    Step::CopyTakesLock,
    Step::PeerSendsFence,
    Step::PeerEnds(Commit),
    Step::PeerEnds(Abort),
];

const OF_OTHERS: [Step; 10] = [
    Step::PeerVotes,
    Step::ApplicationPrepares,
    Step::LeaderRecordsPreCommit,
    Step::LeaderTellsCommit,
    Step::LeaderRecordsEnd(Commit),
    Step::LeaderRecordsEnd(Abort),
    Step::HorizonPasses,
    Step::DatabaseFailsOver,
    Step::DatabaseIsSaved,
    Step::DatabaseIsRestored,
];

pub(crate) struct Copies {
    bounds: Bounds,
    /// The results of [`Copies::can_finish`].
    finishing: DashMap<(Database, Peer), bool>,
    /// The first state that violates each property. The checker would report a later one, with a longer execution.
    violating: DashMap<&'static str, State>,
}

/// For `?`: the step is possible only under this condition.
pub(crate) fn when(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl Bounds {
    pub(crate) fn restores(&self) -> bool {
        self.fault.is_some_and(|fault| fault != Fault::Failover)
    }

    fn turn(&self, state: &mut State, has_lock: bool, event: Event) -> Option<()> {
        let term = if has_lock { state.holder } else { state.former }?;
        let turn = Turn {
            bounds: self,
            state,
            term,
            has_lock,
        };
        turn.take(event)
    }

    fn happen(&self, state: &mut State, step: Step) -> Option<()> {
        let (sent, is_open) = (state.sent, state.record == Record::Open);
        match step {
            Step::CopyTakesLock => {
                state.release_lock();
                state.holder = Some(Term::default());
            }
            Step::Holder(event) => self.turn(state, true, event)?,
            Step::Former(event) => self.turn(state, false, event)?,
            Step::PeerVotes if state.peer == Peer::Working => {
                (state.peer, state.sent.peer_yes) = (Peer::Voted, true);
            }
            Step::PeerSendsFence if state.peer.is_in_doubt() => {
                (state.peer, state.sent.fence) = (Peer::Promised, true);
            }
            Step::PeerEnds(Commit) => {
                let accepts = state.peer == Peer::Voted && sent.pre_commit;
                when(accepts || state.peer.is_in_doubt() && (sent.commit || sent.acceptance))?;
                (state.peer, state.sent.commit) = (Peer::Ended(Commit), true);
            }
            Step::PeerEnds(Abort) => {
                let is_told = sent.abort || state.record == Record::Over;
                let is_fenced = state.peer == Peer::Promised && sent.promise;
                let refuses = state.peer == Peer::Working;
                when(refuses || is_fenced || state.peer.is_in_doubt() && is_told)?;
                (state.peer, state.sent.abort) = (Peer::Ended(Abort), true);
            }
            Step::ApplicationPrepares if !self.sql => drop(state.primary.prepare(self.xids)?),
            Step::LeaderRecordsPreCommit if state.record == Record::Absent => {
                when(sent.yes != 0 && sent.peer_yes)?;
                (state.record, state.sent.pre_commit) = (Record::Open, true);
            }
            Step::LeaderTellsCommit if is_open && sent.acceptance => state.sent.commit = true,
            Step::LeaderRecordsEnd(Commit) if is_open && state.peer == Peer::Ended(Commit) => {
                (state.record, state.number) = (Record::Ended(Commit), sent.committed?);
            }
            Step::LeaderRecordsEnd(Abort) => {
                when(state.record == Record::Absent || is_open && sent.abort)?;
                (state.record, state.sent.abort) = (Record::Ended(Abort), true);
            }
            Step::HorizonPasses if !is_open => state.record = Record::Over,
            _ if state.is_replaced => return None,
            Step::DatabaseFailsOver if self.fault == Some(Fault::Failover) => {
                state.replace_primary(state.standby);
            }
            Step::DatabaseIsSaved if self.restores() && state.backup.is_none() => {
                state.backup = Some(state.primary);
            }
            Step::DatabaseIsRestored => {
                when(match self.fault? {
                    Fault::RestoreWhileOpen => is_open,
                    Fault::RestoreBeforeVote => {
                        is_open && !sent.promise && state.backup?.row == Row::Absent
                    }
                    Fault::Restore | Fault::Failover => state.number > 0,
                })?;
                let backup = state.backup.take()?;
                state.replace_primary(backup);
            }
            _ => return None,
        }
        Some(())
    }
}

impl Copies {
    pub(crate) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            finishing: DashMap::new(),
            violating: DashMap::new(),
        }
    }

    fn is_reported(&self, property: &'static str, state: &State) -> bool {
        *self.violating.entry(property).or_insert(*state) != *state
    }

    /// What a failover cannot undo.
    fn durable(&self, state: &State) -> Database {
        match self.bounds.fault {
            Some(Fault::Failover) => state.standby,
            _ => state.primary,
        }
    }

    fn agrees(&self, state: &State) -> bool {
        let database = self.durable(state);
        let is_undone =
            |xid| state.sent.has_yes_for(xid) && database.work(xid) == Work::Ended(Abort);
        let has_commit = state.sent.commit || database.work.contains(&Work::Ended(Commit));
        !(has_commit && (state.sent.abort || (0..XIDS_MAX).any(is_undone)))
    }

    fn has_one_vote(&self, state: &State) -> bool {
        let database = self.durable(state);
        let mut committed = (0..XIDS_MAX).filter(|xid| database.work(*xid) == Work::Ended(Commit));
        state.sent.yes.count_ones() <= 1 && committed.all(|xid| state.sent.has_yes_for(xid))
    }

    fn finishes(&self, state: &State) -> bool {
        let needs_cluster = state.primary.row == Row::Absent && !self.bounds.finishes_without_row;
        if needs_cluster || self.bounds.restores() || self.bounds.without.is_some() {
            return true;
        }
        let known = self.finishing.entry((state.primary, state.peer));
        *known.or_insert_with(|| self.can_finish(state))
    }

    /// Whether both branches can end if the cluster, all running copies and all messages are lost now.
    fn can_finish(&self, state: &State) -> bool {
        let alone = Self::new(Bounds {
            has_cluster: false,
            fault: None,
            ..self.bounds
        });
        let mut first = State {
            primary: state.primary,
            peer: state.peer,
            ..State::default()
        };
        // The peer answers a poll.
        first.sent.commit = state.peer == Peer::Ended(Commit);
        first.sent.abort = state.peer == Peer::Ended(Abort);
        let (mut seen, mut open) = (HashSet::new(), vec![first]);
        while let Some(state) = open.pop() {
            if state.primary.row.xid().is_none() && !state.peer.is_in_doubt() {
                return true;
            }
            let next = alone.next_states(&state).into_iter();
            open.extend(next.filter(|next| seen.insert(*next)));
        }
        false
    }
}

impl Model for Copies {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.holder.is_some() {
            steps.extend(EVENTS.map(Step::Holder));
        }
        if state.former.is_some() {
            steps.extend(EVENTS.map(Step::Former));
        }
        steps.extend(OF_PARTICIPANTS);
        if self.bounds.has_cluster {
            steps.extend(OF_OTHERS);
        }
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut state = *last;
        self.bounds.happen(&mut state, step)?;
        // A term without any connection has said all that it knows. With all rules, it can do nothing else.
        if self.bounds.without.is_none() {
            state.former.take_if(|term| !term.is_connected);
        }
        (state != *last).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(AGREEMENT, |model: &Self, state| {
                model.agrees(state) || model.is_reported(AGREEMENT, state)
            }),
            Property::always(ONE_VOTE, |model: &Self, state| {
                model.has_one_vote(state) || model.is_reported(ONE_VOTE, state)
            }),
            Property::always(FINISHES, |model: &Self, state| {
                model.finishes(state) || model.is_reported(FINISHES, state)
            }),
            Property::sometimes(FOUND, |_, state: &State| {
                let job = state.holder.map(|term| term.job);
                job == Some(Job::Write(Row::Ended(Commit))) && !state.sent.acceptance
            }),
            Property::sometimes(LATE, |_, state: &State| {
                let job = state.former.map(|term| term.job);
                state.holder.is_some() && matches!(job, Some(Job::Finishing(Commit, _)))
            }),
            Property::sometimes(FENCED, |_, state: &State| {
                state.sent.pre_commit && state.primary.row == Row::Ended(Abort)
            }),
            Property::sometimes(UNDONE, |model: &Self, state: &State| {
                let has_commit = |database: Database| database.work.contains(&Work::Ended(Commit));
                !state.is_replaced && has_commit(state.primary) && !has_commit(model.durable(state))
            }),
            Property::sometimes(REFUSED, |_, state: &State| {
                state
                    .holder
                    .is_some_and(|term| term.phase == Phase::Refused)
            }),
        ]
    }
}
