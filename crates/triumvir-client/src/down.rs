//! Which participants are down. While an adapter is down, nobody rolls back the work that an application prepares in its
//! database, and those rows stay locked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use triumvir_wire::v1::cluster_client::ClusterClient;
use triumvir_wire::{Code, Failure, v1};

use crate::Client;
use crate::call::{CallError, call};
use crate::stub::timed;

/// The participants that are down, each with the error for it.
pub(crate) type Down = BTreeMap<String, Failure>;

/// The participants of commits that were refused because one of them was down.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<BTreeSet<String>>);

impl Suspects {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Fails if one of these participants is down. Call it before you prepare work in their databases, unless you use
    /// [`Client::transact`].
    ///
    /// # Errors
    ///
    /// [`Code::ParticipantAway`], or the cluster did not answer.
    pub async fn check_participants(&self, names: &[&str]) -> Result<(), Failure> {
        let mut down = self.down().await?;
        names
            .iter()
            .find_map(|name| down.remove(*name))
            .map_or(Ok(()), Err)
    }

    /// Who is down. Asks the cluster only while there are suspects.
    pub(crate) async fn still_down(&self) -> Down {
        let suspects = &self.replicas().suspects;
        if suspects.lock().is_empty() {
            return Down::new();
        }
        // Without an answer, the commit finds out.
        let down = self.down().await.unwrap_or_default();
        suspects.lock().retain(|name| down.contains_key(name));
        down
    }

    async fn down(&self) -> Result<Down, Failure> {
        let answer = call(
            self.replicas(),
            self.deadline(),
            Code::NoAnswer,
            |channel, time| async move {
                let request = timed(v1::StatusRequest {}, time);
                ClusterClient::new(channel).status(request).await
            },
        );
        let status = answer.await.map_err(CallError::into_read_failure)?;
        let known = status.participants.into_iter();
        let down = known.filter(|one| one.away && !one.removed && !one.replaced);
        let down = down.map(|one| {
            let detail = format!("{} is down: {}", one.name, one.trouble);
            (one.name, Failure::new(Code::ParticipantAway, detail))
        });
        Ok(down.collect())
    }
}
