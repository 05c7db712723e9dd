//! What the certificate of a removed replica still allows.

use triumvir_client::{Client, Code, Credentials};
use triumvir_testkit::ProcessName;
use triumvir_tests::{System, stock, wait};
use triumvir_transport::{Expected, Role, Timeouts};
use triumvir_wire::v1::{self, key_value_client::KeyValueClient};

/// Proves: it saves no backup, and speaks for no operator at a participant, also after that has restarted without a cluster.
#[tokio::test(flavor = "multi_thread")]
async fn the_rights_of_a_replica_end_with_its_membership() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let [first, second, third] = [1, 2, 3].map(ProcessName::Replica);
    let own = Credentials::load(system.cluster.issue(Role::Replica, "3")?)?;
    let operator = own.on_behalf_of("spiffe://testkit/operator/admin".parse()?);
    let client = Client::builder()
        .replicas([system.cluster.slot(&first)?.address().to_string()])
        .credentials(own)
        .build()?;
    let address = system.cluster.slot(&stock())?.address().to_string();
    let target = operator.target(&address, Expected::anybody(), Timeouts::default())?;
    let mut store = KeyValueClient::new(target.link());
    store.locks(v1::LocksRequest::default()).await?;
    wait("a backup", async || Ok(client.backup().await)).await?;

    system.remove_member(&third).await?;
    system.wait_removed(&third).await?;
    wait("the backup to be refused", async || {
        let code = client.backup().await.err().map(|failure| failure.code);
        Ok((code == Some(Code::NotPermitted)).then_some(()).ok_or(code))
    })
    .await?;
    let locks = async || {
        format!(
            "{:?}",
            store.clone().locks(v1::LocksRequest::default()).await
        )
    };
    let is_refused = async || {
        let answer = locks().await;
        Ok(answer.contains("was removed").then_some(()).ok_or(answer))
    };
    wait("the participant to refuse it", is_refused).await?;
    let copy = system.cluster.slot(&stock())?.folder().join("revocations");
    wait(
        "the participant to store that",
        async || Ok(copy.metadata()),
    )
    .await?;

    system.cluster.kill_all(&[first, second, stock()]).await?;
    system.cluster.restart(&stock())?;
    wait("the same after its restart", is_refused).await
}
