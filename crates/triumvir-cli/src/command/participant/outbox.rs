//! Adds the relay of an outbox to the copy of a database's adapter.

use std::time::Duration;

use triumvir_adapter::database::{Command, Queries};
use triumvir_certificates::CERTIFICATE;
use triumvir_client::Credentials;
use triumvir_outbox::sql::SqlTable;
pub(super) use triumvir_outbox::survives;
use triumvir_outbox::{OutboxConfig, WithOutbox};
use triumvir_participant::{Builder, Config, DataFolder, Resource, Runtime};
use triumvir_transport::{Identity, Role};

use crate::failure::Failure;
use crate::globals::unusable_certificate;

/// The settings of a database that concern its outbox.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) destinations: Vec<String>,
    /// For how long delivered rows are kept.
    pub(crate) keep: Duration,
    /// Whether the database takes part in nothing else.
    pub(crate) is_only: bool,
}

impl Outbox {
    pub(crate) fn is_empty(&self) -> bool {
        self.destinations.is_empty()
    }
}

/// The settings of the relay of `participant`.
///
/// # Errors
///
/// A destination is invalid, or the relay has no certificate.
pub(super) fn config(participant: &Config, outbox: &Outbox) -> Result<OutboxConfig, Failure> {
    let names = &outbox.destinations;
    let destinations: Result<Vec<_>, String> = names.iter().map(|name| name.parse()).collect();
    let destinations = destinations.map_err(|why| Failure::usage(format!("outbox: {why}")))?;
    let name = &participant.name;
    if names.contains(name) {
        let message = format!("outbox: {name} cannot be its own destination");
        return Err(Failure::usage(message));
    }
    Ok(OutboxConfig {
        destinations,
        credentials: credentials(participant, names)?,
        keeps: !outbox.keep.is_zero() && !outbox.is_empty(),
        is_alone: outbox.is_only && !outbox.is_empty(),
        cannot_prepare: false,
    })
}

/// Those of the client as which the relay works.
fn credentials(participant: &Config, names: &[String]) -> Result<Credentials, Failure> {
    let name = &participant.name;
    let Some(tls) = participant.tls.as_ref().filter(|_| !names.is_empty()) else {
        return Ok(Credentials::default());
    };
    if participant.guest().is_some() {
        return on_replica(participant, names)
            .map_err(|why| Failure::usage(format!("outbox: {why}")));
    }
    // A participant's own certificate may commit nothing.
    let own = format!("client-{name}-outbox");
    let places = [tls.join(&own), tls.join("..").join(&own)];
    let Some(place) = places.iter().find(|one| one.join(CERTIFICATE).exists()) else {
        let allowed = names.join("+");
        return Err(Failure::usage("the outbox has no certificate").next(format!(
            "make it with `triumvir cert issue DIR client {name}-outbox={name}+{allowed}`, and copy DIR/{own} to each \
             machine, beside participant-{name}"
        )));
    };
    let credentials = Credentials::load(place).map_err(unusable_certificate)?;
    Ok(credentials.checked_every(participant.tls_check_interval))
}

/// The replica vouches for the relay, as a client that may use only its database and its `destinations`.
fn on_replica(participant: &Config, destinations: &[String]) -> anyhow::Result<Credentials> {
    let Config { cluster, name, .. } = participant;
    let allowed: Vec<_> = [name]
        .into_iter()
        .chain(destinations)
        .map(String::as_str)
        .collect();
    let relay = Identity::new(cluster, Role::Client, &format!("{name}-outbox"))?;
    Ok(participant
        .credentials()?
        .on_behalf_of(relay.limited_to(&allowed)?))
}

/// The runtime of one term. Also without destinations, it can finish the batch of a holder that had some.
pub(super) fn builder<A: Command + Queries>(
    config: Config,
    folder: DataFolder,
    adapter: A,
    (outbox, keep): (&OutboxConfig, Duration),
    is_dev: bool,
) -> Result<Builder<impl Resource + use<A>>, String> {
    let mut table = SqlTable::new(adapter.clone(), keep);
    // Tests empty the databases of a development cluster.
    if !is_dev {
        table = table.beside_journal(&config.name, folder.journal_id());
    }
    let outbox = OutboxConfig {
        cannot_prepare: adapter.cannot_prepare(),
        ..outbox.clone()
    };
    let resource = WithOutbox::new((&config, &folder), adapter, table, &outbox);
    let resource = resource.map_err(|error| error.to_string())?;
    let service = resource.service();
    Ok(Runtime::builder(config, folder, resource).serve(service))
}
