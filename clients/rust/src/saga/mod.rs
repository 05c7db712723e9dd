//! Sagas whose steps have typed values, and use registered databases. The plain client's worker runs them.

mod local;
mod step;

use std::collections::HashMap;

use futures::future::{BoxFuture, try_join_all};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;
use triumvir_client::{
    ApiError, Code, Failure, SagaDescription, SagaPlan, SagaStep, StepAttempt, StepError,
};

use self::local::Local;
pub use self::step::Step;
use self::step::Stop;
use crate::branch::Branch;
use crate::transaction::{Attempt, call_hooks};
use crate::{Database, Error, Triumvir, Tx};

type Running<'a> = BoxFuture<'a, anyhow::Result<Option<Value>>>;
type Work<'a, I> = Box<dyn Fn(Tx<'a>, Step<I>) -> Running<'a> + Send + Sync + 'a>;

enum Function<'a, I> {
    Transaction(Work<'a, I>),
    Local(Local, Work<'a, I>),
    Call(Box<dyn Fn(Step<I>) -> Running<'a> + Send + Sync + 'a>),
}

/// A kind of saga with the input `I`. A program that only starts sagas declares no steps.
#[must_use]
pub struct Saga<'a, I> {
    triumvir: &'a Triumvir,
    kind: String,
    steps: Vec<SagaStep>,
    /// The name of the last step that has a function.
    last: String,
    /// By the step's name, and whether it is the compensation.
    functions: HashMap<(String, bool), Function<'a, I>>,
}

impl Triumvir {
    /// Declares the sagas of this kind.
    pub fn saga<I>(&self, kind: &str) -> Saga<'_, I> {
        Saga {
            triumvir: self,
            kind: kind.to_owned(),
            steps: Vec::new(),
            last: String::new(),
            functions: HashMap::new(),
        }
    }
}

impl<I: Serialize> Saga<'_, I> {
    /// Starts the saga with this key, unless it exists.
    ///
    /// # Errors
    ///
    /// The cluster has refused or not answered. It is safe to repeat the call.
    pub async fn start(&self, key: &str, input: &I) -> Result<SagaDescription, ApiError> {
        self.start_traced(key, input, "").await
    }

    /// Like [`Self::start`], with the W3C `traceparent` that its steps get as `step.trace_parent`.
    ///
    /// # Errors
    ///
    /// As for [`Self::start`].
    pub async fn start_traced(
        &self,
        key: &str,
        input: &I,
        trace_parent: &str,
    ) -> Result<SagaDescription, ApiError> {
        let input = crate::json::to_string(input)
            .map_err(|error| Failure::new(Code::Malformed, error.to_string()))?;
        let name = format!("{}/{key}", self.kind);
        self.triumvir
            .client()
            .sagas()
            .trace_parent(trace_parent)
            .start_with_reason(&name, input, None)
            .await
    }
}

impl<'a, I: DeserializeOwned + Send> Saga<'a, I> {
    /// Adds a step that is a transaction. Its work commits exactly once, together with its result.
    pub fn step<T: Serialize, F>(
        self,
        name: &str,
        work: impl Fn(Tx<'a>, Step<I>) -> F + Send + Sync + 'a,
    ) -> Self
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'a,
    {
        let function = Function::Transaction(Box::new(move |tx, step| running(work(tx, step))));
        self.then(SagaStep::step(name)).forward(name, function)
    }

    /// Adds a local step: an ordinary transaction in `database`, which commits exactly once. That database needs neither an
    /// adapter nor prepared transactions. The work can enter no other one, and adds no parts.
    pub fn local<D, T: Serialize, F>(
        self,
        name: &str,
        database: &Database<D>,
        work: impl Fn(Tx<'a>, Step<I>) -> F + Send + Sync + 'a,
    ) -> Self
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'a,
    {
        let work = Box::new(move |tx, step| running(work(tx, step)));
        let function = Function::Local(Local::at(database), work);
        self.then(SagaStep::local(name)).forward(name, function)
    }

    /// Adds a step outside any transaction. It can run several times, always with the same `step.key`.
    pub fn call<T: Serialize, F>(
        self,
        name: &str,
        work: impl Fn(Step<I>) -> F + Send + Sync + 'a,
    ) -> Self
    where
        F: Future<Output = anyhow::Result<T>> + Send + 'a,
    {
        let function = Function::Call(Box::new(move |step| running(work(step))));
        self.then(SagaStep::call(name)).forward(name, function)
    }

    /// Gives the last [`step`](Self::step) or [`local`](Self::local) step its compensation, which is of the same kind.
    ///
    /// # Panics
    ///
    /// The last step is of another kind.
    pub fn undo<F>(self, work: impl Fn(Tx<'a>, Step<I>) -> F + Send + Sync + 'a) -> Self
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'a,
    {
        let work = Box::new(move |tx, step| running(work(tx, step)));
        let function = match self.functions.get(&(self.last.clone(), false)) {
            Some(Function::Local(local, _)) => Function::Local(local.clone(), work),
            _ => Function::Transaction(work),
        };
        self.backward(function)
    }

    /// Gives the last [`call`](Self::call) its compensation.
    ///
    /// # Panics
    ///
    /// The last step is of another kind.
    pub fn undo_call<F>(self, work: impl Fn(Step<I>) -> F + Send + Sync + 'a) -> Self
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'a,
    {
        self.backward(Function::Call(Box::new(move |step| running(work(step)))))
    }

    /// Adds a step that has no function here: [`SagaStep::wait`], [`SagaStep::join`] or [`SagaStep::elsewhere`].
    pub fn then(mut self, step: SagaStep) -> Self {
        self.steps.push(step);
        self.last.clear();
        self
    }

    /// Changes the settings of the last step, such as its retry policy.
    ///
    /// # Panics
    ///
    /// There is no step yet.
    pub fn with(mut self, change: impl FnOnce(SagaStep) -> SagaStep) -> Self {
        let last = self.steps.pop().expect("`with` must follow a step");
        self.steps.push(change(last));
        self
    }

    fn forward(mut self, name: &str, function: Function<'a, I>) -> Self {
        self.last = name.to_owned();
        self.functions.insert((name.to_owned(), false), function);
        self
    }

    fn backward(mut self, function: Function<'a, I>) -> Self {
        let forward = self.functions.get(&(self.last.clone(), false));
        let fits = forward.map(std::mem::discriminant) == Some(std::mem::discriminant(&function));
        assert!(
            fits,
            "`undo` must follow `step` or `local`, and `undo_call` must follow `call`"
        );
        self.functions.insert((self.last.clone(), true), function);
        self.with(SagaStep::undo)
    }

    /// Runs one attempt after the other. Run as many workers as you need, and drop them at any time. A panic fails only its
    /// attempt. This returns only if the cluster refuses the plan or the certificate.
    pub fn work(&self) -> BoxFuture<'_, Failure> {
        self.work_with(|plan| plan)
    }

    /// The same, with settings of the plan, such as its version.
    pub fn work_with(&self, change: impl FnOnce(SagaPlan) -> SagaPlan) -> BoxFuture<'_, Failure> {
        let plan = change(SagaPlan::new(&self.kind, self.steps.clone()));
        let sagas = self.triumvir.client().sagas();
        Box::pin(async move { sagas.work(&plan, |attempt| self.perform(attempt)).await })
    }

    async fn perform(&self, attempt: StepAttempt) -> Result<Value, StepError> {
        let error = match self.run(&attempt).await {
            Ok(result) => return Ok(result),
            Err(error @ Error::Leaked(_)) => return Err(StepError::Stuck(error.to_string())),
            Err(error) => error,
        };
        if let Error::Work(own) = &error
            && !own.is::<Stop>()
        {
            // This form has the causes, and the backtrace if RUST_BACKTRACE asks for one.
            attempt.set_traceback(format_args!("{own:?}"));
        }
        match error.downcast()? {
            Stop::BadResult(why) => {
                attempt.fail_for_result(&why).await?;
                Err(why.into())
            }
            Stop::Plain(why) => Err(why),
            Stop::Fatal(why) => {
                attempt.fail_for_good(&why).await?;
                Err(why.into())
            }
        }
    }

    async fn run(&self, claimed: &StepAttempt) -> Result<Value, Error> {
        let step = Step::new(claimed.clone()).map_err(Error::Work);
        let work = match self.functions.get(&(claimed.step.clone(), claimed.undo)) {
            Some(Function::Transaction(work)) => work,
            Some(Function::Local(local, work)) => {
                // An input that cannot be read must not keep the step from being given up.
                let work = |tx| -> Running<'_> { Box::pin(async move { work(tx, step?).await }) };
                // The worker reports the marker's result in the place of this one.
                return local
                    .run(&self.triumvir.cluster, claimed, work)
                    .await
                    .map(|()| Value::Null);
            }
            Some(Function::Call(call)) => {
                return Ok(call(step?)
                    .await
                    .map_err(Error::of_work)?
                    .unwrap_or_default());
            }
            None => {
                return Err(Error::mistake(
                    &claimed.step,
                    "this worker has no function for it",
                ));
            }
        };
        self.transact(claimed, step?, work).await
    }

    async fn transact(
        &self,
        claimed: &StepAttempt,
        step: Step<I>,
        work: &Work<'a, I>,
    ) -> Result<Value, Error> {
        let (cluster, name) = (
            &self.triumvir.cluster,
            format!("{}/{}", self.kind, claimed.step),
        );
        let (blocked, mut turn) = (cluster.take_report(&name), None);
        if blocked.is_some() || cluster.is_jammed(&name) {
            let until = Instant::now() + claimed.timeout / 2;
            turn = cluster.take_turn(&name, blocked, until).await;
            let is_missed = turn.as_ref().is_some_and(|turn| !turn.is_granted);
            if is_missed && until <= Instant::now() && cluster.is_jammed(&name) {
                // Its work would keep the jam alive.
                cluster.leave_report(name, Default::default());
                let why = "the step's databases are jammed, and its turn has not come in time";
                return Err(Error::Conflict(why.to_owned()));
            }
        }
        let attempt = Attempt::of_step(cluster.clone(), claimed.txn(), claimed.number());
        let (result, done) = attempt
            .run(|tx| work(tx, step))
            .await
            .inspect_err(|error| {
                if let Some(blocked) = attempt.blocked(error, turn.take()) {
                    cluster.leave_report(name, blocked);
                }
            })?;
        let result = result.ok_or(Error::AlreadyDone)?.unwrap_or_default();
        let (prepared, ended) = done.prepare().await;
        // The worker commits or aborts at these participants.
        for (name, part) in prepared.parts {
            claimed.at(&name, part);
        }
        ended?;
        if !prepared.hooks.is_empty() || !prepared.nested.is_empty() {
            // Hooks and a test's savepoints need the outcome. The worker sends the same request, and both get the same answer.
            let (claimed, result) = (claimed.clone(), result.clone());
            let running = cluster.step_hooks.subscribe();
            tokio::spawn(async move {
                let _running = running;
                let kept = prepared.nested.into_iter().map(Branch::keep_nested);
                if claimed.commit(result).await.is_ok() && try_join_all(kept).await.is_ok() {
                    call_hooks(prepared.hooks).await;
                }
            });
        }
        Ok(result)
    }
}

fn running<'a, T: Serialize>(
    work: impl Future<Output = anyhow::Result<T>> + Send + 'a,
) -> Running<'a> {
    Box::pin(async move {
        step::write(work.await?).map_err(|error| Stop::BadResult(error.to_string()).into())
    })
}
