//! Keeps the cluster's revocations in the journal. A restore of the cluster loses those that are newer than its backup, and
//! the holder of a hosted adapter then repeats them. A copy apart has no data directory, so it reads them before it serves.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_client::Client;
use triumvir_participant::tables::Header;
use triumvir_protocol::Horizon;
use triumvir_wire::{Code, v1};

use super::JournalServer;
use super::standby::Copy;

/// How long the holder's other work may wait for the cluster.
const REVOKE_MAX: Duration = Duration::from_secs(1);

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

    /// Takes the next step that brings the cluster's list and the one that is `kept` together.
    pub(super) async fn keep_revocations(
        &self,
        connection: &mut S::Connection,
        kept: &mut Kept,
    ) -> Result<(), String> {
        // Only the certificate of a replica may revoke.
        let is_hosted = self.settings.participant.guest().is_some();
        let marks = self.contact.marks().into_iter().flatten();
        let restored = marks.map(|mark| mark.restored).max();
        let list = self.credentials.gate().revocations().list();
        let (Some(restored), Some(list), true) = (restored, list, is_hosted) else {
            return Ok(());
        };
        match kept {
            Some((before, old)) if *before < restored => {
                let repeated = timeout(REVOKE_MAX, self.revoke_again(old, &list));
                match self.pinging(connection, repeated).await? {
                    // The next call stores the list, which has them by then.
                    Ok(Ok(())) => (*before, old.version) = (restored, list.version - 1),
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "cannot repeat the revocations from before the restore")
                    }
                    Err(_) => {}
                }
            }
            Some((_, old)) if old.version >= list.version => {}
            None if list.entries.is_empty() => {}
            _ if self.contact.is_drained.get() => {}
            _ => {
                self.write(connection, &Header::put_revocations(restored, &list))
                    .await?;
                *kept = Some((restored, list));
            }
        }
        Ok(())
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
