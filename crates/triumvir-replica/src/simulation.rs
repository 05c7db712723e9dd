//! Runs a replica on the disk of a simulation.

use std::pin::Pin;

use tonic::service::Routes;
use triumvir_storage::Database;

use crate::owner::Observer;
use crate::run::run_with;
use crate::{Config, Listeners, Logins, ReplicaError, Shutdown};

/// Like [`run`], with a database that is open already, for simulations.
#[doc(hidden)]
#[must_use]
pub fn run_in_simulation(
    config: Config,
    database: Database,
    shutdown: Shutdown,
    observer: Observer,
) -> Pin<Box<dyn Future<Output = Result<(), ReplicaError>> + Send>> {
    Box::pin(async move {
        let listeners = Listeners::bind(&config).await?;
        let open = move |_: &_| Ok(database);
        let services = (Routes::default(), Logins::default());
        run_with(config, open, listeners, services, shutdown, Some(observer)).await
    })
}
