//! Keeps the cluster's revocations in the journal. A restore of the cluster loses those that are newer than its backup, and
//! hosted copies then repeat them. A copy apart has no data directory, so it reads them before it serves.

use std::time::Duration;

use tokio::time::{sleep_until, timeout};
use triumvir_client::Client;
use triumvir_participant::tables::Header;
use triumvir_protocol::{Horizon, LogMark};
use triumvir_wire::{Code, v1};

use super::standby::Copy;
use super::{JournalServer, next_tick};

/// How long the holder's other work may wait for the cluster.
const REVOKE_MAX: Duration = Duration::from_secs(1);
/// How often a hosted copy looks whether the cluster has lost revocations.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// See [`Header::revocations`].
pub(super) type Kept = Option<(Horizon, v1::Revocations)>;

impl<S: JournalServer> Copy<S> {
    /// Whether this copy checks its callers, and has no replica in its process that keeps the list.
    fn keeps_own_revocations(&self) -> bool {
        self.settings.participant.guest().is_none() && self.credentials.are_encrypted()
    }

    /// Learns the newest revocations in the journal. They count until the leader has answered.
    pub(super) fn recall_revocations(&self, header: &Header) {
        let hosted = header.revocations.iter().map(|(_, list)| list);
        let stored = hosted.chain(&header.revocations_apart);
        let gate = self.credentials.gate();
        let known = gate.revocations().list().map_or(0, |list| list.version);
        if let Some(list) = stored.max_by_key(|list| list.version)
            && list.version > known
            && self.keeps_own_revocations()
        {
            // The version of the removed replicas is a log index, which begins anew after a restore.
            gate.revocations().learn(&v1::Revocations {
                members_version: 0,
                ..list.clone()
            });
            self.contact.recalled.set(Some(list.version));
        }
    }

    /// Learns the revocations in a replica's `answer`. The journal may have a higher version and yet be wrong, if it is
    /// from another cluster or from before a restore. So the leader's list replaces it, but not that of a follower, which may lag.
    pub(super) fn hear_revocations(&self, answer: &v1::AnnounceResponse) {
        let (gate, none) = (self.credentials.gate(), v1::Revocations::default());
        let list = answer.revocations.as_ref().unwrap_or(&none);
        if answer.standing.as_ref().is_some_and(|one| one.leads)
            && let Some(recalled) = self.contact.recalled.take()
        {
            gate.revocations().correct(recalled, list);
        }
        gate.revocations().learn(list);
    }

    /// Stores the revocations of a copy apart, unless they have the version that is `stored`.
    pub(super) async fn store_revocations(
        &self,
        connection: &mut S::Connection,
        stored: &mut u64,
    ) -> Result<(), String> {
        let list = self.credentials.gate().revocations().list();
        let list = list.unwrap_or_default();
        if list.version != *stored && self.keeps_own_revocations() {
            self.write(connection, &Header::put_revocations_apart(&list))
                .await?;
            *stored = list.version;
        }
        Ok(())
    }

    /// Whether the revocations in a journal are those of this cluster. `None` if the journal or the cluster cannot tell.
    pub(super) fn has_own_revocations(&self, header: &Header) -> Option<bool> {
        let (cluster, marks) = (header.revocations_cluster()?, self.contact.marks()?);
        Some(marks.iter().any(|mark| mark.cluster == cluster))
    }

    /// The cluster's mark since its last restore, and its list. `None` for a copy apart: only the certificate of a replica
    /// may revoke.
    fn cluster_revocations(&self) -> Option<(LogMark, v1::Revocations)> {
        let is_hosted = self.settings.participant.guest().is_some();
        let marks = self.contact.marks().filter(|_| is_hosted)?;
        let mark = marks.into_iter().max_by_key(|mark| mark.restored)?;
        Some((mark, self.credentials.gate().revocations().list()?))
    }

    /// Takes the holder's next step that brings the cluster's list and the one that is `kept` together.
    pub(super) async fn keep_revocations(
        &self,
        connection: &mut S::Connection,
        kept: &mut Kept,
    ) -> Result<(), String> {
        let Some((mark, list)) = self.cluster_revocations() else {
            return Ok(());
        };
        let is_drained = self.contact.is_drained.get();
        match kept {
            Some((before, old)) if *before < mark.restored => {
                let repeated = timeout(REVOKE_MAX, self.repeat_once(mark.restored, old, &list));
                if self.pinging(connection, repeated).await? == Ok(true) {
                    // The next call stores the list, which has them by then.
                    (*before, old.version) = (mark.restored, list.version - 1);
                }
            }
            Some((_, old)) if old.version >= list.version => {}
            // A dump may lock the tables of a drained database, so only a change of who is revoked is worth a write.
            Some((_, old)) if is_drained && old.entries == list.entries => {}
            None if list.entries.is_empty() => {}
            _ => {
                self.write(connection, &Header::put_revocations(&mark, &list))
                    .await?;
                *kept = Some((mark.restored, list));
            }
        }
        Ok(())
    }

    /// Repeats the revocations in the journal while a restore is unfinished. That needs no term, so it also works if the
    /// cluster refuses the journal, or a holder cannot start. Never returns.
    pub(super) async fn repeat_revocations(&self) {
        if self.settings.participant.guest().is_none() || !self.credentials.are_encrypted() {
            std::future::pending::<()>().await;
        }
        loop {
            sleep_until(next_tick(LOOK_EVERY)).await;
            if self.contact.is_restoring()
                && let Some((before, old)) = self.found_revocations()
                && let Some((mark, list)) = self.cluster_revocations()
                && before < mark.restored
            {
                self.repeat_once(mark.restored, &old, &list).await;
            }
        }
    }

    /// The revocations that the last look at the journal has found, if they are known to be those of this cluster.
    fn found_revocations(&self) -> Kept {
        let found = self.checkups.found.borrow();
        let is_own = self.has_own_revocations(&found.header)?;
        found.header.revocations.clone().filter(|_| is_own)
    }

    /// Whether the cluster has got `old` since its restore with the bound `restored`. A process sends them only once,
    /// because an operator may allow one of these callers afterwards.
    async fn repeat_once(
        &self,
        restored: Horizon,
        old: &v1::Revocations,
        list: &v1::Revocations,
    ) -> bool {
        let done = Some((restored, old.version));
        if self.contact.repeated.get() != done {
            if let Err(error) = self.revoke_again(old, list).await {
                tracing::warn!(%error, "cannot repeat the revocations from before the restore");
                return false;
            }
            self.contact.repeated.set(done);
        }
        true
    }

    /// Revokes those of `old` that the cluster's `list` lacks.
    async fn revoke_again(
        &self,
        old: &v1::Revocations,
        list: &v1::Revocations,
    ) -> anyhow::Result<()> {
        let config = &self.settings.participant;
        let replica = config.credentials()?.as_itself();
        let client = Client::builder()
            .replicas(&config.replicas)
            .credentials(replica)
            .build()?;
        let is_lost = |one: &&v1::Revocation| {
            list.entries
                .iter()
                .all(|known| known.revoked != one.revoked)
        };
        for lost in old.entries.iter().filter(is_lost) {
            let request = v1::RevokeRequest {
                revoked: lost.revoked.clone(),
                because: "it was revoked before the restore".to_owned(),
                allow: false,
            };
            match client.revoke(request).await {
                Err(error) if error.code == Code::Malformed => {
                    tracing::error!(%error, "a revocation cannot be repeated")
                }
                revoked => drop(revoked?),
            }
        }
        Ok(())
    }
}
