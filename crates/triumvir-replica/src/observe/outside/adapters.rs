//! Brings outside resources and the adapters of their databases together. Instances say in which database a resource is,
//! and adapters in which they are. The leader keeps that in memory, and the next one learns it from both.

use std::time::Instant;

use triumvir_protocol::{Coordinator, Decisions};
use triumvir_wire::{ids, v1};

use super::{Scanned, Scans};

/// For how many milliseconds a branch is left to its instance, unless the application says otherwise.
const DELAY_MILLIS: u64 = 3000;
/// The same while instances run that say nothing. They may have been given more time.
const UNKNOWN_DELAY_MILLIS: u64 = 30_000;
/// How many owed commits of a resource an answer has.
const OWED_MAX: usize = 200;

/// The last report of an adapter about a resource.
pub(super) struct Attended {
    pub(super) at: Instant,
    pub(super) error: String,
    pub(super) stuck: Vec<v1::StuckBranch>,
}

impl Scans {
    pub(crate) fn introduce(&mut self, introduction: v1::OutsideIntroduction) {
        if let Some(scanned) = self.entry(&introduction.name) {
            scanned.reported = Instant::now();
            scanned.introduction = Some(introduction);
        }
    }

    pub(crate) fn attend(
        &mut self,
        decisions: &Decisions,
        coordinator: &Coordinator,
        request: v1::AttendRequest,
    ) -> v1::AttendResponse {
        for known in request.known {
            let recorded = decisions.outside().resources.get(known.name.as_str());
            if recorded.is_some_and(|one| !one.forgotten)
                && let Some(scanned) = self.entry(&known.name)
            {
                scanned.introduction.get_or_insert(known);
            }
        }
        let mut answer = v1::AttendResponse::default();
        for (name, scanned) in &mut self.resources {
            scanned.adapters.remove(&request.participant);
            let is_here = |one: &&v1::OutsideIntroduction| {
                !one.identity.is_empty() && one.identity == request.identity
            };
            if let Some(introduction) = scanned.introduction.as_ref().filter(is_here) {
                let owed = coordinator.owed(decisions, name, None).take(OWED_MAX);
                answer.here.push(v1::OutsideHere {
                    introduction: Some(introduction.clone()),
                    owed: owed.map(ids::txn_bytes).collect(),
                });
                scanned.succeeded = Some(Instant::now());
                scanned.note(&request.participant, v1::OutsideFound::default());
            }
        }
        for found in request.found {
            let scanned = self.resources.get(found.name.as_str());
            answer.delays.push(v1::OutsideDelay {
                name: found.name.clone(),
                millis: scanned.map_or(DELAY_MILLIS, Scanned::delay_millis),
            });
            if !(found.error.is_empty() && found.stuck.is_empty())
                && let Some(scanned) = self.entry(&found.name)
            {
                scanned.reported = Instant::now();
                scanned.note(&request.participant, found);
            }
        }
        answer
    }
}

impl Scanned {
    fn note(&mut self, participant: &str, found: v1::OutsideFound) {
        let attended = Attended {
            at: Instant::now(),
            error: found.error,
            stuck: found.stuck,
        };
        self.adapters.insert(participant.to_owned(), attended);
    }

    fn delay_millis(&self) -> u64 {
        match self.introduction.as_ref().map(|one| one.delay_millis) {
            Some(0) | None if self.instances.is_empty() => DELAY_MILLIS,
            Some(0) | None => UNKNOWN_DELAY_MILLIS,
            Some(millis) => millis,
        }
    }
}
