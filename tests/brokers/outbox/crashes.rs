//! The holder and the destination's adapter die at each step of a batch.

use triumvir_testkit::{Faults, ProcessName};

use super::rig::{ORDERS, Rig, Server, message};
use crate::brokers::nats::EVENTS;

const STEPS: [(&str, &str); 8] = [
    (ORDERS, "outbox::before-request"),
    (ORDERS, "participant::before-vote-forced"),
    (ORDERS, "participant::before-vote-sent"),
    (ORDERS, "participant::before-committed-forced"),
    (ORDERS, "outbox::before-delete"),
    (ORDERS, "outbox::after-delete"),
    (EVENTS, "participant::before-vote-sent"),
    (EVENTS, "participant::before-committed-forced"),
];

/// Proves: after each kill, the rows from before and after it are in the stream once, in order, and leave the table.
async fn each_row_arrives_once(server: Server) -> anyhow::Result<()> {
    let mut rig = Rig::apart(server).await?;
    let mut wanted = Vec::new();
    for (name, step) in STEPS {
        let (process, cluster) = (ProcessName::participant(name), &mut rig.system.cluster);
        cluster.kill(&process).await?;
        let faults = Faults {
            failpoints: format!("{step}=return(kill)"),
            ..Faults::default()
        };
        cluster.set_next_faults(&process, faults)?;
        cluster.restart(&process)?;
        for is_before in [true, false] {
            let data = [1, 2, 3].map(|number| format!("{name} {step} {is_before} {number}"));
            let rows = data.each_ref().map(|data| message("orders.new", "k", data));
            rig.sql(&format!("begin; {}; commit", rows.join("; ")))
                .await?;
            wanted.extend(data);
            if is_before {
                rig.system.wait_killed(&process).await?;
            }
        }
        rig.system.restart_missing().await?;
        rig.wait_rows("").await?;
        rig.wait_stream(&wanted).await?;
        rig.wait_no_batch().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_postgres() -> anyhow::Result<()> {
    each_row_arrives_once(Server::postgres().await?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn kills_with_mysql() -> anyhow::Result<()> {
    each_row_arrives_once(Server::mysql().await?).await
}
