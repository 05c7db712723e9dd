//! For how long each attempt's worker has been silent. Only the leader knows that, so a renewal needs no record, and a new
//! leader gives every lease its whole time again.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_protocol::TxnId;

use crate::owner::context::Context;

/// A tick counts for this time at most. A leader that was paused has not heard the renewals.
const TICK_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Leases {
    silent: BTreeMap<TxnId, Duration>,
    ticked: Option<Instant>,
}

impl Leases {
    /// Returns those of `txns` that are no attempts of this kind of sagas.
    pub(super) fn renew(
        &mut self,
        cx: &Context<'_>,
        kind: &str,
        mut txns: Vec<TxnId>,
    ) -> Vec<TxnId> {
        let attempts = cx.decisions.sagas().attempts();
        txns.retain(|txn| {
            let is_out = attempts.get(txn).is_some_and(|name| name.kind() == kind);
            if is_out {
                self.silent.remove(txn);
            }
            !is_out
        });
        txns
    }

    /// Returns the attempts whose lease has lapsed.
    pub(super) fn on_tick(&mut self, cx: &Context<'_>) -> Vec<TxnId> {
        let (sagas, now) = (cx.decisions.sagas(), Instant::now());
        let passed = self.ticked.replace(now).map(|last| now - last);
        let passed = passed.unwrap_or_default().min(TICK_MAX);
        let (before, mut lapsed) = (std::mem::take(&mut self.silent), Vec::new());
        for (txn, name) in sagas.attempts() {
            let Some(lease) = sagas.get(name).and_then(|saga| saga.lease()) else {
                continue;
            };
            let silent = before
                .get(txn)
                .map_or(Duration::ZERO, |time| *time + passed);
            self.silent.insert(*txn, silent);
            lapsed.extend((silent >= Duration::from_millis(lease)).then_some(*txn));
        }
        lapsed
    }
}
