//! A participant that runs as several copies (docs/internals/copies.md). The copies, their journal and the participant
//! are the shipped code. The database server and the resource whose work is there are simulated.

mod carried;
mod clones;
pub(crate) mod faults;
mod journal;
mod process;
mod resource;
mod server;
mod table;
mod tables;
mod writer;

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Runtime;
use triumvir_adapter::copies::{Settings, State};
use triumvir_participant::Config;
use triumvir_protocol::{Branch, TxnId};

pub(crate) use self::carried::{Database, Session};
use self::faults::{Fault, Kind};
use self::process::{Process, Work};
use self::server::{CALL_TIMEOUT, Server, Way};
use self::tables::Tables;
use crate::judge::Judge;
use crate::network::{Network, NodeId};
use crate::node::{advance, runtime};
use crate::outbox::Rows;
use crate::post::Post;
use crate::setup::copy_address;
use crate::trace::Trace;

/// How many copies a participant has at most.
const COPIES_MAX: usize = 3;

/// Breaks rule 1 of copies: each write has a connection of its own.
const WRITE_WITHOUT_LOCK: &str = "write_without_lock";
/// Breaks rule 2: the sessions of former holders go on.
const KEEP_SESSIONS: &str = "keep_sessions";
/// Breaks rule 3: a connection for work does not check that its term has the lock.
const SKIP_LOCK_CHECK: &str = "skip_lock_check";
/// Breaks rule 8: a commit that is found done is acknowledged without a row.
const TRUST_FOUND_COMMIT: &str = "trust_found_commit";
/// The switches for rules 4, 5, 7 and 11 to 13, each with the failpoint at which the shipped code leaves a step out.
const FAILPOINTS: [(&str, &str); 6] = [
    ("skip_first_write", "copy::before-first-write"),
    ("ignore_ended_rows", "copy::read-ended"),
    ("ignore_fate", "copy::ask-fate"),
    ("use_foreign_journal", "copy::check-cluster"),
    ("skip_contest", "copy::contest"),
    ("ignore_place", "copy::check-place"),
];

/// The switches that break rules of copies, or of the takeover of carried work. Those for rules 6 and 10 of copies belong
/// to the protocol.
pub(crate) fn rules() -> impl Iterator<Item = &'static str> {
    let simulated = [
        WRITE_WITHOUT_LOCK,
        KEEP_SESSIONS,
        SKIP_LOCK_CHECK,
        TRUST_FOUND_COMMIT,
    ];
    simulated
        .into_iter()
        .chain(FAILPOINTS.map(|(rule, _)| rule))
        .chain(carried::RULES)
}

/// All copies, and their database.
pub(crate) struct Copies {
    /// The participant. Clients reach the holder at its address.
    pub(crate) config: Config,
    processes: Vec<Process>,
    server: Server,
    server_runtime: Runtime,
    /// A copy of the database, and the tables with which it has begun.
    clone: Option<(Server, Tables)>,
    /// The copy to which the clients are connected.
    holder: Option<NodeId>,
    /// The id of the clients. All other processes have lower ones, and the copies have higher ones.
    clients: NodeId,
    /// Faults that have not happened yet, with their numbers.
    faults: Vec<(usize, Fault)>,
    random: StdRng,
    network: Network,
    judge: Judge,
    trace: Trace,
}

impl Copies {
    /// Two or three copies of the participant `config`, which break the rule `broken` if it is one of copies. `place`
    /// counts the participants with copies.
    pub(crate) fn new(
        seed: u64,
        config: Config,
        (clients, place): (NodeId, usize),
        broken: Option<&str>,
        (network, post, trace, judge): (Network, Post, Trace, Judge),
    ) -> anyhow::Result<Self> {
        let mut random = StdRng::seed_from_u64(seed);
        if let Some((_, point)) = FAILPOINTS.iter().find(|(rule, _)| Some(*rule) == broken) {
            fail::cfg(*point, "return(drop)").map_err(anyhow::Error::msg)?;
        }
        let broken = rules().find(|rule| Some(*rule) == broken);
        let server_runtime = runtime();
        let handle = server_runtime.handle().clone();
        let server = Server::new(random.random(), &config, handle, broken, judge.clone())?;
        let work = match random.random_bool(0.8) {
            true => Work::Prepared,
            false => Work::InTables,
        };
        let takeover_after = Duration::from_millis([150, 150, 750][random.random_range(0..3)]);
        let first = place * COPIES_MAX;
        let processes = (0..random.random_range(2..=COPIES_MAX)).map(|number| {
            let listen = if number == 0 {
                config.listen
            } else {
                copy_address(first + number)
            };
            let settings = Settings {
                participant: Config {
                    listen,
                    ..config.clone()
                },
                takeover_after,
                survives: |_| false,
                dev: None,
            };
            let world = (server.clone(), network.clone(), post.clone());
            Process::new(clients + 1 + first + number, settings, work.clone(), world)
        });
        Ok(Self {
            processes: processes.collect(),
            config,
            server,
            server_runtime,
            clone: None,
            holder: None,
            clients,
            faults: Vec::new(),
            random,
            network,
            judge,
            trace,
        })
    }

    /// The copies will relay this outbox. Call it before they run.
    pub(crate) fn relay(&mut self, rows: &Rows) {
        for process in &mut self.processes {
            process.work = Work::Outbox(rows.clone());
        }
    }

    /// Applications will carry their votes in the database. Call it before the copies run.
    pub(crate) fn carry(&mut self) -> Database {
        for process in &mut self.processes {
            process.work = Work::Carried;
        }
        Database {
            server: self.server.clone(),
            clients: self.clients,
        }
    }

    /// Each of the `faults` will hit the first statement of its kind in its time.
    pub(crate) fn expect(&mut self, faults: Vec<(usize, Fault)>) {
        self.faults = faults;
    }

    /// Lets the copies and the server run until `now`.
    ///
    /// # Errors
    ///
    /// A copy cannot start.
    pub(crate) fn run(&mut self, now: Duration) -> anyhow::Result<()> {
        let mut order: Vec<_> = (0..self.processes.len()).collect();
        order.shuffle(&mut self.random);
        for number in order {
            self.processes[number].run(now)?;
        }
        for sent in self.server.take_sent() {
            self.trace.note(now, || format!("{sent:?}"));
            let hits = |(_, fault): &(usize, Fault)| fault.hits(sent.statement, now);
            if let Some(place) = self.faults.iter().position(hits) {
                let (number, fault) = self.faults.remove(place);
                self.trace
                    .note(now, || format!("fault {number}: {fault:?}"));
                self.cause(fault, sent.node, sent.session, now);
            }
        }
        self.server.begin_tick(now);
        if let Some((clone, _)) = &self.clone {
            clone.take_sent();
            clone.begin_tick(now);
        }
        advance(&self.server_runtime, now);
        let holder = self.server.holder();
        if let Some(node) = holder.filter(|_| holder != self.holder) {
            self.trace.note(now, || format!("{node} has the lock"));
            self.lead_clients_to(node);
        }
        Ok(())
    }

    /// A former holder may serve old values, so clients read only at the present one.
    fn lead_clients_to(&mut self, holder: NodeId) {
        if let Some(former) = self.holder.replace(holder) {
            self.network.break_connections(former, Some(self.clients));
        }
        let to = self.process(holder).address();
        for process in &self.processes {
            self.network.forward(self.clients, process.address(), to);
        }
    }

    fn process(&mut self, node: NodeId) -> &mut Process {
        &mut self.processes[(node - self.clients - 1) % COPIES_MAX]
    }

    fn cause(&mut self, fault: Fault, node: NodeId, session: u64, now: Duration) {
        let until = now + fault.lasts;
        if fault.is_late {
            self.server.hold_up(session, Way::There, until);
        }
        if fault.resets {
            self.server.reset(session);
        }
        match fault.kind {
            Kind::Kill => self.process(node).kill(until),
            Kind::Pause => {
                self.process(node).pause(until);
                let until = until + fault.lasts / 4;
                self.server.silence_lock(until);
                if fault.resets {
                    // Otherwise the replicas tell it at once that it has a successor.
                    self.isolate(node, until);
                }
            }
            Kind::Cut => self.server.cut(node, until),
            Kind::SilentLock => self.server.silence_lock(until),
            Kind::LostAnswer => self
                .server
                .hold_up(session, Way::Back, until + CALL_TIMEOUT),
            Kind::Restart => self.server.end_all_sessions(),
            Kind::SlowStandby => self.server.stall_standby(until),
            Kind::Isolation => self.isolate(node, until),
        }
    }

    fn isolate(&self, node: NodeId, until: Duration) {
        let copies = self.clients + 1..=self.clients + 2 * COPIES_MAX;
        let peers = copies.filter(|id| self.processes.iter().all(|own| own.id != *id));
        for other in (0..self.clients).chain(peers) {
            self.network.cut(node, other, until);
            self.network.cut(other, node, until);
        }
    }

    /// Kills all copies. They start again at `starts`.
    pub(crate) fn kill(&mut self, starts: Duration) {
        self.processes.iter_mut().for_each(|one| one.kill(starts));
    }

    /// Has the holder write what waits for another write, which may not come any more.
    pub(crate) fn flush(&mut self) {
        self.processes.iter_mut().for_each(Process::flush);
    }

    /// Whether the cluster has accepted the copy that has the lock.
    pub(crate) fn is_registered(&self) -> bool {
        // A copy that has completed the registration of its predecessor says so already, and makes another one.
        if self.server.lock().tables.has_nonce() {
            return false;
        }
        let holder = self.server.holder();
        let mut holders = self.processes.iter().filter(|one| Some(one.id) == holder);
        holders.any(|one| one.state() == Some(State::Holder { registered: true }))
    }

    /// Whether the cluster refuses the journal.
    pub(crate) fn is_refused(&self) -> bool {
        let mut states = self.processes.iter().filter_map(Process::state);
        states.any(|state| matches!(state, State::Refused(_)))
    }

    /// The live branches in the journal.
    pub(crate) fn live(&self) -> BTreeMap<TxnId, Branch> {
        let branches = self.holder.and_then(|holder| self.judge.branches(holder));
        let mut branches = branches.unwrap_or_default();
        branches.retain(|_, branch| branch.is_live());
        branches
    }

    /// A transaction that has a live branch, or prepared work.
    pub(crate) fn unfinished(&self) -> Option<TxnId> {
        let prepared = self.server.lock().prepared.keys().next().copied();
        let prepared = prepared.or(self.carried());
        prepared.or(self.live().into_keys().next())
    }

    /// A transaction whose carried work is prepared.
    pub(crate) fn carried(&self) -> Option<TxnId> {
        self.server.lock().carried.prepared.keys().next().copied()
    }

    /// Restores the tables as they were before the last commit, and starts all copies again. Returns false if nothing
    /// was committed.
    pub(crate) fn go_back(&mut self, now: Duration) -> bool {
        self.kill(now);
        self.server.restore()
    }
}
