//! A deployment of three processes: each replica runs a copy of each database's adapter.

pub(crate) mod dev;
mod reload;
mod settings;

use anyhow::ensure;
use triumvir_client::{draw_txn, prepared};
use triumvir_testkit::{Cluster, ProcessName, get};
use triumvir_tests::{FIRST, PARTICIPANTS, Setup, Shop, System, replicas};

/// Waits until a gauge of both copies in `replica` is 1.
async fn wait_gauge(
    cluster: &mut Cluster,
    replica: &ProcessName,
    gauge: &str,
) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        let metrics = cluster
            .metrics(replica)
            .await
            .map_err(|error| error.to_string())?;
        let values = PARTICIPANTS.map(|name| metrics.value(gauge, &[("participant", name)]));
        (values == [Some(1.0); 2])
            .then_some(())
            .ok_or(format!("{values:?}"))
    };
    Ok(cluster
        .wait_until(&format!("{gauge} of {replica}"), probe)
        .await?)
}

/// Proves: a replica hands its databases over at SIGTERM. If the leader holds all of them, and dies for good between a
/// decision and its commits, that transaction and the next one commit, and nothing stays prepared.
#[tokio::test(flavor = "multi_thread")]
async fn the_machine_with_the_leader_and_all_holders_is_lost() -> anyhow::Result<()> {
    let setup = Setup::new().hosted(&PARTICIPANTS);
    let setup = setup.failpoints(FIRST, "leader::after-decision=return(kill)");
    let mut shop = Shop::open_with(setup).await?;
    let cluster = &mut shop.system.cluster;
    let [second, third] = [2, 3].map(ProcessName::Replica);
    // For a moment, only the leader has copies.
    for (follower, hosts) in [(&second, false), (&third, true)] {
        cluster.terminate(follower)?;
        ensure!(cluster.wait_exit(follower).await?.success());
        if hosts {
            wait_gauge(cluster, &FIRST, "triumvir_adapter_checked").await?;
        }
        PARTICIPANTS
            .iter()
            .for_each(|name| cluster.set_hosted(name, hosts));
        cluster.restart(follower)?;
        cluster.wait_ready().await?;
    }
    wait_gauge(cluster, &third, "triumvir_adapter_up").await?;
    wait_gauge(cluster, &FIRST, "triumvir_adapter_holder").await?;

    let (first, next) = (draw_txn(), draw_txn());
    shop.prepare_both(first).await?;
    let asked = shop.begin_commit(first);
    shop.system.wait_killed(&FIRST).await?;
    asked.await??;
    // It needs the row that the first one has locked.
    shop.prepare_both(next).await?;
    shop.commit(next).await?;
    shop.wait_nothing_prepared().await?;
    wait_gauge(&mut shop.system.cluster, &third, "triumvir_adapter_holder").await?;
    shop.check(first, true).await?;
    shop.check(next, true).await
}

/// Proves: a database that refuses the login stops neither the replicas nor another database, and takes part as soon as
/// that is repaired. No password is in a log, the status, the metrics, a backup, a data directory or a support bundle.
#[tokio::test(flavor = "multi_thread")]
async fn a_failed_login_is_only_trouble_and_shows_no_password() -> anyhow::Result<()> {
    const PASSWORD: &str = "open-sesame";
    let mut server = Shop::server(&[]).await?;
    let roles = [
        format!("alter role app password '{PASSWORD}'"),
        "create role clerk login in role app password 'another'".to_owned(),
    ];
    server.psql("postgres", &[&roles[0], &roles[1]]).await?;
    let rules = "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 password\n";
    server.write("pg_hba.conf", rules)?;
    server.stop().await?;
    server.restart().await?;
    let urls = [("orders", "app"), ("stock", "clerk")].map(|(name, role)| {
        let url = server.url_as(&format!("{role}:{PASSWORD}"), name);
        (name.to_owned(), url)
    });
    let setup = Setup::new().databases(urls).hosted(&PARTICIPANTS);
    let mut cluster = setup
        .replicas_with(&["--log", "info,triumvir=debug"])
        .cluster()?;
    for replica in replicas() {
        cluster.restart(&replica)?;
    }
    let mut system = System::of(cluster)?;
    system.cluster.wait_holder("orders").await?;
    for replica in replicas() {
        system
            .wait_logged(&replica, "password authentication failed")
            .await?;
    }

    let folder = system.cluster.folder().to_owned();
    let [bundle, backup] =
        ["bundle.tar.gz", "backup"].map(|name| folder.join(name).display().to_string());
    let mut texts = Vec::new();
    for line in [
        &["support-bundle", &bundle][..],
        &["backup", "save", &backup],
        &["cluster", "status"],
        &["cluster", "status", "--output", "json"],
    ] {
        texts.push(format!("{:?}", system.run(line).await?));
    }
    let mut files = vec![backup.into()];
    for slot in system.cluster.replicas() {
        texts.push(get(slot.http_address(), "/metrics").await?.body);
        files.extend([slot.log().to_owned(), slot.folder().to_owned()]);
    }
    let bundled = crate::operations::deploy::unpack(bundle.as_ref())?;
    let settings = bundled
        .values()
        .filter(|text| text.contains("[database.stock]"));
    ensure!(settings.count() >= 3, "{:?}", bundled.keys());
    for text in texts.iter().chain(bundled.values()) {
        ensure!(!text.contains(PASSWORD), "{text}");
    }
    let mut grep = tokio::process::Command::new("grep");
    let found = grep.args(["-rlF", PASSWORD]).args(files).output().await?;
    ensure!(found.status.code() == Some(1), "{found:?}");

    let repair = format!("alter role clerk password '{PASSWORD}'");
    server.psql("postgres", &[&repair]).await?;
    system.cluster.wait_holder("stock").await?;
    Ok(())
}

/// Proves: a panic in one adapter stops neither its replica nor the other database there, and its copy comes back. That
/// holds for the thread that has the lock, and for those of a term.
#[tokio::test(flavor = "multi_thread")]
async fn a_panic_ends_only_its_copy() -> anyhow::Result<()> {
    let points = "copy::after-load=1*panic;participant::before-vote-forced=1*panic";
    let setup = Setup::new().hosted(&PARTICIPANTS).failpoints(FIRST, points);
    let mut shop = Shop::open_with(setup.one_replica()).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let transaction = shop.client().transaction().id(txn);
    transaction.at("stock", prepared()).commit().await?;
    shop.wait_logged("stock", "before-vote-forced").await?;

    let next = draw_txn();
    shop.prepare_both(next).await?;
    shop.commit(next).await?;
    let metrics = shop.system.cluster.metrics(&FIRST).await?;
    let terms = |name| metrics.value("triumvir_adapter_terms_total", &[("participant", name)]);
    ensure!(PARTICIPANTS.map(terms) == [Some(1.0), Some(2.0)]);
    let log = std::fs::read_to_string(shop.system.cluster.slot(&FIRST)?.log())?;
    ensure!(
        log.matches("the adapter has panicked").count() == 2,
        "{log}"
    );
    shop.check(next, true).await
}

/// Proves: the adapter of MariaDB and MySQL can be told to run no SQL of commit requests.
#[tokio::test(flavor = "multi_thread")]
async fn mysql_can_refuse_sql() -> anyhow::Result<()> {
    let server = triumvir_testkit::Mariadb::start(&[]).await?;
    server
        .sql("create database orders; create user app; grant all on *.* to app")
        .await?;
    let setup = Setup::new()
        .one_replica()
        .replicas_with(&["--adapters-allow-mysql-sql=false"]);
    let system = System::start_with(
        setup
            .hosted(&["orders"])
            .database("orders", server.url_as("app", "orders")),
    )
    .await?;
    let part = triumvir_client::sql("select 1");
    let ended = system
        .client
        .transaction()
        .at("orders", part)
        .commit()
        .await;
    let error = ended
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    ensure!(error.contains("sql-not-allowed"), "{error}");
    Ok(())
}
