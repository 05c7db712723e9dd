//! `triumvir saga`: starts, shows and repairs sagas.

mod arguments;
mod cancels;
mod list;
mod lost;
mod many;
mod plans;
mod schedules;
mod show;

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use triumvir_client::{Applied, Client, SagaSignal};
use triumvir_terminal::sagas::{NOT_ERASED, headline};
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::{SagaDescription, SagaGoto, SagaSkip};

use self::arguments::{json, json_or_file, name, word};
use self::many::{Selection, Verb};
use super::members::quoted;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::{Globals, time};
use crate::output::Output;

const START_HELP: &str = "\
The application's workers run the steps. A second start with the same input finds the same saga.

Examples:
  triumvir saga start order/42 --input '{\"item\": 7}' --wait 30s
  triumvir saga start order/43 --file order.json";

const SIGNAL_HELP: &str = "\
The signal is kept if the saga has not reached the wait yet. At a plain wait, the first signal
wins. Those that a wait lists queue.

Example:
  triumvir saga signal order/42 approved --value '{\"by\": \"ann\"}'";

const CANCEL_HELP: &str = "\
An attempt that is out ends first. A call that has begun is usually retried until it answers, unless
`triumvir saga skip --as refused` gives it up. A saga that may be half done stays stuck.
`triumvir saga show --wait` tells the outcome.

Examples:
  triumvir saga cancel order/42
  triumvir saga cancel --open --kind order --at approved --because 'the sale is over' --yes";

const RETRY_HELP: &str = "\
If the step of a stuck saga has happened already, it happens twice: use `triumvir saga skip` then.

Examples:
  triumvir saga retry order/42
  triumvir saga retry --failing --kind order --yes
  triumvir saga retry --restored --yes";

const TERMINATE_HELP: &str = "\
The steps that were done stay, and no compensation runs. A call or a local step that has begun may
still take effect. To undo a saga, use `triumvir saga cancel`.

Example:
  triumvir saga terminate order/42 --because 'repaired by hand'";

const MOVE_HELP: &str = "\
The saga goes on at its current step. It does not run the steps that the plan has before that one, so
check that the later steps can do without them. `triumvir saga plans` shows the plans.

Examples:
  triumvir saga move order/42 --because 'version 1 does not come back'
  triumvir saga move --unserved --kind order --because 'version 1 does not come back' --yes";

const SKIP_HELP: &str = "\
Nothing checks this against your data, so look there first. After a restore of the cluster, the
saga stays stuck until `triumvir saga retry`, so that you can skip several steps.

Examples:
  triumvir saga skip order/42 --step charge --as done --result '\"ch_1\"' --because 'it is paid'
  triumvir saga skip order/42 --step charge --undo --as done --because 'refunded by hand'
  triumvir saga skip --unserved --kind order --step mail --as done --because 'rolled back' --yes";

/// The commands below `triumvir saga`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SagaCommand {
    /// Start a saga
    #[command(after_help = START_HELP)]
    Start {
        #[command(flatten)]
        saga: Awaited,
        /// Its input. Without one, it is null
        #[arg(long, value_name = "JSON", value_parser = json, allow_negative_numbers = true)]
        input: Option<String>,
        /// Read the input from a file. `-` reads stdin
        #[arg(long, conflicts_with = "input")]
        file: Option<PathBuf>,
    },
    /// Show the steps of a saga, its data, and what to do
    Show(Awaited),
    /// List the open sagas, and count them by kind
    List(list::Args),
    /// After a restore, list the sagas that have left markers in the databases, and that the cluster does not know
    #[command(after_help = lost::HELP)]
    Lost(lost::Args),
    /// Give a wait of a saga its result
    #[command(after_help = SIGNAL_HELP)]
    Signal {
        #[command(flatten)]
        saga: Named,
        /// The name of the wait, or one that it lists
        #[arg(value_parser = word)]
        signal: String,
        /// Its result. Without one, it is null
        #[arg(long, value_name = "JSON", value_parser = json, allow_negative_numbers = true)]
        value: Option<String>,
        /// Read the value from a file. `-` reads stdin
        #[arg(long, conflicts_with = "value")]
        file: Option<PathBuf>,
        /// The saga ignores the signal if it has had one with this name and id
        #[arg(long, value_name = "TEXT")]
        id: Option<String>,
        /// If the saga does not exist, first start it with this input
        #[arg(long, value_name = "JSON", value_parser = json, allow_negative_numbers = true)]
        or_start: Option<String>,
    },
    /// Undo sagas, unless it is too late
    #[command(after_help = CANCEL_HELP)]
    Cancel {
        #[command(flatten)]
        sagas: Selection,
        /// Why, for the audit log
        #[arg(long, value_name = "TEXT", default_value = "no reason was given")]
        because: String,
    },
    /// End sagas where they are, perhaps half done
    #[command(after_help = TERMINATE_HELP)]
    Terminate {
        #[command(flatten)]
        sagas: Selection,
        /// Why, for the audit log
        #[arg(long, value_name = "TEXT")]
        because: String,
    },
    /// Give open sagas the plan that new sagas get
    #[command(after_help = MOVE_HELP)]
    Move {
        #[command(flatten)]
        sagas: Selection,
        /// Why, for the audit log
        #[arg(long, value_name = "TEXT")]
        because: String,
    },
    /// Erase the data of an ended saga, its children and their histories
    #[command(after_help = NOT_ERASED)]
    Erase {
        #[command(flatten)]
        saga: Named,
        /// Why, for the audit log
        #[arg(long, value_name = "TEXT")]
        because: String,
    },
    /// Run the current step of stuck or failing sagas now
    #[command(after_help = RETRY_HELP)]
    Retry(Selection),
    /// Show the plans that workers have declared, and which ones new sagas get
    Plans(plans::Args),
    /// End the current step of sagas without running it
    #[command(after_help = SKIP_HELP)]
    Skip(SkipArgs),
    /// Start a saga at each time of a cron expression
    Schedule(schedules::Set),
    /// Let a schedule start no sagas until it is resumed
    Pause(schedules::Named),
    /// End the pause of a schedule. The times that have passed are left out
    Resume(schedules::Named),
    /// Remove a schedule. Its sagas go on
    Unschedule(schedules::Named),
    /// List the schedules, with their next times
    Schedules(schedules::List),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// The saga, such as order/42
    #[arg(value_name = "KIND/KEY", value_parser = name)]
    name: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Awaited {
    /// The saga, such as order/42
    #[arg(value_name = "KIND/KEY", value_parser = name)]
    name: String,
    /// Wait so long for its end. The exit status is then 0 if it is done, 3 if it is undone or terminated, and 4 if it is still open
    #[arg(long, value_name = "TIME", value_parser = time)]
    wait: Option<Duration>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SkipArgs {
    #[command(flatten)]
    sagas: Selection,
    /// The current step. It is named, so that a retried command does not skip the next one
    #[arg(long, value_parser = word)]
    step: String,
    /// Skip the step's compensation
    #[arg(long)]
    undo: bool,
    /// How it counts
    #[arg(long = "as", value_name = "END")]
    end: End,
    /// The result of a step that is done, for later steps and its compensation
    #[arg(long, value_name = "JSON", value_parser = json, allow_negative_numbers = true, conflicts_with = "undo")]
    result: Option<String>,
    /// Why, for the audit log
    #[arg(long, value_name = "TEXT")]
    because: String,
    /// Also if a worker has lost an attempt at this call or local step. End that worker first, or it may still finish the step
    #[arg(long)]
    force: bool,
    /// Which visit of the step is meant, in a loop. Without this, the first
    #[arg(long, value_name = "NUMBER")]
    visit: Option<NonZeroU32>,
    /// The step that follows one that is done. Without this, the next of the list
    #[arg(long, value_name = "STEP", value_parser = word, conflicts_with = "undo")]
    go_to: Option<String>,
    /// No step follows: the saga is done
    #[arg(long, conflicts_with_all = ["undo", "go_to"])]
    last: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum End {
    /// Its work is there. The saga goes on
    Done,
    /// Nothing of its work is there. The earlier steps are undone. A call that has begun is compensated, too
    Refused,
}

/// # Errors
///
/// The cluster did not answer or refused, or a saga that was waited for is not done.
pub(crate) async fn run(
    command: SagaCommand,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = &super::client(globals)?;
    let sagas = client.sagas();
    let changed = match command {
        SagaCommand::List(args) => return list::run(args, client, output).await,
        SagaCommand::Lost(args) => return lost::run(&args, client, globals, output).await,
        SagaCommand::Start { saga, input, file } => {
            let started = sagas.start(&saga.name, json_or_file(input, file)?).await;
            return show(started.map_err(Failure::from)?, saga.wait, client, output).await;
        }
        SagaCommand::Show(saga) => {
            let found = sagas.describe(&saga.name).await;
            return show(found.map_err(Failure::from)?, saga.wait, client, output).await;
        }
        SagaCommand::Signal {
            saga,
            signal,
            value,
            file,
            id,
            or_start,
        } => {
            let signal = SagaSignal::new(&saga.name, &signal, json_or_file(value, file)?);
            let signal = id.iter().fold(signal, |signal, id| signal.id(id));
            sagas
                .send(or_start.iter().fold(signal, SagaSignal::or_start))
                .await
        }
        SagaCommand::Schedule(args) => return schedules::set(args, client, output).await,
        SagaCommand::Pause(args) => return schedules::pause(args, client, output).await,
        SagaCommand::Resume(args) => return schedules::resume(args, client, output).await,
        SagaCommand::Unschedule(args) => return schedules::remove(args, client, output).await,
        SagaCommand::Schedules(args) => return schedules::list(args, client, output).await,
        SagaCommand::Cancel { sagas, because } => {
            return act(&sagas, Verb::Cancel(&because), client, output).await;
        }
        SagaCommand::Terminate { sagas, because } => {
            return act(&sagas, Verb::Terminate(&because), client, output).await;
        }
        SagaCommand::Move { sagas, because } => {
            return act(&sagas, Verb::Move(&because), client, output).await;
        }
        SagaCommand::Erase { saga, because } => {
            let erased = sagas.erase(&saga.name, &because).await;
            let saga = SagaView::from(erased.map_err(Failure::from)?);
            output.show(&saga, || format!("erased {}\n\n{NOT_ERASED}", saga.name))?;
            return Ok(Exit::Ok.into());
        }
        SagaCommand::Retry(sagas) => return act(&sagas, Verb::Retry, client, output).await,
        SagaCommand::Plans(args) => return plans::run(args, client, output).await,
        SagaCommand::Skip(args) => {
            return act(&args.sagas, Verb::Skip(&args.skip()?), client, output).await;
        }
    };
    show(changed.map_err(Failure::from)?, None, client, output).await
}

async fn act(
    sagas: &Selection,
    verb: Verb<'_>,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let Some(name) = &sagas.name else {
        return many::run(sagas, verb, client, output).await;
    };
    let changed = verb.send(client, name).await.map_err(Failure::from)?;
    show(changed, None, client, output).await
}

async fn show(
    mut saga: SagaDescription,
    wait: Option<Duration>,
    client: &Client,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    if let Some(wait) = wait {
        let waited = client.sagas().wait(&saga.name, wait).await;
        // The saga exists, so "nothing was applied" would be wrong.
        saga = waited.map_err(|failure| match failure.is_retryable() {
            true => Failure::from(failure.with_applied(Applied::Unknown)),
            false => Failure::from(failure),
        })?;
    }
    let saga = SagaView::from(saga);
    output.show(&saga, || show::text(&saga, output))?;
    let failure = match (wait, saga.state) {
        (None, _) | (_, "done") => return Ok(Exit::Ok.into()),
        (_, "undone" | "terminated") => Failure::new(Exit::Aborted, headline(&saga)),
        _ => Failure::new(
            Exit::Unknown,
            format!("{} has not ended in time", saga.name),
        )
        .next(format!(
            "wait again: triumvir saga show {} --wait 1m",
            quoted(&saga.name)
        )),
    };
    Err(failure.into())
}

impl SkipArgs {
    fn skip(&self) -> Result<SagaSkip, Failure> {
        let refused = self.end == End::Refused;
        if refused && (self.undo || self.result.is_some()) {
            return Err(Failure::usage("--undo and --result need `--as done`"));
        }
        let choice = self.go_to.clone().or(self.last.then(String::new));
        if refused && choice.is_some() {
            return Err(Failure::usage("--go-to and --last need `--as done`"));
        }
        Ok(SagaSkip {
            visit: self.visit.map_or(0, NonZeroU32::get),
            choice: choice.map(|step| SagaGoto { step }),
            step: self.step.clone(),
            undo: self.undo,
            refused,
            result: self.result.clone().unwrap_or_default(),
            because: self.because.clone(),
            force: self.force,
        })
    }
}
