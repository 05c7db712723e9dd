//! `triumvir outcome`, `abort` and `describe`: ask about one transaction, or abort it.

use std::process::ExitCode;

use serde::Serialize;
use triumvir_client::{Code, Mode, Outcome, OutcomeReport, State, TransactionDescription, TxnId};
use triumvir_wire::items;
use triumvir_wire::message::branch_text;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::paint::Tone;
use crate::view::{self, CauseView};

use super::prepared::{self, PreparedView};

/// What an operator can do who finds no trace of a transaction in the cluster.
const ONLY_PREPARED: &str = "The cluster learns of a transaction with the commit request. `triumvir participant orphans NAME` lists \
     work that an application has prepared before";

pub(crate) const OUTCOME_HELP: &str = "\
Waits for the outcome, at most for --timeout. Exit status: 0 committed, 3 aborted,
4 unknown.

If the cluster has no record of the transaction, the outcome is unknown, because a
commit request may still arrive. With --decide, the cluster aborts the transaction in
this case. A later commit request then has no effect.";

pub(crate) const ABORT_HELP: &str = "\
Exit status: 0 aborted, 7 already committed, 4 unknown.";

/// Arguments of `triumvir outcome`.
#[derive(Debug, clap::Args)]
pub(crate) struct OutcomeArgs {
    /// The transaction id
    #[arg(value_parser = view::parse_txn)]
    txn: TxnId,
    /// If the cluster has no record of the transaction, abort it, so that the outcome is known
    #[arg(long)]
    decide: bool,
}

/// Arguments of `triumvir describe`.
#[derive(Debug, clap::Args)]
pub(crate) struct TxnArgs {
    /// The transaction id
    #[arg(value_parser = view::parse_txn)]
    txn: TxnId,
}

/// Arguments of `triumvir abort`.
#[derive(Debug, clap::Args)]
pub(crate) struct AbortArgs {
    /// The transaction id
    #[arg(value_parser = view::parse_txn)]
    txn: TxnId,
    /// Participants with prepared work of this transaction: NAME,NAME,… They roll back the work at once
    #[arg(long, value_name = "LIST")]
    at: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Report {
    txn: String,
    state: &'static str,
    outcome: Option<&'static str>,
    cause: Option<CauseView>,
}

/// Prints the outcome of a transaction.
///
/// # Errors
///
/// The cluster did not answer, or the outcome is unknown.
pub(crate) async fn outcome(
    args: &OutcomeArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    let report = if args.decide {
        client.decide(args.txn).await
    } else {
        client.outcome(args.txn).await
    };
    let report = report.map_err(Failure::from)?;
    show(&report, output)?;
    if !report.ended_otherwise.is_empty() {
        return Err(ended_otherwise(&report).into());
    }
    // Only the description tells of a commit that a participant has confirmed, and has lost since.
    if matches!(report.outcome, Some(Outcome::Committed))
        && let Ok(described) = client.describe(args.txn).await
    {
        let branches = described.branches.iter();
        for branch in branches.filter(|one| !one.ended_otherwise.is_empty()) {
            let (name, how) = (&branch.participant, view::plain(&branch.ended_otherwise));
            output.note(format!(
                "warning: {name} did not follow the decision: {how}"
            ));
        }
    }
    match &report.outcome {
        Some(Outcome::Committed) => Ok(Exit::Ok.into()),
        Some(Outcome::Aborted(_)) => Ok(Exit::Aborted.into()),
        None => Err(unknown(&report).into()),
    }
}

/// Aborts a transaction.
///
/// # Errors
///
/// The cluster did not answer, the outcome is unknown, or the transaction is committed.
pub(crate) async fn abort(
    args: &AbortArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let report = super::client(globals)?
        .abort_at(args.txn, items(&args.at.join(",")))
        .await
        .map_err(Failure::from)?;
    show(&report, output)?;
    match &report.outcome {
        Some(Outcome::Aborted(_)) => Ok(Exit::Ok.into()),
        Some(Outcome::Committed) => {
            let code = Code::TooLateToAbort;
            let mut failure = Failure::coded(Exit::Check, code, code.title());
            failure.applied = Some("applied");
            Err(failure.into())
        }
        None => Err(unknown(&report).into()),
    }
}

/// The failure if a participant ended its part contrary to the decision.
fn ended_otherwise(report: &OutcomeReport) -> Failure {
    let parts: Vec<_> = report
        .ended_otherwise
        .iter()
        .map(ToString::to_string)
        .collect();
    let code = Code::EndedOtherwise;
    let message = format!("{}: {}", code.title(), parts.join("; "));
    let mut failure = Failure::coded(Exit::Check, code, message);
    failure.applied = Some("unknown");
    failure
}

fn unknown(report: &OutcomeReport) -> Failure {
    let next = match report.state {
        State::NoRecord => {
            "retry the commit with the same id and content, or abort the transaction with \
             `triumvir abort`. Name the databases in which it is prepared with --at, so that they roll it back at once"
        }
        State::Expired => "check in the participants' data whether the transaction was applied",
        _ => "retry the command. `triumvir describe` shows what the transaction waits for",
    };
    let code = match report.state {
        State::Expired => Code::IdExpired,
        _ => Code::OutcomeUnknown,
    };
    let mut failure = Failure::coded(Exit::Unknown, code, view::meaning(report.state)).next(next);
    failure.applied = Some("unknown");
    failure
}

fn show(report: &OutcomeReport, output: &Output) -> std::io::Result<()> {
    let cause = match &report.outcome {
        Some(Outcome::Aborted(cause)) => Some(CauseView::from(cause)),
        _ => None,
    };
    let outcome = report.outcome.as_ref().map(view::outcome);
    let view = Report {
        txn: report.txn.to_string(),
        state: view::state(report.state),
        outcome,
        cause,
    };
    output.show(&view, || {
        let tone = view::tone(report.state, report.outcome.as_ref());
        let word = output.paint().tone(tone, outcome.unwrap_or("unknown"));
        match &view.cause {
            Some(cause) => format!("{word} {}: {}", view.txn, cause.text),
            None => format!("{word} {}: {}", view.txn, view::meaning(report.state)),
        }
    })
}

#[derive(Debug, Serialize)]
struct Description {
    txn: String,
    state: &'static str,
    outcome: Option<&'static str>,
    cause: Option<String>,
    mode: Option<&'static str>,
    age_millis: u64,
    digest: String,
    /// Whether the application has carried the votes.
    carried: bool,
    /// Why it has not, if it has said that.
    not_carried: Option<String>,
    branches: Vec<BranchView>,
    /// What connected participants have prepared of it.
    prepared: Vec<PreparedView>,
    timeline: Vec<EventView>,
}

#[derive(Debug, Serialize)]
struct BranchView {
    participant: String,
    state: String,
    session: bool,
    /// An operator has removed the participant.
    removed: bool,
    /// It is an outside resource, which has no session.
    outside: bool,
    /// Whether the transaction waits for the participant.
    awaited: bool,
    /// How the participant ended its part, if that differs from the decision.
    ended_otherwise: Option<String>,
}

#[derive(Debug, Serialize)]
struct EventView {
    at_millis: f64,
    #[serde(skip)]
    at_micros: u64,
    /// Such as `voted-yes`.
    kind: &'static str,
    participant: Option<String>,
    text: String,
}

/// Prints the state and the timeline of a transaction.
///
/// # Errors
///
/// The cluster did not answer.
pub(crate) async fn describe(
    args: &TxnArgs,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    let description = client.describe(args.txn).await.map_err(Failure::from)?;
    let state = description.state();
    let mut view = Description::new(description);
    if !matches!(state, State::Ended | State::Expired) {
        let prepared = prepared::at_all(&client, globals, output).await;
        let own = prepared.into_iter().filter(|one| one.work.is_of(args.txn));
        view.prepared = own.collect();
    }
    output.show(&view, || view.text(state, output))?;
    if state == State::NoRecord && view.prepared.is_empty() {
        output.note(ONLY_PREPARED);
    }
    Ok(Exit::Ok.into())
}

impl Description {
    fn new(wire: TransactionDescription) -> Self {
        let mode = triumvir_wire::message::mode("mode", wire.mode).ok();
        let branches = wire.branches.iter().map(|branch| BranchView {
            participant: branch.participant.clone(),
            state: branch.state.clone(),
            session: branch.session,
            removed: branch.removed,
            outside: triumvir_wire::outside::is_outside(branch),
            awaited: branch.awaited,
            ended_otherwise: Some(branch.ended_otherwise.clone()).filter(|how| !how.is_empty()),
        });
        let timeline = wire.timeline.iter().map(|event| EventView {
            at_millis: view::fraction(event.at_micros),
            at_micros: event.at_micros,
            kind: triumvir_wire::message::event_word(event.kind()),
            participant: Some(event.participant.clone()).filter(|name| !name.is_empty()),
            text: event.text.clone(),
        });
        let (outcome, cause) = super::wire_outcome(wire.outcome.as_ref());
        Self {
            txn: view::txn_text(&wire.txn),
            state: view::state(wire.state()),
            outcome,
            cause,
            mode: mode.map(|mode: Mode| view::mode(mode)),
            age_millis: wire.age_millis,
            digest: wire
                .digest
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect(),
            carried: wire.carried,
            not_carried: Some(wire.not_carried.clone()).filter(|why| !why.is_empty()),
            branches: branches.collect(),
            prepared: Vec::new(),
            timeline: timeline.collect(),
        }
    }

    fn votes(&self) -> Option<String> {
        match self.carried {
            true => Some("carried by the application".to_owned()),
            false => Some(format!("not carried: {}", self.not_carried.as_ref()?)),
        }
    }

    fn text(&self, state: State, output: &Output) -> String {
        let outcome = match (self.outcome, &self.cause) {
            (Some(outcome), Some(cause)) => format!("{outcome}: {cause}"),
            (Some(outcome), None) => outcome.to_owned(),
            (None, _) => "unknown".to_owned(),
        };
        let meaning = match self
            .branches
            .iter()
            .any(|one| one.ended_otherwise.is_some())
        {
            true if state == State::Aborted => "it has a heuristic outcome",
            _ => view::meaning(state),
        };
        let mut lines = vec![
            format!("transaction  {}", self.txn),
            format!("state        {} ({meaning})", self.state),
            format!("outcome      {outcome}"),
        ];
        lines.extend(self.mode.map(|mode| format!("mode         {mode}")));
        lines.extend(self.votes().map(|votes| format!("votes        {votes}")));
        lines.push(format!("age          {}", view::millis(self.age_millis)));
        if !self.branches.is_empty() {
            let mut table = output.table(["participant", "state", "session"]);
            for branch in &self.branches {
                let session = match branch {
                    BranchView { removed: true, .. } => "removed",
                    BranchView { outside: true, .. } => "outside",
                    BranchView { session: true, .. } => "up",
                    BranchView { .. } => "down",
                };
                table.add_row([&branch.participant, branch_text(&branch.state), session]);
            }
            lines.extend([String::new(), table.trim_fmt()]);
            let awaited = self.branches.iter().filter(|branch| branch.awaited);
            let awaited: Vec<_> = awaited.map(|branch| branch.participant.as_str()).collect();
            if !awaited.is_empty() {
                lines.push(format!(
                    "\nThe transaction waits for {}.",
                    awaited.join(", ")
                ));
            }
            for branch in &self.branches {
                if let Some(how) = &branch.ended_otherwise {
                    let differs = view::differs(self.outcome.is_some() && !branch.removed);
                    let alarm = format!("{} {differs}: {how}", branch.participant);
                    lines.push(format!("\n{}", output.paint().tone(Tone::Bad, alarm)));
                }
            }
        }
        if !self.prepared.is_empty() {
            let mut table = output.table(["prepared at", "waits for", "locks", "sessions behind"]);
            for one in &self.prepared {
                let place = comfy_table::Cell::new(&one.participant);
                table.add_row([place].into_iter().chain(one.work.facts()));
            }
            lines.extend([String::new(), table.trim_fmt()]);
        }
        if let Some(first) = self.timeline.first() {
            let mut table = output.table(["after", "event"]);
            for event in &self.timeline {
                let after = event.at_micros.saturating_sub(first.at_micros);
                let after = view::duration(std::time::Duration::from_micros(after));
                table.add_row([&after, &event.text]);
            }
            let since = format!("timeline     from {}", view::instant(first.at_micros));
            lines.extend([String::new(), since, table.trim_fmt()]);
        }
        lines.join("\n")
    }
}
