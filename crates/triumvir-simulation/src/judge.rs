//! Checks the invariants of docs/internals/protocol.md after every record that a replica applies, every write of a participant,
//! and every message to or from a participant.
//!
//! Transactions do not depend on each other, so each has its own [`Case`], and a step costs only the cases that it touches.
//! An id under which an application carries its votes has a [`Story`] instead.

mod carried;
mod case;
mod copies;
mod split;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use parking_lot::{Mutex, MutexGuard};
use triumvir_participant::OnDisk;
use triumvir_protocol::{
    Branch, Decisions, Digest, Horizon, HorizonNotice, Message, ParticipantId, Request, TxnId,
};
use triumvir_replica::Observer;
use triumvir_storage::WeakDatabase;

pub(crate) use self::carried::Content;
use self::carried::Story;
use self::case::Case;
use self::copies::Holders;
use self::split::Split;
use crate::network::NodeId;

/// What all processes have ever stored and said. Clones are the same judge.
#[derive(Clone, Debug, Default)]
pub(crate) struct Judge(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    cases: BTreeMap<TxnId, Case>,
    stories: BTreeMap<TxnId, Story>,
    /// How often each event of carried votes has happened.
    counts: BTreeMap<&'static str, u64>,
    /// The replicated state after each record, by the log index and the number of the record in its entry.
    log: BTreeMap<(u64, u64), Arc<Decisions>>,
    /// The last of them.
    decisions: Arc<Decisions>,
    replicas: BTreeMap<NodeId, Replica>,
    ids: BTreeMap<NodeId, ParticipantId>,
    disks: BTreeMap<ParticipantId, OnDisk>,
    /// While a participant writes: the messages that have waited for this write.
    released: Option<Vec<(TxnId, Digest, Message)>>,
    /// Takes the place of the cases when there are two clusters.
    split: Option<Split>,
    /// The holders of each participant that runs as copies, by its name.
    holders: BTreeMap<String, Holders>,
    violation: Option<anyhow::Error>,
    /// Whether the invariants need not hold any more.
    is_adjourned: bool,
}

/// The present process of a replica.
#[derive(Debug, Default)]
struct Replica {
    /// Its last record, as in [`State::log`].
    applied: (u64, u64),
    /// How many outcomes it remembers.
    outcomes: usize,
}

impl Judge {
    /// Sees what the new process of a replica applies.
    pub(crate) fn observer(&self, node: NodeId) -> Observer {
        self.lock().replicas.insert(node, Replica::default());
        let judge = self.clone();
        Arc::new(move |index, decisions| judge.lock().applied(node, index, decisions))
    }

    /// Sees what a participant has on its disk after `write`, and what it has sent because of that.
    pub(crate) fn watch(&self, node: NodeId, database: &WeakDatabase, write: impl FnOnce()) {
        self.lock().released = Some(Vec::new());
        write();
        let mut state = self.lock();
        let released = state.released.take().unwrap_or_default();
        // After a failed write, the database cannot be read. The judge sees it again at the next start.
        if let Ok(database) = database.upgrade()
            && let Ok(Some((id, disk))) = triumvir_participant::stored(&database)
        {
            state.ids.insert(node, id);
            state.written(id, disk, released);
        }
    }

    /// A participant sends a message.
    pub(crate) fn sent(&self, node: NodeId, txn: TxnId, digest: Digest, message: &Message) {
        let mut state = self.lock();
        state.follow(txn, |story| story.sent(digest, message));
        if state.holders.values().any(|of| of.is_late(node, message)) {
            return;
        }
        let mut holders = state.holders.values();
        if holders.any(|of| of.is_in_false_doubt(node, txn, message)) {
            let violation =
                anyhow!("a new holder sends {message:?} about {txn}, whose work is committed");
            state.violation.get_or_insert(violation);
        }
        if let Some(released) = &mut state.released {
            released.push((txn, digest, message.clone()));
        } else if let Some(id) = state.ids.get(&node).copied() {
            state.judge(txn, |case| case.sent(id, digest, message));
        }
    }

    /// A replica has sent a request.
    pub(crate) fn asked(&self, txn: TxnId, digest: Digest, request: &Request) {
        let (mut state, message) = (self.lock(), Message::Request(request.clone()));
        state.follow(txn, |story| story.sent(digest, &message));
        state.judge(txn, |case| case.asked(digest, request));
    }

    /// A replica has reported a horizon.
    pub(crate) fn notified(&self, notice: &HorizonNotice) {
        let mut state = self.lock();
        let mut applied = state.log.values().rev();
        let horizon = notice.horizon;
        if state.split.is_none() && !applied.any(|decisions| decisions.horizon() >= horizon) {
            let violation = anyhow!("a replica reports {horizon:?}, which nobody has applied");
            state.violation.get_or_insert(violation);
        }
    }

    /// From now on, `replica` is a restored cluster beside the old one.
    pub(crate) fn split(&self, replica: NodeId) {
        let (mut state, mut split) = (self.lock(), Split::new(replica));
        for (id, disk) in &state.disks {
            split.written(*id, disk).expect("nobody has joined yet");
        }
        state.split = Some(split);
    }

    /// How the transactions have ended in the two clusters.
    ///
    /// # Errors
    ///
    /// One has two outcomes.
    pub(crate) fn agreement(&self) -> anyhow::Result<String> {
        let state = self.lock();
        state.split.as_ref().context("one cluster")?.agreement()
    }

    /// Whether a participant has stored the commit of `txn`. Known only after [`split`](Self::split).
    pub(crate) fn is_committed(&self, txn: TxnId) -> bool {
        let state = self.lock();
        state
            .split
            .as_ref()
            .is_some_and(|split| split.is_committed(txn))
    }

    /// Whether the cluster has its id.
    pub(crate) fn is_founded(&self) -> bool {
        self.lock().decisions.cluster().is_some()
    }

    /// The latest horizon.
    pub(crate) fn horizon(&self) -> Horizon {
        self.lock().decisions.horizon()
    }

    /// The highest id of a transaction so far.
    pub(crate) fn newest(&self) -> TxnId {
        let state = self.lock();
        state.cases.keys().last().copied().unwrap_or_default()
    }

    /// How many outcomes a replica remembers.
    pub(crate) fn outcomes(&self, node: NodeId) -> usize {
        self.lock().replicas[&node].outcomes
    }

    /// The branches on the disk of a participant. `None` before its first registration.
    pub(crate) fn branches(&self, node: NodeId) -> Option<BTreeMap<TxnId, Branch>> {
        let state = self.lock();
        Some(state.disks[state.ids.get(&node)?].branches.clone())
    }

    /// Something else has gone wrong.
    pub(crate) fn report(&self, violation: anyhow::Error) {
        self.lock().violation.get_or_insert(violation);
    }

    /// From now on, the invariants need not hold.
    pub(crate) fn adjourn(&self) {
        self.lock().is_adjourned = true;
    }

    /// # Errors
    ///
    /// An invariant does not hold.
    pub(crate) fn verdict(&self) -> anyhow::Result<()> {
        let mut state = self.lock();
        let violation = state.violation.take().filter(|_| !state.is_adjourned);
        violation.map_or(Ok(()), Err)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl State {
    fn applied(&mut self, node: NodeId, index: u64, decisions: &Decisions) {
        // Each replica has other sagas and outcomes on disk.
        let sagas = decisions.sagas();
        if sagas.parked() > 0 || !sagas.shadows().0.is_empty() || decisions.has_segments() {
            let mut whole = decisions.clone();
            whole.sagas_mut().fetch_all();
            whole.unseal();
            if whole.ended().len() != decisions.ended().len() {
                let violation =
                    anyhow!("process {node} miscounts its outcomes at log index {index}");
                self.violation.get_or_insert(violation);
            }
            return self.applied(node, index, &whole);
        }
        if let Some(split) = &mut self.split {
            return split.applied(node, decisions);
        }
        let replica = self.replicas.entry(node).or_default();
        replica.outcomes = decisions.ended().len();
        replica.applied = match replica.applied {
            (last, number) if last == index => (index, number + 1),
            _ => (index, 0),
        };
        let position = replica.applied;
        if self.log.range(position..).next().is_some() {
            return self.compare(node, position, decisions);
        }
        let before = self.decisions.clone();
        let mut touched = self.passed(before.horizon(), decisions.horizon());
        touched.extend(differences(before.open(), decisions.open()));
        touched.extend(differences(before.ended().iter(), decisions.ended().iter()));
        for txn in touched {
            self.follow(txn, |story| story.applied(txn, decisions));
            self.judge(txn, |case| case.applied(decisions));
        }
        self.decisions = Arc::new(decisions.clone());
        self.log.insert(position, self.decisions.clone());
    }

    /// A replica has come to where another one was before. It must have the same state.
    fn compare(&mut self, node: NodeId, (index, number): (u64, u64), decisions: &Decisions) {
        // A snapshot has all records of its last entry.
        let is_same = [number, u64::MAX].into_iter().any(|number| {
            let known = self.log.range(..=(index, number)).next_back();
            known.is_none_or(|(_, known)| **known == *decisions)
        });
        if !is_same {
            let violation = anyhow!("process {node} has another state at log index {index}");
            self.violation.get_or_insert(violation);
        }
    }

    fn written(
        &mut self,
        id: ParticipantId,
        disk: OnDisk,
        released: Vec<(TxnId, Digest, Message)>,
    ) {
        if let Some(Err(violation)) = self.split.as_mut().map(|split| split.written(id, &disk)) {
            self.violation.get_or_insert(violation);
        }
        self.disks.entry(id).or_default();
        let before = &self.disks[&id];
        let mut touched = self.passed(before.horizon, disk.horizon);
        touched.extend(differences(&before.branches, &disk.branches));
        touched.extend(released.iter().map(|(txn, ..)| *txn));
        for txn in touched {
            let own = released.iter().filter(|(of, ..)| *of == txn);
            let own: Vec<_> = own.map(|(_, digest, message)| (*digest, message)).collect();
            let branch = disk.branches.get(&txn);
            if let Some(branch) = branch {
                self.follow(txn, |story| story.written(id, branch));
            }
            self.judge(txn, |case| case.written(id, disk.horizon, branch, &own));
        }
        self.disks.insert(id, disk);
    }

    /// The transactions that a horizon has passed.
    fn passed(&self, before: Horizon, after: Horizon) -> BTreeSet<TxnId> {
        let between = before.min(after).0.after()..before.max(after).0.after();
        self.cases.range(between).map(|(txn, _)| *txn).collect()
    }

    /// Shows a step to the case of `txn`. A new case begins with the state before the step.
    fn judge(&mut self, txn: TxnId, step: impl FnOnce(&mut Case) -> anyhow::Result<()>) {
        if self.split.is_some() || self.stories.contains_key(&txn) {
            return;
        }
        let horizons = self.disks.iter().map(|(id, disk)| (*id, disk.horizon));
        let new = || Case::new(txn, &self.decisions, horizons);
        let case = self.cases.entry(txn).or_insert_with(new);
        case.in_tables = Vec::from_iter(self.holders.values().filter_map(|of| of.participant));
        if let Err(violation) = step(case) {
            self.violation.get_or_insert(violation);
        }
    }
}

/// The transactions for which two maps differ.
fn differences<K, T, I>(one: I, other: I) -> Vec<TxnId>
where
    K: Borrow<TxnId> + PartialEq,
    T: PartialEq,
    I: IntoIterator<Item = (K, T)>,
{
    let (mut one, mut other) = (one.into_iter().peekable(), other.into_iter().peekable());
    let mut differences = Vec::new();
    while let Some(txn) = one
        .peek()
        .into_iter()
        .chain(other.peek())
        .map(|(txn, _)| *txn.borrow())
        .min()
    {
        if one.next_if(|(of, _)| *of.borrow() == txn)
            != other.next_if(|(of, _)| *of.borrow() == txn)
        {
            differences.push(txn);
        }
    }
    differences
}
