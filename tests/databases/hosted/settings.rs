//! The settings of hosted databases.

use std::path::Path;

use anyhow::ensure;
use tokio::process::Command;
use triumvir_testkit::PortLease;
use triumvir_tests::{DEADLINE, binary, remove_variables};

/// Nothing connects to it: each test ends before.
const URL: &str = "postgres://app:open-sesame@127.0.0.1:1,127.0.0.1:2/orders";

/// Runs the binary in `folder`. Returns its exit status, and all that it prints. That never has the password.
async fn run(
    folder: &Path,
    line: &str,
    variables: &[(&str, &str)],
) -> anyhow::Result<(i32, String)> {
    let mut command = Command::new(binary());
    remove_variables(&mut command);
    command
        .args(line.split_whitespace())
        .envs(variables.iter().copied());
    let output = command.current_dir(folder).kill_on_drop(true).output();
    let output = tokio::time::timeout(DEADLINE, output).await??;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(!text.contains("sesame"), "{line}: {text}");
    Ok((output.status.code().unwrap_or(-1), text))
}

/// Proves: flags, variables and the file add up, and a flag's URL replaces the file's. The dump has no URL.
#[tokio::test]
async fn databases_come_from_flags_variables_and_the_file() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("server.toml");
    let tables = "[database.orders]\nurl_file = 'gone'\nconnections = 7\ntimers.fence = '1h'\n";
    std::fs::write(&file, tables)?;
    let line = format!(
        "server --config server.toml --dump-config --database orders={URL} --database stock=file:stock.url"
    );
    let variables = [("TRIUMVIR_DATABASE_OLD_ORDERS", URL)];
    let (status, dump) = run(folder.path(), &line, &variables).await?;
    ensure!(status == 0 && !dump.contains("gone"), "{dump}");
    let words = dump.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in [
        "[database.old-orders] # url is not shown # environment",
        "connections = 7 # file",
        "timers = { fence = \"1h\" }",
        "[database.stock] url_file = \"stock.url\" # flag",
    ] {
        ensure!(words.contains(expected), "{expected} is not in {dump}");
    }
    std::fs::write(&file, &dump)?;
    let (status, again) = run(folder.path(), &line, &variables).await?;
    ensure!(status == 0 && again.contains("connections = 7"), "{again}");
    Ok(())
}

/// Proves: a wrong setting keeps the replica from starting, and the error names it without the password.
#[tokio::test]
async fn wrong_settings_are_refused_at_the_start() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let leases = PortLease::take_together(&[0, 100])?;
    let own = leases[0].address();
    let table = |keys: &str| format!("[database.orders]\nurl = '{URL}'\n{keys}");
    let flags = [
        (format!("--database {URL}?a=b"), "expected NAME=URL"),
        (
            format!("--database a={URL} --database a={URL}"),
            "a occurs twice",
        ),
        (
            format!("--database a=x{URL}"),
            "must begin with postgres://",
        ),
        (format!("--database a={URL}?sslmode=never"), "sslmode"),
        (format!("--database a=file:{URL}"), "cannot be read"),
        (
            format!("--database a={URL} --adapters-takeover-after 1ms"),
            "at least 100ms",
        ),
    ];
    let files = [
        (format!("[database]\norders = '{URL}'"), "cannot be a URL"),
        (format!("[database.orders]\nurl = '{URL}"), "line 2"),
        (format!("[database.Orders]\nurl = '{URL}'"), "lowercase"),
        (table("url_file = 'too'"), "one of url and url_file"),
        (table("prot = 1"), "unknown key `database.orders.prot`"),
        (table("timers.fance = '1s'"), "fance"),
        (table("connections = 0"), "at least 1"),
        (
            table("port = 7601"),
            "uses the port and the certificate of its replica",
        ),
        (
            table("tls = 'certs'"),
            "uses the port and the certificate of its replica",
        ),
        (
            "adapters.tls = 'certs'".to_owned(),
            "uses the port and the certificate of its replica",
        ),
    ];
    let flags = flags.map(|(flags, words)| (flags, String::new(), words));
    let files = files.map(|(file, words)| (String::new(), file, words));
    for (flags, file, words) in flags.into_iter().chain(files) {
        std::fs::write(folder.join("server.toml"), &file)?;
        let line =
            format!("server --replica 1 --initial-cluster 1={own} --config server.toml {flags}");
        let (status, text) = run(folder, &line, &[]).await?;
        ensure!(status != 0 && text.contains(words), "{flags}{file}: {text}");
    }
    ensure!(!folder.join("triumvir-data").exists());
    Ok(())
}

/// Proves: so does a wrong table of another participant. A dump shows none of its secrets.
#[tokio::test]
async fn wrong_tables_of_participants_are_refused_at_the_start() -> anyhow::Result<()> {
    let (folder, leases) = (tempfile::tempdir()?, PortLease::take_together(&[0, 100])?);
    let line = format!(
        "server --replica 1 --initial-cluster 1={} --config server.toml",
        leases[0].address()
    );
    let right = format!(
        "[database.orders]\nurl = '{URL}'\n[participant.hooks]\nkind = 'webhook'\njournal = 'orders'\n\
         url = 'billing=http://app:sesame@127.0.0.1:1'\n"
    );
    for (file, words) in [
        (
            right.replace("webhook", "postgres"),
            "belongs in [database.NAME]",
        ),
        (
            right.replace("'orders'", "'ordres'"),
            "the NAME of a [database.NAME]",
        ),
        (
            right.replace("'orders'", &format!("'x{URL}'")),
            "postgres://",
        ),
        (right.replace("hooks", "orders"), "the same name"),
        (right.replace("hooks", "Hooks"), "lowercase"),
        (
            format!("{right}listen = '127.0.0.1:1'"),
            "unknown key `listen`",
        ),
        (
            format!("{right}url_file = 'too'"),
            "only one of url and url_file",
        ),
        (format!("{right}call_timeout = 5"), "`call_timeout`"),
        (format!("{right}in_flight_max = 0"), "must not be 0"),
        (format!("{right}takeover_after = '1ms'"), "at least 100ms"),
        (
            format!("{right}secret_file = 'gone'"),
            "cannot read the secret",
        ),
    ] {
        std::fs::write(folder.path().join("server.toml"), &file)?;
        let (status, text) = run(folder.path(), &line, &[]).await?;
        ensure!(status == 2 && text.contains(words), "{file}: {text}");
    }
    let file = right.replace("'orders'", &format!("'{URL}'\nsecret = 'sesame'"));
    let saved = format!("\u{feff}{}", file.replace('\n', "\r\n"));
    let saved: Vec<_> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(folder.path().join("server.toml"), saved)?;
    let (status, dump) = run(folder.path(), &format!("{line} --dump-config"), &[]).await?;
    ensure!(
        status == 0 && dump.contains("[participant.hooks]"),
        "{dump}"
    );
    Ok(())
}
