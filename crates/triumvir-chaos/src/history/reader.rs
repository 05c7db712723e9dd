//! Reads a history from its folder.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use super::{
    Alarm, Carried, Contents, Fault, HISTORY_FILE, Leftover, Operation, Outbox, Outcomes, Record,
    Run, Saga, VERSION,
};

/// Everything that happened in a run.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct History {
    /// The settings.
    pub run: Run,
    /// The transactions, in the order in which they ended.
    pub operations: Vec<Operation>,
    /// The faults, in the order in which they began.
    pub faults: Vec<Fault>,
    /// When the clients stopped. `None` if the run was interrupted.
    pub load_ended: Option<u64>,
    /// What each participant had stored at the end.
    pub contents: Vec<Contents>,
    /// What each replica said about the transactions.
    pub outcomes: Vec<Outcomes>,
    /// What was still in doubt or locked at the end.
    pub leftovers: Vec<Leftover>,
    /// All alarms.
    pub alarms: Vec<Alarm>,
    /// The sagas.
    pub sagas: Vec<Saga>,
    /// The destinations of the outbox.
    #[doc(hidden)]
    pub outboxes: Vec<Outbox>,
    /// The applications that carry votes.
    #[doc(hidden)]
    pub carried: Vec<Carried>,
}

/// Why a history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The file cannot be read.
    #[error("cannot read {path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A line is not a record.
    #[error("{path}, line {line}: {source}")]
    Line {
        /// The file.
        path: PathBuf,
        /// The number of the line, from 1.
        line: usize,
        /// Why.
        source: serde_json::Error,
    },
    /// It is not the history of a run, or was written by another version.
    #[error("{path} does not begin with the settings of a run in a format that this version knows")]
    Unknown {
        /// The file.
        path: PathBuf,
    },
}

impl History {
    /// Reads the history in `folder`. A last line that is incomplete is ignored.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not a history.
    pub fn read(folder: &Path) -> Result<Self, HistoryError> {
        let path = folder.join(HISTORY_FILE);
        let unreadable = |source| HistoryError::File {
            path: path.clone(),
            source,
        };
        let mut file = BufReader::new(File::open(&path).map_err(unreadable)?);
        let mut history = Self::default();
        let mut text = String::new();
        for line in 1.. {
            text.clear();
            if file.read_line(&mut text).map_err(unreadable)? == 0 || !text.ends_with('\n') {
                break;
            }
            let record = serde_json::from_str(&text).map_err(|source| HistoryError::Line {
                path: path.clone(),
                line,
                source,
            });
            history.add(record?);
        }
        if history.run.version != VERSION {
            return Err(HistoryError::Unknown { path });
        }
        Ok(history)
    }

    /// Adds the next record.
    pub fn add(&mut self, record: Record) {
        match record {
            Record::Run(run) => self.run = run,
            Record::Operation(operation) => self.operations.push(operation),
            Record::FaultBegan(began) => self.faults.push(Fault { began, ended: None }),
            Record::FaultEnded(ended) => {
                let mut faults = self.faults.iter_mut();
                if let Some(fault) = faults.find(|fault| fault.began.fault == ended.fault) {
                    fault.ended = Some(ended.at);
                }
            }
            Record::LoadEnded { at } => self.load_ended = Some(at),
            Record::Contents(contents) => self.contents.push(contents),
            Record::Outcomes(outcomes) => self.outcomes.push(outcomes),
            Record::Leftover(leftover) => self.leftovers.push(leftover),
            Record::Alarm(alarm) => self.alarms.push(alarm),
            Record::Saga(saga) => self.sagas.push(saga),
            Record::Outbox(outbox) => self.outboxes.push(outbox),
            Record::Carried(counts) => self.carried.push(counts),
        }
    }

    /// When the last transaction ended, or the clients stopped.
    pub fn end(&self) -> u64 {
        let last = self.operations.iter().map(|operation| operation.answered);
        last.chain(self.load_ended).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Recorder;

    #[test]
    fn a_history_is_read_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let recorder = Recorder::create(folder.path()).unwrap();
        let run = Run {
            version: VERSION,
            replicas: [(1, "host:1".to_owned())].into(),
            ..Run::default()
        };
        recorder.write(&Record::Run(run.clone()));
        let fault = recorder.fault_began("kill", "leader", &["replica 1".to_owned()]);
        recorder.fault_ended(fault);
        recorder.flush().unwrap();
        let history = History::read(folder.path()).unwrap();
        assert_eq!(history.run, run);
        assert!(history.faults[0].ended >= Some(history.faults[0].began.at));

        // The program was killed while it wrote the last line.
        let path = folder.path().join(HISTORY_FILE);
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{text}{{\"load-ended\"")).unwrap();
        assert_eq!(History::read(folder.path()).unwrap(), history);
        std::fs::write(&path, "{}\n").unwrap();
        let error = History::read(folder.path()).unwrap_err();
        assert!(error.to_string().contains("line 1"), "{error}");
    }
}
