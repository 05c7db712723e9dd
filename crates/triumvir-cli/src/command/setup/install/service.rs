//! Starts the replica with systemd, or says how to start it without.

use std::path::Path;
use std::process::Command;

use serde::Serialize;
use tokio::net::TcpStream;

use super::target::ROOT;
use crate::command::setup::server_file::ServerFile;
use crate::exit::Exit;
use crate::failure::Failure;

const SERVICE: &str = "triumvir.service";
const TIMER: &str = "triumvir-backup.timer";

/// What the replica needs in order to use the installed files.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Start,
    Restart,
    Reload,
    Keep,
}

impl Action {
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Start => "was started",
            Self::Restart => "was restarted",
            Self::Reload => "has reloaded its files",
            Self::Keep => "had these files already",
        }
    }
}

fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Whether the replica with the `installed` settings runs.
pub(super) async fn is_running(installed: Option<&ServerFile>) -> bool {
    if has_systemd() {
        return systemctl(&["is-active", SERVICE]).is_ok();
    }
    // A replica that still reads its data directory has its ports, but does not answer.
    match installed.and_then(|file| file.local("metrics_listen")) {
        Some(address) => TcpStream::connect(address).await.is_ok(),
        None => false,
    }
}

/// Does the `action`. Returns the steps that the operator must do instead, if there are any.
pub(super) fn apply(action: Action) -> Result<Option<String>, Failure> {
    if !has_systemd() {
        return Ok(by_hand(action));
    }
    systemctl(&["enable", SERVICE, TIMER])?;
    match action {
        // A service that keeps failing may just have been started with the old files.
        Action::Start | Action::Restart => systemctl(&["restart", SERVICE])?,
        Action::Reload => systemctl(&["reload", SERVICE])?,
        Action::Keep => {}
    }
    systemctl(&["start", TIMER])?;
    Ok(None)
}

fn by_hand(action: Action) -> Option<String> {
    let verb = match action {
        Action::Start => "start",
        Action::Restart => "restart",
        // The replica watches its files.
        Action::Reload | Action::Keep => return None,
    };
    Some(format!(
        "this machine does not run systemd, so {verb} the replica yourself, as the user triumvir:\n  \
         triumvir server --config {ROOT}/server.toml\n\
         let that user save a backup every hour:\n  \
         triumvir backup save /var/lib/triumvir/cluster.backup --keep 2 --tls {ROOT}/tls\n\
         to wait until the replica is ready, run `triumvir install` again"
    ))
}

fn systemctl(words: &[&str]) -> Result<(), Failure> {
    let why = match Command::new("systemctl").args(words).output() {
        Ok(ended) if ended.status.success() => return Ok(()),
        Ok(ended) => String::from_utf8_lossy(&ended.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    let message = format!("`systemctl {}` has failed: {why}", words.join(" "));
    Err(Failure::new(Exit::Internal, message).next(
        "mend that, and run the command again. Without the package, first copy the units from the archive into /etc/systemd/system",
    ))
}
