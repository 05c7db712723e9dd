//! What only simulations with copies do.

use std::time::Duration;

use anyhow::ensure;

use super::{Cluster, PATIENCE, Settings};
use crate::copies::{Copies, faults};
use crate::faults::FAULTS_MAX;

/// After this time, a holder has sessions with all replicas. Participants try to connect every two seconds.
const CALM: Duration = Duration::from_secs(3);

impl Cluster {
    /// Plans the faults of the copies. Their numbers follow those of the others.
    pub(super) fn plan_for_copies(&mut self, settings: &Settings) {
        for (place, copies) in self.copies.iter_mut().enumerate() {
            let faults = faults::plan(settings.seed, place, self.now..self.now + settings.time);
            let numbered = (FAULTS_MAX + place * faults::FAULTS_MAX..).zip(faults);
            let wanted = numbered.filter(|(number, _)| !settings.without.contains(number));
            copies.expect(wanted.collect());
        }
    }

    /// After the clients, copies are started with the URL of a copy of their database.
    ///
    /// # Errors
    ///
    /// One of them uses the journal there.
    pub(super) fn clone_database(&mut self) -> anyhow::Result<()> {
        // While a cluster is being restored, its databases may move. And only a holder that works can prove its lock.
        if self.copies.is_empty() || self.loses_all {
            return Ok(());
        }
        self.judge.adjourn();
        let mut calm = self.now;
        let until = self.now + PATIENCE;
        while self.now < calm + CALM {
            ensure!(self.now < until, "the copies have no holder that stays");
            if !self.copies.iter().any(Copies::is_registered) {
                calm = self.now;
            }
            self.tick()?;
        }
        let (now, until) = (self.now, self.now + PATIENCE);
        let mistake = self
            .copies
            .first_mut()
            .map(|copies| copies.make_mistake(now))
            .transpose()?;
        while !self.copies.iter().any(Copies::is_clone_refused) {
            let is_used = self.copies.iter().any(Copies::has_used_clone);
            ensure!(
                !is_used && self.now < until,
                "a copy works in the wrong database: {mistake:?}"
            );
            self.tick()?;
        }
        let now = self.now;
        self.copies
            .iter_mut()
            .for_each(|copies| copies.correct_mistake(now));
        Ok(())
    }

    /// After all else, the database of the copies is restored, and loses the row of a commit.
    ///
    /// # Errors
    ///
    /// The cluster does not refuse the journal.
    pub(super) fn restore_journal(&mut self) -> anyhow::Result<()> {
        // A restored cluster may not know the number of the journal.
        let copies = self.copies.first_mut().filter(|_| !self.loses_all);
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
