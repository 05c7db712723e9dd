//! Removes a participant permanently: reports the consequences, proposes the record of the removal, and
//! does what every replica must do when that record is applied. The coordinator finishes the participant's
//! transactions.

use std::collections::HashMap;

use tokio::sync::oneshot;
use triumvir_protocol::{Decisions, ParticipantId, Record, TxnId};
use triumvir_wire::Code;

use crate::observe::history::BranchProgress;
use crate::observe::{heuristic, metrics};
use crate::owner::context::Context;
use crate::owner::sessions::Sessions;
use crate::state::input::{ParticipantSelector, RemovalReport};

/// Callers that wait for a removal to be applied, by participant.
#[derive(Default)]
pub(crate) struct Removals {
    waiting: HashMap<ParticipantId, Vec<oneshot::Sender<Option<RemovalReport>>>>,
}

impl Removals {
    pub(crate) fn on_call(
        &mut self,
        cx: &mut Context<'_>,
        selector: &ParticipantSelector,
        force: bool,
        reply: oneshot::Sender<Option<RemovalReport>>,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if !cx.leads() {
            return;
        }
        let id = match selector {
            ParticipantSelector::Name(name) => cx.decisions.participant(name),
            ParticipantSelector::Id(id) => Some(*id),
        };
        let report = id.and_then(|id| removal_report(cx, id));
        match report {
            Some(report) if force && !report.removed => {
                self.propose_removal(cx, report.participant, reply);
            }
            report => drop(reply.send(report)),
        }
    }

    fn propose_removal(
        &mut self,
        cx: &mut Context<'_>,
        participant: ParticipantId,
        reply: oneshot::Sender<Option<RemovalReport>>,
    ) {
        let record = Record::Remove { participant };
        if record.check().is_err() {
            let _ = reply.send(None);
            return;
        }
        let waiting = self.waiting.entry(participant).or_default();
        waiting.push(reply);
        // A repeated call waits for the record that is proposed already.
        if waiting.len() == 1 {
            let (name, txns) = (
                cx.directory.name(participant),
                unconfirmed_by(cx, participant),
            );
            let noted = heuristic::record(cx.decisions, &name, &txns, heuristic::REMOVED);
            cx.proposals.extend(noted.into_iter().chain([record]));
        }
    }

    /// Answers the callers that wait for the removal of `participant`.
    pub(crate) fn answer(&mut self, participant: ParticipantId, report: Option<RemovalReport>) {
        for reply in self.waiting.remove(&participant).unwrap_or_default() {
            let _ = reply.send(report.clone());
        }
    }

    /// Drops callers that no longer wait.
    pub(crate) fn forget_cancelled(&mut self) {
        self.waiting.retain(|_, waiting| {
            waiting.retain(|reply| !reply.is_closed());
            !waiting.is_empty()
        });
    }

    /// This replica no longer leads.
    pub(crate) fn drop_calls(&mut self) {
        self.waiting.clear();
    }
}

/// The consequences of removing `participant`. `None` if there never was such a participant.
fn removal_report(cx: &Context<'_>, participant: ParticipantId) -> Option<RemovalReport> {
    let known = cx.decisions.participants().get(&participant)?;
    let unconfirmed = unconfirmed_by(cx, participant);
    Some(RemovalReport {
        participant,
        name: known.name.to_string(),
        records: unconfirmed.len(),
        oldest: unconfirmed.first().copied(),
        session: cx.sessions.is_up(participant),
        removed: known.removed,
    })
}

/// The open records for which `participant` voted YES but has not confirmed the outcome, oldest first.
fn unconfirmed_by(cx: &Context<'_>, participant: ParticipantId) -> Vec<TxnId> {
    let unconfirmed = cx.decisions.open().iter().filter(|(txn, open)| {
        let entry = cx.history.get(**txn);
        let progress = entry.and_then(|entry| entry.branches.get(&participant));
        open.voters.contains(&participant)
            && progress.is_none_or(|progress| *progress < BranchProgress::Committed)
    });
    unconfirmed.map(|(txn, _)| *txn).collect()
}

/// The consequences of a removal whose record was applied. Logs them if the record `is_new`.
pub(crate) fn report_applied(
    cx: &Context<'_>,
    participant: ParticipantId,
    is_new: bool,
) -> Option<RemovalReport> {
    let report = removal_report(cx, participant);
    let known = cx.decisions.participants().get(&participant);
    if let (Some(report), Some(known), true) = (&report, known, is_new) {
        tracing::warn!(
            %participant, name = report.name, disk = %known.disk, records = report.records,
            oldest = report.oldest.map(|txn| txn.to_string()),
            "removed the participant for good; transactions no longer wait for it"
        );
    }
    report
}

/// Closes the sessions of replaced and removed participants, and ends the metrics of names that nobody has
/// any more. Afterwards such a participant cannot vote.
pub(crate) fn close_former_participants(decisions: &Decisions, sessions: &mut Sessions) {
    let participants = decisions.participants().iter();
    for (participant, known) in participants.filter(|(_, known)| !known.is_current()) {
        let (code, why) = match known.removed {
            true => (Code::ParticipantRemoved, "the participant was removed"),
            false => (Code::DiskReplaced, "another data directory has its name"),
        };
        sessions.close(*participant, code, why);
        if decisions.participant(&known.name).is_none() {
            metrics::participant_gone(&known.name);
        }
    }
}
