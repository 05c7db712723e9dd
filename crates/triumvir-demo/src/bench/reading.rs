//! Reads metrics and processor times before and after a measurement, and computes the difference.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::{Instant, sleep};
use triumvir_client::{Client, Code};
use triumvir_terminal::failure::Failure;
use triumvir_testkit::{Cluster, Histogram, Metrics, Usage};

const ELECTION_MAX: Duration = Duration::from_secs(5);

/// Names of the replicas' metrics.
mod names {
    pub(super) const PHASE: &str = "triumvir_phase_seconds";
    pub(super) const FSYNC: &str = "triumvir_storage_fsync_seconds";
    pub(super) const BATCH: &str = "triumvir_batch_records";
    /// Only replicas have this metric.
    pub(super) const TERM: &str = "triumvir_raft_term";
}

/// The phases of a transaction at the leader, in order.
pub(super) const PHASES: [&str; 4] = ["prepare", "record", "ack", "total"];

/// The key for the sum over all replicas.
pub(super) const REPLICAS: &str = "replicas";
/// The key for the sum over all participants.
pub(super) const PARTICIPANTS: &str = "participants";

/// All values at one time.
#[derive(Clone, Debug, Default)]
pub(super) struct Reading {
    /// Processor time of each process on this machine.
    usage: BTreeMap<String, Usage>,
    /// Times by phase, over all replicas.
    phases: BTreeMap<&'static str, Histogram>,
    /// The number of fsyncs, for [`REPLICAS`] and [`PARTICIPANTS`].
    fsyncs: BTreeMap<&'static str, f64>,
    /// Records per proposed batch, over all replicas.
    batches: Histogram,
    /// The index of the last entry in the leader's log.
    last_log: u64,
}

/// The difference of two readings.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Difference {
    /// Processor time of each process.
    pub(super) usage: BTreeMap<String, Duration>,
    /// Times by phase, in seconds.
    pub(super) phases: BTreeMap<&'static str, Histogram>,
    /// The number of fsyncs, for [`REPLICAS`] and [`PARTICIPANTS`].
    pub(super) fsyncs: BTreeMap<&'static str, f64>,
    /// The number of new log entries.
    pub(super) entries: u64,
    /// The average number of records in a proposed batch.
    pub(super) records_per_batch: Option<f64>,
}

impl Reading {
    /// Reads the metrics at the addresses `http`, and the processor times of this process and of
    /// the processes of `cluster`.
    ///
    /// # Errors
    ///
    /// A process of the cluster has exited, or there is no leader.
    pub(super) async fn take(
        client: &Client,
        http: &[SocketAddr],
        cluster: Option<&Cluster>,
    ) -> anyhow::Result<Self> {
        let mut reading = Self {
            last_log: last_log(client).await?,
            ..Self::default()
        };
        for address in http {
            let response = triumvir_testkit::get(*address, "/metrics").await?;
            reading.add(&Metrics::parse(&response.body));
        }
        for (who, usage) in cluster
            .map(Cluster::usage)
            .transpose()?
            .into_iter()
            .flatten()
        {
            reading.usage.insert(who.to_string(), usage);
        }
        let own = Usage::of_self().context("reading the CPU time of this process")?;
        reading.usage.insert("bench client".to_owned(), own);
        Ok(reading)
    }

    fn add(&mut self, metrics: &Metrics) {
        for phase in PHASES {
            if let Some(histogram) = metrics.histogram(names::PHASE, &[("phase", phase)]) {
                let sum = self.phases.entry(phase).or_default();
                *sum = sum.plus(&histogram);
            }
        }
        if let Some(fsyncs) = metrics.histogram(names::FSYNC, &[]) {
            let is_replica = metrics.value(names::TERM, &[]).is_some();
            let kind = if is_replica { REPLICAS } else { PARTICIPANTS };
            *self.fsyncs.entry(kind).or_insert(0.0) += fsyncs.count;
        }
        if let Some(batches) = metrics.histogram(names::BATCH, &[]) {
            self.batches = self.batches.plus(&batches);
        }
    }

    /// The difference to an earlier reading.
    pub(super) fn since(&self, earlier: &Self) -> Difference {
        let usage = self.usage.iter().map(|(name, usage)| {
            let before = earlier.usage.get(name).copied().unwrap_or_default();
            (name.clone(), (*usage - before).total())
        });
        let phases = self.phases.iter().map(|(phase, histogram)| {
            let before = earlier.phases.get(phase).cloned().unwrap_or_default();
            (*phase, histogram.since(&before))
        });
        let fsyncs = self.fsyncs.iter().map(|(kind, count)| {
            let before = earlier.fsyncs.get(kind).copied().unwrap_or(0.0);
            (*kind, (count - before).max(0.0))
        });
        Difference {
            usage: usage.collect(),
            phases: phases.collect(),
            fsyncs: fsyncs.collect(),
            entries: self.last_log.saturating_sub(earlier.last_log),
            records_per_batch: self.batches.since(&earlier.batches).mean(),
        }
    }
}

/// The index of the leader's last entry. Waits for an election that has just begun.
async fn last_log(client: &Client) -> anyhow::Result<u64> {
    let until = Instant::now() + ELECTION_MAX;
    while Instant::now() < until {
        if let Some(index) = last_log_of_leader(client).await? {
            return Ok(index);
        }
        sleep(Duration::from_millis(100)).await;
    }
    Err(Failure::from(triumvir_client::Failure::from(Code::NoLeader)).into())
}

async fn last_log_of_leader(client: &Client) -> anyhow::Result<Option<u64>> {
    let replicas = client.status().await;
    let failures = replicas
        .iter()
        .filter_map(|replica| replica.status.as_ref().err());
    if failures.clone().count() == replicas.len()
        && let Some(failure) = failures.last()
    {
        return Err(Failure::from(failure.clone()).into());
    }
    let answers = replicas
        .iter()
        .filter_map(|replica| replica.status.as_ref().ok());
    let leading = answers.filter(|status| status.leader == Some(status.replica));
    let leader = leading.max_by_key(|status| status.term);
    Ok(leader.map(|status| status.last_log))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
# TYPE triumvir_phase_seconds histogram
triumvir_phase_seconds_bucket{phase=\"ack\",le=\"0.001\"} COUNT
triumvir_phase_seconds_bucket{phase=\"ack\",le=\"+Inf\"} COUNT
triumvir_phase_seconds_sum{phase=\"ack\"} 0.5
triumvir_phase_seconds_count{phase=\"ack\"} COUNT
# TYPE triumvir_storage_fsync_seconds histogram
triumvir_storage_fsync_seconds_bucket{le=\"+Inf\"} COUNT
triumvir_storage_fsync_seconds_sum 0.5
triumvir_storage_fsync_seconds_count COUNT
";
    const TERM: &str = "# TYPE triumvir_raft_term gauge\ntriumvir_raft_term 3\n";

    /// Two replicas and a participant.
    fn reading(count: u32, last_log: u64) -> Reading {
        let text = TEXT.replace("COUNT", &count.to_string());
        let mut reading = Reading {
            last_log,
            ..Reading::default()
        };
        reading.add(&Metrics::parse(&format!("{TERM}{text}")));
        reading.add(&Metrics::parse(&format!("{TERM}{text}")));
        reading.add(&Metrics::parse(&text));
        reading
    }

    #[test]
    fn the_difference_has_the_sums_over_all_processes() {
        let difference = reading(30, 100).since(&reading(10, 60));
        let fsyncs = BTreeMap::from([(REPLICAS, 40.0), (PARTICIPANTS, 20.0)]);
        assert_eq!(difference.fsyncs, fsyncs);
        assert_eq!(difference.entries, 40);
        assert_eq!(difference.phases["ack"].count, 60.0);
        assert_eq!(difference.records_per_batch, None);
    }

    #[test]
    fn without_metrics_the_difference_is_empty() {
        let difference = Reading::default().since(&Reading::default());
        assert!(difference.fsyncs.is_empty());
        assert!(difference.phases.is_empty());
    }
}
