//! The calls that the service has not done yet. An operator sees them, and can end those that fail.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use triumvir_participant::{Finding, TxnId, Unfinished};

use crate::client::Call;

/// A call that fails for so long becomes a finding.
const FAILING_FOR: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct OpenCalls(Mutex<BTreeMap<TxnId, Open>>);

#[derive(Debug)]
struct Open {
    call: Call,
    began: Instant,
    failure: Option<Failure>,
    settled: Arc<Notify>,
}

/// Why the last attempt has failed.
#[derive(Debug)]
struct Failure {
    why: String,
    /// Whether the service can be reached. Then waiting may not help.
    reached: bool,
}

impl OpenCalls {
    /// Runs `attempts`, which repeats a call until the service has done it. `None` if an operator ends the call.
    pub(crate) async fn run<T>(
        &self,
        txn: TxnId,
        call: Call,
        attempts: impl Future<Output = T>,
    ) -> Option<T> {
        let settled = Arc::new(Notify::new());
        let open = Open {
            call,
            began: Instant::now(),
            failure: None,
            settled: settled.clone(),
        };
        self.lock().insert(txn, open);
        let ended = tokio::select! {
            ended = attempts => Some(ended),
            () = settled.notified() => None,
        };
        self.remove(txn, &settled);
        ended
    }

    fn remove(&self, txn: TxnId, settled: &Arc<Notify>) {
        // The next call for the transaction may have begun.
        let is_same = |open: &Open| Arc::ptr_eq(&open.settled, settled);
        let mut calls = self.lock();
        if calls.get(&txn).is_some_and(is_same)
            && calls
                .remove(&txn)
                .is_some_and(|open| open.failure.is_some())
        {
            measure(&calls);
        }
    }

    /// Notes why an attempt has failed. True if the attempt before it has not failed.
    pub(crate) fn failed(&self, txn: TxnId, why: &str, reached: bool) -> bool {
        let failure = Failure {
            why: why.to_owned(),
            reached,
        };
        let mut calls = self.lock();
        let open = calls.get_mut(&txn);
        let is_first = open.is_some_and(|open| open.failure.replace(failure).is_none());
        measure(&calls);
        is_first
    }

    /// The service has answered that it is still at it.
    pub(crate) fn goes_on(&self, txn: TxnId) {
        let mut calls = self.lock();
        if calls
            .get_mut(&txn)
            .is_some_and(|open| open.failure.take().is_some())
        {
            measure(&calls);
        }
    }

    /// Why the last attempt has failed.
    pub(crate) fn failure(&self, txn: TxnId) -> Option<String> {
        let calls = self.lock();
        let failure = calls.get(&txn)?.failure.as_ref();
        failure.map(|failure| failure.why.clone())
    }

    /// Ends the call for `txn`, if it has failed.
    pub(crate) fn settle(&self, txn: TxnId) -> bool {
        let calls = self.lock();
        let open = calls.get(&txn).filter(|open| open.failure.is_some());
        open.inspect(|open| open.settled.notify_one()).is_some()
    }

    /// Tells operators of a call that the service keeps failing at the time `now`.
    pub(crate) fn finding(&self, now: Instant) -> Option<Finding> {
        let is_stuck = |open: &Open| open.is_for_a_person() && now >= open.began + FAILING_FOR;
        self.lock().values().any(is_stuck).then(|| {
            Finding::critical(
                "needs-operator",
                "the service does not end some of its reservations",
                "it keeps answering their calls with an error",
                "`triumvir participant orphans` shows the errors. Repair the service, or use `triumvir participant settle`",
            )
        })
    }

    /// All calls that the service has not done.
    pub(crate) fn unfinished(&self) -> Vec<Unfinished> {
        let calls = self.lock();
        let unfinished = calls.iter().map(|(txn, open)| Unfinished {
            txn: Some(*txn),
            waits_for: open.waits_for(),
            for_a_person: open.is_for_a_person(),
        });
        unfinished.collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TxnId, Open>> {
        self.0.lock()
    }
}

fn measure(calls: &BTreeMap<TxnId, Open>) {
    let left = calls.values().filter(|open| open.is_for_a_person()).count();
    metrics::gauge!("triumvir_adapter_for_a_person").set(left as f64);
}

impl Open {
    fn is_for_a_person(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.reached)
    }

    fn waits_for(&self) -> String {
        let call = self.call.as_str();
        match &self.failure {
            Some(Failure { why, .. }) => format!("the service to do `{call}`: {why}"),
            None => format!("the service to do `{call}`"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_that_keeps_failing_is_a_finding() {
        let (calls, txn, began) = (OpenCalls::default(), TxnId::at_millis(1), Instant::now());
        let later = began + 100 * FAILING_FOR;
        let attempts = async {
            assert!(calls.finding(later).is_none());
            calls.failed(txn, "500", true);
            assert!(calls.finding(began).is_none() && calls.finding(later).is_some());
        };
        calls.run(txn, Call::Commit, attempts).await;
        assert!(calls.finding(later).is_none());
    }
}
