//! Runs `triumvir dev` as a developer does: start it, commit, stop it with Ctrl-C, start it again.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use triumvir_testkit::PortLease;

/// The ports of three replicas: gRPC, then HTTP.
const PORTS: [u16; 6] = [0, 1, 2, 100, 101, 102];

fn triumvir() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_triumvir"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("TRIUMVIR_") {
            command.env_remove(name);
        }
    }
    command
}

/// Starts the cluster and waits until it has printed its guide.
fn start(dev: &mut Command, port: &str, data: &Path) -> (Child, String) {
    dev.args(["--port", port, "--data"]).arg(data);
    // The processes of the cluster must not take the settings of the developer's shell.
    dev.env("TRIUMVIR_LISTEN", "127.0.0.1:1");
    let mut dev = dev.stdout(Stdio::piped()).spawn().unwrap();
    let mut guide = std::io::BufReader::new(dev.stdout.take().unwrap());
    let mut printed = String::new();
    while !printed.contains("Stop the cluster") {
        let count = std::io::BufRead::read_line(&mut guide, &mut printed).unwrap();
        assert!(count > 0, "triumvir dev ended: {printed}");
    }
    (dev, printed)
}

fn stop(mut dev: Child) {
    let pid = Pid::from_raw(i32::try_from(dev.id()).unwrap());
    kill(pid, Signal::SIGINT).unwrap();
    assert!(dev.wait().unwrap().success());
}

/// Starts the cluster, runs the first two commands of its guide, and stops it. Returns what the second command
/// printed.
fn run(port: &str, data: &Path, commands: [&str; 2]) -> String {
    let mut dev = triumvir();
    let (dev, printed) = start(dev.args(["dev", "--participant", "orders=kv"]), port, data);
    let export = printed
        .lines()
        .find_map(|line| line.trim().strip_prefix("export TRIUMVIR_REPLICAS="));
    let replicas = export.expect("the guide names the replicas");
    let outputs = commands.map(|line| {
        assert!(printed.contains(line), "{line} is not in\n{printed}");
        let mut command = triumvir();
        command
            .args(line.split(' ').skip(1))
            .env("TRIUMVIR_REPLICAS", replicas);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    });
    stop(dev);
    let [_, last] = outputs;
    last
}

#[test]
fn the_commands_of_the_guide_work_and_the_data_is_kept() {
    let leases = PortLease::take_together(&PORTS).unwrap();
    let port = leases[0].address().port().to_string();
    let folder = TempDir::new().unwrap();
    let commit = "triumvir commit --at orders put:hello=world";
    let read = "triumvir kv get --at orders hello";
    let first = run(&port, folder.path(), [commit, read]);
    assert!(first.contains("world"), "{first}");
    let second = run(&port, folder.path(), [read, read]);
    assert_eq!(second, first);
}

#[test]
fn a_cluster_needs_no_participant() {
    let leases = PortLease::take_together(&PORTS).unwrap();
    let port = leases[0].address().port().to_string();
    let directory = TempDir::new().unwrap();
    let (dev, printed) = start(triumvir().arg("dev"), &port, directory.path());
    stop(dev);
    assert!(printed.contains("no participants"), "{printed}");
}

#[test]
fn each_participant_needs_a_name_of_its_own() {
    let folder = TempDir::new().unwrap();
    for names in [["orders", "orders"], ["orders", "replica-1"]] {
        let mut dev = triumvir();
        dev.arg("dev").arg("--data").arg(folder.path().join("data"));
        for name in names {
            dev.args(["--participant", &format!("{name}=kv")]);
        }
        let output = dev.output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{error}");
        let expected = format!("the name {} occurs twice", names[1]);
        assert!(error.contains(&expected), "{error}");
    }
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_cluster_in_another_folder_is_named() {
    let leases = PortLease::take_together(&PORTS).unwrap();
    let port = leases[0].address().port().to_string();
    let unused = PortLease::take().unwrap();
    let folder = TempDir::new().unwrap();
    let note = |data: &Path| {
        let errors = folder.path().join("stderr");
        let mut dev = triumvir();
        dev.env("XDG_STATE_HOME", folder.path().join("state"));
        dev.stderr(std::fs::File::create(&errors).unwrap());
        let service = format!("payments=http://{}/", unused.address());
        let (dev, _) = start(dev.args(["dev", "--participant", &service]), &port, data);
        stop(dev);
        std::fs::read_to_string(errors).unwrap()
    };
    let [one, other] = ["one", "other"].map(|name| folder.path().join(name));
    let known = |text: &str| text.contains("payments was last used");
    assert!(!known(&note(&one)));
    assert!(!known(&note(&one)));
    let text = note(&other);
    let advice = format!("add --data {}", one.display());
    assert!(known(&text) && text.contains(&advice), "{text}");
}

#[cfg(feature = "nats")]
#[test]
fn a_broker_that_does_not_run_is_reported_at_once() {
    let leases = PortLease::take_together(&PORTS).unwrap();
    let unused = PortLease::take().unwrap();
    let nobody = unused.address();
    let folder = TempDir::new().unwrap();
    let mut dev = triumvir();
    dev.arg("dev").arg("--data").arg(folder.path());
    dev.args(["--port", &leases[0].address().port().to_string()]);
    dev.args(["--participant", &format!("events=nats://{nobody}")]);
    let output = dev.output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(
        error.contains(&format!("events: {nobody}: Connection refused")),
        "{error}"
    );
}
