//! One transaction: what has happened, whether it is safe to wait, and what one can do.

use std::time::{Duration, UNIX_EPOCH};

use askama::Template;
use triumvir_client::{State, TransactionDescription, TxnId};
use triumvir_terminal::view;
use triumvir_wire::document::prepared::NOT_PREPARED;
use triumvir_wire::message::branch_text;
use triumvir_wire::outside::is_outside;
use triumvir_wire::v1::{Branch, Decision, EventKind, WaitingSession};

use super::Frame;
use crate::cards::{self, Card, Tone, capital};
use crate::look::{Cause, Look, Waiting};
use crate::source::Source;
use crate::words::{age, clock, date, list, segment};

#[derive(Template)]
#[template(path = "transaction.html")]
struct Page {
    frame: Frame,
    card: Card,
    txn: String,
    /// The time in its id.
    generated: String,
    branches: Vec<BranchRow>,
    began: String,
    /// Whether earlier events are missing.
    is_cut: bool,
    /// How long after the first one, and what.
    steps: Vec<(String, String)>,
    /// With the participant, and how long it has waited.
    behind: Vec<(String, WaitingSession, String)>,
    choices: Vec<Choice>,
}

struct BranchRow {
    participant: String,
    tone: Tone,
    state: String,
    note: String,
    locks: String,
}

/// Something that one can do, or why not.
struct Choice {
    heading: String,
    text: String,
    link: Option<(String, String)>,
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    txn: TxnId,
    frame: Frame,
) -> askama::Result<String> {
    let id = txn.to_string();
    let generated = generated(txn);
    let waiting = look.waiting.iter().find(|one| one.txn == id);
    let mut described = match source.client().describe(txn).await {
        Ok(described) => described,
        Err(failure) => {
            let page = Page {
                frame: frame.titled(&id),
                card: super::unanswered(&failure),
                txn: id,
                generated,
                branches: Vec::new(),
                began: String::new(),
                is_cut: false,
                steps: Vec::new(),
                behind: Vec::new(),
                choices: Vec::new(),
            };
            return page.render();
        }
    };
    if described.state() == State::NoRecord && described.outcome.is_none() {
        described.outcome = super::failed::outcome(source, txn).await;
    }
    let first = described
        .timeline
        .first()
        .map_or(0, |event| event.at_micros);
    let steps = described.timeline.iter().map(|event| {
        let after = Duration::from_micros(event.at_micros.saturating_sub(first));
        (view::duration(after), event.text.clone())
    });
    let behind = waiting.into_iter().flat_map(|one| &one.behind);
    let behind = behind.map(|(at, one)| {
        let waits = one.waits_millis.map(Duration::from_millis);
        let waits = waits.map_or(String::new(), |waits| format!(", for {}", age(waits)));
        (at.clone(), one.clone(), waits)
    });
    let page = Page {
        frame: frame.titled(&format!("Transaction {id}")),
        card: card(&described, waiting),
        branches: branches(look, &described, waiting),
        began: clock(UNIX_EPOCH + Duration::from_micros(first)),
        is_cut: described
            .timeline
            .first()
            .is_some_and(|event| event.kind() != EventKind::Begun),
        steps: steps.collect(),
        behind: behind.collect(),
        choices: choices(&id, &described, waiting),
        txn: id,
        generated,
    };
    page.render()
}

/// The time in an id. A typing error can put it thousands of years ahead.
fn generated(txn: TxnId) -> String {
    /// The end of the year 9999.
    const MILLIS_MAX: u64 = 253_402_300_799_999;
    let at = UNIX_EPOCH + Duration::from_millis(txn.millis().min(MILLIS_MAX));
    format!("{} {}", date(at), clock(at))
}

fn awaited(described: &TransactionDescription) -> Vec<&str> {
    let awaited = described
        .branches
        .iter()
        .filter(|one| one.awaited && !one.removed);
    awaited.map(|one| one.participant.as_str()).collect()
}

fn is_decided(described: &TransactionDescription, as_: Decision) -> bool {
    let outcome = described.outcome.as_ref();
    outcome.is_some_and(|outcome| outcome.decision() == as_)
}

fn card(described: &TransactionDescription, waiting: Option<&Waiting>) -> Card {
    let awaited = awaited(described);
    let otherwise = described
        .branches
        .iter()
        .find(|one| !one.ended_otherwise.is_empty());
    if let Some(branch) = otherwise {
        let differs = view::differs(described.outcome.is_some() && !branch.removed);
        let heading = format!("{} {differs}", branch.participant);
        return Card::new(Tone::Bad, heading).says(
            format!("{}.", capital(&branch.ended_otherwise)),
            "Compare the data of all its participants, and correct it by hand.",
        );
    }
    if let Some(Cause::Person(at, why)) = waiting.map(|one| &one.cause) {
        return Card::new(Tone::Bad, format!("It waits for an operator at {at}")).says(
            format!("{}.", capital(why)),
            "Once that is repaired, it ends without help.",
        );
    }
    if is_decided(described, Decision::Commit) {
        return match &awaited[..] {
            [] => Card::new(Tone::Good, "Committed everywhere"),
            some => {
                let verb = if some.len() == 1 { "has" } else { "have" };
                let heading = format!("Committed. Only {} {verb} not applied it yet", list(some));
                Card::new(Tone::Wait, heading).says(
                    "It is safe to wait.",
                    "The result cannot change any more, and the client has its answer.",
                )
            }
        };
    }
    if is_decided(described, Decision::Abort) {
        return aborted(described);
    }
    match (described.state(), waiting.map(|one| &one.cause)) {
        (State::NoRecord, Some(Cause::Application)) => Card::new(
            Tone::Wait,
            "Its application has prepared it, and has not asked to commit",
        )
        .says(
            "It ends by itself.",
            format!(
                "If no request comes, it is rolled back {}.",
                Waiting::undone(waiting)
            ),
        ),
        (State::NoRecord, _) => Card::new(Tone::None, "The cluster has no record of it").says(
            "",
            "Its commit request has not arrived. Or it has ended without a record, as an aborted one can, and the leader \
             no longer remembers it.",
        ),
        (State::Expired, _) => Card::new(Tone::None, "The cluster has forgotten how it ended")
            .says(
                "",
                "It keeps outcomes for an hour. The data of the participants shows it.",
            ),
        _ => {
            let first = match &awaited[..] {
                [] => String::new(),
                some => format!("It waits for {}.", list(some)),
            };
            Card::new(Tone::Wait, "Not decided yet").says(first, "It is safe to wait.")
        }
    }
}

fn aborted(described: &TransactionDescription) -> Card {
    let cause = described
        .outcome
        .as_ref()
        .and_then(|outcome| outcome.cause.clone());
    let cause = cause.filter(|cause| !cause.text.is_empty());
    let first = cause
        .as_ref()
        .map_or(String::new(), |cause| format!("{}.", cards::cause(cause)));
    let unprepared = cause
        .and_then(|cause| cause.no)
        .is_some_and(|no| no.code == NOT_PREPARED);
    let rest = match unprepared {
        true => {
            "Triumvir has applied nothing. But if the application wrote there without `BEGIN`, its changes were \
             committed at once: look at the data."
        }
        false => "Nothing of it is or will be applied.",
    };
    Card::new(Tone::None, "Aborted").says(first, rest)
}

fn branches(
    look: &Look,
    described: &TransactionDescription,
    waiting: Option<&Waiting>,
) -> Vec<BranchRow> {
    // These servers name no lock that a prepared transaction holds.
    let tells = |participant: &str| {
        let mut all = look.participants.iter();
        all.all(|one| one.name != participant || one.kind != "mariadb")
    };
    let locks = |participant: &str| {
        let all = waiting.into_iter().flat_map(|one| &one.locks);
        let mut own = all.filter(|(at, _)| at == participant).peekable();
        if own.peek().is_some() && !tells(participant) {
            return "rows. Its server does not tell which".to_owned();
        }
        let own: Vec<_> = own.flat_map(|(_, tables)| tables.clone()).collect();
        match own.is_empty() {
            true => String::new(),
            false => format!("rows of {}", list(&own)),
        }
    };
    let committed = is_decided(described, Decision::Commit);
    let row = |branch: &Branch| {
        let (tone, state) = match branch {
            _ if is_outside(branch) => outside_state(branch),
            Branch { removed: true, .. } => (Tone::None, "removed".to_owned()),
            Branch {
                awaited: true,
                session: false,
                ..
            } => (Tone::Bad, "down".to_owned()),
            Branch { awaited: true, .. } => (Tone::Wait, "has not answered yet".to_owned()),
            _ if !branch.ended_otherwise.is_empty() => (Tone::Bad, "differs".to_owned()),
            // Nobody waits for it, but it may still hold locks.
            Branch { session: false, .. } if !committed && branch.state != "aborted" => (
                Tone::Wait,
                "down. Rolls it back when it runs again".to_owned(),
            ),
            _ if committed => (Tone::Good, "applied".to_owned()),
            _ => (Tone::None, "done".to_owned()),
        };
        BranchRow {
            tone,
            state,
            note: match branch.state.as_str() {
                // The state says it.
                _ if is_outside(branch) => "an outside resource".to_owned(),
                "committed" | "aborted" => String::new(),
                state => branch_text(state).to_owned(),
            },
            locks: locks(&branch.participant),
            participant: branch.participant.clone(),
        }
    };
    let mut rows: Vec<_> = described.branches.iter().map(row).collect();
    for (at, _) in waiting.into_iter().flat_map(|one| &one.locks) {
        if rows.iter().all(|row| row.participant != *at) {
            rows.push(BranchRow {
                participant: at.clone(),
                tone: Tone::Wait,
                state: "prepared".to_owned(),
                note: String::new(),
                locks: locks(at),
            });
        }
    }
    rows
}

fn outside_state(branch: &Branch) -> (Tone, String) {
    let tone = match branch.state.as_str() {
        "confirmed" => Tone::Good,
        "ended-otherwise" => Tone::Bad,
        _ => Tone::Wait,
    };
    (tone, branch.state.replace('-', " "))
}

fn choices(
    txn: &str,
    described: &TransactionDescription,
    waiting: Option<&Waiting>,
) -> Vec<Choice> {
    let choice = |heading: &str, text: &str, link: Option<(String, &str)>| Choice {
        heading: heading.to_owned(),
        text: text.to_owned(),
        link: link.map(|(path, name)| (path, name.to_owned())),
    };
    let mut choices = Vec::new();
    if let Some(Cause::Person(at, _)) = waiting.map(|one| &one.cause) {
        let text = "If the reason cannot be repaired. The others keep their part as it is.";
        let link = (format!("settle/{}/{txn}", segment(at)), "Decide");
        choices.push(choice(
            &format!("Decide how it ends at {at}"),
            text,
            Some(link),
        ));
    }
    let (commit, abort) = (
        is_decided(described, Decision::Commit),
        is_decided(described, Decision::Abort),
    );
    let is_here = !choices.is_empty();
    let abortion = match (commit, abort, described.state()) {
        (true, _, _) => choice(
            "Abort it",
            "Not possible: it is committed, and its client may know that.",
            None,
        ),
        (_, true, _) | (_, _, State::Expired) => choice(
            "Nothing",
            "It has ended. To do the work nevertheless, the application begins a new transaction.",
            None,
        ),
        _ => choice(
            "Abort it",
            "All its changes are rolled back, in every participant. The application can try again.",
            Some((format!("abort/{txn}"), "Abort")),
        ),
    };
    // A new transaction would repeat the part that is applied.
    let is_partial = described
        .branches
        .iter()
        .any(|one| !one.ended_otherwise.is_empty());
    if !(is_partial || is_here && abort) {
        choices.push(abortion);
    }
    let away = described
        .branches
        .iter()
        .filter(|one| one.awaited && !one.session && !one.removed && !is_outside(one));
    choices.extend(away.map(|branch| {
        let name = &branch.participant;
        let heading = format!("The machine of {name} is lost");
        let text = "Its data may still be there. Then nothing has to be given up.";
        choice(
            &heading,
            text,
            Some((format!("remove/{}", segment(name)), "Show how")),
        )
    }));
    choices
}
