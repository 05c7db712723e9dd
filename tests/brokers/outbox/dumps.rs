//! Dumps that are loaded under a running relay.

use anyhow::ensure;
use triumvir_tests::Setup;

use super::rig::{ORDERS, Server, message};
use super::webhooks::{OK, Partner, row, start};

/// Proves: a staging cluster that keeps running while its database is refreshed delivers none of production's rows.
async fn staging_is_refreshed(production: Server, staging: Server) -> anyhow::Result<()> {
    let (partner, file) = (
        Partner::start([OK; 2]).await?,
        tempfile::NamedTempFile::new()?,
    );
    let setup = || Setup::new().one_replica();
    let production = start(production, setup(), &[("a", &partner)]).await?;
    production
        .system
        .run_ok(&["participant", "drain", ORDERS])
        .await?;
    let rows = [row(&["a"], "k", "real"), message("orders.new", "k", "real")];
    production.sql(&rows.join(";")).await?;
    production.server.dump(file.path(), false).await?;
    drop(production);

    let staging = start(staging, setup(), &[("a", &partner)]).await?;
    // The relay now reads often, and the holder's next probe is seconds away.
    staging
        .sql(&[row(&["a"], "k", "own"), message("orders.new", "k", "own")].join(";"))
        .await?;
    staging.wait_rows("").await?;
    staging.server.dump(file.path(), true).await?;
    staging.wait_finding("journal-foreign").await?;
    ensure!(partner.confirmed() == ["own"], "{:?}", partner.confirmed());
    staging.wait_stream(&["own"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn staging_is_refreshed_in_postgres() -> anyhow::Result<()> {
    staging_is_refreshed(Server::postgres().await?, Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn staging_is_refreshed_in_mysql() -> anyhow::Result<()> {
    staging_is_refreshed(Server::mysql().await?, Server::mysql().await?).await
}

/// Proves: if the holder's own write has stopped a load, the rows that are loaded already are not delivered.
#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_load_delivers_nothing_in_mysql() -> anyhow::Result<()> {
    let partner = Partner::start([OK; 2]).await?;
    let setup = Setup::new().one_replica();
    let rig = start(Server::mysql().await?, setup, &[("a", &partner)]).await?;
    let rows = |text| [row(&["a"], "k", text), message("orders.new", "k", text)].join(";");
    rig.sql(&rows("own")).await?;
    rig.wait_rows("").await?;
    let only_the_write = "delete from triumvir_participant where `key` <> 'number'";
    rig.sql(&format!("{only_the_write}; {}", rows("real")))
        .await?;
    rig.wait_finding("journal-damaged").await?;
    ensure!(partner.confirmed() == ["own"], "{:?}", partner.confirmed());
    rig.wait_stream(&["own"]).await
}

/// Proves: a database that has lost only the confirmations of webhooks is a finding, although no holder has seen the restore.
#[tokio::test(flavor = "multi_thread")]
async fn lost_confirmations_are_a_finding() -> anyhow::Result<()> {
    let (partner, file) = (
        Partner::start([OK; 2]).await?,
        tempfile::NamedTempFile::new()?,
    );
    let setup = Setup::new().one_replica();
    let rig = start(Server::postgres().await?, setup, &[("a", &partner)]).await?;
    let before = rig.server.journal_number().await?;
    rig.server.dump(file.path(), false).await?;
    rig.sql(&row(&["a"], "k", "1")).await?;
    rig.server.wait_number_raised(&before).await?;
    rig.sql("drop table triumvir_participant, triumvir_journal")
        .await?;
    rig.wait_finding("journal-missing").await?;
    rig.server.dump(file.path(), true).await?;
    rig.wait_finding("may be delivered again").await
}
