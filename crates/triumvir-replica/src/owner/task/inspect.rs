//! What operators see of the owner's state: descriptions and lists of transactions, status, and metrics.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Instant;

use triumvir_findings::{Facts, NO_SESSION};
use triumvir_protocol::{
    AbortCause, Decision, ParticipantId, Phase, RecordState, Registration, TxnId,
};
use triumvir_wire::{ids, message, v1};

use super::Owner;
use crate::observe::history::BranchProgress;
use crate::observe::{causes, concerns, heuristic, metrics, outside};
use crate::owner::parts::{away, drains, failures};
use crate::owner::role::Role;
use crate::owner::timeline::timeline;
use crate::state::input::{ListQuery, ReplicaStatus};

impl Owner {
    fn phase(&self, txn: TxnId) -> Option<Phase> {
        let Role::Leading(leading) = &self.role else {
            return None;
        };
        leading.coordinator.phase(txn)
    }

    /// The state of `txn`. It comes from the log if the transaction has ended there; otherwise, on the
    /// leader, from the coordinator's phase.
    fn state(&self, txn: TxnId, phase: Option<Phase>) -> v1::State {
        match self.decisions.record_state(txn) {
            RecordState::Ended(_) => v1::State::Ended,
            RecordState::Forgotten => v1::State::Expired,
            RecordState::Open(_) | RecordState::Absent if phase.is_some() => match phase {
                Some(Phase::Voting) => v1::State::Voting,
                Some(Phase::Proposed) => v1::State::Proposed,
                Some(Phase::Recorded) => v1::State::Recorded,
                Some(Phase::Committed) => v1::State::Committed,
                Some(Phase::Aborted) | None => v1::State::Aborted,
            },
            RecordState::Open(_) => v1::State::Recorded,
            RecordState::Absent => match self.history.get(txn).and_then(|e| e.outcome.as_ref()) {
                // Aborted without a record, for instance because of a NO vote.
                Some((Decision::Abort, _)) => v1::State::Aborted,
                Some((Decision::Commit, _)) | None => v1::State::NoRecord,
            },
        }
    }

    fn outcome(&self, txn: TxnId) -> Option<(Decision, Option<AbortCause>)> {
        let seen = self
            .history
            .get(txn)
            .and_then(|entry| entry.outcome.clone());
        match self.decisions.record_state(txn) {
            // The log has the decision. The history may have a more detailed cause.
            RecordState::Ended(ended) => {
                let same = seen.filter(|(outcome, _)| *outcome == ended.outcome);
                same.or(Some((
                    ended.outcome,
                    ended.reason.map(AbortCause::Recorded),
                )))
            }
            RecordState::Open(_) | RecordState::Absent | RecordState::Forgotten => seen,
        }
    }

    pub(super) fn describe(&self, txn: TxnId) -> v1::TransactionDescription {
        let entry = self.history.get(txn).cloned().unwrap_or_default();
        let (mode, digest, branches) = match self.decisions.record_state(txn) {
            RecordState::Open(open) => {
                let progress = |id| {
                    entry
                        .branches
                        .get(id)
                        .copied()
                        .unwrap_or(if open.voters.contains(id) {
                            BranchProgress::Yes
                        } else {
                            BranchProgress::Read
                        })
                };
                let listed = open.terms.participants.iter().map(|id| (*id, progress(id)));
                (
                    Some(open.terms.mode),
                    Some(open.terms.digest),
                    listed.collect(),
                )
            }
            RecordState::Ended(ended) => (
                entry.mode,
                ended.digest.or(entry.digest),
                entry.branches.clone(),
            ),
            RecordState::Absent | RecordState::Forgotten => {
                (entry.mode, entry.digest, entry.branches.clone())
            }
        };
        let outcome = self.outcome(txn);
        let saga = self.decisions.sagas().attempted(txn);
        let until = saga.and_then(|saga| Some(saga.attempt.as_ref()?.until));
        v1::TransactionDescription {
            txn: ids::txn_bytes(txn),
            state: self.state(txn, self.phase(txn)).into(),
            outcome: outcome.map(|(o, cause)| causes::outcome(&self.directory, o, cause.as_ref())),
            mode: mode.map(message::mode_wire).unwrap_or_default(),
            branches: self.branches(txn, &branches),
            timeline: timeline(&self.directory, &entry),
            digest: digest.map(ids::digest_bytes).unwrap_or_default(),
            carried: digest.is_some_and(|it| it.is_carried()) && entry.not_carried.is_empty(),
            not_carried: entry.not_carried.to_string(),
            age_millis: self.clock.millis().saturating_sub(txn.millis()),
            attempt_millis: until.map_or(0, |until| until.saturating_sub(self.clock.saga_millis())),
        }
    }

    fn branches(
        &self,
        txn: TxnId,
        branches: &BTreeMap<ParticipantId, BranchProgress>,
    ) -> Vec<v1::Branch> {
        let waiting_for = self.waiting_for(txn);
        let branch = |(id, progress): (&ParticipantId, &BranchProgress)| v1::Branch {
            participant: self.directory.name(*id),
            state: progress.as_str().to_owned(),
            session: self.sessions.is_up(*id),
            removed: !self.decisions.removed_among(&[*id]).is_empty(),
            awaited: waiting_for.contains(id),
            ended_otherwise: String::new(),
            id: id.0,
        };
        let mut branches = branches.iter().map(branch).collect();
        let is_up = |id| self.sessions.is_up(id);
        concerns::mark_lost(&self.decisions, &self.directory, txn, &mut branches, is_up);
        branches.extend(self.outside_branches(txn));
        heuristic::mark(&self.decisions, txn, &mut branches, is_up);
        branches
    }

    fn outside_branches(&self, txn: TxnId) -> Vec<v1::Branch> {
        let is_committed = self.phase(txn) == Some(Phase::Committed);
        outside::branches(&self.decisions, txn, is_committed)
    }

    /// The participants that `txn` waits for.
    fn waiting_for(&self, txn: TxnId) -> Vec<ParticipantId> {
        let Role::Leading(leading) = &self.role else {
            return Vec::new();
        };
        leading.coordinator.waiting_for(txn).unwrap_or_default()
    }

    pub(super) fn list(&self, query: ListQuery) -> v1::ListResponse {
        if query.failed {
            return failures::list(&self.decisions, &self.clock, query);
        }
        if query.committed {
            return self.latest_commits(query.limit);
        }
        let after = query.after.map_or(Bound::Unbounded, Bound::Excluded);
        let range = (after, Bound::Unbounded);
        // Collect one transaction more than requested, to find out whether the list continues after the
        // last one.
        let most = query.limit + 1;
        let mut found = BTreeMap::<TxnId, Option<Phase>>::new();
        found.extend(
            self.decisions
                .open()
                .range(range)
                .take(most)
                .map(|(txn, _)| (*txn, None)),
        );
        if query.ended {
            let ended = self.decisions.ended().after(query.after).take(most);
            found.extend(ended.map(|(txn, _)| (txn, None)));
        }
        if let Role::Leading(leading) = &self.role {
            let in_flight = leading
                .coordinator
                .in_flight()
                .filter(|(txn, ..)| Some(*txn) > query.after);
            found.extend(
                in_flight
                    .take(most)
                    .map(|(txn, _, phase)| (txn, Some(phase))),
            );
        }
        let more = found.len() > query.limit;
        let listed = found.into_iter().take(query.limit);
        let transactions = listed
            .map(|(txn, phase)| self.summary(txn, phase))
            .collect();
        v1::ListResponse {
            transactions,
            more,
            committed: false,
        }
    }

    /// The latest commits that have ended and whose outcome is kept, oldest first.
    fn latest_commits(&self, limit: usize) -> v1::ListResponse {
        let all = self.decisions.commits();
        let is_kept = |txn: &TxnId| self.decisions.ended().get(*txn).is_some();
        let latest = all.latest(limit).filter(is_kept);
        v1::ListResponse {
            transactions: latest.map(|txn| self.summary(txn, None)).collect(),
            more: all.last() - all.forgotten() > limit as u64,
            committed: true,
        }
    }

    fn summary(&self, txn: TxnId, phase: Option<Phase>) -> v1::TransactionSummary {
        let participants: Vec<_> = match self.decisions.record_state(txn) {
            RecordState::Open(open) => open.terms.participants.to_vec(),
            RecordState::Ended(_) | RecordState::Absent | RecordState::Forgotten => {
                let entry = self.history.get(txn);
                entry
                    .map(|entry| entry.branches.keys().copied().collect())
                    .unwrap_or_default()
            }
        };
        let outcome = self.outcome(txn);
        let outside = self.outside_branches(txn);
        v1::TransactionSummary {
            txn: ids::txn_bytes(txn),
            state: self.state(txn, phase).into(),
            outcome: outcome.map(|(o, cause)| causes::outcome(&self.directory, o, cause.as_ref())),
            age_millis: self.clock.millis().saturating_sub(txn.millis()),
            participants: participants
                .into_iter()
                .map(|id| self.directory.name(id))
                .chain(outside.iter().map(|branch| branch.participant.clone()))
                .collect(),
            waiting_for: self
                .waiting_for(txn)
                .into_iter()
                .map(|id| self.directory.name(id))
                .collect(),
            ended_otherwise: self.decisions.ended_otherwise().contains_key(&txn)
                || outside.iter().any(|one| !one.ended_otherwise.is_empty())
                || concerns::is_lost(&self.decisions, txn),
            latency_micros: self.history.get(txn).and_then(|entry| entry.latency_micros),
        }
    }

    pub(super) fn replica_status(&mut self) -> ReplicaStatus {
        let facts = self.facts();
        let participants = self.decisions.participants().iter().map(|(id, known)| {
            let seen = self.sessions.last_seen(*id);
            let trouble = away::trouble(&self.decisions, &self.sessions, *id);
            let trouble = trouble.filter(|_| known.is_current());
            v1::ParticipantStatus {
                participant: id.0,
                name: known.name.to_string(),
                address: known.address.to_string(),
                incarnation: known.incarnation.0,
                session: self.sessions.is_up(*id),
                in_doubt: self.in_doubt(*id, known) as u64,
                last_seen_millis: seen.and_then(|seen| u64::try_from(seen.as_millis()).ok()),
                replaced: known.replaced,
                removed: known.removed,
                version: self.sessions.program(*id).to_owned(),
                drained: known.is_current()
                    && drains::is_drained(&self.decisions, &self.sessions, *id, &known.name),
                trouble: trouble.map(|(_, why)| why).unwrap_or_default(),
                away: away::is_away(&self.config, &self.decisions, &self.sessions, *id),
                kind: known.kind.name.to_string(),
            }
        });
        ReplicaStatus {
            cluster_id: self
                .decisions
                .cluster()
                .map(|id| id.to_string())
                .unwrap_or_default(),
            latencies: self.latencies.minutes(self.clock.millis()),
            epoch: self.decisions.epoch().0,
            horizon: self.decisions.horizon().0,
            undecided: self.undecided(),
            open: self.decisions.open().len(),
            ended: self.decisions.ended().len(),
            oldest_in_doubt_millis: self.oldest_in_doubt_millis(),
            participants: participants.collect(),
            copies: self.copies(),
            feature_level: self.decisions.feature_level(),
            losses: concerns::losses(&self.decisions),
            restore_unfinished: concerns::is_restore_unfinished(&self.decisions),
            minutes: self.activity.minutes(),
            ended_otherwise: heuristic::unacknowledged(&self.decisions)
                .map(ids::txn_bytes)
                .collect(),
            facts,
        }
    }

    /// What the findings need beside the status.
    fn facts(&mut self) -> Facts {
        let outside = self.list_outside();
        let sagas = {
            let (parts, cx) = &self.parts();
            parts.sagas.kinds(cx)
        };
        let (mut refusing, mut not_permitted) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for (id, client, code) in self.refusals.lasting(Instant::now()) {
            let name = self.directory.name(id);
            match client {
                Some(client) => not_permitted
                    .entry(client.to_owned())
                    .or_default()
                    .push(name),
                None => refusing.push((name, code.to_owned())),
            }
        }
        Facts {
            reported: self.sessions.findings(&self.decisions),
            heuristic: heuristic::open(&self.decisions),
            refusing,
            not_permitted,
            outside,
            sagas,
            sagas_max: self.config.sagas_max as u64,
        }
    }

    /// The copies of all participants. One that has announced itself as the holder counts as that only with a session.
    fn copies(&self) -> Vec<v1::ParticipantCopies> {
        let mut all = self.sessions.copies.all(&self.decisions, Instant::now());
        for copies in &mut all {
            let id = self.decisions.participant(&copies.name);
            if !id.is_some_and(|id| self.sessions.is_up(id))
                && let Some(address) = copies.holder.take()
            {
                let (why, fault) = match std::mem::take(&mut copies.ailment) {
                    none if none.is_empty() => {
                        (NO_SESSION.to_owned(), v1::CopyFault::NoSession.into())
                    }
                    ailment => (ailment, copies.ailment_fault),
                };
                copies.troubles.push(v1::CopyTrouble {
                    address,
                    why,
                    fault,
                });
            }
        }
        all
    }

    /// Whether the participant is away, and none of its copies finds the journal that the cluster knows.
    fn may_lack_commits(&self, id: ParticipantId, name: &str) -> bool {
        !self.sessions.is_up(id)
            && away::is_away(&self.config, &self.decisions, &self.sessions, id)
            && triumvir_findings::may_lack_commits(&self.sessions.copies.of(name, Instant::now()))
    }

    /// Removes old transactions from the history. It keeps those that are open, for as long as they wait.
    pub(super) fn forget_history(&mut self) {
        let open = self.decisions.open();
        let is_in_flight = |txn| match &self.role {
            Role::Leading(leading) => leading.coordinator.phase(txn).is_some(),
            Role::Following | Role::Activating { .. } => false,
        };
        let count = open.len() + self.undecided();
        let is_open = |txn| open.contains_key(&txn) || is_in_flight(txn);
        self.history.forget(count, is_open);
    }

    fn undecided(&self) -> usize {
        match &self.role {
            Role::Leading(leading) => leading.coordinator.undecided(),
            Role::Following | Role::Activating { .. } => 0,
        }
    }

    /// The age of the oldest transaction that is undecided, or that has an open record: a participant may
    /// hold locks for it.
    fn oldest_in_doubt_millis(&self) -> Option<u64> {
        let recorded = self.decisions.open().keys().next().copied();
        let in_flight = match &self.role {
            Role::Leading(leading) => {
                let undecided = |phase| phase < Phase::Committed;
                let older = |txn| recorded.is_none_or(|recorded| txn < recorded);
                leading
                    .coordinator
                    .in_flight()
                    .take_while(|(txn, ..)| older(*txn))
                    .find(|(.., p)| undecided(*p))
                    .map(|(txn, ..)| txn)
            }
            Role::Following | Role::Activating { .. } => None,
        };
        let lost = self.parts.restores.oldest_in_doubt();
        let oldest = recorded.into_iter().chain(in_flight).chain(lost).min()?;
        Some(self.clock.millis().saturating_sub(oldest.millis()))
    }

    /// How many branches of a participant voted YES and have not confirmed the outcome. Only the leader
    /// receives the confirmations. Other replicas count all YES votes of open records.
    fn in_doubt(&self, id: ParticipantId, known: &Registration) -> usize {
        if known.removed {
            return 0;
        }
        let counts = match &self.role {
            Role::Leading(leading) => leading.coordinator.unconfirmed(),
            Role::Following | Role::Activating { .. } => self.decisions.open_votes(),
        };
        counts.get(&id).copied().unwrap_or_default()
    }

    /// Sets the gauges.
    pub(super) fn update_metrics(&self) {
        let (open, ended) = (self.decisions.open().len(), self.decisions.ended().len());
        metrics::transactions(self.undecided(), open, ended, self.oldest_in_doubt_millis());
        concerns::update_metrics(&self.decisions, |id, name| self.may_lack_commits(id, name));
        metrics::memory(self.memory.used(), self.config.memory_budget_bytes);
        for (id, known) in self.decisions.participants() {
            if known.is_current() {
                let seen = self.sessions.last_seen(*id);
                let in_doubt = self.in_doubt(*id, known);
                metrics::participant(&known.name, self.sessions.is_up(*id), in_doubt, seen);
                let copies = || self.sessions.copies.of(&known.name, Instant::now());
                let copies = self.decisions.journals().contains_key(id).then(copies);
                metrics::standbys(&known.name, copies.map(|copies| copies.standbys.len()));
            }
        }
        if let Some(log) = &self.log {
            metrics::raft(&log.status());
        }
    }
}
