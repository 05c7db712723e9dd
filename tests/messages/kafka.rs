//! Kafka: a `read_committed` consumer gets each message exactly once, if and only if its transaction commits.

pub(crate) mod judge;

use anyhow::ensure;
use triumvir_testkit::Kafka;

use self::judge::{Isolation, Judge, jars};

/// Proves: the broker for tests keeps a message through a crash.
#[tokio::test(flavor = "multi_thread")]
async fn the_broker_keeps_a_message() -> anyhow::Result<()> {
    let mut server = Kafka::start_with(
        &jars(),
        &[
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("super.users", "User:ANONYMOUS"),
        ],
    )
    .await?;
    let judge = Judge::start(server.address())?;
    judge.create("orders", 3, &[]).await?;
    judge.alter("orders", "retention.ms", "-1").await?;
    judge
        .allow("app", ["write", "topic", "orders"], true)
        .await?;
    judge.produce("orders", b"42", b"book").await?;
    server.kill().await?;
    server.restart().await?;
    judge
        .wait_stored("orders", &[(String::new(), "book".to_owned())])
        .await?;
    ensure!(judge.read("orders", Isolation::Uncommitted).await?.len() == 1);
    judge.delete("orders").await
}
