//! Databases that are created again from a dump.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_tests::{PARTICIPANTS, Shop, orders, stock};

/// Returns when the databases have a note that they are complete. A drain waits for it.
pub(crate) async fn note(shop: &Shop) -> anyhow::Result<()> {
    for name in PARTICIPANTS {
        for act in ["drain", "resume"] {
            let done = shop.system.run(&["participant", act, name]).await?;
            ensure!(done.status == Some(0), "{done:?}");
        }
    }
    Ok(())
}

/// Proves: if both databases are created again from dumps, alarms name the transaction that was committed after the
/// dumps, and not the one before.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_a_dump_lacks_raises_an_alarm() -> anyhow::Result<()> {
    let mut shop = Shop::open().await?;
    let [before, after] = [draw_txn(), draw_txn()];
    shop.prepare_both(before).await?;
    shop.commit(before).await?;
    note(&shop).await?;
    let mut dumps = Vec::new();
    for name in PARTICIPANTS {
        let dump = shop.system.cluster.folder().join(format!("{name}.sql"));
        std::fs::write(&dump, shop.server.dump("postgres", name).await?)?;
        dumps.push((name, dump));
    }
    shop.prepare_both(after).await?;
    shop.commit(after).await?;
    // The answer does not wait for the journals of the adapters.
    shop.system.wait_settled().await?;

    shop.system.cluster.kill_all(&[orders(), stock()]).await?;
    for (name, dump) in dumps {
        let [drop, create] = [
            format!("drop database {name} with (force)"),
            format!("create database {name} owner app"),
        ];
        shop.server.psql("postgres", &[&drop, &create]).await?;
        let load = format!("\\i {}", dump.display());
        shop.server.psql(name, &[&load]).await?;
    }
    for participant in [orders(), stock()] {
        shop.system.cluster.restart(&participant)?;
        let lost = format!("may have lost this committed transaction txn={after}");
        shop.system.wait_logged(&participant, &lost).await?;
        let log = std::fs::read_to_string(shop.system.cluster.slot(&participant)?.log())?;
        let lost = format!("may have lost this committed transaction txn={before}");
        ensure!(!log.contains(&lost), "{log}");
    }
    shop.check(before, true).await?;
    shop.check(after, false).await
}
