//! The Helm chart, with a real control plane. The programs in chart/ run its pods as processes, each in a mount and a
//! network namespace of its own. That needs root.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, ensure};
use triumvir_tests::{binary, python};

use crate::operations::helm;

/// Runs one of the lists of steps in main.py.
fn live(life: &str, helm: &Path) -> anyhow::Result<()> {
    isolated("chart/main.py", helm, |test| {
        let definitions = "TRIUMVIR_TEST_DEFINITIONS";
        test.arg(life).env(definitions, variable(definitions)?);
        test.envs(std::env::vars().filter(|(name, _)| name.starts_with("TRIUMVIR_EARLIER_")));
        Ok(())
    })
}

/// Runs a program below this directory. Everything that it starts is in its namespaces, and ends with it.
pub(super) fn isolated(
    program: &str,
    helm: &Path,
    complete: impl FnOnce(&mut Command) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    // PostgreSQL has a user of its own.
    let folder = tempfile::tempdir()?;
    std::fs::set_permissions(folder.path(), std::fs::Permissions::from_mode(0o755))?;
    let mut test = Command::new("unshare");
    test.args(["--net", "--pid", "--mount-proc", "--kill-child"]);
    test.args(python(&format!("tests/operations/kubernetes/{program}"))?);
    // Without the environment, no program finds another cluster, or a proxy.
    test.current_dir(&folder).env_clear();
    let programs = "TRIUMVIR_TEST_KUBERNETES";
    test.env(programs, variable(programs)?);
    test.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("HOME", folder.path())
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("TRIUMVIR_BIN", binary())
        .env("TRIUMVIR_TEST_HELM", helm);
    complete(&mut test)?;
    ensure!(test.status()?.success(), "{test:?}");
    Ok(())
}

pub(super) fn variable(name: &str) -> anyhow::Result<String> {
    let advice = "run `cargo xtask test kubernetes::`, which installs the servers";
    std::env::var(name).with_context(|| format!("{name} is not set: {advice}"))
}

/// Proves: an installed release commits through databases, outboxes, a broker and a store, also with the token of a
/// service account. Its pods hold only their own keys, reload a password, and use the ports that its policies open. A
/// second release in the namespace works with secrets of its own.
#[test]
fn soak_the_chart_is_installed_and_used() -> anyhow::Result<()> {
    live("use", &helm::program())
}

/// Proves: an upgrade restarts one replica at a time and stops at one that does not become ready, and a rollback repairs
/// that one first.
#[test]
fn soak_the_chart_is_upgraded_and_rolled_back() -> anyhow::Result<()> {
    live("upgrades", &helm::program())
}

/// Proves: the same with Helm 3, which applies and waits in other ways.
#[test]
fn soak_helm_3_upgrades_and_rolls_back() -> anyhow::Result<()> {
    live("upgrades", Path::new(&variable("TRIUMVIR_TEST_HELM_3")?))
}

/// Proves: one replica hosts a database, its outbox and a broker with its own key and port. It gets another database, two
/// more replicas and a new CA without a restart. A misspelt key changes nothing, a wrong URL stops at the first replica,
/// and the guards also work without `lookup`.
#[test]
fn soak_one_replica_of_the_chart_hosts_everything_and_grows() -> anyhow::Result<()> {
    live("growth", &helm::program())
}

/// Proves: a release of the last version is refused while a database has a port of its own, and is upgraded with its
/// own values after that. Then the replicas take over a participant that has run apart.
#[test]
fn soak_the_released_chart_is_upgraded_and_moved() -> anyhow::Result<()> {
    live("released", &helm::program())
}

/// Proves: the manual's steps replace and add a replica without restarting the others, and restore the cluster from its
/// backup, from a surviving volume, and from nothing.
#[test]
fn soak_replicas_of_the_chart_are_replaced_and_restored() -> anyhow::Result<()> {
    live("losses", &helm::program())
}
