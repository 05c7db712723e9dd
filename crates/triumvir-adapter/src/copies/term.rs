//! One term: the participant runs on threads of its own, and its journal goes through the connection with the lock.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use tokio::runtime::{self, Handle, Runtime};
use tokio::sync::mpsc;
use triumvir_participant::tables::{Changes, Header, Job, Oversight, Prune, Stored, Tables};
use triumvir_participant::{Builder, Config, DataFolder, Resource, RunError, TxnId};
use triumvir_wire::Code;
use triumvir_wire::v1::{CopyFault, JournalAction};

use super::admission::Plan;
use super::announce::Contact;
use super::panics::Panics;
use super::standby::Copy;
use super::{Host, JournalServer, Settings, State, Term};
use crate::database::Missed;
use crate::outbox;

/// How long the threads of a term may take to end.
const END_MAX: Duration = Duration::from_secs(5);
/// How many rows of another cluster one statement deletes.
const CLEARED_AT_ONCE: u32 = 10_000;

pub(super) const NO_LEADER: &str = "a new journal needs a leader, and all replicas must have a version that knows journals in databases";
const REPLACED: &str = "its journal had gone back, and was given up with --replace-lost-folder";
const NEWER: &str = "the cluster was restored from a state that is older than this journal, and knows only a former one. \
                     `triumvir journal accept` takes this one back with its content";

/// Runs the participant of a term, until it cannot go on.
pub(super) type Start<F> =
    Arc<dyn Fn(Begun<F>) -> BoxFuture<'static, Result<RunError, End>> + Send + Sync>;

/// What the threads of a term get. To read large tables there does not keep the holder from its pings.
pub(super) struct Begun<F> {
    config: Config,
    tables: Tables,
    oversight: Oversight,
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
                  oversight,
                  facts,
                  has_leader,
              }| {
            let build = build.clone();
            Box::pin(async move {
                let folder = DataFolder::on_tables(&config, tables);
                let folder = folder.map_err(|error| End::Problem(error.to_string()))?;
                let folder = folder.under(oversight);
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
    /// The database cannot be used now.
    Database(String),
    Trouble(String),
    Problem(String),
    Refused(CopyFault, String),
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
        Self::Database(format!("the database cannot be used: {why}"))
    }
}

/// The id and the number of a journal. A refusal says nothing about a later state of the same journal: the next term
/// may find the right server, or the refused registration was a late one.
type Version = (u128, u64);

fn version(header: &Header) -> Option<Version> {
    Some((header.id?, header.number))
}

/// All that a copy keeps from one term to the next.
pub(super) struct Memory {
    /// Whether the cluster has refused the last term, and the journal that it will never accept, if that was the reason.
    refused: Option<Option<Version>>,
    /// See [`Settings::participant`].
    pub(super) may_replace: bool,
}

impl Memory {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            refused: None,
            may_replace: settings.participant.replace_lost_folder,
        }
    }

    /// The cluster has accepted the journal.
    pub(super) fn accept(&mut self, settings: &Settings) {
        (self.refused, self.may_replace) = (None, settings.dev.is_some());
    }

    /// The cluster has accepted the journal under another holder. So this copy must not give it up after a later loss.
    pub(super) fn witness(&mut self, settings: &Settings) {
        self.may_replace &= settings.dev.is_some();
    }

    /// The cluster will never accept this state of the journal.
    pub(super) fn refuse_for_good(&mut self, header: &Header) {
        self.refused = Some(version(header));
    }

    pub(super) fn is_about_to_replace(&self) -> bool {
        self.may_replace && self.refused.flatten().is_some()
    }

    /// Whether the next term gives up this journal.
    pub(super) fn gives_up(&self, header: &Header) -> bool {
        self.is_about_to_replace() && self.refused == Some(version(header))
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
    /// Works for as long as `connection` has the lock. See [`admit`](Self::admit) for `is_witness`.
    pub(super) async fn hold(
        &self,
        mut connection: S::Connection,
        is_witness: bool,
        memory: &mut Memory,
    ) -> Result<End, End> {
        // The reason for the last failure stays on display until a term has overcome it.
        if is_witness && *self.state.borrow() == State::Standby {
            self.set(State::Holder { registered: false });
        }
        reach("copy::after-lock");
        let found = self.look(&mut connection).await?;
        let admission = self.admit(&found, is_witness, memory);
        let admission = self.pinging(&mut connection, admission).await?;
        if let Err(End::Refused(CopyFault::JournalOld | CopyFault::JournalDamaged, _)) = &admission
        {
            self.go_on_alone(&mut connection, &found).await?;
        }
        let admission = admission?;
        let (jobs, mut queue) = mpsc::unbounded_channel();
        let begun = self.begin(&mut connection, admission.plan, jobs, memory);
        let (mut term, header) = begun.await?;
        // The journal keeps its content and its id, and replaces the former one again, as it did in the lost cluster.
        term.config.replace_lost_folder |= self.permitted(&found) == Some(JournalAction::Accept)
            && self.contact.is_older_than(header.participant);
        if memory.refused.is_none() {
            self.set(State::Holder { registered: false });
        }
        // The work needs new connections, and this copy may have been unable to open one for seconds.
        self.checkups.due.notify_one();
        let (admit, admitted) = oneshot::channel();
        term.oversight.admitted = admission.is_pending.then(|| admitted.shared());
        let admit_later = async {
            if admission.is_pending {
                self.admit_later(&header).await?;
                let _ = admit.send(());
            }
            std::future::pending().await
        };
        let started = threads(self.host.clone(), self.panics.clone());
        let (mut threads, runtime) =
            started.map_err(|error| End::Trouble(format!("cannot start threads: {error}")))?;
        let participant = runtime.spawn((self.start)(term));
        let end = tokio::select! {
            Err(end) = self.serve(&mut connection, &mut queue, memory, (&header, &found.place)) => end,
            Err::<(), _>(end) = admit_later => end,
            stopped = participant => match stopped {
                Ok(Ok(error)) => after(&error, &header, &self.contact, memory),
                Ok(Err(end)) => end,
                Err(error) => End::Trouble(error.to_string()),
            },
        };
        drop((connection, queue));
        if let Some(runtime) = threads.0.take() {
            let _ = tokio::task::spawn_blocking(|| runtime.shutdown_timeout(END_MAX)).await;
        }
        self.host.term_ended();
        Ok(end)
    }

    /// Everything between the admission and the participant's start. Also returns the header of the journal.
    async fn begin(
        &self,
        connection: &mut S::Connection,
        plan: Plan,
        jobs: mpsc::UnboundedSender<Job>,
        memory: &mut Memory,
    ) -> Result<(Begun<S::Facts>, Header), End> {
        let facts = self.server.begin(connection).await?;
        if reach("copy::before-first-write") {
            // The last write of the former holder may be visible here and missing on a standby server. Not after this one.
            let first = Changes::of_new_holder(&self.address());
            self.write(connection, &first).await?;
        }
        let mut stored = self.server.load(connection).await?;
        reach("copy::after-load");
        if plan == Plan::Clear {
            stored = self.clear(connection, stored).await?;
            memory.may_replace = true;
        } else if plan == Plan::Abandon || memory.gives_up(&Header::of(&stored)) {
            self.abandon(connection, &mut stored).await?;
            memory.may_replace = true;
        }
        if let Some(id) = &self.settings.dev {
            stored = super::dev::claim(&self.server, connection, stored, id).await?;
            memory.may_replace = true;
        }
        if let Some(journal) = &mut memory.refused {
            *journal = None;
        }
        let (header, host, panics) = (Header::of(&stored), self.host.clone(), self.panics.clone());
        self.recall_revocations(&header);
        let tables = Tables {
            stored,
            jobs,
            registers_first: memory.refused.is_some(),
            before_write: Box::new(move || {
                panics.enter_thread();
                host.enter_thread();
            }),
        };
        let mut config = self.settings.participant.clone();
        config.replace_lost_folder = memory.may_replace;
        let term = Begun {
            config,
            tables,
            oversight: Oversight {
                replicas: self.contact.members(),
                admitted: None,
                alarm: self.checkups.due.clone(),
            },
            facts,
            has_leader: self.contact.has_leader(),
        };
        Ok((term, header))
    }

    /// Gives up a journal that the cluster refuses.
    async fn abandon(
        &self,
        connection: &mut S::Connection,
        stored: &mut Stored,
    ) -> Result<(), String> {
        tracing::warn!("giving up the journal that the cluster refuses, and beginning a new one");
        // An operator's order has named what is lost.
        let is_unreported = self.permit.borrow().is_none() && self.settings.dev.is_none();
        let is_old = self.notes.borrow().fault == CopyFault::JournalOld;
        let header = Header::of(stored);
        let is_complete = self.contact.is_drained.get() && header.is_drained;
        if is_unreported && is_old && !is_complete {
            let reported = self.report_loss(REPLACED, Vec::new());
            self.pinging(connection, reported).await??;
        }
        let changes = match self.has_own_revocations(&header) {
            Some(false) => stored.abandon(self.settings.survives),
            Some(true) | None => stored.abandon_except_revocations(self.settings.survives),
        };
        self.server.write(connection, &changes).await
    }

    /// Deletes the journal of another cluster, with its messages. The rows that say whose it is go last.
    async fn clear(
        &self,
        connection: &mut S::Connection,
        mut stored: Stored,
    ) -> Result<Stored, String> {
        tracing::warn!("deleting the journal of another cluster, and beginning a new one");
        let last = TxnId::from_u128(u128::MAX);
        let all = Prune {
            after: TxnId::default(),
            up_to: last,
            except: Vec::new(),
            older_than: last,
            ended_max: 0,
            rows_max: CLEARED_AT_ONCE,
        };
        while stored.branches.iter().any(|row| row.ended.is_some()) {
            self.server.prune(connection, &all).await?;
            stored = self.server.load(connection).await?;
        }
        let mut changes = stored.abandon(|part| part == outbox::CLAIMS);
        for mut claim in stored.state {
            // The first byte is the kind of its table.
            claim.value.truncate(1);
            claim.value.extend(outbox::COPIED.as_bytes());
            changes.put_state.push(claim);
        }
        self.server.write(connection, &changes).await?;
        self.server.load(connection).await
    }
}

/// What follows from the `error` with which the participant has stopped, whose journal began with this `header`.
fn after(error: &RunError, header: &Header, contact: &Contact, memory: &mut Memory) -> End {
    let (fault, is_for_good) = match error {
        RunError::Refused(failure) => match failure.code {
            Code::OldCopy => (CopyFault::JournalOld, true),
            Code::DiskReplaced | Code::ParticipantRemoved => (CopyFault::JournalMissing, true),
            Code::OtherDisk if contact.is_older_than(header.participant) => {
                memory.refused = Some(None);
                return End::Refused(CopyFault::JournalNewer, NEWER.to_owned());
            }
            Code::OtherDisk => (CopyFault::JournalMissing, false),
            Code::WrongCluster => (CopyFault::JournalForeign, false),
            _ => (CopyFault::Unspecified, false),
        },
        RunError::OtherId { .. } => (CopyFault::JournalForeign, false),
        _ => return End::Trouble(explain(error)),
    };
    memory.refused = Some(version(header).filter(|_| is_for_good));
    let mut why = explain(error);
    if let (RunError::Refused(failure), CopyFault::JournalOld | CopyFault::JournalMissing) =
        (error, fault)
    {
        // That advice would let a former primary take the place of the present one. The finding has the remedy.
        why = why.replace(&format!("; {}", failure.code.next()), "");
    }
    End::Refused(fault, why)
}

fn threads(host: Arc<dyn Host>, panics: Panics) -> std::io::Result<(Threads, Handle)> {
    if let Some(runtime) = host.simulated_runtime() {
        return Ok((Threads(None), runtime));
    }
    let mut builder = runtime::Builder::new_multi_thread();
    // One worker is busy with the owner task, so another one must serve connections.
    builder.worker_threads(2).on_thread_start(move || {
        panics.enter_thread();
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
pub(super) fn reach(point: &str) -> bool {
    #[cfg(feature = "failpoints")]
    if !triumvir_participant::failpoint::reach(point) {
        return false;
    }
    let _ = point;
    true
}
