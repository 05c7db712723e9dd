//! How the adapter gets to its server: several hosts in a URL, poolers, rotated passwords, and a server that is full.

use anyhow::ensure;
use nix::unistd::geteuid;
use tokio::net::TcpStream;
use tokio::process::Command;
use triumvir_client::{draw_txn, prepared};
use triumvir_postgres::Console;
use triumvir_testkit::{PortLease, Postgres, Process, ProcessGroup};
use triumvir_tests::{DEADLINE, Setup, Shop, System, refused_database, refused_start, wait};

use super::encryption::write;

/// Proves: a URL leads to the same server as in `psql`, however it names its servers.
#[tokio::test(flavor = "multi_thread")]
async fn a_url_leads_to_the_same_server_as_in_psql() -> anyhow::Result<()> {
    let slow = Postgres::start(&[("pre_auth_delay", "1")]).await?;
    let read_only = Postgres::start(&[("default_transaction_read_only", "on")]).await?;
    let down = PortLease::take()?;
    let [slow_at, read_only_at, down_at] = [slow.address(), read_only.address(), down.address()];
    let (port, other) = (slow_at.port(), read_only_at.port());
    let writable = "target_session_attrs=read-write&connect_timeout=60";
    let urls = [
        format!("postgres://postgres@{read_only_at}/postgres?port={port}"),
        format!("postgres://postgres@{read_only_at},{slow_at}/postgres?{writable}"),
        format!("postgres://postgres@{down_at},{slow_at},{read_only_at}/postgres?{writable}"),
        format!(
            "postgres://postgres@{slow_at},{read_only_at}/postgres?target_session_attrs=primary&connect_timeout=60"
        ),
        format!(
            "postgres://postgres@{read_only_at},{slow_at}/postgres?target_session_attrs=primary&connect_timeout=60"
        ),
        format!(
            "postgres:///postgres?user=postgres&host=localhost,127.0.0.1&port={other},{port}&{writable}"
        ),
        format!(
            "host=localhost hostaddr=127.0.0.1 port={port} port='{other}' user=postgres client_encoding=UTF8"
        ),
    ];
    let compare = async |url: &String| {
        let psql = slow.psql_runner().run_at(url, &["show port"]).await?;
        let console = Console::connect(url, DEADLINE).await;
        let own = console.map_err(anyhow::Error::msg)?.run("show port").await;
        ensure!(own.as_ref() == Ok(&psql), "{url}: {own:?}, not {psql}");
        Ok(())
    };
    let version = read_only.psql("postgres", &["show server_version_num"]);
    let has_primary = version.await?.parse::<u32>()? >= 140_000;
    let known = |url: &&String| has_primary || !url.contains("=primary");
    futures::future::try_join_all(urls.iter().filter(known).map(compare)).await?;
    Ok(())
}

/// Proves: if a standby comes first in the URL, the adapter and the command that `triumvir snapshot` runs use the
/// primary. A wrong `--replication-url` is refused at the start, long before a failover.
#[tokio::test(flavor = "multi_thread")]
async fn a_standby_in_the_url_misleads_nobody() -> anyhow::Result<()> {
    let server = Shop::server(&[]).await?;
    let standby = server.standby().await?;
    let (first, second) = (standby.address(), server.address());
    let url = |name: &str| format!("postgres://app@{first},{second}/{name}");
    let orders = url("orders");
    // Only an adapter with a data directory has this flag.
    let flags = ["--replication-url", &orders];
    refused_start("orders", &orders, &flags, "--replication-url does not work").await?;

    let primary = format!("{}?target_session_attrs=primary", url("stock"));
    let setup = Setup::new()
        .either_form()
        .databases([("stock".to_owned(), primary)]);
    let system = System::start_with(setup).await?;
    let (at, psql) = (
        format!("stock={}", url("stock")),
        server.program_path("psql"),
    );
    let psql = psql.display().to_string();
    let import = "begin isolation level repeatable read; set transaction snapshot '{snapshot}'";
    let line = [
        "snapshot",
        "--at",
        &at,
        "--",
        &psql,
        "--no-psqlrc",
        "--command",
        import,
        "{url}",
    ];
    let ran = system.run(&line).await?;
    ensure!(ran.status == Some(0), "{ran:?}");
    Ok(())
}

/// Proves: an adapter behind PgBouncer does not work, and says why. This holds also if the pooler ignores the settings
/// that it cannot pass on.
#[tokio::test(flavor = "multi_thread")]
async fn a_pooler_is_refused_by_name() -> anyhow::Result<()> {
    let server = Postgres::start(&[]).await?;
    let (folder, group) = (tempfile::tempdir()?, ProcessGroup::new()?);
    for ignored in ["extra_float_digits", "options"] {
        let lease = PortLease::take()?;
        let (address, port) = (lease.address(), server.address().port());
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={port} user=postgres\n\
             [pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\nunix_socket_dir =\nauth_type = any\n\
             pool_mode = transaction\nignore_startup_parameters = {ignored}\n",
            address.port()
        );
        let mut pooler = Command::new("/usr/sbin/pgbouncer");
        if geteuid().is_root() {
            pooler.args(["--user", "nobody"]);
        }
        pooler.arg(write(folder.path(), "pooler.ini", &settings)?);
        let _pooler = Process::spawn(&mut pooler, &group, &folder.path().join("log"))?;
        wait("PgBouncer", async || Ok(TcpStream::connect(address).await)).await?;
        let url = format!("postgres://postgres@{address}/postgres");
        refused_database("orders", &url, "pooler such as PgBouncer").await?;
    }
    Ok(())
}

/// Proves: the adapter reads its password file again when it connects. From then on, it can list, vote and commit although
/// the server gives it no more connections, as when sessions that wait behind a prepared row have used them up.
#[tokio::test(flavor = "multi_thread")]
async fn a_rotated_password_and_a_full_server_stop_no_commit() -> anyhow::Result<()> {
    let server = Shop::server(&[("password_encryption", "scram-sha-256")]).await?;
    let folder = tempfile::tempdir()?;
    let file = write(folder.path(), "passwords", "*:*:*:adapter:old\n")?;
    server.write(
        "pg_hba.conf",
        "host all postgres all trust\nhost all all all scram-sha-256\n",
    )?;
    let role = "create role adapter login password 'old' in role app";
    server
        .psql("postgres", &[role, "select pg_reload_conf()"])
        .await?;
    let setup = Setup::new()
        .either_form()
        .apart(&["stock"])
        .environment("PGPASSFILE", &file.display().to_string());
    let setup = setup.database("stock", server.url_as("adapter", "stock"));
    let system = System::start_with(setup).await?;
    let mut shop = Shop { system, server };
    let adapter = shop.system.adapter("stock").await?;
    shop.wait_logged("stock", "checked the prepared transactions")
        .await?;

    shop.system.freeze(&adapter).await?;
    write(folder.path(), "passwords", "*:*:*:adapter:new\n")?;
    let rotate = [
        "alter role adapter password 'new'",
        "select pg_terminate_backend(pid) from pg_stat_activity where usename = 'adapter'",
    ];
    shop.server.psql("postgres", &rotate).await?;
    let now = shop.server.psql("postgres", &["select now()"]).await?;
    shop.system.cluster.resume(&adapter)?;
    // One holds the lock, and one each is for questions, commits and votes.
    let kept = format!(
        "select count(*) >= 4 and bool_or(query like 'with now as%split_part%') from pg_stat_activity \
         where usename = 'adapter' and backend_start > '{now}'"
    );
    wait("the connections of the adapter", async || {
        let are_open = shop.server.psql("postgres", &[&kept]).await?;
        Ok((are_open == "t").then_some(()).ok_or(are_open))
    })
    .await?;

    let full = "alter role adapter connection limit 1";
    shop.server.psql("postgres", &[full]).await?;
    let txn = draw_txn();
    shop.prepare("stock", txn, 1).await?;
    shop.wait_listed("stock", &txn.to_string()).await?;
    // A decision that comes late makes the adapter ask whether the transaction is still the same.
    let orders = triumvir_tests::orders();
    shop.system.freeze(&orders).await?;
    let order = shop.client().transaction().id(txn).at("stock", prepared());
    let asked = tokio::spawn(order.at("orders", triumvir_client::put("a", "b")).commit());
    shop.system.wait_vote(txn, "stock").await?;
    shop.wait_listed("stock", "the cluster's decision").await?;
    shop.system.cluster.resume(&orders)?;
    asked.await??;
    shop.wait_nothing_prepared().await?;
    let [_, taken] = shop.attempts(txn).await?;
    ensure!(taken == "1", "{taken}");
    Ok(())
}
