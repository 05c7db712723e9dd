//! What operators ask. Programs write these structs with all their fields, so they never get another one.

use triumvir_wire::v1;

/// Which sagas [`Sagas::list`](super::Sagas::list) returns.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ListSagasRequest {
    /// Only those of this kind, unless it is empty.
    pub kind: String,
    /// Only those at this step, unless it is empty.
    pub step: String,
    /// Only the stuck ones.
    pub stuck: bool,
    /// Only those whose last attempt has failed.
    pub failing: bool,
    /// Also those that have ended.
    pub ended: bool,
    /// So many at most. With 0, the cluster chooses.
    pub limit: u32,
    /// Only those whose name is above this one.
    pub after: String,
}

/// How [`Sagas::skip`](super::Sagas::skip) ends a step.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct SagaSkip {
    /// The step's name.
    pub step: String,
    /// Its compensation is meant.
    pub undo: bool,
    /// It counts as refused. Otherwise it counts as done, with `result`.
    pub refused: bool,
    /// JSON.
    pub result: String,
    /// For the audit log.
    pub because: String,
}

impl From<ListSagasRequest> for v1::ListSagasRequest {
    fn from(request: ListSagasRequest) -> Self {
        Self {
            kind: request.kind,
            step: request.step,
            stuck: request.stuck,
            failing: request.failing,
            ended: request.ended,
            limit: request.limit,
            after: request.after,
            ..Self::default()
        }
    }
}

impl From<SagaSkip> for v1::SagaSkip {
    fn from(skip: SagaSkip) -> Self {
        Self {
            step: skip.step,
            undo: skip.undo,
            refused: skip.refused,
            result: skip.result,
            because: skip.because,
            ..Self::default()
        }
    }
}
