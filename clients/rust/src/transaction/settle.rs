//! Finds out how a transaction with an unknown outcome has ended.

use triumvir_client::{Applied, CommitError, TxnId};

use crate::one_phase::{is_key, is_key_of};
use crate::{Database, Error, Triumvir};

impl Triumvir {
    /// Aborts the transaction of an [`Error::Unknown`] unless it is committed, and returns whether it is committed.
    ///
    /// After [a one-phase commit](crate::Builder::one_phase), this asks `database`, and must be called within an hour. Any other
    /// database than the one that the error's text names refuses the id. For all other ids,
    /// this asks the cluster, and does not use `database`. The client need not have the setting.
    ///
    /// # Errors
    ///
    /// [`Error::Unknown`] again, if nobody has answered within the patience, or the outcome has expired.
    pub async fn settle<D>(&self, database: &Database<D>, txn: TxnId) -> Result<bool, Error> {
        let cluster = &self.cluster;
        if is_key(txn) {
            if !is_key_of(txn, &database.name) {
                let why = format!(
                    "it is no one-phase commit of the database {}",
                    database.name
                );
                return Err(Error::unknown(txn, why));
            }
            return database.commits.settle(None, txn, cluster.patience).await;
        }
        let client = cluster.client.with_timeout(cluster.patience);
        let report = client.decide(txn).await.map_err(|failure| {
            let last = failure.with_applied(Applied::Unknown);
            Error::of_commit(CommitError::Unknown { txn, last })
        })?;
        match report.applied() {
            Applied::Applied => Ok(true),
            Applied::NotApplied => Ok(false),
            _ => {
                let parts = report
                    .ended_otherwise
                    .iter()
                    .map(|part| format!("; {part}"));
                let (state, parts) = (report.state, String::from_iter(parts));
                Err(Error::unknown(
                    txn,
                    format!("its state is {state:?}{parts}"),
                ))
            }
        }
    }
}
