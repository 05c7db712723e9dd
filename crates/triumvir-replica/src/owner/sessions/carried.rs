//! What the sessions do for applications that carry their votes. See docs/internals/carried-votes.md.

use std::time::Duration;

use tokio::time::sleep_until;
use triumvir_protocol::{Coordinator, Decisions, ParticipantId, Voters};
use triumvir_wire::document::carried;
use triumvir_wire::{ids, v1};

use super::reports::tidy;
use super::{Outgoing, Sessions};

/// For so long, the requests to commit gather. Meanwhile the applications commit, and one query finds all their markers.
const GATHER: Duration = Duration::from_millis(50);

/// Requests for which no client waits.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    requests: Vec<(ParticipantId, Outgoing)>,
    until: Option<tokio::time::Instant>,
}

impl Sessions {
    /// Like [`send`](Self::send), a moment later.
    pub(in crate::owner) fn defer(&mut self, participant: ParticipantId, request: Outgoing) {
        self.deferred.requests.push((participant, request));
        let until = || tokio::time::Instant::now() + GATHER;
        self.deferred.until.get_or_insert_with(until);
    }

    /// Returns when the deferred requests are due.
    pub(in crate::owner) fn deferred_are_due(&self) -> impl Future<Output = ()> + use<> {
        let until = self.deferred.until;
        async move {
            match until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Sends the deferred requests whose answers are still missing.
    pub(in crate::owner) fn send_deferred(&mut self, coordinator: Option<&Coordinator>) {
        for (to, request) in std::mem::take(&mut self.deferred).requests {
            let missing = coordinator.and_then(|leading| leading.waiting_for(request.txn));
            if missing.is_some_and(|missing| missing.contains(&to)) {
                self.send(to, request);
            }
        }
    }

    pub(crate) fn report_offer(&mut self, participant: ParticipantId, offer: v1::CarriedOffer) {
        if let Some(session) = self.sessions.get_mut(&participant) {
            session.offer = Some(offer);
        }
    }

    /// The first of `voters` whose holder does not offer one of `locks`. A former primary can still have an earlier lock.
    pub(in crate::owner) fn void_vote(
        &self,
        voters: &[ParticipantId],
        locks: &[i64],
    ) -> Option<ParticipantId> {
        let lock = |id| Some(self.sessions.get(id)?.offer.as_ref()?.lock);
        let counts = |id| lock(id).is_some_and(|own| own != 0 && locks.contains(&own));
        voters.iter().find(|id| !counts(id)).copied()
    }

    /// How an application carries the vote of `participant`, or why it cannot.
    pub(crate) fn offer(
        &self,
        decisions: &Decisions,
        participant: ParticipantId,
    ) -> Result<v1::CarriedStatements, String> {
        #[cfg(feature = "failpoints")]
        if crate::failpoint::withholds_offers() {
            return Err("a test withholds the offers".to_owned());
        }
        let known = decisions.participants().get(&participant);
        let known = known.ok_or("it is not registered")?;
        if &*known.kind.name != "mariadb" {
            return Err("its votes are carried only in MariaDB".to_owned());
        }
        let session = self
            .sessions
            .get(&participant)
            .ok_or("its adapter is not connected")?;
        let offer = session
            .offer
            .as_ref()
            .ok_or("its adapter has a data directory")?;
        if offer.lock == 0 {
            return Err(tidy(&offer.why_not));
        }
        let restored = ids::horizon("restored", &offer.restored).unwrap_or_default();
        if restored != decisions.past().restored {
            return Err("its adapter has joined a later restore of the cluster".to_owned());
        }
        let voter = Voters::digits(participant).ok_or("its id is too high")?;
        Ok(carried::mariadb(&known.name, voter, offer))
    }
}
