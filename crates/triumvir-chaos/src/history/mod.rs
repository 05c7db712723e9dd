//! The history of a run: everything that the checker needs, as JSON lines in a folder.
//!
//! Each line is a [`Record`]. The first one is [`Record::Run`]. All times are microseconds since the
//! beginning of the run, by the monotonic clock of the one process that writes the history.

mod outbox;
mod reader;
mod recorder;
mod sagas;

pub use outbox::Outbox;
pub(crate) use outbox::ROW;
pub use reader::{History, HistoryError};
pub use recorder::{HISTORY_FILE, Recorder, Tally};
pub use sagas::{EFFECTS, Saga};
pub(crate) use sagas::{END, Release, effects};

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The version of the format.
pub const VERSION: u32 = 1;

/// Numbers by key.
pub type Numbers = BTreeMap<String, i64>;

/// One line of a history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Record {
    /// The settings of the run.
    Run(Run),
    /// A transaction that has ended for its client.
    Operation(Operation),
    /// A fault that begins.
    FaultBegan(FaultBegan),
    /// A fault that has ended.
    FaultEnded(FaultEnded),
    /// The clients have stopped.
    LoadEnded {
        /// When.
        at: u64,
    },
    /// All that a participant has stored for the run, read after the last transaction.
    Contents(Contents),
    /// How a replica says that some transactions ended.
    Outcomes(Outcomes),
    /// Something that was still in doubt or locked long after the last fault and the last transaction.
    Leftover(Leftover),
    /// An alarm that a process raised.
    Alarm(Alarm),
    /// A saga at the end of the run.
    Saga(Saga),
    /// A destination of the outbox at the end of the run.
    #[doc(hidden)]
    Outbox(Outbox),
    /// What one application has done with its transactions.
    #[doc(hidden)]
    Carried(Carried),
}

/// How many transactions of an application have ended in each way.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Carried {
    /// It has carried the votes, and has committed in all databases.
    pub committed: u64,
    /// It has left the commit to the adapters.
    pub handed_over: u64,
    /// It has died.
    pub abandoned: u64,
}

/// The settings of a run.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Run {
    /// The version of the format, [`VERSION`].
    pub version: u32,
    /// The version of the program.
    pub program: String,
    /// Determines the faults and the transactions.
    pub seed: u64,
    /// The random name of the run. All its keys and tables contain it.
    pub name: String,
    /// When the run began, in milliseconds since 1970.
    pub began_millis: u64,
    /// How long the clients were to run, in milliseconds.
    pub planned_millis: u64,
    /// Who causes the faults.
    pub faults: FaultSource,
    /// The replicas, by id, with their addresses.
    pub replicas: BTreeMap<u64, String>,
    /// The participants that take part.
    pub participants: Vec<Participant>,
    /// The numbers that each participant had at the beginning, by participant and key.
    pub initial: BTreeMap<String, Numbers>,
}

/// Who causes the faults.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultSource {
    /// Nobody, or somebody else: the run only watches.
    #[default]
    Others,
    /// The run itself, on a cluster that was running before.
    Running,
    /// The run itself, on a cluster that it has started.
    Local,
    /// `triumvir demo`, on a cluster that it has started. Such a run has no seed.
    Demo,
}

/// A participant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Participant {
    /// Its name.
    pub name: String,
    /// What it stores data in.
    pub kind: Kind,
}

/// What a participant stores data in.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// The key-value store of `triumvir participant kv`.
    KeyValue,
    /// A PostgreSQL database.
    Postgres,
    /// A MariaDB or MySQL database.
    Mariadb,
    /// Anything else, such as a message broker. It has only the ids of transactions.
    Other,
}

/// A transaction as its client saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Operation {
    /// The transaction id.
    pub txn: String,
    /// The workload that it belongs to.
    pub workload: Workload,
    /// When the client sent it.
    pub sent: u64,
    /// When the client had its answer.
    pub answered: u64,
    /// What it asked for.
    pub steps: Vec<Step>,
    /// How it ended.
    pub answer: Answer,
}

/// The kind of transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Workload {
    /// Moves money between accounts, or reads all accounts.
    Money,
    /// Appends to lists and reads them.
    Lists,
    /// Takes goods from stock, and charges a customer.
    Orders,
}

/// What a transaction does with one key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Step {
    /// The participant.
    pub at: String,
    /// The key.
    pub key: String,
    /// What it does.
    pub action: Action,
}

/// What a step does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// Reads a number.
    Read,
    /// Adds to a number, which must not fall below 0.
    Add(i64),
    /// Reads a list.
    ReadList,
    /// Appends an element to a list. No other transaction of the run appends the same element.
    Append(u64),
    /// Only leaves the id of the transaction.
    Mark,
}

impl Operation {
    /// The participants where it writes, and so leaves its mark.
    pub fn writes_at(&self) -> BTreeSet<&str> {
        let writes = self.steps.iter().filter(|step| step.action.writes());
        writes.map(|step| step.at.as_str()).collect()
    }

    /// Whether its client was told that it is committed.
    pub fn is_committed(&self) -> bool {
        matches!(self.answer, Answer::Committed(_))
    }
}

impl Action {
    /// Whether the step changes something.
    pub fn writes(self) -> bool {
        matches!(self, Self::Add(_) | Self::Append(_) | Self::Mark)
    }
}

/// How a transaction ended for its client.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answer {
    /// It is committed. For each step, the value that it read or wrote. `None` if the cluster did not
    /// return the value.
    Committed(Vec<Option<Value>>),
    /// It is aborted for this cause, so that nothing of it may be applied.
    Aborted(String),
    /// The cluster refused it for this reason, so that nothing of it may be applied.
    Refused(String),
    /// The client does not know. The last error.
    Unknown(String),
}

/// A value that a step read or wrote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Value {
    /// A number.
    Number(i64),
    /// A list. For an append, it contains the new element.
    List(Vec<u64>),
}

/// A fault that begins.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FaultBegan {
    /// The number of the fault in the run.
    pub fault: u32,
    /// When.
    pub at: u64,
    /// What it does, such as `kill` or `partition`. One or two plain words.
    pub kind: String,
    /// Whom it hits, such as `leader`, `follower`, `participant` or `several`.
    pub role: String,
    /// The processes: `replica 2`, or the name of a participant.
    pub targets: Vec<String>,
}

/// A fault that has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FaultEnded {
    /// The number of the fault.
    pub fault: u32,
    /// When.
    pub at: u64,
}

/// A fault from its beginning to its end.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Its beginning.
    pub began: FaultBegan,
    /// When it ended. `None` if the history has no end.
    pub ended: Option<u64>,
}

/// All that a participant has stored for the run.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Contents {
    /// The participant.
    pub participant: String,
    /// The ids of the transactions that have left their mark. Each transaction that writes leaves one
    /// at every participant where it writes.
    pub marks: Vec<String>,
    /// Those that are there more than once, although they must not be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repeated: Vec<String>,
    /// The ids of rows from an outbox, in the order of their arrival. The history has them in [`Record::Outbox`].
    #[serde(skip)]
    #[doc(hidden)]
    pub relayed: Vec<String>,
    /// The numbers.
    pub numbers: Numbers,
    /// The lists.
    pub lists: BTreeMap<String, Vec<u64>>,
}

/// How a replica says that some transactions ended.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Outcomes {
    /// The replica.
    pub replica: u64,
    /// The transactions that it calls committed.
    pub committed: Vec<String>,
    /// The transactions that it calls aborted.
    pub aborted: Vec<String>,
}

/// Something that was still in doubt or locked long after the last fault and the last transaction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leftover {
    /// The process that reports it.
    pub process: String,
    /// The transaction, if it is known.
    pub txn: Option<String>,
    /// What is left, in words.
    pub what: String,
}

/// An alarm that a process raised.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Alarm {
    /// The process.
    pub process: String,
    /// When the run noticed it.
    pub at: u64,
    /// The line of the log, or the metric.
    pub text: String,
}
