//! Signals that start a new saga under the name of one that has ended.

use std::sync::Arc;

use super::Decisions;
use super::sagas::Applied;
use crate::TxnId;
use crate::sagas::{Refusal, Saga, SagaName, Signal};

impl Decisions {
    /// Whether a wait of the saga `name` or of a current plan lists this signal.
    pub(super) fn queues(&self, name: &SagaName, signal: &str) -> bool {
        let plan = self.sagas.get(name).and_then(|saga| saga.plan.as_ref());
        plan.is_some_and(|plan| plan.queues(signal))
            || self.sagas.declared_for(name.kind()).queues(signal)
    }

    /// Whether the saga `name`, or one before it, has had the signal `id`.
    pub(super) fn is_repeat(&self, name: &SagaName, id: u64) -> bool {
        let known = self.sagas.get(name);
        known.is_some_and(|saga| saga.had().any(|one| one == id))
            || self.sagas.has_buried_signal(name, id) && !self.rules.buried_signal_new()
    }

    /// Whether `signal` does so if it comes with a start.
    #[doc(hidden)]
    pub fn starts_successor(&self, name: &SagaName, signal: &Signal) -> bool {
        self.sagas.has_ended(name)
            && self.queues(name, &signal.name)
            && !self.is_repeat(name, signal.id)
            && !self.rules.no_successor()
    }

    pub(super) fn start_successor(
        &mut self,
        name: &SagaName,
        signal: Signal,
        input: Arc<str>,
    ) -> Applied {
        let old = self.sagas.get(name);
        if old.is_some_and(|old| old.mailbox.late_senders().next().is_some()) {
            return Err(Refusal::Undecided);
        }
        let mut saga = self.successor(old, input, signal.txn.map(|bound| bound.txn));
        saga.receive(self.saga_rules(), signal)?;
        self.sagas.succeed(self.saga_rules(), name, saga);
        Ok(None)
    }

    /// Starts the successor for the signals that the saga `name` has left in its queue, if that is due.
    pub(super) fn carry_over(&mut self, name: &SagaName) -> Option<()> {
        let old = self.sagas.get(name).filter(|old| old.owes_successor())?;
        let mut left: Vec<_> = old.mailbox.left_over().cloned().collect();
        // So a saga that ends without taking a signal does not start successors for ever.
        let mut saga = self.successor(Some(old), left.first_mut()?.start.take()?, None);
        for signal in left.into_iter().filter(|_| !self.rules.left_signal_lost()) {
            saga.mailbox.remember_signal(signal.id);
            saga.mailbox.inbox.push(signal);
        }
        self.sagas.succeed(self.saga_rules(), name, saga);
        Some(())
    }

    /// It knows the signals that `old` has had, and keeps their repeats that wait for a transaction.
    fn successor(&self, old: Option<&Saga>, input: Arc<str>, txn: Option<TxnId>) -> Saga {
        let mut saga = self.new_saga(input, txn);
        if let Some(old) = old.filter(|_| !self.rules.successor_forgets_signals()) {
            let repeats = old.mailbox.inbox.iter().filter(|one| one.txn.is_some());
            (saga.mailbox.seen, saga.mailbox.inbox) =
                (old.had().collect(), repeats.cloned().collect());
        }
        saga
    }
}
