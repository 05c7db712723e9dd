//! Makes sagas stuck whose steps may not be as the log says: after a heuristic outcome, or a restore of the cluster.

use std::sync::Arc;

use super::Decisions;
use crate::sagas::{Binding, Saga, SagaName, Stuck};
use crate::{ParticipantId, Record, TxnId};

impl Decisions {
    /// The branch of `txn` at `place` may not have ended as decided.
    pub(super) fn doubt_sagas(&mut self, txn: TxnId, place: &str, how: &str) {
        self.stop_sagas(
            txn,
            &format!("transaction {txn} has a heuristic outcome at {place}: {how}"),
        );
    }

    /// Makes the open sagas of `txn` stuck, even if they have gone on.
    pub(super) fn stop_sagas(&mut self, txn: TxnId, why: &str) {
        if self.rules.never_stuck() {
            return;
        }
        for name in self.sagas_of(txn) {
            self.change_saga(&name, |saga| {
                saga.stuck = Some(Stuck::Damaged(Record::cut(why).into()))
            });
        }
    }

    /// The open sagas that `txn` starts, or of which it is or was an attempt.
    #[doc(hidden)]
    #[must_use]
    pub fn sagas_of(&self, txn: TxnId) -> Vec<SagaName> {
        let mut names = self.bound_sagas(txn);
        if names.is_empty() {
            names.extend(self.sagas.saga_of(txn));
        }
        names
    }

    /// The same for a participant.
    pub(super) fn doubt_sagas_at(&mut self, txn: TxnId, participant: ParticipantId, how: &str) {
        let name = self
            .registry
            .get(&participant)
            .map(|known| known.name.clone());
        self.doubt_sagas(txn, &name.unwrap_or_default(), how);
    }

    /// A commit ends without the confirmations of removed participants.
    pub(super) fn doubt_sagas_at_removed(&mut self, txn: TxnId, voters: &[ParticipantId]) {
        if self.sagas.is_bound(txn) {
            for removed in self.removed_among(voters) {
                self.doubt_sagas_at(
                    txn,
                    removed,
                    "it was removed, perhaps before it had committed",
                );
            }
        }
    }

    /// The lost cluster may have started the sagas of the times since.
    fn lose_schedules(&mut self) {
        for (name, mut schedule) in self.sagas.schedules().clone() {
            schedule
                .next
                .take_if(|_| !self.rules.restored_schedule_runs());
            self.sagas.schedule(name, Some(schedule));
        }
    }

    /// The lost cluster may have moved every open saga on.
    pub(super) fn lose_sagas(&mut self) {
        self.sagas.fetch_all();
        self.lose_schedules();
        let open = self
            .sagas
            .all()
            .iter()
            .filter(|(_, saga)| saga.ended.is_none());
        let open: Vec<_> = open.map(|(name, _)| name.clone()).collect();
        let behind: Arc<str> = "the cluster was restored: later steps may have run".into();
        let runs = self.rules.restored_saga_runs();
        for name in open {
            // An operator cannot see a commit that an outside resource still owes.
            let bound = self.sagas.get(&name).and_then(Saga::binding);
            let stays = bound.is_some_and(|bound| self.is_known_to_commit(bound.txn))
                && !self.rules.restore_drops_commit();
            let is_child = |saga: &Saga| saga.starting.is_some() && saga.family.parent.is_some();
            if !stays && self.sagas.get(&name).is_some_and(is_child) {
                // Its parent does not know it, and may start it again.
                self.sagas.put(&name, None);
            }
            self.change_saga(&name, |saga| {
                let starting = saga.starting.take_if(|_| !stays);
                saga.replaces.take_if(|_| !stays);
                let mut why = match (starting, saga.attempt.take_if(|_| !stays)) {
                    (Some(Binding { txn, .. }), _) => {
                        format!("{behind}. Or it never started, if {txn} has not committed").into()
                    }
                    (_, Some(attempt)) => format!(
                        "{behind}. The last known attempt is {}",
                        attempt.binding.txn
                    )
                    .into(),
                    (None, None) => behind.clone(),
                };
                if let Some(before) = saga.stuck.as_ref().map(Stuck::why) {
                    why = Record::cut(&format!("{why}. Before that, {before}")).into();
                }
                if !runs {
                    (saga.stuck, saga.restored) = (Some(Stuck::Damaged(why)), true);
                }
            });
        }
    }
}
