//! Renders findings as cards. It adds only links to the pages of the console.

use std::time::Duration;

use triumvir_findings::replica_of;
use triumvir_wire::v1::Finding;

use super::{Card, Todo, Tone, capital};
use crate::look::Look;
use crate::pages::outboxes;
use crate::words::{age, segment};

/// The kinds whose remedy is to start a process.
const TO_START: [&str; 3] = ["no-leader", "replica-unreachable", "participant-down"];
/// The remedy if somebody starts processes again. They are no services of systemd.
const SUPERVISED: &str = "If this lasts, read the logs in the data directory of this cluster. A process that exits is \
                          restarted. One that is paused or hangs is not: resume it, or kill it.";

/// The cards of the findings that are `wanted`, the worst first.
pub(crate) fn cards(look: &Look, wanted: impl Fn(&Finding) -> bool) -> impl Iterator<Item = Card> {
    let findings = look.findings.iter().filter(move |one| wanted(one));
    findings.map(|one| card(look, one))
}

/// What to do about the worst finding about `name`.
pub(crate) fn todo(look: &Look, name: &str) -> Option<Todo> {
    cards(look, |one| one.subject == name).next()?.todo
}

fn card(look: &Look, finding: &Finding) -> Card {
    let (heading, effect) = finding
        .summary
        .split_once(". ")
        .unwrap_or((&finding.summary, ""));
    // A name stays as it is.
    let heading = match !finding.subject.is_empty() && heading.starts_with(&finding.subject) {
        true => heading.to_owned(),
        false => capital(heading),
    };
    let since = match finding.age_millis {
        0..1_000 => String::new(),
        millis => format!(
            " This has lasted for {}.",
            age(Duration::from_millis(millis))
        ),
    };
    let todo = Todo {
        heading: "What to do".to_owned(),
        commands: Vec::new(),
        text: match look.supervised && TO_START.contains(&&*finding.kind) {
            true => SUPERVISED.to_owned(),
            false if look.supervised => {
                let name = &finding.subject;
                let log = format!("For more, read the log of {name} in the data directory");
                sentence(&finding.remedy.replace("The adapter's log says more", &log))
            }
            false => sentence(&finding.remedy),
        },
        link: link(finding),
    };
    let tone = if finding.critical {
        Tone::Bad
    } else {
        Tone::Warn
    };
    let rest = format!("Cause: {}.{since}", finding.cause.trim_end_matches('.'));
    Card::new(tone, heading)
        .says(sentence(effect), rest)
        .asks(todo)
}

fn sentence(text: &str) -> String {
    match text.trim_end_matches('.') {
        "" => String::new(),
        text => format!("{}.", capital(text)),
    }
}

/// The page that says more, and its name.
fn link(finding: &Finding) -> Option<(String, String)> {
    let (name, subject) = (&finding.subject, segment(&finding.subject));
    let (page, text) = match finding.kind.as_str() {
        "replica-unreachable" | "replica-disk" => (
            format!("replace/{}", replica_of(finding)?),
            "Is its machine or its data directory lost?",
        ),
        "participant-down" => (format!("remove/{subject}"), "Is its machine lost?"),
        "drained" | "detached" => {
            return Some((
                format!("resume/{subject}"),
                format!("Let {name} participate"),
            ));
        }
        "needs-operator" | "prepared-too-long" | "in-doubt" => {
            ("waiting".to_owned(), "Transactions that wait")
        }
        "sagas-stuck" => ("sagas?show=stuck".to_owned(), "Stuck sagas"),
        "sagas-failing" => ("sagas?show=failing".to_owned(), "Failing sagas"),
        "sagas-unclaimed" | "sagas-held" | "sagas-plans" | "sagas-unheard" => {
            (format!("sagas?kind={subject}"), "Sagas of this kind")
        }
        "sagas-unserved" => (
            format!("sagas?show=unserved&kind={subject}"),
            "Unserved sagas",
        ),
        "sagas-near-limit" => ("sagas?show=open".to_owned(), "Open sagas"),
        // Not `outbox-full`, which is about the adapter of a broker.
        "outbox-stalled"
        | "outbox-bad-rows"
        | "outbox-unconfirmed"
        | "outbox-unknown-destination"
        | "outbox-unreadable" => (outboxes::path(name), "Open this outbox"),
        _ => {
            let txn = triumvir_wire::ids::txn("txn", &finding.txn).ok()?;
            (format!("transaction/{txn}"), "Open this transaction")
        }
    };
    Some((page, text.to_owned()))
}
