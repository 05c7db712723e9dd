//! The gRPC service `Copies`: the holders and standbys of participants whose journal is in a database.

use std::sync::Arc;

use tonic::{Request, Response, Status};
use triumvir_protocol::Record;
use triumvir_transport::Origin;
use triumvir_wire::v1::copies_server::Copies;
use triumvir_wire::versions::JOURNAL_LEVEL;
use triumvir_wire::{Code, Failure, v1};

use super::forward::status;
use super::participants::{check_cluster, check_name};
use crate::state::handle::Shared;
use crate::state::input::Input;

/// The service `Copies` of one replica.
#[derive(Clone, Debug)]
pub(crate) struct CopiesService {
    shared: Arc<Shared>,
}

impl CopiesService {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared }
    }
}

#[tonic::async_trait]
impl Copies for CopiesService {
    async fn announce(
        &self,
        request: Request<v1::AnnounceRequest>,
    ) -> Result<Response<v1::AnnounceResponse>, Status> {
        let shared = &*self.shared;
        let (origin, copy) = (Origin::of(request.metadata()), request.into_inner());
        let copy = check_cluster(shared, &copy.cluster)
            .and_then(|()| check_name(&origin, &copy.name))
            .and_then(|()| checked(copy))
            .map_err(|failure| status(shared, failure))?;
        // If the owner is busy, the next announcement comes in a second.
        let _ = shared.inbox.try_send(Input::Announce(Box::new(copy)));
        let view = shared.view();
        let has_level = view.feature_level >= JOURNAL_LEVEL;
        if !has_level {
            shared.level_wanted.notify_one();
        }
        Ok(Response::new(v1::AnnounceResponse {
            // Raft's leader stays known at a replica that is cut off.
            has_leader: has_level && shared.health.borrow().no_leader().is_none(),
            replicas: view.directory.wire.replicas.clone(),
        }))
    }
}

/// The announcement with texts that are short, and safe in a terminal.
fn checked(mut copy: v1::AnnounceRequest) -> Result<v1::AnnounceRequest, Failure> {
    let max = Record::NAME_MAX;
    for (field, text) in [("name", &copy.name), ("address", &copy.address)] {
        if text.is_empty() || text.len() > max || text.contains(char::is_control) {
            let detail = format!("`{field}` must have 1 to {max} bytes, and no control characters");
            return Err(Failure::new(Code::Malformed, detail));
        }
    }
    copy.trouble = Record::cut(&copy.trouble).replace(char::is_control, " ");
    Ok(copy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_name_or_address_is_refused_and_a_long_reason_is_cut() {
        let copy = |name: &str, address: &str| v1::AnnounceRequest {
            name: name.to_owned(),
            address: address.to_owned(),
            trouble: "é\n".repeat(1000),
            ..v1::AnnounceRequest::default()
        };
        for bad in ["", "a\nb", &"a".repeat(257)] {
            assert!(checked(copy(bad, "a:1")).is_err() && checked(copy("stock", bad)).is_err());
        }
        let kept = checked(copy("stock", "a:1")).unwrap();
        assert_eq!(kept.trouble, "é ".repeat(341));
    }
}
