//! What the leader checks before it proposes a start or a signal.

use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Refusal, Release, SagaName, SagaRecord};
use triumvir_wire::{ApiError, Code};

use super::{Sagas, refusals};
use crate::owner::context::Context;
use crate::state::sagas::Change;

/// For so many milliseconds a start waits for another transaction that starts the same saga. Then it aborts that one,
/// whose client may have died.
const RIVAL_PATIENCE: u64 = 3000;

impl Sagas {
    pub(super) fn admit(
        &mut self,
        cx: &mut Context<'_>,
        Change { name, record, .. }: &Change,
    ) -> Result<(), ApiError> {
        if cx.shutdown.is_draining() {
            return Err(Code::Draining.into());
        }
        if self.proposed.len() >= cx.config.inflight_max {
            return Err(Code::Busy.into());
        }
        refusals::check_not_lost(cx)?;
        let (start, signal) = match record {
            SagaRecord::Start { txn, .. } => (Some(*txn), None),
            SagaRecord::Signal { wait, .. } => (None, Some(wait)),
            SagaRecord::Send { signal, start, .. } => {
                let txn = signal.txn.map(|bound| bound.txn);
                (start.as_ref().map(|_| txn), Some(&signal.name))
            }
            _ => return Ok(()),
        };
        let succeeds = match record {
            SagaRecord::Send { signal, .. } => cx.decisions.starts_successor(name, signal),
            _ => false,
        };
        let has_rival = start
            .map(|txn| self.settle_rivals(cx, name, txn, succeeds))
            .transpose()?;
        let sagas = cx.decisions.sagas();
        let is_new = || !sagas.knows(name) || succeeds || has_rival == Some(true);
        let start = start.filter(|_| is_new() && !self.starting.contains_key(name));
        let lacks_plan = start.is_some() || sagas.get(name).is_some_and(|saga| saga.plan.is_none());
        if lacks_plan && signal.is_some_and(|wait| self.plans.lack_wait(cx, name.kind(), wait)) {
            return Err(refusals::failure(name, Refusal::NoSuchWait));
        }
        if let Some(txn) = start {
            refusals::check_room(cx, name, txn, self.starting.len())?;
            self.starting.insert(name.clone(), txn);
            if txn.is_none() {
                self.workers.expect_start(cx, &self.plans, name.clone());
            }
        }
        Ok(())
    }

    /// Lets a start in `own` wait for another one. Aborts the transactions that would keep it from a successor's name.
    /// Returns whether it takes the place of a rival.
    fn settle_rivals(
        &mut self,
        cx: &mut Context<'_>,
        name: &SagaName,
        own: Option<TxnId>,
        succeeds: bool,
    ) -> Result<bool, ApiError> {
        let saga = cx.decisions.sagas().get(name);
        let is_rival = |txn: &TxnId| Some(*txn) != own;
        let rival = saga
            .and_then(|saga| Some(saga.starting?.txn))
            .filter(is_rival);
        let is_young =
            saga.is_some_and(|saga| cx.clock.saga_millis().abs_diff(saga.started) < RIVAL_PATIENCE);
        let is_proposed = self
            .starting
            .get(name)
            .copied()
            .flatten()
            .filter(is_rival)
            .is_some();
        if is_proposed || rival.is_some() && is_young {
            return Err(refusals::failure(name, Refusal::Undecided));
        }
        let in_the_way: Vec<_> = match saga {
            Some(saga) if saga.replaces.is_some() => rival.into_iter().collect(),
            Some(saga) if succeeds => saga.mailbox.late_senders().collect(),
            _ => Vec::new(),
        };
        for txn in in_the_way {
            if cx.decisions.is_undecided(txn) && !self.releasing.contains(&txn) {
                let why = format!("another transaction starts {name}");
                self.take_back(cx, txn, Release::Error(why.into()));
            }
        }
        Ok(rival.is_some())
    }
}
