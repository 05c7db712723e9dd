//! Writes the history while the run goes on.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::{Answer, FaultBegan, FaultEnded, Operation, Record};

/// The name of the file in the run's folder.
pub const HISTORY_FILE: &str = "history.jsonl";

/// Writes records in the order in which they arrive. Shared by the clients and the faults.
#[derive(Debug)]
pub struct Recorder {
    began: Instant,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    file: BufWriter<File>,
    /// The first error. After it nothing more is written.
    failed: Option<io::Error>,
    faults: u32,
    tally: Tally,
    /// By participant, when its latest committed transaction was sent.
    commits: BTreeMap<String, u64>,
}

/// Counts and latencies, for the display during the run.
#[derive(Clone, Default, Debug)]
pub struct Tally {
    /// Acknowledged commits.
    pub committed: u64,
    /// Transactions that were aborted or refused.
    pub aborted: u64,
    /// Transactions without a known outcome.
    pub unknown: u64,
    /// Faults that have begun.
    pub faults: u32,
    /// The latencies of the commits since the last call of [`Recorder::take_tally`].
    pub latencies: Vec<Duration>,
    /// The faults since that call: when they began, and what they are.
    pub news: Vec<(Duration, String)>,
}

impl Recorder {
    /// Creates the history in `folder`. The run begins now.
    ///
    /// # Errors
    ///
    /// The file exists already or cannot be created.
    pub fn create(folder: &Path) -> io::Result<Self> {
        let file = File::create_new(folder.join(HISTORY_FILE))?;
        let state = State {
            file: BufWriter::new(file),
            failed: None,
            faults: 0,
            tally: Tally::default(),
            commits: BTreeMap::new(),
        };
        Ok(Self {
            began: Instant::now(),
            state: Mutex::new(state),
        })
    }

    /// Microseconds since the beginning of the run.
    pub fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Writes one record.
    pub fn write(&self, record: &Record) {
        self.state().write(record);
    }

    /// Records that a fault begins, and returns its number. For `kind`, `role` and `targets` see
    /// [`FaultBegan`].
    pub fn fault_began(&self, kind: &str, role: &str, targets: &[String]) -> u32 {
        let at = self.now();
        let mut state = self.state();
        state.faults += 1;
        state.tally.faults = state.faults;
        let fault = state.faults;
        let news = format!("{kind} {role}: {}", targets.join(", "));
        state.tally.news.push((Duration::from_micros(at), news));
        state.write(&Record::FaultBegan(FaultBegan {
            fault,
            at,
            kind: kind.to_owned(),
            role: role.to_owned(),
            targets: targets.to_vec(),
        }));
        fault
    }

    /// Records that the fault with this number has ended.
    pub fn fault_ended(&self, fault: u32) {
        let at = self.now();
        self.write(&Record::FaultEnded(FaultEnded { fault, at }));
    }

    /// Records a transaction, and counts it.
    pub(crate) fn operation(&self, operation: Operation) {
        let mut state = self.state();
        let took = operation.answered.saturating_sub(operation.sent);
        let tally = &mut state.tally;
        match operation.answer {
            Answer::Committed(_) => {
                tally.committed += 1;
                tally.latencies.push(Duration::from_micros(took));
            }
            Answer::Aborted(_) | Answer::Refused(_) => tally.aborted += 1,
            Answer::Unknown(_) => tally.unknown += 1,
        }
        for step in operation.steps.iter().filter(|_| operation.is_committed()) {
            state.commits.insert(step.at.clone(), operation.sent);
        }
        state.write(&Record::Operation(operation));
    }

    /// Whether the latest commit at `participant` was sent after the time `at`.
    pub(crate) fn has_commit_after(&self, participant: &str, at: u64) -> bool {
        let state = self.state();
        state
            .commits
            .get(participant)
            .is_some_and(|sent| *sent > at)
    }

    /// The counts since the beginning, and what is new since the last call.
    pub(crate) fn take_tally(&self) -> Tally {
        let mut state = self.state();
        let tally = state.tally.clone();
        state.tally.latencies.clear();
        state.tally.news.clear();
        tally
    }

    /// Writes everything to the file.
    ///
    /// # Errors
    ///
    /// This or an earlier write has failed.
    pub fn flush(&self) -> io::Result<()> {
        let mut state = self.state();
        match state.failed.take() {
            Some(error) => Err(error),
            None => state.file.flush(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn write(&mut self, record: &Record) {
        if self.failed.is_some() {
            return;
        }
        let written = serde_json::to_writer(&mut self.file, record)
            .map_err(io::Error::from)
            .and_then(|()| self.file.write_all(b"\n"));
        self.failed = written.err();
    }
}
