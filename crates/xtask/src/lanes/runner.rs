//! Runs lanes, one after the other, and records how they end.

use std::time::Instant;

use anyhow::ensure;

use super::inputs::Files;
use super::memory::{Memory, Outcome};
use super::table::{Step, Work, union};
use super::{Lane, Table, Tier};
use crate::process::run;
use crate::steps::Steps;
use crate::test::{Environment, Suite, first, names_of};
use crate::{build, java, upgrade};

pub(crate) struct Runner<'a> {
    table: &'a Table,
    /// The checkout before anything was built. Outside a repository, nothing is remembered.
    files: Option<Files>,
    memory: Memory,
    pub(crate) steps: Steps,
}

impl<'a> Runner<'a> {
    pub(crate) fn new(table: &'a Table) -> Self {
        Self {
            table,
            files: Files::read(table).ok(),
            memory: Memory::of_user(),
            steps: Steps::default(),
        }
    }

    /// Runs the lanes of the gate. The first one is not repeated, because `.ci/run` has just run it by itself. Nor is one that
    /// lists its files, until they change.
    pub(crate) fn gate(&mut self) {
        for lane in self.table.tier(Tier::Gate) {
            match lane.name == first::LANE || lane.only.is_some() {
                true => self.resume(lane),
                false => self.run(lane),
            }
        }
        self.steps
            .remark("`cargo xtask lanes` shows the lanes outside the gate.");
    }

    /// Runs a lane, unless it has passed with the same inputs.
    pub(crate) fn resume(&mut self, lane: &Lane) {
        let inputs = self.files.as_ref().map(|files| files.inputs_of(lane));
        match inputs.is_some_and(|inputs| self.memory.state(&lane.name, &inputs).has_passed()) {
            true => self.steps.remembered(&lane.name),
            false => self.run(lane),
        }
    }

    pub(crate) fn run(&mut self, lane: &Lane) {
        eprintln!("==== the lane {}", lane.name);
        let (began, mut steps) = (Instant::now(), Steps::within(&lane.name));
        for step in &lane.steps {
            match &step.work {
                Work::Task(task) => task.add(self.table, &mut steps),
                Work::Upgrade(from) => steps.run("upgrade", || upgrade::from(from)),
                work => add_tests(work, step.with, lane.tier, &mut steps),
            }
        }
        let outcome = match (steps.have_passed(), steps.first_not_run()) {
            (false, _) => Outcome::Failed,
            (true, Some(why)) => Outcome::CannotRun { why: why.into() },
            (true, None) => Outcome::Passed {
                seconds: began.elapsed().as_secs(),
            },
        };
        if let Err(error) = self.record(lane, &outcome) {
            steps.remark(&format!(
                "The lane {} is not remembered: {error:#}.",
                lane.name
            ));
        }
        self.steps.append(steps);
    }

    fn record(&self, lane: &Lane, outcome: &Outcome) -> anyhow::Result<()> {
        let inputs = Files::read(self.table)?.inputs_of(lane);
        let before = self.files.as_ref().map(|files| files.inputs_of(lane));
        ensure!(
            before.as_ref() == Some(&inputs),
            "its files changed during the run"
        );
        self.memory.record(&lane.name, &inputs, outcome)
    }

    /// Runs the tests with `name` in their name, each with the servers that its lane gives it.
    pub(crate) fn run_named(&mut self, name: &str) -> anyhow::Result<()> {
        let special = self
            .table
            .steps()
            .filter(|step| step.with != Environment::Usual);
        let own = |step: &Step| Some((step.work.own_tests()?, step.with));
        let mut sets: Vec<_> = special.filter_map(own).collect();
        let others = union(sets.iter().map(|(set, _)| set.clone()));
        sets.insert(0, (format!("not ({others})"), Environment::Usual));
        self.run_named_in(name, sets)
    }

    /// Runs those tests of `lanes` that have `name` in their name.
    pub(crate) fn run_named_of(&mut self, name: &str, lanes: &[&Lane]) -> anyhow::Result<()> {
        let steps = lanes.iter().flat_map(|lane| &lane.steps);
        let set = |step: &Step| Some((step.work.tests().or(step.work.own_tests())?, step.with));
        self.run_named_in(name, steps.filter_map(set).collect())
    }

    fn run_named_in(&mut self, name: &str, sets: Vec<(String, Environment)>) -> anyhow::Result<()> {
        let mut is_found = false;
        for (set, with) in sets {
            if !names_of(&set)?.iter().any(|(_, test)| test.contains(name)) {
                continue;
            }
            is_found = true;
            with.add(name, &mut self.steps, |servers| {
                let suite = Suite::on_disk()?;
                run(servers.serve(suite.of(&set).args(LONG).arg(name)))
            });
        }
        ensure!(is_found, "no test has {name} in its name");
        Ok(())
    }
}

/// nextest's profile with the time limits for long tests.
const LONG: [&str; 2] = ["--profile", "long"];

fn add_tests(work: &Work, with: Environment, tier: Tier, steps: &mut Steps) {
    let name = match work {
        Work::Java(_) | Work::JavaLong(_) => "tests of Java",
        Work::Soak(_) => "soak tests",
        _ => "tests",
    };
    with.add(name, steps, |servers| {
        let suite = match tier {
            Tier::Gate => Suite::of_gate()?,
            Tier::Slow => Suite::in_memory()?,
            Tier::Long => Suite::on_disk()?,
        };
        let mut tests = match work {
            Work::Java(classes) => suite.java(&java::usual(classes)),
            Work::JavaLong(classes) => suite.java(&java::long(classes)),
            _ => suite.of(&work.tests().unwrap_or_default()),
        };
        if let Work::Simulations(_) = work {
            tests.args(["--test=seeds", build::OPTIMISED]);
        }
        if tier == Tier::Long && work.tests().is_some() {
            tests.args(LONG);
        }
        run(servers.serve(&mut tests))
    });
}
