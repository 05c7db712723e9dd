//! `triumvir backup inspect`: shows what a backup, or the data folder of a replica, knows of its cluster.

use std::path::PathBuf;
use std::process::ExitCode;

use serde::Serialize;
use triumvir_replica::recovery::LastState;

use crate::exit::Exit;
use crate::output::Output;
use crate::view;

pub(crate) const HELP: &str = "\
If several directories of one cluster are left, the one with the highest term has the newest
state; if the terms are equal, the one with the highest entry. The directory does not change,
and its replica must not run.

Example:
  triumvir backup inspect /var/lib/triumvir/server";

/// Arguments of `triumvir backup inspect`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A file of `triumvir backup save`, or the data directory of a replica. `-` reads stdin
    #[arg(value_name = "FILE|DIR")]
    source: PathBuf,
}

#[derive(Debug, Serialize)]
struct Report {
    cluster: String,
    cluster_id: Option<String>,
    source: String,
    /// When the backup was made. Absent for a folder.
    saved_at: Option<String>,
    term: u64,
    entry: u64,
    newest_transaction: Option<String>,
    /// Transactions that were committing.
    open: usize,
    /// Transactions whose outcome is known.
    ended: usize,
    open_sagas: usize,
    replicas: Vec<Party>,
    participants: Vec<Party>,
}

#[derive(Debug, Serialize)]
struct Party {
    name: String,
    kind: String,
    address: String,
}

/// Shows the last known state of a cluster.
///
/// # Errors
///
/// The file or folder is unreadable.
pub(crate) fn run(args: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    let report = Report::of(&super::read(&args.source)?);
    output.show(&report, || report.text())?;
    Ok(Exit::Ok.into())
}

impl Report {
    fn of(state: &LastState) -> Self {
        let instant = |millis: u64| view::instant(millis.saturating_mul(1000));
        let (open, ended) = state.transactions();
        let replicas = state.members().into_iter().map(|(replica, address)| Party {
            name: replica.to_string(),
            kind: "replica".to_owned(),
            address,
        });
        let participants = state.participants().into_iter().map(|known| Party {
            name: known.name,
            kind: known.kind,
            address: known.address,
        });
        Self {
            cluster: state.cluster.clone(),
            cluster_id: state.cluster_id(),
            source: state.source.clone(),
            saved_at: state.saved_millis.map(instant),
            term: state.position().term,
            entry: state.position().index,
            newest_transaction: state.newest_millis().map(instant),
            open,
            ended,
            open_sagas: state.open_sagas(),
            replicas: replicas.collect(),
            participants: participants.collect(),
        }
    }

    fn text(&self) -> String {
        let cluster = view::plain(&self.cluster);
        let newest = self.newest_transaction.as_deref().unwrap_or("none");
        let mut lines = vec![
            format!("cluster {cluster}, from {}", view::plain(&self.source)),
            format!(
                "last entry          term {}, entry {}",
                self.term, self.entry
            ),
            format!("newest transaction  {newest}"),
            format!(
                "transactions        {} open, {} ended",
                self.open, self.ended
            ),
        ];
        if self.open_sagas > 0 {
            lines.push(format!(
                "sagas               {} open; a restore makes them stuck, and loses later ones",
                self.open_sagas
            ));
        }
        if let Some(saved_at) = &self.saved_at {
            lines.insert(1, format!("saved               {saved_at}"));
        }
        if let Some(id) = &self.cluster_id {
            lines.insert(1, format!("cluster id          {id}"));
        }
        for party in self.replicas.iter().chain(&self.participants) {
            let (name, address) = (view::plain(&party.name), view::plain(&party.address));
            lines.push(format!(
                "{:<19} {name} at {address}",
                view::plain(&party.kind)
            ));
        }
        lines.join("\n")
    }
}
