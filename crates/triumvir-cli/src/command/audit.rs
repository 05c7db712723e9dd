//! `triumvir cluster audit`: shows what operators have asked for, and who it was.

use std::process::ExitCode;

use serde::Serialize;
use triumvir_client::{Client, Failure as ClientFailure};
use triumvir_wire::v1;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

pub(crate) const HELP: &str = "\
Lists who has added, promoted and removed replicas, who has added, replaced and removed
participants, who has aborted or settled transactions by hand, who has changed sagas, and who
has revoked whom. The newest entry is the last one. The cluster keeps the last 1,000.

BY is the identity in the caller's certificate. For a token, it ends with NAME;ISSUER;SUBJECT
and the other names of its bearer.
A participant is added or replaced by the process that starts with its certificate. Without
certificates, the cluster does not know who calls, and does not record aborts, because
applications also abort transactions.

An action on a saga is listed only if it was accepted. The cluster records each other action
before it begins, so that one may have been refused.

Examples:
  triumvir cluster audit
  triumvir cluster audit --output json";

/// What the command prints.
#[derive(Debug, Serialize)]
pub(crate) struct Listing {
    entries: Vec<Entry>,
}

#[derive(Debug, Serialize)]
struct Entry {
    at_millis: u64,
    /// `None` if the caller had no certificate.
    by: Option<String>,
    action: String,
}

/// Prints what operators have asked for.
///
/// # Errors
///
/// The cluster did not answer.
pub(crate) async fn run(globals: &Globals, output: &Output) -> anyhow::Result<ExitCode> {
    let listing = fetch(&super::client(globals)?).await;
    let listing = listing.map_err(Failure::from)?;
    output.show(&listing, || listing.text(output))?;
    Ok(Exit::Ok.into())
}

/// Asks the cluster for all entries.
///
/// # Errors
///
/// The cluster did not answer.
pub(super) async fn fetch(client: &Client) -> Result<Listing, ClientFailure> {
    let entry = |entry: v1::AuditEntry| Entry {
        at_millis: entry.at_millis,
        by: (!entry.by.is_empty()).then_some(entry.by),
        action: entry.action,
    };
    let entries = client.audit().await?.into_iter().map(entry).collect();
    Ok(Listing { entries })
}

impl Listing {
    /// Cuts the actions on sagas after the kind: keys and reasons may be the data of customers.
    pub(super) fn without_saga_keys(mut self) -> Self {
        for entry in &mut self.entries {
            if let Some((head, _)) = entry.action.split_once('/')
                && head.contains(" saga ")
            {
                entry.action = format!("{head}/…");
            }
        }
        self
    }

    fn text(&self, output: &Output) -> String {
        if self.entries.is_empty() {
            return "no operator has changed anything yet".to_owned();
        }
        let mut table = output.table(["time", "by", "action"]);
        for Entry {
            at_millis,
            by,
            action,
        } in &self.entries
        {
            let at = view::instant(at_millis.saturating_mul(1000));
            let by = by.as_deref().unwrap_or("somebody without a certificate");
            table.add_row([at.as_str(), by, &view::plain(action)]);
        }
        super::fixed(table, &[0, 1]).trim_fmt()
    }
}
