//! The tasks of a running participant. Each must run until shutdown.

use std::sync::Arc;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::carried::Background;
use crate::driver::Takeovers;
use crate::driver::erased::AnyResource;
use crate::error::RunError;
use crate::members::context::Context;
use crate::network::store;

/// The running tasks.
#[derive(Default)]
pub(super) struct Running {
    pub(super) stop: CancellationToken,
    pub(super) tasks: JoinSet<RunError>,
    pub(super) server: TaskTracker,
}

impl Running {
    /// Stops all tasks. Connections that take too long to close are dropped.
    pub(super) async fn end(mut self) {
        self.stop.cancel();
        self.tasks.shutdown().await;
        self.server.close();
        self.server.wait().await;
    }
}

/// Watches the certificate and the store.
pub(super) fn watch_all(context: &Arc<Context>, tasks: &mut JoinSet<RunError>) {
    let credentials = context.credentials.clone();
    tasks.spawn(async move {
        credentials.watch().await;
        RunError::Panicked("the certificate is not watched any more".to_owned())
    });
    let context = context.clone();
    tasks.spawn(async move {
        store::watch(context).await;
        RunError::Panicked("the store is not watched any more".to_owned())
    });
}

/// Watches the carried work in the store, if applications can carry their votes there.
pub(super) fn carry(
    context: &Arc<Context>,
    resource: &dyn AnyResource,
    tasks: &mut JoinSet<RunError>,
) -> Option<Takeovers> {
    let (background, work) = Background::new(context.clone(), resource.carrier()?);
    tasks.spawn(async move {
        work.await;
        RunError::Panicked("carried work is not watched any more".to_owned())
    });
    Some(Takeovers::new(background))
}
