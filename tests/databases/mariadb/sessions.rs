//! Defaults of the server that an administrator has changed.

use anyhow::{Context as _, ensure};
use triumvir_client::draw_txn;
use triumvir_tests::{Setup, before_commit, stock};

use super::depot::{Depot, USER, server, wait_sql};

/// Proves: the adapter finishes committed work whatever the defaults of new sessions are.
#[tokio::test(flavor = "multi_thread")]
async fn defaults_of_sessions_do_not_matter() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    for default in [
        "set global autocommit = off",
        "set global transaction isolation level read uncommitted",
        "set global transaction read only",
    ] {
        server.sql(default).await?;
    }
    let point = &before_commit("return(kill)");
    let setup = Setup::no_timeouts()
        .either_form()
        .with_standby()
        .failpoints(stock(), point);
    let url = server.url_as(USER, "stock");
    let mut depot = Depot::open_at(setup, server, url).await?;
    let adapter = depot.system.adapter("stock").await?;
    let txn = draw_txn();
    let asked = depot.begin(txn);
    depot.system.wait_killed(&adapter).await?;
    depot.system.restart_missing().await?;
    asked.await??;
    depot.wait_nothing_prepared().await?;
    depot.check(txn, true).await
}

/// A time zone in which clocks were set back by an hour 20 minutes ago.
const NIGHT: &str = "use mysql; \
    insert into time_zone (use_leap_seconds) values ('N'); \
    set @id = last_insert_id(); \
    insert into time_zone_name (name, time_zone_id) values ('Night', @id); \
    insert into time_zone_transition_type \
        (time_zone_id, transition_type_id, `offset`, is_dst, abbreviation) \
        values (@id, 0, 7200, 1, 'SUMMER'), (@id, 1, 3600, 0, 'WINTER'); \
    insert into time_zone_transition (time_zone_id, transition_time, transition_type_id) \
        values (@id, 0, 0), (@id, unix_timestamp() - 1200, 1); \
    set global time_zone = 'Night'";

/// Proves: in the night in which clocks are set back, the adapter ends no connection of others, and shows how old
/// prepared work really is.
#[tokio::test(flavor = "multi_thread")]
async fn clocks_that_are_set_back_do_not_matter() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    server.sql(NIGHT).await?;
    // This user sees the connections of others.
    let url = server.url_as("root", "stock");
    let mut depot = Depot::open_at(Setup::new().either_form(), server, url).await?;
    let Depot { system, server } = &mut depot;
    let other = server.sql("do sleep(3600)");
    let work = async {
        let sleeps = "from information_schema.processlist where info = 'do sleep(3600)'";
        wait_sql(system, server, &format!("select count(*) {sleeps}"), "1").await?;
        let other = server.sql(&format!("select id {sleeps}")).await?;
        // Prepared 40 minutes ago, before the server was restarted, by a connection with the same number.
        let txn = draw_txn();
        let xid = format!("'{txn}','stock',1414943281");
        let prepared = format!(
            "set time_zone = '+00:00'; xa start {xid}; insert into stock.triumvir_branch \
             values ('stock', '{txn}', {other}, from_unixtime(unix_timestamp() - 2400)); \
             xa end {xid}; xa prepare {xid}"
        );
        server.sql(&prepared).await?;
        system.wait_listed("stock", &txn.to_string()).await?;
        let output = system.run(&["participant", "orphans", "stock"]).await?;
        let listed: serde_json::Value = serde_json::from_str(&output.stdout)?;
        let age = listed.pointer("/transactions/0/age_millis");
        let age = age.and_then(serde_json::Value::as_f64);
        let age = age.with_context(|| output.stdout.clone())?;
        ensure!((2.4e6..3.0e6).contains(&age), "{listed}");
        let settled = system.settle("stock", txn, "aborted").await?;
        ensure!(settled.status == Some(0), "{settled:?}");
        let left = server.sql("xa recover").await?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    };
    tokio::select! {
        ended = other => anyhow::bail!("a connection was ended: {ended:?}"),
        done = work => done,
    }
}
