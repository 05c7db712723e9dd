//! A journal of format 2 in MariaDB, with the markers of carried votes and the directories of its cluster. One commit has
//! ended. Of another, the log has only the record, and the database only the application's commit.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Applied, Branch, Outcome, TxnId, prepared};
use triumvir_testkit::Cluster;
use triumvir_tests::{System, replicas, wait};
use triumvir_wire::v1::{CarriedStatements, CarriedVotes};

use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases};
use super::{ENDED, OPEN, dumps, file, setup, to_record};
use crate::databases::mariadb::depot;

const RELEASES: [&str; 2] = ["level-14", "c0bf932b"];

const ARCHIVE: &str = "votes.tar.gz";

async fn cluster(databases: &Databases) -> anyhow::Result<Cluster> {
    let urls = DATABASES
        .map(str::to_owned)
        .into_iter()
        .zip(databases.urls());
    recorded::cluster(setup().databases(urls).hosted(&DATABASES), Network::Votes).await
}

async fn wait_offer(system: &System) -> anyhow::Result<CarriedStatements> {
    wait("the offer", async || {
        let begun = system.client.begin(vec![DATABASES[1].to_owned()]).await;
        Ok(begun
            .ok()
            .and_then(|mut all| all.participants.pop()?.carried)
            .ok_or("not yet"))
    })
    .await
}

/// Carries a sale. With `crashes`, the replicas are paused as soon as they have its record.
async fn sell(
    system: &mut System,
    databases: &Databases,
    txn: TxnId,
    crashes: bool,
) -> anyhow::Result<()> {
    let offer = wait_offer(system).await?;
    let fill = |all: &[String]| {
        all.join("; ")
            .replace("{txn}", &txn.to_string())
            .replace("{voters}", &offer.voter)
    };
    let first = Branch::mysql(DATABASES[1], txn).first.join("; ");
    let mut session = depot::session(&databases.urls()[1]).await?;
    session
        .rows(&format!(
            "{first}; insert into sold values ('{txn}'); {}",
            fill(&offer.vote)
        ))
        .await?;
    let votes = CarriedVotes::new([&offer], true);
    let request = system
        .client
        .transaction()
        .id(txn)
        .at(DATABASES[1], prepared());
    let request = request.votes(Some(votes), String::new());
    ensure!(system.client.record_votes(request, (txn, txn)).await == Applied::Applied);
    if crashes {
        replicas()
            .iter()
            .try_for_each(|one| system.cluster.pause(one))?;
    }
    Ok(session.rows(&fill(&offer.commit)).await.map(drop)?)
}

async fn write(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    let mut system = recorded::begin(cluster(&databases).await?).await?;
    sell(&mut system, &databases, ENDED, false).await?;
    system.wait_settled().await?;
    sell(&mut system, &databases, OPEN, true).await?;
    system.cluster.kill_all(&replicas()).await?;
    let rows = format!("select count(*) from triumvir_journal where txn = '{OPEN}'");
    ensure!(
        databases.each([&rows; 2]).await? == ["0"; 2],
        "a holder was faster: record again"
    );
    dumps::save(&databases, archive).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    dumps::load(&databases, archive).await?;
    let mut system = System::of(cluster(&databases).await?)?;
    recorded::unpack(archive, &system.cluster)?;
    dumps::start(&mut system, &[DATABASES[0]]).await?;
    system.wait_settled().await?;
    for txn in [ENDED, OPEN] {
        let described = system.client.describe(txn).await?;
        let is_plain = described
            .branches
            .iter()
            .all(|one| one.ended_otherwise.is_empty());
        let outcome = system.client.outcome(txn).await?.outcome;
        ensure!(
            outcome == Some(Outcome::Committed) && is_plain,
            "{described:?}"
        );
    }
    let row = format!(
        "use shop; select count(*) from triumvir_journal where txn = '{OPEN}' and committed"
    );
    ensure!(databases.mariadb.sql(&row).await? == "1");
    wait_offer(&system).await.map(drop)
}

/// Proves: a commit of which only the marker is left is finished, and the journal goes on.
#[tokio::test(flavor = "multi_thread")]
async fn carried_votes_of_a_release_hold() -> anyhow::Result<()> {
    if let Some(archive) = to_record(ARCHIVE) {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, ARCHIVE)).await.context(release)?;
    }
    Ok(())
}
