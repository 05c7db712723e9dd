//! A commit that outlasts a participant that is down, unless it holds locks. clients/answers.json has its cases.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_protocol::TxnId;
use triumvir_wire::{Applied, Code, Failure, ids, v1};

use crate::call::{min_time, pauses};
use crate::{Client, CommitError, Committed, Transaction, commit};

fn request(
    transaction: Transaction,
    (txn, first_attempt): (TxnId, TxnId),
) -> Result<v1::CommitRequest, Failure> {
    Ok(v1::CommitRequest {
        txn: ids::txn_bytes(txn),
        first_attempt: ids::txn_bytes(first_attempt),
        ..transaction.into_request()?
    })
}

impl Client {
    /// Sends proved votes, for the crate `triumvir`. [`Applied::Applied`] says that the application may commit.
    #[doc(hidden)]
    pub async fn record_votes(&self, transaction: Transaction, ids: (TxnId, TxnId)) -> Applied {
        let Ok(mut request) = request(transaction, ids) else {
            return Applied::NotApplied;
        };
        request.wait = v1::Wait::Recorded.into();
        match commit::send(self.replicas(), &request, self.deadline()).await {
            Ok(response) if response.recorded && response.txn == request.txn => Applied::Applied,
            Err(error) if !error.maybe_applied => Applied::NotApplied,
            Ok(_) | Err(_) => Applied::Unknown,
        }
    }

    /// Commits under the new id `txn`, for the crate `triumvir`. The application has prepared work at `locked`.
    #[doc(hidden)]
    pub async fn commit_patiently(
        &self,
        transaction: Transaction,
        (txn, first_attempt): (TxnId, TxnId),
        mut locked: &[String],
    ) -> Result<Committed, CommitError> {
        let mut is_in_doubt = !transaction.fresh;
        let request = request(transaction, (txn, first_attempt))?;
        let deadline = self.deadline();
        let last_start = deadline - min_time(deadline);
        let mut pauses = pauses(Duration::from_millis(50), Duration::from_millis(500));

        loop {
            let error = match commit::send(self.replicas(), &request, deadline).await {
                Ok(response) => return commit::conclude(response, txn, 1),
                Err(error) => error,
            };
            is_in_doubt |= error.maybe_applied;
            let is_down = error.last.code == Code::ParticipantAway;
            if is_down && is_in_doubt && !locked.is_empty() {
                // An earlier request may still be on its way, so only an abort can tell.
                match self.abort_at(txn, locked).await {
                    Ok(report) if report.applied() == Applied::NotApplied => is_in_doubt = false,
                    Ok(_) => locked = &[],
                    Err(last) => return Err(CommitError::unknown(txn, last)),
                }
            }
            let pause = pauses.next().unwrap_or_default();
            if !(is_down && locked.is_empty() && Instant::now() + pause < last_start) {
                return Err(match is_in_doubt {
                    true => CommitError::unknown(txn, error.last),
                    false => CommitError::Refused(error.last),
                });
            }
            sleep(pause).await;
        }
    }
}
