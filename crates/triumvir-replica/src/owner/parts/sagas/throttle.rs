//! The limits on the attempts of all workers. The log says how many are out. Only the leader knows when they began, so a
//! new one assumes that the last second was full.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_protocol::sagas::SagaName;
use triumvir_wire::sagas::{Limit, Worker};

use crate::owner::context::Context;

const SECOND: Duration = Duration::from_secs(1);

/// A kind of sagas, and one of its steps or all.
type Scope = (Arc<str>, Option<Arc<str>>);

pub(super) struct Throttle {
    since: Instant,
    /// The sagas for which a claim is proposed, with the step that it may get.
    proposed: BTreeMap<SagaName, Option<Arc<str>>>,
    /// When the attempts of the last second began.
    begun: BTreeMap<Scope, VecDeque<Instant>>,
}

impl Default for Throttle {
    fn default() -> Self {
        Self {
            since: Instant::now(),
            proposed: BTreeMap::new(),
            begun: BTreeMap::new(),
        }
    }
}

impl Throttle {
    /// Whether a claim for this saga is proposed.
    pub(super) fn is_reserved(&self, name: &SagaName) -> bool {
        self.proposed.contains_key(name)
    }

    pub(super) fn reserve(&mut self, name: SagaName, step: Option<Arc<str>>) {
        self.proposed.insert(name, step);
    }

    /// The claim for the saga `name` is applied. It has begun an attempt at `step`, if that is given.
    pub(super) fn on_applied(&mut self, name: &SagaName, kind: &Arc<str>, step: Option<&Arc<str>>) {
        self.proposed.remove(name);
        for scope in step.iter().flat_map(|step| [None, Some(Arc::clone(step))]) {
            let times = self.begun.entry((kind.clone(), scope)).or_default();
            times.push_back(Instant::now());
        }
    }

    /// Whether `worker` may get one more attempt at `step`, which has `limit`.
    pub(super) fn allows(
        &self,
        cx: &Context<'_>,
        worker: &Worker,
        step: &Arc<str>,
        limit: Limit,
    ) -> bool {
        self.has_room(cx, &worker.kind, None, worker.limit)
            && self.has_room(cx, &worker.kind, Some(step), limit)
    }

    fn has_room(
        &self,
        cx: &Context<'_>,
        kind: &Arc<str>,
        scope: Option<&Arc<str>>,
        limit: Limit,
    ) -> bool {
        if limit == Limit::default() {
            return true;
        }
        let counts = |step: &Arc<str>| scope.is_none_or(|scope| scope == step);
        let proposed = self
            .proposed
            .iter()
            .filter(|(name, _)| *name.kind() == **kind);
        let proposed = proposed
            .filter(|(_, step)| step.as_ref().is_some_and(counts))
            .count();
        let busy = cx
            .decisions
            .sagas()
            .kinds()
            .get(kind)
            .into_iter()
            .flat_map(|kind| &kind.busy);
        let out: usize = busy
            .filter(|(step, _)| counts(step))
            .map(|(_, count)| count)
            .sum();
        let begun = match self.begun.get(&(kind.clone(), scope.cloned())) {
            _ if self.since.elapsed() < SECOND => limit.per_second,
            Some(times) => times.len() - times.partition_point(|at| at.elapsed() >= SECOND),
            None => 0,
        };
        let fits = |count: usize, most: usize| most == 0 || count + proposed < most;
        fits(out, limit.at_once) && fits(begun, limit.per_second)
    }

    pub(super) fn sweep(&mut self) {
        self.begun.retain(|_, times| {
            times.drain(..times.partition_point(|at| at.elapsed() >= SECOND));
            !times.is_empty()
        });
    }
}
