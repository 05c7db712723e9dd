//! Remembers how each lane has ended, by its inputs. All clones of one user share these records.

use std::path::{Path, PathBuf};
use std::{env, fmt, fs};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::inputs::{Inputs, hash};
use crate::process::root;

/// The file with the inputs of a lane's latest pass.
const LATEST: &str = "latest.json";

/// A directory for each lane, with a file for each set of inputs.
pub(super) struct Memory(PathBuf);

#[derive(Serialize, Deserialize, PartialEq, Debug)]
pub(super) enum Outcome {
    Passed { seconds: u64 },
    Failed,
    CannotRun { why: String },
}

#[derive(PartialEq, Debug)]
pub(super) enum State {
    /// The lane has run with exactly these inputs.
    Ended(Outcome),
    /// These parts of its inputs have changed since it has passed.
    Stale(Vec<String>),
    NeverPassed,
}

impl Memory {
    pub(super) fn of_user() -> Self {
        let named = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
        let cache = named.filter(|path| path.is_absolute());
        let cache = cache.or_else(|| Some(env::home_dir()?.join(".cache")));
        Self(
            cache
                .unwrap_or_else(|| root().join("target"))
                .join("triumvir/lanes"),
        )
    }

    pub(super) fn state(&self, lane: &str, inputs: &Inputs) -> State {
        if let Some(outcome) = read(&self.file(lane, inputs)) {
            return State::Ended(outcome);
        }
        let Some(passed) = read::<Inputs>(&self.0.join(lane).join(LATEST)) else {
            return State::NeverPassed;
        };
        let mut parts = inputs.clone();
        parts.extend(passed.clone());
        parts.retain(|part, _| inputs.get(part) != passed.get(part));
        State::Stale(parts.into_keys().collect())
    }

    /// A failure replaces a pass with the same inputs.
    pub(super) fn record(
        &self,
        lane: &str,
        inputs: &Inputs,
        outcome: &Outcome,
    ) -> anyhow::Result<()> {
        let directory = self.0.join(lane);
        fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
        fs::write(self.file(lane, inputs), serde_json::to_vec(outcome)?)?;
        if let Outcome::Passed { .. } = outcome {
            fs::write(directory.join(LATEST), serde_json::to_vec(inputs)?)?;
        }
        Ok(())
    }

    fn file(&self, lane: &str, inputs: &Inputs) -> PathBuf {
        self.0
            .join(lane)
            .join(format!("{:016x}.json", hash(inputs)))
    }
}

/// A damaged file counts as a missing one, so its lane runs again.
fn read<T: serde::de::DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

impl State {
    pub(super) fn has_passed(&self) -> bool {
        matches!(self, Self::Ended(Outcome::Passed { .. }))
    }

    /// Whether the lane is still to pass on this machine.
    pub(super) fn is_open(&self) -> bool {
        !self.has_passed() && !matches!(self, Self::Ended(Outcome::CannotRun { .. }))
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ended(Outcome::Passed { seconds }) => {
                write!(f, "passed in {} min", seconds.div_ceil(60))
            }
            Self::Ended(Outcome::Failed) => write!(f, "FAILED"),
            Self::Ended(Outcome::CannotRun { why }) => write!(f, "cannot run here: {why}"),
            Self::Stale(parts) => write!(f, "stale: {}", parts.join(", ")),
            Self::NeverPassed => write!(f, "not run yet"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_result_with_the_same_inputs_counts() {
        let directory = tempfile::tempdir().unwrap();
        let memory = Memory(directory.path().to_owned());
        let [old, new] = [1, 2].map(|go| Inputs::from([("go".into(), go), ("java".into(), 0)]));
        let passed = Outcome::Passed { seconds: 1 };
        memory.record("a", &old, &passed).unwrap();
        assert!(memory.state("a", &old).has_passed());
        assert_eq!(memory.state("b", &old), State::NeverPassed);
        assert_eq!(memory.state("a", &new), State::Stale(vec!["go".into()]));

        for outcome in [Outcome::Failed, Outcome::CannotRun { why: "x".into() }] {
            memory.record("a", &new, &passed).unwrap();
            memory.record("a", &new, &outcome).unwrap();
            assert!(!memory.state("a", &new).has_passed());
        }
        assert!(memory.state("a", &old).has_passed());
        fs::write(memory.file("a", &old), "{\"Pass").unwrap();
        assert!(memory.state("a", &old).is_open());
    }
}
