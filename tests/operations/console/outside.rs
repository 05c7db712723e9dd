//! Console, metrics and commands show what outside resources owe, who scans them, and what needs an operator.

use anyhow::ensure;
use reqwest::Method;
use serde_json::json;
use triumvir_tests::{FIRST, Setup, System, wait};

use super::Browser;
use crate::core::outside::Application;

/// Proves: all show a commit that is owed, a failed scan, a stuck branch and a heuristic outcome. An application's text
/// stays text.
#[tokio::test(flavor = "multi_thread")]
async fn outside_resources_are_shown() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text()).await?;
    let (app, browser) = (
        Application::at(&system, &FIRST)?,
        Browser::open(&system).await?,
    );
    let txn = app.commit_at(&["db@1", "jms@1", "stock@1"]).await?;
    app.confirm("db@1", txn).await?;
    let page = format!("transaction/{txn}");
    let words = [
        "Only jms@1 and stock@1 have not applied",
        ">confirmed<",
        ">owed<",
    ];
    browser.wait(&mut system.cluster, &page, &words).await?;
    let otherwise = json!({"ids": [txn.to_string()], "otherwise": "rolled back <b>by hand"});
    app.post("outside/stock@1/confirm", otherwise).await?;
    let words = ["stock@1 did not follow the decision", "&#60;b&#62;by hand"];
    browser.wait(&mut system.cluster, &page, &words).await?;

    let stuck = json!({"id": txn.to_string(), "commit": "COMMIT PREPARED 'x'", "rollback": "ROLLBACK PREPARED 'x'"});
    let scans = [
        ("db@1", json!({"instance": "shop-1", "stuck": [stuck]})),
        (
            "jms@1",
            json!({"instance": "shop-1", "error": "connection\u{1b} refused"}),
        ),
    ];
    // As an instance does, because only a leader keeps them, and only for a while.
    let probe = async || {
        for (name, scan) in &scans {
            let path = format!("outside/{name}/resolve");
            app.post(&path, json!({ "scan": scan })).await?;
        }
        let whose = json!({"application": "<i>shop", "server": "db1:5432/orders"});
        app.call(Method::PUT, "outside/db@1", whose).await?;
        let leader = system.wait_status(&FIRST).await?.leader.unwrap_or(1);
        let leader = triumvir_testkit::ProcessName::Replica(leader);
        let metrics = system.cluster.metrics(&leader).await?;
        let value = |metric, name| metrics.value(metric, &[("resource", name)]);
        let values = [
            value("triumvir_outside_owed", "jms@1"),
            value("triumvir_outside_needs_operator", "db@1"),
            value("triumvir_outside_needs_operator", "stock@1"),
        ];
        let listed = system.run(&["outside", "list"]).await?.stdout;
        let (members, overview) = (browser.read("members").await?, browser.read("").await?);
        let has = |page: &str, words: &[&str]| words.iter().all(|words| page.contains(words));
        let is_shown = values == [Some(1.0); 3]
            && has(&listed, &["connection  refused", "ROLLBACK PREPARED 'x'"])
            && has(&listed, &["<i>shop", "db1:5432/orders"])
            && has(&members, &["of &#60;i&#62;shop", "at db1:5432/orders"])
            && has(&members, &["shop-1", "scan fails", "needs an operator"])
            && has(
                &overview,
                &[
                    "1 branch waits for an operator at db@1",
                    "cannot scan jms@1",
                    "a heuristic outcome at stock@1",
                ],
            );
        Ok(is_shown.then_some(()).ok_or((values, listed)))
    };
    wait("the scans to be shown", probe).await?;
    browser.check_screens(["members".to_owned(), page].into_iter())?;
    let described = system.run_ok(&["describe", &txn.to_string()]).await?.stdout;
    ensure!(described.contains("ended-otherwise"), "{described}");
    acknowledge(&system, &browser).await
}

async fn acknowledge(system: &System, browser: &Browser) -> anyhow::Result<()> {
    let acknowledge = ["participant", "acknowledge", "stock@1", "--because=done"];
    system.run_ok(&acknowledge).await?;
    wait("the outcome to leave the overview", async || {
        let is_shown = browser.read("").await?.contains("a heuristic outcome at");
        Ok((!is_shown).then_some(()).ok_or("it is shown"))
    })
    .await
}
