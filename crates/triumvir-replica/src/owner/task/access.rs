//! Whether a client whose certificate is limited may commit, abort or report under an id. The id may be somebody else's.

use std::sync::{Arc, Weak};

use triumvir_protocol::sagas::SagaName;
use triumvir_protocol::{TxnId, Verdict};
use triumvir_transport::{Identity, Origin};
use triumvir_wire::{ApiError, Code};

use super::Owner;
use crate::state::sagas::permit;

/// A call of a limited client that has passed the check, and may not have reached the owner yet.
pub(super) struct Admitted {
    txn: TxnId,
    origin: Origin,
    call: Weak<()>,
}

impl Owner {
    /// Admits a call. The check stays true for as long as the caller keeps the result.
    pub(super) fn on_access(&mut self, txn: TxnId, origin: Origin) -> Result<Arc<()>, ApiError> {
        self.check_access(txn, &origin)?;
        let kept = Arc::new(());
        let call = Arc::downgrade(&kept);
        self.admitted.retain(|one| one.call.strong_count() > 0);
        self.admitted.push(Admitted { txn, origin, call });
        Ok(kept)
    }

    /// Refuses a start or a signal in a transaction that a client without the permission for `saga` is ending already.
    pub(super) fn check_tie(&self, txn: TxnId, saga: &SagaName) -> Result<(), ApiError> {
        let admitted = self.admitted.iter();
        let admitted = admitted.filter(|one| one.txn == txn && one.call.strong_count() > 0);
        let committing = self.limited_clients.get(&txn).map(|uri| &**uri);
        let uris = admitted.map(|one| one.origin.uri()).chain(committing);
        let mut clients = uris.filter_map(|uri| uri.parse::<Identity>().ok());
        match clients.find(|client| client.check_use(&format!("saga.{}", saga.kind())).is_err()) {
            Some(client) => {
                let detail = format!("{saga}: {client} has asked to end the transaction {txn}");
                Err(ApiError::new(Code::SagaConflict, detail))
            }
            None => Ok(()),
        }
    }

    /// The attempt of a saga needs the permission of its workers. A transaction that starts or signals sagas needs
    /// the permission for that. Another client's transaction that is under way needs all its participants.
    fn check_access(&self, txn: TxnId, origin: &Origin) -> Result<(), ApiError> {
        let sagas = self.decisions.sagas();
        if let Some(saga) = sagas.attempts().get(&txn) {
            permit(origin, "worker", saga.kind())?;
        } else {
            let tied = [sagas.starts().get(&txn), sagas.signalled().get(&txn)];
            let proposed = self.parts.sagas.proposed_in(txn);
            for saga in tied.into_iter().flatten().flatten().chain(proposed) {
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
        names.try_for_each(|name| Ok(caller.check_use(&name)?))
    }

    /// A heuristic outcome pages, and stops the transaction's sagas. Unless the log says that the outside resource `name`
    /// has taken part, that needs the permission of their workers.
    pub(super) fn check_report(
        &self,
        name: &str,
        txn: TxnId,
        origin: &Origin,
    ) -> Result<(), ApiError> {
        let verdict = self.decisions.verdict(name, txn, true);
        if matches!(verdict, Verdict::Commit | Verdict::Confirmed) {
            return Ok(());
        }
        if self.directory.id(name).is_some() {
            let detail = format!("{name:?} is a participant, not an outside resource");
            return Err(ApiError::new(Code::Malformed, detail));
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
