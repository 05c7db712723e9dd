//! Runs `triumvir demo` and `triumvir bench` with real processes and real kills. Asserts no speed.

use std::process::{Command, Output};

use serde_json::Value;
use triumvir_testkit::Postgres;

/// Runs the binary with JSON output and without the variables that would configure it.
fn triumvir(args: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_triumvir"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("TRIUMVIR_") {
            command.env_remove(name);
        }
    }
    let output = command.args(["--output", "json"]).args(args).output();
    output.expect("the binary can be started")
}

fn json(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| {
        panic!("{error} in the output\n{}", text(output));
    })
}

fn text(output: &Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    format!("{}\nstdout:\n{stdout}\nstderr:\n{stderr}", output.status)
}

/// The report of a demo. Removes its page, and checks that the page has the same verdict.
fn report(output: &Output) -> Value {
    let report = json(output);
    let path = report["page"].as_str().expect("the report names the page");
    let page = std::fs::read_to_string(path).unwrap();
    std::fs::remove_file(path).unwrap();
    let verdict = format!(r#"{{"good":{},"#, report["sound"]);
    assert!(page.contains(&verdict), "{path} lacks {verdict}");
    report
}

/// The checks of the audit that failed.
fn failed(report: &Value) -> Vec<&Value> {
    let audit = report["audit"].as_array().expect("the audit is a list");
    audit.iter().filter(|check| check["wrong"] != 0).collect()
}

/// Removes the data folders of a demo whose audit has failed.
fn remove_kept_folder(output: &Output) {
    let kept = String::from_utf8_lossy(&output.stderr);
    let folder = kept
        .lines()
        .find_map(|line| line.strip_prefix("data directories and logs: "));
    std::fs::remove_dir_all(folder.expect("a failing demo keeps its folder")).unwrap();
}

#[test]
fn the_audit_passes_after_the_leader_and_a_participant_were_killed() {
    // So many that orders are still in progress at each kill.
    let output = triumvir(&["demo", "--rows", "3000"]);
    assert!(output.status.success(), "{}", text(&output));
    let report = report(&output);
    assert_eq!(report["sound"], true);
    assert_eq!(failed(&report), Vec::<&Value>::new());
    assert_eq!(report["outcomes"]["committed"], 3000);
    let is_said = text(&output).contains("from a debug build");
    assert_eq!(is_said, cfg!(debug_assertions), "{}", text(&output));
    let outages = report["outages"]
        .as_array()
        .expect("the outages are a list");
    let killed: Vec<_> = outages
        .iter()
        .map(|outage| outage["killed"].as_str().unwrap())
        .collect();
    assert!(killed[0].starts_with("the leader, replica "), "{killed:?}");
    assert_eq!(killed[1], "participant inventory");
    for outage in outages {
        assert!(outage["orders_in_flight"].as_u64().unwrap() > 0, "{outage}");
        assert!(outage["commits_stopped_millis"].is_number(), "{outage}");
    }
}

#[test]
fn sagas_are_done_or_undone_although_a_worker_is_killed_too() {
    let output = triumvir(&["demo", "--saga", "--rows", "100"]);
    assert!(output.status.success(), "{}", text(&output));
    let report = report(&output);
    assert_eq!(report["outcomes"]["committed"], 90);
    assert_eq!(report["outcomes"]["refused"], 10);
    assert_eq!(
        report["outages"][2]["killed"],
        "one of two worker processes"
    );
    let timeline = report["saga"]["timeline"].as_array().unwrap();
    let kinds: Vec<_> = timeline.iter().map(|event| &event["kind"]).collect();
    assert_eq!(kinds, ["done", "done", "refused", "undone", "undone"]);
}

#[test]
fn the_audit_names_the_store_that_was_broken() {
    for store in ["orders", "inventory", "payments"] {
        let output = triumvir(&["demo", "--rows", "30", "--no-kill", "--sabotage", store]);
        assert_eq!(output.status.code(), Some(7), "{}", text(&output));
        let report = report(&output);
        assert_eq!(report["sound"], false);
        let failed = failed(&report);
        assert!(!failed.is_empty(), "{report}");
        for check in failed {
            assert_eq!(check["stores"], serde_json::json!([store]), "{check}");
            assert!(
                check["findings"][0].as_str().unwrap().starts_with(store),
                "{check}"
            );
        }
        remove_kept_folder(&output);
    }
}

#[test]
#[cfg_attr(
    not(feature = "server-tests"),
    ignore = "needs PostgreSQL: `cargo xtask test demo::` runs it"
)]
fn the_audit_of_databases_passes_after_their_server_was_killed() {
    let output = triumvir(&["demo", "--postgres", "--rows", "150"]);
    assert!(output.status.success(), "{}", text(&output));
    let report = report(&output);
    assert_eq!(failed(&report), Vec::<&Value>::new());
    assert_eq!(report["outcomes"]["committed"], 150);
    let killed = |at: usize| report["outages"][at]["killed"].as_str().unwrap();
    assert_eq!(killed(1), "participant demo-inventory");
    assert_eq!(killed(2), "the PostgreSQL server");
}

#[cfg(feature = "mariadb")]
#[test]
fn the_audit_of_mariadb_passes_after_its_server_was_killed() {
    let output = triumvir(&["demo", "--mariadb", "--rows", "150"]);
    assert!(output.status.success(), "{}", text(&output));
    let report = report(&output);
    assert_eq!(failed(&report), Vec::<&Value>::new());
    assert_eq!(report["outcomes"]["committed"], 150);
    let killed = |at: usize| report["outages"][at]["killed"].as_str().unwrap();
    assert_eq!(killed(1), "participant demo-inventory");
    assert_eq!(killed(2), "the MariaDB server");
}

#[cfg(not(feature = "mariadb"))]
#[test]
fn a_program_without_mariadb_says_how_to_build_it() {
    let output = triumvir(&["demo", "--mariadb"]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    let build = "--features mariadb";
    assert!(text(&output).contains(build), "{}", text(&output));
}

/// The demo removes its tables from the user's database, unless the audit finds an error. It does
/// not kill the server.
#[tokio::test]
#[cfg_attr(
    not(feature = "server-tests"),
    ignore = "needs PostgreSQL: `cargo xtask test demo::` runs it"
)]
async fn the_demo_cleans_up_the_database_of_the_user() {
    let mut server = Postgres::start(&[]).await.unwrap();
    let url = server.url("postgres");
    let args = ["demo", "--postgres", &url, "--rows", "45"];
    let output = triumvir(&[&args[..], &["--sabotage", "inventory"]].concat());
    assert_eq!(output.status.code(), Some(7), "{}", text(&output));
    let report = report(&output);
    for check in failed(&report) {
        assert_eq!(check["stores"], serde_json::json!(["inventory"]), "{check}");
    }
    assert_eq!(report["outages"].as_array().unwrap().len(), 2, "{report}");
    let orders = "select count(*) from triumvir_demo.orders";
    assert_eq!(server.psql("postgres", &[orders]).await.unwrap(), "45");
    remove_kept_folder(&output);

    let output = triumvir(&[&args[..], &["--no-kill"]].concat());
    assert!(output.status.success(), "{}", text(&output));
    let left = "select (select count(*) from pg_prepared_xacts) \
         + (select count(*) from pg_namespace where nspname = 'triumvir_demo')";
    assert_eq!(server.psql("postgres", &[left]).await.unwrap(), "0");

    server.stop().await.unwrap();
    let off = [("max_prepared_transactions", "0")];
    server.configure(&off).unwrap();
    server.restart().await.unwrap();
    let output = triumvir(&args);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    let remedy = "ALTER SYSTEM SET max_prepared_transactions";
    assert!(text(&output).contains(remedy), "{}", text(&output));
}

#[test]
fn orders_without_stock_are_refused_and_the_audit_passes() {
    let args = [
        "demo",
        "--rows",
        "100",
        "--no-kill",
        "--scarce",
        "3",
        "--clients",
        "4",
    ];
    let output = triumvir(&args);
    assert!(output.status.success(), "{}", text(&output));
    let report = report(&output);
    let (committed, refused) = (
        &report["outcomes"]["committed"],
        &report["outcomes"]["refused"],
    );
    assert!(refused.as_u64().unwrap() > 0, "{report}");
    assert_eq!(committed.as_u64().unwrap() + refused.as_u64().unwrap(), 100);
}

#[test]
fn a_file_without_valid_orders_is_a_usage_error() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("orders.csv");
    std::fs::write(&path, "customer,date,quantity,cents\na,yesterday,1,100\n").unwrap();
    let output = triumvir(&["demo", "--orders", path.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(2), "{}", text(&output));
    assert!(
        text(&output).contains("line 2: the date is not YYYY-MM-DD"),
        "{}",
        text(&output)
    );
}

#[test]
fn the_benchmark_reports_every_round() {
    // A round is longer than a stall of a process, so that it has commits.
    let args = [
        "bench",
        "--local",
        "--duration",
        "6s",
        "--warmup",
        "200ms",
        "--clients",
        "1,4",
    ];
    let output = triumvir(&args);
    assert!(output.status.success(), "{}", text(&output));
    let report = json(&output);
    assert_eq!(report["protocol"], "three-phase");
    assert_eq!(report["participants"], serde_json::json!(["p1", "p2"]));
    let rounds = report["rounds"].as_array().expect("the rounds are a list");
    assert_eq!(rounds.len(), 2);
    for round in rounds {
        assert!(round["committed"].as_u64().unwrap() > 0, "{round}");
        for number in [
            "commits_per_second",
            "measured_millis",
            "raft_entries_per_commit",
            "cpu_seconds_per_1000_commits",
            "conflicts",
        ] {
            assert!(round[number].is_number(), "{number} in {round}");
        }
        assert!(
            round["fsyncs_per_commit"]["replicas"].is_number(),
            "{round}"
        );
        for quantile in ["p50", "p95", "p99", "max"] {
            assert!(
                round["latency_millis"][quantile].is_number(),
                "{quantile} in {round}"
            );
        }
        for phase in ["prepare", "record", "ack", "total"] {
            for value in ["mean", "p50", "p95", "p99", "max_at_most"] {
                assert!(
                    round["phase_millis"][phase][value].is_number(),
                    "{phase} {value} in {round}"
                );
            }
        }
        let processes = round["cpu_seconds"].as_object().unwrap();
        assert_eq!(processes.len(), 6, "{round}");
    }
}

#[test]
fn the_benchmark_kills_the_leader_and_commits_resume() {
    let output = triumvir(&["bench", "--local", "--kills", "2", "--clients", "4"]);
    assert!(output.status.success(), "{}", text(&output));
    let report = json(&output);
    let kills = report["kills"].as_array().expect("the kills are a list");
    assert_eq!(kills.len(), 2);
    for kill in kills {
        assert!(kill["replica"].is_u64(), "{kill}");
        assert!(
            kill["commits_stopped_millis"].as_f64() > Some(0.0),
            "{kill}"
        );
    }
    let spread = &report["commits_stopped_millis"];
    for value in ["min", "median", "max"] {
        assert!(spread[value].is_number(), "{value} in {spread}");
    }
    assert!(report["committed"].as_u64() >= Some(400), "{report}");
}
