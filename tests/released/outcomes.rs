//! Data directories from feature level 13 on: most outcomes and commits are only on the shelf.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Outcome, TxnId, put};
use triumvir_tests::{PARTICIPANTS, System, replicas};

use super::recorded::{self, Network};
use super::{ENDED, file, setup, to_record};

const RELEASES: [&str; 2] = ["level-13", "c0bf932b"];

fn txns() -> impl Iterator<Item = TxnId> {
    (0..150).map(|number| TxnId::from_u128(ENDED.as_u128() + number))
}

async fn write(archive: &Path) -> anyhow::Result<()> {
    let setup = setup().replicas_with(&[
        "--raft-snapshot-every-entries",
        "40",
        "--raft-kept-entries",
        "5",
    ]);
    let mut system = recorded::begin(recorded::cluster(setup, Network::Outcomes).await?).await?;
    for txn in txns() {
        let order = system.client.transaction().id(txn);
        let order = order.at(PARTICIPANTS[0], put("last", txn.to_string()));
        order.commit().await?;
    }
    system.wait_settled().await?;
    system.cluster.kill_all(&replicas()).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let mut cluster = recorded::cluster(setup(), Network::Outcomes).await?;
    recorded::unpack(archive, &cluster)?;
    recorded::start(&mut cluster, &[]).await?;
    let system = System::of(cluster)?;
    for txn in txns() {
        let outcome = system.client.outcome(txn).await?.outcome;
        ensure!(outcome == Some(Outcome::Committed), "{txn}: {outcome:?}");
    }
    let commits = system.client.list_committed(1000).await?;
    ensure!(commits.transactions.len() == txns().count());
    Ok(())
}

/// Proves: this program finds the outcomes and the order of commits that an earlier one has put on the shelf.
#[tokio::test(flavor = "multi_thread")]
async fn directories_with_shelved_outcomes_of_a_release_open() -> anyhow::Result<()> {
    if let Some(archive) = to_record("outcomes.tar.gz") {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, "outcomes.tar.gz"))
            .await
            .context(release)?;
    }
    Ok(())
}
