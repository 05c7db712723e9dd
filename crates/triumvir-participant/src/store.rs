//! What replicas learn about the store behind this participant, apart from the commit protocol: whether it can be
//! used, and what applications have prepared there without a vote.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval};
use triumvir_protocol::TxnId;
use triumvir_wire::{ids, v1};

use crate::member::Context;
use crate::resource::Resource;

/// How often the store's state is read.
const READ_EVERY: Duration = Duration::from_millis(250);

/// The [`Resource`], as the sessions see it.
pub(crate) trait Store: fmt::Debug + Send + Sync {
    /// See [`Resource::trouble`].
    fn trouble(&self) -> Option<String>;

    /// See [`Resource::unclaimed`].
    fn unclaimed(&self, txn: TxnId) -> BoxFuture<'static, Vec<String>>;
}

/// A connection can outlive the participant, and must not keep its data folder open.
pub(crate) struct Behind<R>(Weak<R>);

impl<R> Behind<R> {
    pub(crate) fn new(resource: &Arc<R>) -> Self {
        Self(Arc::downgrade(resource))
    }
}

impl<R> fmt::Debug for Behind<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Behind")
    }
}

impl<R: Resource> Store for Behind<R> {
    fn trouble(&self) -> Option<String> {
        self.0.upgrade()?.trouble()
    }

    fn unclaimed(&self, txn: TxnId) -> BoxFuture<'static, Vec<String>> {
        let resource = self.0.upgrade();
        Box::pin(async move {
            match resource {
                Some(resource) => resource.unclaimed(txn).await,
                None => Vec::new(),
            }
        })
    }
}

/// Keeps `context.trouble` up to date.
pub(crate) async fn watch(context: Arc<Context>) {
    let mut ticks = interval(READ_EVERY);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let now = context.store.trouble().unwrap_or_default();
        context.trouble.send_if_modified(|known| {
            let changed = *known != now;
            *known = now;
            changed
        });
    }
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
        let (asked, to) = (context.store.unclaimed(txn), to.clone());
        tokio::spawn(async move {
            let (names, txn) = (asked.await, ids::txn_bytes(txn));
            let frame = v1::ParticipantFrame {
                unclaimed: vec![v1::Unclaimed { txn, names }],
                ..v1::ParticipantFrame::default()
            };
            // The session may have ended.
            let _ = to.send(frame).await;
        });
    }
}
