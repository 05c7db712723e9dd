//! Tests of the command line with a running cluster: three replicas and two participants. They
//! check the exit statuses and the JSON output.

use serde_json::{Value, json};
use triumvir_testkit::{Cluster, ClusterConfig};

use crate::binary::{Ran, triumvir};

const JSON: [&str; 2] = ["--output", "json"];

/// Runs commands against one cluster.
struct Shell {
    options: Vec<String>,
}

impl Shell {
    fn run(&self, line: &[&str]) -> Ran {
        triumvir(line)
            .args(self.options.iter().map(String::as_str))
            .run()
    }

    /// Runs a command, asserts its exit status, and parses its output.
    fn json(&self, line: &[&str], status: i32) -> Value {
        let ran = self.run(&[line, &JSON].concat());
        assert_eq!(ran.status, status, "{line:?}: {ran:?}");
        serde_json::from_str(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {ran:?}"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_report_the_outcomes_of_transactions() {
    let mut config = ClusterConfig::new(env!("CARGO_BIN_EXE_triumvir"))
        .with_participants(["orders", "stock"].map(str::to_owned));
    // On a slow machine, too, no timer aborts a transaction. The leader stays: only it has the timeline.
    let replicas = [
        ["--vote-timeout", "1h"],
        ["--away-after", "1h"],
        ["--applied-wait", "10s"],
        ["--raft-election-timeout-min", "2s"],
        ["--raft-election-timeout-max", "3s"],
    ];
    config.replica_args = replicas.as_flattened().iter().map(Into::into).collect();
    config.participant_args = ["--timers-fence", "1h"].map(Into::into).to_vec();
    let mut cluster = Cluster::start(config).await.unwrap();
    cluster.wait_ready().await.unwrap();
    let shell = Shell {
        options: cluster.command_options().unwrap(),
    };
    let txn = commit_and_read(&shell);
    aborted_and_refused(&shell);
    status_commands(&shell, &txn);
    outcomes(&shell, &txn);
}

/// Commits a transaction and reads its data. Returns its id.
fn commit_and_read(shell: &Shell) -> String {
    let stock = ["--at", "stock", "put:n:=5", "add:n=-2,min=0", "get:gone"];
    let line = [&["commit", "--at", "orders", "put:a\\=b=x,y"], &stock[..]].concat();
    let report = shell.json(&line, 0);
    assert_eq!(
        (&report["outcome"], &report["attempts"]),
        (&json!("committed"), &json!(1))
    );
    let results = &report["participants"][1]["results"];
    assert_eq!(
        (&results[1]["value"], &results[2]["value"]),
        (&json!(3), &Value::Null)
    );
    let read = shell.json(&["kv", "get", "--at", "orders", "a\\=b", "none"], 0);
    let values = json!([{"key": "a=b", "value": "x,y"}, {"key": "none", "value": null}]);
    assert_eq!(read["values"], values);
    let scanned = shell.json(&["kv", "scan", "--at", "stock", "--prefix", "n"], 0);
    assert_eq!(scanned, json!({"key": "n", "value": 3}));
    report["txn"].as_str().unwrap().to_owned()
}

/// Transactions that a participant aborts, or that the cluster refuses.
fn aborted_and_refused(shell: &Shell) {
    let line = [
        "commit",
        "--mode",
        "two-phase",
        "--at",
        "stock",
        "add:n=-9,min=0",
    ];
    let report = shell.json(&line, 3);
    assert_eq!(report["cause"]["word"], "minimum");
    assert_eq!(
        (&report["outcome"], &report["mode"]),
        (&json!("aborted"), &json!("two-phase"))
    );
    let ran = shell.run(&line);
    assert!(
        ran.stderr.contains("error[TV0030]") && ran.stderr.contains("next:"),
        "{ran:?}"
    );
    let ran = shell.run(&["commit", "--at", "nobody", "get:a"]);
    assert_eq!(ran.status, 5, "{ran:?}");
    assert!(ran.stderr.contains("error[TV0006]"), "{ran:?}");
    let ran = shell.run(&["kv", "get", "--at", "nobody", "a"]);
    assert!(
        ran.status == 5 && ran.stderr.contains("orders, stock"),
        "{ran:?}"
    );
}

/// The outcomes of a committed transaction and of an unknown one.
fn outcomes(shell: &Shell, txn: &str) {
    assert_eq!(shell.json(&["outcome", txn], 0)["outcome"], "committed");
    assert_eq!(shell.json(&["abort", txn], 7)["outcome"], "committed");
    let line = ["commit", "--id", txn, "--at", "orders", "put:other=1"];
    let ran = shell.run(&line);
    assert_eq!(ran.status, 5, "other content under the same id: {ran:?}");
    let fresh = uuid::Uuid::now_v7().to_string();
    let known = shell.json(&["outcome", &fresh], 4);
    assert_eq!(
        (&known["state"], &known["outcome"]),
        (&json!("no-record"), &Value::Null)
    );
    assert_eq!(
        shell.json(&["outcome", &fresh, "--decide"], 3)["outcome"],
        "aborted"
    );
    assert_eq!(shell.json(&["abort", &fresh], 0)["outcome"], "aborted");
    let line = ["commit", "--id", &fresh, "--at", "orders", "put:late=1"];
    assert_eq!(shell.json(&line, 3)["outcome"], "aborted");
}

/// `describe`, `list` and `cluster status`.
fn status_commands(shell: &Shell, txn: &str) {
    let description = shell.json(&["describe", txn], 0);
    assert_eq!(description["branches"].as_array().unwrap().len(), 2);
    assert!(!description["timeline"].as_array().unwrap().is_empty());
    let list = shell.json(&["list", "--ended"], 0);
    let listed = list["transactions"].as_array().unwrap();
    assert!(
        listed
            .iter()
            .any(|row| row["txn"] == txn && row["outcome"] == "committed")
    );
    let mut options = shell.options.clone();
    options[1] = options[1].split(',').next().unwrap().to_owned();
    let one = Shell { options };
    let status = one.json(&["cluster", "status"], 0);
    assert_eq!(
        (&status["reachable"], &status["voters"]),
        (&json!(3), &json!(3))
    );
    let roles = status["replicas"]
        .as_array()
        .unwrap()
        .iter()
        .map(|replica| &replica["role"]);
    assert_eq!(roles.filter(|role| **role == "leader").count(), 1);
    assert_eq!(status["participants"].as_array().unwrap().len(), 2);
}
