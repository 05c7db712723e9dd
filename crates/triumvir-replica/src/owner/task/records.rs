//! Applies log entries to the replicated state, and installs its snapshots. Every replica
//! does the same here. In addition, the leader tells its coordinator what an entry has changed.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::oneshot;
use triumvir_protocol::{
    AbortCause, Decision, Effect, Incarnation, ParticipantId, Record, RecordState, TxnId,
};
use triumvir_replication::{AppliedEntry, MachineEvent};
use triumvir_wire::stored::{decode_decisions, decode_records};
use triumvir_wire::v1;

use super::Owner;
use crate::ReplicaError;
use crate::members::feature_level;
use crate::owner::parts::removals;
use crate::state::input::OutcomeEvent;
use crate::state::view::Directory;
use crate::time::clock;

impl Owner {
    pub(super) fn on_machine(&mut self, event: MachineEvent) -> Result<(), ReplicaError> {
        match event {
            MachineEvent::Apply { entries, done } => {
                for entry in entries {
                    self.apply_entry(entry)?;
                }
                self.publish_last_commit();
                let _ = done.send(());
                self.seal();
                self.park_some();
            }
            MachineEvent::Snapshot { reply, shelf } => self.snapshot(reply, shelf),
            MachineEvent::Install {
                index,
                state,
                shelf,
                done,
            } => {
                let unreadable = |error| ReplicaError::State {
                    index,
                    reason: format!("{error}"),
                };
                self.decisions = decode_decisions(state.clone(), self.rules).map_err(unreadable)?;
                feature_level::check(self.decisions.feature_level())?;
                self.on_installed(&shelf);
                tracing::info!(index, bytes = state.len(), "installed a snapshot");
                self.observe(index);
                if self.role.epoch().is_some() {
                    self.depose("the state was replaced by a snapshot");
                }
                self.publish_last_commit();
                self.on_revocations();
                for (participant, known) in self.decisions.participants() {
                    self.sessions.supersede(*participant, known.incarnation);
                }
                removals::close_former_participants(&self.decisions, &mut self.sessions);
                self.sessions.send_to_all();
                let _ = done.send(());
            }
        }
        Ok(())
    }

    /// Wakes the readers if there are new commits.
    fn publish_last_commit(&self) {
        let last = self.decisions.commits().last();
        self.channels
            .last_commit
            .send_if_modified(|known| std::mem::replace(known, last) != last);
    }

    /// Shows the state to a simulation.
    fn observe(&self, index: u64) {
        if let Some(observer) = &self.channels.observer {
            observer(index, &self.decisions);
        }
    }

    fn apply_entry(&mut self, entry: AppliedEntry) -> Result<(), ReplicaError> {
        let AppliedEntry { index, data } = entry;
        let unreadable = |error| ReplicaError::State {
            index,
            reason: format!("{error}"),
        };
        for record in decode_records(data).map_err(unreadable)? {
            #[cfg(feature = "failpoints")]
            crate::failpoint::applying(&record);
            if let Record::FeatureLevel(level) = record {
                feature_level::check(level)?;
            }
            self.apply_record(index, record)?;
        }
        Ok(())
    }

    fn apply_to_state(&mut self, index: u64, record: Record) -> Effect {
        let erases = matches!(&record, Record::Saga(_, record) if record.erases());
        let effect = self.decisions.apply(index, record);
        if erases && matches!(effect, Effect::Saga(Ok(_))) {
            self.erased = Some(index);
        }
        effect
    }

    fn apply_record(&mut self, index: u64, record: Record) -> Result<(), ReplicaError> {
        if let Record::End { txn, .. } = &record
            && let Some(open) = self.decisions.open().get(txn)
        {
            // If this replica leads later, it recognises an old copy of their folders.
            for voter in open.voters.iter() {
                self.sessions.note_stored(*voter, *txn);
            }
        }
        if let Record::Failed(failed) = &record {
            self.activity.failed(failed);
        }
        self.parts.unseen_work.note(&self.decisions, &record);
        let effect = self.apply_to_state(index, record);
        self.observe(index);
        match effect {
            Effect::Transaction(txn) => self.on_transaction_applied(txn),
            Effect::Outside(ended) => self.on_outside_applied(ended),
            Effect::Saga(applied) => self.on_saga_applied(applied),
            Effect::Horizon(_) => {
                self.coordinate(|coordinator, decisions, out| {
                    coordinator.on_horizon(decisions, out)
                });
                self.sessions.send_to_all();
            }
            Effect::Activated { epoch, nonce, .. } => self.on_activated(epoch, nonce),
            Effect::Registered { nonce, result } => {
                if let Ok((participant, incarnation)) = result {
                    self.on_registered(participant, incarnation);
                }
                self.parts
                    .registrations
                    .on_applied(&self.decisions, nonce, result);
            }
            Effect::Removed(participant) => self.on_removed(participant),
            Effect::EndedOtherwise(txn, participant) => {
                self.parts.heuristic_outcomes.on_applied(txn, participant);
            }
            Effect::Audited(entry) => self.parts.audit.on_applied(&entry),
            Effect::Drain(name) => self.on_drain(&name),
            Effect::Revocations => self.on_revocations(),
            Effect::FeatureLevel(level) => {
                tracing::info!(level, "the cluster uses a higher feature level");
            }
            Effect::Founded(id) => {
                tracing::info!(%id, "the cluster has its id");
                self.sessions.send_to_all();
            }
            Effect::WentBack(name) => return Err(ReplicaError::WentBack(name.to_string())),
            Effect::Nothing => {}
        }
        Ok(())
    }

    /// A record of `txn` was applied.
    pub(super) fn on_transaction_applied(&mut self, txn: TxnId) {
        if let RecordState::Open(open) = self.decisions.record_state(txn)
            && self.role.epoch().is_some()
        {
            self.history.replace_terms(txn, &open.terms);
        }
        self.coordinate(|coordinator, decisions, out| {
            coordinator.on_applied(decisions, txn, out);
        });
        self.tidy_timers(txn);
        self.broadcast_applied_outcome(txn);
        self.answer_recorded(txn);
        self.answer_applied(txn);
        let (parts, cx) = &mut self.parts();
        parts.abort_notices.on_applied(cx, txn);
    }

    fn on_registered(&mut self, participant: ParticipantId, incarnation: Incarnation) {
        self.renew_directory();
        self.sessions.supersede(participant, incarnation);
        self.sessions.expect(participant);
        removals::close_former_participants(&self.decisions, &mut self.sessions);
        self.sessions.send_to_all();
        // Publish the view before the caller gets its answer, so that its next call finds the
        // registration.
        self.publish_view();
    }

    /// The record of a removal was applied.
    fn on_removed(&mut self, participant: ParticipantId) {
        // Old records are applied again while replication starts.
        let is_new = self.log.is_some();
        let (_, cx) = &self.parts();
        let report = removals::report_applied(cx, participant, is_new);
        self.coordinate(|coordinator, _, out| coordinator.on_removed(participant, out));
        self.renew_directory();
        removals::close_former_participants(&self.decisions, &mut self.sessions);
        self.sessions.send_to_all();
        // Publish the view before the callers get their answers, so that they find the name free.
        self.publish_view();
        self.parts.removals.answer(participant, report);
    }

    /// The record of a drain was applied.
    fn on_drain(&mut self, name: &str) {
        self.renew_directory();
        self.sessions.send_to_all();
        self.parts.drains.on_applied(name);
    }

    /// Lets this process refuse those who are revoked, and tells the participants.
    fn on_revocations(&mut self) {
        let list = self.decisions.revocations().into();
        self.channels.revocations.learn(&list);
        self.parts.logouts.on_applied(&self.decisions);
        self.renew_directory();
        self.sessions.send_to_all();
    }

    /// Builds a new version of the directory from the replicated state.
    fn renew_directory(&mut self) {
        let version = self.directory.version + 1;
        self.directory = Arc::new(Directory::of(
            &self.decisions,
            version,
            (self.replicas.clone(), self.channels.revocations.list()),
            |name| self.sessions.copies.addresses(name),
        ));
    }

    /// If a registered participant has a new copy, sends its address to all participants.
    pub(super) fn on_announce(
        &mut self,
        copy: v1::AnnounceRequest,
        reply: oneshot::Sender<v1::AnnounceResponse>,
    ) {
        let (parts, cx) = &mut self.parts();
        let _ = reply.send(parts.journal_orders.for_copy(cx, &copy));
        let is_registered = self.decisions.participant(&copy.name).is_some();
        if self.sessions.copies.hear(copy, Instant::now()) && is_registered {
            self.renew_directory();
            self.sessions.send_to_all();
        }
    }

    /// If the members of the cluster have changed, shuts out the removed ones, and sends the new list to all participants.
    pub(super) fn publish_membership(&mut self) {
        let published = self.replicas.as_ref().map(|replicas| replicas.version);
        let log = self.log.as_ref();
        let Some((version, members)) = log.and_then(|log| log.applied_members(published)) else {
            return;
        };
        let removed = log.map(|log| log.removed());
        if let Some(removed_replicas) = removed.filter(|removed| !removed.is_empty()) {
            self.channels.revocations.learn(&v1::Revocations {
                removed_replicas,
                members_version: version,
                ..v1::Revocations::default()
            });
        }
        let members = members.voters.into_iter().chain(members.learners);
        let entries = members.map(|(replica, member)| v1::ReplicaEntry {
            replica,
            address: member.address,
        });
        self.replicas = Some(v1::ReplicaDirectory {
            version,
            entries: entries.collect(),
            configured: Vec::new(),
        });
        self.renew_directory();
        self.sessions.send_to_all();
    }

    /// Broadcasts the outcome of `txn` if the log has it. A follower learns outcomes only this way.
    fn broadcast_applied_outcome(&mut self, txn: TxnId) {
        if let RecordState::Ended(ended) = self.decisions.record_state(txn) {
            let (decision, cause) = (ended.outcome, ended.reason.map(AbortCause::Recorded));
            self.broadcast_outcome(txn, decision, cause);
        }
    }

    /// Broadcasts the outcome of `txn` to watchers, unless that has happened already.
    pub(super) fn broadcast_outcome(
        &mut self,
        txn: TxnId,
        decision: Decision,
        cause: Option<AbortCause>,
    ) {
        let is_new = self.history.record_outcome(txn, decision, cause.clone());
        if is_new && decision == Decision::Commit {
            self.activity.committed(txn);
        }
        if is_new && self.channels.outcomes.receiver_count() > 0 {
            let at_micros = clock::own_micros();
            let _ = self.channels.outcomes.send(OutcomeEvent {
                txn,
                decision,
                cause,
                at_micros,
            });
        }
    }
}
