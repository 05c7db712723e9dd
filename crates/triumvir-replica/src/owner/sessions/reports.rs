//! What a participant has reported about its store. It lasts as long as its session.

use std::time::{Duration, Instant};

use triumvir_protocol::{Decisions, ParticipantId, Record};
use triumvir_wire::v1;

use super::Sessions;

/// How many findings of one participant are kept, and how long a kind may be.
const FINDINGS_MAX: usize = 16;
const KIND_MAX: usize = 48;
/// How many bytes the identity of a store may have.
const IDENTITY_MAX: usize = 4096;

impl Sessions {
    /// The participant has reported why its store cannot be used. `why` is empty if it can.
    pub(crate) fn report_trouble(&mut self, participant: ParticipantId, why: String) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            let since = session.trouble.take().map(|(since, _)| since);
            session.trouble = (!why.is_empty()).then(|| (since.unwrap_or_else(Instant::now), why));
        }
    }

    /// For how long `participant` cannot take part in transactions, and why. `None` if it can.
    pub(crate) fn trouble(&self, participant: ParticipantId) -> Option<(Duration, &str)> {
        match self.sessions.get(&participant) {
            Some(session) => {
                let (since, why) = session.trouble.as_ref()?;
                Some((since.elapsed(), why))
            }
            None => {
                let since = self.ended.get(&participant).unwrap_or(&self.started);
                Some((since.elapsed(), "it is not connected"))
            }
        }
    }

    /// The participant has reported all that it knows to be wrong with its store.
    pub(crate) fn report_findings(
        &mut self,
        participant: ParticipantId,
        findings: Vec<v1::Finding>,
    ) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.findings = checked(findings);
        }
    }

    /// The participant has reported how applications recognise its store. `identity` is empty if they cannot.
    pub(crate) fn report_identity(&mut self, participant: ParticipantId, identity: String) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.identity = (1..=IDENTITY_MAX)
                .contains(&identity.len())
                .then_some(identity);
        }
    }

    /// How applications recognise the store of `participant`.
    pub(crate) fn identity(&self, participant: ParticipantId) -> Option<String> {
        self.sessions.get(&participant)?.identity.clone()
    }

    /// The findings of all participants, each with its name as the subject.
    pub(crate) fn findings(&self, decisions: &Decisions) -> Vec<v1::Finding> {
        let mut findings = Vec::new();
        for (id, session) in &self.sessions {
            let name = decisions
                .participants()
                .get(id)
                .map_or("", |known| &known.name);
            findings.extend(session.findings.iter().map(|one| v1::Finding {
                subject: name.to_owned(),
                ..one.clone()
            }));
        }
        findings
    }
}

/// Few findings, whose kinds are fit for a label, and whose texts are short and safe in a terminal.
fn checked(mut findings: Vec<v1::Finding>) -> Vec<v1::Finding> {
    findings.sort_by_key(|one| !one.critical);
    let check = |one: v1::Finding| {
        let is_plain =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let is_kind = (1..=KIND_MAX).contains(&one.kind.len()) && one.kind.bytes().all(is_plain);
        let is_kind = is_kind && !triumvir_findings::is_reserved(&one.kind);
        v1::Finding {
            kind: if is_kind {
                one.kind
            } else {
                "other".to_owned()
            },
            critical: one.critical,
            summary: tidy(&one.summary),
            cause: tidy(&one.cause),
            remedy: tidy(&one.remedy),
            ..v1::Finding::default()
        }
    };
    findings.into_iter().take(FINDINGS_MAX).map(check).collect()
}

pub(super) fn tidy(text: &str) -> String {
    Record::cut(text).replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_participant_reports_is_bounded() {
        let finding = |kind: &str, critical| v1::Finding {
            kind: kind.to_owned(),
            critical,
            summary: "é\u{1b}".repeat(1000),
            ..v1::Finding::default()
        };
        for bad in [
            "",
            "a\"b",
            "Down",
            "no-leader",
            "replica-disk",
            &"a".repeat(49),
        ] {
            assert_eq!(checked(vec![finding(bad, true)])[0].kind, "other");
        }
        let mut many = vec![finding("slow", false); 100];
        many.push(finding("outbox-full", true));
        let kept = checked(many);
        assert_eq!((kept.len(), &*kept[0].kind), (FINDINGS_MAX, "outbox-full"));
        assert_eq!(kept[0].summary, "é ".repeat(341));
    }
}
