//! What `triumvir journal show` and `go-on` tell an operator about a journal, and about the commits that it lacks.

use std::collections::BTreeSet;

use serde::Serialize;
use triumvir_client::TxnId;
use triumvir_findings::may_lack_commits;
use triumvir_wire::batch_ids::says_batch;
use triumvir_wire::ids;
use triumvir_wire::v1::{self, CopyFault};

use super::compare::{Lacking, compare, is_comparable};
use super::{Journal, leader_status};
use crate::exit::Exit;
use crate::failure::Failure;

/// How many transactions the order to go on names. The cluster keeps the latest 10,000.
const NAMED_MAX: usize = 200_000;

/// The state of a journal, and what it lacks.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    participant: String,
    /// The address of the copy that has looked, and its database.
    copy: String,
    database: String,
    /// Why that copy cannot use the journal. `None` if it can.
    refused: Option<String>,
    /// Whether the command has given up the journal.
    given_up: bool,
    /// Whether the next three lists were made. They are if the journal has gone back, or was replaced.
    compared: bool,
    /// Committed elsewhere, and not in this database.
    lost: Vec<String>,
    /// Committed elsewhere, and prepared in this database.
    still_prepared: Vec<String>,
    /// Committed elsewhere, and the journal cannot say whether the work was done.
    to_check: Vec<String>,
    /// Those in `lost` and `to_check` that are batches of an outbox's relay, and no transactions of clients.
    batches: BTreeSet<String>,
    /// The participants whose journals are in a database, and are not known to have lost commits.
    intact: Vec<String>,
    /// The participants whose journals are not in a database. Only the leader can list transactions with these alone.
    not_compared: Vec<String>,
    /// Why the journals of other databases could not be read.
    unread: Vec<String>,
    /// The participants that may have lost commits, too. The same holds for them.
    also_lost: Vec<String>,
    #[serde(skip)]
    fault: CopyFault,
    /// Whether the participant is a broker or a service.
    #[serde(skip)]
    works_elsewhere: bool,
    /// Whether the participant is drained, and the journal was written during a drain.
    #[serde(skip)]
    is_drained: bool,
    /// Those in `lost` and `to_check`.
    #[serde(skip)]
    missing: Vec<TxnId>,
}

impl Report {
    /// Compares the journal with the others, if it has gone back.
    pub(super) async fn of(journal: &Journal<'_>) -> Result<Self, Failure> {
        let status = leader_status(journal.client).await;
        let status = status.ok_or_else(|| Failure::new(Exit::Unreachable, "no replica answers"))?;
        let current = || {
            status
                .participants
                .iter()
                .filter(|one| !one.replaced && !one.removed)
        };
        let mut report = Self {
            participant: journal.name.to_owned(),
            copy: journal.copy.clone(),
            database: journal.state.server.clone(),
            refused: journal.is_refused().then(|| journal.state.why.clone()),
            fault: journal.state.fault(),
            works_elsewhere: journal.state.works_elsewhere,
            is_drained: current().any(|one| one.name == journal.name && one.drained)
                && journal.state.drained,
            ..Self::default()
        };
        if is_comparable(&journal.state) {
            let others = current().map(|one| one.name.clone());
            let has_journal = |name: &String| {
                let mut copies = status.copies.iter();
                copies.any(|copies| copies.name == *name && copies.waiting.is_empty())
            };
            let (others, without): (Vec<_>, _) = others
                .filter(|name| name != journal.name)
                .partition(has_journal);
            let has_lost = |name: &&String| {
                let mut copies = status.copies.iter();
                status.losses.iter().any(|loss| loss.participant == **name)
                    || copies.any(|copies| copies.name == **name && may_lack_commits(copies))
            };
            report.also_lost = others.iter().filter(has_lost).cloned().collect();
            let intact = others.iter().filter(|name| !has_lost(name));
            report.intact = intact.cloned().collect();
            report.not_compared = without;
            report.set_lists(compare(journal, &others).await?);
        }
        Ok(report)
    }

    fn set_lists(&mut self, lacking: Lacking) {
        let texts = |txns: &[TxnId]| txns.iter().map(ToString::to_string).collect();
        self.lost = texts(&lacking.lost);
        self.still_prepared = texts(&lacking.still_prepared);
        self.to_check = texts(&lacking.to_check);
        self.missing = [lacking.lost, lacking.to_check].concat();
        self.missing.sort_unstable();
        let batches = self.missing.iter().filter(|txn| says_batch(**txn));
        self.batches = batches.map(ToString::to_string).collect();
        (self.unread, self.compared) = (lacking.unread, true);
    }

    /// Why the lists may be incomplete although an operator could change that.
    pub(super) fn unread(&self) -> Option<String> {
        (!self.unread.is_empty()).then(|| self.unread.join("; "))
    }

    /// What the cluster shall show as lost. Empty lists prove nothing, because not every transaction is in another
    /// journal. But a drained participant has committed nothing since its journal was complete.
    pub(super) fn loss(&self, because: &str) -> Option<v1::Loss> {
        // A database loses nothing with a batch, but the journal of a broker may have had the only copy of its messages.
        let is_loss = |txn: &&TxnId| self.works_elsewhere || !says_batch(**txn);
        let latest = self.missing.iter().rev().filter(is_loss).take(NAMED_MAX);
        (!self.is_drained || !self.missing.is_empty()).then(|| v1::Loss {
            why: format!("its journal was given up: {because}"),
            txns: latest.copied().map(ids::txn_bytes).collect(),
            ..v1::Loss::default()
        })
    }

    pub(super) fn set_given_up(&mut self) {
        self.given_up = true;
    }

    pub(super) fn text(&self) -> String {
        let (name, database) = (&self.participant, &self.database);
        let Some(why) = &self.refused else {
            return format!("the cluster accepts the journal of {name} in {database}");
        };
        let mut lines = vec![match self.given_up {
            true => format!("{name} works again, with a new journal in {database}"),
            false => format!("{name} cannot use the journal in {database}: {why}"),
        }];
        if self.compared {
            self.add_lists(&mut lines);
            self.add_batches(&mut lines);
            self.add_limits(&mut lines);
        }
        if matches!(
            self.fault,
            CopyFault::JournalMissing | CopyFault::JournalDamaged
        ) {
            let advice = match self.works_elsewhere {
                true => {
                    "It had the messages that were not published yet, or the reservations that were not confirmed yet. \
                     Compare the broker or service with your databases."
                }
                false => {
                    "If only its two tables were changed, nothing is. If your own tables were replaced too, or the database \
                     has gone back, compare them with the other databases."
                }
            };
            lines.push(format!(
                "\nThis journal cannot prove what is lost. {advice}"
            ));
        }
        lines.extend(self.next().map(|next| format!("\nnext: {next}")));
        lines.join("\n")
    }

    fn add_lists(&self, lines: &mut Vec<String>) {
        let lists = [
            (
                "lost",
                &self.lost,
                "Their clients were told committed. Enter their work again, or compensate it elsewhere.",
            ),
            (
                "still prepared",
                &self.still_prepared,
                "Their work is in the database. Never enter it again.",
            ),
            (
                "to check",
                &self.to_check,
                match self.works_elsewhere {
                    true => {
                        "The broker or service has probably got their work already. Repeat only what it lacks."
                    }
                    false => "Look for their rows, and treat only those without rows as lost.",
                },
            ),
        ];
        for (title, txns, advice) in lists {
            let txns = txns.iter().filter(|txn| !self.batches.contains(*txn));
            let txns: Vec<_> = txns.collect();
            // No source has all commits, so no number is the whole, and an empty list proves nothing.
            lines.push(match txns.len() {
                0 => format!("\n{title}: unknown, none was found"),
                count => format!("\n{title}: at least {count}"),
            });
            if !txns.is_empty() {
                lines.push(format!("  {advice}"));
            }
            lines.extend(txns.iter().map(|txn| format!("  {txn}")));
        }
    }

    fn add_batches(&self, lines: &mut Vec<String>) {
        if self.batches.is_empty() {
            return;
        }
        let advice = match self.works_elsewhere {
            true => {
                "Their messages have probably been published. Any others are lost, unless the database of their outbox \
                 has gone back too, and has the rows again."
            }
            false => {
                "Enter nothing for them. The rows that the outbox has again are delivered again. Other messages have \
                 gone out for commits that are lost and in no list: look for them in the broker, by their time."
            }
        };
        lines.push(format!("\nbatches of an outbox: {}", self.batches.len()));
        lines.push(format!("  They are the relay's own transactions. {advice}"));
        lines.extend(self.batches.iter().map(|txn| format!("  {txn}")));
    }

    /// Says what the lists cannot know.
    fn add_limits(&self, lines: &mut Vec<String>) {
        let name = &self.participant;
        if self.intact.is_empty() {
            lines.push(
                "\nNo other journal is intact. So if the leader has restarted since the loss, nothing knows the lost \
                 commits, and you must find them by their time."
                    .to_owned(),
            );
        }
        let blind = [&self.not_compared[..], &self.also_lost].concat();
        let alone = match blind.as_slice() {
            [] => "alone".to_owned(),
            others => format!("alone, or only with {}", others.join(", ")),
        };
        lines.push(format!(
            "\nThe lists can be incomplete. Other journals keep a day, and at most a million transactions. Those in which \
             {name} took part {alone} are listed only while the leader remembers them: the last 10,000 by default, for an \
             hour, and none from before its restart. Commits without the cluster are never listed."
        ));
        lines.extend(
            self.unread
                .iter()
                .map(|why| format!("They also lack those of {why}")),
        );
    }

    fn next(&self) -> Option<String> {
        let name = &self.participant;
        if self.given_up {
            let settle = match self.still_prepared.is_empty() {
                true => String::new(),
                false => format!(
                    "commit each of those that `triumvir participant orphans {name}` still lists after half a minute: \
                     `triumvir participant settle {name} TXN --as committed --because …`. Then, "
                ),
            };
            let acknowledge = format!(
                "when the data is right, run `triumvir participant acknowledge {name} --because …`"
            );
            return self.loss("").map(|_| settle + &acknowledge);
        }
        let command = match self.fault {
            CopyFault::JournalOld | CopyFault::JournalMissing | CopyFault::JournalDamaged => {
                format!(
                    "if this is the right database, stop the consumers of messages that write to it, and run `triumvir \
                     journal go-on {name} --because …`"
                )
            }
            CopyFault::JournalMoved => {
                format!(
                    "if the database has really moved, run `triumvir journal accept {name} --because …`"
                )
            }
            CopyFault::JournalForeign => {
                format!("if this is a staging copy, run `triumvir journal reset {name}`")
            }
            _ => return None,
        };
        Some(format!("{command}. Otherwise correct the URL"))
    }
}

#[cfg(test)]
mod tests {
    use triumvir_wire::batch_ids::mark_batch;

    use super::*;

    fn report(lost: Vec<TxnId>) -> Report {
        let mut report = Report {
            refused: Some("it has gone back".to_owned()),
            ..Report::default()
        };
        report.set_lists(Lacking {
            lost,
            ..Lacking::default()
        });
        report
    }

    #[test]
    fn an_empty_list_does_not_say_that_nothing_is_lost() {
        let text = report(Vec::new()).text();
        assert!(text.contains("lost: unknown"), "{text}");
    }

    #[test]
    fn batches_stand_apart_and_are_a_loss_only_for_a_broker() {
        let client = TxnId::from_u128(1);
        let mut report = report(vec![client, mark_batch(client)]);
        let text = report.text();
        assert!(text.contains("lost: at least 1\n"), "{text}");
        assert!(text.contains("batches of an outbox: 1\n"), "{text}");
        assert_eq!(report.loss("").unwrap().txns, [ids::txn_bytes(client)]);
        report.works_elsewhere = true;
        assert_eq!(report.loss("").unwrap().txns.len(), 2);
    }
}
