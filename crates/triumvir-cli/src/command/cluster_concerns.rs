//! The part of `triumvir cluster status` that names what is wrong although the cluster commits.

use serde::Serialize;
use triumvir_client::{Client, StatusResponse};
use triumvir_terminal::{concerns, sagas};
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
    stuck_sagas: Option<u64>,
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
            stuck_sagas: None,
            lines,
        }
    }

    pub(super) async fn add_sagas(&mut self, client: &Client) {
        let kinds = match sagas::counts(client).await {
            Ok((kinds, _)) => kinds,
            Err(failure) => {
                return self.lines.push(format!(
                    "it is not known whether sagas are stuck: {failure}"
                ));
            }
        };
        self.stuck_sagas = Some(kinds.iter().map(|kind| kind.stuck).sum());
        for kind in kinds {
            let name = kind.name;
            for (number, state) in [(kind.stuck, "stuck"), (kind.failing, "failing")] {
                if number > 0 {
                    self.lines.push(format!(
                        "{} {state}: `triumvir saga list --kind {name} --{state}`",
                        sagas::number(number)
                    ));
                }
            }
            if kind.unclaimed_millis > sagas::UNCLAIMED_MILLIS {
                let waited = view::millis(kind.unclaimed_millis);
                self.lines.push(format!(
                    "a saga of the kind {name} has waited {waited} for a worker"
                ));
            }
        }
    }
}
