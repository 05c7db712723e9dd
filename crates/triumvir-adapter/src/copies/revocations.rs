//! Keeps the cluster's revocations in the journal. A restore of the cluster loses those that are newer than its backup, and
//! the holder of a hosted adapter then repeats them.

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
