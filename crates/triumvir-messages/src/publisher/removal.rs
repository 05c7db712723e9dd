//! How messages leave the outbox: the broker confirms them, or an operator drops them.

use std::sync::atomic::Ordering;

use triumvir_participant::{Decision, TxnId};

use super::{Ended, reach};
use crate::Mark;
use crate::journal::{LastBatch, Waiting};
use crate::records::Broker;
use crate::selection::ROWS_MAX;
use crate::shared::{Doubt, Link, Shared};
use crate::usage::Size;

impl<B: Broker> Shared<B> {
    /// Drops the messages of a transaction that are in the outbox, because an operator says so.
    ///
    /// From a batch of an application's outbox, it drops only those with one cause, unless the broker is down. A batch in
    /// doubt is never split. If only an operator can end the doubt, `ended` applies to the whole batch.
    pub(crate) async fn settle(&self, txn: TxnId, ended: Decision) -> bool {
        self.try_to_settle(txn, ended).await.unwrap_or(false)
    }

    async fn try_to_settle(&self, txn: TxnId, ended: Decision) -> Result<bool, Ended> {
        let mut doubt = self.outbox.lock().await;
        let (mut waiting, open) = (self.journal.waiting_of(txn)?, self.journal.last_batch()?);
        if !waiting.iter().any(|one| open.contains(one)) {
            if waiting.iter().any(Waiting::is_merged)
                && !matches!(*self.link.borrow(), Link::Down(_))
            {
                let share = self.refused.share(txn);
                waiting.retain(|one| share.binary_search(&one.number).is_ok());
                if waiting.is_empty() {
                    return Ok(false);
                }
            }
            self.remove(waiting, Vec::new(), None).await?;
            self.has_dropped.store(true, Ordering::SeqCst);
            return Ok(true);
        }
        if *doubt == Doubt::Broker {
            return Ok(false);
        }
        let mut members = self.journal.members(&open)?;
        self.refused.remove(&members);
        if ended == Decision::Commit {
            members.clear();
        }
        self.remove(members, Vec::new(), Some(&open.closed()))
            .await?;
        *doubt = Doubt::Broker;
        self.committed.notify_one();
        Ok(true)
    }

    /// Drops the messages with these numbers, because an operator says so. Returns how many were dropped, and how many
    /// stay because they are in a batch in doubt. `None` if that is not known.
    pub(crate) async fn drop_messages(&self, numbers: &[u64]) -> Option<(u64, u64)> {
        let (mut dropped, mut spared) = (0, 0);
        for some in numbers.chunks(ROWS_MAX) {
            let _outbox = self.outbox.lock().await;
            let (open, mut found) = (self.journal.last_batch().ok()?, Vec::new());
            for number in some {
                match self.journal.message(*number).ok()? {
                    Some(one) if open.contains(&one) => spared += 1,
                    one => found.extend(one),
                }
            }
            dropped += found.len() as u64;
            self.remove(found, Vec::new(), None).await.ok()?;
            self.has_dropped.store(true, Ordering::SeqCst);
        }
        Some((dropped, spared))
    }

    /// Removes confirmed messages from the outbox, and replaces the last batch.
    pub(super) async fn confirm(
        &self,
        confirmed: Vec<Waiting>,
        marks: Vec<Mark>,
        batch: Option<&LastBatch>,
    ) -> Result<(), Ended> {
        let count = confirmed.len() as u64;
        if count > 0 {
            self.outage.end();
            reach("messages::before-confirmed-forced");
        }
        self.remove(confirmed, marks, batch).await?;
        metrics::counter!("triumvir_messages_published_total").increment(count);
        Ok(())
    }

    async fn remove(
        &self,
        ended: Vec<Waiting>,
        marks: Vec<Mark>,
        batch: Option<&LastBatch>,
    ) -> Result<(), Ended> {
        let writes = self.writes.get().ok_or(Ended::Stopping)?;
        let write = self.journal.confirm(&ended, marks, batch);
        writes.force(write).await.map_err(|_| Ended::Stopping)?;
        let mut size = Size::default();
        ended.iter().for_each(|one| size.add(one.size));
        self.usage.published(size);
        self.refused.remove(&ended);
        self.backlog.remove(&ended);
        Ok(())
    }
}
