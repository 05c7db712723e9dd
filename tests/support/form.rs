//! The two forms in which a database's adapter runs, and all that differs between them in a test.
//!
//! A test with [`Setup::either_form`] runs with replicas that host the adapters. If `TRIUMVIR_TEST_DIRECTORY` is set, each
//! adapter is a process of its own with a data directory.

use anyhow::{bail, ensure};
use triumvir_testkit::{Cluster, ClusterConfig, Faults, PortLease, ProcessName, ProcessSlot};

use crate::system::STARTS_MAX;
use crate::{FIRST, Setup, System, replicas, run};

/// The replica that holds the adapters which a test disturbs. It does not lead at the start.
const APART: ProcessName = ProcessName::Replica(3);
/// The replica with their standbys.
const STANDBY: ProcessName = ProcessName::Replica(2);

/// Whether the replicas host the adapters in tests with [`Setup::either_form`].
#[must_use]
pub fn is_hosted() -> bool {
    std::env::var_os("TRIUMVIR_TEST_DIRECTORY").is_none()
}

/// The failpoint `action` at the step between pre-commit and the commit in the database. A hosted adapter commits before
/// it acknowledges, and one with a data directory afterwards.
#[must_use]
pub fn before_commit(action: &str) -> String {
    match is_hosted() {
        true => format!("participant::before-commit={action}"),
        false => format!("participant::before-ack-sent={action}"),
    }
}

/// How the adapters of a test's databases run.
#[derive(Debug, Default)]
pub(crate) struct Form {
    is_hosted: bool,
    apart: Vec<String>,
    has_standby: bool,
    flags: Vec<String>,
}

impl Setup {
    /// Runs the adapters of all databases in the form of this run: see [`is_hosted`].
    #[must_use]
    pub fn either_form(mut self) -> Self {
        self.form.is_hosted = is_hosted();
        self
    }

    /// Gives each adapter a data directory in every run, for a test whose subject exists only in that form.
    #[must_use]
    pub fn directory_form(mut self) -> Self {
        self.form.is_hosted = false;
        self
    }

    /// Lets a test kill or pause the adapters of these databases, and nothing else that it needs. If they are hosted,
    /// their only copies run in one follower, which holds no other database. Failpoints of an adapter imply this.
    #[must_use]
    pub fn apart(mut self, names: &[&str]) -> Self {
        let names = names.iter().map(|name| (*name).to_owned());
        self.form.apart.extend(names);
        self
    }

    /// Gives hosted adapters that run [apart](Self::apart) a standby, which takes over when their replica is killed.
    #[must_use]
    pub fn with_standby(mut self) -> Self {
        self.form.has_standby = true;
        self
    }

    /// Sets a flag for the adapters of all databases, and not for key-value participants.
    #[must_use]
    pub fn adapters_with(mut self, flag: &str, value: &str) -> Self {
        self.form.flags.extend([flag, value].map(str::to_owned));
        self
    }

    /// For a test in which a database is down. A hosted adapter then answers nothing, so the cluster must refuse for it.
    #[must_use]
    pub fn database_goes_down(self) -> Self {
        match is_hosted() {
            true => self.replicas_with(&["--away-after", "3s"]),
            false => self,
        }
    }

    /// Moves flags and failpoints to the processes that run the adapters.
    pub(crate) fn in_its_form(mut self) -> Self {
        let names: Vec<_> = self.config.databases.keys().cloned().collect();
        let flags = std::mem::take(&mut self.form.flags);
        if !self.form.is_hosted {
            for name in names {
                let args = self.config.args_of.entry(name).or_default();
                args.extend(flags.iter().cloned());
            }
            return self;
        }
        for name in names {
            let own = ProcessName::participant(&name);
            if let Some(points) = self.config.failpoints.remove(&own) {
                self.config.failpoints.insert(APART, points);
                self.form.apart.push(name.clone());
            }
            self = self.hosted(&[&name]);
        }
        for pair in flags.chunks(2) {
            self = self.replicas_with(&[&pair[0].replacen("--", "--adapters-", 1), &pair[1]]);
        }
        self
    }

    /// Whether [`System::start_hosted`] must start the cluster.
    pub(crate) fn has_hosted_form(&self) -> bool {
        self.form.is_hosted
    }

    /// Starts `replica` with its failpoints, and with copies of the databases that it `hosts`.
    fn launch(
        &self,
        cluster: &mut Cluster,
        replica: &ProcessName,
        hosts: impl Fn(&String) -> bool,
    ) -> anyhow::Result<()> {
        let ClusterConfig {
            hosted, failpoints, ..
        } = &self.config;
        let faults = Faults {
            failpoints: failpoints.get(replica).cloned().unwrap_or_default(),
            ..Faults::default()
        };
        cluster.set_next_faults(replica, faults)?;
        for name in hosted {
            cluster.set_hosted(name, hosts(name));
        }
        cluster.restart(replica)?;
        for name in hosted {
            cluster.set_hosted(name, true);
        }
        Ok(())
    }

    /// Whether `replica` has a copy of the database `name` at the start.
    fn hosts_first(&self, replica: &ProcessName, name: &String) -> bool {
        let Form {
            apart, has_standby, ..
        } = &self.form;
        match *replica {
            _ if apart.is_empty() => true,
            APART => apart.contains(name),
            STANDBY if *has_standby => false,
            _ => !apart.contains(name),
        }
    }
}

impl System {
    /// Starts a cluster that hosts its databases. A replica that the test starts again hosts all of them.
    pub(crate) async fn start_hosted(setup: &Setup) -> anyhow::Result<Self> {
        let mut system = match setup.form.apart.is_empty() && !setup.needs_first_leader() {
            true => Self::of(Cluster::start(setup.config.clone()).await?)?,
            false => Self::start_placed(setup).await?,
        };
        for name in &setup.config.hosted {
            system.adapter(name).await?;
        }
        if setup.form.has_standby {
            system.cluster.kill(&STANDBY).await?;
            setup.launch(&mut system.cluster, &STANDBY, |_| true)?;
            system.cluster.wait_ready().await?;
            for name in &setup.form.apart {
                system.wait_adapter_logged(name, "standing by").await?;
            }
        }
        Ok(system)
    }

    /// Starts each replica with its own databases, and makes the first one the leader.
    async fn start_placed(setup: &Setup) -> anyhow::Result<Self> {
        let mut cluster = Cluster::new(setup.config.clone())?;
        let launch = |cluster: &mut Cluster, replica: &ProcessName| {
            setup.launch(cluster, replica, |name| setup.hosts_first(replica, name))
        };
        for replica in replicas() {
            launch(&mut cluster, &replica)?;
        }
        let others: Vec<_> = cluster.participants().map(ProcessSlot::name).collect();
        for participant in others.into_iter().cloned().collect::<Vec<_>>() {
            cluster.restart(&participant)?;
        }
        for _ in 0..STARTS_MAX {
            cluster.wait_ready().await?;
            let leader = ProcessName::Replica(cluster.wait_leader().await?);
            if leader == FIRST {
                // A client that begins at a paused replica waits for it.
                let is_known = |name: &ProcessName| *name != APART || setup.form.apart.is_empty();
                return Self::knowing(cluster, is_known);
            }
            // Another cluster cannot take the place of this one, which has journals in the databases.
            cluster.kill(&leader).await?;
            launch(&mut cluster, &leader)?;
        }
        bail!("{FIRST} does not become leader")
    }

    /// The process in which the adapter of `name` works: its own, or the replica that holds the database. Waits until
    /// there is such a replica. None may be paused.
    pub async fn adapter(&mut self, name: &str) -> anyhow::Result<ProcessName> {
        let own = ProcessName::participant(name);
        if self.cluster.slot(&own).is_ok() {
            return Ok(own);
        }
        let probe = async |cluster: &mut Cluster| {
            for slot in cluster.replicas().filter(|slot| slot.is_started()) {
                let metrics = cluster.metrics(slot.name()).await;
                let metrics = metrics.map_err(|error| error.to_string())?;
                let is = |gauge| metrics.value(gauge, &[("participant", name)]) == Some(1.0);
                if is("triumvir_adapter_holder") && is("triumvir_adapter_checked") {
                    return Ok(slot.name().clone());
                }
            }
            Err("none has checked its prepared transactions".to_owned())
        };
        let waited_for = format!("a holder of {name}");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Kills the processes in which these adapters work.
    pub async fn kill_adapters(&mut self, names: &[&str]) -> anyhow::Result<()> {
        let mut processes = Vec::new();
        for name in names {
            processes.push(self.adapter(name).await?);
        }
        processes.sort();
        processes.dedup();
        Ok(self.cluster.kill_all(&processes).await?)
    }

    /// All that the adapter of `name` has logged. For a hosted one, that is its lines in the logs of all replicas.
    #[must_use]
    pub fn adapter_log(&self, name: &str) -> String {
        log_of(&self.cluster, name)
    }

    /// Waits until [`System::adapter_log`] contains `words`.
    pub async fn wait_adapter_logged(&mut self, name: &str, words: &str) -> anyhow::Result<()> {
        let own = ProcessName::participant(name);
        if self.cluster.slot(&own).is_ok() {
            return self.wait_logged(&own, words).await;
        }
        let probe = async |cluster: &mut Cluster| {
            let is_there = log_of(cluster, name).contains(words).then_some(());
            is_there.ok_or_else(|| "not yet".to_owned())
        };
        let waited_for = format!("a copy of {name} to log {words:?}");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until the status shows that a copy of `name` cannot work, with `words` in the reason. Returns the reason.
    pub async fn wait_trouble(&mut self, name: &str, words: &str) -> anyhow::Result<String> {
        let probe = async |cluster: &mut Cluster| {
            let status = cluster.status(&FIRST).await;
            let all = status.map_err(|error| error.to_string())?.copies;
            let copies = all.iter().filter(|copies| copies.name == name);
            let mut troubles = copies.flat_map(|copies| &copies.troubles);
            let found = troubles.find(|copy| copy.why.contains(words));
            found.map(|copy| copy.why.clone()).ok_or(format!("{all:?}"))
        };
        let waited_for = format!("the status of {name} to say {words:?}");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until every replica refuses transactions with `name`, and knows that its database is the reason.
    pub async fn wait_away(&mut self, name: &str) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| {
            for replica in replicas() {
                let status = cluster.status(&replica).await;
                let status = status.map_err(|error| error.to_string())?;
                match status.participants.iter().find(|known| known.name == name) {
                    Some(known) if known.trouble.contains("database") && known.away => {}
                    other => return Err(format!("{replica}: {other:?}")),
                }
            }
            Ok(())
        };
        let waited_for = format!("{name} to be away");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until the adapter has noticed that its database has lost commits. One with a data directory logs `alarm`.
    /// The journal of a hosted one has gone back with the data, and the cluster refuses it.
    pub async fn wait_loss_noticed(&mut self, name: &str, alarm: &str) -> anyhow::Result<()> {
        match self.cluster.slot(&ProcessName::participant(name)) {
            Ok(_) => self.wait_adapter_logged(name, alarm).await,
            Err(_) => self.wait_trouble(name, "TV0020").await.map(drop),
        }
    }
}

fn log_of(cluster: &Cluster, name: &str) -> String {
    let read = |slot: &ProcessSlot| std::fs::read_to_string(slot.log()).unwrap_or_default();
    if let Ok(own) = cluster.slot(&ProcessName::participant(name)) {
        return read(own);
    }
    let logs: String = cluster.replicas().map(read).collect();
    let end = format!(" participant={name}\n");
    let lines = logs.split_inclusive('\n');
    lines.filter(|line| line.ends_with(&end)).collect()
}

/// Checks that the adapter does not work with the database at `url`, and that its reason contains `words`. Returns the
/// reason. An adapter with a data directory does not start. A replica does, and its status has the reason.
pub async fn refused_database(name: &str, url: &str, words: &str) -> anyhow::Result<String> {
    if !is_hosted() {
        return refused_start(name, url, &[], words).await;
    }
    let setup = Setup::new().databases([(name.to_owned(), url.to_owned())]);
    let mut setup = setup.hosted(&[name]);
    setup.config.replicas = 1;
    let mut system = System::of(Cluster::spawn_all(setup.config)?)?;
    system.wait_trouble(name, words).await
}

/// Checks that an adapter with a data directory and these `flags` does not start, and that its error contains `words`.
/// Returns the message of the error.
pub async fn refused_start(
    name: &str,
    url: &str,
    flags: &[&str],
    words: &str,
) -> anyhow::Result<String> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join(name).display().to_string();
    let (own, nobody) = (PortLease::take()?, PortLease::take()?);
    let [own, nobody] = [&own, &nobody].map(|port| port.address().to_string());
    let kind = match url.starts_with("mysql:") {
        true => "mariadb",
        false => "postgres",
    };
    let line = ["participant", kind, "--name", name, "--url", url];
    let places = ["--data", &data, "--listen", &own, "--replicas", &nobody];
    let output = run(&[&line[..], &places, flags].concat()).await?;
    let last = output.stderr.lines().next_back().unwrap_or_default();
    let report: serde_json::Value = serde_json::from_str(last).unwrap_or_default();
    let message = report["error"]["message"].as_str().unwrap_or_default();
    ensure!(
        output.status == Some(1) && message.contains(words),
        "{words}: {output:?}"
    );
    Ok(message.to_owned())
}
