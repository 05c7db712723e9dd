//! Rows for Redis and for a receiver of webhooks.

use anyhow::ensure;
use triumvir_testkit::Redis;
use triumvir_tests::Setup;

use super::rig::{ORDERS, Rig, Server, insert};
use crate::brokers::webhook::receiver::Receiver;

fn row(at: &str, to: &str, key: &str, data: &str) -> String {
    let part = format!(r#"{{"publish": [{{"to": "{to}", "key": "{key}", "data": "{data}"}}]}}"#);
    insert(at, &part)
}

/// Proves: rows reach both in order. The adapter for Redis has no room for its rows as one batch, and never has for one of
/// them. That one is marked, and delays only its key.
#[tokio::test(flavor = "multi_thread")]
async fn rows_reach_redis_and_webhooks_unless_they_never_fit() -> anyhow::Result<()> {
    let (redis, mut receiver) = (Redis::start(&[]).await?, Receiver::start().await?);
    let setup = Setup::new()
        .one_replica()
        .hosted(&[ORDERS])
        .replicas_with(&["--outbox", "orders=jobs,hooks"])
        .database("jobs", redis.url())
        .args_of("jobs", &["--outbox-bytes-max", "1000"])
        .database(
            "hooks",
            format!("webhook:chat=http://{}/", receiver.address),
        );
    let rig = Rig::start(Server::postgres().await?, setup).await?;
    let job = |key: &str, data: &str| row("jobs", "list:jobs", key, data);
    let small: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    let mut rows: Vec<_> = small.iter().map(|data| job("small", data)).collect();
    rows.insert(10, job("large", &"x".repeat(1000)));
    rows.push(job("large", "behind"));
    rows.extend(["1", "2"].map(|data| row("hooks", "chat", "k", data)));
    rig.sql(&format!("begin; {}; commit", rows.join("; ")))
        .await?;

    for data in ["1", "2"] {
        receiver.expect(data).await?.answer("200 OK").await?;
    }
    rig.wait_rows("bad:1 waiting:1").await?;
    let bad = "select error from triumvir_outbox where state = 'bad'";
    let error = rig.sql(bad).await?.concat().concat();
    ensure!(error.contains("`outbox_bytes_max` is only 1000"), "{error}");
    for name in ["jobs", "hooks"] {
        rig.system.wait_none_listed(name).await?;
    }
    let jobs = redis.command(&["rpop", "jobs", "99"]).await?;
    ensure!(jobs == small.join("\n") && receiver.is_idle(), "{jobs}");
    Ok(())
}
