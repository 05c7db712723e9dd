//! What the function of a step knows, and how it ends otherwise than with a result.

use std::fmt::Display;
use std::ops::Deref;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use triumvir_client::{StepAttempt, StepError};

/// One attempt at a step of a saga with the input `I`. It dereferences to the attempt of the plain client, which has the
/// idempotency key, branches, timers and children.
#[derive(Debug)]
pub struct Step<I> {
    /// The saga's input.
    pub input: I,
    attempt: StepAttempt,
}

/// An end of a step that its function returns as an error.
#[derive(Debug, thiserror::Error)]
pub(super) enum Stop {
    #[error("{0:?}")]
    Plain(StepError),
    /// No retry can cure it.
    #[error("{0}")]
    Fatal(String),
    /// The function has returned a result that cannot be stored.
    #[error("{0}")]
    BadResult(String),
}

impl<I: DeserializeOwned> Step<I> {
    pub(super) fn new(attempt: StepAttempt) -> anyhow::Result<Self> {
        let input = read("the saga's input", &attempt.input)?;
        Ok(Self { input, attempt })
    }
}

impl<I> Step<I> {
    /// The result of an earlier step, or the value of a signal. For one that may not have run, ask for an `Option`.
    ///
    /// # Errors
    ///
    /// It does not fit `T`. The step is retried after that error, so a corrected worker can take over.
    pub fn result<T: DeserializeOwned>(&self, step: &str) -> anyhow::Result<T> {
        read(
            &format!("the result of {step}"),
            self.results.get(step).unwrap_or(&Value::Null),
        )
    }

    /// What an earlier attempt has left with [`Self::heartbeat`] or [`Self::later`].
    ///
    /// # Errors
    ///
    /// As for [`Self::result`].
    pub fn progress<T: DeserializeOwned>(&self) -> anyhow::Result<Option<T>> {
        read(
            "the progress",
            self.attempt.progress.as_ref().unwrap_or(&Value::Null),
        )
    }

    /// Return this error if the business says no. The saga is then undone.
    #[must_use]
    pub fn refuse(&self, why: impl Display) -> anyhow::Error {
        Stop::Plain(StepError::Refused(why.to_string())).into()
    }

    /// Return this error if no retry can help. The saga then waits for an operator.
    #[must_use]
    pub fn fail_for_good(&self, why: impl Display) -> anyhow::Error {
        Stop::Fatal(why.to_string()).into()
    }

    /// Return this error to get another attempt after `time`. That is no failure.
    #[must_use]
    pub fn later(&self, time: Duration, progress: impl Serialize) -> anyhow::Error {
        match write(progress) {
            Ok(progress) => Stop::Plain(self.attempt.later(time, progress)).into(),
            Err(error) => error,
        }
    }

    /// Gives a call its whole time again, and stores its progress, unless that is `()`.
    ///
    /// # Errors
    ///
    /// The attempt was taken back, or its saga is to be undone. Return this error.
    pub async fn heartbeat(&self, progress: impl Serialize) -> anyhow::Result<()> {
        let progress = write(progress)?;
        Ok(self
            .attempt
            .heartbeat(progress)
            .await
            .map_err(Stop::Plain)?)
    }
}

impl<I> Deref for Step<I> {
    type Target = StepAttempt;

    fn deref(&self) -> &StepAttempt {
        &self.attempt
    }
}

fn read<T: DeserializeOwned>(what: &str, value: &Value) -> anyhow::Result<T> {
    T::deserialize(value).map_err(|error| anyhow::anyhow!("{what} cannot be read: {error}"))
}

/// `None` for a value that is null in JSON.
pub(super) fn write(value: impl Serialize) -> anyhow::Result<Option<Value>> {
    let value = crate::json::to_value(&value)
        .map_err(|error| Stop::Fatal(format!("a value cannot be JSON: {error}")))?;
    Ok(Some(value).filter(|value| !value.is_null()))
}
