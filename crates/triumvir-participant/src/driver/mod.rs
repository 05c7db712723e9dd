//! The task that owns all branches of this participant and drives the core's state machine,
//! [`Participant`].
//!
//! It takes every input that is ready, passes it to the core, and submits the resulting records and
//! messages as one batch. While that batch is written to disk, the next one gathers. While too many
//! batches wait for the disk, the task reads no further frames. The core makes all decisions.

mod batch;
pub(crate) mod calls;
mod carried;
pub(crate) mod erased;
mod expired;
mod holder_term;
mod inputs;
mod join;
mod memory;
#[cfg(test)]
mod tests;
mod timers;
mod undecided;
mod unvoted;
mod watch;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use triumvir_protocol::{
    Action, BranchState, Force, Joined, Message, Participant, ParticipantOutputs, ParticipantTimer,
    PrepareResult, ReplicaId, Target, TxnId,
};
use triumvir_wire::RandomState;
use triumvir_wire::limits::PAYLOAD_BYTES_MAX;

use self::batch::{Batch, Submitter};
use self::calls::{Calls, Done};
pub(crate) use self::carried::Takeovers;
use self::expired::Expired;
pub(crate) use self::holder_term::HolderTerm;
use self::memory::Memory;
use self::timers::TimerQueue;
pub(crate) use self::unvoted::Unvoted;
use self::watch::Watch;
use crate::config::Config;
use crate::driver::erased::AnyResource;
use crate::journal::seen::Seen;
use crate::members::context::Input;
use crate::network::router::Router;
use crate::resource::{Prepared, Refusal};
use crate::{Write, Writes};

/// Maximum number of inputs of each kind in one batch: results of calls, expired timers, and
/// confirmed timers.
const GATHERED_MAX: usize = 4096;
/// Maximum number of frames in one batch.
const FRAMES_MAX: usize = 32;
const PUBLISH_EVERY: Duration = Duration::from_secs(1);

/// Drives a [`Participant`].
pub(crate) struct Driver {
    participant: Participant,
    calls: Calls,
    timers: TimerQueue,
    watch: Watch,
    memory: Memory,
    batch: Batch,
    /// Whether the last batch had so many messages that others follow closely.
    crowded: bool,
    submitter: Submitter,
    /// *Confirmed* timers: expired timers for which all earlier records are durable.
    confirmations: mpsc::UnboundedReceiver<Expired>,
    inbox: mpsc::Receiver<Input>,
    /// Whether the cluster has accepted this start. It does so only if the data directory is not an old
    /// copy.
    registered: bool,
    /// Whom this participant listens to after a restore: see [`join`](Self::join).
    joined: Joined,
    seen: Arc<Seen>,
    /// Transactions whose client waits until the commit is applied, each with the replica that will
    /// answer the client.
    awaited: HashMap<TxnId, ReplicaId, RandomState>,
    /// Transactions whose saga waits for the record of the outcome.
    urgent: HashSet<TxnId, RandomState>,
    /// Whether an operator has drained this participant. New branches are refused then.
    drained: tokio::sync::watch::Sender<bool>,
    /// Transactions in the frame that is being handled whose client may not use this participant.
    forbidden: HashMap<TxnId, Refusal, RandomState>,
    /// The spans of the clients in that frame.
    traces: HashMap<TxnId, String, RandomState>,
    /// Set if the journal is in tables.
    term: Option<HolderTerm>,
    /// Set if applications can carry their votes here.
    carried: Option<Takeovers>,
}

impl Driver {
    /// Creates the driver. The resource must have recovered its branches before.
    pub(crate) fn new(
        mut participant: Participant,
        resource: Arc<dyn AnyResource>,
        config: &Config,
        writes: Writes,
        router: Arc<Router>,
        inbox: mpsc::Receiver<Input>,
        drained: tokio::sync::watch::Sender<bool>,
    ) -> Self {
        let watch = Watch::restore(participant.in_doubt());
        let mut memory = Memory::restore(config.limits.memory_budget_bytes, participant.branches());
        memory.make_room(|txn| participant.drop_results(txn));
        let in_flight_max = config.limits.submissions_in_flight_max;
        let (submitter, confirmations) = Submitter::new(writes, router, in_flight_max);
        Self {
            participant,
            calls: Calls::new(resource),
            timers: TimerQueue::new(config.timers.clone()),
            watch,
            memory,
            batch: Batch::default(),
            crowded: false,
            submitter,
            confirmations,
            inbox,
            registered: false,
            joined: Joined::default(),
            seen: Arc::default(),
            awaited: HashMap::default(),
            urgent: HashSet::default(),
            drained,
            forbidden: HashMap::default(),
            traces: HashMap::default(),
            term: None,
            carried: None,
        }
    }

    /// What the journal knows of the cluster: its last restore, and how far its log was.
    pub(crate) fn with_marks(self, joined: Joined, seen: Arc<Seen>) -> Self {
        Self {
            joined,
            seen,
            ..self
        }
    }

    /// Says whether the journal is in tables, and whether applications can carry their votes.
    pub(crate) fn with_term(self, term: Option<HolderTerm>, carried: Option<Takeovers>) -> Self {
        Self {
            term,
            carried,
            ..self
        }
    }

    /// Says whether the runtime undoes the work that a crash leaves without a vote.
    pub(crate) fn with_unvoted(mut self, unvoted: Option<Unvoted>) -> Self {
        self.calls.unvoted = unvoted;
        self
    }

    /// Runs until `stop`. Submitted batches may still be in the writer then.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut out = ParticipantOutputs::default();
        self.participant.start(&mut out);
        self.begin_term(&mut out);
        if *self.drained.borrow() {
            tracing::warn!("this participant is drained: it refuses new transactions");
            self.calls.drained(true);
        }
        self.absorb(out, None);
        self.submit();
        let mut publish = tokio::time::interval(PUBLISH_EVERY);
        publish.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut inputs = Vec::new();
        loop {
            let full = self.submitter.is_full();
            tokio::select! {
                () = stop.cancelled() => return,
                (txn, done) = std::future::poll_fn(|cx| self.calls.poll_done(cx)) => {
                    self.on_done(txn, done);
                }
                (txn, timer) = std::future::poll_fn(|cx| self.timers.poll_expired(cx)) => {
                    self.on_timer(txn, timer);
                }
                Some(expired) = self.confirmations.recv() => self.on_confirmed(expired),
                news = Takeovers::next(&mut self.carried) => self.on_news(news).await,
                count = self.inbox.recv_many(&mut inputs, FRAMES_MAX), if !full => {
                    if count == 0 {
                        return; // All senders are gone.
                    }
                }
                () = self.submitter.wait_for_submission(), if full => {}
                _ = publish.tick() => {
                    self.watch.publish(self.calls.len());
                    self.memory.publish();
                }
            }
            for input in inputs.drain(..) {
                self.take(input).await;
            }
            self.gather().await;
            self.submit();
            self.trim();
        }
    }

    /// Takes all inputs that are ready, without waiting for more. Results are taken in the order in
    /// which the calls finished: a branch that got another branch's locks must come after it in the
    /// journal.
    async fn gather(&mut self) {
        // Yield once so that producers can enqueue more. Without a crowd, it would only delay the single transaction.
        if self.crowded {
            std::thread::yield_now();
        }
        self.take_frames().await;
        for _ in 0..GATHERED_MAX {
            let next = std::future::poll_fn(|cx| Poll::Ready(self.calls.poll_done(cx))).await;
            match next {
                Poll::Ready((txn, done)) => self.on_done(txn, done),
                Poll::Pending => break,
            }
        }
        for _ in 0..GATHERED_MAX {
            let next = std::future::poll_fn(|cx| Poll::Ready(self.timers.poll_expired(cx))).await;
            match next {
                Poll::Ready((txn, timer)) => self.on_timer(txn, timer),
                Poll::Pending => break,
            }
        }
        for _ in 0..GATHERED_MAX {
            match self.confirmations.try_recv() {
                Ok(expired) => self.on_confirmed(expired),
                Err(_) => break,
            }
        }
    }

    /// Handles the frames that are ready. While too many batches wait for the disk, the frames stay
    /// in the inbox.
    async fn take_frames(&mut self) {
        for _ in 0..FRAMES_MAX {
            if self.submitter.is_full() {
                return;
            }
            let Ok(input) = self.inbox.try_recv() else {
                return;
            };
            self.take(input).await;
        }
    }

    fn submit(&mut self) {
        self.crowded = self.batch.is_crowd();
        self.batch.mark(&self.seen);
        if self.term.is_some() {
            self.batch.delay_confirmations();
        }
        self.submitter.submit(std::mem::take(&mut self.batch));
    }

    /// The refusal of a new branch with a payload of `bytes`, if there is a reason.
    fn refuse_branch(&mut self, txn: TxnId, bytes: usize) -> Option<Refusal> {
        if let Some(refusal) = self.forbidden.remove(&txn) {
            return Some(refusal);
        }
        if *self.drained.borrow() {
            let detail = "an operator has drained this participant, and it accepts no transactions \
                          until `triumvir participant resume`";
            return Some(Refusal::new("drained", detail).retryable());
        }
        self.memory.take_up(txn, bytes).err()
    }

    fn on_done(&mut self, txn: TxnId, done: Done) {
        let mut out = ParticipantOutputs::default();
        let is_refusal = matches!(done, Done::Prepared(Err(_)));
        let write = match done {
            Done::Prepared(result) => {
                let refusal = match &result {
                    Ok(Prepared::Yes { results, .. } | Prepared::Read { results, .. }) => {
                        self.refuse_results(txn, results.len())
                    }
                    Err(_) => None,
                };
                let (result, write) = match (result, refusal) {
                    (Ok(_), Some(refusal)) => {
                        self.calls.start(txn, Action::Abort);
                        (PrepareResult::No(refusal.into()), None)
                    }
                    (Ok(Prepared::Yes { results, write }), None) => {
                        (PrepareResult::Yes { results }, write)
                    }
                    (Ok(Prepared::Read { results, write }), None) => {
                        (PrepareResult::Read { results }, write)
                    }
                    (Err(refusal), _) => (PrepareResult::No(refusal.into()), None),
                };
                self.participant.on_prepared(txn, result, &mut out);
                self.timers.stop(txn, &[ParticipantTimer::Work]);
                let voted = batch::has_live_branch(&out.force, txn);
                match voted {
                    true => self.forget_unvoted(|unvoted| unvoted.forget(txn)),
                    false => self.memory.release(txn),
                }
                // If the core has recorded no vote, the resource's write is dropped.
                write.filter(|_| voted)
            }
            Done::Applied(write) => {
                self.participant.on_applied(txn, &mut out);
                if write.as_ref().is_some_and(Write::is_proven) {
                    self.acknowledge_now(&mut out);
                }
                if let Some(replica) = self.awaited.remove(&txn) {
                    self.report_visible(txn, replica);
                }
                write
            }
            Done::Undone(write) => {
                self.awaited.remove(&txn);
                self.forget_unvoted(|unvoted| unvoted.forget(txn));
                self.participant.on_undone(txn, &mut out);
                write
            }
            Done::Released(write) => write,
            Done::Cancelled => None,
        };
        self.absorb(out, write);
        // Any earlier, the record of the refusal would cause an abort.
        if is_refusal {
            self.forget_unvoted(|unvoted| unvoted.forget_refused(txn));
        }
    }

    fn forget_unvoted(&mut self, forget: impl FnOnce(&mut Unvoted) -> Option<Write>) {
        if let Some(write) = self.calls.unvoted.as_mut().and_then(forget) {
            self.batch.write(write);
        }
    }

    /// A saga waits until the commit of `txn` is confirmed. So that record waits for no other.
    fn hurry(&mut self, txn: TxnId) {
        match self
            .participant
            .branches()
            .get(&txn)
            .map(|branch| &branch.state)
        {
            Some(BranchState::Committed) => self.batch.hurry(),
            None
            | Some(BranchState::Aborted | BranchState::Refused(_) | BranchState::Read { .. }) => {}
            Some(_) => _ = self.urgent.insert(txn),
        }
    }

    /// Carries out what a call of the core returned. `write` is the resource's own write, which
    /// goes into the same batch.
    fn absorb(&mut self, out: ParticipantOutputs, write: Option<Write>) {
        for force in &out.force {
            #[cfg(feature = "failpoints")]
            crate::failpoint::recording(force);
            self.watch.recorded(force);
            self.memory.recorded(force);
            self.stop_timers(force);
            if let Some(term) = &mut self.term {
                term.recorded(force);
            }
            if let Force::Branch(txn, branch) = force
                && let BranchState::Refused(_) = branch.state
            {
                self.calls.refused(*txn);
            }
            self.batch.record(force);
            if let Force::Branch(txn, _) | Force::Forget(txn) = force
                && self.urgent.remove(txn)
            {
                self.hurry(*txn);
            }
            if let Force::Branch(txn, branch) = force
                && let BranchState::PreCommitted { .. } = branch.state
                && self.awaited.contains_key(txn)
            {
                // A client waits for this commit. So the branch does not wait for do-commit or for
                // the timer, only until this record is durable. See `on_confirmed`.
                self.batch.confirm(Expired::Finish(*txn));
            }
        }
        self.memory
            .make_room(|txn| self.participant.drop_results(txn));
        if let Some(write) = write {
            self.batch.write(write);
        }
        for (target, txn, digest, message) in out.send {
            self.watch.sent(target, txn, &message);
            #[cfg(feature = "failpoints")]
            let is_awaited = crate::failpoint::must_not_be_overtaken(&message);
            self.batch.send(target, (txn, digest, message));
            #[cfg(feature = "failpoints")]
            if is_awaited {
                self.submit();
                self.submitter.block_until_sent();
            }
        }
        #[cfg(feature = "mutants")]
        for (target, txn, digest, message) in out.send_unforced {
            self.submitter.send_now(target, (txn, digest, message));
        }
        for (txn, action) in out.actions {
            self.act(txn, action);
        }
        for (txn, timer) in out.timers {
            let rank = timers::rank(&self.participant, txn);
            self.timers.start(txn, timer, rank);
        }
        for (txn, alarm) in out.alarms {
            self.watch.alarm(txn, alarm);
        }
    }

    /// Calls the resource, unless the branch is refused without it.
    fn act(&mut self, txn: TxnId, action: Action) {
        match &action {
            #[cfg(feature = "failpoints")]
            Action::Commit => _ = crate::failpoint::reach("participant::before-commit"),
            Action::Cancel => self.timers.stop(txn, &[ParticipantTimer::Work]),
            Action::Prepare { payload, .. } => {
                if let Some(refusal) = self.refuse_branch(txn, payload.len()) {
                    return self.calls.refuse(txn, refusal);
                }
                if let Some(parent) = self.traces.remove(&txn) {
                    self.calls.traced(txn, parent);
                }
            }
            _ => {}
        }
        self.calls.start(txn, action);
    }

    /// Refuses the results of a branch if they do not fit into a message or into the memory budget. After
    /// YES they can no longer be refused.
    fn refuse_results(&mut self, txn: TxnId, bytes: usize) -> Option<Refusal> {
        if bytes > PAYLOAD_BYTES_MAX {
            let detail =
                format!("the results have {bytes} bytes; the maximum is {PAYLOAD_BYTES_MAX}");
            return Some(Refusal::new("results-too-large", detail));
        }
        self.memory.add_results(txn, bytes).err()
    }

    /// Reports to `replica` at once that the commit of `txn` is visible here, because a client
    /// waits for it.
    fn report_visible(&self, txn: TxnId, replica: ReplicaId) {
        if let Some(branch) = self.participant.branches().get(&txn) {
            let visible = (txn, branch.digest, Message::Visible);
            self.submitter.send_now(Target::Replica(replica), visible);
        }
    }

    /// Stops the timers that a branch does not need in its new state.
    fn stop_timers(&mut self, force: &Force) {
        use ParticipantTimer::{Fence, Finish, Inquire, Work};
        match force {
            Force::Branch(txn, branch) => match &branch.state {
                BranchState::Prepared { .. } => {}
                BranchState::PreCommitted { .. } => self.timers.stop(*txn, &[Inquire, Fence]),
                BranchState::Read {
                    released: false, ..
                } => {}
                _ => self.timers.stop(*txn, &[Work, Inquire, Fence, Finish]),
            },
            Force::Forget(txn) => self.timers.stop(*txn, &[Work, Inquire, Fence, Finish]),
            Force::Horizon(_) => {}
        }
    }
}
