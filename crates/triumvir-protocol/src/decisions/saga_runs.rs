//! Applies the report of a worker that has run ahead. `sagas/ahead.rs` has the rules.

use std::borrow::Cow;
use std::sync::Arc;

use super::Decisions;
use super::sagas::Applied;
use crate::TxnId;
use crate::sagas::{Refusal, Release, Saga, SagaName};

impl Decisions {
    /// The saga of the attempt `txn`, as it will be after a Passed record with these results.
    pub(super) fn after_passing(
        &self,
        txn: TxnId,
        results: &[Arc<str>],
    ) -> Result<(&SagaName, Cow<'_, Saga>), Refusal> {
        let name = self.sagas.attempts().get(&txn).ok_or(Refusal::NotBound)?;
        let mut saga = Cow::Borrowed(self.sagas.get(name).ok_or(Refusal::NotBound)?);
        if !results.is_empty() {
            saga.to_mut()
                .pass(self.saga_rules(), results, self.sagas.now)?;
        }
        Ok((name, saga))
    }

    /// A wrong report ends the attempt, so that a Result which follows cannot count for another step.
    pub(super) fn apply_passed(&mut self, txn: TxnId, results: &[Arc<str>]) -> Applied {
        let name = self
            .sagas
            .attempts()
            .get(&txn)
            .ok_or(Refusal::NotBound)?
            .clone();
        if !self.is_undecided(txn) {
            return Err(Refusal::TransactionOver);
        }
        let running = self.sagas.get(&name).filter(|saga| saga.runs_ahead());
        let first = running.and_then(Saga::witnessed);
        let (rules, now) = (self.saga_rules(), self.sagas.now);
        let passed = self.change_saga(&name, |saga| saga.pass(rules, results, now));
        if let Some(Err(refusal)) = passed {
            let how = match refusal {
                Refusal::TooLarge => Release::TookEffect,
                _ => Release::Stuck,
            };
            return self.apply_release(txn, &how(refusal.to_string().into()), None);
        }
        if let Some(((list, at), trails)) = first.zip(self.sagas.trails_mut(name.kind())) {
            (at..at + results.len()).for_each(|at| trails.note((list, at), false));
            self.sagas.count(name.kind(), |counts| {
                counts.committed += results.len() as u64
            });
        }
        Ok(None)
    }
}
