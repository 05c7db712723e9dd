//! A whole cluster with its clients. Simulated time passes in ticks: in each one, data arrives, and then every process
//! runs until it waits for something.

mod absence;
mod carried;
mod copies;
mod gone_back;
mod outbox;
mod split;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use triumvir_chaos::history::History;
use triumvir_chaos::target::Access;
use triumvir_chaos::watch::Watch;
use triumvir_client::Client;
use triumvir_replica::recovery::LastState;

use crate::copies::Copies;
use crate::disk::{End, Folder};
use crate::faults::{
    Fault, Kind, carries_votes, copied, goes_back, has_outbox, has_sagas, has_storm, is_split, plan,
};
use crate::judge::Judge;
use crate::loss::lose_cluster;
use crate::network::{Network, NodeId, set_running};
use crate::node::{Node, Program, advance, runtime};
use crate::outside::Application;
use crate::post::{Post, Weather};
use crate::setup::{add_spare, programs, take_participant};
use crate::trace::Trace;
use crate::twins::Twins;
use crate::{host, operator, verdict};

/// How much time passes in one tick.
const TICK: Duration = Duration::from_millis(6);
/// The cluster must be ready for the first transaction, and at rest after the last one, within this time.
const PATIENCE: Duration = Duration::from_secs(180);

/// What to simulate.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) seed: u64,
    /// Faults that are left out, by their number.
    pub(crate) without: BTreeSet<usize>,
    /// For how long clients send transactions.
    pub(crate) time: Duration,
    /// How many transactions they send in a second.
    pub(crate) rate: u32,
    /// Whether the participants' disks confirm what they have not stored.
    pub(crate) lies: bool,
    /// The rule that is broken.
    pub(crate) broken: Option<String>,
    /// An empty folder.
    pub(crate) folder: PathBuf,
}

struct Cluster {
    now: Duration,
    random: StdRng,
    nodes: Vec<Node>,
    /// The participants that run as copies. They are not among the `nodes`.
    copies: Vec<Copies>,
    network: Network,
    post: Post,
    judge: Judge,
    /// Where the clients run, and the operator.
    clients: Runtime,
    /// Whether it forgets transactions soon.
    forgets: bool,
    /// The operator's work on the last replica that was lost.
    replacement: Option<JoinHandle<()>>,
    /// Whether all replicas are lost in this simulation. Then nothing may happen that only a person can repair.
    loses_all: bool,
    backup: Option<LastState>,
    /// The highest id of a replica.
    last_replica: u64,
    /// The participants that have lost their data.
    lost: BTreeSet<String>,
    /// Until when a storm lasts.
    storm: Duration,
    /// The weather at other times.
    calm: Weather,
}

/// Simulates a cluster. Returns how the transactions ended.
///
/// # Errors
///
/// It did something wrong.
pub(crate) fn simulate(settings: &Settings, trace: &Trace) -> anyhow::Result<String> {
    host::begin(settings.seed);
    let mut cluster = Cluster::new(settings.seed, settings.broken.as_deref(), trace.clone())?;
    if settings.lies {
        cluster.nodes.iter_mut().for_each(Node::lie);
    }
    if is_split(settings.seed) {
        return cluster.split(2 * settings.rate);
    }
    if goes_back(settings.seed) {
        return cluster.go_back(settings.rate);
    }
    if has_outbox(settings.seed) {
        return cluster.relay(settings, trace);
    }
    if carries_votes(settings.seed) {
        return cluster.carry(settings, trace);
    }
    let number = cluster.nodes.len();
    let faults = plan(settings.seed, number, settings.time.mul_f64(0.8));
    cluster.loses_all = faults.iter().any(|fault| fault.kind == Kind::LostCluster);
    let began = Arc::new(AtomicBool::new(false));
    let (access, twins) = (cluster.access(), cluster.twins()?);
    let outside = Arc::new(cluster.application(settings.broken.clone())?);
    let applications = (twins, outside.clone());
    let clients = run_clients(settings.clone(), access, applications, began.clone());
    let clients = cluster.clients.spawn(clients);
    let is_ready = || began.load(Ordering::Relaxed);
    cluster.run_until("the cluster is ready", is_ready)?;
    let began = cluster.now;
    cluster.suffer(faults, settings, trace)?;
    cluster.run_to(began + settings.time.mul_f64(0.9))?;
    cluster.stay_away()?;
    cluster.run_to(began + settings.time)?;
    cluster.run_until("the clients are done", || clients.is_finished())?;
    cluster.rest()?;
    let (history, twins) = cluster.clients.block_on(clients)??;
    twins.judge(&cluster.lost)?;
    let committed = outside.judge(|name| cluster.lost.contains(name), cluster.loses_all)?;
    let verdict = verdict::judge(history, &cluster.lost)?;
    cluster.clone_database()?;
    cluster.restore_journal()?;
    Ok(format!("{verdict}; {committed} committed outside"))
}

/// The clients.
async fn run_clients(
    settings: Settings,
    access: Access,
    (mut twins, outside): (Twins, Arc<Application>),
    began: Arc<AtomicBool>,
) -> anyhow::Result<(History, Twins)> {
    let (seed, time) = (settings.seed, settings.time);
    let watch = loop {
        match Watch::prepare(access.clone(), seed, time, settings.rate).await {
            Ok(watch) => break watch,
            Err(_) => tokio::time::sleep(Duration::from_millis(500)).await,
        }
    };
    began.store(true, Ordering::Relaxed);
    let (history, (), recovered) = tokio::join!(
        watch.run(&settings.folder, has_sagas(seed)),
        twins.send(seed, time, settings.rate / 2),
        outside.run(seed, time, settings.rate / 2)
    );
    recovered?;
    twins.read().await?;
    Ok((history?, twins))
}

impl Cluster {
    fn new(seed: u64, broken: Option<&str>, trace: Trace) -> anyhow::Result<Self> {
        let mut random = StdRng::seed_from_u64(seed);
        let replicas = if random.random_bool(0.8) { 3 } else { 5 };
        let participants = random.random_range(2..=4);
        let is_hasty = is_split(seed) || has_storm(seed) && random.random_bool(0.6);
        let latency = if is_hasty { 5 } else { 20 };
        let latency = Duration::from_millis(random.random_range(1..=latency));
        let latency = (Duration::from_millis(1), latency);
        let network = Network::new(random.random(), latency, trace.clone());
        triumvir_transport::simulate(Arc::new(network.clone()));
        let mut programs = programs(replicas, participants, is_hasty, &mut random)?;
        if is_split(seed) {
            add_spare(&mut programs)?;
        }
        let copied = (0..copied(seed)).map(|_| take_participant(&mut programs));
        let copied = copied.collect::<anyhow::Result<Vec<_>>>()?;
        let forgets = programs.iter().any(|(_, program)| {
            matches!(program, Program::Replica(config) if config.retention < PATIENCE)
        });
        let judge = Judge::default();
        let post = Post::new(random.random(), judge.clone());
        let shared = (network.clone(), post.clone(), trace.clone(), judge.clone());
        let mut force = |slowest| {
            let longest = [3, 10, slowest][random.random_range(0..3)];
            Duration::from_millis(longest)
        };
        let forces = (force(150), force(if is_hasty { 3 } else { 300 }));
        let nodes = programs.into_iter().enumerate();
        let nodes = nodes.map(|(id, (name, program))| {
            let force = match program {
                Program::Replica(_) => forces.0,
                Program::Participant(_) => forces.1,
            };
            Node::new(id, name, program, random.random(), force, shared.clone())
        });
        let nodes: Vec<_> = nodes.collect();
        let copies = copied.into_iter().enumerate().map(|(number, config)| {
            let place = (nodes.len(), number);
            Copies::new(random.random(), config, place, broken, shared.clone())
        });
        let copies = copies.collect::<anyhow::Result<_>>()?;
        Ok(Self {
            now: Duration::ZERO,
            random,
            nodes,
            copies,
            network,
            post,
            judge,
            clients: runtime(),
            forgets,
            replacement: None,
            loses_all: false,
            backup: None,
            last_replica: replicas,
            lost: BTreeSet::new(),
            storm: Duration::ZERO,
            calm: Weather::Fine,
        })
    }

    /// The name and the address of each participant.
    fn participants(&self) -> impl Iterator<Item = (String, String)> {
        let configs = self.nodes.iter().filter_map(|node| match &node.program {
            Program::Participant(config) => Some(config),
            Program::Replica(_) => None,
        });
        let configs = configs.chain(self.copies.iter().map(|copies| &copies.config));
        configs.map(|config| (config.name.clone(), config.listen.to_string()))
    }

    /// How clients reach the cluster.
    fn access(&self) -> Access {
        let mut access = Access::default();
        for node in &self.nodes {
            if let Program::Replica(config) = &node.program {
                access.replicas.push(config.listen.to_string());
            }
        }
        access.participants = self.participants().map(|(name, _)| name).collect();
        access
    }

    /// Clients of which each prefers another replica.
    fn client_of_each_replica(&self) -> anyhow::Result<Vec<Client>> {
        let mut replicas = self.access().replicas;
        let clients = (0..replicas.len()).map(|_| {
            replicas.rotate_left(1);
            Client::builder().replicas(replicas.clone()).build()
        });
        Ok(clients.collect::<Result<_, _>>()?)
    }

    /// A faulty application.
    fn twins(&self) -> anyhow::Result<Twins> {
        let (clients, participants) = (self.client_of_each_replica()?, self.participants());
        Ok(Twins::new(clients, participants.collect(), !self.loses_all))
    }

    /// An application with outside resources.
    fn application(&self, broken: Option<String>) -> anyhow::Result<Application> {
        let client = Client::builder().replicas(self.access().replicas).build()?;
        let participant = self.participants().next();
        let participant = participant.context("there is no participant")?;
        Ok(Application::new(client, participant, broken))
    }

    fn tick(&mut self) -> anyhow::Result<()> {
        self.now += TICK;
        host::set_time(self.now);
        self.network.deliver(self.now);
        self.post.set_weather(match self.now < self.storm {
            true => Weather::Storm,
            false => self.calm,
        });
        let mut order: Vec<_> = (0..self.nodes.len()).collect();
        order.shuffle(&mut self.random);
        for id in order {
            let node = &mut self.nodes[id];
            node.run(self.now).with_context(|| node.name.clone())?;
        }
        host::set_ahead(0);
        for copies in &mut self.copies {
            copies.run(self.now)?;
        }
        set_running(self.nodes.len());
        advance(&self.clients, self.now);
        self.judge.verdict()
    }

    fn is_replacing(&self) -> bool {
        let replacement = self.replacement.as_ref();
        replacement.is_some_and(|replacement| !replacement.is_finished())
    }

    fn run_to(&mut self, time: Duration) -> anyhow::Result<()> {
        while self.now < time {
            self.tick()?;
        }
        Ok(())
    }

    fn pass_a_moment(&mut self) -> anyhow::Result<()> {
        self.copies.iter_mut().for_each(Copies::flush);
        self.run_to(self.now + 50 * TICK)
    }

    fn run_until(&mut self, what: &str, is_true: impl Fn() -> bool) -> anyhow::Result<()> {
        let until = self.now + PATIENCE;
        while !is_true() {
            ensure!(self.now < until, "not true after {until:?}: {what}");
            self.tick()?;
        }
        Ok(())
    }

    /// Waits until nothing is left to do after the last transaction.
    fn rest(&mut self) -> anyhow::Result<()> {
        let until = self.now + PATIENCE;
        // With wrong clocks, transactions are remembered longer.
        self.nodes.iter_mut().for_each(|node| node.ahead = 0);
        while let Some(open) = self.open() {
            ensure!(self.now < until, "after {until:?}, {open}");
            self.pass_a_moment()?;
        }
        Ok(())
    }

    /// What is left to do.
    fn open(&self) -> Option<String> {
        if self.is_replacing() {
            return Some("the operator is not done".to_owned());
        }
        let mut copies = self.copies.iter().filter(|_| self.forgets);
        if let Some(txn) = copies.find_map(Copies::unfinished) {
            return Some(format!("the copies have not finished {txn}"));
        }
        self.nodes.iter().find_map(|node| {
            let allowed = match &node.program {
                _ if self.forgets => 0,
                Program::Replica(config) => config.outcomes_max.unwrap_or(usize::MAX),
                Program::Participant(_) => return None,
            };
            let (name, remembered) = (&node.name, node.remembered());
            let is_too_much = remembered.is_none_or(|remembered| remembered > allowed);
            is_too_much.then(|| format!("{name} remembers transactions: {remembered:?}"))
        })
    }

    /// A process loses its data folder, and gets a new identity.
    fn lose_folder(&mut self, id: NodeId, starts: Duration) {
        let is_replacing = self.is_replacing();
        match &mut self.nodes[id].program {
            Program::Participant(_) if self.loses_all => return,
            Program::Participant(config) => {
                config.replace_lost_folder = true;
                self.lost.insert(config.name.clone());
            }
            // Two lost replicas could be a majority.
            Program::Replica(_) if is_replacing => return,
            Program::Replica(config) => {
                self.last_replica += 1;
                let lost = operator::succeed(config, self.last_replica);
                let replaced = operator::replace(lost, config.clone());
                self.replacement = Some(self.clients.spawn(replaced));
            }
        }
        self.nodes[id].end(End::Killed, starts);
        self.nodes[id].change_folder(Folder::new());
    }

    /// All replicas are lost, and the operator makes a new cluster.
    fn lose_cluster(&mut self, starts: Duration) -> anyhow::Result<()> {
        if self.is_replacing() {
            return Ok(());
        }
        let (backup, last) = (self.backup.take(), &mut self.last_replica);
        let replicas = lose_cluster(&mut self.nodes, backup, starts, last, &mut self.random)?;
        self.replacement = Some(self.clients.spawn(operator::complete(replicas)));
        Ok(())
    }

    /// Runs until the last of the `faults` has begun.
    fn suffer(
        &mut self,
        faults: Vec<Fault>,
        settings: &Settings,
        trace: &Trace,
    ) -> anyhow::Result<()> {
        let began = self.now;
        self.plan_for_copies(settings);
        for (number, fault) in faults.into_iter().enumerate() {
            self.run_to(began + fault.at)?;
            if !settings.without.contains(&number) {
                trace.note(self.now, || format!("fault {number}: {fault}"));
                self.cause(fault)?;
            }
        }
        Ok(())
    }

    fn cause(&mut self, fault: Fault) -> anyhow::Result<()> {
        let until = self.now + fault.lasts;
        let others = |id: NodeId| (0..self.nodes.len()).filter(move |other| *other != id);
        let (id, other) = (fault.node, fault.other);
        match fault.kind {
            Kind::Termination => self.nodes[id].terminate(),
            Kind::Kill => self.nodes[id].end(End::Killed, until),
            Kind::PowerLoss => self.nodes[id].end(End::PowerLost, until),
            Kind::Pause => self.nodes[id].pause(until),
            Kind::Isolation | Kind::Deafness | Kind::Muteness => {
                for other in others(id) {
                    if fault.kind != Kind::Muteness {
                        self.network.cut(other, id, until);
                    }
                    if fault.kind != Kind::Deafness {
                        self.network.cut(id, other, until);
                    }
                }
            }
            Kind::Partition => {
                self.network.cut(id, other, until);
                self.network.cut(other, id, until);
            }
            Kind::HalfPartition => self.network.cut(id, other, until),
            Kind::Reset => self.network.break_connections(id, None),
            Kind::SlowDisk => {
                let by = Duration::from_millis(fault.amount.unsigned_abs());
                self.nodes[id].slow_down(until, by);
            }
            Kind::BrokenDisk => self.nodes[id].fail_disk(),
            Kind::FullDisk => self.nodes[id].fill_disk(),
            Kind::Clock => self.nodes[id].ahead = fault.amount,
            Kind::Blackout => {
                let participants_first = self.random.random_bool(0.5);
                for node in &mut self.nodes {
                    let mut lasts = fault.lasts.mul_f64(self.random.random());
                    if participants_first && !node.is_replica() {
                        lasts = Duration::ZERO;
                    }
                    node.end(End::PowerLost, self.now + lasts);
                }
                self.copies.iter_mut().for_each(|copies| copies.kill(until));
            }
            Kind::LostFolder => self.lose_folder(id, until),
            Kind::Upgrade => {
                for node in &mut self.nodes {
                    node.upgrade(self.now + fault.lasts.mul_f64(self.random.random()));
                }
            }
            Kind::Storm => self.storm = until,
            Kind::Backup => self.backup = self.nodes[0].last_state()?,
            Kind::LostCluster => self.lose_cluster(until)?,
        }
        Ok(())
    }
}
