//! One simulated process: a replica, a participant, or the clients. Each has its own tokio runtime, which ends with
//! it, and its own clock.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use triumvir_participant::{Writes, run_in_simulation};
use triumvir_protocol::{Branch, Mode, TxnId};
use triumvir_replica::Shutdown;
use triumvir_replica::recovery::LastState;
use triumvir_storage::power_loss::Random;
use triumvir_storage::{OpenError, Steps, StorageError, WeakDatabase};

use crate::disk::{End, Folder};
use crate::host;
use crate::judge::Judge;
use crate::moody::Moody;
use crate::network::{Network, NodeId, set_running};
use crate::outbox::Stream;
use crate::post::Post;
use crate::trace::Trace;

/// How soon a process that has ended is started again.
const RESTART: Duration = Duration::from_secs(1);

/// What runs in a process.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a simulation has only a few")]
pub(crate) enum Program {
    Replica(triumvir_replica::Config),
    Participant(triumvir_participant::Config),
}

/// A process that is started again whenever it ends.
pub(crate) struct Node {
    id: NodeId,
    pub(crate) name: String,
    pub(crate) program: Program,
    folder: Folder,
    process: Option<Process>,
    random: StdRng,
    /// How long a force takes at most.
    force: Duration,
    /// Until when each force takes this much longer.
    slow: (Duration, Duration),
    /// Until when it does not run, although it was not ended.
    paused: Duration,
    /// When to start it, if it does not run.
    starts: Duration,
    /// By how many milliseconds its wall clock is ahead.
    pub(crate) ahead: i64,
    /// By how many milliseconds more it is ahead after each second.
    drift: i64,
    /// Whether its store answers late, fails and refuses.
    is_moody: bool,
    /// Set if it is the adapter of a broker, and has no store.
    pub(crate) stream: Option<Stream>,
    /// From when it is the next version of the program.
    upgraded: Duration,
    network: Network,
    post: Post,
    trace: Trace,
    judge: Judge,
}

struct Process {
    /// A participant gets them when it is registered.
    writes: Weak<OnceLock<Writes>>,
    is_upgraded: bool,
    runtime: Runtime,
    task: JoinHandle<String>,
    steps: Steps,
    database: WeakDatabase,
    shutdown: Shutdown,
    /// When the next batch is on disk.
    forced: Option<Duration>,
    /// Up to this time it has run.
    ran: Duration,
}

/// A tokio runtime whose clock is simulated.
pub(crate) fn runtime() -> Runtime {
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime without I/O needs nothing from the system")
}

/// Lets all tasks of `runtime` run until `now`.
pub(crate) fn advance(runtime: &Runtime, now: Duration) {
    runtime.block_on(async { tokio::time::sleep_until(host::at(now)).await });
}

impl Node {
    pub(crate) fn new(
        id: NodeId,
        name: String,
        program: Program,
        seed: u64,
        force: Duration,
        (network, post, trace, judge): (Network, Post, Trace, Judge),
    ) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        Self {
            id,
            name,
            program,
            folder: Folder::new(),
            process: None,
            drift: random.random_range(-2..=2),
            is_moody: random.random_bool(0.25),
            force,
            random,
            slow: (Duration::ZERO, Duration::ZERO),
            paused: Duration::ZERO,
            starts: Duration::ZERO,
            ahead: 0,
            stream: None,
            upgraded: Duration::MAX,
            network,
            post,
            trace,
            judge,
        }
    }

    /// Lets the process run until `now`.
    ///
    /// # Errors
    ///
    /// Its data folder cannot be opened.
    pub(crate) fn run(&mut self, now: Duration) -> anyhow::Result<()> {
        set_running(self.id);
        host::set_ahead(self.ahead + self.drift * now.as_secs().cast_signed());
        if now < self.paused {
            return Ok(());
        }
        let Some(process) = &mut self.process else {
            return match now >= self.starts {
                true => self.start(now),
                false => Ok(()),
            };
        };
        if self.paused > process.ran {
            // All timers that have expired meanwhile are late.
            let missed = now - process.ran;
            process.runtime.block_on(tokio::time::advance(missed));
        }
        process.ran = now;
        if now >= self.upgraded && !process.is_upgraded {
            process.shutdown.drain();
        }
        host::set_version(process.is_upgraded);
        advance(&process.runtime, now);
        if process.steps.is_due() {
            let slow = match now < self.slow.0 {
                true => self.slow.1,
                false => Duration::ZERO,
            };
            let random = &mut self.random;
            let forced = || now + self.force.mul_f64(random.random()) + slow;
            if now >= *process.forced.get_or_insert_with(forced) {
                process.forced = None;
                self.write();
                self.trace.note(now, || format!("{} writes", self.name));
            }
        }
        if let Some(process) = self.process.as_mut().filter(|own| own.task.is_finished()) {
            let why = process.runtime.block_on(&mut process.task);
            let why = why.unwrap_or_else(|error| error.to_string());
            while self.is_due() {
                // It has waited for that.
                self.write();
            }
            self.trace
                .note(now, || format!("{} ends: {why}", self.name));
            tracing::warn!("the process ends: {why}");
            self.end(End::Killed, now + RESTART);
        }
        Ok(())
    }

    fn start(&mut self, now: Duration) -> anyhow::Result<()> {
        self.trace.note(now, || format!("{} starts", self.name));
        let (database, steps) = match self.folder.open() {
            Ok(opened) => opened,
            Err(
                error @ (OpenError::Io { .. }
                | OpenError::Storage {
                    source: StorageError::Database(_),
                    ..
                }),
            ) => {
                self.trace
                    .note(now, || format!("{} cannot start: {error}", self.name));
                self.folder = self.folder.recovered(End::Killed, &mut Random::new(0));
                self.starts = now + RESTART;
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let (runtime, weak) = (runtime(), database.downgrade());
        let shutdown = Shutdown::new();
        let stop = shutdown.clone();
        let writes = Arc::default();
        let watched = Arc::downgrade(&writes);
        let task = match self.program.clone() {
            Program::Replica(config) => {
                let observer = self.judge.observer(self.id);
                let replica = triumvir_replica::run_in_simulation(config, database, stop, observer);
                runtime.spawn(async { described(replica.await) })
            }
            Program::Participant(config) => {
                self.judge.watch(self.id, &weak, || {});
                let post = Arc::new(self.post.clone());
                let moods = self.is_moody.then(|| self.random.random());
                let stream = self.stream.clone();
                runtime.spawn(async move {
                    let around = |store| Moody::new(store, moods, writes);
                    let stopped = stop.draining();
                    let ended = match stream {
                        Some(stream) => stream.adapter(config, database, post, stopped).await,
                        None => run_in_simulation(config, database, around, post, stopped).await,
                    };
                    described(ended.map_err(anyhow::Error::from_boxed))
                })
            }
        };
        self.process = Some(Process {
            writes: watched,
            is_upgraded: now >= self.upgraded,
            runtime,
            task,
            steps,
            database: weak,
            shutdown,
            forced: None,
            ran: now,
        });
        Ok(())
    }

    pub(crate) fn is_replica(&self) -> bool {
        matches!(self.program, Program::Replica(_))
    }

    /// Writes the next batch of the process, if it runs.
    fn write(&self) {
        let Some(process) = &self.process else {
            return;
        };
        set_running(self.id);
        let write = || process.steps.write_batch();
        match self.is_replica() {
            true => write(),
            false => self.judge.watch(self.id, &process.database, write),
        }
    }

    /// The branches of a participant. `None` if it does not run.
    fn branches(&self) -> Option<BTreeMap<TxnId, Branch>> {
        self.process.as_ref().filter(|_| !self.is_replica())?;
        // Releases and what was forgotten are written together with something else, which may not come any more.
        self.write();
        self.judge.branches(self.id)
    }

    /// How many transactions the process remembers. `None` if it does not run.
    pub(crate) fn remembered(&self) -> Option<usize> {
        match self.is_replica() {
            true => self.process.as_ref().map(|_| self.judge.outcomes(self.id)),
            false => self.branches().map(|branches| branches.len()),
        }
    }

    /// Whether it is a replica, or a participant whose start the cluster has accepted.
    pub(crate) fn is_registered(&self) -> bool {
        let writes = self.process.as_ref().and_then(|own| own.writes.upgrade());
        self.is_replica() || writes.is_some_and(|writes| writes.get().is_some())
    }

    /// A three-phase transaction for which a participant holds locks, with its state.
    pub(crate) fn waiting(&self) -> Option<String> {
        waiting(self.branches()?)
    }

    /// Whether the process waits for a write.
    fn is_due(&self) -> bool {
        self.process.as_ref().is_some_and(|own| own.steps.is_due())
    }

    /// Ends the process in the middle of whatever it does. It starts again at `starts`.
    pub(crate) fn end(&mut self, end: End, starts: Duration) {
        set_running(self.id);
        self.starts = starts;
        if self.is_due() {
            // Perhaps in the middle of the write.
            self.folder.detach_after(self.random.random_range(0..6));
            self.write();
        }
        let Some(process) = self.process.take() else {
            return;
        };
        self.folder.detach_after(0);
        // What it has sent still arrives.
        drop(process.runtime);
        process.steps.stop();
        self.network.close_ports(self.id);
        let mut random = Random::new(self.random.random());
        self.folder = self.folder.recovered(end, &mut random);
    }

    /// The process is asked to stop. It starts again when it has done so.
    pub(crate) fn terminate(&self) {
        if let Some(process) = &self.process {
            process.shutdown.drain();
        }
    }

    /// The process is replaced by its next version at this time.
    pub(crate) fn upgrade(&mut self, at: Duration) {
        self.upgraded = self.upgraded.min(at);
    }

    /// Puts another data folder in the place of that of the process, which must have ended.
    pub(crate) fn change_folder(&mut self, folder: Folder) {
        self.folder = folder;
    }

    /// What an image of the machine has, if it is taken now.
    pub(crate) fn image(&self) -> Folder {
        self.folder.recovered(End::PowerLost, &mut Random::new(0))
    }

    /// What a copy of the folder of a replica says about the cluster. `None` if it never took part.
    ///
    /// # Errors
    ///
    /// The folder cannot be read.
    pub(crate) fn last_state(&self) -> anyhow::Result<Option<LastState>> {
        let (database, _steps) = self.image().open()?;
        Ok(LastState::of_database(&database)?)
    }

    /// The process does not run until then.
    pub(crate) fn pause(&mut self, until: Duration) {
        self.paused = until;
    }

    /// Until then, each force takes this much longer.
    pub(crate) fn slow_down(&mut self, until: Duration, by: Duration) {
        self.slow = (until, by);
    }

    /// If it is a participant, its forces do nothing.
    pub(crate) fn lie(&mut self) {
        if !self.is_replica() {
            self.folder.lie();
        }
    }

    /// Soon nothing more can be written.
    pub(crate) fn fill_disk(&mut self) {
        self.folder.detach_after(self.random.random_range(0..6));
    }

    /// The next force fails.
    pub(crate) fn fail_disk(&self) {
        self.folder.fail();
    }
}

/// One of `branches` that holds locks for a three-phase transaction, with its state.
pub(crate) fn waiting(branches: BTreeMap<TxnId, Branch>) -> Option<String> {
    let (txn, branch) = branches.into_iter().find(|(_, branch)| {
        let live = branch.live();
        live.is_some_and(|(terms, _)| terms.mode == Mode::ThreePhase)
    })?;
    Some(format!("{txn}: {:?}", branch.state))
}

fn described(ended: Result<(), impl Into<anyhow::Error>>) -> String {
    match ended.map_err(Into::into) {
        Ok(()) => "it has stopped".to_owned(),
        Err(error) => format!("{error:#}"),
    }
}
