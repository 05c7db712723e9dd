//! Keeps a client whose certificate names some participants from the transactions and the data of the others.

use triumvir_findings::NOT_PERMITTED;
use triumvir_protocol::TxnId;
use triumvir_transport::{Identity, Origin};
use triumvir_wire::{ApiError, v1};

use super::Service;
use crate::state::input::Input;

/// A caller whose certificate is limited.
pub(super) struct Limited(Identity);

impl Service {
    /// Runs `act`, which can change the transaction `txn`, if the caller may. `None` if this replica has stopped leading.
    pub(super) async fn if_permitted<T>(
        &self,
        (txn, origin): (TxnId, &Origin),
        act: impl Future<Output = Option<Result<T, ApiError>>>,
    ) -> Option<Result<T, ApiError>> {
        let _admitted = match origin.limited_client() {
            None => None,
            Some(_) => {
                let origin = origin.clone();
                let access = |reply| Input::Access { txn, origin, reply };
                match self.shared.ask(access).await? {
                    Ok(admitted) => Some(admitted),
                    Err(failure) => return Some(Err(failure)),
                }
            }
        };
        act.await
    }
}

impl Limited {
    /// Takes from `answer` what `origin` may not see.
    pub(super) fn filter<T: Answer>(origin: &Origin, mut answer: T) -> Result<T, ApiError> {
        if let Some(caller) = origin.limited_client().and_then(|_| origin.identity()) {
            answer.restrict(&Self(caller))?;
        }
        Ok(answer)
    }

    /// The reason of a NO can quote rows. Returns whether there was such a reason.
    fn hide_reason(&self, outcome: &mut Option<v1::Outcome>) -> bool {
        let Some(cause) = outcome.as_mut().and_then(|outcome| outcome.cause.as_mut()) else {
            return false;
        };
        let is_foreign = self.0.check_use(&cause.participant).is_err();
        let Some(no) = (cause.no.as_mut()).filter(|no| is_foreign && no.code != NOT_PERMITTED)
        else {
            return false;
        };
        no.detail.clear();
        cause.text = format!("{} voted NO", cause.participant);
        true
    }
}

/// An answer that can contain the data of participants.
pub(super) trait Answer {
    fn restrict(&mut self, caller: &Limited) -> Result<(), ApiError>;
}

impl Answer for v1::CommitResponse {
    /// A participant that the caller may not use has results only if another client has made this request first.
    fn restrict(&mut self, caller: &Limited) -> Result<(), ApiError> {
        caller.hide_reason(&mut self.outcome);
        let mut parts = self.results.iter();
        parts.try_for_each(|part| Ok(caller.0.check_use(&part.participant)?))
    }
}

impl Answer for v1::OutcomeResponse {
    fn restrict(&mut self, caller: &Limited) -> Result<(), ApiError> {
        caller.hide_reason(&mut self.outcome);
        Ok(())
    }
}

impl Answer for v1::TransactionDescription {
    /// The timeline repeats the reasons.
    fn restrict(&mut self, caller: &Limited) -> Result<(), ApiError> {
        let is_foreign = |branch: &v1::Branch| caller.0.check_use(&branch.participant).is_err();
        if caller.hide_reason(&mut self.outcome) || self.branches.iter().any(is_foreign) {
            self.timeline.clear();
            self.not_carried.clear();
        }
        Ok(())
    }
}
