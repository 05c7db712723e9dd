//! Starts sagas at regular times. docs/use/saga-schedules.md explains that.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use triumvir_wire::v1::saga_schedule::Overlap;
use triumvir_wire::v1::{self, SagaSchedule};
use triumvir_wire::{Code, Failure};

use super::{Sagas, Stub, millis};
use crate::call::CallError;

/// On a busy machine, a test server can take long to greet.
const CONNECT_MAX: Duration = Duration::from_secs(30);

/// What a schedule does with a time that comes while its last saga is open, or during an outage.
///
/// ```
/// use std::time::Duration;
/// use triumvir_client::{Overlap, ScheduleOptions};
///
/// let options = ScheduleOptions::default().overlap(Overlap::Skip).catch_up(Duration::from_secs(3600));
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
#[must_use]
pub struct ScheduleOptions {
    overlap: Overlap,
    catch_up: Option<Duration>,
}

impl ScheduleOptions {
    /// What happens to a time while an earlier saga of the schedule is open. A new schedule allows overlap by default.
    pub fn overlap(self, overlap: Overlap) -> Self {
        Self { overlap, ..self }
    }

    /// A time is left out if its saga would start more than `limit` late. With only `overlap`, there is no limit.
    pub fn catch_up(self, limit: Duration) -> Self {
        Self {
            catch_up: Some(limit),
            ..self
        }
    }
}

impl Sagas<'_> {
    /// Moves the clock of a test server, and returns its time. That is not idempotent, so the request is sent once.
    #[doc(hidden)]
    pub async fn advance_clock(
        self,
        request: v1::AdvanceClockRequest,
    ) -> Result<u64, crate::ApiError> {
        let mut stub = super::Stub::new(self.client.replicas().current().channel.clone());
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
        self.schedule_with(name, cron, zone, input, ScheduleOptions::default())
            .await
    }

    /// Like [`Sagas::schedule`], with options. If none is set, the schedule keeps those that it has. It always keeps a pause.
    ///
    /// # Errors
    ///
    /// As [`Sagas::schedule`].
    pub async fn schedule_with(
        self,
        name: &str,
        cron: &str,
        zone: &str,
        input: impl Display,
        options: ScheduleOptions,
    ) -> Result<Vec<SagaSchedule>, Failure> {
        let request = SagaSchedule {
            name: name.into(),
            cron: cron.into(),
            zone: zone.into(),
            input: input.to_string(),
            overlap: options.overlap.into(),
            catch_up_millis: options.catch_up.map(millis),
            ..SagaSchedule::default()
        };
        let send = |mut stub: Stub, request| async move { stub.schedule(request).await };
        Ok(self.change(request, send).await?.schedules)
    }

    /// Lets a schedule start no sagas until it is resumed. Returns the schedules of its kind.
    ///
    /// # Errors
    ///
    /// There is no such schedule, or the cluster did not answer.
    pub async fn pause_schedule(self, name: &str) -> Result<Vec<SagaSchedule>, Failure> {
        self.set_paused(name, true).await
    }

    /// Ends a pause. The times that have passed meanwhile are left out. Returns the schedules of its kind.
    ///
    /// # Errors
    ///
    /// As [`Sagas::pause_schedule`].
    pub async fn resume_schedule(self, name: &str) -> Result<Vec<SagaSchedule>, Failure> {
        self.set_paused(name, false).await
    }

    async fn set_paused(self, name: &str, paused: bool) -> Result<Vec<SagaSchedule>, Failure> {
        let request = v1::PauseScheduleRequest {
            name: name.into(),
            paused,
        };
        let send = |mut stub: Stub, request| async move { stub.pause_schedule(request).await };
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
