//! The one task that owns the replicated state and, while this replica leads, the coordinator.
//!
//! Other tasks send messages to it. The task works in rounds: it handles all waiting messages, then sends
//! one batch of records to replication and one frame to each participant. No transaction has a lock or a
//! task of its own, and one queue holds the timers of all. Only the coordinator decides transactions.

mod apply;
mod audit;
mod away;
mod callers;
mod calls;
mod commits;
mod coordinate;
mod drains;
mod failures;
mod holds;
mod inspect;
mod lead;
mod lost;
mod memory;
mod participant_removal;
mod proposals;
mod sessions;
mod timeline;
mod timers;
mod unclaimed;

use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use lead::Role;
use proposals::{Proposals, Proposed};
use sessions::{FrameHeader, Sessions};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::{Interval, MissedTickBehavior};
use triumvir_protocol::{
    AuditEntry, CoordinatorTimer, Decisions, Horizon, ParticipantId, Record, ReplicaId, Rules,
    TxnId,
};
use triumvir_replication::{Leadership, MachineEvent, ReplicatedLog};
use triumvir_wire::{MemoryBudget, v1};

use self::callers::Callers;
use self::drains::PendingDrains;
use self::holds::Holds;
use self::lost::Lost;
use self::memory::Memory;
use self::participant_removal::PendingRemovals;
use self::unclaimed::Question;
use crate::observe::activity::Activity;
use crate::observe::history::History;
use crate::observe::trace::Tracer;
use crate::state::input::{Input, OutcomeEvent, Registered, RegistrationError};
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
    /// Increases whenever this replica proposes its activation or stops leading. It shows whether the
    /// result of a proposal belongs to an earlier leadership.
    generation: u64,
    /// How many activations in a row were refused.
    activations_refused: u32,
    /// When to propose again what Raft refused, if that is before the next tick.
    retry_at: Option<tokio::time::Instant>,
    log: Option<ReplicatedLog>,
    leadership: Option<watch::Receiver<Leadership>>,
    proposals: Proposals,
    callers: Callers,
    /// The client of each transaction in progress whose certificate names the participants that it may use.
    limited_clients: HashMap<TxnId, Arc<str>>,
    /// Registrations that are proposed and not yet applied, by their nonce.
    registering: HashMap<u128, PendingRegistration>,
    /// Participants' calls that report a part that did not end as decided. Each is answered when the
    /// report is recorded.
    reporting: HashMap<(TxnId, ParticipantId), Vec<oneshot::Sender<()>>>,
    /// Calls of operators that are recorded before they are carried out. Each is answered when its entry is
    /// applied.
    auditing: HashMap<AuditEntry, Vec<oneshot::Sender<()>>>,
    /// Participants to notify of an abort as soon as the log has a record of it.
    abort_notices: HashMap<TxnId, Vec<ParticipantId>>,
    removing: PendingRemovals,
    draining: PendingDrains,
    holds: Holds,
    lost: Lost,
    /// Calls that wait until participants have answered.
    questions: Vec<Question>,
    /// Failed transactions that are not recorded yet.
    failures: Vec<Record>,
    /// The participants that were away at the last tick.
    away: BTreeSet<ParticipantId>,
    memory: Memory,
    sessions: Sessions,
    history: History,
    activity: Activity,
    tracer: Tracer,
    directory: Arc<Directory>,
    /// The cluster's members as last published to participants.
    replicas: Option<v1::ReplicaDirectory>,
    shutdown: Shutdown,
    ticks: u64,
    channels: Channels,
}

/// A registration that is proposed and not yet applied.
struct PendingRegistration {
    /// The address that was proposed last.
    address: Arc<str>,
    replies: Vec<oneshot::Sender<Result<Registered, RegistrationError>>>,
}

/// Why the task wakes.
enum Wake {
    Machine(Option<MachineEvent>),
    Input(Option<Input>),
    Leadership,
    Proposed(Proposed),
    Timer(TxnId, CoordinatorTimer),
    Hold,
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
        Self {
            clock,
            me: ReplicaId(config.replica),
            rules,
            decisions: Decisions::new(rules),
            role: Role::Following,
            generation: 0,
            activations_refused: 0,
            retry_at: None,
            log: None,
            leadership: None,
            proposals: Proposals::new(&config),
            callers: Callers::new(config.applied_wait),
            limited_clients: HashMap::new(),
            registering: HashMap::new(),
            reporting: HashMap::new(),
            auditing: HashMap::new(),
            abort_notices: HashMap::new(),
            removing: PendingRemovals::new(),
            draining: PendingDrains::new(),
            holds: Holds::default(),
            lost: Lost::default(),
            questions: Vec::new(),
            failures: Vec::new(),
            away: BTreeSet::new(),
            sessions: Sessions::new(memory.clone()),
            memory: Memory::new(memory),
            history: History::new(config.history_max),
            activity: Activity::default(),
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
        let leadership = async {
            let changed = match &mut self.leadership {
                Some(watched) => watched.changed().await.is_ok(),
                None => false,
            };
            if !changed {
                std::future::pending().await
            }
        };
        let retry = async {
            match self.retry_at {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            event = self.channels.machine.recv() => Wake::Machine(event),
            proposed = self.proposals.next() => Wake::Proposed(proposed),
            () = leadership => Wake::Leadership,
            () = retry => Wake::Leadership,
            (txn, timer) = self.role.next_timer() => Wake::Timer(txn, timer),
            () = self.holds.next() => Wake::Hold,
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
            Wake::Tick => self.on_tick(),
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Sends the records and frames that this round has gathered, and publishes the new view.
    async fn flush(&mut self) {
        if self.is_draining() {
            self.proposals.release_deferred_ends();
        }
        self.advance_holds();
        if let Some(log) = &self.log {
            self.proposals.propose(log, self.generation).await;
        }
        self.sessions.flush(FrameHeader {
            coordinator: self.role.coordinator(),
            decisions: &self.decisions,
            directory: &self.directory,
        });
        self.count_held_bytes();
        self.forget_history();
        self.clock.on_applied(&self.decisions);
        self.publish_view();
    }

    /// Publishes the view of this task's state to the rest of the process, if it has changed.
    fn publish_view(&self) {
        let leading = self.role.epoch();
        let leader = self
            .leadership
            .as_ref()
            .and_then(|watched| watched.borrow().leader);
        let idle = self.is_draining() && self.is_idle();
        let feature_level = self.decisions.feature_level();
        self.channels.view.send_if_modified(|view| {
            let same = view.leading == leading
                && view.leader == leader
                && view.idle == idle
                && view.feature_level == feature_level
                && view.directory.version == self.directory.version;
            if view.leading != leading {
                view.leading_since = leading.map(|_| Instant::now());
            }
            if !same {
                (view.leading, view.leader, view.idle) = (leading, leader, idle);
                view.directory = self.directory.clone();
                view.feature_level = feature_level;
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
        self.publish_membership();
        for (caller, txn) in self.callers.take_cancelled() {
            self.role.leave(caller, txn);
        }
        for txn in self.callers.applying() {
            self.answer_applied(txn);
        }
        self.forget_cancelled_removals();
        self.answer_questions();
        self.resume_lost_calls();
        self.finish_lost_calls();
        self.give_up_votes();
        if let Role::Leading(leading) = &self.role {
            let is_open = |txn: &TxnId| leading.coordinator.phase(*txn).is_some();
            self.limited_clients.retain(|txn, _| is_open(txn));
        }
        // Who closes a restore must know all registrations that are on their way.
        let restoring = self.decisions.past().bound > Horizon::default();
        self.registering.retain(|_, pending| {
            pending.replies.retain(|reply| !reply.is_closed());
            restoring || !pending.replies.is_empty()
        });
        if self.ticks.is_multiple_of(4) {
            self.update_metrics();
            self.record_failures();
        }
    }
}
