//! What replicas learn about the store behind this participant, apart from the commit protocol: whether it can be
//! used, and what applications have prepared there without a vote.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};
use triumvir_wire::{ids, v1};

use crate::members::context::Context;

/// How often the store's state is read.
const READ_EVERY: Duration = Duration::from_millis(250);

/// Keeps `context.trouble`, `context.findings` and `context.identity` up to date.
pub(crate) async fn watch(context: Arc<Context>) {
    let mut ticks = interval(READ_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let Some(store) = context.store.upgrade() else {
            continue;
        };
        update(&context.identity, store.identity().unwrap_or_default());
        let findings = store.findings().into_iter().map(Into::into).collect();
        let trouble = store.trouble().unwrap_or_default();
        if update(&context.trouble, trouble) | update(&context.findings, v1::Findings { findings })
        {
            context.oversight.alarm.notify_one();
        }
    }
}

/// Returns whether the value has changed.
pub(crate) fn update<T: PartialEq>(known: &watch::Sender<T>, now: T) -> bool {
    known.send_if_modified(|known| {
        let changed = *known != now;
        *known = now;
        changed
    })
}

/// Shows a replica by a write that this holder has the lock of a database that works.
pub(crate) fn prove(context: &Context, proof: u64, to: &mpsc::Sender<v1::ParticipantFrame>) {
    let (writes, to) = (context.writes.clone(), to.clone());
    tokio::spawn(async move {
        if writes.raise_number().await.is_ok() {
            let frame = v1::ParticipantFrame {
                proof,
                ..v1::ParticipantFrame::default()
            };
            // The session may have ended.
            let _ = to.send(frame).await;
        }
    });
}

/// Answers a replica's question about `txns`, each as soon as the store has answered.
pub(crate) fn answer(
    context: &Context,
    txns: &[impl AsRef<[u8]>],
    to: &mpsc::Sender<v1::ParticipantFrame>,
) {
    let valid = txns
        .iter()
        .filter_map(|txn| ids::txn("unclaimed", txn.as_ref()).ok());
    for txn in valid {
        let (store, to) = (context.store.upgrade(), to.clone());
        tokio::spawn(async move {
            let names = match store {
                Some(store) => store.unclaimed(txn).await,
                None => Vec::new(),
            };
            let txn = ids::txn_bytes(txn);
            let frame = v1::ParticipantFrame {
                unclaimed: vec![v1::Unclaimed { txn, names }],
                ..v1::ParticipantFrame::default()
            };
            // The session may have ended.
            let _ = to.send(frame).await;
        });
    }
}
