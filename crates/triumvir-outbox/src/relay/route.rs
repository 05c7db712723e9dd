//! Asks the cluster what a destination is, and so chooses between batches and a courier.

use super::Relay;
use crate::courier::{Courier, Link};
use crate::table::{Answer, Range, State, Table};

/// The kinds of participants that are no brokers.
const NO_BROKERS: [&str; 4] = ["postgres", "mariadb", "kv", "service"];
/// The kinds of brokers whose messages have no keys.
const WITHOUT_KEYS: [&str; 2] = ["nats", "rabbitmq"];
const WEBHOOK: &str = "webhook";

impl<T: Table> Relay<T> {
    /// Whether it is known how rows get to the destination. That is needed before the waiting rows are touched. Fails if
    /// it is not known, and there are rows.
    pub(super) async fn has_route(&mut self) -> Answer<bool> {
        let holder = self.progress().address.take();
        let link = self.courier.as_ref().map(|courier| &courier.link);
        let has_moved = holder
            .zip(link)
            .is_some_and(|(at, link)| at != link.address);
        if has_moved || link.is_some_and(Link::has_ended) {
            self.has_keys = None;
        }
        if self.has_keys.is_some() || self.at.saga().is_some() {
            return Ok(true);
        }
        let Err(why) = self.ask_cluster().await else {
            return Ok(true);
        };
        for state in [State::Ready, State::Waiting] {
            let range = Range::all(self.at.name(), state);
            if self.shared.table.tally(range, 1).await?.count > 0 {
                return Err(why);
            }
        }
        Ok(false)
    }

    /// Checks that the destination can take rows. Returns whether the destination carries keys.
    pub(super) async fn ask_cluster(&mut self) -> Answer<bool> {
        let status = self.shared.client.newest_status().await;
        let status = status.map_err(|failure| failure.to_string())?;
        let (at, mut all) = (self.at.name(), status.participants.iter());
        let own = match all.find(|one| one.name == at && !one.removed && !one.replaced) {
            _ if self.at.saga().is_some() => return Ok(*self.has_keys.insert(true)),
            None => return Err(format!("the cluster has no participant {at}")),
            Some(own) => own,
        };
        let kind = &*own.kind;
        if NO_BROKERS.contains(&kind) {
            return Err(format!("{at} is of the kind {kind}, and takes no messages"));
        }
        self.progress().has_receivers = kind == WEBHOOK;
        let link = match kind == WEBHOOK {
            true => Some(Link::open(&self.shared.config.credentials, at, &own.address).await?),
            false => None,
        };
        match (link, &mut self.courier) {
            (Some(link), Some(courier)) => courier.link.replace(link),
            (link, courier) if link.is_some() || courier.is_some() => {
                *courier = link.map(|link| Courier::new(&self.shared.name, at, link));
                (self.floor, self.held) = Default::default();
            }
            _ => {}
        }
        Ok(*self.has_keys.insert(!WITHOUT_KEYS.contains(&kind)))
    }
}
