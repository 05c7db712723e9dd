//! Adapters finish the branches of outside resources in their databases. The test prepares them as the Java package does,
//! whose own tests kill real instances.

use anyhow::ensure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use triumvir_client::{TxnId, draw_txn};
use triumvir_mariadb::Console;
use triumvir_testkit::is_mysql;
use triumvir_tests::{Setup, Shop, System, wait};
use triumvir_wire::{ids, v1};

use super::mariadb::depot::{Depot, USER, session};

const FORMAT: u32 = 1_414_944_817;
const NAME: &str = "db@5f3a9c";

/// The query of docs/use/outside.md that follows this comment.
fn identity_query(comment: &str) -> &'static str {
    let page = include_str!("../../docs/use/outside.md");
    let (_, query) = page.split_once(&format!("-- {comment}\n")).unwrap();
    query.split_once(';').unwrap().0
}

/// Waits for the start of the cluster's id.
async fn cluster_id(system: &System) -> anyhow::Result<String> {
    wait("the cluster's id", async || {
        let id = system.client.newest_status().await?.cluster_id;
        Ok(id.get(..8).map(str::to_owned).ok_or("none"))
    })
    .await
}

async fn commit(system: &System, name: &str, txn: TxnId) -> anyhow::Result<()> {
    let request = v1::OutsideCommitRequest {
        request: Some(v1::CommitRequest {
            txn: ids::txn_bytes(txn),
            ..v1::CommitRequest::default()
        }),
        outside: vec![name.to_owned()],
    };
    let outcome = system.client.outside().commit(request).await?.outcome;
    ensure!(outcome.unwrap_or_default().decision() == v1::Decision::Commit);
    Ok(())
}

/// Introduces the resource `name` until `is_wanted`.
async fn wait_listed(
    system: &System,
    (name, identity): (&str, &str),
    is_wanted: impl Fn(&v1::OutsideStatus) -> bool,
) -> anyhow::Result<()> {
    let introduction = v1::OutsideIntroduction {
        name: name.to_owned(),
        identity: identity.to_owned(),
        delay_millis: 200,
        ..v1::OutsideIntroduction::default()
    };
    wait(name, async || {
        let outside = system.client.outside();
        outside.introduce(introduction.clone()).await?;
        let listed = outside.list().await?;
        let is_wanted = listed.iter().any(|one| one.name == name && is_wanted(one));
        Ok(is_wanted.then_some(()).ok_or(listed))
    })
    .await
}

/// Prepares an order as `role`. Returns its gid.
async fn prepare(shop: &Shop, role: &str, cluster: &str, txn: TxnId) -> anyhow::Result<String> {
    let parts = [txn.to_string(), format!("{cluster}/{NAME}/0/")];
    let [global, qualifier] = parts.map(|part| STANDARD.encode(part));
    let gid = format!("{FORMAT}_{global}_{qualifier}");
    let work = format!(
        "set role {role}; begin; insert into orders values ('{txn}', 1); prepare transaction '{gid}'"
    );
    shop.server.psql("orders", &[&work]).await?;
    Ok(gid)
}

/// Proves: the adapter ends each branch as decided, and confirms what is absent, but only for its own database. It leaves
/// the branches of another cluster alone, and says what it cannot finish.
#[tokio::test(flavor = "multi_thread")]
async fn a_postgres_adapter_finishes_what_an_application_has_left() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form()).await?;
    let cluster = cluster_id(&shop.system).await?;
    let identity = [identity_query("PostgreSQL")];
    let identity = shop.server.psql("orders", &identity).await?;
    let [committed, aborted, foreign, unconfirmed, copied] = [(); 5].map(|()| draw_txn());
    let foreign = prepare(&shop, "app", "ffffffff", foreign).await?;
    commit(&shop.system, "copy@5f3a9c", copied).await?;
    let copy = ("copy@5f3a9c", &*format!("{identity}0"));
    wait_listed(&shop.system, copy, |one| one.owed == 1).await?;
    // Before the branch is prepared, so that a slow machine cannot let the adapter abort it.
    commit(&shop.system, NAME, committed).await?;
    commit(&shop.system, NAME, unconfirmed).await?;
    prepare(&shop, "app", &cluster, committed).await?;
    prepare(&shop, "app", &cluster, aborted).await?;
    shop.wait_prepared(&[foreign]).await?;
    ensure!(shop.attempts(committed).await?[0] == "1");
    ensure!(shop.attempts(aborted).await?[0].is_empty());
    let resource = (NAME, &*identity);
    let is_done = |one: &v1::OutsideStatus| one.owed == 0 && one.adapters == ["orders"];
    wait_listed(&shop.system, resource, is_done).await?;

    let again = prepare(&shop, "app", &cluster, unconfirmed).await?;
    let statement = format!("COMMIT PREPARED '{again}'");
    let is_stuck = |one: &v1::OutsideStatus| one.stuck.iter().any(|it| it.commit == statement);
    wait_listed(&shop.system, resource, is_stuck).await?;
    prepare(&shop, "none", &cluster, draw_txn()).await?;
    let is_denied = |one: &v1::OutsideStatus| one.error.contains("GRANT that role");
    wait_listed(&shop.system, resource, is_denied).await?;
    let is_untouched = |one: &v1::OutsideStatus| one.owed == 1 && one.adapters.is_empty();
    wait_listed(&shop.system, copy, is_untouched).await
}

/// Prepares a row as `user`, on a connection that stays open.
async fn prepare_xa(depot: &Depot, user: &str, txn: TxnId) -> anyhow::Result<Console> {
    let (cluster, url) = (
        cluster_id(&depot.system).await?,
        depot.server.url_as(user, "stock"),
    );
    let mut connection = session(&url).await?;
    let mut origin = String::new();
    if !is_mysql() {
        let query = "select lower(concat(lpad(conv(connection_id(), 10, 36), 7, '0'), \
             right(conv(unix_timestamp() - cast(variable_value as signed), 10, 36), 5))) \
             from information_schema.global_status where variable_name = 'UPTIME'";
        origin = connection.rows(query).await?.concat().concat();
    }
    let xid = format!("'{txn}','{cluster}/{NAME}/0/{origin}',{FORMAT}");
    let insert = format!("insert into taken values ('{txn}', current_date)");
    for statement in [
        format!("xa start {xid}"),
        insert,
        format!("xa end {xid}"),
        format!("xa prepare {xid}"),
    ] {
        connection.rows(&statement).await?;
    }
    Ok(connection)
}

/// Proves the same in MariaDB and MySQL, also for an instance that is frozen, and keeps its connection open.
#[tokio::test(flavor = "multi_thread")]
async fn a_mysql_adapter_finishes_what_an_application_has_left() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(Setup::new().either_form()).await?;
    let identity = depot
        .server
        .sql(identity_query("MariaDB and MySQL"))
        .await?;
    let [dead, frozen, aborted, unconfirmed] = [(); 4].map(|()| draw_txn());
    for txn in [dead, frozen, unconfirmed] {
        commit(&depot.system, NAME, txn).await?;
    }
    drop(prepare_xa(&depot, USER, dead).await?);
    drop(prepare_xa(&depot, USER, aborted).await?);
    let _open = prepare_xa(&depot, USER, frozen).await?;
    depot.wait_nothing_prepared().await?;
    let taken = depot.server.sql("select txn from stock.taken").await?;
    let has = [dead, frozen, aborted].map(|txn| taken.contains(&txn.to_string()));
    ensure!(has == [true, true, false], "{taken}");
    let resource = (NAME, &*identity);
    let is_done = |one: &v1::OutsideStatus| one.owed == 0 && one.adapters == ["stock"];
    wait_listed(&depot.system, resource, is_done).await?;

    let of_another_user = prepare_xa(&depot, "root", draw_txn()).await?;
    if !is_mysql() {
        let is_denied = |one: &v1::OutsideStatus| one.error.contains("CONNECTION ADMIN");
        wait_listed(&depot.system, resource, is_denied).await?;
        drop(of_another_user);
    }
    depot.wait_nothing_prepared().await
}
