//! Tells the cluster of commits that the store may have lost. It shows them until an operator acknowledges that.

use tokio::time::sleep;
use triumvir_client::TxnId;
use triumvir_protocol::{Loss, Record};
use triumvir_wire::{ids, v1};

use super::{Cluster, RETRY};

impl Cluster {
    /// Reports that the store may lack the committed `txns`, or unknown ones if there are none. `why` is a clause such as
    /// "the server was restored". Returns once the cluster has recorded this; only then may the adapter forget it.
    pub async fn report_loss(&self, why: &str, txns: impl IntoIterator<Item = TxnId>) {
        let mut txns: Vec<_> = txns.into_iter().collect();
        txns.sort_unstable();
        let count = txns.len() as u64;
        metrics::counter!("triumvir_adapter_maybe_lost_total").increment(count.max(1));
        let latest = txns.into_iter().rev().take(Loss::LISTED_MAX);
        let loss = v1::Loss {
            participant: self.participant.clone(),
            why: Record::cut(why).to_owned(),
            count,
            txns: latest.map(ids::txn_bytes).collect(),
        };
        while let Err(failure) = self.client.report_loss(&self.name, loss.clone()).await {
            tracing::warn!(%failure, "the cluster has not recorded the loss yet; trying again");
            sleep(RETRY).await;
        }
    }
}
