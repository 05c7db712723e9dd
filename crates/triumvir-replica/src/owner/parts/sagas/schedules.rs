//! Starts the sagas of schedules.

use triumvir_protocol::sagas::{Need, Overlap, SagaName, SagaRecord, Schedule};
use triumvir_wire::v1;

use super::{Proposed, Sagas, refusals};
use crate::owner::context::Context;
use crate::time::cron::Times;

/// A schedule waits while so many sagas of its kind have not had a worker, so that it leaves room for other kinds.
const UNCLAIMED_MAX: usize = 100;
/// It also waits while its own sagas that fail or are stuck take one part in so many of the room for all sagas.
const TROUBLED_SHARE: usize = 10;

impl Sagas {
    pub(super) fn fire_due(&mut self, cx: &mut Context<'_>) {
        for name in cx.decisions.sagas().schedules().keys() {
            self.fire(cx, name);
        }
    }

    /// Proposes the saga for the next time of a schedule, if that has come. At a limit, the time waits.
    pub(super) fn fire(&mut self, cx: &mut Context<'_>, name: &SagaName) {
        let (all, now) = (cx.decisions.sagas().schedules(), cx.clock.saga_millis());
        let is_due = |one: &&Schedule| !one.paused && one.next.is_none_or(|at| at <= now);
        let Some(seen) = all.get(name).filter(is_due) else {
            return;
        };
        if self.firing.contains(name) {
            return;
        }
        let is_occupied = seen.is_occupied(cx.rules, name, cx.decisions.sagas());
        let oldest = seen.catch_up.map_or(0, |time| now.saturating_sub(time));
        // The time that gets a saga, if any, and the last one that is dealt with.
        let (time, last) = match seen.next {
            None => (None, now),
            Some(_) if is_occupied && seen.overlap == Some(Overlap::Skip) => (None, now),
            Some(at) if at < oldest => (None, oldest - 1),
            Some(_) if is_occupied || !self.has_room_for(cx, name) => return,
            Some(at) => (Some(at), at),
        };
        let times = match Times::new(&seen.cron, &seen.zone) {
            Ok(times) => times,
            Err(why) => {
                // Another replica has accepted it, so another leader may know its zone. This one does not try again.
                self.firing.insert(name.clone());
                return tracing::error!(schedule = %name, "this leader cannot run a schedule: {why}");
            }
        };
        let time = time.and_then(|at| times.text(at));
        let record = SagaRecord::Fire {
            name: name.clone(),
            seen: seen.clone(),
            saga: time.map(|time| SagaName(format!("{name}@{time}").into())),
            next: times.after(last).unwrap_or(u64::MAX),
        };
        self.firing.insert(name.clone());
        self.propose(cx, record, Proposed::Fire(name.clone()));
    }

    fn has_room_for(&self, cx: &Context<'_>, name: &SagaName) -> bool {
        let (sagas, most) = (
            cx.decisions.sagas(),
            cx.config.sagas_max.div_ceil(TROUBLED_SHARE),
        );
        let troubled = || {
            let prefix = format!("{name}@");
            let later = sagas.all().range(SagaName(prefix.as_str().into())..);
            let own = later.take_while(|(name, _)| name.0.starts_with(&prefix));
            own.filter(|(_, saga)| {
                saga.ended.is_none() && (saga.step.failures > 0 || saga.stuck.is_some())
            })
            .count()
        };
        let is_held = sagas.kinds().get(name.kind()).is_some_and(|kind| {
            let unclaimed = kind.queues.get(&Need::default());
            unclaimed.is_some_and(|queue| queue.len() >= UNCLAIMED_MAX)
                || kind.open() >= most && troubled() >= most
        });
        !is_held
            && refusals::check_room(cx, name, None, self.starting.len() + self.firing.len()).is_ok()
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
