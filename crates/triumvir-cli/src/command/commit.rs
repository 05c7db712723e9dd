//! `triumvir commit`: commits one transaction and shows its results.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use triumvir_client::{
    Code, CommitError, Committed, Mode, Operation as Call, Transaction, TxnId, Wait, add, delete,
    draw_txn, expect, expect_absent, get, put,
};
use triumvir_terminal::ModeArg;

use super::commit_report::CommitReport;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::process::Signals;
use crate::spec::{Document, Operation, Part, Parts, WaitArg, Work};
use crate::view;

pub(crate) const HELP: &str = r#"Examples:
  triumvir commit --at orders put:42=book --at stock add:book=-1,min=0 \
                  --at payments get:ann expect:blocked:=absent
  triumvir commit --id $TXN --at orders --prepared --at stock --prepared
  triumvir commit --at stock --sql 'update stock set n = n - 1 where item = $1' \
                  --param book --expect-rows 1
  triumvir commit --at orders put:43=book --at events --publish orders.created --data 43
  triumvir commit --at payments --request '{"account": "ann", "amount": 20}'
  triumvir commit --file order.json --mode two-phase
  triumvir commit --id 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21 --file order.json

The file for --file is a JSON document, such as:
  {"parts": [
    {"at": "orders", "operations": [{"put": {"key": "42", "value": "book"}}]},
    {"at": "stock", "operations": [
      {"add": {"key": "book", "delta": -1, "min": 0}},
      {"expect": {"key": "gone", "value": null}}]},
    {"at": "accounts", "prepared": true},
    {"at": "audit", "sql": [{"text": "insert into audit values ($1)", "params": ["x"]}]},
    {"at": "events", "publish": [{"to": "orders.created", "data": {"order": 42}}]},
    {"at": "payments", "request": {"account": "ann", "amount": 20}}]}
  The fields "id", "mode" and "wait" are optional. A value is text, an integer, or
  {"hex": "00ff"} for other bytes. The HTTP interface accepts the same document.

If the outcome is unknown (exit status 4), retry the command with the same content and
with the printed id (--id). Then nothing is applied twice."#;

/// Arguments of `triumvir commit`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("content").required(true).args(["at", "file"]))]
pub(crate) struct Args {
    #[command(flatten)]
    parts: Parts,
    /// Read the transaction from a JSON file; `-` is standard input
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The commit protocol [default: three-phase]
    #[arg(long, value_enum)]
    mode: Option<ModeArg>,
    /// The transaction id, a UUID of version 7 [default: a new one]
    #[arg(long, value_name = "TXN", value_parser = view::parse_txn)]
    id: Option<TxnId>,
    /// If the transaction is aborted by a conflict with another one, retry it with a new id, unless you have given the id
    #[arg(long)]
    retry_conflicts: bool,
    /// When to return [default: applied]
    #[arg(long, value_enum)]
    wait: Option<WaitArg>,
}

/// The transaction to commit.
struct Plan {
    parts: Vec<Part>,
    mode: Mode,
    id: TxnId,
    /// Whether the id is new, so that no earlier call can have used it.
    drawn: bool,
    wait: Wait,
    first_attempt: Option<TxnId>,
}

/// Commits the transaction and prints its outcome.
///
/// # Errors
///
/// The transaction did not commit, or its outcome is unknown.
pub(crate) async fn run(
    args: Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let retry = args.retry_conflicts;
    let plan = plan(args)?;
    let client = super::client(globals)?;
    let mut transaction = client.transaction().mode(plan.mode).wait(plan.wait);
    if let Some(first) = plan.first_attempt {
        transaction = transaction.first_attempt(first);
    }
    let mut transaction = if plan.drawn {
        transaction.suggested_id(plan.id)
    } else {
        transaction.id(plan.id)
    };
    for part in &plan.parts {
        transaction = transaction.at(part.participant.as_str(), part.client_part());
    }
    if retry {
        transaction = transaction.retry_conflicts();
    }
    let begin = Instant::now();
    let ended = commit(transaction, plan.id, retry && plan.drawn).await?;
    let report = CommitReport::new(&ended, &plan.parts, view::mode(plan.mode), begin.elapsed());
    match ended {
        Ok(_) => {
            report.show(output)?;
            Ok(Exit::Ok.into())
        }
        Err(CommitError::Refused(failure)) => Err(Failure::from(failure).into()),
        Err(CommitError::Aborted { cause, .. }) => {
            report.show(output)?;
            let mut failure = Failure::coded(Exit::Aborted, Code::Aborted, cause.to_string())
                .next(view::after_abort(&cause));
            failure.applied = Some(cause.applied().as_str());
            Err(failure.into())
        }
        Err(CommitError::EndedOtherwise { parts, .. }) => {
            report.show(output)?;
            let parts: Vec<_> = parts.iter().map(ToString::to_string).collect();
            let code = Code::EndedOtherwise;
            let message = format!("{}: {}", code.title(), parts.join("; "));
            let mut failure = Failure::coded(Exit::Check, code, message);
            failure.applied = Some("unknown");
            Err(failure.into())
        }
        Err(CommitError::Unknown { txn, last }) => {
            report.show(output)?;
            // The cluster would refuse an expired id again.
            let next = match last.code {
                Code::IdExpired => last.code.next().to_owned(),
                _ => format!(
                    "retry the command with --id {txn} and the same content, or run \
                     `triumvir outcome {txn}`. Do not retry the work under a new id"
                ),
            };
            let failure = Failure {
                exit: Exit::Unknown,
                ..Failure::from(last)
            };
            Err(failure.next(next).into())
        }
    }
}

/// Commits the transaction. If a signal interrupts this, the outcome is unknown.
async fn commit(
    transaction: Transaction,
    id: TxnId,
    retry: bool,
) -> Result<Result<Committed, CommitError>, Failure> {
    let mut signals = Signals::new()
        .map_err(|error| Failure::new(Exit::Internal, format!("cannot handle signals: {error}")))?;
    tokio::select! {
        ended = transaction.commit() => Ok(ended),
        signal = signals.next() => {
            let message = format!("{signal} interrupted the command before the answer came");
            let failure = Failure::coded(Exit::Unknown, Code::OutcomeUnknown, message);
            Err(if retry {
                failure.next(format!(
                    "the first attempt has the id {id}; `triumvir list --ended` shows the others"
                ))
            } else {
                failure.next(format!("run `triumvir outcome {id}`"))
            })
        }
    }
}

fn plan(args: Args) -> Result<Plan, Failure> {
    let (mut wait, mut first_attempt) = (args.wait, None);
    let (parts, id, mode) = match &args.file {
        Some(path) => {
            let document = read(path)?;
            let id = |field: &str, id: &Option<String>| {
                let id = id.as_ref().map(|id| view::parse_txn(id)).transpose();
                id.map_err(|reason| {
                    Failure::usage(format!("`{field}` in {}: {reason}", path.display()))
                })
            };
            wait = wait.or(document.wait);
            first_attempt = id("first_attempt", &document.first_attempt)?;
            let (id, mode) = (id("id", &document.id)?, document.mode);
            let parts = document.into_parts();
            let parts =
                parts.map_err(|reason| Failure::usage(format!("{}: {reason}", path.display())))?;
            (parts, id, mode)
        }
        None => (args.parts.0, None, None),
    };
    let mode = args.mode.or(mode).unwrap_or(ModeArg::ThreePhase);
    let given = args.id.or(id);
    Ok(Plan {
        parts,
        mode: mode.into(),
        id: given.unwrap_or_else(draw_txn),
        drawn: given.is_none(),
        wait: match wait {
            Some(WaitArg::Decided) => Wait::Decided,
            Some(WaitArg::Applied) | None => Wait::Applied,
        },
        first_attempt,
    })
}

fn read(path: &Path) -> Result<Document, Failure> {
    let mut bytes = Vec::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin()
            .read_to_end(&mut bytes)
            .and_then(|_| triumvir_wire::text::decode(&bytes)),
        false => triumvir_wire::text::read_text(path),
    };
    let text =
        read.map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))?;
    Document::parse(&text)
        .map_err(|error| Failure::usage(format!("{} is not valid: {error}", path.display())))
}

impl Part {
    fn client_part(&self) -> triumvir_client::Part {
        match &self.work {
            Work::Operations(operations) => operations.iter().map(call).collect::<Vec<_>>().into(),
            Work::Other(part) => part.clone(),
        }
    }
}

/// Converts an operation to the type of the client library.
fn call(operation: &Operation) -> Call {
    match operation {
        Operation::Put { key, value } => put(key, value.clone()),
        Operation::Delete { key } => delete(key),
        Operation::Get { key } => get(key),
        Operation::Add {
            key,
            delta,
            min,
            max,
        } => {
            let mut sum = add(key, *delta);
            if let Some(min) = min {
                sum = sum.min(*min);
            }
            if let Some(max) = max {
                sum = sum.max(*max);
            }
            sum.into()
        }
        Operation::Expect {
            key,
            value: Some(value),
        } => expect(key, value.clone()),
        Operation::Expect { key, value: None } => expect_absent(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::parse_operation;

    #[test]
    fn operations_are_converted_for_the_client() {
        let cases = [
            ("put:k=5", put("k", "5")),
            ("put:k:=5", put("k", 5)),
            ("delete:k", delete("k")),
            ("get:k", get("k")),
            ("add:k=-2,min=0,max=9", add("k", -2).min(0).max(9).into()),
            ("expect:k=v", expect("k", "v")),
            ("expect:k:=absent", expect_absent("k")),
        ];
        for (text, expected) in cases {
            assert_eq!(call(&parse_operation(text).unwrap()), expected, "{text}");
        }
    }
}
