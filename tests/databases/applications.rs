//! What the answer with a new id offers an application: the identity of each database, and a short wait for work whose
//! commit request was to follow at once.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{Branch, draw_txn};
use triumvir_tests::{FIRST, Setup, Shop, System, gid, wait};

use super::mariadb::depot::{Depot, USER, session};

/// Other work waits for an hour.
fn setup() -> Setup {
    let setup = Setup::clear_text().either_form();
    setup.adapters_with("--orphan-after", "1h")
}

async fn post(system: &System, path: &str, body: &Value) -> anyhow::Result<Value> {
    let address = system.cluster.slot(&FIRST)?.http_address();
    let request =
        triumvir_tests::http::client().post(format!("http://{address}/v1/transactions{path}"));
    let request = request.header("content-type", "application/json");
    let answer = request.body(body.to_string()).send().await?;
    Ok(serde_json::from_str(&answer.text().await?)?)
}

/// A new id, and the entry of `stock`.
struct Begun {
    id: String,
    stock: Value,
}

impl Begun {
    async fn new(system: &System) -> anyhow::Result<Self> {
        let request = json!({"participants": ["stock"], "commit_follows": true});
        let probe = async || {
            let answer = post(system, "", &request).await?;
            let begun = Self {
                id: answer["id"].as_str().unwrap_or_default().to_owned(),
                stock: answer["participants"][0].clone(),
            };
            Ok(begun
                .stock
                .get("identity")
                .is_some()
                .then_some(begun)
                .ok_or(answer))
        };
        wait("the identity of stock", probe).await
    }

    fn identity(&self, field: &str) -> &str {
        self.stock["identity"][field].as_str().unwrap_or_default()
    }

    /// The statements that take a book.
    fn work(&self) -> Vec<&str> {
        let list = |name| self.stock[name].as_array().into_iter().flatten();
        let list = |name| list(name).filter_map(Value::as_str);
        let take = ["update stock set n = n - 1"];
        list("first").chain(take).chain(list("last")).collect()
    }

    /// Returns false if the commit request has come too late.
    async fn commit(&self, system: &System) -> anyhow::Result<bool> {
        let request = json!({"parts": [self.stock["part"]]});
        let answer = post(system, &format!("/{}/commit", self.id), &request).await?;
        let is_committed = answer["outcome"] == "committed";
        ensure!(
            is_committed || answer["retry"] == "new-transaction",
            "{answer}"
        );
        Ok(is_committed)
    }
}

async fn prepare_in_postgres(shop: &Shop, begun: &Begun) -> anyhow::Result<()> {
    let work = [vec!["set role app", "begin"], begun.work()].concat();
    shop.server.psql("stock", &work).await?;
    Ok(())
}

/// Proves: only the participant's database has its identity. Work that has announced its commit request is rolled back
/// without one, while other work waits. With the request, it commits.
#[tokio::test(flavor = "multi_thread")]
async fn postgres_has_an_identity_and_a_short_wait() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(setup()).await?;
    let begun = Begun::new(&shop.system).await?;
    for database in ["orders", "stock"] {
        let query = ["set role app", begun.identity("query")];
        let found = shop.server.psql(database, &query).await?;
        ensure!(
            (found == begun.identity("value")) == (database == "stock"),
            "{found}"
        );
    }
    let other = draw_txn();
    shop.prepare("orders", other, 1).await?;
    prepare_in_postgres(&shop, &begun).await?;
    shop.wait_prepared(&[gid("orders", other)]).await?;
    ensure!(!begun.commit(&shop.system).await?);

    let before: i64 = shop
        .server
        .psql("stock", &["select n from stock"])
        .await?
        .parse()?;
    let attempt = async || {
        let begun = Begun::new(&shop.system).await?;
        prepare_in_postgres(&shop, &begun).await?;
        Ok(begun
            .commit(&shop.system)
            .await?
            .then_some(())
            .ok_or("too late"))
    };
    wait("a commit in time", attempt).await?;
    let left = shop.server.psql("stock", &["select n from stock"]).await?;
    ensure!(left == (before - 1).to_string(), "{left}");
    ensure!(shop.prepared().await? == [gid("orders", other)]);
    Ok(())
}

async fn run_in_mariadb(depot: &Depot, statements: &[&str]) -> anyhow::Result<()> {
    let url = depot.server.url_as(USER, "stock");
    let mut connection = session(&url).await?;
    for statement in statements {
        connection.rows(statement).await?;
    }
    Ok(())
}

/// Proves: the same in MariaDB and MySQL. A copy of the adapter's table in another database has another identity.
#[tokio::test(flavor = "multi_thread")]
async fn mariadb_has_an_identity_and_a_short_wait() -> anyhow::Result<()> {
    let mut depot = Depot::open_with(setup()).await?;
    let begun = Begun::new(&depot.system).await?;
    let copy = "create database empty_one; create database staging; \
                create table staging.triumvir_branch like stock.triumvir_branch";
    depot.server.sql(copy).await?;
    for database in ["empty_one", "staging", "stock"] {
        let query = format!("use {database}; {}", begun.identity("query"));
        let found = depot.server.sql(&query).await?;
        ensure!(
            (found == begun.identity("value")) == (database == "stock"),
            "{found}"
        );
    }
    let other = draw_txn();
    let Branch { first, last, .. } = Branch::mysql("stock", other);
    let ordinary: Vec<_> = first.iter().chain(&last).map(String::as_str).collect();
    run_in_mariadb(&depot, &ordinary).await?;
    run_in_mariadb(&depot, &begun.work()).await?;
    let probe = async || {
        let left = depot.server.sql("xa recover").await?;
        Ok((!left.contains(&begun.id)).then_some(()).ok_or(left))
    };
    wait("the rollback", probe).await?;
    ensure!(!begun.commit(&depot.system).await?);

    let attempt = async || {
        let begun = Begun::new(&depot.system).await?;
        run_in_mariadb(&depot, &begun.work()).await?;
        Ok(begun
            .commit(&depot.system)
            .await?
            .then_some(())
            .ok_or("too late"))
    };
    wait("a commit in time", attempt).await?;
    depot.wait_sql("select n from stock.stock", "999").await?;
    ensure!(
        depot
            .server
            .sql("xa recover")
            .await?
            .contains(&other.to_string())
    );
    Ok(())
}

/// Proves: time without a leader does not count. A new leader gives the application two seconds to find it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_waits_for_the_commit_request() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(setup()).await?;
    let begun = Begun::new(&shop.system).await?;
    let (leader, followers) = shop.system.roles().await?;
    let cluster = &mut shop.system.cluster;
    cluster.kill_all(&[leader, followers[0].clone()]).await?;
    let work = [
        vec!["set role app", "begin"],
        begun.work(),
        vec!["select pg_sleep(2)"],
    ];
    shop.server.psql("stock", &work.concat()).await?;
    ensure!(shop.prepared().await?.len() == 1);
    shop.system.start_missing()?;
    shop.wait_nothing_prepared().await?;
    let status = shop.client().newest_status().await?;
    let led = status.leading_millis.context("no leader")?;
    ensure!(led >= 2000, "rolled back after {led} ms");
    Ok(())
}
