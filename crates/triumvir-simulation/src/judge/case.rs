//! The history of one transaction, and the invariants of the core applied to it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{bail, ensure};
use triumvir_protocol::invariants::{self, History, SentAnswer, Stored, View};
use triumvir_protocol::{
    Accepted, Answer, Ballot, Branch, BranchState, Commits, Decision, Decisions, Digest, Horizon,
    Message, ParticipantId, Request, Rules, TxnId,
};

/// All that the replicas and the participants have stored and said about one transaction.
#[derive(Debug)]
pub(super) struct Case {
    txn: TxnId,
    history: History,
    /// The replicated state, without other transactions.
    decisions: Decisions,
    /// Whether its record was lost with the cluster. The record then never ends.
    is_lost: bool,
    /// The ballots at which a participant has accepted abort.
    fences: BTreeSet<Ballot>,
    /// The last ballot at which the coordinator has accepted commit.
    commit: Option<Ballot>,
    disks: BTreeMap<ParticipantId, Disk>,
    /// The participants whose journals are in tables.
    pub(super) in_tables: Vec<ParticipantId>,
}

/// What a participant has stored, without other transactions.
#[derive(Debug, Default)]
struct Disk {
    horizon: Horizon,
    branches: BTreeMap<TxnId, Branch>,
    effects: BTreeMap<(TxnId, Digest), Decision>,
    locked: BTreeSet<TxnId>,
}

impl Case {
    /// A transaction of which nobody has stored anything.
    pub(super) fn new(
        txn: TxnId,
        decisions: &Decisions,
        horizons: impl Iterator<Item = (ParticipantId, Horizon)>,
    ) -> Self {
        let disk = |horizon| Disk {
            horizon,
            ..Disk::default()
        };
        let mut case = Self {
            txn,
            history: History::default(),
            decisions: only(txn, decisions),
            is_lost: false,
            fences: BTreeSet::new(),
            commit: None,
            in_tables: Vec::new(),
            disks: horizons.map(|(id, at)| (id, disk(at))).collect(),
        };
        case.check(Vec::new()).expect("nothing has happened yet");
        case
    }

    /// The replicated state has changed.
    pub(super) fn applied(&mut self, decisions: &Decisions) -> anyhow::Result<()> {
        let (txn, before) = (self.txn, self.recorded());
        let is_reopened = !self.decisions.ended().is_empty() && decisions.open().contains_key(&txn);
        ensure!(!is_reopened, "{txn} had ended, and is open again");
        self.decisions = only(txn, decisions);
        self.is_lost |= decisions.past().bound.covers(txn);
        let commit = self.recorded().filter(|new| new.value == Decision::Commit);
        self.commit = commit.map(|new| new.ballot).or(self.commit);
        // A ballot takes the value of the highest one before it. Those of participants have only abort.
        if let Some((old, new)) = before.zip(self.recorded()) {
            let mut fences = self.fences.iter();
            let is_fenced = fences.any(|ballot| (old.ballot..new.ballot).contains(ballot));
            ensure!(
                new.value == old.value || new.value == Decision::Abort && is_fenced,
                "{txn}: the coordinator goes from {old:?} to {new:?}, which nobody has accepted in between"
            );
        }
        self.check(Vec::new())
    }

    /// A participant has written, and has then sent the `released` messages.
    ///
    /// One write can contain several steps of a branch. The disk shows only the last one, so the acceptances in between
    /// are taken from the messages. They count if the last step can follow them.
    pub(super) fn written(
        &mut self,
        id: ParticipantId,
        horizon: Horizon,
        branch: Option<&Branch>,
        released: &[(Digest, &Message)],
    ) -> anyhow::Result<()> {
        let (txn, disk) = (self.txn, self.disks.entry(id).or_default());
        if disk.branches.get(&txn) == branch && disk.horizon.covers(txn) == horizon.covers(txn) {
            disk.horizon = horizon;
            let mut released = released.iter();
            return released.try_for_each(|(digest, message)| self.sent(id, *digest, message));
        }
        for (_, message) in released {
            if let Message::Answer(Answer::Ack { ballot })
            | Message::Request(Request::Accept { ballot, .. }) = message
                && (ballot.is_peer() || branch.is_some_and(|b| b.state == BranchState::Aborted))
            {
                self.accept_abort(id, *ballot)?;
            }
        }
        self.disks
            .entry(id)
            .or_default()
            .store(txn, horizon, branch);
        self.check(Vec::new())?;
        // A refusal of another content leaves no trace on the disk.
        let is_other = |digest| branch.is_some_and(|branch| branch.digest != digest);
        released
            .iter()
            .try_for_each(|&(digest, message)| match message {
                Message::Answer(Answer::No { .. }) if is_other(digest) => {
                    self.sent(id, digest, message)
                }
                Message::Request(request) => self.asked(digest, request),
                _ => Ok(()),
            })
    }

    /// A holder has written `branch`, and has not lived to send what depends on it. If it is aborted, the same write
    /// may have had the acceptance of the coordinator's abort.
    pub(super) fn unanswered(
        &mut self,
        id: ParticipantId,
        branch: Option<&Branch>,
    ) -> anyhow::Result<()> {
        let is_aborted = branch.is_some_and(|branch| branch.state == BranchState::Aborted);
        match self.recorded().zip(self.promised(id)) {
            Some((
                Accepted {
                    ballot,
                    value: Decision::Abort,
                },
                promised,
            )) if is_aborted && ballot >= promised => self.accept_abort(id, ballot),
            _ => Ok(()),
        }
    }

    /// A participant has committed its work in the database of its journal. That is its acceptance, although the row
    /// stays as it is.
    pub(super) fn committed(&mut self, id: ParticipantId) -> anyhow::Result<()> {
        let (txn, promised) = (self.txn, self.promised(id));
        let disk = self.disks.entry(id).or_default();
        let Some(row) = disk.branches.get(&txn).cloned() else {
            bail!("{id} commits the work of {txn}, which has no row");
        };
        disk.effects.insert((txn, row.digest), Decision::Commit);
        let ballot = self.commit.filter(|ballot| Some(*ballot) >= promised);
        let (Some(ballot), BranchState::Prepared { terms, age, .. }) = (ballot, row.state.clone())
        else {
            let known = self.history.known_outcomes(txn, row.digest);
            ensure!(
                known.contains(&Decision::Commit),
                "{id} commits the work of {txn}, whose row is {:?}",
                row.state
            );
            return self.check(Vec::new());
        };
        // The history learns of an acceptance only from a branch. The step back to the row is no step of the participant.
        let state = BranchState::PreCommitted { terms, age, ballot };
        disk.branches.insert(
            txn,
            Branch {
                state,
                ..row.clone()
            },
        );
        let accepted = self.check(Vec::new());
        self.disks.entry(id).or_default().branches.insert(txn, row);
        let _ = self.check(Vec::new());
        accepted
    }

    /// A participant sends a message, which must agree with its disk.
    pub(super) fn sent(
        &mut self,
        from: ParticipantId,
        digest: Digest,
        message: &Message,
    ) -> anyhow::Result<()> {
        let txn = self.txn;
        match message {
            Message::Answer(answer) if self.is_backed_by_tables(from, digest, answer) => Ok(()),
            Message::Answer(answer) => self.check(vec![SentAnswer {
                from,
                txn,
                digest,
                answer,
            }]),
            Message::Request(request) => self.asked(digest, request),
            Message::Inquiry(_) | Message::Visible => Ok(()),
        }
    }

    /// Somebody has sent a request. If it tells an outcome, that must be the true one.
    pub(super) fn asked(&self, digest: Digest, request: &Request) -> anyhow::Result<()> {
        if let Request::DoCommit | Request::Abort = request {
            let (txn, known) = (self.txn, self.history.known_outcomes(self.txn, digest));
            ensure!(
                known.contains(&Decision::Commit) == (*request == Request::DoCommit),
                "{request:?} is sent for {txn} {digest}, of which {known:?} is known"
            );
        }
        Ok(())
    }

    /// Whether a journal in tables allows an `answer` that a data directory with the same branch does not.
    fn is_backed_by_tables(&self, from: ParticipantId, digest: Digest, answer: &Answer) -> bool {
        let disk = self
            .disks
            .get(&from)
            .filter(|_| self.in_tables.contains(&from));
        disk.is_some_and(|disk| match answer {
            // The commit is the acceptance.
            Answer::Ack { ballot } => {
                disk.effects.get(&(self.txn, digest)) == Some(&Decision::Commit)
                    && Some(*ballot) <= self.commit
            }
            // An ended row outlives its branch.
            Answer::Forgotten { horizon } => *horizon <= disk.horizon && disk.locked.is_empty(),
            _ => false,
        })
    }

    /// What the branch of `id` has promised, if it is prepared.
    fn promised(&self, id: ParticipantId) -> Option<Ballot> {
        match self.disks.get(&id)?.branches.get(&self.txn)?.state {
            BranchState::Prepared { promised, .. } => Some(promised),
            _ => None,
        }
    }

    /// What the coordinator has accepted, while the record is open.
    fn recorded(&self) -> Option<Accepted> {
        Some(self.decisions.open().get(&self.txn)?.accepted)
    }

    fn accept_abort(&mut self, id: ParticipantId, ballot: Ballot) -> anyhow::Result<()> {
        let branch = self
            .disks
            .entry(id)
            .or_default()
            .branches
            .get_mut(&self.txn);
        if let Some(BranchState::Prepared {
            promised, accepted, ..
        }) = branch.map(|branch| &mut branch.state)
        {
            let value = Decision::Abort;
            (*promised, *accepted) = (ballot, Some(Accepted { ballot, value }));
        }
        self.check(Vec::new())
    }

    fn check(&mut self, answers: Vec<SentAnswer<'_>>) -> anyhow::Result<()> {
        for branch in self.disks.values().flat_map(|disk| disk.branches.values()) {
            if let BranchState::Prepared { accepted, .. } = branch.state {
                self.fences.extend(accepted.map(|accepted| accepted.ballot));
            }
        }
        let disks = self.disks.iter().map(|(id, disk)| (*id, disk.stored()));
        let view = View {
            decisions: vec![&self.decisions],
            participants: disks.collect(),
            answers,
            ..View::default()
        };
        let mut violations = invariants::violations(&mut self.history, &view).into_iter();
        let first = violations.find(|one| !(self.is_lost && one.property == "forget"));
        first.map_or(Ok(()), |violation| Err(violation.into()))
    }
}

impl Disk {
    fn store(&mut self, txn: TxnId, horizon: Horizon, branch: Option<&Branch>) {
        self.horizon = horizon;
        self.branches = branch.map(|own| (txn, own.clone())).into_iter().collect();
        let is_live = branch.is_some_and(Branch::is_live);
        self.locked = is_live.then_some(txn).into_iter().collect();
        self.effects.extend(branch.and_then(|own| match own.state {
            BranchState::Committed => Some(((txn, own.digest), Decision::Commit)),
            BranchState::Aborted => Some(((txn, own.digest), Decision::Abort)),
            _ => None,
        }));
    }

    fn stored(&self) -> Stored<'_> {
        Stored {
            horizon: self.horizon,
            branches: &self.branches,
            effects: &self.effects,
            locked: &self.locked,
        }
    }
}

/// What the invariants need of the replicated state to judge `txn`.
fn only(txn: TxnId, all: &Decisions) -> Decisions {
    let open = all.open().get(&txn).map(|open| (txn, open.clone()));
    let ended = all.ended().get(txn).map(|ended| (txn, ended));
    let removed = all.participants().iter().filter(|(_, known)| known.removed);
    Decisions::restore(
        Rules::default(),
        open.into_iter().collect(),
        (ended.into_iter().collect(), Commits::default()),
        all.horizon(),
        (all.epoch(), all.leader()),
        removed.map(|(id, known)| (*id, known.clone())).collect(),
        BTreeMap::new(),
    )
}
