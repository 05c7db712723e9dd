//! A participant that can break a promise on purpose, so that the tests can show that `triumvir
//! conformance` names the broken promise. Its first argument says what it does wrong.
//!
//! Its store is a folder beside the data folder: a file for each number, and one for each prepared
//! branch.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};

use triumvir_participant::{
    BranchId, Config, DataFolder, Payload, Prepared, Recovered, Refusal, Resource, ResourceError,
    Runtime, TxnId, Write,
};

/// What the participant does wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    None,
    /// It deletes prepared work when it starts.
    ForgetsPrepared,
    /// It votes YES while the work is only in memory.
    VotesEarly,
    /// If a commit is repeated, it adds again.
    AppliesTwice,
    /// It unlocks the number before the decision.
    UnlocksEarly,
    /// It applies work before it refuses it.
    AppliesRefused,
    /// It changes the number at the vote.
    ShowsPrepared,
    /// It unlocks aborted work, but keeps its file.
    KeepsAborted,
    /// This is no bug: at its start, it keeps the files that have no vote.
    WaitsForAbort,
}

struct Counter {
    folder: PathBuf,
    bug: Bug,
    /// The numbers that a branch is about to change.
    locks: Mutex<HashMap<String, TxnId>>,
}

/// The change of a prepared branch: the new value of a number.
struct Change {
    name: String,
    value: u64,
}

impl Counter {
    fn locks(&self) -> MutexGuard<'_, HashMap<String, TxnId>> {
        self.locks.lock().expect("no panic while it is locked")
    }

    fn read(&self, name: &str) -> u64 {
        let text = std::fs::read_to_string(self.folder.join(name));
        text.map_or(0, |text| text.parse().expect("a number"))
    }

    /// Writes a file so that a crash leaves either the old or the new content.
    fn write(&self, name: &str, text: String) {
        let (new, path) = (
            self.folder.join(format!("{name}.new")),
            self.folder.join(name),
        );
        std::fs::write(&new, text).expect("the store can be written");
        std::fs::rename(new, path).expect("the store can be written");
    }

    fn prepared(&self, txn: TxnId) -> Option<Change> {
        let text = std::fs::read_to_string(self.folder.join(format!("{txn}.prepared"))).ok()?;
        let (name, value) = text.split_once(' ')?;
        let (name, value) = (name.to_owned(), value.parse().ok()?);
        Some(Change { name, value })
    }

    /// The number that `txn` has locked.
    fn locked_by(&self, txn: TxnId) -> Option<String> {
        let locks = self.locks();
        let found = locks.iter().find(|(_, owner)| **owner == txn);
        found.map(|(name, _)| name.clone())
    }

    fn forget(&self, txn: TxnId) {
        let _ = std::fs::remove_file(self.folder.join(format!("{txn}.prepared")));
        self.locks().retain(|_, owner| *owner != txn);
    }
}

impl Resource for Counter {
    async fn recover(&self, live: Vec<Recovered>) -> Result<Option<Write>, ResourceError> {
        let live: Vec<_> = live.into_iter().map(|live| live.branch.txn).collect();
        for file in std::fs::read_dir(&self.folder).map_err(ResourceError::new)? {
            let path = file.map_err(ResourceError::new)?.path();
            if path.extension().is_none_or(|kind| kind != "prepared") {
                continue;
            }
            let txn = live
                .iter()
                .find(|txn| path.ends_with(format!("{txn}.prepared")));
            match txn.and_then(|txn| Some((txn, self.prepared(*txn)?))) {
                Some((txn, change)) if self.bug != Bug::ForgetsPrepared => {
                    self.locks().insert(change.name, *txn);
                }
                _ if self.bug == Bug::WaitsForAbort => {}
                _ => std::fs::remove_file(path).map_err(ResourceError::new)?,
            }
        }
        Ok(None)
    }

    async fn prepare(&self, branch: BranchId, work: Payload) -> Result<Prepared, Refusal> {
        let work = String::from_utf8_lossy(&work).into_owned();
        let (verb, name) = work.split_once(' ').expect("a verb and a name");
        let mut locks = self.locks();
        if locks.contains_key(name) {
            return Err(Refusal::new("locked", "another branch changes it").retryable());
        }
        if verb == "refuse" {
            if self.bug == Bug::AppliesRefused {
                self.write(name, "1".to_owned());
            }
            return Err(Refusal::new("refused", "as requested"));
        }
        if self.bug != Bug::UnlocksEarly {
            locks.insert(name.to_owned(), branch.txn);
        }
        let value = self.read(name) + 1;
        if self.bug == Bug::ShowsPrepared {
            self.write(name, value.to_string());
        }
        if self.bug != Bug::VotesEarly {
            self.write(
                &format!("{}.prepared", branch.txn),
                format!("{name} {value}"),
            );
        }
        Ok(Prepared::Yes {
            results: Payload::from([]),
            write: None,
        })
    }

    async fn commit(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        if self.bug == Bug::VotesEarly
            && let Some(name) = self.locked_by(txn)
        {
            self.write(&name, (self.read(&name) + 1).to_string());
        }
        if let Some(change) = self.prepared(txn) {
            if self.bug == Bug::AppliesTwice {
                let value = self.read(&change.name) + 1;
                self.write(&change.name, value.to_string());
                self.locks().retain(|_, owner| *owner != txn);
                return Ok(None);
            }
            self.write(&change.name, change.value.to_string());
        }
        self.forget(txn);
        Ok(None)
    }

    async fn abort(&self, txn: TxnId) -> Result<Option<Write>, ResourceError> {
        match self.bug {
            Bug::KeepsAborted => self.locks().retain(|_, owner| *owner != txn),
            _ => self.forget(txn),
        }
        Ok(None)
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let bug = match std::env::args().nth(1).as_deref() {
        None => Bug::None,
        Some("forgets-prepared") => Bug::ForgetsPrepared,
        Some("votes-early") => Bug::VotesEarly,
        Some("applies-twice") => Bug::AppliesTwice,
        Some("unlocks-early") => Bug::UnlocksEarly,
        Some("applies-refused") => Bug::AppliesRefused,
        Some("shows-prepared") => Bug::ShowsPrepared,
        Some("keeps-aborted") => Bug::KeepsAborted,
        Some("waits-for-abort") => Bug::WaitsForAbort,
        Some(other) => anyhow::bail!("unknown bug {other}"),
    };
    let data = PathBuf::from(std::env::var("TRIUMVIR_DATA")?);
    let store = data.with_extension("store");
    std::fs::create_dir_all(&store)?;
    let config = Config {
        name: std::env::var("TRIUMVIR_NAME")?,
        replicas: vec![std::env::var("TRIUMVIR_REPLICAS")?],
        data,
        ..Config::default()
    };
    let folder = DataFolder::open(&config)?;
    let counter = Counter {
        folder: store,
        bug,
        locks: Mutex::default(),
    };
    let runtime = Runtime::builder(config, folder, counter).build().await?;
    runtime.run(std::future::pending()).await?;
    Ok(())
}
