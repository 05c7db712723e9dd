//! The signals of one saga. A plain wait keeps the first with its name, and the others queue.

use std::sync::Arc;

use super::{Binding, DATA_MAX, Declared, Refusal, STEPS_MAX, Saga, Step, StepKind};
use crate::{Rules, TxnId};

/// How many signals a saga holds in its queue, and how many ids it remembers.
pub const QUEUED_MAX: usize = 256;
const QUEUED_BYTES_MAX: usize = 64 << 10;

/// A signal that has an id.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Signal {
    /// What waits know it by.
    pub name: Arc<str>,
    /// Its content.
    pub value: Arc<str>,
    /// The same if it is sent again.
    pub id: u64,
    /// It arrives when this transaction commits. `committed` is set as soon as a client may be told so.
    pub txn: Option<Binding>,
    /// In a queue: the input of the successor that it starts if its saga ends without taking it.
    pub start: Option<Arc<str>>,
}

impl Signal {
    fn bytes(&self) -> usize {
        self.value.len() + self.start.as_deref().map_or(0, str::len)
    }
}

/// The signals that a saga has got.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Mailbox {
    /// The first signal for each plain wait.
    pub signals: Vec<(Arc<str>, Arc<str>)>,
    /// The signals that queue or wait for their transaction, oldest first.
    pub inbox: Vec<Signal>,
    /// The ids of the last signals, oldest first.
    pub seen: Vec<u64>,
    /// It has refused a signal for which its plan has no wait. Since feature level 12.
    pub has_missed: bool,
}

impl Mailbox {
    pub(crate) fn remember_signal(&mut self, id: u64) {
        self.seen
            .drain(..self.seen.len().saturating_sub(QUEUED_MAX - 1));
        self.seen.push(id);
    }

    /// The client of `txn` may now be told that it has committed, so no later signal may overtake those of `txn`.
    pub(crate) fn queue_signals(&mut self, txn: TxnId) {
        let committed = false;
        let is_own = |one: &mut Signal| one.txn == Some(Binding { txn, committed });
        for mut signal in self.inbox.extract_if(.., is_own).collect::<Vec<_>>() {
            signal.txn = Some(Binding {
                txn,
                committed: true,
            });
            self.inbox.push(signal);
        }
    }

    /// The place of the first signal for `wait` that has arrived, or whose commit has begun.
    pub(super) fn first_signal(&self, wait: &Step) -> Option<usize> {
        let is_for =
            |name| wait.signals.contains(name) || wait.is_plain_wait() && wait.name == *name;
        let counts = |one: &Signal| {
            one.txn
                .map_or(!wait.is_plain_wait(), |bound| bound.committed)
        };
        self.inbox
            .iter()
            .position(|one| is_for(&one.name) && counts(one))
    }

    pub(super) fn inbox_bytes(&self) -> usize {
        self.inbox.iter().map(Signal::bytes).sum()
    }

    /// The signals in its queue that can start a successor.
    pub(crate) fn left_over(&self) -> impl Iterator<Item = &Signal> {
        let all = self.inbox.iter();
        all.filter(|one| one.txn.is_none() && one.start.is_some())
    }

    /// The transactions that have new signals for it. Once it has ended, no successor starts before they have, too.
    #[doc(hidden)]
    pub fn late_senders(&self) -> impl Iterator<Item = TxnId> {
        let new = self.inbox.iter().filter(|one| !self.seen.contains(&one.id));
        new.filter_map(|one| Some(one.txn?.txn))
    }

    /// The transactions for which some of its signals wait.
    pub(crate) fn senders(&self) -> impl Iterator<Item = Binding> {
        self.inbox.iter().filter_map(|one| one.txn)
    }
}

impl Saga {
    /// Stores the signal of a plain wait.
    pub(crate) fn on_signal(
        &mut self,
        rules: Rules,
        wait: Arc<str>,
        value: Arc<str>,
    ) -> Result<(), Refusal> {
        let position = match &self.plan {
            Some(plan) => Some(plan.wait(&wait).ok_or(Refusal::NoSuchWait)?),
            None => None,
        };
        if let Some((_, first)) = self
            .mailbox
            .signals
            .iter_mut()
            .find(|(name, _)| *name == wait)
        {
            if rules.last_signal_wins() {
                *first = value;
            }
            return Ok(());
        }
        let is_current = position.is_some() && position == self.path.position();
        let is_over = !is_current && self.path.visits().any(|one| Some(one.step) == position);
        if self.path.back || is_over || self.is_through() {
            return Err(Refusal::WaitOver);
        }
        if self.plan.is_none() && self.mailbox.signals.len() >= STEPS_MAX {
            return Err(Refusal::NoSuchWait);
        }
        let signals = self.mailbox.signals.iter().map(|(_, value)| value.len());
        let fits =
            rules.deploys && self.own_bytes() + signals.sum::<usize>() + value.len() <= DATA_MAX;
        if !fits && !self.has_room_for(&value) {
            return Err(Refusal::TooLarge);
        }
        if is_current || !rules.early_signal_lost() {
            self.mailbox.signals.push((wait, value));
        }
        Ok(())
    }

    /// Takes a signal for a wait of either sort. Without a plan it is stored as both.
    pub(crate) fn receive(&mut self, rules: Rules, mut signal: Signal) -> Result<(), Refusal> {
        signal.txn.take_if(|_| rules.signal_before_commit());
        let is_pending = |one: &Signal| (one.id, one.txn) == (signal.id, signal.txn);
        let is_known = self.mailbox.seen.contains(&signal.id) && !rules.signal_twice();
        // A repeat in a transaction is kept, because that may have nothing else to commit.
        if is_known && signal.txn.is_none()
            || signal.txn.is_some() && self.mailbox.inbox.iter().any(is_pending)
        {
            return Ok(());
        }
        let queues = self.plan.as_ref().map(|plan| plan.queues(&signal.name));
        let is_held = queues != Some(false) || signal.txn.is_some();
        let is_full = self.mailbox.inbox.len() >= QUEUED_MAX
            || self.mailbox.inbox_bytes() + signal.bytes() > QUEUED_BYTES_MAX;
        if is_held && is_full {
            return Err(Refusal::QueueFull);
        }
        match (queues, signal.txn) {
            _ if is_known => {}
            (Some(true), _) | (_, Some(_)) => self.check_signal(rules, &signal)?,
            (_, None) => self.on_signal(rules, signal.name.clone(), signal.value.clone())?,
        }
        if signal.txn.is_none() {
            self.mailbox.remember_signal(signal.id);
        }
        if rules.signal_unqueued() {
            self.mailbox.inbox.retain(|one| one.name != signal.name);
        }
        self.mailbox.inbox.extend(is_held.then_some(signal));
        Ok(())
    }

    /// Why no wait would take this signal.
    fn check_signal(&self, rules: Rules, signal: &Signal) -> Result<(), Refusal> {
        match self
            .plan
            .as_ref()
            .is_some_and(|plan| plan.queues(&signal.name))
        {
            true if self.ended.is_some() => Err(Refusal::Ended),
            true if self.path.back || self.is_through() => Err(Refusal::WaitOver),
            true => Ok(()),
            false if self.terminated => Err(Refusal::Ended),
            false if self.path.back && self.plan.is_none() => Err(Refusal::WaitOver),
            false => self
                .clone()
                .on_signal(rules, signal.name.clone(), signal.value.clone()),
        }
    }

    /// Why it would no longer accept the signals that wait for `txn`.
    pub(crate) fn check_signals_of(&self, rules: Rules, txn: TxnId) -> Result<(), Refusal> {
        let is_new = |one: &&Signal| {
            one.txn.is_some_and(|bound| bound.txn == txn) && !self.mailbox.seen.contains(&one.id)
        };
        let mut own = self.mailbox.inbox.iter().filter(is_new);
        own.try_for_each(|one| self.check_signal(rules, one))
    }

    /// The same as [`Saga::receive`], if `is_repeat` says whether this saga or an earlier one of its name has had the signal.
    pub(crate) fn receive_once(
        &mut self,
        rules: Rules,
        signal: Signal,
        is_repeat: bool,
    ) -> Result<(), Refusal> {
        if is_repeat && !self.mailbox.seen.contains(&signal.id) {
            self.mailbox.remember_signal(signal.id);
        }
        let received = self.receive(rules, signal);
        self.mailbox.has_missed |= rules.deploys && received == Err(Refusal::NoSuchWait);
        received
    }

    /// The transaction of some signals has ended. One that no wait can take any more stays in sight.
    pub(crate) fn end_signals(&mut self, rules: Rules, txn: TxnId, has_committed: bool) {
        let is_own = |one: &Signal| one.txn.is_some_and(|bound| bound.txn == txn);
        while let Some(at) = self.mailbox.inbox.iter().position(is_own) {
            let (mut signal, later) = (
                self.mailbox.inbox.remove(at),
                self.mailbox.inbox.split_off(at),
            );
            signal.txn = None;
            if has_committed && self.receive(rules, signal.clone()).is_err() {
                self.mailbox.inbox.push(signal);
            }
            self.mailbox.inbox.extend(later);
        }
    }

    /// Whether the next signal for the current wait is about to arrive. The wait then neither takes another nor runs out.
    pub(super) fn awaits_sender(&self) -> bool {
        let wait = self.current().filter(|step| step.kind == StepKind::Wait);
        let first = wait.and_then(|wait| self.mailbox.first_signal(wait));
        first.is_some_and(|at| self.mailbox.inbox[at].txn.is_some())
    }

    /// Takes over the signals that were listed for its waits after it got its plan. A loop may outlive many deploys.
    pub(crate) fn find_signals(&mut self, rules: Rules, declared: &Declared) {
        let is_open = self.ended.is_none() && !rules.late_signal_refused();
        let Some(plan) = self.plan.as_mut().filter(|_| is_open) else {
            return;
        };
        for (wait, signal) in declared.signals() {
            let is_it = |step: &Step| {
                step.name == *wait && !step.signals.is_empty() && !step.signals.contains(signal)
            };
            if let Some(at) = plan
                .steps
                .iter()
                .position(is_it)
                .filter(|_| plan.wait(signal).is_none())
            {
                Arc::make_mut(plan).steps[at].signals.push(signal.clone());
            }
        }
    }

    /// The plan says of which sort the signals are that came before it.
    pub(super) fn sort_signals(&mut self) {
        let Some(plan) = &self.plan else { return };
        self.mailbox.signals.retain(|(name, _)| !plan.queues(name));
        self.mailbox
            .inbox
            .retain(|one| one.txn.is_some() || plan.queues(&one.name));
    }

    /// The result that a signal gives to `wait`, if one has come, and what stands for it in the idempotency keys.
    pub(super) fn take_signal(&mut self, wait: &Step) -> Option<(Arc<str>, Option<u64>)> {
        if wait.is_plain_wait() {
            let value = self.signal(&wait.name)?;
            return Some((value.clone(), self.plain_mark(value)));
        }
        let is_it = |one: &Signal| one.txn.is_none() && wait.signals.contains(&one.name);
        let Signal {
            name, value, id, ..
        } = self
            .mailbox
            .inbox
            .remove(self.mailbox.inbox.iter().position(is_it)?);
        Some((
            format!(r#"{{"signal":"{name}","value":{value}}}"#).into(),
            Some(id),
        ))
    }

    /// The names of the wait and of the signal, if its last visit has taken one from the queue.
    pub(super) fn last_taken(&self) -> Option<(Arc<str>, Arc<str>)> {
        let last = self.path.moves.last()?;
        let (name, _) = last
            .result
            .as_ref()?
            .strip_prefix(r#"{"signal":""#)?
            .split_once('"')?;
        let wait = self.steps().get(last.step)?;
        Some((
            wait.name.clone(),
            wait.signals.iter().find(|one| ***one == *name)?.clone(),
        ))
    }

    /// The ids of its last signals. Once it has ended, those that it has not taken do not count.
    pub(crate) fn had(&self) -> impl Iterator<Item = u64> {
        let is_left = |id: &u64| {
            self.mailbox
                .inbox
                .iter()
                .any(|one| one.id == *id && one.txn.is_none())
        };
        let all = self.mailbox.seen.iter().copied();
        all.filter(move |id| self.ended.is_none() || !is_left(id))
    }

    /// It has ended. Only a signal that queues can start its successor.
    pub(super) fn sort_left_over(&mut self, declared: &Declared) {
        for one in &mut self.mailbox.inbox {
            let is_listed = self.plan.as_ref().map(|plan| plan.queues(&one.name));
            one.start
                .take_if(|_| !is_listed.unwrap_or_else(|| declared.queues(&one.name)));
        }
    }

    /// Whether the signals that it has left are to do so now.
    pub(crate) fn owes_successor(&self) -> bool {
        self.ended.is_some()
            && !self.terminated
            && self.mailbox.left_over().next().is_some()
            && self.mailbox.late_senders().next().is_none()
    }
}
