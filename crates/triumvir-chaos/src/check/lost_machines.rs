//! Checks that the rest of the cluster has worked while a machine was lost.

use super::{Anomaly, Check, names};
use crate::faults::LOST_MACHINE;
use crate::history::{Fault, History, Operation};

/// `None` if no machine was lost.
pub(super) fn check(history: &History) -> Option<Check> {
    let mut check =
        Check::new("while a machine is lost, its databases commit again, and nothing stays locked");
    let faults = history.faults.iter();
    for fault in faults.filter(|fault| fault.began.kind == LOST_MACHINE.1) {
        let targets = names(fault.began.targets.iter().map(String::as_str));
        let anomaly =
            |why| Anomaly::new("no takeover", format!("after the loss of {targets}, {why}"));
        check.examine(wrong(history, fault).map(anomaly));
    }
    (check.examined > 0).then_some(check)
}

fn wrong(history: &History, fault: &Fault) -> Option<String> {
    // The run ends this fault only when nothing older is in doubt or locked.
    let Some(ended) = fault.ended else {
        return Some("the rest did not recover".to_owned());
    };
    let is_meanwhile =
        |one: &&Operation| one.is_committed() && one.sent > fault.began.at && one.answered <= ended;
    let commits = history.operations.iter().filter(is_meanwhile);
    let steps = commits.flat_map(|commit| &commit.steps);
    let participants = history.run.participants.iter().map(|one| &one.name);
    let mut lost = participants.filter(|name| fault.began.targets.contains(name));
    let idle = lost.find(|name| !steps.clone().any(|step| step.at == **name))?;
    let was_interrupted = history.operations.iter().all(|one| one.sent < ended);
    (!was_interrupted).then(|| format!("nothing was committed at {idle}"))
}
