//! Rows with the same id. Only the table of PostgreSQL can have them.

use super::rig::{ORDERS, Rig, Server, message};

/// Proves: after the sequence has begun again, no row is deleted with its twin, and none stops the relay.
#[tokio::test(flavor = "multi_thread")]
async fn a_sequence_that_begins_again_loses_no_row() -> anyhow::Result<()> {
    let rig = Rig::hosted(Server::postgres().await?).await?;
    let from_one = async |rows: &[(&str, &str)]| {
        let rows = rows.iter().map(|(to, data)| message(to, &data[..1], data));
        let rows = rows.collect::<Vec<_>>().join("; ");
        rig.sql(&format!(
            "alter table triumvir_outbox alter id restart; {rows}"
        ))
        .await
    };
    from_one(&[("nowhere", "a1"), ("orders.new", "a2")]).await?;
    rig.wait_rows("bad:1 waiting:1").await?;
    from_one(&[("orders.new", "b1"), ("orders.new", "b2")]).await?;
    rig.wait_rows("bad:1 waiting:1").await?;
    from_one(&[("nowhere", "c1")]).await?;
    rig.wait_rows("bad:2 waiting:1").await?;

    rig.sql("update triumvir_outbox set part = replace(part, 'nowhere', 'orders.new') where part like '%a1%'").await?;
    rig.system.run_ok(&["outbox", "retry", ORDERS, "1"]).await?;
    rig.wait_stream(&["b1", "b2", "a1", "a2"]).await?;
    rig.wait_rows("bad:1").await
}
