//! Workers with the packages of two versions run side by side while their cluster is upgraded.

use std::cell::Cell;
use std::path::PathBuf;

use anyhow::ensure;
use futures::future::try_join_all;
use tokio::process::{Child, Command};
use triumvir_client::SagaState;
use triumvir_testkit::Postgres;
use triumvir_tests::{DEADLINE, FIRST, Setup, System, binary, path, python, replicas, wait};

use super::{Version, earlier_binary, replace};

/// The variable with the source of the earlier revision. Without it, both workers have today's package.
const SOURCE: &str = "TRIUMVIR_EARLIER_SOURCE";

fn worker(
    system: &System,
    database: &Postgres,
    name: &str,
    source: PathBuf,
) -> anyhow::Result<Child> {
    let replicas = system
        .cluster
        .replicas()
        .map(|slot| slot.http_address().to_string());
    let line = python("tests/released/upgrade/worker.py")?;
    Ok(Command::new(&line[0])
        .arg("-B")
        .arg(&line[1])
        .arg(name)
        .env("PYTHONPATH", source.join("clients/python/client/src"))
        .env("TRIUMVIR_REPLICAS", replicas.collect::<Vec<_>>().join(","))
        .env("PGHOST", database.address().ip().to_string())
        .env("PGPORT", database.address().port().to_string())
        .env("PGUSER", "postgres")
        .kill_on_drop(true)
        .spawn()?)
}

/// Proves: both workers run local steps before, during and after the upgrade. Each takes effect once, and each call gets
/// the progress of its earlier attempt.
#[tokio::test(flavor = "multi_thread")]
async fn old_and_new_workers_share_the_load_through_an_upgrade() -> anyhow::Result<()> {
    let setup = Setup::clear_text().binary(earlier_binary().unwrap_or_else(binary));
    let (mut system, database) = (
        System::start_with(setup).await?,
        Postgres::start(&[]).await?,
    );
    let ask = async |query: &str| database.psql("postgres", &[query]).await;
    ask("create table effects (saga int, worker text)").await?;
    let earlier = std::env::var_os(SOURCE).map_or_else(|| path(""), PathBuf::from);
    let _workers = [
        worker(&system, &database, "old", earlier)?,
        worker(&system, &database, "new", path(""))?,
    ];
    let (client, started, is_over) = (system.client.clone(), Cell::new(0), Cell::new(false));
    let customer = async || {
        while !is_over.get() {
            let number = started.replace(started.get() + 1);
            let name = format!("order/{number}");
            client.sagas().start(&name, number).await?;
            let saga = client.sagas().wait(&name, DEADLINE).await?;
            ensure!(
                saga.state() == SagaState::Done && saga.results[1].value == saga.input,
                "{saga:?}"
            );
        }
        Ok(())
    };
    let both_work = async || {
        let query = format!(
            "select count(distinct worker) from effects where saga >= {}",
            started.get()
        );
        let probe = async || {
            let workers = ask(&query).await?;
            Ok((workers == "2").then_some(()).ok_or(workers))
        };
        wait("both workers to run a step", probe).await
    };
    let upgrade = async {
        for replica in replicas() {
            both_work().await?;
            replace(&mut system, &replica, Version::Later).await?;
            system.cluster.wait_ready().await?;
        }
        let later = system.wait_status(&FIRST).await?.feature_level_max;
        system.wait_level(later).await?;
        both_work().await?;
        is_over.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all([customer(), customer(), customer()]), upgrade)?;
    let effects = ask("select count(*), count(distinct saga) from effects").await?;
    ensure!(effects == format!("{0}|{0}", started.get()), "{effects}");
    Ok(())
}
