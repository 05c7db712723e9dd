//! Where the owner's loop meets the part for sagas.

use triumvir_protocol::sagas::Refusal;
use triumvir_protocol::{Decision, OutsideRecord, Record, TxnId};

use super::Owner;

impl Owner {
    pub(super) fn advance_sagas(&mut self) {
        let (parts, cx) = &mut self.parts();
        if cx.leads() {
            parts.sagas.release_held(cx, &mut parts.abort_notices);
            let has_sagas = cx.decisions.sagas().now() > 0;
            parts
                .sagas
                .advance(cx, has_sagas && parts.lineage.is_confirmed(cx));
        }
    }

    pub(super) fn on_sagas_tick(&mut self) {
        let (parts, cx) = &mut self.parts();
        let may_move = parts.lineage.is_confirmed(cx);
        parts.sagas.on_tick(cx, &mut parts.abort_notices, may_move);
    }

    pub(super) fn on_saga_applied(&mut self, applied: Result<Option<TxnId>, Refusal>) {
        if let Ok(Some(ended)) = applied {
            self.on_transaction_applied(ended);
        }
        let (parts, cx) = &mut self.parts();
        parts.sagas.on_applied(cx, applied.map(drop));
    }

    /// Proposes records that have no time. If one may move a saga, the time goes before them.
    pub(super) fn propose_timeless(&mut self, records: Vec<Record>) {
        let (parts, cx) = &mut self.parts();
        let is_bound = |txn: &TxnId| cx.decisions.sagas().is_bound(*txn);
        let moves_saga = |record: &Record| match record {
            Record::End { txn, .. } | Record::Abort { txn, .. } => is_bound(txn),
            Record::Outside(OutsideRecord::Confirm { txns, .. }) => txns.iter().any(is_bound),
            _ => false,
        };
        if !records.iter().any(moves_saga) {
            return cx.proposals.extend(records);
        }
        parts.sagas.tick(cx);
        for record in &records {
            if let Record::End {
                txn,
                outcome: Decision::Commit,
            } = record
            {
                parts.sagas.expect_next_step(cx, *txn);
            }
        }
        cx.proposals.extend(records);
        cx.proposals.hurry_ends();
    }

    pub(super) fn update_saga_metrics(&mut self) {
        let (leads, now) = (self.role.epoch().is_some(), self.clock.saga_millis());
        self.saga_metrics
            .update(self.decisions.sagas(), leads, self.config.sagas_max, now);
    }
}
