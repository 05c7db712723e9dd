//! `triumvir saga`, and what the other commands and the metrics say about sagas.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::process::Command;
use triumvir_tests::{FIRST, Left, Setup, System, binary, remove_variables, run, wait};

use super::api::{Orders, PATIENT, call, step};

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

/// Runs the command that `saga show` prints for `name` after `label`.
async fn follow_hint(system: &System, name: &str, label: &str) -> anyhow::Result<String> {
    let shown = shell(system, 0, &format!("triumvir saga show {name}")).await?;
    let hint = shown.lines().find_map(|line| line.split_once(label));
    shell(system, 0, hint.with_context(|| shown.clone())?.1).await
}

/// Proves: a prefix finds open and ended sagas, newest first and page by page. An erasure says what it leaves.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_are_found_and_erased() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    for name in ["order/ann-2", "order/bob", "trip/ann-3", "order/ann-1"] {
        system
            .run_ok(&["saga", "start", name, "--input", "987654321"])
            .await?;
    }
    system.run_ok(&["saga", "cancel", "order/ann-2"]).await?;
    for (options, wanted) in [
        ("--prefix ann", "order/ann-1 trip/ann-3 order/ann-2"),
        ("--prefix ann --kind order", "order/ann-1 order/ann-2"),
        ("--prefix ann --limit 1 --after order/ann-1", "trip/ann-3"),
        ("--prefix ann --stuck", ""),
        ("--newest", "order/ann-1 trip/ann-3 order/bob"),
    ] {
        let said = shell(&system, 0, &format!("triumvir saga list {options}")).await?;
        let names = said
            .lines()
            .filter_map(|line| line.split_whitespace().next());
        let names = names.filter(|word| word.contains('/'));
        ensure!(names.eq(wanted.split_whitespace()), "{options}: {said}");
    }
    let erasures = [
        ("erase order/ann-1 --because asked", 5, "TV0064"),
        ("erase order/ann-2", 2, "--because"),
        ("show order/ann-2", 0, "987654321"),
        ("erase order/ann-2 --because asked", 0, "triumvir_step"),
        ("show order/ann-2", 0, "only its outcome is known"),
    ];
    check(&system, &erasures).await
}

/// Proves: a schedule keeps its policies and its pause when it is set again.
#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_has_policies_and_a_pause() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let set = "schedule report/leap '0 0 29 2 *'";
    let commands = [
        (set, 0, "no limit"),
        (&format!("{set} --overlap skip --catch-up 1h"), 0, "skip"),
        ("pause report/leap", 0, "paused"),
        (set, 0, "paused"),
        ("resume report/leap", 0, "report/leap"),
        ("pause report/other", 5, "report/other"),
    ];
    check(&system, &commands).await?;
    let all = system.client.sagas().schedules("report").await?;
    ensure!(
        !all[0].paused && all[0].catch_up_millis == Some(3_600_000),
        "{all:?}"
    );
    Ok(())
}

/// Proves: a cancel of many sagas says what has become of each. The hints compensate a call that may have had its effect, and
/// offer no cancel that would be refused.
#[tokio::test(flavor = "multi_thread")]
async fn cancels_tell_the_truth_and_hints_compensate() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let mail = json!({"name": "mail", "kind": "call", "pivot": true, "timeout_millis": PATIENT});
    let plan = [call("charge"), mail];
    orders.start("late").await?;
    orders.run(&plan, "charge", json!([])).await?;
    let mail = orders.claim(&plan, "mail").await?;
    orders.start("fatal").await?;
    let charge = orders.claim(&plan, "charge").await?;
    orders.abort(&charge, json!({"fatal": "no JSON"})).await?;
    check(&system, &[("show order/fatal", 0, "and mail follows:")]).await?;
    follow_hint(&system, "order/fatal", "to undo the saga:").await?;
    orders.run(&plan, "undo charge", json!([])).await?;

    orders.start("failing").await?;
    let charge = orders.claim(&plan, "charge").await?;
    orders.abort(&charge, json!({"error": "down"})).await?;
    orders.start("new").await?;
    let said = shell(&system, 0, "triumvir saga cancel --open --kind order --yes").await?;
    for words in [
        "asked to cancel 3",
        "1 undone",
        "1 still waiting",
        "1 refused",
    ] {
        ensure!(said.contains(words), "{said}");
    }
    let said = follow_hint(&system, "order/failing", "to give the call up:").await?;
    ensure!(said.contains("accepted"), "{said}");
    orders.run(&plan, "undo charge", json!([])).await?;

    orders
        .abort(&mail, json!({"took_effect": "no JSON"}))
        .await?;
    let said = shell(&system, 0, "triumvir saga show order/late").await?;
    ensure!(said.contains("too late"), "{said}");
    ensure!(
        !said.contains("saga cancel") && !said.contains("--as refused"),
        "{said}"
    );
    Ok(())
}

/// Proves: `show` names a limit that holds a step back, and lets a skip choose where the step does.
#[tokio::test(flavor = "multi_thread")]
async fn hints_know_limits_and_choices() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let claim = json!({"worker": "w-1", "at_once": 1, "steps": [step("ship"), step("refund")]});
    orders.start("1").await?;
    let first = orders.claim_as(&claim, "ship").await?;
    orders.start("2").await?;
    // The limit is the cause only while a worker is free.
    let operator = async {
        wait("the limit to be named", async || {
            let said = shell(&system, 0, "triumvir saga show order/2").await?;
            Ok(said.contains("`at_once`").then_some(()).ok_or(said))
        })
        .await?;
        check(&system, &[("plans", 0, "running: w-1")]).await?;
        orders.choose(&first, json!({"end": true})).await
    };
    let (_, second) = tokio::try_join!(operator, orders.claim_as(&claim, "ship"))?;
    orders.abort(&second, json!({"stuck": "look"})).await?;
    check(&system, &[("show order/2", 0, "--go-to STEP")]).await?;
    let said = follow_hint(&system, "order/2", "no step follows:").await?;
    ensure!(said.contains("order/2 is done"), "{said}");
    Ok(())
}

/// Proves: for a saga whose release is gone, `show` offers a move and no skip. Sagas are moved alone and together.
#[tokio::test(flavor = "multi_thread")]
async fn sagas_of_another_plan_are_moved() -> anyhow::Result<()> {
    let system = System::start_with(Setup::clear_text()).await?;
    let orders = Orders::at(&system, &FIRST)?;
    let new = orders.strand(&["1", "2", "3"]).await?;
    let operator = async {
        orders.wait_for("1", "other_plan", true).await?;
        let said = shell(&system, 0, "triumvir saga show order/1").await?;
        ensure!(said.contains("release") && !said.contains("skip"), "{said}");
        follow_hint(&system, "order/1", "to move it:").await?;
        let all = "move --unserved --kind order --because gone";
        check(
            &system,
            &[
                (all, 2, "would move 2"),
                (&format!("{all} --yes"), 0, "moved 2"),
            ],
        )
        .await
    };
    let worker = async {
        for _ in 0..3 {
            orders.claim_as(&new, "ship").await?;
        }
        Ok(())
    };
    tokio::try_join!(operator, worker).map(drop)
}

impl Orders {
    /// Leaves these sagas at `ship`. Returns the claim of a release that has other steps before and after that one.
    pub(crate) async fn strand(&self, keys: &[&str]) -> anyhow::Result<Value> {
        let old = json!({"version": 1, "steps": [step("pack"), step("ship")]});
        let mut attempts = Vec::new();
        for key in keys {
            self.start(key).await?;
            attempts.push(self.claim_as(&old, "pack").await?);
        }
        for attempt in &attempts {
            self.commit(attempt, json!([])).await?;
        }
        let steps = ["screen", "pack", "ship", "refund"].map(step);
        Ok(json!({"version": 2, "worker": "<b>new", "steps": steps}))
    }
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

/// Proves: a cancel of jobs whose only call keeps failing says that they stay open, and names a command that ends them.
#[tokio::test(flavor = "multi_thread")]
async fn failing_jobs_can_be_ended_together() -> anyhow::Result<()> {
    let (system, orders) = super::deploys::start(Setup::clear_text().one_replica()).await?;
    let plan = [json!({"name": "mail", "kind": "call", "timeout_millis": PATIENT})];
    orders.start("1").await?;
    let mail = orders.claim(&plan, "mail").await?;
    orders.abort(&mail, json!({"error": "down"})).await?;
    let said = shell(&system, 0, "triumvir saga cancel --open --kind order --yes").await?;
    ensure!(
        said.contains("1 uncertain") && said.contains("skip --as refused"),
        "{said}"
    );
    let skip =
        "triumvir saga skip --open --kind order --step mail --as refused --because down --yes";
    shell(&system, 0, skip).await?;
    orders.wait_for("1", "state", "undone").await.map(drop)
}
