//! Starts and signals sagas. The starts of a batch hold only if it commits. A signal is idempotent, so it needs no transaction.

use std::collections::HashSet;

use futures::future::join_all;
use redb::TableDefinition;
use triumvir_client::{ApiError, Applied, Code, Reason, SagaSignal, State as TxnState};
use triumvir_participant::Write;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use super::{Held, Relay};
use crate::batches::Batch;
use crate::part::{self, SagaCall};
use crate::table::{Answer, Range, Row, State, Table};

/// By destination, a text that changes with each write. MySQL does not replicate a write that changes nothing.
const CONFIRMED: TableDefinition<'_, &str, &str> = TableDefinition::new("outbox_confirmed");

/// How many calls are made at the same time.
const CALLS_MAX: usize = 100;

/// The refusals that the row has caused.
const OF_THE_ROW: [Code; 4] = [
    Code::Malformed,
    Code::RequestTooLarge,
    Code::SagaConflict,
    Code::UnknownSaga,
];

/// The reasons for which one saga cannot take a signal yet.
const TOO_EARLY: [Reason; 2] = [Reason::QUEUE_FULL, Reason::SAGA_ENDING];

impl<T: Table> Relay<T> {
    /// Makes the calls of the first `rows`. Returns whether none of them is still ready.
    pub(super) async fn call_sagas(&mut self, kind: &str, rows: &[Row]) -> Answer<bool> {
        let (mut starts, mut signals, mut is_complete) = (Vec::new(), Vec::new(), true);
        let (mut sagas, mut early) = (HashSet::new(), Vec::new());
        for row in rows {
            // A signal that has come before the start is bad. The start passes it, and it is retried then.
            let start = self.held.bad_signal_before(row).and_then(|signal| {
                let call = part::saga_call(row, kind).ok();
                call.filter(|call| call.signal.is_none())
                    .inspect(|_| early.push((signal, None)))
            });
            let Some(call) = start.or_else(|| self.held.admit(row, || part::saga_call(row, kind)))
            else {
                continue;
            };
            // The calls for one saga keep their order.
            is_complete = sagas.len() < CALLS_MAX && sagas.insert(call.saga.clone());
            match (is_complete, &call.signal) {
                (false, _) => break,
                (true, None) => starts.push((row, call)),
                (true, Some(_)) => signals.push((row, call)),
            }
        }
        self.held.mark(&self.shared.table, self.at.name()).await?;
        let signalled = self.signal(&signals).await;
        self.start(kind, &starts).await.and(signalled)?;
        if !early.is_empty() {
            self.held = Held::default();
            let (table, states) = (&self.shared.table, (State::Bad, State::Ready));
            table.mark(self.at.name(), states, &early).await?;
        }
        Ok(is_complete)
    }

    /// Sends the signals behind starts for which the cluster has no room. The sagas that fill it may wait for these.
    async fn signal_ahead(&mut self, kind: &str) -> Answer<()> {
        let (shared, at) = (self.shared.clone(), self.at.clone());
        let (mut range, mut earlier) = (Range::all(at.name(), State::Ready), HashSet::new());
        loop {
            let rows = shared
                .table
                .read(range, CALLS_MAX, PAYLOAD_BYTES_MAX)
                .await?;
            let Some(last) = rows.last() else {
                return Ok(());
            };
            range.after = last.id;
            let mut signals = Vec::new();
            for row in rows.iter().filter(|row| row.is_due()) {
                let call = self.held.admit(row, || part::saga_call(row, kind));
                let first = call.filter(|call| earlier.insert(call.saga.clone()));
                signals.extend(
                    first
                        .filter(|call| call.signal.is_some())
                        .map(|call| (row, call)),
                );
            }
            self.signal(&signals).await?;
        }
    }

    async fn start(&mut self, kind: &str, calls: &[(&Row, SagaCall)]) -> Answer<()> {
        let client = self.shared.client.clone();
        let txn = triumvir_wire::batch_ids::mark_batch(client.draw_txn());
        let mut starting = Vec::new();
        for (_, call) in calls {
            starting.push(client.sagas().start_in(txn, &call.saga, &call.value));
        }
        let answers = join_all(starting).await;
        let mut failures = answers.iter().filter_map(|answer| answer.as_ref().err());
        // No row is to blame if somebody has aborted the transaction meanwhile.
        if failures.any(|failure| failure.code == Code::SagaConflict)
            && !(client.outcome(txn).await).is_ok_and(|report| report.state == TxnState::NoRecord)
        {
            if client.skip_expired(txn).await {
                return Err(format!("the id {txn} has expired"));
            }
            let _ = client.decide(txn).await;
            return Err(format!("the transaction {txn} was aborted"));
        }
        let (started, failure) = self.sort_out(calls, answers);
        let marked = self.held.mark(&self.shared.table, self.at.name()).await;
        // A start without an answer may hold, and its row would stay.
        let is_unsure = failure
            .as_ref()
            .is_some_and(|one| one.code != Code::TooManySagas || one.applied == Applied::Unknown);
        let ended = match started.is_empty() || is_unsure {
            true => Err(None),
            false => {
                let commit = self.commit(txn, client.transaction(), started.into_iter());
                commit.await.map_err(|error| Some(error.to_string()))
            }
        };
        if ended.is_err() && !calls.is_empty() {
            // Otherwise these sagas could not be started again until the cluster gives the transaction up.
            let _ = client.decide(txn).await;
        }
        if failure.is_some() && !is_unsure {
            self.finish().await?;
            self.signal_ahead(kind).await?;
        }
        let failure = failure.map(|failure| failure.to_string());
        failure.or(ended.err().flatten()).map_or(marked, Err)
    }

    /// Returns when the rows that were read are on the standby server, too. For a batch, its vote proves that.
    async fn confirm(&self) -> Answer<()> {
        let (at, new) = (
            self.at.to_string(),
            self.shared.client.draw_txn().to_string(),
        );
        let write = Write::new(at.len() + 64, move |write| {
            write.insert(CONFIRMED, &*at, &*new)
        });
        let written = self.writes.force(write).await;
        written.map_err(|error| error.to_string())
    }

    async fn signal(&mut self, calls: &[(&Row, SagaCall)]) -> Answer<()> {
        if !calls.is_empty() {
            self.confirm().await?;
        }
        let shared = self.shared.clone();
        let mut signalling = Vec::new();
        for (_, call) in calls {
            let name = call.signal.as_deref().unwrap_or_default();
            let signal = SagaSignal::new(&call.saga, name, &call.value).id(&call.id);
            let signal = call.start.iter().fold(signal, SagaSignal::or_start);
            signalling.push(shared.client.sagas().send_with_reason(signal));
        }
        let (sent, failure) = self.sort_out(calls, join_all(signalling).await);
        let batch = Batch::of(self.at.name(), sent.into_iter());
        let (at, ids, created) = (&batch.at, &batch.ids, batch.created());
        self.held.mark(&shared.table, at).await?;
        shared.table.retire(at, &State::LIVE, ids, created).await?;
        self.count(ids.len());
        failure.map_or(Ok(()), |failure| Err(failure.to_string()))
    }

    /// Returns the rows whose calls have succeeded, and the worst failure that no row has caused.
    fn sort_out<'a, A>(
        &mut self,
        calls: &[(&'a Row, SagaCall)],
        answers: Vec<Result<A, impl Into<ApiError>>>,
    ) -> (Vec<&'a Row>, Option<ApiError>) {
        let (mut done, mut worst) = (Vec::new(), None);
        for ((row, _), answer) in calls.iter().zip(answers) {
            match answer.map_err(Into::into) {
                Ok(_) => done.push(*row),
                Err(failure) if failure.applied == Applied::Unknown => worst = Some(failure),
                Err(failure) if TOO_EARLY.contains(&failure.reason) => self.held.postpone(row),
                Err(failure) if OF_THE_ROW.contains(&failure.code) => {
                    self.held.refuse(row, &failure.detail);
                }
                Err(failure) if failure.code == Code::TooManySagas => {
                    _ = worst.get_or_insert(failure)
                }
                Err(failure) => worst = Some(failure),
            }
        }
        (done, worst)
    }
}
