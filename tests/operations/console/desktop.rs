//! The way from the command to a page: the desktop's browser, a tunnel, and links.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use reqwest::StatusCode;
use reqwest::header::{HOST, ORIGIN};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use triumvir_testkit::Cluster;
use triumvir_tests::{DEADLINE, Setup, Shop, System, binary, python, remove_variables};

use super::Browser;

/// Proves: `xdg-open` gets a private file and not the secret. From that file, a browser reaches the console, searches, and
/// drains a participant with an odd name. A tunnel's port is accepted, and a page from another port is not.
#[tokio::test(flavor = "multi_thread")]
async fn the_browser_is_opened_without_the_secret() -> anyhow::Result<()> {
    let name = "my shop #1?";
    let mut system = System::start_with(Setup::clear_text().participant(name)).await?;
    let txn = system.begin().answer.await??.txn.to_string();
    let desktop = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let opener = desktop.path().join("xdg-open");
    fs::write(&opener, "#!/bin/sh\necho \"$@\" > \"$0.arguments\"\n")?;
    fs::set_permissions(&opener, Permissions::from_mode(0o700))?;
    let mut command = Command::new(binary());
    remove_variables(&mut command);
    let mut console = command
        .args(["console", "--timeout", &format!("{}s", DEADLINE.as_secs())])
        .args(system.cluster.command_options()?)
        .env("PATH", desktop.path())
        .env("TMPDIR", desktop.path())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut printed = BufReader::new(console.stdout.take().context("no stdout")?).lines();
    let url = printed.next_line().await?.context("no address")?;
    let probe = async |_: &mut Cluster| match fs::read_to_string(opener.with_extension("arguments"))
    {
        Ok(arguments) if arguments.ends_with('\n') => Ok(arguments.trim().to_owned()),
        other => Err(format!("{other:?}")),
    };
    let file = system.cluster.wait_until("xdg-open to run", probe).await?;
    let secret = url.rsplit('/').nth(1).context("no secret")?;
    ensure!(!file.contains(secret), "the secret is an argument: {file}");
    ensure!(fs::metadata(&file)?.permissions().mode() & 0o777 == 0o600);

    let line = python("tests/operations/console/visit.py")?;
    let visit = Command::new(&line[0])
        .arg(&line[1])
        .args([&file, &txn, name])
        .output()
        .await?;
    ensure!(visit.status.success(), "{visit:?}");

    for (host, origin, status) in [
        ("localhost:9", "http://localhost:9", StatusCode::OK),
        ("[::1]:9", "http://[::1]:9", StatusCode::OK),
        (
            "localhost:9",
            "http://localhost:10",
            StatusCode::MISDIRECTED_REQUEST,
        ),
        ("localhost:9", "null", StatusCode::MISDIRECTED_REQUEST),
        (
            "localhost.example:9",
            "http://localhost.example:9",
            StatusCode::MISDIRECTED_REQUEST,
        ),
    ] {
        let request = triumvir_tests::http::client()
            .get(&url)
            .header(HOST, host)
            .header(ORIGIN, origin);
        let answer = request.send().await?;
        ensure!(answer.status() == status, "{host}, {origin}: {answer:?}");
    }
    Ok(())
}

/// Proves: under `triumvir dev`, the page about a database that is down names a log file, and not `journalctl`.
#[tokio::test(flavor = "multi_thread")]
async fn without_systemd_the_log_is_a_file() -> anyhow::Result<()> {
    let mut shop = Shop::open().await?;
    let browser = Browser::open_with(&shop.system, DEADLINE, true).await?;
    shop.server.stop().await?;
    let words = ["the log of orders in the data directory"];
    let page = browser
        .read_with(&mut shop.system.cluster, "", &words)
        .await?;
    ensure!(!page.contains("journalctl"), "{page}");
    Ok(())
}
