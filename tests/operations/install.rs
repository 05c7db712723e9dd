//! `triumvir cluster init`, `cluster update` and `install`. The programs in install/ run the commands of the manual on test
//! hosts, each with a mount and a network namespace of its own. That needs root, and Debian.

use std::process::Command;

use anyhow::ensure;
use triumvir_tests::{binary, python};

/// Runs a function of main.py.
fn on_hosts(story: &str) -> anyhow::Result<()> {
    run("main.py", story)
}

/// Everything that the program starts or writes is in its namespaces, and ends with it.
fn run(program: &str, argument: &str) -> anyhow::Result<()> {
    let mut test = Command::new("unshare");
    test.args(["--net", "--pid", "--mount-proc", "--kill-child"]);
    test.args(python(&format!("tests/operations/install/{program}"))?);
    test.arg(argument).env_clear();
    test.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .arg(binary());
    ensure!(test.status()?.success(), "{test:?}");
    Ok(())
}

/// Proves: install.md leads from the package's file to a commit in two databases and a broker, with TLS, in twelve
/// commands and three processes. The backup works, and uninstall.md leaves nothing behind.
#[test]
fn soak_twelve_commands_install_a_cluster() -> anyhow::Result<()> {
    on_hosts("twelve_commands")
}

/// Proves: the manual's steps grow one machine to three while it commits, replace a replica, and restore the cluster.
#[test]
fn soak_one_machine_grows_to_three() -> anyhow::Result<()> {
    on_hosts("growth")
}

/// Proves: participants and a new CA are rolled out without a restart, a bad rollout stops at its first machine, and a
/// database's outage does not prevent one.
#[test]
fn soak_changes_are_rolled_out() -> anyhow::Result<()> {
    on_hosts("rollouts")
}

/// Proves: the manual's loop restarts each replica with the new package. While one is down, no other is restarted unasked.
#[test]
fn soak_an_upgrade_keeps_the_majority() -> anyhow::Result<()> {
    on_hosts("upgrade")
}

/// Proves: a rollout stops at a wrong or missing database, a misspelt destination, a receiver's wrong port and a refused
/// reload. It goes on while a receiver is down and while a password is rotated, and remembers a restart that is left to
/// the operator.
#[test]
fn soak_a_rollout_tells_a_slip_from_an_outage() -> anyhow::Result<()> {
    on_hosts("slips")
}

/// Proves: `install` refuses wrong directories and changes nothing then, finishes after an interruption, and says what to
/// run without systemd.
#[test]
fn soak_install_overwrites_nothing_unasked() -> anyhow::Result<()> {
    on_hosts("refusals")
}

/// Proves: an upgrade of the package keeps a cluster that was set up by hand, and the manual's steps adopt it.
#[test]
fn soak_a_cluster_is_adopted() -> anyhow::Result<()> {
    on_hosts("adoption")
}

/// Proves: `cluster init` and `cluster update` read files as people save them. Bad input changes nothing, and shows no secret.
#[test]
fn soak_the_directory_survives_bad_input() -> anyhow::Result<()> {
    on_hosts("preparation")
}

/// Proves: `triumvir chaos` runs on the deployment of install.md, with TLS, an outbox and sagas, and its verdict is good.
#[test]
fn soak_the_installed_cluster_survives_chaos() -> anyhow::Result<()> {
    run("endurance.py", "3m")
}
