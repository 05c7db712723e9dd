//! The process of one copy. Like the real one, it has a runtime for the connection with the lock, and one for each term.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::watch;
use triumvir_adapter::copies::{Host, Settings, State, Term, run_in_simulation};
use triumvir_outbox::{OutboxConfig, WithOutbox};
use triumvir_participant::{self as participant, KvConfig, KvResource};

use super::carried::Carrying;
use super::journal::Journal;
use super::resource::Adapter;
use super::server::Server;
use super::table::Outbox;
use super::writer::Writer;
use crate::host;
use crate::network::{Network, NodeId, set_running};
use crate::node::{advance, runtime};
use crate::outbox::{BROKER, Rows, SAGAS};
use crate::post::Post;

/// A copy that is started again whenever it is killed.
pub(super) struct Process {
    pub(super) id: NodeId,
    settings: Settings,
    pub(super) work: Work,
    running: Option<Running>,
    /// Until when it does not run, because it is paused or killed.
    rests: Duration,
    server: Server,
    network: Network,
    post: Post,
}

/// What the participant does.
#[derive(Clone)]
pub(super) enum Work {
    /// It prepares work in the server.
    Prepared,
    /// It keeps a store in the tables of the journal, as a broker's adapter keeps its messages.
    InTables,
    /// It relays an outbox.
    Outbox(Rows),
    /// It prepares work in the server, and applications carry their votes there.
    Carried,
}

struct Running {
    task: LocalBoxFuture<'static, ()>,
    runtime: Runtime,
    state: watch::Receiver<State>,
    term: Arc<Threads>,
    /// Up to this time it has run.
    ran: Duration,
}

/// What stands for the threads of the present term.
#[derive(Default)]
struct Threads {
    runtime: Mutex<Option<Runtime>>,
    writer: Mutex<Option<Writer>>,
    has_ended: AtomicBool,
}

impl Host for Threads {
    fn simulated_runtime(&self) -> Option<Handle> {
        Some(self.runtime.lock().insert(runtime()).handle().clone())
    }

    fn term_ended(&self) {
        self.has_ended.store(true, Relaxed);
    }
}

impl Process {
    pub(super) fn new(
        id: NodeId,
        settings: Settings,
        work: Work,
        (server, network, post): (Server, Network, Post),
    ) -> Self {
        Self {
            id,
            settings,
            work,
            running: None,
            rests: Duration::ZERO,
            server,
            network,
            post,
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.settings.participant.listen
    }

    /// Whether its URL leads to `server`.
    pub(super) fn is_at(&self, server: &Server) -> bool {
        self.server.is(server)
    }

    /// Kills it, and starts it with the URL of `server`.
    pub(super) fn restart_at(&mut self, server: Server, now: Duration) {
        self.kill(now);
        self.server = server;
    }

    /// `None` if it does not run.
    pub(super) fn state(&self) -> Option<State> {
        Some(self.running.as_ref()?.state.borrow().clone())
    }

    /// Lets the process run until `now`.
    pub(super) fn run(&mut self, now: Duration) -> anyhow::Result<()> {
        if now < self.rests {
            return Ok(());
        }
        set_running(self.id);
        let Some(running) = &mut self.running else {
            self.running = Some(self.start(now)?);
            return Ok(());
        };
        let term = running.term.clone();
        if self.rests > running.ran {
            // All timers that have expired meanwhile are late.
            for runtime in term.runtime.lock().iter().chain([&running.runtime]) {
                runtime.block_on(tokio::time::advance(now - running.ran));
            }
        }
        running.ran = now;
        if let Some(runtime) = &*term.runtime.lock() {
            advance(runtime, now);
        }
        if let Some(writer) = &mut *term.writer.lock() {
            while writer.is_due() {
                write(writer, self.id, &self.server);
            }
        }
        running.runtime.block_on(async {
            let _ = tokio::time::timeout_at(host::at(now), &mut running.task).await;
        });
        if term.has_ended.swap(false, Relaxed) {
            self.end_term(&term);
        }
        Ok(())
    }

    fn start(&self, now: Duration) -> anyhow::Result<Running> {
        let (node, server, settings) = (self.id, self.server.clone(), self.settings.clone());
        let journal = Journal {
            server: server.clone(),
            node,
        };
        let (term, post) = (Arc::<Threads>::default(), Arc::new(self.post.clone()));
        let threads = term.clone();
        let begin = move |term: &Term<u64>| {
            let steps = term.folder.database().in_steps();
            *threads.writer.lock() = Some(Writer::new(node, steps));
            post.clone()
        };
        let (state, task) = match self.work.clone() {
            Work::Prepared => run_in_simulation(settings, journal, term.clone(), move |term| {
                let post = begin(&term);
                let adapter = Adapter::new(server.clone(), node, term.facts, term.folder.journal());
                let builder = participant::Runtime::builder(term.config, term.folder, adapter);
                Ok(builder.serve(server.data.service()).through(post))
            }),
            Work::Carried => run_in_simulation(settings, journal, term.clone(), move |term| {
                let (post, journal) = (begin(&term), term.folder.journal());
                let adapter = Carrying::new(server.clone(), (node, term.facts), journal);
                let builder = participant::Runtime::builder(term.config, term.folder, adapter);
                Ok(builder.serve(server.data.service()).through(post))
            }),
            Work::Outbox(rows) => run_in_simulation(settings, journal, term.clone(), move |term| {
                let post = begin(&term);
                let adapter = Adapter::new(server.clone(), node, term.facts, term.folder.journal());
                let table = Outbox {
                    rows: rows.clone(),
                    server: server.clone(),
                    node,
                    term: term.facts,
                };
                let config = OutboxConfig {
                    destinations: vec![BROKER.parse()?, SAGAS.parse()?],
                    ..OutboxConfig::default()
                };
                let relay = WithOutbox::new((&term.config, &term.folder), adapter, table, &config);
                let relay = relay.map_err(|error| error.to_string())?;
                Ok(participant::Runtime::builder(term.config, term.folder, relay).through(post))
            }),
            Work::InTables => run_in_simulation(settings, journal, term.clone(), move |term| {
                let post = begin(&term);
                let store = KvResource::new(&term.folder, KvConfig::default());
                let reads = store.service();
                let builder = participant::Runtime::builder(term.config, term.folder, store);
                Ok(builder.serve(reads).through(post))
            }),
        }?;
        Ok(Running {
            task,
            runtime: runtime(),
            state,
            term,
            ran: now,
        })
    }

    /// The connection with the lock must be gone, so that a write that waits for it fails.
    fn end_term(&self, term: &Threads) {
        drop(term.runtime.lock().take());
        if let Some(mut writer) = term.writer.lock().take() {
            if writer.is_waiting() {
                write(&mut writer, self.id, &self.server);
            }
            writer.stop();
        }
        self.network.close_ports(self.id);
    }

    /// Ends the process in the middle of whatever it does. It starts again at `starts`.
    pub(super) fn kill(&mut self, starts: Duration) {
        set_running(self.id);
        self.rests = starts;
        if let Some(running) = self.running.take() {
            let term = running.term.clone();
            drop(running);
            self.end_term(&term);
        }
    }

    /// The process does not run until then.
    pub(super) fn pause(&mut self, until: Duration) {
        self.rests = self.rests.max(until);
    }

    /// Begins the next batch, although it is not due.
    pub(super) fn flush(&mut self) {
        let running = self.running.as_ref().filter(|own| own.ran >= self.rests);
        if let Some(running) = running
            && let Some(writer) = &mut *running.term.writer.lock()
            && !writer.is_waiting()
        {
            write(writer, self.id, &self.server);
        }
    }
}

/// Gives the writer of `node` its turn, and shows the judge what follows from it.
fn write(writer: &mut Writer, node: NodeId, server: &Server) {
    let turn = || writer.take_turn().then(|| server.durable()).flatten();
    server.judge.watch_copy(node, turn);
}
