//! One term: the participant runs on threads of its own, and its journal goes through the connection with the lock.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use triumvir_participant::tables::{Changes, Job, Stored, Tables};
use triumvir_participant::{Builder, Config, DataFolder, Resource, RunError};
use triumvir_wire::Code;

use super::standby::Copy;
use super::{Host, JournalServer, Settings, State, Term};
use crate::database::Missed;

/// The longest time between two uses of the connection with the lock.
const PING_EVERY: Duration = Duration::from_millis(200);
/// The same without a leader. A standby that has one then takes over.
const PING_WITHOUT_LEADER: Duration = Duration::from_secs(2);
/// How long the threads of a term may take to end.
const END_MAX: Duration = Duration::from_secs(5);

const NO_LEADER: &str = "a new journal needs a leader, and all replicas must have a version that knows journals in databases";

/// Runs the participant of a term, until it cannot go on.
pub(super) type Start<F> =
    Arc<dyn Fn(Begun<F>) -> BoxFuture<'static, Result<RunError, End>> + Send + Sync>;

/// What the threads of a term get. To read large tables there does not keep the holder from its pings.
pub(super) struct Begun<F> {
    config: Config,
    tables: Tables,
    facts: F,
    has_leader: bool,
}

pub(super) fn erase<F: Send + 'static, R: Resource>(
    build: impl Fn(Term<F>) -> Result<Builder<R>, String> + Send + Sync + 'static,
) -> Start<F> {
    let build = Arc::new(build);
    Arc::new(
        move |Begun {
                  config,
                  tables,
                  facts,
                  has_leader,
              }| {
            let build = build.clone();
            Box::pin(async move {
                let folder = DataFolder::on_tables(&config, tables);
                let folder = folder.map_err(|error| End::Problem(error.to_string()))?;
                if folder.is_new() && !has_leader {
                    return Err(End::Trouble(NO_LEADER.to_owned()));
                }
                let builder = build(Term {
                    config,
                    folder,
                    facts,
                })
                .map_err(End::Problem)?;
                let runtime = builder.build().await;
                let runtime = runtime.map_err(|error| End::Trouble(explain(&error)))?;
                let stopped = runtime.run(std::future::pending()).await.err();
                stopped.ok_or_else(|| End::Trouble("the participant has stopped".to_owned()))
            })
        },
    )
}

/// Why a copy does not have the lock.
pub(super) enum End {
    Trouble(String),
    Problem(String),
    Refused(String),
}

impl From<Missed<String>> for End {
    fn from(missed: Missed<String>) -> Self {
        match missed {
            Missed::Database(why) => why.into(),
            Missed::Problem(why) => Self::Problem(why),
        }
    }
}

impl From<String> for End {
    fn from(why: String) -> Self {
        Self::Trouble(format!("the database cannot be used: {why}"))
    }
}

/// The id and the number of a journal. A refusal says nothing about a later state of the same journal: the next term
/// may find the right server, or the refused registration was a late one.
type Version = (u128, u64);

fn version(stored: &Stored) -> Option<Version> {
    Some((stored.id()?, stored.number()))
}

/// All that a copy keeps from one term to the next.
pub(super) struct Memory {
    /// Whether the cluster has refused the last term, and the journal that it will never accept, if that was the reason.
    refused: Option<Option<Version>>,
    /// See [`Settings::participant`].
    may_replace: bool,
}

impl Memory {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            refused: None,
            may_replace: settings.participant.replace_lost_folder,
        }
    }

    pub(super) fn is_refused(&self) -> bool {
        self.refused.is_some()
    }

    pub(super) fn is_about_to_replace(&self) -> bool {
        self.may_replace && self.refused.flatten().is_some()
    }
}

/// The threads of a term. Their tasks end when this is dropped.
struct Threads(Option<Runtime>);

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl<S: JournalServer> Copy<S> {
    /// Works for as long as `connection` has the lock.
    pub(super) async fn hold(&self, mut connection: S::Connection, memory: &mut Memory) -> End {
        if !memory.is_refused() {
            self.set(State::Holder { registered: false });
        }
        let (jobs, mut queue) = mpsc::unbounded_channel();
        let (term, journal) = match self.begin(&mut connection, jobs, memory).await {
            Ok(begun) => begun,
            Err(end) => return end,
        };
        let (mut threads, runtime) = match threads(self.host.clone()) {
            Ok(started) => started,
            Err(error) => return End::Trouble(format!("cannot start threads: {error}")),
        };
        let participant = runtime.spawn((self.start)(term));
        let end = tokio::select! {
            why = self.serve(&mut connection, &mut queue, memory) => why.into(),
            stopped = participant => match stopped {
                Ok(Ok(error)) => after(&error, journal, memory),
                Ok(Err(end)) => end,
                Err(error) => End::Trouble(error.to_string()),
            },
        };
        drop((connection, queue));
        if let Some(runtime) = threads.0.take() {
            let _ = tokio::task::spawn_blocking(|| runtime.shutdown_timeout(END_MAX)).await;
        }
        self.host.term_ended();
        end
    }

    /// Everything between the lock and the participant's start. Also returns the version of the journal.
    async fn begin(
        &self,
        connection: &mut S::Connection,
        jobs: mpsc::UnboundedSender<Job>,
        memory: &mut Memory,
    ) -> Result<(Begun<S::Facts>, Option<Version>), End> {
        reach("copy::after-lock");
        let facts = self.server.begin(connection).await?;
        if reach("copy::before-first-write") {
            // The last write of the former holder may be visible here and missing on a standby server. Not after this one.
            let first = Changes::of_new_holder(&self.address());
            self.server.write(connection, &first).await?;
        }
        let mut stored = self.server.load(connection).await?;
        reach("copy::after-load");
        if memory.is_about_to_replace() && memory.refused == Some(version(&stored)) {
            tracing::warn!(
                "giving up the journal that the cluster refuses, and beginning a new one"
            );
            let changes = stored.abandon(self.settings.survives);
            self.server.write(connection, &changes).await?;
        }
        if let Some(id) = &self.settings.dev {
            stored = super::dev::claim(&self.server, connection, stored, id).await?;
            memory.may_replace = true;
        }
        if let Some(journal) = &mut memory.refused {
            *journal = None;
        }
        let (journal, host) = (version(&stored), self.host.clone());
        let tables = Tables {
            stored,
            jobs,
            registers_first: memory.is_refused(),
            before_write: Box::new(move || host.enter_thread()),
        };
        let mut config = self.settings.participant.clone();
        config.replace_lost_folder = memory.may_replace;
        let term = Begun {
            config,
            tables,
            facts,
            has_leader: self.leader.is_known(),
        };
        Ok((term, journal))
    }

    /// Carries out the participant's jobs until one fails.
    async fn serve(
        &self,
        connection: &mut S::Connection,
        queue: &mut mpsc::UnboundedReceiver<Job>,
        memory: &mut Memory,
    ) -> String {
        let server = &self.server;
        let pause = PING_EVERY.min(self.settings.takeover_after / 3);
        let mut used = Instant::now();
        // A holder that completes the registration of its predecessor registers twice.
        let mut is_counted = false;
        loop {
            // The participant may have stopped waiting for an answer.
            let done = match timeout(pause, queue.recv()).await {
                Ok(Some(Job::Write(changes, answer))) => {
                    let written = server.write(connection, &changes).await;
                    written.map(|()| answer.send(()).unwrap_or(()))
                }
                Ok(Some(Job::Read(wanted, answer))) => {
                    let rows = server.read(connection, &wanted).await;
                    rows.map(|rows| drop(answer.send(rows)))
                }
                Ok(Some(Job::Prune(prune))) => server.prune(connection, &prune).await,
                Ok(Some(Job::Registered)) => {
                    (memory.refused, memory.may_replace) = (None, self.settings.dev.is_some());
                    if !std::mem::replace(&mut is_counted, true) {
                        metrics::counter!("triumvir_adapter_terms_total").increment(1);
                    }
                    self.set(State::Holder { registered: true });
                    continue;
                }
                // The participant has stopped, and says why.
                Ok(None) => std::future::pending().await,
                Err(_) if !self.leader.is_known() && used.elapsed() < PING_WITHOUT_LEADER => {
                    continue;
                }
                Err(_) => server.ping(connection).await,
            };
            if let Err(why) = done {
                return why;
            }
            used = Instant::now();
        }
    }
}

/// What follows from the `error` with which the participant with this `journal` has stopped.
fn after(error: &RunError, journal: Option<Version>, memory: &mut Memory) -> End {
    match error {
        RunError::Refused(failure) => {
            let is_for_good = matches!(
                failure.code,
                Code::OldCopy | Code::DiskReplaced | Code::ParticipantRemoved
            );
            memory.refused = Some(journal.filter(|_| is_for_good));
            End::Refused(explain(error))
        }
        RunError::OtherId { .. } => {
            memory.refused = Some(None);
            End::Refused(explain(error))
        }
        _ => End::Trouble(explain(error)),
    }
}

fn threads(host: Arc<dyn Host>) -> std::io::Result<(Threads, Handle)> {
    if let Some(runtime) = host.simulated_runtime() {
        return Ok((Threads(None), runtime));
    }
    let mut builder = runtime::Builder::new_multi_thread();
    // One worker is busy with the owner task, so another one must serve connections.
    builder.worker_threads(2).on_thread_start(move || {
        host.enter_thread();
        host.begin_worker();
    });
    let runtime = builder.thread_name("triumvir-term").enable_all().build()?;
    let handle = runtime.handle().clone();
    Ok((Threads(Some(runtime)), handle))
}

/// The text of an error, with its causes.
fn explain(error: &dyn Error) -> String {
    let chain = std::iter::successors(Some(error), |&error| error.source());
    chain
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

/// Whether the step after a failpoint is taken. Only the simulator leaves one out.
fn reach(point: &str) -> bool {
    #[cfg(feature = "failpoints")]
    if !triumvir_participant::failpoint::reach(point) {
        return false;
    }
    let _ = point;
    true
}
