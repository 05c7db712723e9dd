//! Holds the relay back after a journal was given up, until an operator has acknowledged the loss.
//!
//! The rows that were delivered in the lost time are in the table again. If a consumer's row of `once` is lost too, and its
//! work in another database is not, it would do that work twice. Such a consumer has committed a distributed transaction,
//! so the relay waits only if one of those may be lost.

use triumvir_adapter::outbox::RENEWED;
use triumvir_participant::Writes;
use triumvir_wire::batch_ids::says_batch;
use triumvir_wire::{ids, v1};

use crate::shared::Shared;
use crate::table::Answer;

/// The kinds of participants in which a consumer can have its rows of `once`.
const DATABASES: [&str; 2] = ["postgres", "mariadb"];

impl<T> Shared<T> {
    /// Notes in a new journal that the relay may have to wait, so that the next holder knows that, too.
    pub(crate) async fn note_renewal(&self, writes: &Writes) {
        let is_renewed = self.is_renewed.lock().await;
        self.marks.set(RENEWED, *is_renewed, writes).await;
    }

    /// Fails while the relay must wait. Once it has succeeded, it does so for the life of the journal.
    pub(crate) async fn check_repaired(&self, writes: &Writes) -> Answer<()> {
        let (name, mut is_renewed) = (&self.name, self.is_renewed.lock().await);
        if !*is_renewed {
            return Ok(());
        }
        let status = self.client.newest_status().await;
        let status = status.map_err(|failure| failure.to_string())?;
        // The loss was recorded before the new journal, so a replica that has a session with this holder knows it.
        let mut all = status.participants.iter();
        if !all.any(|one| one.name == *name && one.session && !one.replaced) {
            return Err("the cluster has not said yet whether commits are lost".to_owned());
        }
        if let Some(database) = holding(&status, name) {
            return Err(format!(
                "it is held, because {database} may have lost transactions of consumers, which would handle a row twice. \
                 Repair those, and then run `triumvir participant acknowledge {name} --because TEXT`"
            ));
        }
        self.marks.set(RENEWED, false, writes).await;
        *is_renewed = false;
        Ok(())
    }
}

/// The database because of which the relay of `name` waits. That can be another one than `name`.
fn holding<'a>(status: &'a v1::StatusResponse, name: &str) -> Option<&'a str> {
    if !status.losses.iter().any(|loss| loss.participant == name) {
        return None;
    }
    let is_behind = |database: &str| {
        let (mut losses, mut findings) = (status.losses.iter(), status.findings.iter());
        // What another refused journal lacks is not recorded yet.
        losses.any(|loss| loss.participant == database && has_clients(loss))
            || database != name
                && findings
                    .any(|one| one.kind == "journal-old" && one.critical && one.subject == database)
    };
    let mut all = status.participants.iter();
    let behind = all.find(|one| DATABASES.contains(&&*one.kind) && is_behind(&one.name))?;
    Some(&behind.name)
}

/// Whether `loss` counts a transaction that is not known to be a batch. The command of revision ebf3a2f2 records those, too.
fn has_clients(loss: &v1::Loss) -> bool {
    let txns = loss.txns.iter();
    let batches = txns.filter(|txn| ids::txn("txns", txn).is_ok_and(says_batch));
    loss.count > batches.count() as u64
}

#[cfg(test)]
mod tests {
    use triumvir_client::TxnId;
    use triumvir_wire::batch_ids::mark_batch;

    use super::*;

    #[test]
    fn only_a_database_with_a_loss_waits_and_only_for_transactions_of_clients() {
        let mut status = v1::StatusResponse::default();
        for (name, kind) in [
            ("orders", "postgres"),
            ("stock", "mariadb"),
            ("events", "nats"),
        ] {
            status
                .participants
                .resize_with(status.participants.len() + 1, Default::default);
            let added = status.participants.last_mut().unwrap();
            (added.name, added.kind) = (name.into(), kind.into());
        }
        let client = TxnId::from_u128(1);
        let loss = |name: &str, txn| v1::Loss {
            participant: name.into(),
            count: 1,
            txns: vec![ids::txn_bytes(txn)],
            ..v1::Loss::default()
        };
        status.losses = vec![loss("stock", client)];
        assert_eq!(holding(&status, "orders"), None);
        status.losses.push(loss("orders", mark_batch(client)));
        assert_eq!(holding(&status, "orders"), Some("stock"));
        status.losses[0] = loss("events", client);
        assert_eq!(holding(&status, "orders"), None);
        status.findings.push(v1::Finding {
            kind: "journal-old".into(),
            subject: "stock".into(),
            critical: true,
            ..v1::Finding::default()
        });
        assert_eq!(holding(&status, "orders"), Some("stock"));
    }
}
