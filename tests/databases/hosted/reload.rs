//! Passwords, URLs and the list of databases change while the processes run.

use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Context as _, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use triumvir_client::{draw_txn, prepared, sql};
use triumvir_testkit::{Cluster, Postgres, ProcessName};
use triumvir_tests::{FIRST, Setup, Shop, System, replicas, wait};

use crate::databases::mariadb::depot;

/// A shop's server on which `app` needs the password `sesame-1`.
async fn server() -> anyhow::Result<Postgres> {
    let server = Shop::server(&[]).await?;
    let rules = "host all postgres all trust\nhost all all all password\n";
    server.write("pg_hba.conf", rules)?;
    let set = [
        "alter role app password 'sesame-1'",
        "select pg_reload_conf()",
    ];
    server.psql("postgres", &set).await?;
    Ok(server)
}

/// Sets the password of `app`, and ends its sessions.
async fn rotate(server: &Postgres, password: &str) -> anyhow::Result<()> {
    let set = format!("alter role app password '{password}'");
    let end = "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'app'";
    server.psql("postgres", &[&set, end]).await?;
    Ok(())
}

/// Lets `link` lead to a new file with `text`, as Kubernetes does with a secret.
fn swap(link: &Path, text: &str) -> anyhow::Result<()> {
    let (file, next) = (
        link.with_extension(draw_txn().to_string()),
        link.with_extension("next"),
    );
    std::fs::write(&file, text)?;
    symlink(file, &next)?;
    Ok(std::fs::rename(next, link)?)
}

async fn commit_at(system: &System, name: &str) -> anyhow::Result<()> {
    wait(&format!("a commit at {name}"), async || {
        let transaction = system.client.transaction().at(name, sql("select 1"));
        Ok(transaction.commit().await.map(drop))
    })
    .await
}

/// Waits until a finding says in these `words` why settings of `name` are not in effect. Without words, waits until all
/// are in effect. Returns the addresses of its copies.
async fn wait_warning(system: &mut System, name: &str, words: &str) -> anyhow::Result<Vec<String>> {
    let probe = async |cluster: &mut Cluster| {
        let status = cluster.status(&FIRST).await;
        let status = status.map_err(|error| error.to_string())?;
        let kept = status
            .findings
            .iter()
            .filter(|one| one.kind == "not-reloaded" && one.subject == name);
        let causes: String = kept.map(|one| one.cause.as_str()).collect();
        match status.copies.iter().find(|copies| copies.name == name) {
            Some(copies)
                if causes.contains(words)
                    && causes.is_empty() == words.is_empty()
                    && copies.holder.is_some()
                    && copies.standbys.len() == 2 =>
            {
                let mut addresses = copies.standbys.clone();
                addresses.extend(copies.holder.clone());
                addresses.sort();
                Ok(addresses)
            }
            other => Err(format!("{other:?}")),
        }
    };
    let waited_for = format!("the warning {words:?} at {name}");
    Ok(system.cluster.wait_until(&waited_for, probe).await?)
}

fn check_no_password(system: &System) -> anyhow::Result<()> {
    for slot in system.cluster.slots() {
        let log = std::fs::read_to_string(slot.log())?;
        ensure!(!log.contains("sesame"), "{log}");
    }
    Ok(())
}

/// Proves: a new URL in a file takes effect as soon as it works, and not before. One that leads to another database does
/// not stop a participant that works. Hosted copies keep their ports, and a copy apart reloads its file, too.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_password_in_a_file_takes_effect_when_it_works() -> anyhow::Result<()> {
    let (server, directory) = (server().await?, tempfile::tempdir()?);
    let files = ["orders", "stock"].map(|name| (name, directory.path().join(name)));
    let write = |password: &str| {
        files.iter().try_for_each(|(name, file)| {
            let url = server.url_as(&format!("app:{password}"), name);
            swap(file, &format!("\u{feff}{url}\r\n"))
        })
    };
    write("sesame-1")?;
    let urls = files
        .iter()
        .map(|(name, file)| ((*name).to_owned(), format!("file:{}", file.display())));
    let setup = Setup::new().databases(urls).hosted(&["orders"]);
    let setup = setup
        .journal("stock", "database")
        .participants_with(&["--allow-sql"]);
    let mut system = System::start_with(setup).await?;
    let addresses = wait_warning(&mut system, "orders", "").await?;

    swap(&files[0].1, &server.url_as("app:sesame-1", "stock"))?;
    wait_warning(&mut system, "orders", "leads to the database stock").await?;
    commit_at(&system, "orders").await?;

    write("sesame-2")?;
    wait_warning(&mut system, "orders", "password authentication failed").await?;
    commit_at(&system, "orders").await?;
    rotate(&server, "sesame-2").await?;
    for name in ["orders", "stock"] {
        commit_at(&system, name).await?;
    }
    ensure!(wait_warning(&mut system, "orders", "").await? == addresses);
    check_no_password(&system)
}

/// Proves: the replicas add, change and remove databases as their file says. A bad file changes nothing, and a database
/// with prepared work stays. The status says both.
#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_databases_is_reloaded() -> anyhow::Result<()> {
    let (server, directory) = (Shop::server(&[]).await?, tempfile::tempdir()?);
    let file = directory.path().join("server.toml");
    std::fs::write(&file, "")?;
    let setup = Setup::clear_text().databases([]);
    let setup = setup.replicas_with(&["--config", &file.display().to_string()]);
    let system = System::start_with(setup).await?;
    let mut shop = Shop { system, server };
    let url = shop.server.url_as("app", "stock");
    let table = format!("\u{feff}[database.stock]\r\nurl = '{url}'\r\ntakeover_after = '1h'\r\n");
    std::fs::write(&file, &table)?;
    let addresses = wait_warning(&mut shop.system, "stock", "").await?;

    std::fs::write(&file, format!("{table}allow_sql = tr"))?;
    wait_warning(&mut shop.system, "stock", "line 4").await?;
    std::fs::write(&file, format!("{table}allow_sql = true"))?;
    for replica in replicas() {
        hang_up(&mut shop.system, &replica).await?;
    }
    commit_at(&shop.system, "stock").await?;
    ensure!(wait_warning(&mut shop.system, "stock", "").await? == addresses);

    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    std::fs::write(&file, "# No databases.\n")?;
    wait_warning(&mut shop.system, "stock", "still has prepared").await?;
    let order = shop.client().transaction().id(txn).at("stock", prepared());
    order.commit().await?;
    for replica in replicas() {
        shop.system
            .wait_logged(&replica, "no longer hosting")
            .await?;
    }
    shop.wait_nothing_prepared().await
}

async fn hang_up(system: &mut System, process: &ProcessName) -> anyhow::Result<()> {
    let id = system.cluster.slot(process)?.pid().context("it runs")?;
    kill(Pid::from_raw(id), Signal::SIGHUP)?;
    system.wait_logged(process, "reloading the databases").await
}

/// Proves: a command supplies the passwords of both kinds of databases, and is asked again when a login fails.
#[tokio::test(flavor = "multi_thread")]
async fn a_command_supplies_the_password() -> anyhow::Result<()> {
    let (postgres, mariadb) = (server().await?, depot::server(&[]).await?);
    mariadb
        .sql("alter user app identified by 'sesame-1'")
        .await?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("sesame");
    swap(&file, "sesame-1\n")?;
    let command = format!("cat%20{}", file.display());
    let urls = [
        (
            "orders",
            postgres.url_as("app", "orders") + "?password_command=",
        ),
        (
            "stock",
            mariadb.url_as("app", "stock") + "?password-command=",
        ),
    ];
    let urls = urls.map(|(name, url)| (name.to_owned(), url + &command));
    let setup = Setup::new().either_form().databases(urls);
    let system = System::start_with(
        setup
            .args_of("orders", &["--allow-sql"])
            .replicas_with(&["--adapters-allow-sql"]),
    )
    .await?;
    swap(&file, "sesame-2\n")?;
    rotate(&postgres, "sesame-2").await?;
    mariadb
        .sql("alter user app identified by 'sesame-2'")
        .await?;
    let sessions = "select id from information_schema.processlist where user = 'app'";
    for id in mariadb.sql(sessions).await?.lines() {
        // It may have ended.
        let _ = mariadb.sql(&format!("kill {id}")).await;
    }
    for name in ["orders", "stock"] {
        commit_at(&system, name).await?;
    }
    check_no_password(&system)
}
