//! Participants of any other kind, such as message brokers and services. They get only the ids of transactions, and a
//! command of the user reads these ids.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use serde::Deserialize;
use tokio::process::Command;
use tokio::time::timeout;
use triumvir_client::{Part, payload};
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;

use crate::history::{Contents, ROW};

/// How long the command may run.
const LIST_MAX: Duration = Duration::from_secs(300);

/// How to send the id of a transaction to a participant, and how to read the ids.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Other {
    /// The participant's part of a transaction. `{txn}` stands for the id.
    pub(crate) add: String,
    /// A command that prints the ids of the committed transactions. It may also print those of other runs.
    list: String,
    /// Whether an id must not be there twice.
    #[serde(default)]
    pub(crate) once: bool,
}

/// A participant of another kind: `NAME=FILE`.
///
/// # Errors
///
/// The text has another form, or the file cannot be read.
pub(crate) fn parse(text: &str) -> Result<(String, Other), String> {
    let (name, file) = text.split_once('=').ok_or("expected NAME=FILE")?;
    let file = PathBuf::from(file);
    let wrong = |error: String| format!("cannot use {}: {error}", file.display());
    let text = std::fs::read_to_string(&file).map_err(|error| wrong(error.to_string()))?;
    let other = toml::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    Ok((name.to_owned(), other))
}

impl Other {
    pub(super) fn part(&self, txn: &str) -> Part {
        payload(self.add.replace("{txn}", txn).into_bytes())
    }

    /// Reads the ids.
    ///
    /// # Errors
    ///
    /// The command fails.
    pub(super) async fn read(&self, contents: &mut Contents) -> Result<(), Failure> {
        let mut command = Command::new("sh");
        command.args(["-c", &self.list]).stdin(Stdio::null());
        let output = timeout(LIST_MAX, command.kill_on_drop(true).output()).await;
        let failed = |why: String| {
            let message = format!(
                "cannot read what {} has stored: {why}",
                contents.participant
            );
            Failure::new(Exit::Unreachable, message)
        };
        let output = match output {
            Ok(Ok(output)) => output,
            Ok(Err(error)) => return Err(failed(error.to_string())),
            Err(_) => return Err(failed(format!("no end within {LIST_MAX:?}"))),
        };
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(failed(stderr.trim().to_owned()));
        }
        let mut marks = BTreeSet::new();
        for txn in String::from_utf8_lossy(&output.stdout).split_whitespace() {
            if txn.starts_with(ROW) {
                contents.relayed.push(txn.to_owned());
            } else if !marks.insert(txn.to_owned()) && self.once {
                contents.repeated.push(txn.to_owned());
            }
        }
        contents.marks = marks.into_iter().collect();
        Ok(())
    }
}
