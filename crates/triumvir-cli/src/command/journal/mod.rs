//! `triumvir journal`: what an operator does when the cluster refuses the journal in a database. A copy of the adapter
//! carries it out, so the operator needs neither the database's password nor the participant's certificate.

mod compare;
mod lost;

use std::process::ExitCode;
use std::time::Duration;

use serde::Serialize;
use tokio::time::{Instant, sleep};
use triumvir_client::{Client, Code};
use triumvir_wire::v1::{self, JournalAction};

use self::lost::Report;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::view;

/// How long a participant may take to work again, and how often the command looks.
const RETURN_MAX: Duration = Duration::from_secs(30);
const LOOK_EVERY: Duration = Duration::from_millis(200);

const SHOW_HELP: &str = "\
Says whether the cluster accepts the journal, and changes nothing. If the journal has gone back, it
is compared with those of the other databases. The commits that it lacks are in three lists:

  lost            their work is not in this database. Enter it again after `journal go-on`
  still prepared  their work is there, and must be committed. Never enter it again
  to check        the journal does not say. Look for their rows, or in the broker or service

The batches of an outbox's relay are shown apart. The lists can be incomplete, even if they are empty.

Example:
  triumvir journal show stock";

const GO_ON_HELP: &str = "\
After a restore, a failover that lost writes, or a TRUNCATE, the cluster refuses the journal, and
nothing commits in that database. This gives up the old journal and begins a new one. It first has
the cluster record what `journal show` lists as lost. That stays in `triumvir cluster status`
until you run `triumvir participant acknowledge`. If transactions of clients are lost, the
database's outbox waits for that, too.

First make sure that the URL leads to the present primary, and not to a former one or a dump. Also
stop the consumers of messages that write to this database: they could do their work twice.

Example:
  triumvir journal go-on stock --because 'the failover at 14:02 has lost writes'";

const RESET_HELP: &str = "\
A dump or clone of production has production's journal, so a staging cluster refuses it. Run this
against the staging cluster. It deletes that journal, with the messages that it had not published,
and begins a new one. Your own tables stay as they are.

It is refused while the other cluster works in this database.

Example:
  triumvir journal reset orders --replicas staging1:7401";

const ACCEPT_HELP: &str = "\
A journal remembers the database in which it was written, so that no dump can take its place. After
a move without a drain, such as pg_upgrade or a dump and restore, this says that the new database
is the real one. It is refused if the journal lacks something, or the old database is still in use.

A cluster that was restored from a backup older than a `journal go-on` knows only the former
journal. This makes it take the newer one back, with its content.

Example:
  triumvir journal accept orders --because 'pg_upgrade to version 17'";

const DETACH_HELP: &str = "\
CREATE DATABASE … TEMPLATE, DROP DATABASE and ALTER DATABASE … RENAME need a database without
sessions. This returns when all copies of a drained participant have closed their connections.
They connect again when you resume it.

Example:
  triumvir participant drain orders
  triumvir journal detach orders
  psql -c 'CREATE DATABASE orders_test TEMPLATE orders'
  triumvir participant resume orders";

/// The commands below `triumvir journal`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Show whether the cluster accepts a journal, and list what is lost and what is still prepared
    #[command(after_help = SHOW_HELP)]
    Show(Which),
    /// Give up a journal that has gone back, and go on with a new one
    #[command(after_help = GO_ON_HELP)]
    GoOn {
        #[command(flatten)]
        which: Which,
        /// What has happened, for the audit log
        #[arg(long, value_name = "TEXT")]
        because: String,
        /// Go on although the journal of another database cannot be read, so that the list may be incomplete
        #[arg(long)]
        force: bool,
    },
    /// Delete another cluster's journal from a staging copy of its database
    #[command(after_help = RESET_HELP)]
    Reset {
        #[command(flatten)]
        which: Which,
        /// The database is a copy although the journal does not show that: a physical clone, a MariaDB or MySQL database of the same name, or a dump without the journal
        #[arg(long)]
        force: bool,
    },
    /// Accept that a database has moved
    #[command(after_help = ACCEPT_HELP)]
    Accept {
        #[command(flatten)]
        which: Which,
        /// What has happened, for the audit log
        #[arg(long, value_name = "TEXT")]
        because: String,
    },
    /// Close all connections of a drained participant until it is resumed
    #[command(after_help = DETACH_HELP)]
    Detach {
        /// The participant's name
        name: String,
    },
}

/// Which journal a command is about.
#[derive(Debug, clap::Args)]
pub(crate) struct Which {
    /// The participant's name
    name: String,
    /// If its copies are connected to different databases: the address of the copy in the one that you mean
    #[arg(long, value_name = "ADDRESS")]
    copy: Option<String>,
}

/// One journal, as one copy sees it.
struct Journal<'a> {
    client: &'a Client,
    name: &'a str,
    copy: String,
    state: v1::JournalState,
}

#[derive(Serialize)]
struct Done<'a> {
    participant: &'a str,
    /// False if there was nothing to do.
    changed: bool,
}

/// Runs the command.
///
/// # Errors
///
/// The cluster or the copy does not answer, or refuses.
pub(crate) async fn run(
    command: Command,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = &super::client(globals)?;
    match command {
        Command::Show(which) => {
            let report = Report::of(&Journal::inspect(client, &which).await?).await?;
            output.show(&report, || report.text())?;
        }
        Command::GoOn {
            which,
            because,
            force,
        } => {
            go_on(
                &Journal::inspect(client, &which).await?,
                because,
                force,
                output,
            )
            .await?
        }
        Command::Reset { which, force } => {
            let journal = Journal::inspect(client, &which).await?;
            let order = v1::JournalOrder {
                force,
                ..journal.order(JournalAction::Reset)
            };
            journal.change(order, "has a new journal", output).await?;
        }
        Command::Accept { which, because } => {
            let journal = Journal::inspect(client, &which).await?;
            let order = v1::JournalOrder {
                because,
                ..journal.order(JournalAction::Accept)
            };
            journal.change(order, "works again", output).await?;
        }
        Command::Detach { name } => {
            ask(client, order(&name, JournalAction::Detach)).await?;
            let done = Done {
                participant: &name,
                changed: true,
            };
            output.show(&done, || {
                format!("{name} has no connections to its database until `triumvir participant resume {name}`")
            })?;
        }
    }
    Ok(Exit::Ok.into())
}

async fn go_on(
    journal: &Journal<'_>,
    because: String,
    force: bool,
    output: &Output,
) -> anyhow::Result<()> {
    let mut report = Report::of(journal).await?;
    if journal.is_refused() {
        if let Some(why) = report.unread().filter(|_| !force) {
            let failure = Failure::new(
                Exit::Refused,
                format!("the list of what is lost is incomplete: {why}"),
            );
            return Err(failure
                .next("bring that database back first, or add --force")
                .into());
        }
        let order = v1::JournalOrder {
            loss: report.loss(&because),
            because,
            ..journal.order(JournalAction::GoOn)
        };
        journal.repair(order).await?;
        report.set_given_up();
    }
    Ok(output.show(&report, || report.text())?)
}

impl<'a> Journal<'a> {
    async fn inspect(client: &'a Client, which: &'a Which) -> Result<Self, Failure> {
        let order = v1::JournalOrder {
            copy: which.copy.clone().unwrap_or_default(),
            ..order(&which.name, JournalAction::Inspect)
        };
        let answer = ask(client, order).await?;
        Ok(Self {
            client,
            name: &which.name,
            copy: answer.copy,
            state: answer.state.unwrap_or_default(),
        })
    }

    fn is_refused(&self) -> bool {
        !self.state.why.is_empty()
    }

    fn order(&self, action: JournalAction) -> v1::JournalOrder {
        v1::JournalOrder {
            copy: self.copy.clone(),
            ..order(self.name, action)
        }
    }

    /// Repairs the journal if that is needed, and says so.
    async fn change(
        &self,
        order: v1::JournalOrder,
        result: &str,
        output: &Output,
    ) -> anyhow::Result<()> {
        let (participant, changed) = (self.name, self.is_refused());
        if changed {
            self.repair(order).await?;
        }
        let server = &self.state.server;
        let text = || match changed {
            true => format!("{participant} {result}, in {server}"),
            false => format!(
                "nothing to do: the cluster accepts the journal of {participant} in {server}"
            ),
        };
        Ok(output.show(
            &Done {
                participant,
                changed,
            },
            text,
        )?)
    }

    /// Gives the order, and waits until the participant works.
    async fn repair(&self, order: v1::JournalOrder) -> Result<(), Failure> {
        ask(self.client, order).await?;
        let until = Instant::now() + RETURN_MAX;
        loop {
            let status = leader_status(self.client).await.unwrap_or_default();
            let mut participants = status.participants.iter();
            if participants.any(|one| one.name == self.name && one.session && !one.replaced) {
                return Ok(());
            }
            if Instant::now() >= until {
                let message = format!("{} does not work yet", self.name);
                return Err(
                    Failure::new(Exit::Unknown, message).next("`triumvir cluster status` says why")
                );
            }
            sleep(LOOK_EVERY).await;
        }
    }
}

fn order(name: &str, action: JournalAction) -> v1::JournalOrder {
    v1::JournalOrder {
        participant: name.to_owned(),
        action: action.into(),
        ..v1::JournalOrder::default()
    }
}

async fn ask(client: &Client, order: v1::JournalOrder) -> Result<v1::JournalAnswer, Failure> {
    let name = view::plain(&order.participant);
    let failure = match client.order_journal(order).await {
        Ok(answer) if answer.refusal.is_empty() => return Ok(answer),
        Ok(answer) => Failure::new(Exit::Refused, format!("{name}: {}", answer.refusal)),
        Err(failure) if failure.code == Code::RestoreUndecided => failure.into(),
        Err(failure) => return Err(failure.into()),
    };
    Err(failure.next("`triumvir cluster status` shows what is wrong with which copy"))
}

async fn leader_status(client: &Client) -> Option<v1::StatusResponse> {
    let statuses = client.status().await.into_iter();
    let statuses = statuses.filter_map(|one| one.status.ok());
    statuses.max_by_key(|status| (status.leading_millis.is_some(), status.applied))
}
