//! A participant that does not answer.

use anyhow::ensure;
use triumvir_client::put;
use triumvir_tests::{Setup, System, stock};

/// Proves: a participant that is down or stopped delays a transaction by the vote timeout at most.
/// Then the transaction is aborted for that reason, also at the other participant.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_that_is_away_aborts_by_timeout() -> anyhow::Result<()> {
    let setup = Setup::new()
        .long_lock_wait()
        .replicas_with(&["--vote-timeout", "5s"]);
    let mut system = System::start_with(setup).await?;
    for stands_still in [false, true] {
        if stands_still {
            system.freeze(&stock()).await?;
        } else {
            system.cluster.kill(&stock()).await?;
        }
        let line = [
            "commit", "--at", "orders", "put:a=1", "--at", "stock", "put:a=1",
        ];
        let output = system
            .run(&[&line[..], &["--timeout", "60s"]].concat())
            .await?;
        let error = output.expect_error(3, "TV0030", Some("not-applied"))?;
        ensure!(
            error.message.contains("stock did not vote in time"),
            "{error:?}"
        );
        let report: serde_json::Value = serde_json::from_str(&output.stdout)?;
        ensure!(report["cause"]["word"] == "vote-timeout", "{report}");
        // Other transactions do not have to wait, not even for the same key.
        let other = system.client.transaction().at("orders", put("a", 2));
        other.commit().await?;
        ensure!(system.value("orders", "a").await? == Some(2.into()));
        if stands_still {
            system.cluster.resume(&stock())?;
        }
        system.restart_missing().await?;
    }
    ensure!(system.value("stock", "a").await?.is_none());
    system.check_commit().await
}
