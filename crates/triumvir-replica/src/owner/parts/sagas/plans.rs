//! Which plans have workers, and so which ones the log declares. docs/use/saga-plans.md has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use triumvir_protocol::sagas::{
    Declared, Deployed, Need, Plan, SagaName, SagaRecord, Step, StepKind, Task, list_of,
};
use triumvir_wire::sagas::{Worker, objection};
use triumvir_wire::{ApiError, Code, v1};

use super::offers;
use crate::owner::context::Context;

/// A plan whose workers have been silent for so long has none.
const GONE: Duration = Duration::from_secs(2);
/// How long such a plan still counts if it has run beside another one: its workers may only be restarting.
const RESTARTS: Duration = Duration::from_secs(30);
/// The same if no saga can mix the two. New sagas wait so long for a canary that is withdrawn.
const WITHDRAWN: Duration = Duration::from_secs(5);
/// How long the workers of a plan get to find a new leader.
const RECONNECTS: Duration = Duration::from_secs(10);
/// How long it counts if it is in the way of no other.
const UNUSED: Duration = Duration::from_secs(24 * 3600);
/// How many plans may be declared, of all kinds.
const PLANS_MAX: usize = 4096;

/// A kind of sagas, and one of its plans.
pub(super) type Key = (Arc<str>, Arc<Plan>);

#[derive(Default)]
pub(super) struct Plans {
    /// The first tick of this leadership.
    since: Option<Instant>,
    seen: BTreeMap<Key, Seen>,
    /// Those about which a record is proposed.
    pub(super) changing: BTreeSet<Key>,
    /// The kinds and tasks that a limit held back at the last tick.
    pub(super) throttled: BTreeSet<(Arc<str>, Option<Task>)>,
}

/// What this leader has seen of the workers with one plan.
struct Seen {
    /// From when to when they have claimed.
    first: Instant,
    last: Instant,
    /// When one has claimed, or has had an attempt.
    alive: Instant,
    worker: Arc<str>,
}

impl Plans {
    /// A worker claims. Returns the record that declares its plan, if one is needed.
    pub(super) fn on_claim(
        &mut self,
        cx: &Context<'_>,
        worker: &Worker,
        name: &Arc<str>,
    ) -> Result<Option<(Key, SagaRecord)>, ApiError> {
        let (key, now) = ((worker.kind.clone(), worker.plan.clone()), Instant::now());
        let sagas = cx.decisions.sagas();
        let is_new = !sagas.declared_for(&key.0).0.contains_key(&key.1);
        let count = || {
            sagas
                .declared()
                .values()
                .map(|one| one.0.len())
                .sum::<usize>()
        };
        if is_new && count() + self.changing.len() >= PLANS_MAX {
            let detail = format!(
                "{PLANS_MAX} plans are declared: withdraw old ones with `triumvir saga plans --forget`"
            );
            return Err(ApiError::new(Code::TooManySagas, detail));
        }
        let seen = Seen {
            first: self.seen.get(&key).map_or(now, |seen| seen.first),
            last: now,
            alive: now,
            worker: name.clone(),
        };
        self.seen.insert(key.clone(), seen);
        Ok((is_new && !self.changing.contains(&key)).then(|| declare(key, false)))
    }

    /// A worker has an attempt.
    pub(super) fn on_busy(&mut self, worker: &Worker) {
        let key = (worker.kind.clone(), worker.plan.clone());
        if let Some(seen) = self.seen.get_mut(&key) {
            seen.alive = Instant::now();
        }
    }

    /// The saga `name` has an attempt from an earlier leader, whose worker may be too busy to claim.
    pub(super) fn on_inherited(&mut self, cx: &Context<'_>, name: &SagaName) -> Option<()> {
        let (sagas, now) = (cx.decisions.sagas(), Instant::now());
        let (saga, declared) = (sagas.get(name)?, sagas.declared_for(name.kind()));
        let (by, version) = (
            saga.attempt.as_ref()?.by.as_ref()?,
            saga.plan.as_ref()?.version,
        );
        let plan = declared.0.keys().find(|plan| {
            plan.version == version
                && by.deployed == Some(Deployed::Same(list_of(declared.listed(cx.rules, plan))))
        })?;
        let first = Seen {
            first: now,
            last: now,
            alive: now,
            worker: by.worker.clone(),
        };
        self.seen
            .entry((name.kind().into(), plan.clone()))
            .or_insert(first)
            .alive = now;
        Some(())
    }

    fn seen(&self, kind: &Arc<str>, plan: &Arc<Plan>) -> Option<&Seen> {
        self.seen.get(&(kind.clone(), plan.clone()))
    }

    /// For how long no worker is known to have had this plan.
    fn silence(&self, kind: &Arc<str>, plan: &Arc<Plan>) -> Duration {
        let alive = self.seen(kind, plan).map(|seen| seen.alive).or(self.since);
        alive.map(|at| at.elapsed()).unwrap_or_default()
    }

    /// A new leader has not heard from all workers yet.
    pub(super) fn may_run(&self, kind: &Arc<str>, plan: &Arc<Plan>) -> bool {
        self.silence(kind, plan) < self.seen(kind, plan).map_or(RECONNECTS, |_| GONE)
    }

    fn runs(&self, kind: &Arc<str>, plan: &Arc<Plan>) -> bool {
        self.seen(kind, plan)
            .is_some_and(|seen| seen.alive.elapsed() < GONE)
    }

    /// The declared plans of `kind` that have workers.
    fn running<'a>(
        &'a self,
        cx: &'a Context<'_>,
        kind: &'a Arc<str>,
    ) -> impl Iterator<Item = &'a Arc<Plan>> {
        let declared = cx.decisions.sagas().declared_for(kind).0.keys();
        declared.filter(move |plan| self.runs(kind, plan))
    }

    /// Whether workers with these two plans have run at the same time.
    fn have_met(&self, kind: &Arc<str>, one: &Arc<Plan>, other: &Arc<Plan>) -> bool {
        let both = self.seen(kind, one).zip(self.seen(kind, other));
        both.is_some_and(|(one, other)| one.last > other.first && other.last > one.first)
    }

    /// The records that are due: at most one for each kind, because each changes what the others need.
    pub(super) fn on_tick(&mut self, cx: &Context<'_>) -> Vec<(Key, SagaRecord)> {
        self.since.get_or_insert_with(Instant::now);
        let sagas = cx.decisions.sagas();
        let changing = &self.changing;
        self.seen.retain(|key, _| {
            sagas.declared_for(&key.0).0.contains_key(&key.1) || changing.contains(key)
        });
        let kinds = sagas.declared().iter();
        let calm = kinds.filter(|(kind, _)| changing.iter().all(|key| key.0 != **kind));
        let due = calm.filter_map(|(kind, declared)| {
            let mut plans = declared.0.keys();
            plans.find_map(|plan| self.review(kind, declared, plan))
        });
        due.collect()
    }

    fn review(
        &self,
        kind: &Arc<str>,
        declared: &Declared,
        plan: &Arc<Plan>,
    ) -> Option<(Key, SagaRecord)> {
        let key = (kind.clone(), plan.clone());
        let others = || declared.0.keys().filter(|other| *other != plan);
        let met = || others().filter(|other| self.have_met(kind, plan, other));
        let lasts = plan.version > 0 || declared.0[plan];
        let is_service = |other: &Arc<Plan>| {
            [plan.version, other.version] == [0, 0]
                && are_apart(plan, other)
                && !have_same_kinds(plan, other)
        };
        if !lasts && met().any(is_service) {
            return Some(declare(key, true));
        }
        let running = || others().filter(|other| self.runs(kind, other));
        let is_current = !declared.is_outdated(plan);
        let replaces = |new: &Arc<Plan>| {
            let has_all = new.version == plan.version && declared.skipped(new, plan).is_none();
            !new.is_of_other_service(plan) && (has_all || !new.steps.is_empty() && !is_service(new))
        };
        let is_rolled_back =
            || is_current && running().any(|old| old.version < plan.version && replaces(old));
        let is_needed = is_current && !running().any(replaces)
            || self.keeps_retired(kind, declared, plan) && !is_rolled_back();
        let patience = if lasts && is_needed {
            return None;
        } else if running().next().is_none() {
            UNUSED
        } else if self.seen(kind, plan).is_some() && met().next().is_none() {
            GONE
        } else if running().any(|other| plan.version != other.version || !are_apart(plan, other)) {
            self.seen(kind, plan).map_or(RECONNECTS, |_| WITHDRAWN)
        } else {
            RESTARTS
        };
        if self.silence(kind, plan) < patience {
            return None;
        }
        let record = SagaRecord::Withdraw(kind.clone(), plan.clone());
        let skipped = running()
            .map(|other| declared.skipped(other, plan).filter(|_| is_current))
            .collect::<Option<Vec<_>>>();
        let Some(step) = skipped.as_deref().and_then(<[_]>::first) else {
            return Some((key, record));
        };
        let action = format!(
            "withdraw a plan of the sagas {kind}: no worker has its step {} at that place any more",
            step.name
        );
        tracing::warn!("{action}");
        let (by, action, record) = ("the cluster".into(), action.into(), record.into());
        Some((key, SagaRecord::Audited { by, action, record }))
    }

    /// Whether a step that `plan` has retired would return without it, because another plan still lists that step.
    fn keeps_retired(&self, kind: &Arc<str>, declared: &Declared, plan: &Arc<Plan>) -> bool {
        let others = || declared.0.keys().filter(|other| *other != plan);
        plan.retired.iter().any(|Step { name, .. }| {
            let decides = |other: &Arc<Plan>| {
                let own = other
                    .step(name)
                    .filter(|own| own.kind != StepKind::Elsewhere);
                own.is_some() && other.version >= plan.version && self.runs(kind, other)
            };
            others().any(|other| other.steps.iter().any(|step| step.name == *name))
                && !others().any(decides)
        })
    }

    /// Whether some plan that may have workers passes `test`.
    pub(super) fn any(
        &self,
        cx: &Context<'_>,
        kind: &Arc<str>,
        test: impl Fn(&Plan) -> bool,
    ) -> bool {
        let mut plans = cx.decisions.sagas().declared_for(kind).0.keys();
        plans.any(|plan| test(plan) && self.may_run(kind, plan))
    }

    /// Whether no worker that runs can serve the sagas with this need.
    pub(super) fn is_unserved(&self, cx: &Context<'_>, kind: &Arc<str>, need: &Need) -> bool {
        need.task.is_some()
            && !self.any(cx, kind, |plan| offers::fit(cx, kind, plan, need).is_some())
    }

    /// How many sagas of `kind` are unserved although some of its workers run.
    pub(super) fn count_unserved(&self, cx: &Context<'_>, kind: &Arc<str>) -> u64 {
        let sagas = cx
            .decisions
            .sagas()
            .kinds()
            .get(kind)
            .filter(|_| self.running(cx, kind).next().is_some());
        let queues = sagas.into_iter().flat_map(|sagas| &sagas.queues);
        let unserved = queues.filter(|(need, _)| self.is_unserved(cx, kind, need));
        unserved.map(|(_, queue)| queue.len() as u64).sum()
    }

    /// The declared plans of `kind` whose workers are gone.
    pub(super) fn gone(&self, cx: &Context<'_>, kind: &Arc<str>) -> Vec<Key> {
        let declared = cx.decisions.sagas().declared_for(kind).0.keys();
        let gone = declared.filter(|plan| self.silence(kind, plan) >= GONE);
        gone.map(|plan| (kind.clone(), plan.clone())).collect()
    }

    /// Whether workers of `kind` run, and no declared plan has a wait of this name.
    pub(super) fn lack_wait(&self, cx: &Context<'_>, kind: &str, wait: &str) -> bool {
        let mut declared = cx.decisions.sagas().declared_for(kind).0.keys();
        self.running(cx, &kind.into()).next().is_some()
            && declared.all(|plan| plan.wait(wait).is_none() && !plan.queues(wait))
    }

    /// If workers of `kind` run, but new sagas get the plan of none of them: why.
    pub(super) fn blocked(&self, cx: &Context<'_>, kind: &Arc<str>) -> Option<String> {
        let plans = self.running(cx, kind).filter(|plan| !plan.steps.is_empty());
        let objections = plans.map(|plan| why_not(cx, kind, plan));
        objections.collect::<Option<Vec<_>>>()?.pop()
    }

    /// The declared plans of `kind`, or of all kinds.
    pub(super) fn list(
        &self,
        cx: &Context<'_>,
        kind: &str,
        names: impl Fn(&str, &Plan) -> Vec<String> + Copy,
    ) -> v1::SagaPlansResponse {
        let all = cx.decisions.sagas().declared().iter();
        let kinds = all.filter(|(own, _)| kind.is_empty() || ***own == *kind);
        let plans = kinds.flat_map(|(kind, declared)| {
            declared.0.keys().map(move |plan| v1::DeclaredPlan {
                kind: kind.to_string(),
                plan: Some((&**plan).into()),
                objection: why_not(cx, kind, plan).unwrap_or_default(),
                workers: names(kind, plan),
                running: self.runs(kind, plan),
                worker: self
                    .seen(kind, plan)
                    .map(|seen| seen.worker.to_string())
                    .unwrap_or_default(),
            })
        });
        v1::SagaPlansResponse {
            plans: plans.collect(),
        }
    }
}

/// Why new sagas of `kind` do not get `plan`, if they do not.
pub(super) fn why_not(cx: &Context<'_>, kind: &str, plan: &Plan) -> Option<String> {
    let declared = cx.decisions.sagas().declared_for(kind);
    Some(objection(plan, declared.objection(cx.rules, plan)?))
}

fn declare(key: Key, keep: bool) -> (Key, SagaRecord) {
    let (kind, plan) = key.clone();
    (key, SagaRecord::Declare { kind, plan, keep })
}

/// Whether two plans have steps, but none in common.
fn are_apart(one: &Plan, other: &Plan) -> bool {
    let is_foreign = |plan: &Plan, to: &Plan| {
        !plan.steps.is_empty() && plan.steps.iter().all(|step| to.step(&step.name).is_none())
    };
    is_foreign(one, other) && is_foreign(other, one)
}

/// Whether one plan can be the other with new names.
fn have_same_kinds(one: &Plan, other: &Plan) -> bool {
    let kind = |step: &Step| (step.kind, step.undo);
    one.steps.iter().map(kind).eq(other.steps.iter().map(kind))
}
