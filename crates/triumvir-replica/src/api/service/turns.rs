//! Hands out the turns in which applications retry work after a deadlock that spans databases.

use std::collections::BTreeSet;

use tonic::Response;
use triumvir_wire::v1::branches_client::BranchesClient;
use triumvir_wire::{ApiError, Code, ids, v1};

use super::Service;
use super::forward::{Call, Leader};
use super::sagas::{end_of_wait, millis_until};

/// The longest wait of one request.
const WAIT_MILLIS_MAX: u64 = 20_000;
const NAMES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 64;

impl Service {
    pub(crate) async fn take_turn(
        &self,
        call: Call,
        request: v1::TakeTurnRequest,
    ) -> Result<v1::TakeTurnResponse, ApiError> {
        let (id, names) = (ids::number("turn", &request.turn)?, &request.participants);
        if names.len() > NAMES_MAX || names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
            let detail = format!(
                "`participants` has up to {NAMES_MAX} names of up to {NAME_BYTES_MAX} bytes"
            );
            return Err(ApiError::new(Code::Malformed, detail));
        }
        // A limited client must not hold up those of other databases.
        let caller = call.origin.identity();
        let may_use = |name: &&String| {
            caller
                .as_ref()
                .is_none_or(|caller| caller.check_use(name).is_ok())
        };
        let names: BTreeSet<_> = names.iter().filter(may_use).cloned().collect();
        let mut blocked = request.blocked.clone();
        if let Some(blocked) = &mut blocked {
            blocked.entered.retain(|name| names.contains(name));
        }
        let until = end_of_wait(&call, request.wait_millis.min(WAIT_MILLIS_MAX));
        let local = || async {
            Some(Ok(self
                .shared
                .turns
                .take(id, &names, blocked.as_ref(), until)
                .await))
        };
        let remote = |leader: Leader| {
            let rest = leader.request(v1::TakeTurnRequest {
                wait_millis: millis_until(until),
                ..request.clone()
            });
            async {
                BranchesClient::new(leader.channel)
                    .take_turn(rest)
                    .await
                    .map(Response::into_inner)
            }
        };
        self.unless_draining(call.at_leader(&self.shared, local, remote))
            .await
    }

    pub(crate) async fn end_turn(
        &self,
        call: Call,
        request: v1::EndTurnRequest,
    ) -> Result<v1::EndTurnResponse, ApiError> {
        let id = ids::number("turn", &request.turn)?;
        let local = || async {
            self.shared.turns.end(id);
            Some(Ok(v1::EndTurnResponse {}))
        };
        let remote = |leader: Leader| {
            let request = leader.request(request.clone());
            async {
                BranchesClient::new(leader.channel)
                    .end_turn(request)
                    .await
                    .map(Response::into_inner)
            }
        };
        call.at_leader(&self.shared, local, remote).await
    }
}
