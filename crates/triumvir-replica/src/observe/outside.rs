//! What operators see of outside resources: what they owe, and who scans them. Only the leader hears of scans, and
//! keeps them in memory.

mod adapters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use metrics::gauge;
use triumvir_protocol::{Coordinator, Decisions, OutsideResource, TxnId, Verdict};
use triumvir_wire::{ids, v1};

/// How many outside resources a cluster knows at once.
pub(crate) const RESOURCES_MAX: usize = 1024;
const INSTANCES_MAX: usize = 256;
const LISTED_MAX: usize = 100;
/// An instance that reports nothing for this time is gone.
const INSTANCE_KEPT: Duration = Duration::from_secs(30);
/// The same for a resource about which the log has nothing.
const RESOURCE_KEPT: Duration = Duration::from_secs(3600);

const OWED: &str = "triumvir_outside_owed";
const OLDEST: &str = "triumvir_outside_oldest_owed_seconds";
const UNSCANNED: &str = "triumvir_outside_unscanned_seconds";
const OPERATOR: &str = "triumvir_outside_needs_operator";

/// The scans that instances have reported to this leader.
#[derive(Default)]
pub(crate) struct Scans {
    resources: BTreeMap<Arc<str>, Scanned>,
    /// The resources that have gauges, and since when.
    measured: BTreeMap<String, Instant>,
}

struct Scanned {
    reported: Instant,
    succeeded: Option<Instant>,
    instances: BTreeMap<String, (Instant, String)>,
    /// As the last scan of each instance without an error has found them. A new instance has found none yet.
    stuck: BTreeMap<String, Vec<v1::StuckBranch>>,
    introduction: Option<v1::OutsideIntroduction>,
    /// By participant.
    adapters: BTreeMap<String, adapters::Attended>,
}

impl Scans {
    /// `None` if there is no room for another resource.
    fn entry(&mut self, name: &str) -> Option<&mut Scanned> {
        if self.resources.len() >= RESOURCES_MAX && !self.resources.contains_key(name) {
            return None;
        }
        Some(self.resources.entry(name.into()).or_insert(Scanned {
            reported: Instant::now(),
            succeeded: None,
            instances: BTreeMap::new(),
            stuck: BTreeMap::new(),
            introduction: None,
            adapters: BTreeMap::new(),
        }))
    }

    pub(crate) fn hear(&mut self, name: &str, scan: v1::OutsideScan) {
        let Some(scanned) = self.entry(name) else {
            return;
        };
        let now = Instant::now();
        scanned.reported = now;
        let instances = &mut scanned.instances;
        if scan.error.is_empty() {
            scanned.succeeded = Some(now);
            scanned.stuck.insert(scan.instance.clone(), scan.stuck);
            let is_current = |name: &String| *name == scan.instance || instances.contains_key(name);
            scanned.stuck.retain(|name, _| is_current(name));
        }
        if instances.len() < INSTANCES_MAX || instances.contains_key(&scan.instance) {
            instances.insert(scan.instance, (now, scan.error));
        }
    }

    pub(crate) fn forget(&mut self, name: &str) {
        self.resources.remove(name);
    }

    /// Every resource that is in use. None unless this replica leads.
    pub(crate) fn list(
        &mut self,
        decisions: &Decisions,
        coordinator: Option<&Coordinator>,
        now_millis: u64,
    ) -> Vec<v1::OutsideStatus> {
        let Some(coordinator) = coordinator else {
            self.resources.clear();
            return Vec::new();
        };
        let recorded = &decisions.outside().resources;
        self.resources.retain(|name, scanned| {
            let (instances, adapters) = (&mut scanned.instances, &mut scanned.adapters);
            instances.retain(|_, (at, _)| at.elapsed() < INSTANCE_KEPT);
            adapters.retain(|_, one| one.at.elapsed() < INSTANCE_KEPT);
            let owes = |one: &OutsideResource| !one.unconfirmed.is_empty();
            scanned.reported.elapsed() < RESOURCE_KEPT || recorded.get(name).is_some_and(owes)
        });
        let used = recorded.iter().filter(|(_, one)| !one.forgotten);
        let names = used.map(|(name, _)| name).chain(self.resources.keys());
        let status = |name: &Arc<str>| {
            let oldest = coordinator.owed(decisions, name, None).next();
            // It includes the few that are being decided. To leave them out would take long when many are owed.
            let owed = oldest
                .and(recorded.get(name))
                .map(|one| one.unconfirmed.len());
            let status = v1::OutsideStatus {
                name: name.to_string(),
                owed: owed.unwrap_or(0) as u64,
                oldest_owed: oldest.map(ids::txn_bytes).unwrap_or_default(),
                oldest_owed_millis: oldest.map_or(0, |txn| now_millis.saturating_sub(txn.millis())),
                ended_otherwise: recorded.get(name).map(otherwise).unwrap_or_default(),
                ..v1::OutsideStatus::default()
            };
            match self.resources.get(name) {
                Some(scanned) => scanned.add_to(status),
                None => status,
            }
        };
        let names: BTreeSet<_> = names.collect();
        without_replaced(names.into_iter().map(status).collect())
    }

    /// Sets the gauges of `resources`, and those of all others to NaN, so that no alert fires for them.
    pub(crate) fn update_metrics(&mut self, resources: &[v1::OutsideStatus], now_millis: u64) {
        let set = |name: &str, values: [f64; 4]| {
            for (gauge, value) in [OWED, OLDEST, UNSCANNED, OPERATOR].into_iter().zip(values) {
                gauge!(gauge, "resource" => name.to_owned()).set(value);
            }
        };
        let mut before = std::mem::take(&mut self.measured);
        for one in resources {
            let since = before.remove(&one.name).unwrap_or_else(Instant::now);
            let unscanned = one.scanned_millis_ago.map(Duration::from_millis);
            let ended = one.ended_otherwise.iter();
            let ended = ended.filter_map(|ended| ids::txn("txn", &ended.txn).ok());
            let recent = ended.filter(|txn| now_millis.saturating_sub(txn.millis()) < 86_400_000);
            let values = [
                one.owed as f64,
                one.oldest_owed_millis as f64 / 1e3,
                unscanned.unwrap_or(since.elapsed()).as_secs_f64(),
                (one.stuck.len() + recent.count()) as f64,
            ];
            set(&one.name, values);
            self.measured.insert(one.name.clone(), since);
        }
        before.keys().for_each(|name| set(name, [f64::NAN; 4]));
    }
}

impl Scanned {
    fn add_to(&self, status: v1::OutsideStatus) -> v1::OutsideStatus {
        let failing = self.instances.iter().filter(|(_, one)| !one.1.is_empty());
        let errors = failing.map(|(instance, (_, error))| format!("{error} (instance {instance})"));
        let errors = errors.chain(self.adapters.values().map(|one| one.error.clone()));
        // What an instance has reported last is out of date if only adapters scan.
        let is_current = !self.instances.is_empty() || self.adapters.is_empty();
        let reported = self.stuck.values().filter(|_| is_current);
        let reported = reported.chain(self.adapters.values().map(|one| &one.stuck));
        let mut stuck = Vec::new();
        for branch in reported.flatten() {
            if stuck.len() < LISTED_MAX && !stuck.contains(branch) {
                stuck.push(branch.clone());
            }
        }
        let introduction = self.introduction.clone().unwrap_or_default();
        let millis = |at: Instant| u64::try_from(at.elapsed().as_millis()).ok();
        v1::OutsideStatus {
            instances: self.instances.keys().cloned().collect(),
            scanned_millis_ago: self.succeeded.and_then(millis),
            error: errors.max().unwrap_or_default(),
            stuck,
            application: introduction.application,
            server: introduction.server,
            adapters: self.adapters.keys().cloned().collect(),
            ..status
        }
    }
}

/// A resource gets a new name when its server fails over. Leaves out the former one, once nothing is left to do there.
fn without_replaced(mut resources: Vec<v1::OutsideStatus>) -> Vec<v1::OutsideStatus> {
    let key = |one: &v1::OutsideStatus| {
        let (name, _place) = one.name.split_once('@')?;
        let key = (name.to_owned(), one.application.clone(), one.server.clone());
        (!one.server.is_empty()).then_some(key)
    };
    let is_scanned =
        |one: &v1::OutsideStatus| !one.instances.is_empty() || !one.adapters.is_empty();
    let scanned = resources.iter().filter(|one| is_scanned(one));
    let scanned: BTreeSet<_> = scanned.filter_map(key).collect();
    resources.retain(|one| {
        let is_settled = one.owed == 0 && one.stuck.is_empty() && one.ended_otherwise.is_empty();
        let is_left = !is_scanned(one) && one.error.is_empty();
        !(is_settled && is_left && key(one).is_some_and(|key| scanned.contains(&key)))
    });
    resources
}

fn otherwise(resource: &OutsideResource) -> Vec<v1::OutsideOtherwise> {
    let latest = resource.notes.iter().rev();
    let latest = latest.filter(|(_, note)| !note.otherwise.is_empty());
    let wire = latest.map(|(txn, note)| v1::OutsideOtherwise {
        txn: ids::txn_bytes(*txn),
        how: note.otherwise.to_string(),
    });
    wire.take(LISTED_MAX).collect()
}

/// The branches of `txn` at outside resources, as far as the log still has them. `is_committed` is as in
/// [`Decisions::verdict`].
pub(crate) fn branches(decisions: &Decisions, txn: TxnId, is_committed: bool) -> Vec<v1::Branch> {
    let branch = |(name, resource): (&Arc<str>, &OutsideResource)| {
        let otherwise = resource.otherwise(txn);
        let state = match decisions.verdict(name, txn, is_committed) {
            _ if otherwise.is_some() => "ended-otherwise",
            Verdict::Commit => "owed",
            Verdict::Confirmed => "confirmed",
            _ if resource.unconfirmed.contains(&txn) => "prepared",
            _ => return None,
        };
        Some(v1::Branch {
            participant: name.to_string(),
            state: state.to_owned(),
            awaited: state == "owed",
            ended_otherwise: otherwise.unwrap_or_default().to_owned(),
            ..v1::Branch::default()
        })
    };
    let all = decisions.outside().resources.iter();
    all.filter_map(branch).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_does_not_erase_what_another_has_found() {
        let mut scans = Scans::default();
        let mut stuck_after = |instance: &str, count| {
            let scan = v1::OutsideScan {
                instance: instance.to_owned(),
                error: String::new(),
                stuck: vec![v1::StuckBranch::default(); count],
            };
            scans.hear("db@1", scan);
            let status = scans.resources["db@1"].add_to(v1::OutsideStatus::default());
            status.stuck.len()
        };
        assert_eq!(stuck_after("old", 1), 1);
        assert_eq!(stuck_after("new", 0), 1);
        assert_eq!(stuck_after("old", 0), 0);
    }

    #[test]
    fn a_former_primary_is_listed_only_while_it_owes() {
        let resource = |name: &str, server: &str, owed, instances| v1::OutsideStatus {
            name: name.to_owned(),
            server: server.to_owned(),
            owed,
            instances: vec![String::new(); instances],
            ..v1::OutsideStatus::default()
        };
        let listed = without_replaced(vec![
            resource("db@new", "db1", 0, 1),
            resource("db@former", "db1", 0, 0),
            resource("db@owing", "db1", 1, 0),
            resource("db@other", "db2", 0, 0),
        ]);
        let names: Vec<_> = listed.iter().map(|one| &one.name).collect();
        assert_eq!(names, ["db@new", "db@owing", "db@other"]);
        let hosted = v1::OutsideStatus {
            adapters: vec!["orders".to_owned()],
            ..resource("db@new", "db1", 0, 0)
        };
        let listed = without_replaced(vec![hosted.clone(), resource("db@former", "db1", 0, 0)]);
        assert_eq!(listed, [hosted]);
    }
}
