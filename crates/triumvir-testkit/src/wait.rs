//! Waits for conditions. Every wait fails after the configured deadline, or at once when a process
//! ends by itself.

use std::process::ExitStatus;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::ClusterError;
use crate::name::participant_of;
use crate::{Cluster, ProcessName, ProcessSlot, http, log, process};

/// The interval at which a condition is checked.
const PAUSE: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(400);
/// How often a restarted process may find its port taken before the wait fails.
const PORT_TAKEN_MAX: u32 = 100;

impl Cluster {
    /// Waits until every started replica reports that it is ready, all of them agree on a leader,
    /// and every started or hosted participant has a session with each of them.
    ///
    /// # Errors
    ///
    /// The deadline passed, or a process ended by itself.
    pub async fn wait_ready(&mut self) -> Result<(), ClusterError> {
        self.wait_until("the cluster to be ready", async |cluster| {
            cluster.ready().await
        })
        .await
    }

    /// Waits until all running replicas agree on a running leader. Returns its id.
    ///
    /// # Errors
    ///
    /// The deadline passed, or a process ended by itself.
    pub async fn wait_leader(&mut self) -> Result<u64, ClusterError> {
        self.wait_until("a leader", async |cluster| cluster.agreed_leader().await)
            .await
    }

    /// Waits until a process has ended, and returns its exit status.
    ///
    /// # Errors
    ///
    /// The process does not run, or the deadline passed.
    pub async fn wait_exit(&mut self, process: &ProcessName) -> Result<ExitStatus, ClusterError> {
        let at = self.position(process)?;
        let after = self.config.deadline;
        match tokio::time::timeout(after, self.slots[at].wait_exit()).await {
            Ok(ended) => ended,
            Err(_) => Err(self.timed_out(&format!("{process} to end"), "it still runs".to_owned())),
        }
    }

    /// Waits until a process is stopped, by [`Cluster::pause`] or by one of its failpoints.
    ///
    /// # Errors
    ///
    /// The cluster has no such process, or the deadline passed.
    pub async fn wait_stopped(&mut self, process: &ProcessName) -> Result<(), ClusterError> {
        self.wait_until(&format!("{process} to be stopped"), async |cluster| {
            let pid = cluster
                .slot(process)
                .map_err(|error| error.to_string())?
                .pid();
            let pid = pid.ok_or_else(|| "it does not run".to_owned())?;
            match process::is_stopped(pid) {
                true => Ok(()),
                false => Err("it still runs".to_owned()),
            }
        })
        .await
    }

    /// Repeats `probe` until it returns `Ok`. Its `Err` describes the state that it saw.
    ///
    /// # Errors
    ///
    /// The deadline passed, or a process ended by itself.
    pub async fn wait_until<T>(
        &mut self,
        waited_for: &str,
        mut probe: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, ClusterError> {
        let deadline = Instant::now() + self.config.deadline;
        let mut ports_taken = 0;
        let mut seen = "nothing yet".to_owned();
        loop {
            self.check_alive(&mut ports_taken)?;
            let began = Instant::now();
            match tokio::time::timeout_at(deadline, probe(self)).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(reason)) => seen = reason,
                Err(_) => return Err(self.timed_out(waited_for, seen)),
            }
            // A probe that starts programs must leave CPU time for what it waits for.
            let pause = (4 * began.elapsed()).clamp(PAUSE, PAUSE_MAX);
            if Instant::now() + pause >= deadline {
                return Err(self.timed_out(waited_for, seen));
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Fails if a process has ended by itself. Exception: a restarted process that found its port
    /// taken is started again. The first process of a slot is not started again here, because
    /// [`Cluster::start`] then starts the whole cluster again with other ports.
    fn check_alive(&mut self, ports_taken: &mut u32) -> Result<(), ClusterError> {
        for at in 0..self.slots.len() {
            let Err(error) = self.slots[at].check_alive() else {
                continue;
            };
            let restarted = self.slots[at].exit().is_some();
            let ClusterError::Exited {
                port_taken: true, ..
            } = &error
            else {
                return Err(error);
            };
            *ports_taken += 1;
            if !restarted || *ports_taken > PORT_TAKEN_MAX {
                return Err(error);
            }
            self.slots[at].clear();
            self.spawn_at(at)?;
        }
        Ok(())
    }

    async fn ready(&self) -> Result<(), String> {
        for slot in self.replicas().filter(|slot| slot.is_started()) {
            let process = slot.name();
            match http::get(slot.http_address(), "/readyz").await {
                Ok(response) if response.status == 200 => {}
                Ok(response) => {
                    return Err(format!(
                        "{process} answers {}: {}",
                        response.status, response.body
                    ));
                }
                Err(error) => return Err(format!("{process}: {}", chain(&error))),
            }
        }
        self.agreed_leader().await?;
        self.sessions().await
    }

    async fn agreed_leader(&self) -> Result<u64, String> {
        let mut leaders = Vec::new();
        for slot in self.replicas().filter(|slot| slot.is_started()) {
            let process = slot.name();
            let status = self.status(process).await.map_err(|error| chain(&error))?;
            let leader = status
                .leader
                .ok_or_else(|| format!("{process} knows no leader"))?;
            leaders.push((leader, status.term));
        }
        match leaders.first() {
            Some(first) if leaders.iter().any(|other| other != first) => {
                Err(format!("leaders (and terms) by replica: {leaders:?}"))
            }
            Some((leader, _)) if !self.is_started(&ProcessName::Replica(*leader)) => Err(format!(
                "replica {leader} is known as the leader but does not run"
            )),
            Some((leader, _)) => Ok(*leader),
            None => Err("no replica runs".to_owned()),
        }
    }

    fn is_started(&self, process: &ProcessName) -> bool {
        self.slot(process).is_ok_and(ProcessSlot::is_started)
    }

    async fn sessions(&self) -> Result<(), String> {
        for slot in self.replicas().filter(|slot| slot.is_started()) {
            let process = slot.name();
            let status = self.status(process).await.map_err(|error| chain(&error))?;
            let started = self.participants().filter(|slot| slot.is_started());
            let started = started.filter_map(|slot| match slot.name() {
                ProcessName::Participant(name) => Some(name),
                ProcessName::Replica(_) => None,
            });
            for name in started.chain(&self.config.hosted) {
                let live = status.participants.iter().any(|known| {
                    known.name == participant_of(name) && known.session && !known.replaced
                });
                if !live {
                    return Err(format!("participant {name} has no session to {process}"));
                }
            }
        }
        Ok(())
    }

    /// The error of a wait that timed out. Also keeps the cluster's folder, because the error names it.
    fn timed_out(&mut self, waited_for: &str, seen: String) -> ClusterError {
        self.keep();
        let mut tails = String::new();
        for slot in &self.slots {
            let tail = log::tail(slot.log(), 0);
            tails.push_str(&format!("the end of the log of {}:\n{tail}\n", slot.name()));
        }
        ClusterError::TimedOut {
            waited_for: waited_for.to_owned(),
            after: self.config.deadline,
            seen,
            folder: self.folder().to_owned(),
            tails,
        }
    }
}

/// An error and its sources on one line.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut below = error.source();
    while let Some(source) = below {
        text.push_str(&format!(": {source}"));
        below = source.source();
    }
    text
}
