//! What operators and participants ask about the members of the cluster.

pub(crate) mod drain;
pub(crate) mod losses;
pub(crate) mod lost;
pub(crate) mod members;
pub(crate) mod participant_removal;
pub(crate) mod registration;

use triumvir_transport::{Origin, Role};
use triumvir_wire::{ApiError, Code};

use crate::state::handle::Shared;

/// A participant may act only under the name in its certificate.
pub(crate) fn check_name(origin: &Origin, name: &str) -> Result<(), ApiError> {
    match origin.identity() {
        Some(caller) if !caller.is(Role::Participant, name) => {
            let detail = format!("{caller} may not act as participant {name}");
            Err(ApiError::new(Code::NotPermitted, detail))
        }
        _ => Ok(()),
    }
}

/// Refuses a participant of another cluster.
pub(crate) fn check_cluster(shared: &Shared, cluster: &str) -> Result<(), ApiError> {
    let own = &shared.config.cluster;
    if cluster != own {
        let detail = format!("the participant belongs to {cluster:?}, this replica to {own:?}");
        return Err(ApiError::new(Code::WrongCluster, detail));
    }
    Ok(())
}
