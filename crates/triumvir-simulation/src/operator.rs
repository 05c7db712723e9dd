//! What the operator of a simulated cluster does: replaces lost replicas, as docs/run/replicas.md says, and completes
//! a restored cluster, as docs/run/disasters.md says.

use std::time::Duration;

use futures::future::join_all;
use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;
use triumvir_client::{Client, Failure};
use triumvir_replica::{Config, InitialCluster};
use triumvir_wire::v1::lost_request::Action;
use triumvir_wire::v1::{CloseRestore, DecideLost, Decision};

/// The pause before a step is repeated.
const AGAIN: Duration = Duration::from_millis(300);

/// Turns the settings of a lost replica into those of the replica `new`, which takes over its address. Returns the id
/// of the lost one.
pub(crate) fn succeed(config: &mut Config, new: u64) -> u64 {
    let lost = std::mem::replace(&mut config.replica, new);
    let members = config.initial_cluster.members().clone().into_iter();
    let members = members.map(|(id, address)| (if id == lost { new } else { id }, address));
    config.initial_cluster = InitialCluster::new(members).expect("the new id is free");
    config.join = true;
    lost
}

/// Replaces the replica `lost` by the one with these settings.
pub(crate) async fn replace(lost: u64, by: Config) {
    let members = by.initial_cluster.members();
    let client = Client::builder().replicas(members.values()).build();
    let client = client.expect("the addresses are valid");
    let (new, address) = (by.replica, &members[&by.replica]);
    insist(|| client.remove_member(lost, false)).await;
    insist(|| client.add_member(new, address)).await;
    insist(|| client.promote_member(new)).await;
}

/// Adds the other `replicas` to the first one, which is a restored cluster. Closes the restore as soon as the
/// cluster allows it.
pub(crate) async fn complete(replicas: Vec<Config>) {
    let address = |replica: &Config| replica.listen.to_string();
    let client = Client::builder().replicas(replicas.iter().map(address));
    let client = client.build().expect("the addresses are valid");
    let add = async {
        for new in &replicas[1..] {
            let address = address(new);
            insist(|| client.add_member(new.replica, &address)).await;
            insist(|| client.promote_member(new.replica)).await;
        }
    };
    tokio::join!(add, close(&client));
}

/// Decides by the toss of a coin whatever the restored cluster lists, until the restore can be closed.
pub(crate) async fn toss(client: Client, mut random: StdRng) {
    let without_missing = random.random_bool(0.7);
    let decide = async {
        loop {
            sleep(AGAIN).await;
            let listed = client.lost(None, "").await.unwrap_or_default();
            let decisions = listed.transactions.into_iter().map(|lost| {
                let outcome = [Decision::Commit, Decision::Abort][random.random_range(0..2)];
                let decide = DecideLost {
                    txn: lost.txn,
                    outcome: outcome.into(),
                    without_missing,
                };
                client.lost(Some(Action::Decide(decide)), "the toss of a coin")
            });
            join_all(decisions).await;
        }
    };
    tokio::select! {
        biased;
        () = close(&client) => {}
        () = decide => {}
    }
}

async fn close(client: &Client) {
    let close = Some(Action::Close(CloseRestore {
        without_missing: false,
    }));
    while let Err(failure) = client.lost(close.clone(), "as soon as possible").await
        // The answer to an earlier call was lost.
        && !is_closed(client).await
    {
        tracing::info!(%failure, "the operator tries again");
        sleep(AGAIN).await;
    }
}

/// Repeats a step until it succeeds.
async fn insist<T, F: Future<Output = Result<T, Failure>>>(step: impl Fn() -> F) {
    while let Err(failure) = step().await {
        tracing::info!(%failure, "the operator tries again");
        sleep(AGAIN).await;
    }
}

/// The state of a restored cluster begins with an open restore, so one replica that has it as closed is proof.
async fn is_closed(client: &Client) -> bool {
    let replicas = client.status().await.into_iter();
    let mut answers = replicas.filter_map(|one| one.status.ok());
    answers.any(|status| status.feature_level > 0 && !status.restore_unfinished)
}
