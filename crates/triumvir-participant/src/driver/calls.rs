//! Runs the calls of the [`Resource`], all on the owner task.
//!
//! Calls for one branch run in order. A failed commit, abort or release is repeated until it
//! succeeds.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, UNIX_EPOCH};

use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, Stream};
use triumvir_protocol::{Action, TxnId};
use triumvir_wire::RandomState;

use crate::Write;
use crate::Writes;
use crate::driver::erased::AnyResource;
use crate::driver::unvoted::{self, Unvoted};
use crate::members::registration::Registration;
use crate::network::dial;
use crate::resource::{BranchId, Prepared, Refusal, Registered, Resource, ResourceError};

/// Maximum number of prepares that run at the same time. Each may wait for locks. Further prepares
/// are refused.
const PREPARES_MAX: usize = 65_536;
/// A running commit, abort or release is logged whenever this time has passed.
const SLOW: Duration = Duration::from_secs(30);
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(30);

/// The result of a call.
pub(crate) enum Done {
    Prepared(Result<Prepared, Refusal>),
    Applied(Option<Write>),
    Undone(Option<Write>),
    Released(Option<Write>),
    Cancelled,
}

/// The calls that are running or queued.
pub(super) struct Calls {
    resource: Arc<dyn AnyResource>,
    running: FuturesUnordered<BoxFuture<'static, (TxnId, Done)>>,
    /// Branches that run a call other than prepare, each with the calls that wait for its end.
    busy: HashMap<TxnId, VecDeque<Action>, RandomState>,
    /// The branches whose prepare runs, also after the core has given it up.
    preparing: HashSet<TxnId, RandomState>,
    prepares: usize,
    /// `None` if the resource itself undoes work without a vote.
    pub(super) unvoted: Option<Unvoted>,
}

impl Calls {
    pub(super) fn new(resource: Arc<dyn AnyResource>) -> Self {
        Self {
            resource,
            running: FuturesUnordered::new(),
            busy: HashMap::default(),
            preparing: HashSet::default(),
            prepares: 0,
            unvoted: None,
        }
    }

    /// Starts a call. If another call of the same branch is running, the new call waits for its
    /// end. No call waits for a prepare, so that a cancel can reach it.
    pub(super) fn start(&mut self, txn: TxnId, action: Action) {
        match (&self.unvoted, &action) {
            (Some(known), Action::Prepare { .. }) if known.is_interrupted(txn) => {
                return self.refuse(txn, unvoted::interrupted());
            }
            (Some(known), Action::Cancel) => known.cancel(txn),
            _ => {}
        }
        if let Some(waiting) = self.busy.get_mut(&txn) {
            waiting.push_back(action);
            return;
        }
        if !matches!(action, Action::Prepare { .. }) {
            self.busy.insert(txn, VecDeque::new());
        }
        self.run(txn, action);
    }

    /// Answers a prepare with `refusal`, without the resource.
    pub(super) fn refuse(&mut self, txn: TxnId, refusal: Refusal) {
        self.prepares += 1;
        let refused = Done::Prepared(Err(refusal));
        self.running
            .push(Box::pin(std::future::ready((txn, refused))));
    }

    /// Informs the resource that the cluster has accepted this start.
    pub(super) fn registered(&mut self, registration: Registration, writes: Writes) {
        let since = Duration::from_millis(registration.name_since_millis);
        self.resource.registered(Registered {
            name_since: UNIX_EPOCH + since,
            writes,
        });
        // Until now, the journal could be an old copy that lacks their votes.
        for txn in self
            .unvoted
            .as_ref()
            .map(Unvoted::interrupted)
            .unwrap_or_default()
        {
            self.start(txn, Action::Abort);
        }
    }

    /// Informs the resource that an operator has drained or resumed this participant.
    pub(super) fn drained(&self, drained: bool) {
        self.resource.drained(drained);
    }

    /// Informs the resource that `txn` will never commit here.
    pub(super) fn refused(&mut self, txn: TxnId) {
        self.resource.refused(txn);
        if self.unvoted.as_mut().is_some_and(|known| known.adopt(txn)) {
            self.start(txn, Action::Abort);
        }
    }

    /// Informs the resource of the client's span.
    pub(super) fn traced(&self, txn: TxnId, parent: String) {
        if self.prepares < PREPARES_MAX {
            self.resource.traced(txn, parent);
        }
    }

    /// The branches that run a commit, an abort or a release.
    pub(super) fn called(&self) -> BTreeSet<TxnId> {
        self.busy.keys().copied().collect()
    }

    /// Whether a call for `txn` runs. The abort of a vote that came too late would hit a branch that is taken over.
    pub(super) fn is_running(&self, txn: TxnId) -> bool {
        self.preparing.contains(&txn) || self.busy.contains_key(&txn)
    }

    /// Number of running calls.
    pub(super) fn len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn poll_done(&mut self, cx: &mut Context<'_>) -> Poll<(TxnId, Done)> {
        match std::pin::Pin::new(&mut self.running).poll_next(cx) {
            Poll::Ready(Some((txn, done))) => {
                match done {
                    Done::Prepared(_) => {
                        self.prepares -= 1;
                        self.preparing.remove(&txn);
                    }
                    _ => self.next(txn),
                }
                Poll::Ready((txn, done))
            }
            Poll::Ready(None) | Poll::Pending => Poll::Pending,
        }
    }

    fn next(&mut self, txn: TxnId) {
        match self.busy.get_mut(&txn).and_then(VecDeque::pop_front) {
            Some(action) => self.run(txn, action),
            None => {
                self.busy.remove(&txn);
            }
        }
    }

    fn run(&mut self, txn: TxnId, action: Action) {
        let prepares = matches!(action, Action::Prepare { .. });
        if prepares {
            if self.prepares >= PREPARES_MAX {
                let detail = format!(
                    "{PREPARES_MAX} branches are already being prepared; this is the maximum"
                );
                return self.refuse(txn, Refusal::new("overloaded", detail).retryable());
            }
            self.prepares += 1;
            self.preparing.insert(txn);
        }
        let call = self.resource.clone().call(txn, action);
        self.running.push(match &mut self.unvoted {
            Some(known) if prepares => known.record(txn, call),
            _ => call,
        });
    }
}

/// One call of `resource`, until it has succeeded.
pub(crate) fn call<R: Resource>(
    resource: Arc<R>,
    txn: TxnId,
    action: Action,
) -> BoxFuture<'static, (TxnId, Done)> {
    match action {
        Action::Prepare { payload, age } => Box::pin(async move {
            let branch = BranchId { txn, age };
            (txn, Done::Prepared(resource.prepare(branch, payload).await))
        }),
        Action::Commit => Box::pin(async move {
            (
                txn,
                Done::Applied(persist("commit", txn, || resource.commit(txn)).await),
            )
        }),
        Action::Abort => Box::pin(async move {
            (
                txn,
                Done::Undone(persist("abort", txn, || resource.abort(txn)).await),
            )
        }),
        Action::Release => Box::pin(async move {
            (
                txn,
                Done::Released(persist("release", txn, || resource.release(txn)).await),
            )
        }),
        Action::Cancel => Box::pin(async move {
            resource.cancel(txn).await;
            (txn, Done::Cancelled)
        }),
    }
}

/// Waits for `call`, and logs that it takes long. A store may need any time for it, but a call that never ends
/// keeps its branch from ending, too.
async fn logged_if_slow<T>(what: &'static str, txn: TxnId, call: impl Future<Output = T>) -> T {
    let mut call = std::pin::pin!(call);
    // Most calls end at once, and need no timer.
    if let Some(ended) = (&mut call).now_or_never() {
        return ended;
    }
    loop {
        match tokio::time::timeout(SLOW, &mut call).await {
            Ok(ended) => return ended,
            Err(_) => {
                tracing::warn!(%txn, call = what, "the resource has not finished the call yet")
            }
        }
    }
}

/// Repeats `call` until it succeeds, because a decision cannot be changed.
async fn persist<F>(what: &'static str, txn: TxnId, mut call: impl FnMut() -> F) -> Option<Write>
where
    F: Future<Output = Result<Option<Write>, ResourceError>>,
{
    let mut pauses = None;
    loop {
        match logged_if_slow(what, txn, call()).await {
            Ok(write) => return write,
            Err(error) => {
                let counter = metrics::counter!(
                    "triumvir_participant_resource_errors_total", "call" => what
                );
                counter.increment(1);
                let pauses = pauses.get_or_insert_with(|| dial::pauses(RETRY_MIN, RETRY_MAX));
                let pause = pauses.next().unwrap_or(RETRY_MAX);
                tracing::error!(%txn, call = what, %error, ?pause, "the resource failed; retrying");
                tokio::time::sleep(pause).await;
            }
        }
    }
}
