//! Compares a participant's settings with what works now. That tells a slip of the pen from an outage.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use triumvir_adapter::needs::Lack;
use triumvir_client::Client;
use triumvir_replica::Config;
use triumvir_service::Endpoint;
use triumvir_wire::v1::{ParticipantStatus, StatusResponse};

use super::{INSTALLED, within};
use crate::command::participant::reload::Recipe;
use crate::command::participant::webhook::receivers;
use crate::command::setup::ServerFile;

const STATUS_MAX: Duration = Duration::from_secs(3);
const CONNECT_MAX: Duration = Duration::from_secs(12);

/// What there is before the checked settings take effect.
pub(super) struct Present {
    /// `None` if no replica answers, or the cluster has not been formed.
    status: Option<StatusResponse>,
    installed: Option<ServerFile>,
}

impl Present {
    pub(super) async fn find(config: &Config) -> Self {
        let config = config.clone();
        let ask = async move || {
            let replicas = config.initial_cluster.members().values().cloned();
            let client = Client::builder().replicas(replicas).timeout(STATUS_MAX);
            let client = client
                .credentials(config.credentials().ok()?)
                .build()
                .ok()?;
            let status = client.newest_status().await.ok()?;
            (status.cluster == config.cluster && !status.members.is_empty()).then_some(status)
        };
        Self {
            status: within(2 * STATUS_MAX, ask).await.ok().flatten(),
            installed: Path::new(INSTALLED)
                .parent()
                .and_then(|root| ServerFile::read(root).ok()),
        }
    }

    fn participant(&self, name: &str) -> Option<&ParticipantStatus> {
        let mut all = self.status.as_ref()?.participants.iter();
        all.find(|one| one.name == name && !one.removed && !one.replaced)
    }

    pub(super) fn is_drained(&self, name: &str) -> bool {
        self.participant(name).is_some_and(|one| one.drained)
    }

    /// The participants of the installed file that are not drained, and have no copy apart from the replicas.
    pub(super) fn in_use(&self) -> Vec<&str> {
        let (Some(status), Some(installed)) = (&self.status, &self.installed) else {
            return Vec::new();
        };
        let is_apart = |address: &String| status.members.iter().all(|one| one.address != *address);
        let mut names = installed.participants();
        names.retain(|name| {
            let copies = status.copies.iter().filter(|one| one.name == *name);
            let mut working = copies.flat_map(|one| one.holder.iter().chain(&one.standbys));
            self.participant(name).is_some_and(|one| !one.drained) && !working.any(is_apart)
        });
        names
    }

    /// Judges a destination of an outbox that the settings do not have.
    pub(super) fn destination(&self, name: &str) -> Option<Lack> {
        self.participant(name).is_none().then(|| {
            Lack::new(format!(
                "the outbox has the destination {name}, but no such participant is known"
            ))
            .next(format!(
                "correct the name, add the table [participant.{name}], or start that participant"
            ))
            .tolerated_if(self.status.is_none())
        })
    }

    /// The destinations that the installed outbox has and `recipe` lacks, although they are not drained.
    pub(super) fn dropped(&self, name: &str, recipe: &Recipe) -> Vec<Lack> {
        let installed = self.installed.as_ref().filter(|_| self.status.is_some());
        let mut gone = installed.map(|file| file.outbox(name)).unwrap_or_default();
        gone.retain(|to| {
            !self.is_drained(to)
                && !recipe
                    .around
                    .outbox
                    .destinations
                    .iter()
                    .any(|one| one == to)
        });
        let lack = |to| {
            Lack::new(format!(
                "the outbox no longer has the destination {to}, so new rows for it would not be delivered"
            ))
            .next(format!("put it back, or confirm that with --tolerate {name}"))
        };
        gone.into_iter().map(lack).collect()
    }

    /// While the participant has a holder, the URL must lead to the holder's journal.
    pub(super) async fn journal(&self, name: &str, recipe: &Recipe) -> Option<Lack> {
        self.participant(name).filter(|one| one.session)?;
        let mut copies = self.status.as_ref()?.copies.iter();
        copies.find(|one| one.name == name && one.holder.is_some())?;
        let recipe = recipe.clone();
        // The check of the database reports a login that fails.
        let found = within(CONNECT_MAX, async move || recipe.look().await)
            .await
            .ok()?
            .ok()?;
        let what = match found.header.id {
            None if found.obstacle.is_none() => "lacks its journal",
            Some(_) if found.has_moved() => "has only a copy of its journal",
            _ => return None,
        };
        let lack = Lack::new(format!(
            "{name} works in another database: {} {what}",
            found.server
        ));
        Some(lack.next(format!(
            "correct the URL. To move the database, first run `triumvir participant drain {name}`"
        )))
    }

    /// Connects to each receiver of webhooks. One whose URL is installed already may be down.
    pub(super) async fn receivers(&self, name: &str, recipe: &Recipe) -> Vec<Lack> {
        let installed = self
            .installed
            .as_ref()
            .and_then(|file| file.url_of(name))
            .unwrap_or_default();
        let tried = receivers(&recipe.receivers).map(async |(receiver, url)| {
            let is_installed = receivers(&installed).any(|(_, old)| old == url);
            let url = url.to_owned();
            let why = within(CONNECT_MAX, async move || Endpoint::reach(&url).await)
                .await
                .flatten()
                .err()?;
            let lack = Lack::new(format!("cannot connect to the receiver {receiver}: {why}"));
            Some(
                lack.next("check its URL, and that it runs")
                    .tolerated_if(is_installed),
            )
        });
        join_all(tried).await.into_iter().flatten().collect()
    }
}
