//! Starts sagas at regular times. docs/use/saga-schedules.md explains that.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_wire::v1::{self, SagaSchedule};
use triumvir_wire::{Code, Failure};

use super::{Sagas, Stub};
use crate::call::CallError;

/// On a busy machine, a test server can take long to greet.
const CONNECT_MAX: Duration = Duration::from_secs(30);

impl Sagas<'_> {
    /// Moves the clock of a test server, and returns its time. That is not idempotent, so the request is sent once.
    #[doc(hidden)]
    pub async fn advance_clock(
        self,
        request: v1::AdvanceClockRequest,
    ) -> Result<u64, crate::ApiError> {
        let mut stub = super::Stub::new(self.0.replicas().current().channel.clone());
        let until = Instant::now() + CONNECT_MAX;
        loop {
            let error = match stub.advance_clock(request.clone()).await {
                Ok(answer) => return Ok(answer.into_inner().now_millis),
                Err(status) => crate::ApiError::from_status(&status),
            };
            // With this code, the request was not sent.
            if error.code != Code::Unreachable || until < Instant::now() {
                return Err(error);
            }
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Sets the schedule `KIND/NAME`. `zone` is a name such as `UTC` or `Europe/Berlin`. Returns the schedules of that kind.
    ///
    /// # Errors
    ///
    /// [`Code::Malformed`] for the name, the expression or the zone.
    pub async fn schedule(
        self,
        name: &str,
        cron: &str,
        zone: &str,
        input: impl Display,
    ) -> Result<Vec<SagaSchedule>, Failure> {
        let request = SagaSchedule {
            name: name.into(),
            cron: cron.into(),
            zone: zone.into(),
            input: input.to_string(),
            next_millis: None,
        };
        let send = |mut stub: Stub, request| async move { stub.schedule(request).await };
        Ok(self.change(request, send).await?.schedules)
    }

    /// Removes a schedule, if it exists. Its sagas go on. Returns the other schedules of its kind.
    ///
    /// # Errors
    ///
    /// The cluster did not answer, or refused the call.
    pub async fn unschedule(self, name: &str) -> Result<Vec<SagaSchedule>, Failure> {
        let request = v1::UnscheduleRequest { name: name.into() };
        let send = |mut stub: Stub, request| async move { stub.unschedule(request).await };
        Ok(self.change(request, send).await?.schedules)
    }

    /// The schedules of `kind`, or of all kinds if that is empty.
    ///
    /// # Errors
    ///
    /// As [`Sagas::unschedule`].
    pub async fn schedules(self, kind: &str) -> Result<Vec<SagaSchedule>, Failure> {
        let request = v1::SagaSchedulesRequest { kind: kind.into() };
        let send = |mut stub: Stub, request| async move { stub.schedules(request).await };
        let answer = self
            .call(request, Duration::ZERO, Code::NoAnswer, send)
            .await;
        Ok(answer.map_err(CallError::into_read_failure)?.schedules)
    }
}
