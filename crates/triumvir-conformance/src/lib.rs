//! The command `triumvir conformance`: tests whether a participant keeps the promises on which the
//! commit protocol relies.
//!
//! The suite starts a real replica, and the participant by the command in the user's file. Between them
//! is a [`relay`], which can stop a transaction at every step. So the suite can kill the participant there,
//! and no part of the protocol is written a second time.

mod branch;
mod crashes;
mod participant;
mod promises;
mod relay;
mod report;
mod reservations;
mod stop;
mod store;
mod subject;
mod transactions;
mod trial;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::ValueEnum as _;
use futures::future::BoxFuture;
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::Output;

use crate::promises::Promise;
use crate::report::{Summary, Verdict};
use crate::stop::Stop;
use crate::subject::{Example, Subject};
use crate::trial::Trial;

/// What `--help` prints after the options.
pub const HELP: &str = "\
The file says how to start the participant, what to send to it, and how to read its data.
The suite starts a cluster of its own, commits and aborts transactions, and kills the
participant at every step. For each promise it prints whether the participant keeps it. The
exit status is 0 only if it keeps all that were tested.

Examples:
  triumvir conformance --example kv > kv.toml
  triumvir conformance kv.toml
  triumvir conformance kv.toml --only crash-prepared";

/// Arguments of `triumvir conformance`.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The file that describes the participant
    #[arg(value_name = "FILE", required_unless_present = "example")]
    file: Option<PathBuf>,
    /// Test only this promise. The option may be repeated
    #[arg(long, value_name = "PROMISE", value_enum)]
    only: Vec<Promise>,
    /// Print a file for a participant that is part of Triumvir. Change it for your own
    #[arg(long, value_name = "KIND", value_enum, conflicts_with_all = ["file", "only"])]
    example: Option<Example>,
}

/// Tests a participant and prints the results.
///
/// # Errors
///
/// The file is wrong, or the suite cannot run. If the participant breaks a promise, the exit status
/// says so.
pub fn run<'a>(args: &'a Args, output: &'a Output) -> BoxFuture<'a, anyhow::Result<ExitCode>> {
    Box::pin(async move {
        if let Some(example) = args.example {
            output.raw(&example.text())?;
            return Ok(Exit::Ok.into());
        }
        let file = args.file.clone().unwrap_or_default();
        let subject = Subject::read(&file)?;
        let promises = match args.only.as_slice() {
            [] => Promise::value_variants(),
            only => only,
        };
        let mut signals = Signals::new()?;
        tokio::select! {
            kept = test_all(&file, subject, promises, output) => {
                let exit = if kept? { Exit::Ok } else { Exit::Check };
                Ok(exit.into())
            }
            signal = signals.next() => {
                let message = format!("{signal} stopped the tests and all processes");
                Err(Failure::new(Exit::Internal, message).into())
            }
        }
    })
}

/// Tests one promise after the other. Returns whether the participant keeps them.
async fn test_all(
    file: &Path,
    subject: Subject,
    promises: &[Promise],
    output: &Output,
) -> anyhow::Result<bool> {
    let mut trial = start(file, subject).await?;
    let mut summary = Summary::default();
    let mut is_usable = true;
    for promise in promises {
        let key = promise.missing_key(&trial.subject, trial.relay.is_copy());
        let tested = match key {
            Some(_) => Ok(()),
            None => test(&mut trial, *promise, &mut is_usable).await,
        };
        let verdict = match tested {
            Err(Stop::Failed(error)) => return Err(error),
            Err(Stop::Broken { expected, seen }) => {
                trial.keep_files();
                let log = trial.participant.log();
                let done = std::mem::take(&mut trial.done);
                Verdict::broken(*promise, done, expected, seen, file, &log)
            }
            Ok(()) => Verdict::passed(*promise, key),
        };
        output.event(&verdict, || verdict.text(output.paint()))?;
        summary.add(&verdict);
        if *promise == Promise::Commit && !summary.is_kept() {
            output.note("the other tests need this promise, so they did not run");
            break;
        }
    }
    trial.participant.kill().await?;
    output.note(&summary);
    Ok(summary.is_kept())
}

/// Starts the cluster and the participant.
async fn start(file: &Path, subject: Subject) -> anyhow::Result<Trial> {
    let mut trial = Trial::start(subject).await?;
    match trial.renew().await {
        Ok(()) => Ok(trial),
        Err(Stop::Failed(error)) => Err(error),
        Err(Stop::Broken { seen, .. }) => {
            trial.keep_files();
            let message = format!("the participant does not connect to the cluster: {seen}");
            let (file, log) = (file.display(), trial.participant.log());
            let next = format!("check `start` in {file}, and read {}", log.display());
            Err(Failure::usage(message).next(next).into())
        }
    }
}

/// Tests one promise. After a broken one, locks may be left, or the process may not start. So the next
/// test then gets a new participant.
async fn test(trial: &mut Trial, promise: Promise, is_usable: &mut bool) -> Result<(), Stop> {
    if !std::mem::replace(is_usable, false) {
        trial.renew().await?;
    }
    trial.done.clear();
    promise.test(trial).await?;
    *is_usable = true;
    Ok(())
}
