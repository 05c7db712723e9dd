//! Starts the sagas of schedules.

use triumvir_protocol::sagas::{SagaName, SagaRecord, Schedule};
use triumvir_wire::v1;

use super::{Proposed, Sagas, refusals};
use crate::owner::context::Context;
use crate::time::cron::Times;

/// A schedule waits while so many sagas of its kind have not had a worker, so that it leaves room for other kinds.
const UNCLAIMED_MAX: usize = 100;

impl Sagas {
    pub(super) fn fire_due(&mut self, cx: &mut Context<'_>) {
        for name in cx.decisions.sagas().schedules().keys() {
            self.fire(cx, name);
        }
    }

    /// Proposes the saga for the next time of a schedule, if that has come. At a limit, the time waits.
    pub(super) fn fire(&mut self, cx: &mut Context<'_>, name: &SagaName) {
        let (all, now) = (cx.decisions.sagas().schedules(), cx.clock.saga_millis());
        let is_due = |one: &&Schedule| one.next.is_none_or(|at| at <= now);
        let Some(seen) = all.get(name).filter(is_due) else {
            return;
        };
        let kind = cx.decisions.sagas().kinds().get(name.kind());
        let unclaimed = kind.and_then(|kind| kind.queues.get(&None));
        if unclaimed.is_some_and(|queue| queue.len() >= UNCLAIMED_MAX) {
            return;
        }
        let others = self.starting.len() + self.firing.len();
        if self.firing.contains(name) || refusals::check_room(cx, name, None, others).is_err() {
            return;
        }
        let times = match Times::new(&seen.cron, &seen.zone) {
            Ok(times) => times,
            Err(why) => {
                // Another replica has accepted it, so another leader may know its zone. This one does not try again.
                self.firing.insert(name.clone());
                return tracing::error!(schedule = %name, "this leader cannot run a schedule: {why}");
            }
        };
        let time = seen.next.and_then(|at| times.text(at));
        let record = SagaRecord::Fire {
            name: name.clone(),
            seen: seen.clone(),
            saga: time.map(|time| SagaName(format!("{name}@{time}").into())),
            next: times.after(seen.next.unwrap_or(now)).unwrap_or(u64::MAX),
        };
        self.firing.insert(name.clone());
        self.propose(cx, record, Proposed::Fire(name.clone()));
    }
}

/// The schedules of `kind`, or of all kinds.
pub(super) fn list(cx: &Context<'_>, kind: &str) -> v1::SagaSchedulesResponse {
    let all = cx.decisions.sagas().schedules().iter();
    let own = all.filter(|(name, _)| kind.is_empty() || name.kind() == kind);
    v1::SagaSchedulesResponse {
        schedules: own.map(Into::into).collect(),
    }
}
