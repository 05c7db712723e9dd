//! Findings about outside resources, at which applications prepare and commit by themselves.

use triumvir_wire::v1::{Finding, OutsideStatus};

use crate::finding::{argument, count, critical, describe, warning, with_txn};

/// After this time, a commit that is still owed needs a look. The alert waits as long.
pub const OWED_MILLIS: u64 = 60_000;
/// The same for a resource that nobody scans.
const UNSCANNED_MILLIS: u64 = 300_000;

pub(crate) fn add(resources: &[OutsideStatus], findings: &mut Vec<Finding>) {
    for resource in resources {
        findings.extend(stuck(resource));
        findings.extend(owed(resource).or_else(|| unscanned(resource)));
    }
}

fn stuck(resource: &OutsideStatus) -> Option<Finding> {
    let (first, name) = (resource.stuck.first()?, &resource.name);
    let number = count(resource.stuck.len() as u64, "branch waits", "branches wait");
    Some(with_txn(
        Some(&first.txn),
        critical(
            "outside-needs-operator",
            name,
            &format!("{number} for an operator at {name}. Its rows stay locked"),
            "it is from before a restore of the cluster, or it is prepared although its commit was confirmed",
            &format!(
                "find out how its other parts have ended, for example with {}, and end it the same way. \
             `triumvir outside list` has the statements",
                describe(&first.txn)
            ),
        ),
    ))
}

fn cause(resource: &OutsideStatus) -> &str {
    match resource.error.as_str() {
        "" if !resource.adapters.is_empty() => "its adapter scans it, but does not finish them",
        "" if resource.instances.is_empty() => {
            "no instance of its application scans it: none runs, or the cluster refuses them. See `triumvir access list`"
        }
        "" => "its application scans it, but does not finish them",
        error => error,
    }
}

fn owed(resource: &OutsideStatus) -> Option<Finding> {
    let name = &resource.name;
    let number = count(resource.owed, "commit", "commits");
    (resource.oldest_owed_millis >= OWED_MILLIS).then(|| {
        with_txn(Some(&resource.oldest_owed), critical(
            "outside-owed",
            name,
            &format!("{name} has not confirmed {number}. Rows may have been locked there for more than a minute"),
            cause(resource),
            &format!(
                "run an instance of the application that reaches it, and read its log. {} shows the oldest commit. \
                 Only if the resource is gone for good, or has another name now, run `triumvir outside forget {}`",
                describe(&resource.oldest_owed),
                argument(name)
            ),
        ))
    })
}

fn unscanned(resource: &OutsideStatus) -> Option<Finding> {
    let name = &resource.name;
    let is_old = resource.scanned_millis_ago > Some(UNSCANNED_MILLIS);
    (is_old || !resource.error.is_empty()).then(|| {
        warning(
            "outside-unscanned",
            name,
            &format!("recovery cannot scan {name}, or finish its branches. What an instance leaves prepared there may stay locked"),
            cause(resource),
            "run an instance of the application that reaches it, and read its log",
        )
    })
}
