//! Watches what applications do in the database: which have committed, and which have left their work behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use triumvir_protocol::{HorizonNotice, TxnId};

use super::{Carrier, News, Offers};

/// For so long after the leader's request, an application may still commit by itself.
const GRACE: Duration = Duration::from_millis(250);

/// The first pause before a marker is looked for again.
const AGAIN: Duration = Duration::from_millis(4);

/// How many markers one query asks for. For a longer list, MySQL only estimates which index is best.
const BATCH_MAX: usize = 100;

/// Work that two lists in a row have is abandoned.
pub(crate) const LIST_EVERY: Duration = Duration::from_secs(1);

const FORGET_EVERY: Duration = Duration::from_secs(30);

/// Reports each `expected` transaction as committed or as overdue.
pub(super) async fn markers(
    carrier: &dyn Carrier,
    mut expected: UnboundedReceiver<TxnId>,
    tell: &UnboundedSender<News>,
) {
    let (mut waiting, mut new) = (BTreeMap::<TxnId, Instant>::new(), Vec::new());
    loop {
        let youngest = waiting.values().max().map(Instant::elapsed);
        let pause = youngest.map_or(Duration::MAX, |age| age.max(AGAIN));
        if timeout(pause, expected.recv_many(&mut new, usize::MAX)).await == Ok(0) {
            return;
        }
        let asked = Instant::now();
        waiting.extend(new.drain(..).map(|txn| (txn, asked)));
        for txns in Vec::from_iter(waiting.keys().copied()).chunks(BATCH_MAX) {
            match carrier.committed(txns).await {
                Ok(committed) if committed.is_empty() => {}
                Ok(committed) => {
                    committed.iter().for_each(|txn| _ = waiting.remove(txn));
                    let _ = tell.send(News::Committed(committed));
                }
                Err(error) => tracing::debug!(%error, "cannot read the markers of carried work"),
            }
        }
        let overdue = waiting.iter().filter(|(_, since)| asked - **since >= GRACE);
        let overdue: Vec<_> = overdue.map(|(txn, _)| *txn).collect();
        overdue.iter().for_each(|txn| _ = waiting.remove(txn));
        if !overdue.is_empty() {
            let _ = tell.send(News::Overdue(overdue));
        }
    }
}

/// Needs no replica, so that the participants can finish such work among themselves.
pub(super) async fn abandoned(
    carrier: &dyn Carrier,
    offers: &Offers,
    tell: &UnboundedSender<News>,
) {
    let mut before = BTreeSet::new();
    loop {
        if offers.were_made() {
            match carrier.prepared().await {
                Ok(mut listed) => {
                    let known = std::mem::replace(
                        &mut before,
                        listed.iter().map(|(txn, _)| *txn).collect(),
                    );
                    listed.retain(|(txn, _)| known.contains(txn));
                    if !listed.is_empty() {
                        let _ = tell.send(News::Abandoned(listed));
                    }
                }
                Err(error) => tracing::debug!(%error, "cannot list carried work"),
            }
        }
        sleep(LIST_EVERY).await;
    }
}

pub(super) async fn forget(
    carrier: &dyn Carrier,
    offers: &Offers,
    mut notices: watch::Receiver<HorizonNotice>,
) {
    while notices.changed().await.is_ok() {
        let over = notices.borrow_and_update().clone();
        if offers.were_made() && offers.may_write() {
            if let Err(error) = carrier.forget(&over).await {
                tracing::warn!(%error, "cannot delete the old markers of carried work; trying again");
            }
            sleep(FORGET_EVERY).await;
        }
    }
}
