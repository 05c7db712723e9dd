//! Removes a participant permanently: reports the consequences, proposes the record of the removal, and
//! does what every replica must do when that record is applied. The coordinator finishes the participant's
//! transactions.

use std::collections::HashMap;

use tokio::sync::oneshot;
use triumvir_protocol::{ParticipantId, Record, TxnId};
use triumvir_wire::Code;

use super::Owner;

use crate::observe::history::BranchProgress;
use crate::observe::metrics;
use crate::state::input::{ParticipantSelector, RemovalReport};

/// Callers that wait for a removal to be applied, by participant.
pub(super) type PendingRemovals =
    HashMap<ParticipantId, Vec<oneshot::Sender<Option<RemovalReport>>>>;

impl Owner {
    pub(super) fn on_remove(
        &mut self,
        selector: &ParticipantSelector,
        force: bool,
        reply: oneshot::Sender<Option<RemovalReport>>,
    ) {
        // A dropped `reply` tells the caller that this replica does not lead.
        if self.role.epoch().is_none() {
            return;
        }
        let id = match selector {
            ParticipantSelector::Name(name) => self.decisions.participant(name),
            ParticipantSelector::Id(id) => Some(*id),
        };
        let report = id.and_then(|id| self.removal_report(id));
        match report {
            Some(report) if force && !report.removed => {
                self.propose_removal(report.participant, reply);
            }
            report => drop(reply.send(report)),
        }
    }

    fn propose_removal(
        &mut self,
        participant: ParticipantId,
        reply: oneshot::Sender<Option<RemovalReport>>,
    ) {
        let record = Record::Remove { participant };
        if record.check().is_err() {
            let _ = reply.send(None);
            return;
        }
        let waiting = self.removing.entry(participant).or_default();
        waiting.push(reply);
        // A repeated call waits for the record that is proposed already.
        if waiting.len() == 1 {
            self.proposals.extend([record]);
        }
    }

    /// The consequences of removing `participant`. `None` if there never was such a participant.
    fn removal_report(&self, participant: ParticipantId) -> Option<RemovalReport> {
        let known = self.decisions.participants().get(&participant)?;
        let (records, oldest) = self.unconfirmed_by(participant);
        Some(RemovalReport {
            participant,
            name: known.name.to_string(),
            records,
            oldest,
            session: self.sessions.is_up(participant),
            removed: known.removed,
        })
    }

    /// The number of open records for which `participant` voted YES but has not confirmed the outcome,
    /// and the oldest of these records.
    fn unconfirmed_by(&self, participant: ParticipantId) -> (usize, Option<TxnId>) {
        let unconfirmed = self.decisions.open().iter().filter(|(txn, open)| {
            let entry = self.history.get(**txn);
            let progress = entry.and_then(|entry| entry.branches.get(&participant));
            open.voters.contains(&participant)
                && progress.is_none_or(|progress| *progress < BranchProgress::Committed)
        });
        let mut ids = unconfirmed.map(|(txn, _)| *txn);
        let oldest = ids.next();
        (usize::from(oldest.is_some()) + ids.count(), oldest)
    }

    /// The record of a removal was applied.
    pub(super) fn on_removed(&mut self, participant: ParticipantId) {
        let report = self.removal_report(participant);
        let known = self.decisions.participants().get(&participant);
        // Old records are applied again while replication starts.
        let is_new = self.log.is_some();
        if let (Some(report), Some(known), true) = (&report, known, is_new) {
            tracing::warn!(
                %participant, name = report.name, disk = %known.disk, records = report.records,
                oldest = report.oldest.map(|txn| txn.to_string()),
                "removed the participant for good; transactions no longer wait for it"
            );
        }
        self.coordinate(|coordinator, _, out| coordinator.on_removed(participant, out));
        self.renew_directory();
        self.close_former_participants();
        self.sessions.send_to_all();
        // Publish the view before the callers get their answers, so that they find the name free.
        self.publish_view();
        for reply in self.removing.remove(&participant).unwrap_or_default() {
            let _ = reply.send(report.clone());
        }
    }

    /// Closes the sessions of replaced and removed participants, and ends the metrics of names that nobody has
    /// any more. Afterwards such a participant cannot vote.
    pub(super) fn close_former_participants(&mut self) {
        let participants = self.decisions.participants().iter();
        for (participant, known) in participants.filter(|(_, known)| !known.is_current()) {
            let (code, why) = match known.removed {
                true => (Code::ParticipantRemoved, "the participant was removed"),
                false => (Code::DiskReplaced, "another data folder has its name"),
            };
            self.sessions.close(*participant, code, why);
            if self.decisions.participant(&known.name).is_none() {
                metrics::participant_gone(&known.name);
            }
        }
    }

    /// Drops callers that no longer wait.
    pub(super) fn forget_cancelled_removals(&mut self) {
        self.removing.retain(|_, waiting| {
            waiting.retain(|reply| !reply.is_closed());
            !waiting.is_empty()
        });
    }
}
