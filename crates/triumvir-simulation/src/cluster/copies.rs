//! What only simulations with copies do.

use anyhow::ensure;

use super::{Cluster, PATIENCE, Settings};
use crate::copies::{Copies, faults};
use crate::faults::FAULTS_MAX;

impl Cluster {
    /// Plans the faults of the copies. Their numbers follow those of the others.
    pub(super) fn plan_for_copies(&mut self, settings: &Settings) {
        let Some(copies) = &mut self.copies else {
            return;
        };
        let faults = faults::plan(settings.seed, self.now..self.now + settings.time);
        let numbered = (FAULTS_MAX..).zip(faults);
        let wanted = numbered.filter(|(number, _)| !settings.without.contains(number));
        copies.expect(wanted.collect());
    }

    /// After all else, the database of the copies is restored, and loses the row of a commit.
    ///
    /// # Errors
    ///
    /// The cluster does not refuse the journal.
    pub(super) fn restore_journal(&mut self) -> anyhow::Result<()> {
        // A restored cluster may not know the number of the journal.
        let copies = self.copies.as_mut().filter(|_| !self.loses_all);
        if !copies.is_some_and(|copies| copies.go_back(self.now)) {
            return Ok(());
        }
        self.judge.adjourn();
        let until = self.now + PATIENCE;
        while !self.copies.iter().any(Copies::is_refused) {
            let is_accepted = self.copies.iter().any(Copies::is_registered);
            ensure!(
                !is_accepted && self.now < until,
                "the cluster does not refuse a journal that has gone back"
            );
            self.tick()?;
        }
        Ok(())
    }
}
