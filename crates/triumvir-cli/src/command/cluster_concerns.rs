//! The part of `triumvir cluster status` that names what is wrong although the cluster commits.

use serde::Serialize;
use triumvir_client::StatusResponse;
use triumvir_terminal::concerns;
use triumvir_wire::v1::Loss;

use crate::view;

#[derive(Debug, Serialize)]
pub(super) struct Concerns {
    /// Commits that databases may have lost, until an operator acknowledges that.
    losses: Vec<LossView>,
    refused_certificates: Vec<RefusedView>,
    /// Whether the cluster was restored, and `triumvir backup close` is still missing.
    restore_unfinished: bool,
    /// The same as text, and what else follows from the rest of the report.
    #[serde(skip)]
    pub(super) lines: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct LossView {
    participant: String,
    why: String,
    /// 0 if it is unknown which transactions are lost.
    count: u64,
    /// The latest first.
    transactions: Vec<String>,
}

#[derive(Debug, Serialize)]
struct RefusedView {
    caller: String,
    expired: bool,
    ago_millis: u64,
}

impl LossView {
    pub(super) fn new(loss: &Loss) -> Self {
        Self {
            participant: loss.participant.clone(),
            why: loss.why.clone(),
            count: loss.count,
            transactions: loss.txns.iter().map(|txn| view::txn_text(txn)).collect(),
        }
    }
}

impl Concerns {
    pub(super) fn new(statuses: &[&StatusResponse], best: Option<&StatusResponse>) -> Self {
        let losses = best.map_or(&[][..], |best| &best.losses);
        let refused = concerns::refused(statuses);
        let restore_unfinished = best.is_some_and(|best| best.restore_unfinished);
        let mut lines = Vec::new();
        for loss in losses {
            lines.push(format!("{}: {}", concerns::loss_text(loss), loss.why));
            if loss.count > 0 {
                lines.push("  `triumvir cluster status --output json` lists them".to_owned());
            }
            let command = concerns::acknowledge_command(loss);
            lines.push(format!("  when the data is right again: `{command}`"));
        }
        let participants = best.into_iter().flat_map(|best| &best.participants);
        for down in participants.filter(|one| one.away && !one.session) {
            let locks = match concerns::is_database(&down.kind) {
                true => {
                    "\n  what applications have prepared there stays locked, and is not counted above"
                }
                false => "",
            };
            let name = &down.name;
            lines.push(format!(
                "{name} is down: new transactions that name it are refused{locks}"
            ));
        }
        lines.extend(refused.iter().map(concerns::refused_text));
        if restore_unfinished {
            lines.push("the restore is unfinished: `triumvir backup undecided`, then `triumvir backup close`".to_owned());
        }
        let refused = refused.into_iter().map(|one| RefusedView {
            caller: one.caller,
            expired: one.expired,
            ago_millis: one.ago_millis,
        });
        Self {
            losses: losses.iter().map(LossView::new).collect(),
            refused_certificates: refused.collect(),
            restore_unfinished,
            lines,
        }
    }
}
