//! The calls `Hold` and `EndHold`: a moment without commits, for snapshots that show the same transactions.

use std::time::Duration;

use tonic::Response;
use triumvir_wire::{ApiError, Code, ids, v1};

use super::Service;
use super::forward::{Call, Leader};
use crate::state::input::{HoldCall, Input};

impl Service {
    /// Holds back the commits at some participants. Returns when readers see every earlier commit there.
    ///
    /// # Errors
    ///
    /// Nothing is held back.
    pub(crate) async fn hold(
        &self,
        call: Call,
        mut request: v1::HoldRequest,
    ) -> Result<v1::HoldResponse, ApiError> {
        // The owner task gets each participant once, however often it is named.
        request.participants.sort_unstable();
        request.participants.dedup();
        let (shared, request) = (&*self.shared, &request);
        let id = ids::number("hold", &request.hold)?;
        if request.participants.is_empty() {
            let detail = "`participants` must name at least one participant";
            return Err(ApiError::new(Code::Malformed, detail));
        }
        if let Some(caller) = call.origin.identity() {
            let mut names = request.participants.iter();
            names.try_for_each(|name| caller.check_use(name))?;
        }
        let at_most = match request.at_most_millis {
            0 => Duration::MAX,
            millis => Duration::from_millis(millis),
        };
        let local = || async move {
            let hold = |reply| {
                Input::Hold(HoldCall {
                    id,
                    participants: request.participants.clone(),
                    at_most,
                    reply,
                })
            };
            let held = shared.ask(hold).await?;
            Some(held.map(|()| v1::HoldResponse {}))
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let answer = Self::client(&leader).hold(forwarded).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(shared, local, remote).await
    }

    /// Ends a hold.
    ///
    /// # Errors
    ///
    /// The hold may not have stood until now.
    pub(crate) async fn end_hold(
        &self,
        call: Call,
        request: v1::EndHoldRequest,
    ) -> Result<v1::EndHoldResponse, ApiError> {
        let (shared, request) = (&*self.shared, &request);
        let id = ids::number("hold", &request.hold)?;
        let origin = &call.origin;
        let local = || async move {
            // Another leader knows nothing of the hold, and may have committed already. If so, this replica learns it
            // here, and forgets the hold before it answers.
            let leads = self.still_leads().await;
            let by = origin.clone();
            let end = |reply| Input::EndHold { id, by, reply };
            let stood = shared.ask(end).await?;
            Some(match leads && stood {
                true => Ok(v1::EndHoldResponse {}),
                false => Err(ApiError::from(Code::HoldEnded)),
            })
        };
        let remote = |leader: Leader| async move {
            let forwarded = leader.request(request.clone());
            let answer = Self::client(&leader).end_hold(forwarded).await;
            answer.map(Response::into_inner)
        };
        call.at_leader(shared, local, remote).await
    }

    /// Whether a majority of the replicas still follows this one.
    async fn still_leads(&self) -> bool {
        #[cfg(feature = "failpoints")]
        if crate::failpoint::skips("leader::read-barrier") {
            return true;
        }
        match self.shared.log.get() {
            Some(log) => log.read_barrier().await.is_ok(),
            None => false,
        }
    }
}
