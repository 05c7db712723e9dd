//! Asks the replicas for their state. One that hangs does not hold up who needs only one answer.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Applied, Code, Failure, limits, v1};

use crate::replicas::{Replica, Replicas};
use crate::stub::timed;
use crate::{Client, ReplicaStatus};

/// For how long a replica is asked alone, before the others are asked, too.
const HEAD_START: Duration = Duration::from_millis(200);
/// How long the leader's answer may take after that of another replica, and how long the search for a replica may take.
const PATIENCE: Duration = Duration::from_secs(1);

impl Client {
    /// The state of the cluster, from every replica that this client knows. Calls all replicas at
    /// the same time, and does not repeat failed calls.
    pub async fn status(&self) -> Vec<ReplicaStatus> {
        let ask = |replica: Replica| async move {
            ReplicaStatus {
                status: ask(&replica, self.timeout()).await,
                address: replica.given,
            }
        };
        join_all(self.replicas().all().into_iter().map(ask)).await
    }

    /// The state of the cluster, from the replica that has applied the most log entries. Unlike [`Client::status`], this
    /// does not wait for a replica that hangs.
    ///
    /// # Errors
    ///
    /// No replica answered.
    pub async fn newest_status(&self) -> Result<v1::StatusResponse, Failure> {
        let replicas = self.replicas().all();
        let asked = replicas.iter().map(|replica| ask(replica, self.timeout()));
        let mut answers: FuturesUnordered<_> = asked.collect();
        let mut newest = loop {
            match answers.next().await.unwrap_or(Err(Code::NoAnswer.into())) {
                Ok(status) => break status,
                Err(failure) if answers.is_empty() => return Err(failure),
                Err(_) => {}
            }
        };
        let leads = |status: &v1::StatusResponse| {
            status.leader == Some(status.replica) && status.unready.is_empty()
        };
        let until = Instant::now() + PATIENCE;
        while !leads(&newest)
            && let Ok(Some(answer)) = timeout_at(until, answers.next()).await
        {
            if let Some(status) = answer.ok().filter(|one| one.applied >= newest.applied) {
                newest = status;
            }
        }
        Ok(newest)
    }
}

/// Prefers the replica that answers first. Takes at most half of the time until `deadline`.
pub(crate) async fn prefer_responsive(replicas: &Replicas, deadline: Instant) {
    let time = PATIENCE.min(deadline.saturating_duration_since(Instant::now()) / 2);
    let first = &replicas.current().address;
    let probe = |replica: Replica| async move {
        if replica.address != *first {
            sleep(HEAD_START.min(time / 2)).await;
        }
        (ask(&replica, time).await, replica)
    };
    let mut answers: FuturesUnordered<_> = replicas.all().into_iter().map(probe).collect();
    let search = async {
        while let Some((answer, replica)) = answers.next().await {
            if answer.is_ok() {
                return replicas.prefer(&replica);
            }
        }
    };
    let _ = timeout(time, search).await;
}

pub(crate) async fn ask(replica: &Replica, time: Duration) -> Result<v1::StatusResponse, Failure> {
    let mut client = ClusterClient::new(replica.channel.clone())
        .max_decoding_message_size(limits::RESPONSE_BYTES_MAX);
    match timeout(time, client.status(timed(v1::StatusRequest {}, time))).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Failure::from_status(&status).with_applied(Applied::NotApplied)),
        Err(_) => Err(Code::NoAnswer.into()),
    }
}
