//! Runs steps that do not depend on each other, so that one run reports all failures.

use std::time::Instant;

use anyhow::ensure;

/// The results so far.
#[derive(Default)]
pub(crate) struct Steps {
    /// What stands before the name of each step.
    prefix: String,
    lines: Vec<String>,
    failed: Vec<String>,
    /// Why steps could not run.
    obstacles: Vec<String>,
    remarks: String,
}

impl Steps {
    /// The steps of one lane.
    pub(crate) fn within(lane: &str) -> Self {
        Self {
            prefix: format!("{lane}: "),
            ..Self::default()
        }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.lines.extend(other.lines);
        self.failed.extend(other.failed);
        self.obstacles.extend(other.obstacles);
        self.remarks += &other.remarks;
    }

    /// Runs one step, and goes on if it fails.
    pub(crate) fn run(&mut self, name: &str, step: impl FnOnce() -> anyhow::Result<()>) {
        self.make(name, step);
    }

    /// Runs a step whose result later ones need. `None` if it fails.
    pub(crate) fn make<T>(
        &mut self,
        name: &str,
        step: impl FnOnce() -> anyhow::Result<T>,
    ) -> Option<T> {
        let name = format!("{}{name}", self.prefix);
        eprintln!("== {name}");
        let began = Instant::now();
        let result = step();
        let verdict = if result.is_ok() { "passed" } else { "FAILED" };
        let seconds = began.elapsed().as_secs();
        self.lines.push(format!("{verdict} {seconds:5} s  {name}"));
        if let Err(error) = &result {
            eprintln!("{error:#}");
            self.failed.push(name);
        }
        result.ok()
    }

    pub(crate) fn have_passed(&self) -> bool {
        self.failed.is_empty()
    }

    /// Adds a paragraph below the results.
    pub(crate) fn remark(&mut self, text: &str) {
        self.remarks += &format!("\n\n{text}");
    }

    /// Notes a step that this machine cannot run.
    pub(crate) fn not_run(&mut self, name: &str, why: &str) {
        self.lines
            .push(format!("NOT RUN         {}{name}: {why}", self.prefix));
        self.obstacles.push(why.to_owned());
    }

    /// The reason of the first step that could not run.
    pub(crate) fn first_not_run(&self) -> Option<&str> {
        self.obstacles.first().map(String::as_str)
    }

    /// Notes a lane that need not run again.
    pub(crate) fn remembered(&mut self, lane: &str) {
        self.lines.push(format!(
            "passed  before  {lane}: its inputs have not changed"
        ));
    }

    /// Like [`Self::end`], but also fails if a step could not run.
    pub(crate) fn end_complete(self) -> anyhow::Result<()> {
        let is_complete = self.obstacles.is_empty();
        self.end()?;
        ensure!(is_complete, "this machine cannot run all of these tests");
        Ok(())
    }

    /// Prints all results. Fails if a step has failed.
    pub(crate) fn end(self) -> anyhow::Result<()> {
        eprintln!("\n{}{}", self.lines.join("\n"), self.remarks);
        ensure!(self.failed.is_empty(), "failed: {}", self.failed.join(", "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_runs_and_every_failure_is_named() {
        let mut steps = Steps::default();
        steps.run("one", || anyhow::bail!("broken"));
        steps.run("two", || Ok(()));
        steps.run("three", || anyhow::bail!("broken"));
        steps.not_run("four", "no engine");
        assert_eq!(steps.end().unwrap_err().to_string(), "failed: one, three");
    }
}
