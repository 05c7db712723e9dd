//! A running cluster is upgraded process by process.
//!
//! The later version is the binary under test, made to support one more protocol version and one more
//! feature level. `cargo xtask upgrade` runs the same tests between two real revisions: then [`EARLIER`]
//! names the binary of the earlier one.

mod workers;

use std::cell::Cell;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use serde_json::json;
use triumvir_client::{draw_txn, prepared};
use triumvir_testkit::{Faults, ProcessName};
use triumvir_tests::{Load, PARTICIPANTS, Setup, Shop, System, binary, orders, replicas, stock};

use crate::core::sagas::api::{Orders, PATIENT, add, call, check_counters, step};

/// The variable with the path of an earlier version's binary.
const EARLIER: &str = "TRIUMVIR_EARLIER_BIN";
/// Makes a process support one more protocol version and one more feature level.
const SUCCESSOR: &str = "versions::successor=return";

#[derive(Clone, Copy, PartialEq)]
enum Version {
    Earlier,
    Later,
}

/// The binary of an earlier revision, if the tests are to upgrade from one.
fn earlier_binary() -> Option<PathBuf> {
    std::env::var_os(EARLIER).map(PathBuf::from)
}

/// Prepares the next start of a process.
fn set_version(system: &mut System, process: &ProcessName, version: Version) -> anyhow::Result<()> {
    if let Some(earlier) = earlier_binary() {
        let binary = match version {
            Version::Earlier => earlier,
            Version::Later => binary(),
        };
        system.cluster.set_binary(process, binary)?;
    } else if version == Version::Later {
        let failpoints = SUCCESSOR.to_owned();
        let faults = Faults {
            failpoints,
            ..Faults::default()
        };
        system.cluster.set_next_faults(process, faults)?;
    }
    Ok(())
}

/// Ends a process in an orderly way and starts it in another version.
async fn replace(
    system: &mut System,
    process: &ProcessName,
    version: Version,
) -> anyhow::Result<()> {
    system.cluster.terminate(process)?;
    let status = system.cluster.wait_exit(process).await?;
    ensure!(status.success(), "{process} ended by {status}");
    set_version(system, process, version)?;
    Ok(system.cluster.restart(process)?)
}

/// Proves: replicas and participants of two versions work together in any order of the upgrade, and a
/// replica can return to the earlier version until all replicas are upgraded. Under load nothing is
/// aborted. The feature level is raised once every replica supports it, and from then on the earlier
/// version is refused. If both versions have the same level, a replica can still return.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_upgraded_under_load() -> anyhow::Result<()> {
    use Version::{Earlier, Later};
    let setup = match earlier_binary() {
        Some(earlier) => Setup::new().long_lock_wait().binary(earlier),
        None => Setup::new().long_lock_wait(),
    };
    let mut system = System::start_with(setup.without_encryption()).await?;
    let [first, second, third] = [1, 2, 3].map(ProcessName::Replica);
    // The level that the earlier version supports.
    let earlier = system.wait_status(&first).await?.feature_level_max;
    system.wait_level(earlier).await?;
    let load = Load::start(&system.client);
    let steps = [
        (&first, Later),
        (&stock(), Later),
        (&second, Later),
        (&first, Earlier),
        (&orders(), Later),
        (&stock(), Earlier),
        (&first, Later),
    ];
    for (process, version) in steps {
        load.wait_progress(&mut system).await?;
        replace(&mut system, process, version).await?;
        system.cluster.wait_ready().await?;
    }
    load.wait_progress(&mut system).await?;
    let level = system.wait_status(&first).await?.feature_level;
    ensure!(
        level == earlier,
        "raised to {level} before every replica was upgraded"
    );
    replace(&mut system, &third, Later).await?;
    system.cluster.wait_ready().await?;
    load.wait_progress(&mut system).await?;
    let later = system.wait_status(&third).await?.feature_level_max;
    if earlier_binary().is_none() || later > earlier {
        system.wait_level(later).await?;
        load.wait_progress(&mut system).await?;
        replace(&mut system, &second, Earlier).await?;
        let status = system.cluster.wait_exit(&second).await?;
        let log = system.cluster.slot(&second)?.log_tail();
        ensure!(
            !status.success() && log.contains("TV0050"),
            "the earlier version ended by {status}:\n{log}"
        );
        set_version(&mut system, &second, Later)?;
        system.cluster.restart(&second)?;
        system.cluster.wait_ready().await?;
    } else {
        for version in [Earlier, Later] {
            replace(&mut system, &second, version).await?;
            system.cluster.wait_ready().await?;
            load.wait_progress(&mut system).await?;
        }
        system.wait_level(earlier).await?;
    }
    load.end(&system).await
}

/// Proves: replicas that host the adapters of two databases are upgraded one by one, so that the leader and the holders pass
/// between the versions. No order is aborted meanwhile, and each is in both databases.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_hosted_adapters_is_upgraded_under_load() -> anyhow::Result<()> {
    let setup = Setup::new().binary(earlier_binary().unwrap_or_else(binary));
    let mut shop = Shop::open_with(setup.hosted(&PARTICIPANTS)).await?;
    let (client, worker) = (shop.client().clone(), shop.worker());
    let (committed, is_over) = (Cell::new(0), Cell::new(false));
    let customer = async || {
        while !is_over.get() {
            let txn = draw_txn();
            let mut order = client.transaction().id(txn);
            for name in PARTICIPANTS {
                worker.prepare(name, txn, 1).await?;
                order = order.at(name, prepared());
            }
            order.commit().await.context("an order")?;
            committed.set(committed.get() + 1);
        }
        Ok(())
    };
    let progress = async || {
        let target = committed.get() + 10;
        let probe = async || {
            Ok((committed.get() >= target)
                .then_some(())
                .ok_or(committed.get()))
        };
        triumvir_tests::wait("orders to be committed", probe).await
    };
    let upgrade = async {
        for replica in replicas() {
            progress().await?;
            replace(&mut shop.system, &replica, Version::Later).await?;
            shop.system.cluster.wait_ready().await?;
        }
        progress().await?;
        is_over.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all([customer(), customer(), customer()]), upgrade)?;

    shop.wait_nothing_prepared().await?;
    let ids = |table| format!("select txn from {table} order by 1");
    let ordered = shop.server.psql("orders", &[&ids("orders")]).await?;
    let taken = shop.server.psql("stock", &[&ids("taken")]).await?;
    ensure!(
        ordered == taken && ordered.lines().count() == committed.get(),
        "{} committed:\n{ordered}\n\n{taken}",
        committed.get()
    );
    Ok(())
}

/// Proves: sagas go on while the replicas are upgraded. An attempt that is out meanwhile commits, and each replica serves
/// the workers of its own version, whichever version leads. Afterwards these sagas end, forwards and backwards.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_go_on_through_an_upgrade() -> anyhow::Result<()> {
    let setup = Setup::clear_text().binary(earlier_binary().unwrap_or_else(binary));
    let mut system = System::start_with(setup).await?;
    let steps = [
        step("reserve"),
        call("charge"),
        json!({"name": "paid", "kind": "wait"}),
        step("ship"),
    ];
    let all = replicas();
    for (number, replica) in all.iter().enumerate() {
        let (key, other) = (number.to_string(), &all[(number + 1) % all.len()]);
        let (own, other) = (Orders::at(&system, replica)?, Orders::at(&system, other)?);
        own.start(&key).await?;
        let out = own.claim(&steps, "reserve").await?;
        replace(&mut system, replica, Version::Later).await?;
        system.cluster.wait_ready().await?;
        ensure!(other.commit(&out, add(1)).await? == 200);
        let leased =
            json!({"steps": steps, "worker": "later", "claim": key, "lease_millis": PATIENT});
        own.run_as(&leased, "charge", json!([])).await?;
        other.wait_for(&key, "state", "waiting").await?;
    }
    let later = system.wait_status(&all[0]).await?.feature_level_max;
    system.wait_level(later).await?;

    let orders = Orders::at(&system, &all[0])?;
    ensure!(orders.post("0/cancel", json!({})).await? == 200);
    orders.run(&steps, "undo charge", json!([])).await?;
    orders.run(&steps, "undo reserve", add(-1)).await?;
    orders.wait_for("0", "state", "undone").await?;
    for key in ["1", "2"] {
        ensure!(
            orders
                .post(&format!("{key}/signals/paid"), json!({}))
                .await?
                == 200
        );
        orders.run(&steps, "ship", add(10)).await?;
        orders.wait_for(key, "state", "done").await?;
    }
    check_counters(&system, 22).await
}
