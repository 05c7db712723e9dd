//! A copy that runs apart has the revocations from its journal until the cluster answers.

use anyhow::ensure;
use triumvir_client::{Client, Code, Credentials};
use triumvir_tests::{DEADLINE, Setup, Shop, replicas, stock, wait};
use triumvir_transport::Role;

/// Proves: a copy that starts while no replica answers refuses a revoked operator from its first answer on. It lets in an
/// operator who was allowed again while it was down, although its journal says otherwise.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_apart_starts_with_the_revocations_of_its_journal() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().journal("stock", "database")).await?;
    let (system, server) = (&mut shop.system, &shop.server);
    let address = system.cluster.slot(&stock())?.address().to_string();
    let bob = Client::builder()
        .replicas(system.cluster.addresses().iter().map(ToString::to_string))
        .credentials(Credentials::load(
            system.cluster.issue(Role::Operator, "bob")?,
        )?)
        .timeout(DEADLINE)
        .build()?;
    system
        .run_ok(&["--timeout", "90s", "access", "revoke", "bob"])
        .await?;
    let stored = "select count(*) from triumvir_participant where key = 'revocations_apart'";
    wait("the journal to have it", async || {
        let count = server.psql("stock", &[stored]).await?;
        Ok((count.trim() == "1").then_some(()).ok_or(count))
    })
    .await?;

    system
        .cluster
        .kill_all(&[replicas(), vec![stock()]].concat())
        .await?;
    system.cluster.restart(&stock())?;
    let first = wait("an answer", async || {
        Ok(match bob.support_info(&address).await.map(drop) {
            Err(failure) if failure.is_retryable() => Err(failure),
            answer => Ok(answer),
        })
    })
    .await?;
    ensure!(first.is_err_and(|failure| failure.code == Code::NotPermitted));

    system.cluster.kill(&stock()).await?;
    for replica in replicas() {
        system.cluster.restart(&replica)?;
    }
    system
        .run_ok(&["--timeout", "90s", "access", "allow", "bob"])
        .await?;
    system.restart_missing().await?;
    wait("bob to be allowed", async || {
        Ok(bob.support_info(&address).await.map(drop))
    })
    .await
}
