//! The fields in the JSON of `triumvir cluster status` with details of what is wrong although the cluster commits.

use serde::Serialize;
use triumvir_client::StatusResponse;
use triumvir_wire::batch_ids::says_batch;
use triumvir_wire::ids;
use triumvir_wire::v1::Loss;

use crate::view;

#[derive(Debug, Serialize)]
pub(super) struct Concerns {
    /// Commits that databases may have lost, until an operator acknowledges that.
    losses: Vec<LossView>,
    refused_certificates: Vec<RefusedView>,
    /// Whether the cluster was restored, and `triumvir backup close` is still missing.
    restore_unfinished: bool,
    /// `None` if the cluster has not told. It tells only operators.
    pub(super) stuck_sagas: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(super) struct LossView {
    participant: String,
    why: String,
    /// 0 if it is unknown which transactions are lost.
    count: u64,
    /// The latest first.
    transactions: Vec<String>,
    /// Those of them that are batches of an outbox's relay.
    batches: Vec<String>,
}

#[derive(Debug, Serialize)]
struct RefusedView {
    caller: String,
    expired: bool,
    ago_millis: u64,
}

impl LossView {
    pub(super) fn new(loss: &Loss) -> Self {
        let txns = loss.txns.iter();
        let batches = txns.filter(|txn| ids::txn("txns", txn).is_ok_and(says_batch));
        Self {
            participant: loss.participant.clone(),
            why: loss.why.clone(),
            count: loss.count,
            transactions: loss.txns.iter().map(|txn| view::txn_text(txn)).collect(),
            batches: batches.map(|txn| view::txn_text(txn)).collect(),
        }
    }
}

impl Concerns {
    pub(super) fn new(statuses: &[&StatusResponse], best: Option<&StatusResponse>) -> Self {
        let losses = best.map_or(&[][..], |best| &best.losses);
        let refused = triumvir_findings::refused(statuses);
        let restore_unfinished = best.is_some_and(|best| best.restore_unfinished);
        let refused = refused.into_iter().map(|one| RefusedView {
            caller: one.caller,
            expired: one.expired,
            ago_millis: one.ago_millis,
        });
        Self {
            losses: losses.iter().map(LossView::new).collect(),
            refused_certificates: refused.collect(),
            restore_unfinished,
            stuck_sagas: None,
        }
    }
}
