//! Journals of format 2 in PostgreSQL and in MariaDB, with the rows of carried votes and the directories of their cluster.
//! One commit has ended. Of another, the log has the record, MariaDB the commit, and PostgreSQL only the acceptance.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_client::{Applied, Branch, Outcome, TxnId, draw_txn, prepared};
use triumvir_testkit::Cluster;
use triumvir_tests::{System, replicas, wait};
use triumvir_wire::v1::{CarriedStatements, CarriedVotes};

use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases};
use super::{ENDED, OPEN, dumps, file, setup, to_record};
use crate::databases::carried::rig::Session;

/// No release has this format yet.
const RELEASES: [&str; 1] = ["level-14"];

const ARCHIVE: &str = "votes.tar.gz";

async fn cluster(databases: &Databases) -> anyhow::Result<Cluster> {
    let urls = DATABASES
        .map(str::to_owned)
        .into_iter()
        .zip(databases.urls());
    recorded::cluster(setup().databases(urls).hosted(&DATABASES), Network::Votes).await
}

async fn wait_offers(system: &System) -> anyhow::Result<Vec<CarriedStatements>> {
    wait("both offers", async || {
        let begun = system
            .client
            .begin(DATABASES.map(String::from).into())
            .await;
        let offers = begun.map(|all| {
            all.participants
                .into_iter()
                .filter_map(|one| one.carried)
                .collect::<Vec<_>>()
        });
        Ok(offers.ok().filter(|all| all.len() == 2).ok_or("not yet"))
    })
    .await
}

/// Carries a sale as far as its commit in MariaDB. With `crashes`, the replicas are paused as soon as they have its record.
async fn sell(
    system: &mut System,
    databases: &Databases,
    txn: TxnId,
    crashes: bool,
) -> anyhow::Result<()> {
    let offers = wait_offers(system).await?;
    let mut voters: Vec<_> = offers.iter().map(|offer| &*offer.voter).collect();
    voters.sort_unstable();
    let voters = voters.concat();
    let fill = |text: &str| {
        text.replace("{txn}", &txn.to_string())
            .replace("{voters}", &voters)
    };
    let first = [
        "BEGIN".to_owned(),
        Branch::mysql(DATABASES[1], txn).first.join("; "),
    ];
    let mut sessions = Vec::new();
    for ((url, first), offer) in databases.urls().iter().zip(first).zip(&offers) {
        let mut session = Session::open(url).await?;
        let vote = fill(&offer.vote.join("; "));
        session
            .run(&format!(
                "{first}; insert into sold values ('{txn}'); {vote}"
            ))
            .await?;
        sessions.push(session);
    }
    let request = DATABASES
        .into_iter()
        .fold(system.client.transaction(), |all, name| {
            all.at(name, prepared())
        });
    let votes = CarriedVotes {
        voters: voters.clone(),
        proved: true,
    };
    let request = request.id(txn).votes(Some(votes), String::new());
    ensure!(system.client.record_votes(request, (txn, txn)).await == Applied::Applied);
    if crashes {
        replicas()
            .iter()
            .try_for_each(|one| system.cluster.pause(one))?;
    }
    sessions[0].run(&fill(&offers[0].accept)).await?;
    sessions[1]
        .run(&fill(&offers[1].commit.join("; ")))
        .await
        .map(drop)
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
    // A dump has no prepared work.
    let voters = format!(
        "use shop; select lpad(-connection div 10000000000, 6, '0') from triumvir_branch where txn = '{OPEN}'"
    );
    let voters = databases.mariadb.sql(&voters).await?;
    let work = format!(
        "insert into sold values ('{OPEN}'); insert into triumvir_vote values ('postgres', '{OPEN}', 1, false)"
    );
    let prepare = format!("prepare transaction 'triumvir/postgres/{OPEN}/_{voters}'");
    databases
        .postgres
        .psql("postgres", &["begin", &work, &prepare])
        .await?;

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
    ensure!(databases.sold().await? == [OPEN.to_string(), String::new()]);
    wait_offers(&system).await?;
    let next = draw_txn();
    databases.prepare_postgres(next, 5000).await?;
    let sale = system
        .client
        .transaction()
        .id(next)
        .at(DATABASES[0], prepared());
    Ok(sale.commit().await.map(drop)?)
}

/// Proves: a commit of which only the rows of an application are left is finished, and the journals go on.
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
