//! A running cluster: starts its processes, and kills, pauses, restarts or cuts off each of them.

use std::ffi::OsString;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitStatus;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::certificates::Certificates;
use crate::error::ClusterError;
use crate::links::Links;
use crate::process_group::ProcessGroup;
use crate::proxy::Proxy;
use crate::{ClusterConfig, Faults, PortLease, ProcessName, ProcessSlot, Usage};

/// How often a start is repeated with other ports after another process took one of them.
const STARTS_MAX: u32 = 5;

/// Replicas and participants, each a process on this machine that listens on 127.0.0.1.
///
/// Dropping the cluster kills every process with SIGKILL and removes the folder. The folder is kept
/// if the configuration says so, after a wait that timed out, and when the thread panics. The
/// processes also die with the current process, even if nothing is dropped.
#[derive(Debug)]
pub struct Cluster {
    pub(crate) config: ClusterConfig,
    /// Declared before `group` and `folder`, so that the processes end first when this is dropped.
    pub(crate) slots: Vec<ProcessSlot>,
    group: ProcessGroup,
    /// The proxies of the replicas, in their order. Empty if the configuration asks for none.
    pub(crate) proxies: Vec<Proxy>,
    links: Links,
    pub(crate) certificates: Certificates,
    folder: TempDir,
}

impl Cluster {
    /// Starts every process and waits until the cluster is ready, see [`Cluster::wait_ready`].
    ///
    /// # Errors
    ///
    /// A process could not be started, a process ended by itself, or the deadline passed. The
    /// folder is kept.
    pub async fn start(config: ClusterConfig) -> Result<Self, ClusterError> {
        let started = Self::start_and(config, async |_| ()).await;
        started.map(|(cluster, ())| cluster)
    }

    /// The same, and calls `begin` while the cluster is not ready yet. If a port turns out to be taken, all starts again.
    ///
    /// # Errors
    ///
    /// As for [`Cluster::start`].
    pub async fn start_and<T>(
        config: ClusterConfig,
        begin: impl AsyncFn(&Self) -> T,
    ) -> Result<(Self, T), ClusterError> {
        let mut starts = 1;
        loop {
            let mut cluster = Self::spawn_all(config.clone())?;
            let begun = begin(&cluster).await;
            match cluster.wait_ready().await {
                Ok(()) => return Ok((cluster, begun)),
                Err(ClusterError::Exited {
                    port_taken: true, ..
                }) if starts < STARTS_MAX => starts += 1,
                Err(error) => {
                    cluster.keep();
                    return Err(error);
                }
            }
        }
    }

    /// Starts every process without waiting for it.
    ///
    /// # Errors
    ///
    /// A process could not be started.
    pub fn spawn_all(config: ClusterConfig) -> Result<Self, ClusterError> {
        let mut cluster = Self::new(config)?;
        for at in 0..cluster.slots.len() {
            cluster.spawn_at(at)?;
        }
        Ok(cluster)
    }

    /// Creates the folder and the slot of every process, but starts none. [`Cluster::restart`] does that.
    ///
    /// # Errors
    ///
    /// The folder cannot be created, or no port is free.
    pub fn new(config: ClusterConfig) -> Result<Self, ClusterError> {
        let parent = config.parent.clone().unwrap_or_else(std::env::temp_dir);
        let folder = tempfile::Builder::new()
            .prefix("triumvir-")
            .disable_cleanup(config.keep)
            .tempdir_in(&parent)
            .map_err(|source| ClusterError::Folder {
                path: parent,
                source,
            })?;
        let replicas = (1..=config.replicas).map(ProcessName::Replica);
        let databases = config.databases.keys();
        let databases = databases.filter(|name| !config.hosted.contains(*name));
        let participants = config.participants.iter().chain(databases).cloned();
        let participants = participants.map(ProcessName::Participant);
        let slots = replicas
            .chain(participants)
            .map(|process| ProcessSlot::new(process, folder.path()))
            .collect::<Result<Vec<_>, _>>()?;
        let links = Links::default();
        let proxies = slots
            .iter()
            .filter(|slot| config.proxies && slot.name().is_replica());
        let proxies = proxies
            .map(|slot| Proxy::start(slot.name().clone(), slot.address(), links.clone()))
            .collect::<Result<_, _>>()?;
        let certificates = Certificates::new(&config.name, folder.path())?;
        Ok(Self {
            certificates,
            proxies,
            links,
            group: ProcessGroup::new().map_err(ClusterError::ProcessGroup)?,
            config,
            slots,
            folder,
        })
    }

    /// The folder that holds all data folders and logs.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Keeps the folder when the cluster is dropped.
    pub fn keep(&mut self) {
        self.folder.disable_cleanup(true);
    }

    /// Every process slot, replicas first.
    pub fn slots(&self) -> &[ProcessSlot] {
        &self.slots
    }

    /// The slot of one process.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn slot(&self, process: &ProcessName) -> Result<&ProcessSlot, ClusterError> {
        let found = self.slots.iter().find(|slot| slot.name() == process);
        found.ok_or_else(|| ClusterError::Unknown(process.clone()))
    }

    /// The gRPC addresses of all replicas, running or not.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.replicas().map(ProcessSlot::address).collect()
    }

    /// The slots of the replicas.
    pub fn replicas(&self) -> impl Iterator<Item = &ProcessSlot> {
        self.slots.iter().filter(|slot| slot.name().is_replica())
    }

    /// The slots of the participants.
    pub fn participants(&self) -> impl Iterator<Item = &ProcessSlot> {
        self.slots.iter().filter(|slot| !slot.name().is_replica())
    }

    /// Kills a process with SIGKILL and waits until it has ended. Works on paused processes too.
    ///
    /// # Errors
    ///
    /// The process does not run.
    pub async fn kill(&mut self, process: &ProcessName) -> Result<ExitStatus, ClusterError> {
        self.signal(process, Signal::SIGKILL)?;
        self.wait_exit(process).await
    }

    /// Kills several processes at once: signals all of them before it waits for the first.
    ///
    /// # Errors
    ///
    /// One of them does not run.
    pub async fn kill_all(&mut self, processes: &[ProcessName]) -> Result<(), ClusterError> {
        for process in processes {
            self.signal(process, Signal::SIGKILL)?;
        }
        for process in processes {
            self.wait_exit(process).await?;
        }
        Ok(())
    }

    /// Sends SIGTERM to a process. Does not wait for its end, see [`Cluster::wait_exit`].
    ///
    /// # Errors
    ///
    /// The process does not run.
    pub fn terminate(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        self.signal(process, Signal::SIGTERM)
    }

    /// Sends SIGTERM to every running process and waits until all have ended.
    ///
    /// # Errors
    ///
    /// A process could not be signalled, did not end before the deadline, or ended with an error.
    /// In the last two cases the folder is kept.
    pub async fn shut_down(mut self) -> Result<(), ClusterError> {
        let running = self.slots.iter().filter(|slot| slot.is_started());
        let running: Vec<_> = running.map(|slot| slot.name().clone()).collect();
        for process in &running {
            self.terminate(process)?;
        }
        for process in running {
            let status = self.wait_exit(&process).await?;
            if !status.success() {
                self.keep();
                let tail = self.slot(&process)?.log_tail();
                let port_taken = false;
                return Err(ClusterError::Exited {
                    process,
                    status,
                    tail,
                    port_taken,
                });
            }
        }
        Ok(())
    }

    /// Stops a process with SIGSTOP. It keeps its ports and connections but does nothing.
    ///
    /// # Errors
    ///
    /// The process does not run.
    pub fn pause(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        self.signal(process, Signal::SIGSTOP)
    }

    /// Resumes a paused process.
    ///
    /// # Errors
    ///
    /// The process does not run.
    pub fn resume(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        self.signal(process, Signal::SIGCONT)
    }

    /// Holds back everything that replica `from` sends to replica `to`, until [`Cluster::heal`].
    /// Existing connections stay open in the other direction. New connections between these two
    /// replicas cannot be established, since that needs both directions.
    ///
    /// # Errors
    ///
    /// There is no such process, or the cluster has no proxies.
    pub fn cut(&mut self, from: &ProcessName, to: &ProcessName) -> Result<(), ClusterError> {
        for process in [from, to] {
            self.position(process)?;
        }
        if self.proxies.is_empty() {
            return Err(ClusterError::NoProxies);
        }
        self.links.cut(from, to);
        Ok(())
    }

    /// Undoes every [`Cluster::cut`]. Connections that still exist deliver what was held back.
    pub fn heal(&mut self) {
        self.links.heal();
    }

    /// Closes every connection between replicas. New ones can be opened at once.
    ///
    /// # Errors
    ///
    /// The cluster has no proxies.
    pub fn break_connections(&mut self) -> Result<(), ClusterError> {
        if self.proxies.is_empty() {
            return Err(ClusterError::NoProxies);
        }
        self.links.break_all();
        Ok(())
    }

    /// Starts a process that does not run, with its previous folder and ports, without waiting for it.
    ///
    /// # Errors
    ///
    /// The process runs already, or the binary cannot be started.
    pub fn restart(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        self.spawn_at(at)
    }

    /// Removes the data folder of a stopped process, as if its disk were lost.
    ///
    /// # Errors
    ///
    /// The process runs, or the folder cannot be removed.
    pub fn wipe(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        let slot = self.slot(process)?;
        if slot.is_started() {
            return Err(ClusterError::Running(process.clone()));
        }
        std::fs::remove_dir_all(slot.folder()).map_err(|source| ClusterError::Folder {
            path: slot.folder().to_owned(),
            source,
        })
    }

    /// Adds a slot for one more process without starting it and without a proxy. For a replica,
    /// call [`Cluster::set_command`] before [`Cluster::restart`]: the initial cluster does not
    /// contain it.
    ///
    /// # Errors
    ///
    /// There is such a slot already, or no port is free.
    pub fn add_slot(&mut self, process: ProcessName) -> Result<&ProcessSlot, ClusterError> {
        if self.position(&process).is_ok() {
            return Err(ClusterError::Running(process));
        }
        self.slots
            .push(ProcessSlot::new(process, self.folder.path())?);
        Ok(self.slots.last().expect("it was just added"))
    }

    /// Sets the arguments with which a process is started from now on. Addresses, folder and the
    /// extra arguments of the configuration are appended.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn set_command(
        &mut self,
        process: &ProcessName,
        command: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        let command = command.into_iter().map(Into::into).collect();
        self.slots[at].set_command(command);
        Ok(())
    }

    /// Adds arguments to the command line of every participant that is started from now on.
    pub fn add_participant_args(&mut self, args: impl IntoIterator<Item = impl Into<OsString>>) {
        let args = args.into_iter().map(Into::into);
        self.config.participant_args.extend(args);
    }

    /// Sets [`ClusterConfig::args_of`] for the processes of `participant` that are started from now on.
    pub fn set_args_of(&mut self, participant: &str, args: &[&str]) {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        self.config.args_of.insert(participant.to_owned(), args);
    }

    /// Gives the address of a stopped process to a new one, which gets a folder and a command line of its own. Does
    /// not start it.
    ///
    /// # Errors
    ///
    /// The process runs, or the cluster has no such process.
    pub fn hand_over(
        &mut self,
        process: &ProcessName,
        to: ProcessName,
        command: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        if self.slots[at].is_started() {
            return Err(ClusterError::Running(process.clone()));
        }
        let command = command.into_iter().map(Into::into).collect();
        self.slots[at].hand_over(to, self.folder.path(), command);
        Ok(())
    }

    /// Lets a process run another binary from its next start on.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn set_binary(
        &mut self,
        process: &ProcessName,
        binary: impl Into<std::path::PathBuf>,
    ) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        self.slots[at].set_binary(binary.into());
        Ok(())
    }

    /// Lets a process listen at this address from its next start on.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn set_address(
        &mut self,
        process: &ProcessName,
        address: PortLease,
    ) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        self.slots[at].set_address(address);
        Ok(())
    }

    /// Injects these faults into the next start of a process, and only into that one. They replace
    /// the faults of the configuration.
    ///
    /// # Errors
    ///
    /// The cluster has no such process.
    pub fn set_next_faults(
        &mut self,
        process: &ProcessName,
        faults: Faults,
    ) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        self.slots[at].set_next_faults(faults);
        Ok(())
    }

    /// Removes the slot of a stopped process, so that no wait includes it any more.
    ///
    /// # Errors
    ///
    /// The process runs, or the cluster has no such process.
    pub fn remove_slot(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        let at = self.position(process)?;
        if self.slots[at].is_started() {
            return Err(ClusterError::Running(process.clone()));
        }
        self.slots.remove(at);
        Ok(())
    }

    /// The processor time of every process, in the order of [`Cluster::slots`].
    ///
    /// # Errors
    ///
    /// /proc cannot be read.
    pub fn usage(&self) -> Result<Vec<(ProcessName, Usage)>, ClusterError> {
        let usage = |slot: &ProcessSlot| Ok((slot.name().clone(), slot.usage()?));
        self.slots.iter().map(usage).collect()
    }

    pub(crate) fn position(&self, process: &ProcessName) -> Result<usize, ClusterError> {
        let found = self.slots.iter().position(|slot| slot.name() == process);
        found.ok_or_else(|| ClusterError::Unknown(process.clone()))
    }

    pub(crate) fn spawn_at(&mut self, at: usize) -> Result<(), ClusterError> {
        let args = self.command_line(&self.slots[at])?;
        self.slots[at].spawn(&self.config, &self.group, &args)?;
        let slot = &self.slots[at];
        if let Some(pid) = slot.pid() {
            self.links.started(slot.name(), pid);
        }
        Ok(())
    }

    fn signal(&self, process: &ProcessName, signal: Signal) -> Result<(), ClusterError> {
        self.slot(process)?.signal(signal)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.keep();
            // The test has failed already; an error while printing changes nothing.
            let path = self.folder().display();
            let _ = writeln!(std::io::stderr(), "the cluster's folder is kept: {path}");
        }
    }
}
