//! Sets, removes and lists the schedules of sagas.

use std::future::Future;
use std::sync::Arc;

use tonic::{Response, Status};
use triumvir_protocol::sagas::{SagaRecord, Schedule};
use triumvir_wire::{ApiError, Code, sagas, v1};

use super::{action, forward, is_operator};
use crate::api::service::Service;
use crate::api::service::forward::{Call, Leader};
use crate::state::sagas::{Change, SagaCall, permit};
use crate::time::cron::Times;

/// The leader looks at schedules four times a second, so a shorter limit would leave out times that are not late.
const CATCH_UP_MIN: u64 = 1000;

type Listed = Result<v1::SagaSchedulesResponse, ApiError>;

impl Service {
    pub(crate) async fn set_schedule(&self, call: Call, request: v1::SagaSchedule) -> Listed {
        let malformed = |why: String| ApiError::new(Code::Malformed, &*sagas::plain(&why));
        let zone = Some(&*request.zone)
            .filter(|zone| !zone.is_empty())
            .unwrap_or("UTC");
        let times = Times::new(request.cron.trim(), zone).map_err(malformed)?;
        let next = times.after(self.shared.clock.saga_millis());
        let Schedule {
            overlap, catch_up, ..
        } = request.clone().into();
        if overlap.is_none() && request.overlap != 0 {
            return Err(malformed("`overlap` is allow, skip or wait".into()));
        }
        if catch_up.is_some_and(|time| time < CATCH_UP_MIN) {
            return Err(malformed(
                "the limit on catching up is a second at least".into(),
            ));
        }
        let schedule = Schedule {
            cron: request.cron.trim().into(),
            zone: zone.into(),
            input: sagas::value("input", &request.input)?,
            next: Some(next.ok_or_else(|| malformed("`cron` has no time that will come".into()))?),
            overlap,
            catch_up,
            ..Schedule::default()
        };
        let (kind, change) = changed(&call, &request.name, Some(schedule))?;
        self.ask_schedules(
            call,
            kind,
            Some(change),
            forward!(schedule, request.clone()),
        )
        .await
    }

    pub(crate) async fn remove_schedule(
        &self,
        call: Call,
        request: v1::UnscheduleRequest,
    ) -> Listed {
        let (kind, change) = changed(&call, &request.name, None)?;
        self.ask_schedules(
            call,
            kind,
            Some(change),
            forward!(unschedule, request.clone()),
        )
        .await
    }

    pub(crate) async fn set_pause(&self, call: Call, request: v1::PauseScheduleRequest) -> Listed {
        let name = sagas::schedule_name(&request.name)?;
        let verb = if request.paused { "pause" } else { "resume" };
        let audit =
            is_operator(&call).then(|| action(&call, format!("{verb} the schedule {name}")));
        let (kind, record) = (
            name.kind().into(),
            SagaRecord::Pause(name.clone(), request.paused),
        );
        let change = Some(Change::new(name, record, audit));
        self.ask_schedules(
            call,
            kind,
            change,
            forward!(pause_schedule, request.clone()),
        )
        .await
    }

    pub(crate) async fn list_schedules(
        &self,
        call: Call,
        request: v1::SagaSchedulesRequest,
    ) -> Listed {
        let kind = match request.kind.as_str() {
            "" if permit(&call.origin, "saga", "").is_err() => {
                let detail = "this certificate is limited to some kinds of sagas: name one";
                return Err(ApiError::new(Code::NotPermitted, detail));
            }
            "" => "".into(),
            kind => sagas::word("a saga's kind", kind)?,
        };
        self.ask_schedules(call, kind, None, forward!(schedules, request.clone()))
            .await
    }

    async fn ask_schedules<R>(
        &self,
        call: Call,
        kind: Arc<str>,
        change: Option<Change>,
        remote: impl Fn(Leader) -> R,
    ) -> Listed
    where
        R: Future<Output = Result<v1::SagaSchedulesResponse, Status>>,
    {
        permit(&call.origin, "saga", &kind)?;
        let local =
            || self.ask_sagas(|reply| SagaCall::Schedules(kind.clone(), change.clone(), reply));
        call.at_leader(&self.shared, local, remote).await
    }
}

/// The kind of the schedule `name`, and the change that gives it this content.
fn changed(call: &Call, name: &str, new: Option<Schedule>) -> Result<(Arc<str>, Change), ApiError> {
    let name = sagas::schedule_name(name)?;
    let text = match &new {
        Some(new) => format!("schedule {name} at {} in {}", new.cron, new.zone),
        None => format!("remove the schedule {name}"),
    };
    let audit = is_operator(call).then(|| action(call, text));
    let record = SagaRecord::Schedule(name.clone(), new);
    Ok((name.kind().into(), Change::new(name, record, audit)))
}
