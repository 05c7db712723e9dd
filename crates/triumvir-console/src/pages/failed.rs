//! The transactions that have failed last, by reason.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use askama::Template;
use triumvir_client::TxnId;
use triumvir_terminal::{last_hour, view};
use triumvir_wire::ids;
use triumvir_wire::v1::{AbortCause, Outcome, TransactionSummary};

use super::Frame;
use crate::cards::{self, Card, Tone};
use crate::look::Look;
use crate::source::Source;
use crate::words::{age, clock, count};

/// All that the cluster keeps.
const LISTED: u32 = 1_000;
/// The minutes that the cluster counts, and the present one.
const COUNTED: Duration = Duration::from_secs(61 * 60);

#[derive(Template)]
#[template(path = "failed.html")]
struct Page {
    frame: Frame,
    card: Card,
    groups: Vec<Group>,
}

struct Group {
    id: &'static str,
    heading: &'static str,
    note: &'static str,
    times: usize,
    reasons: Vec<Reason>,
}

/// Transactions that have failed for one reason.
struct Reason {
    id: String,
    /// The cause of the last one.
    text: String,
    participants: String,
    times: usize,
    /// The last one, and when it was begun.
    last: String,
    at: String,
}

/// Who has to act.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Somebody has to repair something.
    Broken,
    /// A permission or a setting is wrong.
    Setup,
    /// A participant has refused the work itself.
    Refused,
}

pub(super) async fn page(source: &Source, look: &Look, frame: Frame) -> askama::Result<String> {
    let (card, groups) = match source.client().list_failed(LISTED).await {
        Ok(listed) => {
            let unlisted = unlisted(look, &listed.transactions);
            let oldest = listed.transactions.first().map(|one| one.age_millis);
            let groups = groups(listed.transactions);
            (card(look, &groups, oldest, unlisted), groups)
        }
        Err(failure) => (super::unanswered(&failure), Vec::new()),
    };
    let frame = frame.titled(&card.heading);
    Page {
        frame,
        card,
        groups,
    }
    .render()
}

/// The outcome of `txn`, if it is among the latest failures. A NO vote aborts without a record, so only this list outlasts
/// the leader.
pub(super) async fn outcome(source: &Source, txn: TxnId) -> Option<Outcome> {
    let failed = source.client().list_failed(LISTED).await.ok()?.transactions;
    let id = ids::txn_bytes(txn);
    failed.into_iter().rfind(|one| one.txn == id)?.outcome
}

/// How many transactions of the last hour have failed and are not listed. The cluster only counts those that it refuses at
/// once because a participant is down.
fn unlisted(look: &Look, listed: &[TransactionSummary]) -> usize {
    let counted: u64 = look.minutes.iter().map(|minute| minute.failed).sum();
    let is_counted = |one: &&TransactionSummary| {
        let cause = one
            .outcome
            .as_ref()
            .and_then(|outcome| outcome.cause.as_ref());
        let is_broken = cause.is_none_or(|cause| classify(cause).0 == Kind::Broken);
        is_broken && one.age_millis < COUNTED.as_millis().try_into().unwrap_or(u64::MAX)
    };
    let counted = usize::try_from(counted).unwrap_or(usize::MAX);
    counted.saturating_sub(listed.iter().filter(is_counted).count())
}

fn card(look: &Look, groups: &[Group], oldest_millis: Option<u64>, unlisted: usize) -> Card {
    let applied = match look
        .findings
        .iter()
        .any(|one| one.kind.ends_with("heuristic-outcome"))
    {
        true => "Those with a heuristic outcome may be applied in part.",
        false => "Nothing of them was applied.",
    };
    if unlisted > 0 {
        let rest = format!(
            "{applied} {} only counted, such as those refused at once because a participant was down.",
            count(unlisted, "of them is", "of them are")
        );
        let card = Card::new(Tone::Warn, "Transactions have failed");
        return card.says(format!("{}.", last_hour::text(&look.minutes)), rest);
    }
    let Some(oldest) = oldest_millis else {
        return Card::new(Tone::Good, "No transaction has failed").says(
            "",
            "Conflicts between transactions do not count: applications try again.",
        );
    };
    let times = groups.iter().map(|group| group.times).sum();
    let number = count(times, "transaction has failed", "transactions have failed");
    let since = age(Duration::from_millis(oldest));
    let broken = groups.iter().find(|group| group.id != "refused");
    let rest = format!("In the last {since}. {applied}");
    match broken.and_then(|group| group.reasons.first()) {
        Some(reason) => {
            Card::new(Tone::Warn, number).says(format!("Most often: {}.", reason.text), rest)
        }
        None => Card::new(Tone::None, format!("{number}, all refused by your data")).says("", rest),
    }
}

fn groups(failed: Vec<TransactionSummary>) -> Vec<Group> {
    let mut kinds: BTreeMap<Kind, BTreeMap<String, Reason>> = BTreeMap::new();
    for one in failed {
        let cause = one
            .outcome
            .and_then(|outcome| outcome.cause)
            .unwrap_or_default();
        let (kind, key) = classify(&cause);
        let reasons = kinds.entry(kind).or_default();
        let begun = ids::txn("txn", &one.txn).map_or(0, |txn| txn.millis());
        let times = reasons.get(&key).map_or(0, |reason| reason.times) + 1;
        let reason = Reason {
            id: key.replace(char::is_whitespace, "-"),
            text: cards::cause(&cause),
            participants: one.participants.join(", "),
            times,
            last: view::txn_text(&one.txn),
            at: clock(UNIX_EPOCH + Duration::from_millis(begun)),
        };
        reasons.insert(key, reason);
    }
    let group = |(kind, reasons): (Kind, BTreeMap<String, Reason>)| {
        let mut reasons: Vec<_> = reasons.into_values().collect();
        reasons.sort_by_key(|reason| std::cmp::Reverse(reason.times));
        let (id, heading, note) = match kind {
            Kind::Broken => (
                "broken",
                "Something did not work",
                "Applications can retry these transactions",
            ),
            Kind::Setup => (
                "setup",
                "Refused because of the set-up",
                "These fail until a permission or a setting is corrected",
            ),
            Kind::Refused => (
                "refused",
                "Refused by your data",
                "As it should be, if the applications expect it",
            ),
        };
        Group {
            id,
            heading,
            note,
            times: reasons.iter().map(|reason| reason.times).sum(),
            reasons,
        }
    };
    kinds.into_iter().map(group).collect()
}

/// Who has to act, and a key that is the same for the same reason at the same participant.
fn classify(cause: &AbortCause) -> (Kind, String) {
    let code = cause.no.as_ref().map_or("", |no| no.code.as_str());
    match code {
        "" => (Kind::Broken, cause.text.clone()),
        _ if cause.retryable => (Kind::Broken, format!("{} {code}", cause.participant)),
        _ if triumvir_findings::OF_SETUP.contains(&code) => {
            (Kind::Setup, format!("{} {code}", cause.participant))
        }
        _ => (Kind::Refused, format!("{} {code}", cause.participant)),
    }
}
