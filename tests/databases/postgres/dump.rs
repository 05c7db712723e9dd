//! Databases that are created again from a dump.

use anyhow::ensure;
use triumvir_client::draw_txn;
use triumvir_tests::{PARTICIPANTS, Setup, Shop};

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
/// dumps, and not the one before. The cluster refuses journals that were in the dumps.
#[tokio::test(flavor = "multi_thread")]
async fn committed_work_that_a_dump_lacks_raises_an_alarm() -> anyhow::Result<()> {
    let mut shop = Shop::open_with(Setup::new().either_form().apart(&PARTICIPANTS)).await?;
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

    shop.system.kill_adapters(&PARTICIPANTS).await?;
    for (name, dump) in dumps {
        let [drop, create] = [
            format!("drop database {name} with (force)"),
            format!("create database {name} owner app"),
        ];
        shop.server.psql("postgres", &[&drop, &create]).await?;
        let load = format!("\\i {}", dump.display());
        shop.server.psql(name, &[&load]).await?;
    }
    shop.system.start_missing()?;
    for participant in PARTICIPANTS {
        let lost = format!("may have lost this committed transaction txn={after}");
        shop.system.wait_loss_noticed(participant, &lost).await?;
        let log = shop.system.adapter_log(participant);
        let lost = format!("may have lost this committed transaction txn={before}");
        ensure!(!log.contains(&lost), "{log}");
    }
    shop.check(before, true).await?;
    shop.check(after, false).await
}
