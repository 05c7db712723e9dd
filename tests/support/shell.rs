//! Runs single commands of the binary under test.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::process::Command;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use triumvir_client::TxnId;
use triumvir_testkit::{Cluster, ProcessName};

use crate::{DEADLINE, System};

/// Environment variables with this prefix would configure the command.
const VARIABLE_PREFIX: &str = "TRIUMVIR_";

/// The result of a command that has ended.
#[derive(Debug)]
pub struct CommandOutput {
    /// The exit status. `None` if a signal ended the command.
    pub status: Option<i32>,
    /// Everything on stdout.
    pub stdout: String,
    /// Everything on stderr.
    pub stderr: String,
}

/// The JSON error that a command prints.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommandError {
    /// The exit status named in the error.
    pub exit: i64,
    /// The stable error code.
    pub code: Option<String>,
    /// Whether the transaction was applied: `applied`, `not-applied` or `unknown`.
    pub applied: Option<String>,
    /// The error message.
    pub message: String,
}

impl CommandOutput {
    /// Parses the error, which is the last line of stderr.
    pub fn error(&self) -> anyhow::Result<CommandError> {
        let line = self.stderr.lines().next_back().unwrap_or_default();
        let report: serde_json::Value =
            serde_json::from_str(line).with_context(|| format!("no error in JSON: {self:?}"))?;
        let error = &report["error"];
        let text = |name: &str| error[name].as_str().map(str::to_owned);
        ensure!(
            text("next").is_some_and(|next| !next.is_empty()),
            "the error does not say what to do next: {self:?}"
        );
        Ok(CommandError {
            exit: error["exit"].as_i64().context("no exit status")?,
            code: text("code"),
            applied: text("applied"),
            message: text("message").unwrap_or_default(),
        })
    }

    /// Checks that the command failed with this exit status and this error.
    pub fn expect_error(
        &self,
        exit: i32,
        code: &str,
        applied: Option<&str>,
    ) -> anyhow::Result<CommandError> {
        ensure!(self.status == Some(exit), "not {exit}: {self:?}");
        let error = self.error()?;
        let right = error.exit == i64::from(exit)
            && error.code.as_deref() == Some(code)
            && error.applied.as_deref() == applied;
        ensure!(right, "not {code} and {applied:?}: {error:?}");
        Ok(error)
    }
}

impl System {
    /// Runs a command against all replicas, with JSON output.
    pub async fn run(&self, line: &[&str]) -> anyhow::Result<CommandOutput> {
        let options = self.cluster.command_options()?;
        let options: Vec<_> = options.iter().map(String::as_str).collect();
        // After `--`, they would belong to another command.
        run(&[&options, line].concat()).await
    }

    /// Waits until `triumvir participant orphans` lists something that waits for these words.
    pub async fn wait_listed(&mut self, participant: &str, waits_for: &str) -> anyhow::Result<()> {
        let options = self.cluster.command_options()?;
        let mut list = vec!["participant", "orphans", participant];
        list.extend(options.iter().map(String::as_str));
        let probe = async |_: &mut Cluster| match run(&list).await {
            Ok(output) if output.stdout.contains(waits_for) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        let waited_for = format!("work at {participant} to wait for {waits_for}");
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Waits until a participant lists no work. For a broker, its outbox is then empty.
    pub async fn wait_none_listed(&self, participant: &str) -> anyhow::Result<()> {
        crate::wait(&format!("{participant} to list no work"), async || {
            let listed = self.run(&["participant", "orphans", participant]).await?;
            let is_empty = listed.status == Some(0) && !listed.stdout.contains("waits_for");
            Ok(is_empty.then_some(()).ok_or(listed))
        })
        .await
    }

    /// Ends a transaction at a participant by hand.
    pub async fn settle(
        &self,
        participant: &str,
        txn: TxnId,
        end: &str,
    ) -> anyhow::Result<CommandOutput> {
        let txn = txn.to_string();
        let settle = ["participant", "settle", participant, &txn, "--as", end];
        self.run(&[&settle[..], &["--because", "test"]].concat())
            .await
    }

    /// Rolls back the prepared work of a committed transaction, which the participant refuses unless it is forced.
    pub async fn force_rollback(&self, participant: &str, txn: TxnId) -> anyhow::Result<()> {
        let refused = self.settle(participant, txn, "aborted").await?;
        refused.expect_error(5, "TV0048", Some("not-applied"))?;
        let txn = txn.to_string();
        let settle = ["participant", "settle", participant, &txn, "--as=aborted"];
        let forced = [&settle[..], &["--because=test", "--force"]].concat();
        self.run_ok(&forced).await.map(drop)
    }

    /// Waits until the status has a finding of this kind.
    pub async fn wait_finding(&self, kind: &str) -> anyhow::Result<()> {
        crate::wait(kind, async || {
            let status = self.run(&["cluster", "status"]).await?.stdout;
            Ok(status.contains(kind).then_some(()).ok_or(status))
        })
        .await
    }

    /// Runs a command against a single replica, with JSON output.
    pub async fn run_at(
        &self,
        replica: &ProcessName,
        line: &[&str],
    ) -> anyhow::Result<CommandOutput> {
        let mut options = self.cluster.command_options()?;
        options[1] = self.cluster.slot(replica)?.address().to_string();
        let options: Vec<_> = options.iter().map(String::as_str).collect();
        run(&[line, &options].concat()).await
    }

    /// Runs a command against all replicas in the background.
    pub fn begin_run(&self, line: &[&str]) -> JoinHandle<anyhow::Result<CommandOutput>> {
        let mut line: Vec<String> = line.iter().map(ToString::to_string).collect();
        let options = self.cluster.command_options();
        tokio::spawn(async move {
            line.extend(options?);
            let line: Vec<_> = line.iter().map(String::as_str).collect();
            run(&line).await
        })
    }

    /// Runs `triumvir commit` with this document and further arguments.
    pub async fn commit_document(
        &self,
        document: &str,
        line: &[&str],
    ) -> anyhow::Result<CommandOutput> {
        let path = self.cluster.folder().join("document.json");
        std::fs::write(&path, document)?;
        let path = path.to_string_lossy();
        self.run(&[&["commit", "--file", &path], line].concat())
            .await
    }
}

/// Runs a command until it ends, with JSON output.
pub async fn run(line: &[&str]) -> anyhow::Result<CommandOutput> {
    run_for(Duration::ZERO, line).await
}

/// Like [`run`], for a command that is meant to take `time`.
pub async fn run_for(time: Duration, line: &[&str]) -> anyhow::Result<CommandOutput> {
    let mut command = Command::new(binary());
    command
        .args(["--output", "json"])
        .args(line)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    remove_variables(&mut command);
    // `triumvir chaos` waits up to two minutes until nothing is in doubt.
    let ended = timeout(time + 3 * DEADLINE, command.output()).await;
    let output = ended.with_context(|| format!("{line:?} does not end"))??;
    Ok(CommandOutput {
        status: output.status.code(),
        stdout: String::from_utf8(output.stdout)?,
        stderr: String::from_utf8(output.stderr)?,
    })
}

/// Runs `command` without the variables that would configure the program under test.
pub fn remove_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with(VARIABLE_PREFIX) {
            command.env_remove(name);
        }
    }
}

/// The binary under test.
///
/// # Panics
///
/// `TRIUMVIR_BIN` is not set. `cargo xtask test` sets it.
#[must_use]
pub fn binary() -> PathBuf {
    let binary = std::env::var_os("TRIUMVIR_BIN");
    binary
        .expect("TRIUMVIR_BIN names no binary: run these tests with `cargo xtask test`")
        .into()
}
