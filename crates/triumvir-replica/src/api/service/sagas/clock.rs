//! Moves the clock of a test server.

use std::time::Duration;

use tokio::time::Instant;
use triumvir_wire::versions::feature_level_max;
use triumvir_wire::{ApiError, Code, Reason, sagas, v1};

use crate::api::service::Service;
use crate::state::sagas::{ClockCall, SagaCall};

const ADVANCE_MILLIS_MAX: u64 = 100 * 366 * 24 * 3600 * 1000;
const WAIT_DEFAULT: Duration = Duration::from_secs(30);
const WAIT_MAX: Duration = Duration::from_secs(600);

impl Service {
    pub(crate) async fn advance_clock(
        &self,
        request: v1::AdvanceClockRequest,
    ) -> Result<v1::AdvanceClockResponse, ApiError> {
        if !self.shared.clock.can_skip() {
            let error = ApiError::new(
                Code::Malformed,
                "only the clock of `triumvir test-server` can be moved",
            );
            return Err(error.because(Reason::of("not-a-test-server")));
        }
        if request.advance_millis > ADVANCE_MILLIS_MAX {
            return Err(ApiError::new(
                Code::Malformed,
                "`advance_millis` is 100 years at most",
            ));
        }
        let kinds = request
            .kinds
            .iter()
            .map(|kind| sagas::word("a saga's kind", kind));
        let kinds = kinds.collect::<Result<_, _>>()?;
        let wait = match request.wait_millis {
            0 => WAIT_DEFAULT,
            millis => Duration::from_millis(millis).min(WAIT_MAX),
        };
        // The only replica leads soon after its start. If it has stopped instead, the call below says so.
        let mut view = self.shared.view.clone();
        let is_ready = view
            .wait_for(|view| view.leading.is_some() && view.feature_level == feature_level_max());
        let _ = is_ready.await.is_ok();
        let call = |reply| {
            SagaCall::AdvanceClock(ClockCall {
                left: request.advance_millis,
                kinds: request.only_kinds.then_some(kinds),
                wait,
                progressed: Instant::now(),
                reply,
            })
        };
        let now_millis = self.ask_sagas(call).await.ok_or(Code::Stopped)??;
        Ok(v1::AdvanceClockResponse { now_millis })
    }
}
