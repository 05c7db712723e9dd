//! Whether a client whose certificate is limited may commit, abort or report under an id. The id may be somebody else's.

use triumvir_protocol::{TxnId, Verdict};
use triumvir_transport::Origin;
use triumvir_wire::{Code, Failure};

use super::Owner;
use crate::state::sagas::permit;

impl Owner {
    /// The attempt of a saga needs the permission of its workers. A transaction that starts or signals sagas needs
    /// the permission for that. Another client's transaction that is under way needs all its participants.
    pub(super) fn check_access(&self, txn: TxnId, origin: &Origin) -> Result<(), Failure> {
        let sagas = self.decisions.sagas();
        if let Some(saga) = sagas.attempts().get(&txn) {
            permit(origin, "worker", saga.kind())?;
        } else {
            let tied = [sagas.starts().get(&txn), sagas.signalled().get(&txn)];
            for saga in tied.into_iter().flatten().flatten() {
                permit(origin, "saga", saga.kind())?;
            }
        }
        let is_own = self.limited_clients.get(&txn).map(|uri| &**uri) == origin.limited_client();
        let coordinator = self.role.coordinator();
        let is_under_way = coordinator.is_some_and(|one| one.phase(txn).is_some());
        let entry = self.history.get(txn).filter(|_| is_under_way && !is_own);
        let (Some(entry), Some(caller)) = (entry, origin.identity()) else {
            return Ok(());
        };
        let mut names = entry.branches.keys().map(|id| self.directory.name(*id));
        names.try_for_each(|name| caller.check_use(&name))
    }

    /// A heuristic outcome pages, and stops the transaction's sagas. Unless the log says that the outside resource `name`
    /// has taken part, that needs the permission of their workers.
    pub(super) fn check_report(
        &self,
        name: &str,
        txn: TxnId,
        origin: &Origin,
    ) -> Result<(), Failure> {
        let verdict = self.decisions.verdict(name, txn, true);
        if matches!(verdict, Verdict::Commit | Verdict::Confirmed) {
            return Ok(());
        }
        if self.directory.id(name).is_some() {
            let detail = format!("{name:?} is a participant, not an outside resource");
            return Err(Failure::new(Code::Malformed, detail));
        }
        let starts = self.decisions.sagas().starts().contains_key(&txn);
        self.decisions.sagas_of(txn).iter().try_for_each(|saga| {
            let as_worker = permit(origin, "worker", saga.kind());
            as_worker.or_else(|refusal| match starts {
                true => permit(origin, "saga", saga.kind()),
                false => Err(refusal),
            })
        })
    }
}
