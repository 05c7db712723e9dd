//! Holds the lock without which no application can prove a vote, and tells the replicas its number.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use triumvir_protocol::Horizon;
use triumvir_wire::{ids, v1};

use super::Carrier;
use crate::journal::JournalEntry;
use crate::members::context::Context;
use crate::{ResourceError, Write};

const RENEW_EVERY: Duration = Duration::from_secs(2);

/// Within this time, the leader asks about a commit that an application has made, and its row is written.
const RECORDED: Duration = Duration::from_millis(250);

const STARTING: &str = "its adapter is starting";

/// What the sessions and the operator's calls share with [`Offers`].
#[derive(Debug)]
pub(crate) struct OfferState {
    /// `None` if the resource has no [`Carrier`].
    pub(crate) offer: watch::Sender<Option<v1::CarriedOffer>>,
    /// From when on no commit lacks its row. `None` while the lock may be held.
    quiet: watch::Sender<Option<Instant>>,
}

impl OfferState {
    pub(crate) fn new(has_carrier: bool) -> Self {
        Self {
            offer: watch::Sender::new(has_carrier.then(|| refusal(STARTING))),
            quiet: watch::Sender::new(Some(Instant::now())),
        }
    }

    /// Waits for the rows of a drained participant. A dump from before them would have an old journal.
    pub(crate) async fn until_quiet(&self) {
        let mut quiet = self.quiet.subscribe();
        let withdrawn = timeout(RENEW_EVERY, quiet.wait_for(Option::is_some)).await;
        let from = withdrawn.ok().and_then(|seen| *seen.ok()?);
        sleep_until(from.unwrap_or_else(Instant::now)).await;
    }
}

#[derive(Debug)]
pub(crate) struct Offers {
    context: Arc<Context>,
    carrier: Arc<dyn Carrier>,
    /// The restore bound of the cluster that has accepted this holder. `None` before that, and while it joins another.
    cluster: watch::Sender<Option<Horizon>>,
    /// The number of the lock, while that may be held.
    lock: Mutex<Option<i64>>,
}

impl Offers {
    pub(super) fn new(context: Arc<Context>, carrier: Arc<dyn Carrier>) -> Self {
        Self {
            context,
            carrier,
            cluster: watch::Sender::new(None),
            lock: Mutex::new(None),
        }
    }

    /// Offers to the cluster with this bound from now on.
    pub(crate) fn serve(&self, bound: Horizon) {
        self.cluster.send_replace(Some(bound));
    }

    /// Offers nothing until [`serve`](Self::serve). When this has succeeded, all work with a proved vote is prepared.
    pub(crate) async fn pause(&self) -> Result<(), ResourceError> {
        self.cluster.send_replace(None);
        self.withdraw(&mut *self.lock.lock().await, STARTING).await
    }

    /// Whether any holder of this journal has made an offer.
    pub(crate) fn were_made(&self) -> bool {
        self.context
            .rows
            .as_ref()
            .is_some_and(|rows| rows.has_carried_votes())
    }

    /// Whether the holder may write to its database for its own sake.
    pub(super) fn may_write(&self) -> bool {
        self.cluster.borrow().is_some() && !*self.context.drained.borrow()
    }

    pub(super) async fn keep(&self) {
        let mut drained = self.context.drained.subscribe();
        let mut cluster = self.cluster.subscribe();
        loop {
            let mut lock = self.lock.lock().await;
            if let Err(why) = self.renew(&mut lock).await
                && let Err(error) = self.withdraw(&mut lock, &why).await
            {
                tracing::debug!(%error, "cannot release the lock for carried votes");
            }
            drop(lock);
            tokio::select! {
                biased;
                _ = drained.changed() => {}
                _ = cluster.changed() => {}
                () = sleep(RENEW_EVERY) => {}
            }
        }
    }

    async fn renew(&self, lock: &mut Option<i64>) -> Result<(), String> {
        let (context, state) = (&self.context, &self.context.carried);
        let bound = (*self.cluster.borrow()).ok_or(STARTING)?;
        if *context.drained.borrow() {
            return Err("it is drained".to_owned());
        }
        let lock = *lock.get_or_insert_with(|| rand::random_range(1..i64::MAX));
        self.carrier.offer(lock).await?;
        state.quiet.send_replace(None);
        if !self.were_made() {
            let written = context
                .writes
                .force(Write::of(JournalEntry::CarriedVotes))
                .await;
            written.map_err(|error| error.to_string())?;
        }
        self.publish(v1::CarriedOffer {
            lock,
            restored: ids::horizon_bytes(bound),
            why_not: String::new(),
        });
        Ok(())
    }

    async fn withdraw(&self, lock: &mut Option<i64>, why: &str) -> Result<(), ResourceError> {
        self.publish(refusal(why));
        let quiet = &self.context.carried.quiet;
        // Nobody knows the number of a lock that was never offered.
        if let Some(number) = lock.filter(|_| quiet.borrow().is_none()) {
            self.carrier.withdraw(number).await?;
            quiet.send_replace(Some(Instant::now() + RECORDED));
            *lock = None;
        }
        Ok(())
    }

    fn publish(&self, offer: v1::CarriedOffer) {
        crate::network::store::update(&self.context.carried.offer, Some(offer));
    }
}

fn refusal(why: &str) -> v1::CarriedOffer {
    v1::CarriedOffer {
        why_not: why.to_owned(),
        ..v1::CarriedOffer::default()
    }
}
