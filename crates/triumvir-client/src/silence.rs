//! Leaves a replica that hangs as soon as another one leads. The connection's keepalive would notice it seconds later.

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use triumvir_wire::{Code, Failure};

use crate::replicas::{Replica, Replicas};
use crate::status::ask;

/// A call that takes less than this causes no other.
const PATIENCE: Duration = Duration::from_millis(300);
/// The pause between two questions, and how long the replica has for its own answer before the others are asked.
const PAUSE: Duration = Duration::from_millis(100);
/// How long one question may take.
const QUESTION_MAX: Duration = Duration::from_secs(5);

/// When a replica was last found to hang. Locked by the one call that asks on behalf of all.
#[derive(Debug, Default)]
pub(crate) struct Silence(Mutex<Option<Instant>>);

/// Waits for a call at `replica`. Gives it up if that does not even tell its status, and another replica says that it leads.
/// That one is called next.
pub(crate) async fn unless_replaced<T>(
    replicas: &Replicas,
    replica: &Replica,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    tokio::select! {
        biased;
        answer = call => answer,
        failure = replaced(replicas, replica) => Err(failure.into()),
    }
}

async fn replaced(replicas: &Replicas, replica: &Replica) -> Failure {
    let began = Instant::now();
    sleep(PATIENCE).await;
    Box::pin(async {
        let mut found = replica.silence.0.lock().await;
        while found.is_none_or(|found| found < began) {
            sleep(PAUSE).await;
            tokio::select! {
                _ = ask(replica, QUESTION_MAX) => sleep(PATIENCE).await,
                leader = other_leader(replicas, replica) => {
                    replicas.prefer(&leader);
                    *found = Some(Instant::now());
                }
            }
        }
    })
    .await;
    let detail = format!(
        "{} does not answer, and another replica leads",
        replica.given
    );
    Failure::new(Code::Transport, detail)
}

async fn other_leader(replicas: &Replicas, silent: &Replica) -> Replica {
    loop {
        sleep(PAUSE).await;
        let leads = |other: Replica| async move {
            let status = ask(&other, QUESTION_MAX).await.ok()?;
            (status.leader == Some(status.replica)).then_some(other)
        };
        let others = replicas.all().into_iter();
        let others = others.filter(|other| other.address != silent.address);
        let answers: FuturesUnordered<_> = others.map(leads).collect();
        let mut leaders = answers.filter_map(std::future::ready);
        if let Ok(Some(leader)) = timeout(PATIENCE, leaders.next()).await {
            return leader;
        }
    }
}
