//! The table of the lanes. The comment at the top of its file explains each key.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

use super::tasks::Task;
use crate::process::root;
use crate::servers::Servers;
use crate::test::Environment;

pub(super) const FILE: &str = "tests/lanes.toml";

/// The tests whose name says that they take minutes.
const SOAK: &str = "test(/(^|::)soak_/)";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Table {
    /// The beginnings of the paths in each area.
    pub(super) areas: BTreeMap<String, Vec<String>>,
    #[serde(default)]
    sets: BTreeMap<String, String>,
    #[serde(rename = "lane")]
    pub(crate) lanes: Vec<Lane>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Lane {
    pub(crate) name: String,
    pub(crate) tier: Tier,
    /// `None` means all areas.
    pub(super) reads: Option<Vec<String>>,
    /// The beginnings and ends of all the paths that it reads. They take the place of the areas.
    pub(super) only: Option<Vec<String>>,
    pub(super) steps: Vec<Step>,
}

#[derive(Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tier {
    Gate,
    Slow,
    Long,
}

#[derive(Deserialize, Debug)]
#[serde(try_from = "toml::Table")]
pub(super) struct Step {
    pub(super) work: Work,
    pub(super) with: Environment,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Work {
    Tests(String),
    Soak(String),
    Repeat(String),
    Simulations(String),
    Java(Vec<String>),
    JavaLong(Vec<String>),
    Upgrade(String),
    Task(Task),
}

impl Table {
    pub(crate) fn read() -> anyhow::Result<Self> {
        Self::parse(&std::fs::read_to_string(root().join(FILE)).context(FILE)?).context(FILE)
    }

    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut table: Self = toml::from_str(text)?;
        for step in table.lanes.iter_mut().flat_map(|lane| &mut lane.steps) {
            if let Work::Tests(set) | Work::Soak(set) | Work::Repeat(set) = &mut step.work {
                for (name, value) in &table.sets {
                    *set = set.replace(&format!("${name}"), &format!("({value})"));
                }
            }
        }
        let mut names = BTreeSet::new();
        for lane in &table.lanes {
            let name = &lane.name;
            ensure!(names.insert(name), "two lanes have the name {name}");
            ensure!(!lane.steps.is_empty(), "the lane {name} has no step");
            for area in lane.reads.iter().flatten() {
                let is_known = table.areas.contains_key(area);
                ensure!(is_known, "the lane {name} reads {area}, which is no area");
            }
        }
        Ok(table)
    }

    pub(crate) fn lane(&self, name: &str) -> anyhow::Result<&Lane> {
        let found = self.lanes.iter().find(|lane| lane.name == name);
        found.with_context(|| {
            let names: Vec<_> = self.lanes.iter().map(|lane| &*lane.name).collect();
            format!("there is no lane {name}. The lanes: {}", names.join(", "))
        })
    }

    pub(crate) fn tier(&self, tier: Tier) -> impl Iterator<Item = &Lane> {
        self.lanes.iter().filter(move |lane| lane.tier == tier)
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.lanes.iter().flat_map(|lane| &lane.steps)
    }

    /// The filterset of the tests that belong to long lanes.
    pub(crate) fn long_tests(&self) -> String {
        let steps = self.tier(Tier::Long).flat_map(|lane| &lane.steps);
        union(steps.filter_map(|step| step.work.own_tests()))
    }
}

impl Lane {
    pub(crate) fn has_servers(&self, servers: Servers) -> bool {
        self.steps
            .iter()
            .any(|step| step.with.version() == Some(servers))
    }

    pub(crate) fn has_long_java(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.work, Work::JavaLong(_)))
    }
}

impl Tier {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gate => "gate",
            Self::Slow => "slow",
            Self::Long => "long",
        }
    }
}

/// serde's `flatten` would ignore a misspelt key, and the step would pass with the wrong server.
impl TryFrom<toml::Table> for Step {
    type Error = anyhow::Error;

    fn try_from(mut keys: toml::Table) -> anyhow::Result<Self> {
        let with = keys.remove("with").map(toml::Value::try_into).transpose()?;
        let names: Vec<_> = keys.keys().collect();
        ensure!(
            names.len() == 1,
            "a step has one kind of work, not {names:?}"
        );
        Ok(Self {
            work: toml::Value::Table(keys).try_into()?,
            with: with.unwrap_or_default(),
        })
    }
}

impl Work {
    /// The filterset that nextest runs for this step.
    pub(super) fn tests(&self) -> Option<String> {
        match self {
            Self::Tests(set) | Self::Repeat(set) => Some(format!("({set}) - {SOAK}")),
            Self::Soak(set) => Some(format!("({set}) & {SOAK}")),
            Self::Simulations(set) => Some(format!("({set}) & binary(=seeds)")),
            Self::Java(_) | Self::JavaLong(_) | Self::Upgrade(_) | Self::Task(_) => None,
        }
    }

    /// The filterset of the tests that belong to this step. A repetition with other servers has none.
    pub(super) fn own_tests(&self) -> Option<String> {
        match self {
            Self::Repeat(_) => None,
            Self::Task(Task::First) => Some(crate::test::first::filterset()),
            _ => self.tests(),
        }
    }
}

pub(super) fn union(sets: impl Iterator<Item = String>) -> String {
    sets.fold("none()".to_owned(), |all, set| format!("{all} | ({set})"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_the_table_is_named() {
        let lane = "[[lane]]\nname = 'a'\ntier = 'gate'\nsteps = [{ tests = 'all()' }]\n";
        for (lanes, expected) in [
            (lane.repeat(2), "two lanes have the name a"),
            (format!("{lane}reads = ['go']"), "go, which is no area"),
            (lane.replace("{ tests = 'all()' }", ""), "has no step"),
            (lane.replace(" }", ", with = 'oracle' }"), "oracle"),
            (lane.replace(" }", ", wiht = 'mysql' }"), "wiht"),
            (lane.replace(" }", ", soak = 'all()' }"), "one kind of work"),
        ] {
            let error = Table::parse(&format!("[areas]\n{lanes}")).err().unwrap();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
