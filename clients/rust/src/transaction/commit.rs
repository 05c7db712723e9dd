//! Prepares and commits work that has succeeded.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::{BoxFuture, join_all, try_join_all};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tracing::Instrument as _;
use triumvir_client::{ApiError, Client, CommitError, Part, Results, Transaction};
use triumvir_wire::v1::CarriedVotes;

use super::attempt::{Attempt, Effect};
use crate::Error;
use crate::branch::{Branch, LINGER};

/// The branches and effects of work that has returned.
pub(crate) struct Done {
    pub(super) attempt: Arc<Attempt>,
    pub(super) branches: Vec<Branch>,
    pub(super) effects: Vec<Effect>,
    /// Whether its only branch has no work, and commits to make a row durable that `once` has found.
    pub(super) confirms_duplicate: bool,
}

/// The content of the commit request, and what must follow it.
#[derive(Default)]
pub(crate) struct Prepared {
    pub(crate) parts: Vec<(String, Part)>,
    pub(crate) hooks: Vec<BoxFuture<'static, ()>>,
    /// The branches inside a test's transaction, which no adapter commits.
    pub(crate) nested: Vec<Branch>,
    trace_parent: String,
    /// Whether a saga may wait for the outcome.
    is_bound: bool,
    pub(super) carried: Option<CarriedVotes>,
    /// Why the votes are not carried, or not proved.
    pub(super) not_carried: String,
    /// Whether an earlier request may have arrived.
    pub(super) is_in_doubt: bool,
}

impl Done {
    pub(super) fn new(attempt: Arc<Attempt>, branches: Vec<Branch>, effects: Vec<Effect>) -> Self {
        Self {
            attempt,
            branches,
            effects,
            confirms_duplicate: false,
        }
    }

    /// The branch and the hooks of a local step.
    pub(crate) fn into_local(mut self) -> (Branch, Vec<BoxFuture<'static, ()>>) {
        let branch = self.branches.pop().expect("a local step begins with one");
        (branch, hooks_of(self.effects))
    }

    /// Runs in a task of its own, so that a dropped future cannot leave prepared work behind.
    pub(super) async fn commit(self) -> Result<Results, Error> {
        let (attempt, (answer, answered)) = (self.attempt.clone(), oneshot::channel());
        let task = async move {
            let attempt = self.attempt.clone();
            let Err(unheard) = answer.send(self.finish().await) else {
                return;
            };
            let txn = attempt.reveal_id();
            match unheard {
                Ok(_) => {
                    tracing::warn!(%txn, "the transaction has committed after its future was dropped")
                }
                Err(error) => {
                    tracing::warn!(%txn, %error, "the commit has failed after its future was dropped")
                }
            }
        };
        tokio::spawn(task.in_current_span());
        answered
            .await
            .unwrap_or_else(|_| Err(attempt.unknown("the task of the commit was stopped")))
    }

    async fn finish(mut self) -> Result<Results, Error> {
        let attempt = self.attempt.clone();
        if attempt.may_skip_cluster {
            match self.route().await {
                Ok(Some(chosen)) => {
                    self.commit_in_one_phase(chosen).await?;
                    return Ok(Results::default());
                }
                Ok(None) => {}
                Err(error) => return Err(attempt.fail(self.branches, error).await),
            }
        }
        let not_carried = match self.offers() {
            Ok(offers) => return self.carry(&offers).await.map(|()| Results::default()),
            Err(why) => why,
        };
        let (mut prepared, ended) = self.prepare().await;
        prepared.not_carried = not_carried;
        if let Err(error) = ended {
            prepared.abort(&attempt).await;
            return Err(error);
        }
        let hooks = std::mem::take(&mut prepared.hooks);
        let nested = std::mem::take(&mut prepared.nested);
        let results = match prepared.parts.is_empty() && !prepared.is_bound {
            true => Results::default(),
            false if prepared.parts.is_empty() && !nested.is_empty() => {
                let committed = attempt
                    .cluster
                    .client
                    .sagas()
                    .commit_without_parts(attempt.id);
                committed.await.map_err(Error::of_commit)?.results
            }
            false => prepared.commit(&attempt).await?,
        };
        try_join_all(nested.into_iter().map(Branch::keep_nested)).await?;
        call_hooks(hooks).await;
        Ok(results)
    }

    /// After an error, too, the parts name each database that may have prepared work.
    pub(crate) async fn prepare(mut self) -> (Prepared, Result<(), Error>) {
        let (attempt, mut prepared) = (&self.attempt, Prepared::default());
        let nested: Vec<_> = self
            .branches
            .extract_if(.., |branch| branch.is_nested())
            .collect();
        for mut branch in nested {
            if let Err(error) = branch.check_nested().await {
                return (prepared, Err(error));
            }
            prepared.nested.push(branch);
        }
        // The trace context also counts for the sagas that the work has started before it.
        self.effects
            .sort_by_key(|effect| !matches!(effect, Effect::TraceParent(_)));
        for effect in self.effects {
            if let Err(failure) = prepared.add(attempt, effect).await {
                return (prepared, Err(Error::of_call(failure)));
            }
        }
        let is_prompt = attempt.is_prompt.load(Ordering::Relaxed);
        let prepare = |branch: Branch| {
            prepare_in_time(
                attempt,
                branch.terms.name.to_string(),
                branch.prepare(is_prompt),
            )
        };
        let mut ended = Ok(());
        for (name, part) in join_all(self.branches.into_iter().map(prepare)).await {
            let part = part.unwrap_or_else(|error| {
                note_failure(&mut ended, error);
                Part::Prepared(Vec::new())
            });
            prepared.parts.push((name, part));
        }
        (prepared, ended)
    }
}

/// Waits for the PREPARE in the database `name`, and returns that name, too.
pub(super) async fn prepare_in_time<T: Send + 'static>(
    attempt: &Attempt,
    name: String,
    prepare: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> (String, Result<T, Error>) {
    let task = tokio::spawn(timeout(LINGER, prepare));
    let prepared = match timeout(attempt.cluster.patience, task).await {
        Ok(Ok(Ok(prepared))) => prepared,
        _ => Err(Error::Conflict(format!("{name} has not answered PREPARE"))),
    };
    (name, prepared)
}

/// Keeps the first error, unless a later one says that work has leaked.
pub(super) fn note_failure(ended: &mut Result<(), Error>, error: Error) {
    if ended.is_ok() || matches!(error, Error::Leaked(_)) {
        *ended = Err(error);
    }
}

impl Prepared {
    pub(super) async fn add(&mut self, attempt: &Attempt, effect: Effect) -> Result<(), ApiError> {
        let sagas = attempt
            .cluster
            .client
            .sagas()
            .trace_parent(&self.trace_parent);
        self.is_bound |= matches!(effect, Effect::Start { .. } | Effect::Signal(_));
        match effect {
            Effect::Part(name, part) => self.parts.push((name, part)),
            Effect::Hook(hook) => self.hooks.push(hook),
            Effect::TraceParent(parent) => self.trace_parent = parent,
            Effect::Start { saga, input } => {
                _ = sagas
                    .start_with_reason(&saga, input, Some(attempt.id))
                    .await?
            }
            Effect::Signal(signal) => _ = sagas.send_with_reason(signal.within(attempt.id)).await?,
        }
        Ok(())
    }

    /// The participants at which rows are locked.
    fn locked(&self) -> Vec<String> {
        let locked = self
            .parts
            .iter()
            .filter(|(_, part)| matches!(part, Part::Prepared(_)));
        locked.map(|(name, _)| name.clone()).collect()
    }

    pub(super) async fn abort(self, attempt: &Attempt) {
        let locked = self.locked();
        if self.is_bound || !locked.is_empty() {
            attempt.cluster.abort(attempt.id, &locked).await;
        }
    }

    pub(super) fn request(&self, client: &Client) -> Transaction {
        let request = client.transaction().trace_parent(&self.trace_parent);
        let request = request.votes(self.carried.clone(), self.not_carried.clone());
        let parts = self.parts.iter();
        parts.fold(request, |all, (name, part)| all.at(name, part.clone()))
    }

    pub(super) async fn commit(self, attempt: &Attempt) -> Result<Results, Error> {
        let (cluster, locked) = (&attempt.cluster, self.locked());
        let client = cluster.client.with_timeout(cluster.patience);
        let request = match self.is_in_doubt {
            true => self.request(&client).id(attempt.id),
            false => self.request(&client),
        };
        let error = match client
            .commit_patiently(request, (attempt.id, attempt.first), &locked)
            .await
        {
            Ok(committed) => return Ok(committed.results),
            Err(error) => error,
        };
        match &error {
            // An adapter has taken this process for dead, or a rival for the same saga has.
            CommitError::Aborted { cause, .. } if cause.participant().is_none() => {
                let was_prompt = attempt.is_prompt.swap(false, Ordering::Relaxed);
                if self.is_bound || (was_prompt && !locked.is_empty()) {
                    return Err(Error::Conflict(cause.to_string()));
                }
            }
            CommitError::Aborted { .. } => {}
            CommitError::Refused(_) => {
                cluster.doubt();
                self.abort(attempt).await;
            }
            CommitError::Unknown { .. } | CommitError::EndedOtherwise { .. } => cluster.doubt(),
        }
        Err(Error::of_commit(error))
    }
}

pub(super) fn hooks_of(effects: Vec<Effect>) -> Vec<BoxFuture<'static, ()>> {
    let hooks = effects.into_iter().filter_map(|effect| match effect {
        Effect::Hook(hook) => Some(hook),
        _ => None,
    });
    hooks.collect()
}

/// A panic in one hook neither stops the others, nor hides the commit from the caller.
pub(crate) async fn call_hooks(hooks: Vec<BoxFuture<'static, ()>>) {
    for hook in hooks {
        if let Err(error) = tokio::spawn(hook.in_current_span()).await {
            tracing::error!(%error, "the transaction is committed, but a hook has failed");
        }
    }
}
