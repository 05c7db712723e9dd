//! One attempt at a local step. docs/internals/local-steps.md has the rules.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use anyhow::anyhow;
use futures::FutureExt as _;
use triumvir_client::{StepAttempt, StepError};
use triumvir_wire::{sagas, v1};

use super::Running;
use super::step::Stop;
use crate::cluster::Cluster;
use crate::markers::{Marker, Markers, StepTable};
use crate::transaction::{Attempt, Done, call_hooks};
use crate::{Database, Error, Isolation, Tx};

/// Where a local step and its compensation run.
#[derive(Clone)]
pub(super) struct Local {
    markers: Arc<Markers>,
    isolation: Option<Isolation>,
}

impl Local {
    pub(super) fn at<D>(database: &Database<D>) -> Self {
        Self {
            markers: database.markers.clone(),
            isolation: database.isolation,
        }
    }

    /// If this succeeds, the commit of `claimed` reports what the step's marker holds.
    pub(super) async fn run<'a, 'w>(
        &self,
        cluster: &Arc<Cluster>,
        claimed: &StepAttempt,
        work: impl FnOnce(Tx<'a>) -> Running<'w>,
    ) -> Result<(), Error> {
        let Some(local) = claimed.local() else {
            return Err(Error::mistake(
                &claimed.step,
                "in this saga, it is no local step",
            ));
        };
        self.markers
            .pool
            .compare(cluster, &self.markers.database)
            .await?;
        let statements = cluster.markers.get_or_try_init(|| claimed.markers());
        let statements = statements.await.map_err(Error::of_call)?;
        let table = StepTable::open(self.markers.clone(), statements, claimed);
        let table = table.await.map_err(Error::Work)?;
        let worked = async {
            if let Some(why) = &local.close {
                return Err(refusal(why.clone()));
            }
            let branch = table.begin(self.isolation).await?;
            let (id, number) = (claimed.txn(), claimed.number());
            let attempt = Attempt::of_local_step(cluster.clone(), id, number, branch);
            let (value, done) = attempt.run(|tx| marker_value(claimed, work(tx))).await?;
            Ok((value.ok_or(Error::AlreadyDone)?, done))
        };
        let earlier = match claimed.number() {
            1 => None,
            _ => table.read().await?,
        };
        let marker = match earlier {
            Some(marker) => marker,
            None => match worked.await {
                Ok((value, done)) => commit(cluster, &table, local, value, done).await?,
                Err(error) => fail(&table, local, error).await?,
            },
        };
        table.sweep(local.expired_before_millis);
        report(claimed, marker)
    }
}

/// Awaits the function, and returns the value for its marker.
async fn marker_value(claimed: &StepAttempt, work: Running<'_>) -> anyhow::Result<String> {
    // After a panic, too, the branch is checked for a commit by the work, and the marker is read.
    let result = AssertUnwindSafe(work)
        .catch_unwind()
        .await
        .map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            anyhow!("the step panicked: {}", text.unwrap_or("without a message"))
        })?;
    // What the cluster would refuse is rolled back here, so the step has not taken effect.
    let result = result.map_err(|error| match error.downcast_ref() {
        Some(Stop::BadResult(why)) => Stop::Fatal(why.clone()).into(),
        _ => error,
    });
    let (result, then) = (result?.unwrap_or_default().to_string(), claimed.chosen()?);
    let checked = sagas::value("result", &result).and(sagas::then(then.as_ref()));
    checked.map_err(|failure| Stop::Fatal(failure.detail))?;
    if !claimed.has_room_for(&result) {
        let why = "the result is too large: a saga's input and results have 16 KiB together";
        return Err(Stop::Fatal(why.to_owned()).into());
    }
    Marker::encode(result, then)
}

/// Commits work that has succeeded. Returns the marker that counts, which an earlier attempt may have written.
async fn commit(
    cluster: &Cluster,
    table: &StepTable,
    local: &v1::LocalAttempt,
    value: String,
    done: Done,
) -> Result<Marker, Error> {
    let (branch, hooks) = done.into_local();
    let own = Marker {
        at_millis: local.at_millis,
        is_refusal: false,
        value,
    };
    let marker = match table.commit(branch, &own).await {
        Ok(()) => own.clone(),
        Err(error) => read_after(table, error).await?,
    };
    // The time tells the attempts apart.
    if marker == own && !hooks.is_empty() {
        let running = cluster.step_hooks.subscribe();
        tokio::spawn(call_hooks(hooks).map(|()| drop(running)));
    }
    Ok(marker)
}

/// The same for work that is rolled back. Its error is a refusal only if that needs no marker.
async fn fail(
    table: &StepTable,
    local: &v1::LocalAttempt,
    mut error: Error,
) -> Result<Marker, Error> {
    if local.refusal_undoes
        && let Error::Work(own) = &error
        && let Some(Stop::Plain(StepError::Refused(why))) = own.downcast_ref()
    {
        // This keeps a paused attempt from committing behind the compensations.
        let marker = Marker {
            at_millis: local.at_millis,
            is_refusal: true,
            value: sagas::plain(why).to_string(),
        };
        match table.write(&marker).await {
            Ok(()) => return Ok(marker),
            Err(failure) => error = failure,
        }
    }
    read_after(table, error).await
}

/// Returns the step's marker if it has one, and otherwise `error`.
async fn read_after(table: &StepTable, error: Error) -> Result<Marker, Error> {
    if matches!(error, Error::Leaked(_)) {
        return Err(error);
    }
    match table.read().await {
        Ok(found) => found.ok_or(error),
        // As text, the error is neither a refusal nor fatal.
        Err(failure) => Err(Error::Work(anyhow!(
            "{error:#}, and the marker cannot be read or confirmed: {failure:#}"
        ))),
    }
}

fn report(claimed: &StepAttempt, marker: Marker) -> Result<(), Error> {
    if marker.is_refusal {
        return Err(refusal(marker.value));
    }
    let (result, then) = Marker::decode(&marker.value).map_err(|error| {
        let why = format!(
            "the marker {} in triumvir_step cannot be used: {error}",
            claimed.key
        );
        Error::Work(Stop::BadResult(why).into())
    })?;
    claimed.adopt_marker(result, then);
    Ok(())
}

fn refusal(why: String) -> Error {
    Error::Work(Stop::Plain(StepError::Refused(why)).into())
}
