//! Findings about participants: whether they work, and whether their data is right.

use triumvir_wire::v1::{Finding, Loss, ParticipantStatus, StatusResponse};

use crate::finding::{
    CLIENT_NOT_PERMITTED, argument, count, critical, describe, warning, with_txn,
};
use crate::{Facts, copies, replicas};

pub(crate) const LOST: &str = "lost-commits";
pub(crate) const HEURISTIC: &str = "heuristic-outcome";

/// The code with which a participant refuses a client whose limits lack it. Its text is about the client.
pub const NOT_PERMITTED: &str = "not-permitted";

/// The codes of a NO that neither the data nor a conflict has caused. The last three mean a read-only transaction, a
/// missing privilege, and a full disk.
pub const OF_SETUP: [&str; 8] = [
    NOT_PERMITTED,
    "other-role",
    "other-database",
    "sql-not-allowed",
    "no-destination",
    "sql-25006",
    "sql-42501",
    "sql-53100",
];

/// The kinds that concern earlier transactions, and stop no new one.
const OF_THE_PAST: [&str; 4] = [LOST, HEURISTIC, "needs-operator", "prepared-too-long"];

/// How well a participant with a session does its job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fitness {
    /// It does its whole job.
    Up,
    /// Its holder has failed a checkup, and commits through the connections that it has.
    Ailing,
    /// Transactions that need it fail or wait.
    Failing,
}

/// What the findings say about the participant `name`.
#[must_use]
pub fn fitness(findings: &[Finding], name: &str) -> Fitness {
    let own = || about(findings, name);
    if own().any(|one| one.critical && !OF_THE_PAST.contains(&&*one.kind)) {
        Fitness::Failing
    } else if own().any(|one| one.kind == copies::AILING) {
        Fitness::Ailing
    } else {
        Fitness::Up
    }
}

/// Whether the findings leave room for commits that `name` has lost.
#[must_use]
pub fn doubts_data(findings: &[Finding], name: &str) -> bool {
    about(findings, name).any(|one| one.kind == LOST || one.kind.starts_with("journal-"))
}

/// A kind of saga may have the name of a participant.
fn about<'a>(findings: &'a [Finding], name: &str) -> impl Iterator<Item = &'a Finding> {
    let is_about = move |one: &&Finding| one.subject == name && !crate::is_for_operators(one);
    findings.iter().filter(is_about)
}

pub(crate) fn add(status: &StatusResponse, facts: &Facts, findings: &mut Vec<Finding>) {
    let current = || {
        status
            .participants
            .iter()
            .filter(|one| !one.replaced && !one.removed)
    };
    let awaits_leader = |copies: &triumvir_wire::v1::ParticipantCopies| {
        !status.unready.is_empty() && copies::has_unregistered_holder(copies)
    };
    // These name a cause, so they go before what follows from it.
    for copies in status.copies.iter().filter(|one| !awaits_leader(one)) {
        let participant = current().find(|one| one.name == copies.name);
        // Whoever runs a single replica has chosen not to survive the loss of a machine.
        let needs_standby = status.members.len() != 1;
        copies::add(copies, participant, needs_standby, findings);
    }
    let is_expected = |finding: &Finding| {
        !OF_THE_PAST.contains(&&*finding.kind)
            && current().any(|one| one.drained && one.name == finding.subject)
    };
    findings.extend(facts.reported.iter().map(|one| Finding {
        critical: one.critical && !is_expected(one),
        summary: format!("{}: {}", one.subject, one.summary),
        ..one.clone()
    }));
    let refusing = facts.refusing.iter();
    findings.extend(refusing.map(|(name, code)| refuses_all(name, code)));
    let clients = facts.not_permitted.iter();
    findings.extend(clients.map(|(client, names)| not_permitted(client, &names.join(", "))));
    for participant in current() {
        let copies = status
            .copies
            .iter()
            .find(|one| one.name == participant.name);
        let unusable = match copies.filter(|copies| copies.waiting.is_empty()) {
            _ if participant.session => store_down(participant),
            Some(copies) if awaits_leader(copies) => Some(copies::unregistered(&copies.name)),
            Some(copies) => copies::no_holder(copies, participant),
            None => Some(down(participant)),
        };
        // During maintenance, the operator expects that.
        findings.extend(unusable.map(|finding| Finding {
            critical: !participant.drained,
            ..finding
        }));
        findings.extend(drained(participant));
    }
    findings.extend(status.losses.iter().map(lost));
    let is_participant = |name| status.participants.iter().any(|one| one.name == name);
    let outcomes = facts.heuristic.iter();
    findings.extend(outcomes.map(|one| heuristic(one, is_participant(&*one.participant))));
    findings.extend(replicas::in_doubt(status));
}

/// The summary for a participant without a session.
pub(crate) fn down_text(participant: &ParticipantStatus) -> String {
    let locks = match participant.kind.as_str() {
        "postgres" | "mariadb" => ", and what applications have prepared there stays locked",
        _ => "",
    };
    let name = &participant.name;
    format!("{name} is down. Transactions that need it fail or wait{locks}")
}

fn down(participant: &ParticipantStatus) -> Finding {
    let kind = match participant.kind.as_str() {
        "" => "KIND",
        kind => kind,
    };
    let service = argument(&format!("triumvir-{kind}@{}", participant.name));
    let address = &participant.address;
    critical(
        "participant-down",
        &participant.name,
        &down_text(participant),
        &format!("it is not connected. It has last run at {address}"),
        &format!(
            "start it there, which is always safe: `systemctl start {service}`. If it does not start, \
             `journalctl -u {service} -n 20` says why"
        ),
    )
}

fn store_down(participant: &ParticipantStatus) -> Option<Finding> {
    let (name, why) = (&participant.name, &participant.trouble);
    (!why.is_empty()).then(|| {
        critical(
            "store-down",
            name,
            &format!("{name} cannot participate. Transactions that need it fail or wait"),
            why,
            copies::repair(why),
        )
    })
}

fn refuses_all(name: &str, code: &str) -> Finding {
    let (cause, remedy) = match code {
        "other-role" => (
            "the adapter's role may not finish what the application's role prepares",
            "grant the application's role to the adapter's role",
        ),
        "other-database" => (
            "the application prepares its work in another database than the adapter's",
            "let both URLs lead to the same database",
        ),
        "sql-not-allowed" => (
            "requests contain SQL, which the adapter is not allowed to run",
            "set `allow_sql` for this database, or prepare the work in the application",
        ),
        "no-destination" => (
            "the broker has no stream, queue or topic for the messages",
            "create it",
        ),
        "sql-25006" => ("the database is read-only", "make it writable"),
        "sql-53100" => ("the database's disk or a table is full", "make room"),
        _ => (
            "the adapter's account lacks a privilege for the statements",
            "grant it",
        ),
    };
    critical(
        "refuses-all",
        name,
        &format!("{name} refuses all transactions"),
        &format!("{cause} ({code})"),
        &format!("{remedy}. `triumvir list --failed` has the details"),
    )
}

fn not_permitted(client: &str, names: &str) -> Finding {
    critical(
        CLIENT_NOT_PERMITTED,
        client,
        &format!("the client {client} may not use {names}. Its transactions there fail"),
        &format!("the limits in its certificate, or in the rule for its token, lack {names}"),
        "give it a certificate or a rule with all participants that it needs, or correct the application. \
         `triumvir list --failed` shows its present limits",
    )
}

fn drained(participant: &ParticipantStatus) -> Option<Finding> {
    let name = &participant.name;
    participant.drained.then(|| {
        warning(
            "drained",
            name,
            &format!("{name} is drained. New transactions that need it fail"),
            "an operator has drained it",
            &resume(name),
        )
    })
}

pub(crate) fn resume(name: &str) -> String {
    let name = argument(name);
    format!("after its maintenance, run `triumvir participant resume {name}`")
}

/// Such as `orders may have lost 103 committed transactions`.
#[must_use]
pub fn loss_text(loss: &Loss) -> String {
    let what = match loss.count {
        0 => "committed transactions".to_owned(),
        some => count(some, "committed transaction", "committed transactions"),
    };
    format!("{} may have lost {what}", loss.participant)
}

fn acknowledge(name: &str) -> String {
    let name = argument(name);
    format!("Then run `triumvir participant acknowledge {name} --because TEXT`")
}

fn lost(loss: &Loss) -> Finding {
    let which = match loss.txns.first() {
        Some(latest) => format!(
            "`triumvir cluster status --output json` lists them, and {} shows the latest one",
            describe(latest)
        ),
        None => "it is not known which ones, so compare its data with the other databases".into(),
    };
    let name = &loss.participant;
    with_txn(
        loss.txns.first(),
        critical(
            LOST,
            name,
            &format!(
                "{}. Their clients were told that they are committed",
                loss_text(loss)
            ),
            &loss.why,
            &format!(
                "{which}. Enter again what is missing. {}",
                acknowledge(name)
            ),
        ),
    )
}

/// `outcomes` has no name if an earlier version has recorded them. Nobody can acknowledge those.
fn heuristic(outcomes: &Loss, is_participant: bool) -> Finding {
    let name = &outcomes.participant;
    let number = count(outcomes.count, "transaction has", "transactions have");
    let latest = outcomes.txns.iter().take(3).map(|txn| describe(txn));
    let remedy = format!(
        "compare the data of all participants, and correct it by hand. For the latest, see {}",
        latest.collect::<Vec<_>>().join(", ")
    );
    let (kind, at, cause, remedy) = match name.is_empty() {
        true => (
            HEURISTIC,
            "a participant",
            "somebody has ended its work by hand, or its database has lost it",
            remedy,
        ),
        false => (
            match is_participant {
                true => HEURISTIC,
                false => "outside-heuristic-outcome",
            },
            name.as_str(),
            outcomes.why.as_str(),
            format!("{remedy}. {}", acknowledge(name)),
        ),
    };
    let summary =
        format!("{number} a heuristic outcome at {at}. Changes may be missing, or too many");
    with_txn(
        outcomes.txns.first(),
        critical(kind, name, &summary, cause, &remedy),
    )
}
