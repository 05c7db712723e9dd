//! Findings about sagas, from their numbers alone.

use triumvir_wire::v1::{Finding, SagaKind};

use crate::Facts;
use crate::finding::{argument, count, critical, warning};

/// After so long without a worker, a kind needs a look. The alert waits as long.
const UNCLAIMED_MILLIS: u64 = 300_000;

pub(crate) fn add(facts: &Facts, findings: &mut Vec<Finding>) {
    for kind in &facts.sagas {
        let (name, list) = (&kind.name, "`triumvir saga list --kind");
        let (quoted, are) = (argument(name), |sagas| count(sagas, "saga is", "sagas are"));
        if kind.stuck > 0 {
            findings.push(critical(
                "sagas-stuck",
                name,
                &format!("{} stuck. A stuck saga of the kind {name} may be half done", are(kind.stuck)),
                "it does nothing until an operator decides",
                &format!("{list} {quoted} --stuck` says why. Then run `triumvir saga retry` or `triumvir saga skip`"),
            ));
        }
        findings.extend(about_plans(kind));
        if !kind.held_by.is_empty() {
            findings.push(held(kind));
        } else if kind.unclaimed_millis > UNCLAIMED_MILLIS && kind.blocked.is_empty() {
            findings.push(critical(
                "sagas-unclaimed",
                name,
                &format!(
                    "a saga of the kind {name} has waited for a worker for more than five minutes"
                ),
                "no worker runs, all are busy, a limit holds it back, or none has the step's code",
                &format!("start workers of the application. If they run, {list} {quoted} --unserved` shows the steps that they lack"),
            ));
        }
        if kind.failing > 0 {
            findings.push(warning(
                "sagas-failing",
                name,
                &format!("{} failing. The step is retried", are(kind.failing)),
                &format!("a step of the kind {name} has failed five times in a row"),
                &format!("{list} {quoted} --failing` shows the error. Repair its cause"),
            ));
        }
    }
    findings.extend(near_limit(facts));
}

fn held(SagaKind { name, held_by, .. }: &SagaKind) -> Finding {
    let database = argument(held_by);
    critical(
        "sagas-held",
        name,
        &format!("sagas of the kind {name} take no step"),
        &format!(
            "{held_by} has lost writes, and the work of their earlier steps may be among them"
        ),
        &format!(
            "deal with the findings about {held_by}, and enter the lost work again. Then run `triumvir participant acknowledge {database} --because TEXT`"
        ),
    )
}

fn about_plans(kind: &SagaKind) -> impl Iterator<Item = Finding> {
    let (name, quoted) = (&kind.name, argument(&kind.name));
    let blocked = (!kind.blocked.is_empty()).then(|| Finding {
        critical: kind.unclaimed_millis > UNCLAIMED_MILLIS,
        ..warning(
            "sagas-plans",
            name,
            &format!("new sagas of the kind {name} wait, because they can get the plan of no running worker"),
            &kind.blocked,
            &format!(
                "`triumvir saga plans --kind {quoted}` shows the plans. Let each service list all steps, also those of the others. If a service is gone for good, add `--forget`"
            ),
        )
    });
    let unheard = (kind.unheard > 0).then(|| {
        warning(
            "sagas-unheard",
            name,
            &format!("{} of the kind {name} got a signal for which there is no wait", count(kind.unheard, "saga", "sagas")),
            "the signal came before any worker, and its name is probably misspelt",
            &format!("`triumvir saga list --kind {quoted}` names it. Send the signal again under the right name"),
        )
    });
    let unserved = (kind.unserved > 0).then(|| {
        warning(
            "sagas-unserved",
            name,
            &format!("no running worker can serve {} of the kind {name}", count(kind.unserved, "saga", "sagas")),
            "a deploy has removed the step that is due, or has changed the plan both before and after it. Or its service is down",
            &format!("run a worker of the release with which they began. `triumvir saga list --kind {quoted} --unserved` names them, and `triumvir saga show` says what else helps"),
        )
    });
    blocked.into_iter().chain(unheard).chain(unserved)
}

/// The asker has not learnt how many sagas there are, for this reason.
#[must_use]
pub fn sagas_unknown(why: &str) -> Finding {
    let remedy = "ask again, with the certificate of an operator";
    warning(
        "sagas-unknown",
        "",
        "it is not known whether sagas are stuck",
        why,
        remedy,
    )
}

fn near_limit(facts: &Facts) -> Option<Finding> {
    let open =
        |kind: &SagaKind| kind.starting + kind.running + kind.waiting + kind.undoing + kind.stuck;
    let (open, max) = (facts.sagas.iter().map(open).sum::<u64>(), facts.sagas_max);
    (open + open / 4 > max).then(|| Finding {
        critical: open >= max,
        ..warning(
            "sagas-near-limit",
            "",
            &format!(
                "{} open. At {max}, starts are refused",
                count(open, "saga is", "sagas are")
            ),
            "sagas start faster than they end",
            "find those that do not end with `triumvir saga list`, or raise `--sagas-max`",
        )
    })
}
