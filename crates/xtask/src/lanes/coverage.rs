//! Checks that each test is in a lane.
//!
//! The suites for Python, Go and Node.js find their own tests, and a test in `tests/clients` runs each suite.

use anyhow::ensure;
use clap::ValueEnum as _;

use super::Table;
use super::table::{FILE, Work, union};
use super::tasks::Task;
use crate::java::{self, TestClass};
use crate::test::names_of;

pub(super) fn check(table: &Table) -> anyhow::Result<()> {
    let owned = union(table.steps().filter_map(|step| step.work.own_tests()));
    let left = names_of(&format!("not ({owned})"))?.into_iter();
    let mut findings: Vec<_> = left
        .map(|(binary, test)| format!("{test} of {binary} is in no lane"))
        .collect();
    findings.extend(of_java(table, &java::test_classes()?));
    for task in Task::value_variants() {
        let runs = |work: &Work| matches!(work, Work::Task(one) if one == task);
        if !table.steps().any(|step| runs(&step.work)) {
            findings.push(format!("the task {task:?} is in no lane"));
        }
    }
    ensure!(findings.is_empty(), "{FILE}:\n{}", findings.join("\n"));
    eprintln!("Each test is in a lane.");
    Ok(())
}

/// Each class needs a step of both kinds, because it can inherit tests with the tag `long`.
fn of_java(table: &Table, classes: &[TestClass]) -> Vec<String> {
    let (mut usual, mut long) = (Vec::new(), Vec::new());
    for step in table.steps() {
        match &step.work {
            Work::Java(names) => usual.extend(names),
            Work::JavaLong(names) => long.extend(names),
            _ => {}
        }
    }
    let mut findings = Vec::new();
    for (key, names) in [("java", usual), ("java-long", long)] {
        let left = classes
            .iter()
            .filter(|class| !names.iter().any(|name| class.is_in(name)));
        findings.extend(left.map(|class| format!("{} is in no step `{key}`", class.0)));
        // Maven would pass without running a test.
        let empty = names
            .iter()
            .filter(|name| !classes.iter().any(|class| class.is_in(name)));
        findings.extend(empty.map(|name| format!("{name} names no test of Java")));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_without_a_lane_and_a_name_without_a_class_are_found() {
        let steps = "[{ java = ['a/'] }, { java-long = ['a/b/', 'a/GoneTest'] }]";
        let table = format!("[areas]\n[[lane]]\nname = 'a'\ntier = 'slow'\nsteps = {steps}");
        let classes = ["a/b/OneTest", "a/NewTest"].map(|name| TestClass(name.to_owned()));
        assert_eq!(
            of_java(&Table::parse(&table).unwrap(), &classes),
            [
                "a/NewTest is in no step `java-long`",
                "a/GoneTest names no test of Java"
            ]
        );
    }
}
