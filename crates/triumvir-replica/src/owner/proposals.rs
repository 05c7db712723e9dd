//! Batches records and proposes them to Raft. Records that arrive while batches are in flight form the
//! next batch.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use triumvir_protocol::sagas::{Offer, SagaRecord, Step};
use triumvir_protocol::{Decision, ParticipantId, Record};
use triumvir_replication::{Outcome, ReplicatedLog};
use triumvir_wire::stored::encode_records;

use crate::Config;
use crate::observe::metrics;

/// How long to wait before refused batches are proposed again.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(20);

/// How long refused batches are proposed again. By then the other replicas have elected another leader, if
/// they can.
const RETRIES_TAKE_MAX: Duration = Duration::from_secs(1);

/// How many bytes of the sagas' data a batch has at most. One record has far less.
const DATA_BYTES_MAX: usize = 1 << 20;

/// Records to propose, and batches in flight.
pub(super) struct Proposals {
    waiting: VecDeque<Record>,
    /// How many of them need no batch of their own. They wait like deferred `End` records.
    patient: usize,
    /// The participants of the current hold.
    held_participants: Vec<ParticipantId>,
    /// `PreCommit` records that change something there. They wait until the hold is over.
    held: VecDeque<Record>,
    /// `End` records of committed transactions. No caller waits for them, so they are piggybacked on the
    /// next proposal.
    deferred_ends: VecDeque<Record>,
    /// Whether the deferred `End` records have waited so long that they are proposed even without other
    /// records.
    deferred_ends_due: bool,
    inflight: FuturesUnordered<BoxFuture<'static, Proposed>>,
    /// How many batches were proposed. The next one has this number.
    proposed: u64,
    /// The highest number of a batch that was applied.
    applied: Option<u64>,
    /// Batches that Raft refused for lack of a quorum. They are proposed again before any other record.
    refused: BTreeMap<u64, Bytes>,
    /// When the first of them was refused.
    refused_since: Option<Instant>,
    /// When the last of them was refused.
    refused_last: Option<Instant>,
    batches_max: usize,
    records_max: usize,
}

/// The result of one batch.
pub(super) struct Proposed {
    /// The owner's `generation` when the batch was proposed. It shows whether the result belongs to an
    /// earlier leadership.
    pub(super) generation: u64,
    number: u64,
    data: Bytes,
    pub(super) outcome: Outcome,
}

impl Proposals {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            waiting: VecDeque::new(),
            patient: 0,
            held_participants: Vec::new(),
            held: VecDeque::new(),
            deferred_ends: VecDeque::new(),
            deferred_ends_due: false,
            inflight: FuturesUnordered::new(),
            proposed: 0,
            applied: None,
            refused: BTreeMap::new(),
            refused_since: None,
            refused_last: None,
            batches_max: config.raft.batches_inflight_max,
            records_max: config.raft.batch_records_max,
        }
    }

    /// Adds records to propose.
    pub(super) fn extend(&mut self, records: impl IntoIterator<Item = Record>) {
        for record in records {
            match record {
                Record::End {
                    outcome: Decision::Commit,
                    ..
                } => self.deferred_ends.push_back(record),
                Record::PreCommit { ref voters, .. }
                    if voters.iter().any(|id| self.held_participants.contains(id)) =>
                {
                    self.held.push_back(record);
                }
                _ => self.waiting.push_back(record),
            }
        }
    }

    /// The deferred `End` records go before all that is added from now on.
    pub(super) fn hurry_ends(&mut self) {
        self.waiting.append(&mut self.deferred_ends);
    }

    /// The record that was added last waits for the next one.
    pub(super) fn let_last_wait(&mut self) {
        self.patient += 1;
    }

    /// From now on, proposes no commit at these participants. Returns the number of the next batch: all earlier commits
    /// are in batches with lower numbers.
    pub(super) fn hold(&mut self, participants: Vec<ParticipantId>) -> u64 {
        self.held_participants = participants;
        let waiting = std::mem::take(&mut self.waiting);
        self.extend(waiting);
        self.proposed
    }

    /// Ends the hold.
    pub(super) fn release(&mut self) {
        self.held_participants.clear();
        self.waiting.append(&mut self.held);
    }

    /// Whether all batches with numbers below `number` are applied.
    pub(super) fn are_applied(&self, number: u64) -> bool {
        self.refused.is_empty() && number <= self.applied.map_or(0, |last| last + 1)
    }

    /// Proposes the deferred `End` records with the next batch even if no other record waits.
    pub(super) fn release_deferred_ends(&mut self) {
        self.deferred_ends_due = true;
    }

    /// Drops the records that are not proposed yet.
    pub(super) fn clear(&mut self) {
        self.waiting.clear();
        self.patient = 0;
        self.held_participants.clear();
        self.held.clear();
        self.deferred_ends.clear();
        self.refused.clear();
        self.refused_since = None;
    }

    /// Whether no record waits and no batch is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
            && self.held.is_empty()
            && self.deferred_ends.is_empty()
            && self.refused.is_empty()
            && self.inflight.is_empty()
    }

    /// Notes the outcome of a batch of the present leadership. Keeps the batch if it can be proposed again.
    /// Returns whether the records are still applied in the order in which they were proposed.
    pub(super) fn note(&mut self, batch: Proposed) -> bool {
        match batch.outcome {
            Outcome::Applied { .. } => self.applied = self.applied.max(Some(batch.number)),
            Outcome::NoQuorum => {
                self.refused.insert(batch.number, batch.data);
                let now = Instant::now();
                self.refused_last = Some(now);
                if now - *self.refused_since.get_or_insert(now) > RETRIES_TAKE_MAX {
                    return false;
                }
            }
            Outcome::NotLeader { .. } | Outcome::Unknown { .. } | Outcome::Stopped => return false,
        }
        match self.refused.first_key_value() {
            Some((first, _)) => self.applied < Some(*first),
            None => {
                self.refused_since = None;
                true
            }
        }
    }

    /// Proposes the waiting records as one batch, unless the maximum number of batches is in flight. The batch begins
    /// with what `first` returns.
    pub(super) async fn propose(
        &mut self,
        log: &ReplicatedLog,
        generation: u64,
        first: impl FnOnce() -> Option<Record>,
    ) {
        if !self.refused.is_empty() {
            return self.propose_refused(log, generation).await;
        }
        let due = self.waiting.len() > self.patient
            || self.deferred_ends.len() >= self.records_max
            || self.deferred_ends_due && self.deferred_ends.len() + self.waiting.len() > 0;
        if !due || self.inflight.len() >= self.batches_max {
            return;
        }
        self.patient = 0;
        let mut bytes = 0;
        let fits = |record: &&Record| {
            bytes += data_bytes(record);
            bytes <= DATA_BYTES_MAX
        };
        let count = self
            .waiting
            .iter()
            .take(self.records_max)
            .take_while(fits)
            .count();
        let room = self.deferred_ends.len().min(self.records_max - count);
        let records = self
            .waiting
            .drain(..count)
            .chain(self.deferred_ends.drain(..room));
        let records: Vec<_> = first().into_iter().chain(records).collect();
        self.deferred_ends_due = false;
        let data = encode_records(&records);
        metrics::proposed(records.len(), data.len());
        let number = self.proposed;
        self.proposed += 1;
        self.propose_batch(log, generation, number, data.into())
            .await;
        #[cfg(feature = "failpoints")]
        crate::failpoint::proposed(&records);
    }

    /// Proposes the refused batches again, in their order. Waits until no batch is in flight, because one
    /// that follows a refused batch may have been accepted.
    async fn propose_refused(&mut self, log: &ReplicatedLog, generation: u64) {
        let waits = |at: Instant| at.elapsed() < RETRY_AFTER;
        if self.inflight.is_empty() && !self.refused_last.is_some_and(waits) {
            for (number, data) in std::mem::take(&mut self.refused) {
                self.propose_batch(log, generation, number, data).await;
            }
        }
    }

    async fn propose_batch(
        &mut self,
        log: &ReplicatedLog,
        generation: u64,
        number: u64,
        data: Bytes,
    ) {
        let started = Instant::now();
        let proposal = log.propose(data.clone()).await;
        self.inflight.push(Box::pin(async move {
            let outcome = proposal.await;
            finished(&outcome, started.elapsed());
            Proposed {
                generation,
                number,
                data,
                outcome,
            }
        }));
    }

    /// Waits for the next batch to finish. Never returns while none is in flight.
    pub(super) async fn next(&mut self) -> Proposed {
        match self.inflight.next().await {
            Some(proposed) => proposed,
            None => std::future::pending().await,
        }
    }
}

fn data_bytes(record: &Record) -> usize {
    match record {
        Record::Saga(_, record) => saga_bytes(record),
        _ => 0,
    }
}

fn saga_bytes(record: &SagaRecord) -> usize {
    match record {
        SagaRecord::Start { input: value, .. }
        | SagaRecord::Result { value, .. }
        | SagaRecord::Signal { value, .. }
        | SagaRecord::Release(_, _, Some(value)) => value.len(),
        SagaRecord::Claim {
            offer: Offer::Plan(plan),
            ..
        }
        | SagaRecord::Declare { plan, .. }
        | SagaRecord::Withdraw(_, plan) => {
            let bytes =
                |step: &Step| step.name.len() + step.otherwise.as_deref().map_or(0, str::len);
            plan.steps.iter().chain(&plan.retired).map(bytes).sum()
        }
        SagaRecord::Skip(_, skip) => skip.result.as_deref().map_or(0, str::len),
        SagaRecord::Passed(_, results) => results.iter().map(|value| value.len()).sum(),
        SagaRecord::Audited { action, record, .. } => action.len() + saga_bytes(record),
        _ => 0,
    }
}

fn finished(outcome: &Outcome, took: Duration) {
    if matches!(outcome, Outcome::Applied { .. }) {
        metrics::batch_applied(took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(number: u64, outcome: Outcome) -> Proposed {
        Proposed {
            generation: 0,
            number,
            data: Bytes::from(vec![0; 3]),
            outcome,
        }
    }

    /// Leadership survives a moment without a quorum.
    #[test]
    fn refused_batches_are_kept_in_their_order() {
        let mut proposals = Proposals::new(&Config::default());
        assert!(proposals.note(batch(0, Outcome::Applied { index: 1 })));
        // Outcomes may arrive in another order.
        assert!(proposals.note(batch(2, Outcome::NoQuorum)));
        assert!(proposals.note(batch(1, Outcome::NoQuorum)));
        assert!(proposals.refused.keys().eq(&[1, 2]));
        assert!(!proposals.is_idle());
    }

    /// Otherwise records would be applied in another order than they were proposed in.
    #[test]
    fn leadership_ends_if_a_batch_is_accepted_after_a_refused_one() {
        let mut refused_first = Proposals::new(&Config::default());
        assert!(refused_first.note(batch(1, Outcome::NoQuorum)));
        assert!(!refused_first.note(batch(2, Outcome::Applied { index: 1 })));
        let mut applied_first = Proposals::new(&Config::default());
        assert!(applied_first.note(batch(2, Outcome::Applied { index: 1 })));
        assert!(!applied_first.note(batch(1, Outcome::NoQuorum)));
    }
}
