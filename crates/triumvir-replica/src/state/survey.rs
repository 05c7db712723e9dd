//! What this process has heard from the other replicas, and from the copies that it hosts. `observe::rollout` judges it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use triumvir_wire::v1;

/// Each voter is asked every two seconds, and has as long to answer.
const RECENT: Duration = Duration::from_secs(5);
/// While copies take over from a replica that restarts, none of them may work. That must not look like an outage.
const TAKEOVER: Duration = Duration::from_secs(10);

/// All of it begins empty at the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// The replicas that have called this process.
    pub(crate) callers: BTreeSet<u64>,
    /// Whether each voter has had the time to answer once.
    pub(crate) has_asked_all: bool,
    /// The participants whose copy in this process works.
    pub(crate) working: BTreeSet<String>,
    /// Those whose copy need not work: they are drained, or wait for an adapter with a data directory.
    pub(crate) resting: BTreeSet<String>,
    /// When each copy in this process last worked.
    worked: BTreeMap<String, Instant>,
    answers: BTreeMap<u64, (Instant, v1::IdentifyResponse)>,
}

impl Survey {
    pub(crate) fn hear(&mut self, answer: v1::IdentifyResponse) {
        self.answers
            .insert(answer.replica, (Instant::now(), answer));
    }

    /// What `replica` has answered in the last seconds.
    pub(crate) fn answer(&self, replica: u64) -> Option<&v1::IdentifyResponse> {
        let (at, answer) = self.answers.get(&replica)?;
        (at.elapsed() < RECENT).then_some(answer)
    }

    /// The participants whose copy in this process works, or did so until a takeover.
    pub(crate) fn lately_working(&self) -> Vec<String> {
        self.worked.keys().cloned().collect()
    }

    /// Notes what `status` says about the `hosted` copies, which are addresses by participant.
    pub(crate) fn note_copies(
        &mut self,
        hosted: &BTreeMap<String, String>,
        status: &v1::StatusResponse,
        now: Instant,
    ) {
        self.working.clear();
        self.resting.clear();
        for copies in &status.copies {
            let Some(own) = hosted.get(&copies.name) else {
                continue;
            };
            let mut all = status.participants.iter();
            let known = all.find(|one| one.name == copies.name && !one.replaced && !one.removed);
            // A copy with a wrong URL can get the lock of another database, but it cannot register.
            let holder = copies.holder.iter().filter(|holder| {
                copies.ailment.is_empty()
                    && known.is_some_and(|one| one.address == **holder && one.trouble.is_empty())
            });
            if holder.chain(&copies.standbys).any(|address| address == own) {
                self.working.insert(copies.name.clone());
            }
            if copies.waiting.contains(own) || known.is_some_and(|one| one.drained) {
                self.resting.insert(copies.name.clone());
            }
        }
        self.worked.retain(|_, at| now - *at < TAKEOVER);
        let working = self.working.iter().map(|name| (name.clone(), now));
        self.worked.extend(working);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_takeover_is_no_outage() {
        let hosted = [("orders".to_owned(), "a:1".to_owned())].into();
        let (mut survey, mut status) = (Survey::default(), v1::StatusResponse::default());
        status.copies.push(v1::ParticipantCopies {
            name: "orders".to_owned(),
            standbys: vec!["a:1".to_owned()],
            ..v1::ParticipantCopies::default()
        });
        let now = Instant::now();
        survey.note_copies(&hosted, &status, now);
        // It has the lock, and has not registered yet.
        status.copies[0].holder = status.copies[0].standbys.pop();
        survey.note_copies(&hosted, &status, now + TAKEOVER / 2);
        assert!(survey.working.is_empty());
        assert_eq!(survey.lately_working(), ["orders"]);
        survey.note_copies(&hosted, &status, now + TAKEOVER);
        assert!(survey.lately_working().is_empty());
    }
}
