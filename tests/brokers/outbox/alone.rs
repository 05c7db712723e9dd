//! A database that uses only its outbox needs nothing of XA, and goes on by itself when it has lost writes.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use triumvir_client::payload;
use triumvir_tests::{Setup, wait};

use super::rig::{ORDERS, Rig, Server, message};
use crate::brokers::nats::{EVENTS, Shop};

const ONLY: &str = "--adapters-outbox-only";

/// Saves the server's files, or puts them `back`. To the cluster, that is a failover to a standby that lags.
pub(super) async fn copy_data(server: &mut Server, back: bool) -> anyhow::Result<()> {
    macro_rules! copy {
        ($server:expr) => {{
            $server.stop().await?;
            $server.copy_data(back).await?;
            Ok($server.restart().await?)
        }};
    }
    match server {
        Server::Postgres(server) => copy!(server),
        Server::Mysql(server) => copy!(server),
    }
}

/// How a database goes back in time.
#[derive(Clone, Copy)]
enum Restore {
    Files,
    Dump,
}

/// The journal of the broker is in the database, too.
async fn start(server: Server, flags: &[&str]) -> anyhow::Result<Rig> {
    let setup = Setup::new()
        .one_replica()
        .hosted(&[ORDERS])
        .replicas_with(&[&["--outbox", "orders=events"], flags].concat())
        .args_of(EVENTS, &["--journal", &server.url()]);
    Rig::start(server, setup).await
}

/// Waits until the stream has `all` messages, and no journal has work left.
pub(super) async fn settle(rig: &mut Rig, all: &[&str]) -> anyhow::Result<()> {
    rig.wait_stream(all).await?;
    rig.wait_no_batch().await?;
    rig.system.wait_none_listed(EVENTS).await?;
    rig.system.wait_settled().await?;
    Ok(())
}

/// Loses the delivery of one row.
async fn lose_writes(server: Server, flags: &[&str], restore: Restore) -> anyhow::Result<Rig> {
    let mut rig = start(server, flags).await?;
    let (mut all, file) = (Vec::new(), tempfile::NamedTempFile::new()?);
    for data in ["first", "lost"] {
        all.push(data);
        rig.sql(&message("orders.new", "a", data)).await?;
        settle(&mut rig, &all).await?;
        match restore {
            Restore::Files => copy_data(&mut rig.server, data == "lost").await?,
            Restore::Dump => rig.server.dump(file.path(), data == "lost").await?,
        }
    }
    rig.sql(&message("orders.new", "a", "after")).await?;
    Ok(rig)
}

async fn goes_on(server: Server, flags: &[&str], restore: Restore) -> anyhow::Result<()> {
    let rig = lose_writes(server, flags, restore).await?;
    rig.wait_stream(&["first", "lost", "after"]).await?;
    rig.wait_finding("may be delivered again").await
}

/// Its server allows no prepared transactions, so it needs no setting.
#[tokio::test(flavor = "multi_thread")]
async fn postgres_goes_on_after_lost_writes() -> anyhow::Result<()> {
    goes_on(Server::postgres().await?, &[], Restore::Files).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_goes_on_after_lost_writes() -> anyhow::Result<()> {
    goes_on(Server::mysql().await?, &[ONLY], Restore::Files).await
}

#[tokio::test(flavor = "multi_thread")]
async fn postgres_goes_on_after_a_dump_is_restored() -> anyhow::Result<()> {
    goes_on(Server::postgres().await?, &[], Restore::Dump).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mysql_goes_on_after_a_dump_is_restored() -> anyhow::Result<()> {
    goes_on(Server::mysql().await?, &[ONLY], Restore::Dump).await
}

/// Proves: a row that is delivered again keeps its id. A new row gets another one, although it has the number and the part
/// of a lost row.
#[tokio::test(flavor = "multi_thread")]
async fn a_restored_row_keeps_its_id() -> anyhow::Result<()> {
    let mut rig = start(Server::postgres().await?, &[]).await?;
    rig.sql(&message("orders.new", "a", "first")).await?;
    settle(&mut rig, &["first"]).await?;
    let again = message("orders.new", "a", "again");
    let held = format!("begin; {again}; update triumvir_outbox set state = 'bad'; commit");
    rig.sql(&held).await?;
    let new = message("orders.new", "a", "new");
    let release = format!("begin; update triumvir_outbox set state = 'ready'; {new}; commit");
    copy_data(&mut rig.server, false).await?;
    rig.sql(&release).await?;
    settle(&mut rig, &["first", "again", "new"]).await?;
    copy_data(&mut rig.server, true).await?;
    rig.sql(&release).await?;
    wait(
        "one id for the restored row, and two for the new ones",
        async || {
            let stored = Shop::stored(&rig.broker.url()).await?;
            let ids = |data: &str| {
                let own = stored.iter().filter(|(_, own)| own == data);
                own.map(|(id, _)| id).collect::<BTreeSet<_>>().len()
            };
            let is_right = ids("again") == 1 && ids("new") == 2;
            Ok(is_right.then_some(()).ok_or(stored))
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_can_prepare_waits_for_an_operator() -> anyhow::Result<()> {
    let server = triumvir_testkit::Postgres::start(&[]).await?;
    let mut rig = lose_writes(Server::Postgres(server), &[], Restore::Files).await?;
    rig.wait_finding("journal go-on").await?;
    let decided = "may not go on by itself";
    rig.system.wait_adapter_logged(ORDERS, decided).await?;
    rig.wait_rows("ready:1").await
}

/// Proves: a table without transactions stops only distributed transactions, and those work when it is converted.
#[tokio::test(flavor = "multi_thread")]
async fn in_mysql_a_myisam_table_does_not_stop_the_outbox() -> anyhow::Result<()> {
    let server = Server::mysql().await?;
    let Server::Mysql(admin) = &server else {
        anyhow::bail!("the server is MySQL");
    };
    let old = "create table orders.old (a int) engine = MyISAM; grant usage /*!80000 , xa_recover_admin */ on *.* to app";
    admin.sql(old).await?;
    let rig = Rig::hosted(server).await?;
    rig.sql(&message("orders.new", "a", "1")).await?;
    rig.wait_stream(&["1"]).await?;
    let insert = || {
        let part = payload(r#"{"sql": [{"text": "insert into old values (1)"}]}"#);
        rig.system.client.transaction().at(ORDERS, part).commit()
    };
    let refused = insert().await.err().context("it has committed")?;
    ensure!(
        refused.to_string().contains("other than InnoDB"),
        "{refused}"
    );
    rig.sql("alter table old engine = InnoDB").await?;
    wait("a commit", async || Ok(insert().await.map(drop))).await
}
