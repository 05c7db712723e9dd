//! The grammar of the command line: every command with its options and its help.

use clap::{CommandFactory as _, Parser, Subcommand};

use crate::globals::{self, Globals};
use crate::settings::Settings;
use crate::{bench, chaos, command, console, demo, dev, exit, spec};

const EXAMPLES: &str = "\
A cluster of replicas, usually three, coordinates the transactions. The data that they
change is at participants: key-value stores, databases, or your own services.

Examples:
  triumvir demo                                  kills processes while orders are committed
  triumvir commit --at orders put:42=book --at stock add:book=-1,min=0
  triumvir outcome 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c21
  triumvir cluster status
  triumvir completions bash > ~/.local/share/bash-completion/completions/triumvir";

/// A distributed transaction coordinator for databases, message brokers and services. Each transaction
/// is applied at all of them or at none, even if processes crash.
#[derive(Debug, Parser)]
#[command(
    name = "triumvir",
    version,
    arg_required_else_help = true,
    after_help = format!("{EXAMPLES}\n\n{}", exit::TABLE),
)]
pub(crate) struct Cli {
    /// The options that every command shares.
    #[command(flatten)]
    pub(crate) globals: Globals,
    /// The command.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The parser of the command line.
pub(crate) fn parser() -> clap::Command {
    crate::help::grouped(globals::hide_refused(Cli::command()))
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a demonstration: commit real purchases on a local cluster while processes are killed
    #[command(after_help = demo::HELP)]
    Demo(demo::Args),
    /// Start a cluster for development on this machine, with your own databases
    #[command(after_help = dev::HELP)]
    Dev(dev::Args),
    /// Run one replica in memory for the tests of an application, with a clock that they can move
    #[command(after_help = dev::test_server::HELP)]
    TestServer(dev::Participants),
    /// Install this machine's directory of a prepared cluster, and start its replica
    #[command(after_help = command::setup::install::HELP)]
    Install(command::setup::install::Args),
    /// Run a replica, one of the processes that coordinate transactions
    #[command(after_help = command::server::HELP)]
    Server(Settings<command::server::Server>),
    /// Find all that a replica and its databases lack, before it starts
    #[command(after_help = command::check::HELP)]
    Check(command::check::Args),
    /// Run, drain or remove a participant, or finish its transactions by hand
    #[command(subcommand)]
    Participant(ParticipantCommand),
    /// Show the databases and brokers of Java applications, or give one up
    #[command(subcommand)]
    Outside(command::outside::OutsideCommand),
    /// Commit a transaction across several participants
    #[command(after_help = format!("{}\n\n{}", spec::HELP, command::commit::HELP))]
    Commit(command::commit::Args),
    /// Abort a transaction, unless it is committed
    #[command(after_help = command::lookup::ABORT_HELP)]
    Abort(command::lookup::AbortArgs),
    /// Show how a transaction ended
    #[command(after_help = command::lookup::OUTCOME_HELP)]
    Outcome(command::lookup::OutcomeArgs),
    /// Show the state of a transaction and its timeline
    Describe(command::lookup::TxnArgs),
    /// List transactions in progress
    #[command(after_help = command::list::LIST_HELP)]
    List(command::list::ListArgs),
    /// Start, show and repair sagas
    #[command(subcommand)]
    Saga(command::saga::SagaCommand),
    /// Create the table of an outbox, show its backlog, and retry or drop undelivered messages
    #[command(after_help = command::outbox::HELP)]
    Outbox(command::outbox::Args),
    /// Show in the browser what waits, what fails, and what to do
    #[command(after_help = console::HELP)]
    Console(console::Args),
    /// Print the outcomes of all transactions as they happen
    #[command(after_help = command::list::WATCH_HELP)]
    Watch,
    /// Run a command for each of several databases, with snapshots that show the same transactions
    #[command(after_help = command::snapshot::HELP)]
    Snapshot(command::snapshot::Args),
    /// Run a command while nothing is committed at some participants
    #[command(after_help = command::hold::HELP)]
    Hold(command::hold::Args),
    /// Read from a key-value participant
    #[command(subcommand)]
    Kv(command::kv::KvCommand),
    /// Prepare a cluster, show its state, or add and remove replicas
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Save the state of the cluster, or restore it after a loss of replicas
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Inspect or repair the journal that a participant keeps in a database
    #[command(subcommand)]
    Journal(command::journal::Command),
    /// Make, renew and check the certificates of an encrypted cluster
    #[command(subcommand)]
    Cert(command::cert::CertCommand),
    /// Show who you are to the cluster, and revoke people, applications and certificates
    #[command(subcommand)]
    Access(command::access::AccessCommand),
    /// Write the state, logs and metrics of all processes into one file, to find the cause of a problem
    #[command(after_help = command::support_bundle::HELP)]
    SupportBundle(command::support_bundle::Args),
    /// Check whether a replica or a participant on this machine works
    #[command(after_help = command::health::HELP)]
    Health(command::health::Args),
    /// Test whether a participant keeps its promises, also when it is killed
    #[command(after_help = triumvir_conformance::HELP)]
    Conformance(triumvir_conformance::Args),
    /// Measure throughput and latency
    #[command(after_help = bench::HELP)]
    Bench(bench::Args),
    /// Run transactions while processes fail, and prove that none of them is half done
    #[command(after_help = chaos::HELP)]
    Chaos(chaos::Args),
    /// Show the version of this program, and the commit from which it was built
    Version,
    /// Print a shell completion script
    #[command(after_help = command::completions::HELP)]
    Completions(command::completions::Args),
}

/// The commands below `triumvir participant`.
#[derive(Debug, Subcommand)]
pub(crate) enum ParticipantCommand {
    /// Run a key-value participant
    #[command(after_help = command::participant::kv::HELP)]
    Kv(Settings<command::participant::kv::Kv>),
    /// Make a PostgreSQL database a participant
    #[command(after_help = command::participant::postgres::HELP)]
    Postgres(Settings<command::participant::postgres::PostgresAdapter>),
    /// Make a MariaDB or MySQL database a participant
    #[command(visible_alias = "mysql", after_help = command::participant::mariadb::HELP)]
    Mariadb(command::participant::mariadb::Args),
    /// Publish messages in Kafka if their transaction commits
    #[command(after_help = command::participant::kafka::HELP)]
    Kafka(command::participant::kafka::Args),
    /// Publish messages in ActiveMQ Classic or Artemis if their transaction commits
    #[command(visible_alias = "artemis", after_help = command::participant::activemq::HELP)]
    Activemq(command::participant::activemq::Args),
    /// Publish messages in NATS JetStream if their transaction commits
    #[command(after_help = command::participant::nats::HELP)]
    Nats(command::participant::nats::Args),
    /// Publish messages in RabbitMQ if their transaction commits
    #[command(after_help = command::participant::rabbitmq::HELP)]
    Rabbitmq(command::participant::rabbitmq::Args),
    /// Write to streams, lists and keys in Redis or Valkey if their transaction commits
    #[command(visible_alias = "valkey", after_help = command::participant::redis::HELP)]
    Redis(command::participant::redis::Args),
    /// Post messages as webhooks if their transaction commits
    #[command(after_help = command::participant::webhook::HELP)]
    Webhook(command::participant::webhook::Args),
    /// Make a service a participant, by calling it over HTTP or gRPC
    #[command(after_help = command::participant::service::HELP)]
    Service(command::participant::service::Args),
    /// List the transactions that have not ended at a participant, and what they wait for
    #[command(after_help = command::prepared::ORPHANS_HELP)]
    Orphans(command::prepared::OrphansArgs),
    /// Finish a prepared transaction by hand
    #[command(after_help = command::prepared::SETTLE_HELP)]
    Settle(command::prepared::SettleArgs),
    /// Let a participant refuse new transactions, and wait until it has finished the others
    #[command(after_help = command::drain::DRAIN_HELP)]
    Drain(command::drain::Args),
    /// Let a drained participant accept new transactions again
    Resume(command::drain::Args),
    /// Stop showing the commits that a participant's database has lost
    #[command(after_help = command::acknowledge::HELP)]
    Acknowledge(command::acknowledge::Args),
    /// Remove a participant that never comes back
    #[command(after_help = command::removal::HELP)]
    Remove(command::removal::Args),
}

/// The commands below `triumvir cluster`.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Prepare the settings and certificates of a new cluster, in a directory for each machine
    #[command(after_help = command::setup::init::HELP)]
    Init(command::setup::init::Args),
    /// Rewrite these directories from the settings, renew certificates, and add or remove machines
    #[command(after_help = command::setup::update::HELP)]
    Update(command::setup::update::Args),
    /// Show the state of every replica and participant
    #[command(after_help = command::cluster::HELP)]
    Status,
    /// Show what operators have asked for, and who it was
    #[command(after_help = command::audit::HELP)]
    Audit,
    /// Add a replica, and print the command that starts it
    #[command(after_help = command::members::ADD_HELP)]
    Add(command::members::AddArgs),
    /// Make a new replica a voter
    #[command(after_help = command::members::PROMOTE_HELP)]
    Promote(command::members::PromoteArgs),
    /// Remove a replica for good
    #[command(after_help = command::members::REMOVE_HELP)]
    Remove(command::members::RemoveArgs),
}

/// The commands below `triumvir backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Mark a moment to which several databases can be restored
    #[command(after_help = command::backup::point::HELP)]
    Point(command::backup::point::Args),
    /// Save the state of the running cluster in a file
    #[command(after_help = command::backup::save::HELP)]
    Save(command::backup::save::Args),
    /// Show what a backup, or the data directory of a replica, knows of its cluster
    #[command(after_help = command::backup::inspect::HELP)]
    Inspect(command::backup::inspect::Args),
    /// Make a new cluster from what is left of a lost one
    #[command(after_help = command::backup::restore::HELP)]
    Restore(command::backup::restore::Args),
    /// After a restore, list the transactions that only an operator can decide
    #[command(after_help = command::backup::undecided::UNDECIDED_HELP)]
    Undecided,
    /// Decide one of these transactions
    #[command(after_help = command::backup::undecided::DECIDE_HELP)]
    Decide(command::backup::undecided::DecideArgs),
    /// Let the participants forget the time before the restore
    #[command(after_help = command::backup::undecided::CLOSE_HELP)]
    Close(command::backup::undecided::CloseArgs),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        parser().debug_assert();
    }

    #[test]
    fn by_default_there_are_three_replicas() {
        let cli = Cli::try_parse_from(["triumvir", "cluster", "status"]).unwrap();
        assert_eq!(cli.globals.replicas().len(), 3);
    }
}
