//! Moves the clock of a test server from one timer to the next.

use tokio::time::Instant;
use triumvir_protocol::sagas::{SagaName, Sagas as Table};
use triumvir_wire::{ApiError, Code, Reason};

use super::Sagas;
use crate::owner::context::Context;
use crate::state::sagas::ClockCall;

impl Sagas {
    /// Runs after each round. The clock stays until all that its last jump has caused is done.
    pub(super) fn move_clock(&mut self, cx: &mut Context<'_>) {
        self.clock_calls.retain(|call| !call.reply.is_closed());
        let Some(mut call) = self.clock_calls.pop_front() else {
            return;
        };
        let (table, now) = (cx.decisions.sagas(), cx.clock.saga_millis());
        let busy = busy(table, &call);
        if busy.is_none() && self.proposed.is_empty() {
            let scheduled = table.schedules().values().filter_map(|one| one.next);
            // A schedule that is overdue waits for room, and must not hold the clock.
            let next = scheduled
                .filter(|at| *at > now)
                .chain(table.first_timer())
                .min();
            self.fire_due(cx);
            if self.proposed.is_empty() {
                let time = next.map_or(u64::MAX, |at| at.saturating_sub(now));
                cx.clock.skip(time.min(call.left));
                if time > call.left {
                    return drop(call.reply.send(Ok(cx.clock.saga_millis())));
                }
                call.left -= time;
                // To skip the pauses of a step that keeps failing is no progress.
                if table.kinds().values().all(|kind| kind.failing == 0) {
                    call.progressed = Instant::now();
                }
                self.tick(cx);
            }
        } else if call.wait <= call.progressed.elapsed() && (busy.is_some() || call.kinds.is_some())
        {
            return drop(call.reply.send(Err(too_late(table, busy, call.left))));
        }
        self.clock_calls.push_front(call);
    }
}

/// A saga whose step is running or due, or whose start or signal is about to commit.
fn busy<'a>(table: &'a Table, call: &ClockCall) -> Option<&'a SagaName> {
    let queues = table.kinds().values().flat_map(|kind| kind.queues.values());
    let due = queues.filter_map(|queue| Some(&queue.first()?.1));
    let tied = table
        .starts()
        .values()
        .chain(table.signalled().values())
        .flatten();
    table
        .attempts()
        .values()
        .chain(due)
        .chain(tied)
        .find(|name| {
            let kinds = call.kinds.as_ref();
            kinds.is_none_or(|kinds| kinds.iter().any(|kind| **kind == *name.kind()))
        })
}

fn too_late(table: &Table, busy: Option<&SagaName>, left: u64) -> ApiError {
    let mut detail = format!("the wait has run out with {left} ms still to skip");
    if let Some((name, saga)) = busy.and_then(|name| Some((name, table.get(name)?))) {
        let step = saga.current().map_or("its first step", |step| &step.name);
        detail += &match (&saga.step.error, &saga.attempt) {
            (Some((_, error)), _) => format!(": {name} keeps failing at {step}: {error}"),
            (None, Some(_)) => format!(": {name} is running {step}"),
            (None, None) if saga.need().is_some() => {
                format!(": {name} waits for a worker that has {step}")
            }
            (None, None) => format!(": {name} waits for a transaction that has not ended"),
        };
    }
    ApiError::new(Code::SagaConflict, detail).because(Reason::STEP_DUE)
}
