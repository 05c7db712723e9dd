//! Runs a replica on the disk of a simulation, or without any disk.

use std::pin::Pin;

use tonic::service::Routes;
use triumvir_storage::Database;

use crate::owner::Observer;
use crate::run::run_with;
use crate::time::clock::ClusterClock;
use crate::{Config, Listeners, Logins, ReplicaError, Shutdown};

/// Like [`run`], with a database that is open already, for simulations.
#[doc(hidden)]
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
        run_with(
            config,
            open,
            listeners,
            services,
            shutdown,
            ClusterClock::new(),
            Some(observer),
        )
        .await
    })
}

/// Runs the only replica of a test server. It keeps everything in memory, and callers can move the clock of its sagas.
#[doc(hidden)]
pub fn run_in_memory(
    config: Config,
    listeners: Listeners,
) -> Pin<Box<dyn Future<Output = Result<(), ReplicaError>> + Send>> {
    let (open, clock) = (|_: &_| Database::in_memory(), ClusterClock::with_skips());
    let services = (Routes::default(), Logins::default());
    Box::pin(run_with(
        config,
        open,
        listeners,
        services,
        Shutdown::new(),
        clock,
        None,
    ))
}
