//! The extended `triumvir_outbox` in PostgreSQL and in MariaDB, with the journals and the directories of their cluster. Each has
//! a row that only one of its two receivers has confirmed, a kept row, and one whose time has not come. The journals have a revocation.

use std::path::Path;

use anyhow::{Context as _, ensure};
use triumvir_testkit::{Cluster, Encryption, ProcessName};
use triumvir_tests::{System, replicas, wait};

use super::recorded::{self, Network};
use super::servers::{DATABASES, Databases};
use super::{dumps, file, setup, to_record};
use crate::brokers::outbox::webhooks::{DOWN, OK, Partner, row};

const RELEASES: [&str; 1] = ["c0bf932b"];

const ARCHIVE: &str = "webhooks.tar.gz";

const HOOKS: &str = "hooks";
const STATES: &str = "select state from triumvir_outbox order by id";

/// Only an encrypted cluster has revocations.
async fn cluster(databases: &Databases, [quick, slow]: [&Partner; 2]) -> anyhow::Result<Cluster> {
    let urls = DATABASES
        .map(str::to_owned)
        .into_iter()
        .zip(databases.urls());
    let receivers = format!(
        "webhook:quick=http://{}/,slow=http://{}/",
        quick.address, slow.address
    );
    let outboxes = DATABASES.map(|name| format!("{name}={HOOKS}")).join(";");
    let setup = setup()
        .databases(urls)
        .hosted(&DATABASES)
        .database(HOOKS, receivers);
    let flags = ["--outbox", &outboxes, "--adapters-outbox-keep", "50years"];
    let mut cluster = recorded::cluster(setup.replicas_with(&flags), Network::Webhooks).await?;
    cluster.set_encryption(Encryption::Required);
    Ok(cluster)
}

async fn write(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    for command in ["table", "migration"] {
        dumps::define_outbox(&databases, command).await?;
    }
    let (quick, slow) = (
        Partner::start([OK; 2]).await?,
        Partner::start([DOWN; 2]).await?,
    );
    let mut system = recorded::begin(cluster(&databases, [&quick, &slow]).await?).await?;
    system
        .run_ok(&["access", "revoke", "bob", "--because", "has left"])
        .await?;
    let rows = DATABASES.map(|name| {
        let later = row(&["quick"], "later", "later").replacen("part)", "part, not_before)", 1);
        let later = format!("{}, '2037-12-31')", later.trim_end_matches(')'));
        let half = row(&["quick", "slow"], "half", name);
        format!("{}; {half}; {later}", row(&["quick"], "kept", "kept"))
    });
    databases.each([&rows[0], &rows[1]]).await?;
    let noted = "select count(*) from triumvir_outbox where state = 'waiting' and error like '%confirmed%' and error like '%503%'";
    databases.wait_both(noted, "1").await?;
    databases.wait_both(STATES, "sent\nwaiting\nlater").await?;
    let revoked = "select count(*) from triumvir_participant p where p.key = 'revocations' and value like '%bob%'";
    databases.wait_both(revoked, "1").await?;
    let all = [replicas(), vec![ProcessName::participant(HOOKS)]].concat();
    system.cluster.kill_all(&all).await?;

    // The dumps keep the id under which the receiver has seen each message.
    let seen = DATABASES.map(|name| {
        let id = slow.ids(name).into_iter().collect::<String>();
        format!("create table seen (id text); insert into seen values ('{id}')")
    });
    databases.each([&seen[0], &seen[1]]).await?;
    dumps::save(&databases, archive).await?;
    recorded::pack(&system.cluster, archive)
}

async fn open(archive: &Path) -> anyhow::Result<()> {
    let databases = Databases::start().await?;
    dumps::load(&databases, archive).await?;
    let (quick, slow) = (
        Partner::start([OK; 2]).await?,
        Partner::start([OK; 2]).await?,
    );
    let mut system = System::of(cluster(&databases, [&quick, &slow]).await?)?;
    recorded::unpack(archive, &system.cluster)?;
    dumps::start(&mut system, &[DATABASES[0]]).await?;

    databases.wait_both(STATES, "sent\nsent\nlater").await?;
    let seen = databases.each(["select id from seen"; 2]).await?;
    for (name, id) in DATABASES.into_iter().zip(seen) {
        ensure!(slow.ids(name) == [id].into(), "{:?}", slow.ids(name));
    }
    ensure!(quick.confirmed().is_empty(), "{:?}", quick.confirmed());
    let due = "update triumvir_outbox set not_before = now() where state = 'later'";
    databases.each([due; 2]).await?;
    quick.wait_confirmed(&["later"; 2]).await?;
    wait("the revocation", async || {
        let listed = system.run(&["access", "list"]).await?;
        Ok(listed
            .stdout
            .contains("has left")
            .then_some(())
            .ok_or(listed))
    })
    .await
}

/// Proves: a webhook goes only to the receiver that has not confirmed it, under the id that it had. Kept rows are not sent again,
/// and a later one waits for its time.
#[tokio::test(flavor = "multi_thread")]
async fn webhooks_of_a_release_are_delivered() -> anyhow::Result<()> {
    if let Some(archive) = to_record(ARCHIVE) {
        write(&archive).await?;
    }
    for release in RELEASES {
        open(&file(release, ARCHIVE)).await.context(release)?;
    }
    Ok(())
}
