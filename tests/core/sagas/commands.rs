//! `triumvir saga`, and what the other commands and the metrics say about sagas.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use triumvir_tests::{FIRST, Left, Setup, System, binary, remove_variables, run, wait};

use super::api::{Orders, call, step};

/// Runs `line` in a shell, in the cluster's directory, and checks its exit status. Returns stdout and stderr.
async fn shell(system: &System, status: i32, line: &str) -> anyhow::Result<String> {
    let options = system.cluster.command_options()?.join("' '");
    let script = format!("triumvir() {{ \"$0\" '{options}' \"$@\"; }}; {line}");
    let mut shell = Command::new("sh");
    remove_variables(&mut shell);
    shell.args(["-c", &script]).arg(binary());
    let output = shell.current_dir(system.cluster.folder()).output().await?;
    ensure!(output.status.code() == Some(status), "{line}: {output:?}");
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

/// For each: the words after `triumvir saga`, the exit status, and a part of the output.
pub(super) async fn check(system: &System, cases: &[(&str, i32, &str)]) -> anyhow::Result<()> {
    for (line, status, words) in cases {
        let said = shell(system, *status, &format!("triumvir saga {line}")).await?;
        ensure!(said.contains(words), "{line}: {said}");
    }
    Ok(())
}

/// Proves: the commands take a saga to each end, with their exit statuses. A command that `show` prints runs as it stands.
/// The support bundle has nothing of a saga but its kind and its steps.
#[tokio::test(flavor = "multi_thread")]
async fn commands_lead_sagas_to_their_ends() -> anyhow::Result<()> {
    let system =
        System::start_with(Setup::clear_text().replicas_with(&["--sagas-max", "2"])).await?;
    let (orders, folder) = (Orders::at(&system, &FIRST)?, system.cluster.folder());
    let plan = [call("charge"), json!({"name": "approved", "kind": "wait"})];
    let input = "\u{feff}{\r\n  \"to\": \"secret-é\"\r\n}\r\n";
    let wide: Vec<_> = input.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(folder.join("utf-8"), input)?;
    std::fs::write(folder.join("utf-16"), wide)?;
    let starts = [
        ("start order", 2, "KIND/KEY"),
        ("start order/1 --input ''", 2, "expected JSON"),
        ("start order/1 --file /dev/zero", 2, "too large"),
        ("show order/1", 5, "TV0063"),
        ("start order/1 --file utf-16", 0, "No worker has claimed"),
        ("start order/1 --file - < utf-8 --wait 1ms", 4, "secret-é"),
        ("start order/1 --input -1", 5, "TV0064"),
        ("signal order/1 approved --value 7", 0, "signal approved  7"),
    ];
    check(&system, &starts).await?;
    let charge = orders.claim(&plan, "charge").await?;
    let odd = "order/secret-it's $HOME; `id`";
    system.run_ok(&["saga", "start", odd]).await?;
    orders.run(&plan, "charge", json!([])).await?;
    system.run_ok(&["saga", "cancel", odd]).await?;
    let refund = orders.claim(&plan, "undo charge").await?;
    orders
        .abort(&refund, json!({"refused": "secret-refusal"}))
        .await?;
    orders
        .abort(&charge, json!({"stuck": "secret-error"}))
        .await?;
    let repairs = [
        ("start order/3", 5, "TV0065"),
        ("list --stuck --limit 1", 0, "--after order/1\n"),
        ("list --limit 1 --after order/1", 0, "secret-refusal"),
        ("list --failing --after order/1", 0, "no saga matches"),
        ("list --step approved --after order/1", 0, "no saga matches"),
        ("list --kind trip", 0, "no saga matches"),
        ("show order/1", 0, charge["key"].as_str().context("no key")?),
        (
            "skip order/1 --step ship --as done --because x",
            5,
            "TV0064",
        ),
        (
            "skip order/1 --step charge --as done --result 8 --because secret-reason",
            0,
            "result of charge  8",
        ),
        ("show order/1 --wait 1m", 0, "skipped by an operator"),
        ("list --ended", 0, "order/1"),
    ];
    check(&system, &repairs).await?;
    let show = r#"triumvir saga show "order/secret-it's \$HOME; \`id\`""#;
    let shown = shell(&system, 0, show).await?;
    let (_, skip) = shown.split_once("if it has happened:").context("no skip")?;
    shell(&system, 0, skip).await?;
    shell(&system, 3, &format!("{show} --wait 1m")).await?;

    shell(&system, 0, "triumvir support-bundle bundle.tgz").await?;
    let files = crate::operations::deploy::unpack(&folder.join("bundle.tgz"))?;
    ensure!(files["audit.json"].contains("skip step charge of saga order/"));
    for (name, text) in files {
        ensure!(!text.contains("secret-"), "{name}: {text}");
    }
    Ok(())
}

/// Waits until the only replica has these lines in its metrics, each after `triumvir_saga`.
async fn wait_metrics(system: &System, lines: &[&str]) -> anyhow::Result<()> {
    let address = system.cluster.slot(&FIRST)?.http_address();
    wait("the metrics", async || {
        let text = triumvir_testkit::get(address, "/metrics").await?.body;
        let found: Vec<_> = text
            .lines()
            .filter_map(|line| line.strip_prefix("triumvir_saga"))
            .collect();
        Ok(lines
            .iter()
            .all(|line| found.contains(line))
            .then_some(())
            .ok_or(found.join(" ")))
    })
    .await
}

/// Proves: commands and metrics count the sagas that a restore has made stuck. They are retried together only on purpose.
#[tokio::test(flavor = "multi_thread")]
async fn restored_sagas_are_counted_and_retried() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::clear_text().default_name()).await?;
    let (orders, plan) = (Orders::at(&system, &FIRST)?, [step("reserve")]);
    for name in ["order/1", "order/2", "trip/1"] {
        system.client.sagas().start(name, 42).await?;
    }
    shell(&system, 0, "triumvir backup save backup").await?;
    let backup = system.cluster.folder().join("backup");
    let inspected = run(&["backup", "inspect", &backup.to_string_lossy()]).await?;
    ensure!(serde_json::from_str::<Value>(&inspected.stdout)?["open_sagas"] == 3);
    system.lose_all(Left::Backup, &backup).await?;
    let stuck = r#"s_open{kind="order",state="stuck"} 2"#;
    wait_metrics(&system, &[stuck, "s_data_bytes 6", "s_max 100000"]).await?;
    let early = [
        ("retry --stuck --yes", 0, "retried 0 sagas"),
        ("retry --restored", 2, "would retry 3 sagas"),
        ("retry --restored --yes", 5, "TV0064"),
    ];
    check(&system, &early).await?;
    wait("the restore to be closed", async || {
        let closed = system.run(&["backup", "close", "--because", "x"]).await?;
        Ok((closed.status == Some(0)).then_some(()).ok_or(closed))
    })
    .await?;
    check(
        &system,
        &[("retry --restored --kind order --yes", 0, "retried 2 sagas")],
    )
    .await?;
    wait("the status to count one stuck saga", async || {
        let status: Value =
            serde_json::from_str(&system.run(&["cluster", "status"]).await?.stdout)?;
        Ok((status["stuck_sagas"] == 1).then_some(()).ok_or(status))
    })
    .await?;

    orders.run(&plan, "reserve", json!([])).await?;
    for _ in 0..5 {
        let attempt = orders.claim(&plan, "reserve").await?;
        orders.abort(&attempt, json!({"error": "a bug"})).await?;
    }
    let counted = [
        r#"s_open{kind="order",state="stuck"} 0"#,
        r#"s_open{kind="order",state="running"} 1"#,
        r#"s_failing{kind="order"} 1"#,
        r#"s_ended_total{kind="order",outcome="done"} 1"#,
        r#"_attempts_total{kind="order",result="committed"} 1"#,
        r#"_attempts_total{kind="order",result="failed"} 5"#,
    ];
    wait_metrics(&system, &counted).await?;
    let metrics = system.cluster.metrics(&FIRST).await?;
    ensure!(metrics.value("triumvir_sagas_unclaimed_seconds", &[("kind", "trip")]) > Some(0.0));
    Ok(())
}
