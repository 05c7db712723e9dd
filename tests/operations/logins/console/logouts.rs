//! A logout ends each copy of a session.

use anyhow::ensure;
use reqwest::StatusCode;
use triumvir_tests::{FIRST, replicas, wait};

use super::super::read_to_end;
use super::{Console, ORIGIN};

impl Console {
    /// Logs out at the first replica, and returns the page.
    async fn end(&self, session: &str) -> anyhow::Result<String> {
        let request = self.post("/console/logout", session)?;
        let done = request.header("origin", ORIGIN).send().await?;
        let headers = format!("{:?}", done.headers());
        ensure!(headers.contains("session=; Max-Age=0"), "{headers}");
        Ok(done.text().await?)
    }

    /// The status of the first answer that `replica` gives to `session`.
    async fn status(&self, replica: u64, session: &str) -> anyhow::Result<StatusCode> {
        let page = wait("an answer", async || {
            Ok(self.get(replica, "/console/", session)?.send().await)
        });
        Ok(page.await?.status())
    }

    async fn wait_ended(&self, session: &str) -> anyhow::Result<()> {
        for replica in 1..=3 {
            wait("the session to end", async || {
                let status = self.status(replica, session).await?;
                Ok((status == StatusCode::SEE_OTHER)
                    .then_some(())
                    .ok_or(status))
            })
            .await?;
        }
        Ok(())
    }
}

/// Proves: a logout ends the session and its open pages at every replica, and nobody else's. The person can log in again at
/// once. Logouts fill neither the revocations nor the audit log.
#[tokio::test(flavor = "multi_thread")]
async fn a_logout_ends_the_session_at_every_replica() -> anyhow::Result<()> {
    let console = Console::start().await?;
    let client = &console.company.system.client;
    let (alice, audit) = (console.log_in("alice", "dba").await?, client.audit().await?);
    for _ in 0..3 {
        let vera = console.log_in("vera", "support").await?;
        let live = console.get(3, "/console/?live", &vera)?.send().await?;
        console.end(&vera).await?;
        console.wait_ended(&vera).await?;
        read_to_end(live).await?;
        ensure!(console.end(&vera).await?.contains("had ended already"));
    }
    ensure!(console.status(2, &alice).await? == StatusCode::OK);
    let all = client.revocations().await?;
    ensure!(all.entries.is_empty() && all.logouts.len() == 1, "{all:?}");
    ensure!(client.audit().await? == audit);
    Ok(())
}

/// Proves: a replica that starts alone knows the logouts. It cannot record another one, and says so.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_a_majority_knows_logouts_and_confirms_none() -> anyhow::Result<()> {
    let mut console = Console::start().await?;
    let alice = console.log_in("alice", "dba").await?;
    let vera = console.log_in("vera", "support").await?;
    console.end(&vera).await?;
    console.wait_ended(&vera).await?;
    // A replica refuses the session a moment before it has stored that.
    let file = console
        .company
        .system
        .cluster
        .slot(&FIRST)?
        .folder()
        .join("revocations");
    wait("the file", async || Ok(std::fs::metadata(&file).map(drop))).await?;
    console.company.system.cluster.kill_all(&replicas()).await?;
    console.company.system.cluster.restart(&FIRST)?;
    ensure!(console.status(1, &vera).await? == StatusCode::SEE_OTHER);
    let page = console.end(&alice).await?;
    ensure!(page.contains("has not confirmed"), "{page}");
    Ok(())
}
