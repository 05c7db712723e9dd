//! ActiveMQ Classic and Artemis: each message is in its queue exactly once, if and only if its transaction commits.

pub(crate) mod jms;

use anyhow::ensure;
use triumvir_testkit::{ActiveMq, ActiveMqKind};
use triumvir_tests::path;

use self::jms::Jms;

/// Starts a broker, with the settings of [`ActiveMq::start_with`], and its JMS client.
pub(crate) async fn broker(
    kind: ActiveMqKind,
    settings: &[(&str, &str)],
) -> anyhow::Result<(ActiveMq, Jms)> {
    let jars = path("target/jars").join(kind.name());
    let server = ActiveMq::start_with(kind, &jars, settings).await?;
    let jms = Jms::start(&server).await?;
    Ok((server, jms))
}

/// Proves: the brokers of these tests are persistent.
#[tokio::test(flavor = "multi_thread")]
async fn soak_the_brokers_keep_messages_through_a_crash() -> anyhow::Result<()> {
    for kind in [ActiveMqKind::Classic, ActiveMqKind::Artemis] {
        let (mut server, jms) = broker(kind, &[("secure", "true")]).await?;
        jms.send("orders", "one").await?;
        server.kill().await?;
        server.restart().await?;
        ensure!(jms.receive("orders", 1).await?[0]["TextMessage"] == "one");
    }
    Ok(())
}
