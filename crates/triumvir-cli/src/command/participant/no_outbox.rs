//! Replaces the relay of outboxes in a program that was built without it.

use triumvir_participant::{Builder, Config, DataFolder, Resource, Runtime};

use crate::failure::Failure;

#[derive(Clone, Copy)]
pub(super) struct NoOutbox;

pub(super) fn survives(_: &str) -> bool {
    false
}

/// # Errors
///
/// There are destinations.
pub(super) fn config(_: &Config, names: &[String]) -> Result<NoOutbox, Failure> {
    match names {
        [] => Ok(NoOutbox),
        _ => Err(Failure::usage(crate::command::outbox::HELP)),
    }
}

pub(super) fn builder<A: Resource>(
    config: Config,
    folder: DataFolder,
    adapter: A,
    _: &NoOutbox,
) -> Result<Builder<A>, String> {
    Ok(Runtime::builder(config, folder, adapter))
}
