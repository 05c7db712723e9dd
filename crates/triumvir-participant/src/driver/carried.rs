//! Holds back the requests about a carried branch until it is taken over. See docs/internals/carried-votes.md.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use triumvir_protocol::{
    Digest, Fate, Horizon, HorizonNotice, NotJoined, ParticipantOutputs, ReplicaId, Request,
    Source, Target, TxnId, Voters,
};
use triumvir_storage::StorageError;

use super::Driver;
use crate::carried::{Background, Carrier, LIST_EVERY, News, Taken};
use crate::journal::JournalEntry;
use crate::network::dial;
use crate::{ResourceError, Write};

const RETRY_MIN: Duration = Duration::from_millis(2);
const RETRY_MAX: Duration = Duration::from_millis(500);

/// A carried commit has no row at first, so the journal's number does not show that the database has gone back.
const LOST: &str = "the database lacks the work of a committed transaction: it has lost its latest writes, or somebody has \
    rolled that work back";

/// The branches that are being taken over.
#[derive(Debug)]
pub(crate) struct Takeovers {
    background: Background,
    pending: BTreeMap<TxnId, Pending>,
    running: JoinSet<News>,
    notice: HorizonNotice,
}

#[derive(Debug)]
struct Pending {
    voters: Voters,
    /// Whether the application is being stopped. Until then, only its marker is looked for.
    is_begun: bool,
    /// For how long the work is known to have been prepared.
    age: Duration,
    /// The replica at which a client waits until the commit is applied.
    awaited: Option<ReplicaId>,
    /// The latest request of each sender.
    requests: BTreeMap<Target, (Source, Request)>,
}

impl Takeovers {
    pub(crate) fn new(background: Background) -> Self {
        Self {
            background,
            pending: BTreeMap::new(),
            running: JoinSet::new(),
            notice: HorizonNotice::default(),
        }
    }

    /// Never returns for a participant without a carrier.
    pub(super) async fn next(this: &mut Option<Self>) -> News {
        let Some(this) = this else {
            return std::future::pending().await;
        };
        tokio::select! {
            biased;
            Some(ended) = this.running.join_next() => match ended.map_err(|error| error.try_into_panic()) {
                Ok(news) => news,
                Err(Ok(panic)) => std::panic::resume_unwind(panic),
                // The runtime is about to stop.
                Err(Err(_)) => std::future::pending().await,
            },
            Some(news) = this.background.news.recv() => news,
            else => std::future::pending().await,
        }
    }

    fn add(&mut self, txn: TxnId, voters: Voters) -> &mut Pending {
        self.pending.entry(txn).or_insert_with(|| Pending {
            voters,
            is_begun: false,
            age: Duration::ZERO,
            awaited: None,
            requests: BTreeMap::new(),
        })
    }

    fn begin(&mut self, txn: TxnId) {
        if let Some(pending) = self.pending.get_mut(&txn)
            && !std::mem::replace(&mut pending.is_begun, true)
        {
            metrics::counter!("triumvir_participant_carried_takeovers_total").increment(1);
            self.running
                .spawn(take_over(self.background.carrier.clone(), txn));
        }
    }

    /// Forgets the requests that wait. Their senders may be those to whom this participant no longer listens.
    pub(super) fn drop_requests(&mut self) {
        self.pending
            .values_mut()
            .for_each(|one| one.requests.clear());
    }

    /// How many branches at or below `bound` may be prepared, and have no record yet.
    pub(super) fn count_up_to(&self, bound: Horizon) -> u64 {
        self.pending.range(..=bound.0).count() as u64
    }
}

/// Tries until the application is stopped.
async fn take_over(carrier: Arc<dyn Carrier>, txn: TxnId) -> News {
    let mut pauses = dial::pauses(RETRY_MIN, RETRY_MAX);
    loop {
        match carrier.take_over(txn).await {
            Ok(Taken::Found(fate, write)) => return News::TakenOver(txn, Some((fate, write))),
            Ok(Taken::Nothing) => return News::TakenOver(txn, None),
            Ok(Taken::Busy) => {}
            Err(error) => {
                tracing::debug!(%txn, %error, "cannot take over carried work; trying again")
            }
        }
        tokio::time::sleep(pauses.next().unwrap_or(RETRY_MAX)).await;
    }
}

impl Driver {
    /// Passes `request` to the core, now or after a takeover. `awaited` is as in [`Pending`].
    pub(super) fn request(
        &mut self,
        (source, awaited): (Source, Option<ReplicaId>),
        (txn, digest, request): (TxnId, Digest, Request),
        out: &mut ParticipantOutputs,
    ) {
        let is_held = self.hold_back(source, awaited, (txn, digest, &request));
        if !is_held && self.may_hear(source, txn, &request) {
            self.participant
                .handle_request(source, txn, digest, request, out);
        }
    }

    /// Whether the core must not get `request` now. If it is dropped, its sender repeats it.
    fn hold_back(
        &mut self,
        source: Source,
        awaited: Option<ReplicaId>,
        (txn, digest, request): (TxnId, Digest, &Request),
    ) -> bool {
        let Some(carried) = &mut self.carried else {
            return false;
        };
        let known = carried.pending.get(&txn).map(|one| one.voters);
        // The leader asks only for votes that are not proved, so a refusal needs no tombstone in the database.
        let is_refused = matches!(
            request,
            Request::CanCommit {
                payload: Some(_),
                ..
            }
        ) && *self.drained.borrow()
            && !self.participant.branches().contains_key(&txn);
        let is_needed =
            self.participant.must_take_over(txn, digest, request) && !carried.notice.is_over(txn);
        if known.is_none() && (is_refused || !is_needed) {
            return false;
        }
        let voters = Voters::of(digest).filter(|voters| known.is_none_or(|known| known == *voters));
        let Some(voters) = voters.filter(|voters| {
            self.participant.can_take_over(txn, *voters) && !self.calls.is_running(txn)
        }) else {
            return true;
        };
        let pending = carried.add(txn, voters);
        pending
            .requests
            .insert(source.into(), (source, request.clone()));
        pending.awaited = awaited.or(pending.awaited);
        if awaited.is_some() || !request.commits() {
            carried.begin(txn);
        } else if known.is_none() {
            // The receiver lives as long as the owner task.
            let _ = carried.background.expected.send(txn);
        }
        true
    }

    /// Notes what is over, before the requests of the same frame are handled.
    pub(super) fn note_horizon(&mut self, notice: &HorizonNotice) {
        let Some(carried) = &mut self.carried else {
            return;
        };
        // A replica that lags sends an old notice. What was over stays over, because its branch may be forgotten.
        let known = &mut carried.notice;
        if notice.horizon > known.horizon {
            known.clone_from(notice);
        } else if notice.horizon == known.horizon {
            known.open.retain(|txn| notice.open.contains(txn));
            known.lost = known.lost.min(notice.lost);
        }
        let mut over = known.clone();
        // A marker or a tombstone stays for as long as its branch is open.
        let old = self.participant.branches().range(..=over.horizon.0);
        over.open
            .extend(old.filter(|(_, own)| own.is_live()).map(|(txn, _)| *txn));
        over.open.extend(carried.pending.keys());
        carried.background.over.send_replace(over);
    }

    pub(super) async fn on_news(&mut self, news: News) {
        match news {
            News::Committed(txns) => {
                for txn in txns {
                    // A takeover that has begun has its own result.
                    let pending = self.carried.as_ref().and_then(|it| it.pending.get(&txn));
                    if pending.is_some_and(|pending| !pending.is_begun) {
                        self.on_taken_over(txn, Fate::Committed, None);
                    }
                }
            }
            News::Overdue(txns) => {
                for txn in txns {
                    self.carried
                        .iter_mut()
                        .for_each(|carried| carried.begin(txn));
                }
            }
            News::Abandoned(work) => self.take_over_unasked(work, LIST_EVERY).await,
            News::TakenOver(txn, Some((fate, write))) => {
                self.on_taken_over(txn, fate, write.map(|write| *write))
            }
            News::TakenOver(txn, None) => self.on_nothing(txn),
        }
    }

    async fn take_over_unasked(&mut self, work: Vec<(TxnId, Voters)>, age: Duration) {
        self.load_rows(work.iter().map(|(txn, _)| *txn).collect())
            .await;
        let Some(carried) = &mut self.carried else {
            return;
        };
        for (txn, voters) in work
            .into_iter()
            .filter(|(txn, _)| !self.calls.is_running(*txn))
        {
            let participant = &self.participant;
            if participant.must_take_over(txn, voters.digest(), &Request::Poll)
                && participant.can_take_over(txn, voters)
            {
                carried.add(txn, voters).age = age;
                carried.begin(txn);
            } else if !participant.must_take_over(txn, voters.digest(), &Request::Poll)
                && participant.has_ended(txn)
            {
                // This work came too late, or other content has committed. The next list has it if this fails.
                let carrier = carried.background.carrier.clone();
                tokio::spawn(async move { carrier.discard(txn).await });
            }
        }
    }

    fn on_taken_over(&mut self, txn: TxnId, fate: Fate, write: Option<Write>) {
        let pending = self.carried.as_mut().and_then(|it| it.pending.remove(&txn));
        let Some(pending) = pending else { return };
        let mut out = ParticipantOutputs::default();
        self.participant
            .on_taken_over(txn, pending.voters, fate, &mut out);
        match (pending.awaited, fate) {
            (None, _) => {}
            (Some(_), Fate::Committed) => self.batch.hurry(),
            (Some(replica), _) => _ = self.awaited.insert(txn, replica),
        }
        self.absorb(out, write);
        self.timers.advance(txn, pending.age);
        self.repeat(txn, pending);
    }

    fn on_nothing(&mut self, txn: TxnId) {
        let Some(carried) = &mut self.carried else {
            return;
        };
        let is_recorded = |pending: &Pending| {
            pending
                .requests
                .values()
                .any(|(_, request)| request.commits())
        };
        if carried.pending.get(&txn).is_some_and(is_recorded) && !carried.notice.is_over(txn) {
            let carrier = carried.background.carrier.clone();
            carried.running.spawn(async move {
                carrier.report_lost(txn).await;
                let damage = Write::of(JournalEntry::Damage(LOST));
                News::TakenOver(txn, Some((Fate::Committed, Some(damage.into()))))
            });
        } else if let Some(pending) = carried.pending.remove(&txn) {
            let mut out = ParticipantOutputs::default();
            self.participant
                .on_found_nothing(txn, pending.voters, &mut out);
            self.absorb(out, None);
            self.repeat(txn, pending);
        }
    }

    fn repeat(&mut self, txn: TxnId, pending: Pending) {
        let (digest, mut out) = (pending.voters.digest(), ParticipantOutputs::default());
        for (source, request) in pending.requests.into_values() {
            if self.may_hear(source, txn, &request) {
                self.participant
                    .handle_request(source, txn, digest, request, &mut out);
            }
        }
        self.absorb(out, None);
    }

    /// Ends the term if the database lacks the work of a `recorded` commit. So nothing builds on a failover that has lost one.
    pub(super) async fn look_for(&mut self, mut recorded: Vec<TxnId>) {
        let Some(carried) = self.carried.as_ref().filter(|_| !recorded.is_empty()) else {
            return;
        };
        let carrier = carried.background.carrier.clone();
        self.load_rows(recorded.clone()).await;
        // In the other order, a commit between the two lists would be in neither.
        let prepared = self.or_stop(carrier.prepared().await).await;
        let mut found: BTreeSet<_> = prepared.into_iter().map(|(txn, _)| txn).collect();
        found.extend(self.or_stop(carrier.committed(&recorded).await).await);
        recorded
            .retain(|txn| !found.contains(txn) && !self.participant.branches().contains_key(txn));
        if !recorded.is_empty() {
            join_all(recorded.into_iter().map(|txn| carrier.report_lost(txn))).await;
            let damage = Write::of(JournalEntry::Damage(LOST));
            // The writer's failure ends the term.
            let _ = self.submitter.writes().force(damage).await;
        }
    }

    /// Offers to the cluster that has accepted this holder, if one has.
    pub(super) fn offer(&self) {
        if let Some(carried) = self.carried.as_ref().filter(|_| self.registered) {
            carried.background.offers.serve(self.joined.bound);
        }
    }

    /// Comes before this participant joins a cluster that was restored with `bound`. [`offer`](Self::offer) must follow.
    pub(super) async fn stop_carried(&mut self, bound: Horizon) -> Result<(), NotJoined> {
        let Some(carried) = self.carried.as_ref().filter(|_| bound > self.joined.bound) else {
            return Ok(());
        };
        let (offers, carrier) = (
            carried.background.offers.clone(),
            carried.background.carrier.clone(),
        );
        let paused = offers.pause().await;
        self.or_stop(paused).await;
        let prepared = self.take_over_all().await.filter(|txn| *txn > bound.0);
        let committed = match offers.were_made() {
            true => carrier.committed_above(bound.0).await,
            false => Ok(None),
        };
        let newer = self.or_stop(committed).await.or(prepared);
        newer.map_or(Ok(()), |txn| Err(NotJoined::TooEarly(txn)))
    }

    /// Begins to take over all carried work that is prepared now. Returns the highest of its transactions.
    pub(super) async fn take_over_all(&mut self) -> Option<TxnId> {
        let background = &self.carried.as_ref()?.background;
        let carrier = background
            .offers
            .were_made()
            .then(|| background.carrier.clone())?;
        let work = self.or_stop(carrier.prepared().await).await;
        let highest = work.iter().map(|(txn, _)| *txn).max();
        self.take_over_unasked(work, Duration::ZERO).await;
        highest
    }

    /// Ends the term if the database has not answered. The next holder ends this one's sessions, and with them its lock.
    async fn or_stop<T>(&mut self, answer: Result<T, ResourceError>) -> T {
        match answer {
            Ok(answer) => answer,
            Err(error) => {
                let error = redb::StorageError::Io(std::io::Error::other(error));
                self.submitter.fail(StorageError::from(error));
                std::future::pending().await
            }
        }
    }
}
