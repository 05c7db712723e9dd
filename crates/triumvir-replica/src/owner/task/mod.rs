//! The owner's state and its loop. Only the files here see the fields of [`Owner`]: they route inputs, applied records
//! and ticks to the coordinator and to the parts.

mod access;
mod carried;
mod coordinate;
mod inputs;
mod inspect;
mod lead;
mod outside;
mod records;
mod sagas;
mod snapshots;

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior};
use triumvir_protocol::{CoordinatorTimer, Decisions, ReplicaId, Rules, TxnId};
use triumvir_replication::{MachineEvent, ReplicatedLog};
use triumvir_wire::{MemoryBudget, v1};

use self::lead::Election;
use self::snapshots::Shelving;
use super::callers::Callers;
use super::context::Context;
use super::memory::Memory;
use super::parts::OwnerParts;
use super::proposals::{Proposals, Proposed};
use super::role::Role;
use super::sessions::{FrameHeader, Sessions};
use crate::observe::activity::Activity;
use crate::observe::history::History;
use crate::observe::latency::Latencies;
use crate::observe::refusals::Refusals;
use crate::observe::sagas::SagaMetrics;
use crate::observe::trace::Tracer;
use crate::state::input::{Input, OutcomeEvent};
use crate::state::view::{Directory, View};
use crate::time::clock::ClusterClock;
use crate::{Config, ReplicaError, Shutdown};

/// The maximum number of messages that one round handles.
const ROUND_MESSAGES_MAX: usize = 4096;

/// A round with more messages than this shows that others follow closely, so that waiting for them pays.
const CROWD: usize = 4;

/// How often the periodic work in [`Owner::on_tick`] runs.
const TICK: Duration = Duration::from_millis(250);

/// The owner's ends of the channels to other tasks.
pub(crate) struct Channels {
    pub(crate) machine: mpsc::Receiver<MachineEvent>,
    pub(crate) inbox: mpsc::Receiver<Input>,
    pub(crate) view: watch::Sender<View>,
    pub(crate) outcomes: broadcast::Sender<OutcomeEvent>,
    /// The position of the last commit that this replica has applied.
    pub(crate) last_commit: watch::Sender<u64>,
    pub(crate) revocations: triumvir_transport::Revocations,
    pub(crate) observer: Option<Observer>,
}

/// A simulation that sees the replicated state after each record. The first argument is the log index.
pub type Observer = Arc<dyn Fn(u64, &Decisions) + Send + Sync>;

/// The task's state.
pub(crate) struct Owner {
    config: Arc<Config>,
    clock: Arc<ClusterClock>,
    me: ReplicaId,
    rules: Rules,
    decisions: Decisions,
    role: Role,
    election: Election,
    log: Option<ReplicatedLog>,
    /// The last entry that erases a saga, until the log is told about it.
    erased: Option<u64>,
    proposals: Proposals,
    callers: Callers,
    /// The client of each transaction in progress whose certificate names the participants that it may use.
    limited_clients: HashMap<TxnId, Arc<str>>,
    /// The calls of such clients that are on their way.
    admitted: Vec<access::Admitted>,
    parts: OwnerParts,
    outside: outside::Outside,
    memory: Memory,
    sessions: Sessions,
    history: History,
    latencies: Latencies,
    refusals: Refusals,
    activity: Activity,
    saga_metrics: SagaMetrics,
    shelving: Shelving,
    tracer: Tracer,
    directory: Arc<Directory>,
    /// The cluster's members as last published to participants.
    replicas: Option<v1::ReplicaDirectory>,
    shutdown: Shutdown,
    ticks: u64,
    channels: Channels,
}

/// Why the task wakes.
enum Wake {
    Machine(Option<MachineEvent>),
    Input(Option<Input>),
    Leadership,
    Proposed(Proposed),
    Timer(TxnId, CoordinatorTimer),
    Hold,
    Deferred,
    Tick,
}

impl Owner {
    pub(crate) fn new(
        config: Arc<Config>,
        clock: Arc<ClusterClock>,
        memory: MemoryBudget,
        channels: Channels,
        shutdown: Shutdown,
    ) -> Self {
        let rules = Rules::of_this_process();
        let mut decisions = Decisions::new(rules);
        decisions.sagas_mut().keeps_ended = clock.can_skip();
        Self {
            clock,
            me: ReplicaId(config.replica),
            rules,
            decisions,
            role: Role::Following,
            election: Election::default(),
            log: None,
            erased: None,
            proposals: Proposals::new(&config),
            callers: Callers::new(config.applied_wait),
            limited_clients: HashMap::new(),
            admitted: Vec::new(),
            parts: OwnerParts::default(),
            outside: outside::Outside::default(),
            sessions: Sessions::new(memory.clone()),
            memory: Memory::new(memory),
            history: History::new(config.history_max),
            latencies: Latencies::default(),
            refusals: Refusals::default(),
            activity: Activity::default(),
            saga_metrics: SagaMetrics::default(),
            shelving: Shelving::default(),
            tracer: Tracer::start(config.trace_endpoint.as_deref()),
            directory: Arc::default(),
            replicas: None,
            shutdown,
            ticks: 0,
            channels,
            config,
        }
    }

    /// Runs until replication or the rest of the process closes its channel to this task.
    ///
    /// # Errors
    ///
    /// [`ReplicaError::State`] when a log entry or a snapshot cannot be read. [`ReplicaError::FeatureLevel`]
    /// when the cluster uses a feature level that this version does not support.
    pub(crate) async fn run(mut self) -> Result<(), ReplicaError> {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut handled = 0;
        loop {
            let wake = self.wake(&mut tick).await;
            if self.handle(wake)?.is_break() {
                return Ok(());
            }
            // Yield once so that producers can enqueue more. This makes batches larger under load. Without a crowd, it
            // would only delay the single transaction.
            if handled > CROWD {
                std::thread::yield_now();
            }
            handled = 1;
            while handled < ROUND_MESSAGES_MAX {
                let Some(wake) = self.wake(&mut tick).now_or_never() else {
                    break;
                };
                if self.handle(wake)?.is_break() {
                    return Ok(());
                }
                handled += 1;
            }
            self.flush().await;
            // Let other tasks run, so that messages for the next round gather.
            tokio::task::yield_now().await;
        }
    }

    async fn wake(&mut self, tick: &mut Interval) -> Wake {
        tokio::select! {
            biased;
            event = self.channels.machine.recv() => Wake::Machine(event),
            proposed = self.proposals.next() => Wake::Proposed(proposed),
            () = self.election.next() => Wake::Leadership,
            (txn, timer) = self.role.next_timer() => Wake::Timer(txn, timer),
            () = self.parts.holds.next() => Wake::Hold,
            () = self.sessions.deferred_are_due() => Wake::Deferred,
            _ = tick.tick() => Wake::Tick,
            input = self.channels.inbox.recv() => Wake::Input(input),
        }
    }

    fn handle(&mut self, wake: Wake) -> Result<ControlFlow<()>, ReplicaError> {
        match wake {
            Wake::Machine(None) | Wake::Input(None) => return Ok(ControlFlow::Break(())),
            Wake::Machine(Some(event)) => self.on_machine(event)?,
            Wake::Input(Some(input)) => self.on_input(input),
            Wake::Leadership => self.reconsider_role(),
            Wake::Proposed(proposed) => self.on_proposed(proposed),
            Wake::Timer(txn, timer) => self.on_timer(txn, timer),
            Wake::Hold => self.advance_holds(),
            Wake::Deferred => self.sessions.send_deferred(self.role.coordinator()),
            Wake::Tick => {
                self.stop_if_superseded()?;
                self.on_tick();
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The parts, and what they get for one call.
    fn parts(&mut self) -> (&mut OwnerParts, Context<'_>) {
        let cx = Context {
            config: &self.config,
            clock: &self.clock,
            rules: self.decisions.saga_rules(),
            shutdown: &self.shutdown,
            decisions: &self.decisions,
            coordinator: self.role.coordinator(),
            directory: &self.directory,
            history: &self.history,
            proposals: &mut self.proposals,
            sessions: &mut self.sessions,
        };
        (&mut self.parts, cx)
    }

    /// A cluster that returns after it was restored elsewhere would contradict its successor.
    fn stop_if_superseded(&self) -> Result<(), ReplicaError> {
        match self.sessions.superseding(&self.decisions) {
            Some((participant, copy)) => Err(ReplicaError::Superseded { participant, copy }),
            None => Ok(()),
        }
    }

    fn advance_holds(&mut self) {
        let (parts, cx) = &mut self.parts();
        parts.holds.advance(cx);
    }

    /// Sends the records and frames that this round has gathered, and publishes the new view.
    async fn flush(&mut self) {
        if self.is_draining() {
            self.proposals.release_deferred_ends();
        }
        self.advance_lineage();
        self.advance_sagas();
        self.advance_holds();
        if self.parts.holds.stands() || self.is_draining() {
            self.sessions.send_deferred(self.role.coordinator());
        }
        let (parts, cx) = &mut self.parts();
        parts.contests.advance(cx);
        parts.journal_orders.advance(cx);
        if let Some(log) = &self.log {
            let (journals, decisions) = (&self.sessions.journals, &self.decisions);
            // An activation stays the first record of its entry: a stretch of the log begins there.
            let leads = self.role.epoch().is_some();
            let numbers = || leads.then(|| journals.record(decisions)).flatten();
            self.proposals
                .propose(log, self.election.generation(), numbers)
                .await;
        }
        self.sessions.flush(FrameHeader {
            coordinator: self.role.coordinator(),
            decisions: &self.decisions,
            directory: &self.directory,
        });
        self.memory.count_held_bytes(self.role.coordinator());
        self.forget_history();
        self.clock.on_applied(&self.decisions);
        self.publish_view();
    }

    /// Publishes the view of this task's state to the rest of the process, if it has changed.
    fn publish_view(&self) {
        let leading = self.role.epoch();
        let leader = self.election.leader();
        let idle = self.is_draining() && self.is_idle();
        let feature_level = self.decisions.feature_level();
        self.channels.view.send_if_modified(|view| {
            let same = view.leading == leading
                && view.leader == leader
                && view.idle == idle
                && view.feature_level == feature_level
                && view.cluster == self.decisions.cluster()
                && view.directory.version == self.directory.version;
            if view.leading != leading {
                view.leading_since = leading.map(|_| Instant::now());
            }
            if !same {
                (view.leading, view.leader, view.idle) = (leading, leader, idle);
                view.directory = self.directory.clone();
                view.feature_level = feature_level;
                view.cluster = self.decisions.cluster();
            }
            !same
        });
    }

    /// Whether the replica is draining: no new transaction may begin.
    fn is_draining(&self) -> bool {
        self.shutdown.is_draining()
    }

    /// Whether this replica has finished everything, so that the next leader has nothing to continue.
    fn is_idle(&self) -> bool {
        match &self.role {
            Role::Leading(leading) => {
                leading.coordinator.is_idle() && self.callers.len() == 0 && self.proposals.is_idle()
            }
            Role::Following | Role::Activating { .. } => true,
        }
    }

    fn on_tick(&mut self) {
        self.ticks += 1;
        self.proposals.release_deferred_ends();
        self.reconsider_role();
        if self.role.epoch().is_some() || self.election.is_following(self.me.0) {
            self.parts.lineage.on_leader();
        }
        self.publish_membership();
        let journals = &self.sessions.journals;
        if self.role.epoch().is_some()
            && self.proposals.is_idle()
            && journals.is_urgent(&self.decisions)
        {
            self.proposals.extend(journals.record(&self.decisions));
        }
        for (caller, txn) in self.callers.take_cancelled() {
            self.role.leave(caller, txn);
        }
        for txn in self.callers.applying() {
            self.answer_applied(txn);
        }
        self.parts.removals.forget_cancelled();
        self.answer_questions();
        self.on_sagas_tick();
        self.park_some();
        self.purge_erased();
        let (parts, cx) = &mut self.parts();
        parts.unseen_work.on_tick(cx, &mut parts.contests);
        parts
            .restores
            .resume_calls(cx, &mut parts.audit, &parts.registrations);
        parts
            .restores
            .finish_calls(cx, &mut parts.audit, &parts.registrations);
        for txn in parts.away.votes_to_give_up(cx) {
            self.coordinate(|coordinator, _, out| coordinator.on_vote_timeout(txn, out));
        }
        if let Role::Leading(leading) = &self.role {
            let is_open = |txn: &TxnId| leading.coordinator.phase(*txn).is_some();
            self.limited_clients.retain(|txn, _| is_open(txn));
        }
        self.parts.registrations.forget_cancelled(&self.decisions);
        if self.ticks.is_multiple_of(4) {
            self.update_metrics();
            self.update_outside_metrics();
            self.update_saga_metrics();
            let (parts, cx) = &mut self.parts();
            parts.failures.record(cx);
        }
    }
}
