//! What operators have asked for, the latest first.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use askama::Template;
use triumvir_transport::{Identity, Role};
use triumvir_wire::v1::AuditEntry;

use super::Frame;
use crate::cards::{Card, Tone, capital};
use crate::look::Look;
use crate::source::Source;
use crate::words::{age, clock, date};

#[derive(Template)]
#[template(path = "audit.html")]
struct Page {
    frame: Frame,
    card: Card,
    days: Vec<(String, Vec<Entry>)>,
}

struct Entry {
    at: String,
    who: String,
    /// Empty for an operator with a certificate.
    role: String,
    action: String,
}

pub(super) async fn page(source: &Source, look: &Look, frame: Frame) -> askama::Result<String> {
    let (card, entries) = match source.client().audit().await {
        Ok(entries) => (card(look, entries.last()), entries),
        Err(failure) => (super::unanswered(&failure), Vec::new()),
    };
    let mut days: Vec<(String, Vec<Entry>)> = Vec::new();
    for one in entries.into_iter().rev() {
        let day = date(at(&one));
        let (who, role) = who(&one.by);
        let entry = Entry {
            at: clock(at(&one)),
            who,
            role,
            action: capital(&one.action),
        };
        match days.last_mut().filter(|(last, _)| *last == day) {
            Some((_, entries)) => entries.push(entry),
            None => days.push((day, vec![entry])),
        }
    }
    let frame = frame.titled("Audit");
    Page { frame, card, days }.render()
}

fn card(look: &Look, last: Option<&AuditEntry>) -> Card {
    let Some(last) = last else {
        return Card::new(Tone::None, "Nobody has changed anything yet");
    };
    let ago = look.at.duration_since(at(last)).unwrap_or_default();
    let (who, _) = who(&last.by);
    let heading = format!("{} made the last change, {} ago", capital(&who), age(ago));
    Card::new(Tone::None, heading).says("", capital(&last.action))
}

fn at(entry: &AuditEntry) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(entry.at_millis)
}

/// The name in a caller's URI. Also the role if it is no operator, and the issuer and the subject of a token: people can
/// often choose their names.
fn who(by: &str) -> (String, String) {
    let Ok(caller) = by.parse::<Identity>() else {
        let name = if by.is_empty() {
            "somebody without a certificate"
        } else {
            by
        };
        return (name.to_owned(), String::new());
    };
    let role = (caller.role() != Role::Operator).then(|| caller.role().to_string());
    let token = caller
        .token()
        .map(|(issuer, subject)| match subject == caller.name() {
            true => format!("at {issuer}"),
            false => format!("{subject} at {issuer}"),
        });
    let notes: Vec<_> = role.into_iter().chain(token).collect();
    (caller.name().to_owned(), notes.join(", "))
}
