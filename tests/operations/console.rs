//! The pages of `triumvir console`: what they say about a cluster in trouble, whom they answer, and what their buttons do.

mod commits;
mod concerns;
mod copies;
mod desktop;
mod findings;
mod limits;
mod outboxes;
mod outside;
mod sagas;
mod settle;
mod viewer;

use anyhow::{Context as _, ensure};
use reqwest::header::{HOST, ORIGIN};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use tokio::task::JoinSet;
use tokio::time::timeout;
use triumvir_client::{Credentials, TxnId, draw_txn};
use triumvir_console::Console;
use triumvir_testkit::{Cluster, ProcessName};
use triumvir_tests::{DEADLINE, PARTICIPANTS, Setup, Shop, System, gid, orders, python};

/// A browser, and the console of a cluster.
struct Browser {
    client: Client,
    url: String,
    _console: JoinSet<std::io::Result<()>>,
}

impl Browser {
    async fn open(system: &System) -> anyhow::Result<Self> {
        Self::open_with(system, DEADLINE, false).await
    }

    /// `timeout` is that of actions. `supervised` is true under `triumvir dev`.
    async fn open_with(
        system: &System,
        timeout: std::time::Duration,
        supervised: bool,
    ) -> anyhow::Result<Self> {
        Self::open_as(system, system.cluster.credentials(), timeout, supervised).await
    }

    async fn open_as(
        system: &System,
        credentials: Credentials,
        timeout: std::time::Duration,
        supervised: bool,
    ) -> anyhow::Result<Self> {
        let replicas = system.cluster.addresses().into_iter();
        let replicas = replicas.map(|address| address.to_string()).collect();
        let console = Console::bind(0, replicas, credentials, timeout, supervised).await?;
        let url = console.url();
        let mut serving = JoinSet::new();
        serving.spawn(console.serve());
        Ok(Self {
            client: triumvir_tests::http::builder()
                .redirect(Policy::none())
                .build()?,
            url,
            _console: serving,
        })
    }

    async fn read(&self, path: &str) -> anyhow::Result<String> {
        let page = self
            .client
            .get(format!("{}{path}", self.url))
            .send()
            .await?;
        let (status, text) = (page.status(), page.text().await?);
        ensure!(status == StatusCode::OK, "{path}: {status}: {text}");
        Ok(text)
    }

    /// Presses a button in a real browser, and returns the heading of the page that follows, after its address.
    fn press(&self, page: &str, button: &str) -> anyhow::Result<String> {
        let line = python("tests/operations/console/press.py")?;
        let mut program = std::process::Command::new(&line[0]);
        program.arg(&line[1]);
        program.args([&format!("{}{page}", self.url), button]);
        let output = program.output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Opens the pages in a real browser, and checks that all fits on screens of any width, and can be read.
    fn check_screens(&self, pages: impl Iterator<Item = String>) -> anyhow::Result<()> {
        let line = python("tests/operations/console/screens.py")?;
        let mut program = std::process::Command::new(&line[0]);
        program.arg(&line[1]);
        program.args(pages.map(|page| format!("{}{page}", self.url)));
        let output = program.output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }

    /// Reads what an open page is sent, until it has these words.
    async fn follow(&self, words: &str) -> anyhow::Result<()> {
        let mut sent = String::new();
        let mut page = self.client.get(format!("{}?live", self.url)).send().await?;
        while !sent.contains(words) {
            let chunk = page.chunk().await?.context("the page is no longer live")?;
            sent.push_str(&String::from_utf8_lossy(&chunk));
        }
        Ok(())
    }

    /// Waits until a page has all these words.
    async fn wait(&self, cluster: &mut Cluster, path: &str, words: &[&str]) -> anyhow::Result<()> {
        self.read_with(cluster, path, words).await.map(drop)
    }

    /// Reads a page as soon as it has all these words. It lacks them while a process is slow to answer.
    async fn read_with(
        &self,
        cluster: &mut Cluster,
        path: &str,
        words: &[&str],
    ) -> anyhow::Result<String> {
        let probe = async |_: &mut Cluster| {
            let page = self.read(path).await.map_err(|error| error.to_string())?;
            match words.iter().find(|words| !page.contains(*words)) {
                None => Ok(page),
                Some(missing) => Err(format!("{missing:?} is missing:\n{page}")),
            }
        };
        let waited_for = format!("/{path} to say {words:?}");
        Ok(cluster.wait_until(&waited_for, probe).await?)
    }
}

/// Proves: on a healthy cluster, every page opens and says that all is well. The console answers only requests that come
/// from its own pages.
#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_pages_are_answered() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let browser = Browser::open(&system).await?;
    browser
        .wait(&mut system.cluster, "", &["All is well"])
        .await?;
    for (page, words) in [
        ("waiting", "Nothing waits"),
        ("failed", "No transaction has failed"),
        ("outboxes", "No database has an outbox"),
        ("members", "All members answer"),
        ("audit", "You are testkit"),
    ] {
        browser.wait(&mut system.cluster, page, &[words]).await?;
    }
    let pages = ["", "waiting", "failed", "members", "audit"];
    browser.check_screens(pages.map(str::to_owned).into_iter())?;
    let get = |url: &str| browser.client.get(url);
    let (url, secret) = browser
        .url
        .trim_end_matches('/')
        .rsplit_once('/')
        .context("no secret")?;
    for (request, status) in [
        (get(url), StatusCode::NOT_FOUND),
        (
            get(&browser.url.replace(secret, "0")),
            StatusCode::NOT_FOUND,
        ),
        (
            get(&browser.url).header(HOST, "example.com"),
            StatusCode::MISDIRECTED_REQUEST,
        ),
        (
            get(&browser.url).header(ORIGIN, "http://example.com"),
            StatusCode::MISDIRECTED_REQUEST,
        ),
        (
            get(&format!("{}nothing", browser.url)),
            StatusCode::NOT_FOUND,
        ),
    ] {
        let answer = request.send().await?;
        ensure!(answer.status() == status, "{answer:?}");
        let policy = answer.headers().get("content-security-policy");
        ensure!(policy.is_some_and(|policy| policy.as_bytes().starts_with(b"default-src 'none'")));
    }
    Ok(())
}

/// Proves: if the leader is killed, the page and the command line name it, and say since when it is silent.
#[tokio::test(flavor = "multi_thread")]
async fn a_silent_replica_is_named() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let browser = Browser::open(&system).await?;
    system.wait_committed(system.begin()).await?;
    let leader = ProcessName::Replica(system.cluster.wait_leader().await?);
    let (changed, killed) = tokio::join!(
        timeout(DEADLINE, browser.follow("does not answer")),
        system.cluster.kill(&leader),
    );
    killed?;
    changed??;
    let words = [
        "does not answer</h1>",
        "This has lasted for",
        // The others know this, too.
        "1 committed in the last hour",
    ];
    browser.wait(&mut system.cluster, "", &words).await?;
    let status = system.run_ok(&["cluster", "status"]).await?;
    let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
    let replicas = status["replicas"].as_array().context("no replicas")?;
    let silent = replicas.iter().find(|one| one["role"] == "unreachable");
    let silent = silent.context("none is unreachable")?;
    ensure!(silent["last_seen_millis"].is_u64(), "{status}");
    ensure!(status["leading_millis"].is_u64(), "{status}");
    Ok(())
}

/// Proves: all pages fit on the screen if nothing works, and names are long.
#[tokio::test(flavor = "multi_thread")]
async fn pages_fit_if_nothing_works() -> anyhow::Result<()> {
    let name = "warehouse-of-the-northern-and-the-southern-regions-in-europe";
    let mut system = System::start_with(Setup::new().participant(name)).await?;
    let browser = Browser::open(&system).await?;
    let long = ProcessName::Participant(name.to_owned());
    system.cluster.kill(&long).await?;
    let heading = format!("{name} is down");
    browser.wait(&mut system.cluster, "", &[&heading]).await?;
    let pages = || ["", "waiting", "failed", "members", "audit"].map(str::to_owned);
    let actions = ["remove", "drain"].map(|action| format!("{action}/{name}"));
    browser.check_screens(pages().into_iter().chain(actions))?;
    let (leader, others) = system.roles().await?;
    for replica in [&leader, &others[0]] {
        system.cluster.kill(replica).await?;
    }
    let words = ["Nothing commits", "2 of 3 replicas do not answer"];
    browser.wait(&mut system.cluster, "", &words).await?;
    browser.check_screens(pages().into_iter())
}

/// Proves: a button drains a participant, the first page says so, and another button ends that.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_is_drained_and_resumed_by_buttons() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let browser = Browser::open(&system).await?;
    let pages = [
        ("drain/orders", "Drain orders", "orders is drained"),
        ("resume/orders", "Let it participate", "All is well"),
    ];
    for (page, button, words) in pages {
        let done = browser.press(page, button)?;
        ensure!(done.contains("/members "), "{done}");
        browser.wait(&mut system.cluster, "", &[words]).await?;
    }
    Ok(())
}

/// Proves: the first page names the participant that is away, and the transaction that waits for it.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_that_is_away_is_named_first() -> anyhow::Result<()> {
    let point = "participant::before-committed-forced=return(kill)";
    let setup = Setup::no_timeouts().failpoints(orders(), point);
    let mut system = System::start_with(setup).await?;
    let browser = Browser::open(&system).await?;
    let pending = system.begin();
    system.wait_killed(&orders()).await?;
    let txn = pending.txn.to_string();
    let cluster = &mut system.cluster;
    let first = "<h1>orders is down</h1>";
    let words = [first, "hero bad", "systemctl start triumvir-kv@orders"];
    browser.wait(cluster, "", &words).await?;
    browser
        .wait(
            cluster,
            "waiting",
            &[&txn, "1 transaction waits for orders"],
        )
        .await?;
    let page = format!("transaction/{txn}");
    let words = [
        "Committed. Only orders has not applied it yet",
        "Not possible",
    ];
    browser.wait(cluster, &page, &words).await?;
    let remove = "remove/orders".to_owned();
    let pages = ["", "waiting", "failed", "members", "audit"].map(str::to_owned);
    let pages = pages.into_iter().chain([page, remove]);
    browser.check_screens(pages)
}

/// Prepares work at `stock` that its application does not ask for, and lets a session wait behind it.
async fn prepare_and_block(shop: &Shop, application: &str) -> anyhow::Result<TxnId> {
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let name = format!("set application_name = '{application}'");
    let update = "update stock set n = n - 2 where item = 'book'";
    let (session, url) = (
        shop.server.psql_runner(),
        shop.server.url_as("app", "stock"),
    );
    tokio::spawn(async move { session.run_at(&url, &[&name, update]).await });
    Ok(txn)
}

/// Proves: work that its application never asks for is shown with the session that waits behind it. What that session has
/// chosen as its name stays text, and its values are not shown. The button on the page undoes the work.
#[tokio::test(flavor = "multi_thread")]
async fn forgotten_work_is_aborted_by_a_button() -> anyhow::Result<()> {
    let setup = Setup::new().participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_with(setup).await?;
    let browser = Browser::open(&shop.system).await?;
    let txn = prepare_and_block(&shop, "<b>web</b>").await?;
    let page = format!("transaction/{txn}");
    let words = [
        "has not asked to commit",
        "&#60;b&#62;web",
        "where item = …",
        "rows of stock",
    ];
    let cluster = &mut shop.system.cluster;
    let text = browser.read_with(cluster, &page, &words).await?;
    ensure!(
        !text.contains("<b>web") && !text.contains("n - 2"),
        "{text}"
    );

    let action = format!("{}abort/{txn}", browser.url);
    browser
        .wait(cluster, &format!("abort/{txn}"), &["What is given up"])
        .await?;
    ensure!(
        shop.prepared().await? == [gid("stock", txn)],
        "reading the page has changed something"
    );
    let foreign = browser
        .client
        .post(&action)
        .header(ORIGIN, "http://example.com");
    let refused = foreign.form(&[("because", "")]).send().await?;
    ensure!(
        refused.status() == StatusCode::MISDIRECTED_REQUEST,
        "{refused:?}"
    );
    let done = browser.press(&format!("abort/{txn}"), "Abort it")?;
    ensure!(done.contains(&format!("{page} ")), "{done}");
    shop.wait_nothing_prepared().await?;
    browser
        .wait(&mut shop.system.cluster, &page, &["<h1>Aborted</h1>"])
        .await
}

/// Proves: if a participant has not followed a decision, the first page, the page of the transaction and the command line
/// say so, until an operator acknowledges it.
#[tokio::test(flavor = "multi_thread")]
async fn different_data_is_never_called_well() -> anyhow::Result<()> {
    let stock = ProcessName::participant("stock");
    let mut shop = Shop::open_with(Setup::no_timeouts()).await?;
    // A new cluster can keep a heuristic outcome once it has raised its level.
    let level = triumvir_wire::versions::feature_level_max();
    shop.system.wait_level(level).await?;
    let browser = Browser::open(&shop.system).await?;
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.system.freeze(&stock).await?;
    let asked = shop.begin_commit(txn);
    shop.system.wait_branch(txn, "orders", "yes").await?;
    let undo = format!("rollback prepared '{}'", gid("orders", txn));
    shop.server.psql("orders", &[&undo]).await?;
    shop.system.cluster.resume(&stock)?;
    ensure!(asked.await?.is_err());
    let cluster = &mut shop.system.cluster;
    let heading = "<h1>1 transaction has a heuristic outcome at orders</h1>";
    browser.wait(cluster, "", &[heading]).await?;
    let page = format!("transaction/{txn}");
    let words = ["orders did not follow the decision", ">differs<"];
    browser.wait(cluster, &page, &words).await?;
    browser.check_screens([String::new(), page].into_iter())?;
    let status = shop.system.run_ok(&["cluster", "status"]).await?;
    let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
    ensure!(status["ended_otherwise"][0] == txn.to_string(), "{status}");
    ensure!(status["losses"][0].is_null(), "{status}");
    let acknowledge = [
        "participant",
        "acknowledge",
        "orders",
        "--because",
        "corrected",
    ];
    shop.system.run_ok(&acknowledge).await?;
    let is_over = |status: &serde_json::Value| !findings::has(status, "heuristic-outcome");
    concerns::wait_status(&shop.system, is_over).await.map(drop)
}

/// Proves: work that the adapter may not finish is shown with its reason, and ends without help once that is repaired.
#[tokio::test(flavor = "multi_thread")]
async fn what_can_be_repaired_is_not_left_to_a_decision() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    server
        .psql("postgres", &["create role adapter login"])
        .await?;
    let urls = PARTICIPANTS.map(|name| (name.to_owned(), server.url_as("adapter", name)));
    let setup = Setup::new().participants_with(&["--orphan-after", "1s"]);
    let system = System::start_with(setup.databases(urls)).await?;
    let mut shop = Shop { system, server };
    let browser = Browser::open(&shop.system).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    let cluster = &mut shop.system.cluster;
    for (page, words) in [
        ("", "stock: an operator must end 1 prepared transaction"),
        ("waiting", "1 transaction waits for an operator at stock"),
    ] {
        browser
            .wait(cluster, page, &[words, "GRANT that role"])
            .await?;
    }
    let undecided = shop.system.run_ok(&["backup", "undecided"]).await?.stdout;
    ensure!(undecided.contains("needs-operator"), "{undecided}");
    let cluster = &mut shop.system.cluster;
    let settle = format!("settle/stock/{txn}");
    browser
        .wait(cluster, &settle, &["The cluster has aborted it"])
        .await?;
    browser.check_screens(
        [
            String::new(),
            "waiting".to_owned(),
            settle,
            "replace/2".to_owned(),
        ]
        .into_iter(),
    )?;
    let contrary = [("ends", "committed"), ("because", "a test")];
    let settle = format!("{}settle/stock/{txn}", browser.url);
    let refused = browser.client.post(settle).form(&contrary).send().await?;
    let text = refused.text().await?;
    ensure!(text.contains("the cluster has decided otherwise"), "{text}");
    shop.server
        .psql("postgres", &["grant app to adapter"])
        .await?;
    shop.wait_nothing_prepared().await
}

/// Proves: while a page is open, each row is in the group to which it belongs now.
#[test]
fn rows_move_with_their_groups() -> anyhow::Result<()> {
    let line = python("tests/operations/console/live.py")?;
    let mut program = std::process::Command::new(&line[0]);
    program.arg(&line[1]);
    program.arg(triumvir_tests::path(
        "crates/triumvir-console/static/console.js",
    ));
    let output = program.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Proves: a page that shows what waits has few rows, and counts all.
#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_transactions_are_counted() -> anyhow::Result<()> {
    const NUMBER: usize = 10_000;
    let settings = [("max_prepared_transactions", "11000"), ("fsync", "off")];
    let server = Shop::server(&settings).await?;
    let setup = Setup::new().participants_with(&["--orphan-after", "1h"]);
    let mut shop = Shop::open_at(setup, server).await?;
    let prepare = |_| {
        let txn = draw_txn();
        let name = gid("stock", txn);
        format!("begin; insert into taken values ('{txn}', 1); prepare transaction '{name}';")
    };
    let statements: Vec<String> = (0..NUMBER).map(prepare).collect();
    for some in statements.chunks(500) {
        shop.server.psql("stock", &[&some.concat()]).await?;
    }
    prepare_and_block(&shop, "web").await?;
    let browser = Browser::open(&shop.system).await?;
    let words = [
        "10001 transactions wait for the application",
        "1 database session waits behind their locks",
    ];
    let cluster = &mut shop.system.cluster;
    let page = browser.read_with(cluster, "waiting", &words).await?;
    let rows = page.matches("<tr id=").count();
    ensure!(rows == 50, "{rows} rows");
    Ok(())
}
