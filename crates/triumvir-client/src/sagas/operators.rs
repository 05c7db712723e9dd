//! What operators ask. Programs write these structs with all their fields, so they never get another one.

use triumvir_protocol::sagas::Skip;
use triumvir_wire::v1;

/// Which sagas [`Sagas::list`](super::Sagas::list) returns.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct ListSagasRequest {
    /// Only those of this kind, unless it is empty.
    #[prost(string, tag = "1")]
    pub kind: String,
    /// Only those at this step, unless it is empty.
    #[prost(string, tag = "2")]
    pub step: String,
    /// Only the stuck ones.
    #[prost(bool, tag = "3")]
    pub stuck: bool,
    /// Only those whose last attempt has failed.
    #[prost(bool, tag = "4")]
    pub failing: bool,
    /// Also those that have ended.
    #[prost(bool, tag = "5")]
    pub ended: bool,
    /// So many at most. With 0, the cluster chooses.
    #[prost(uint32, tag = "6")]
    pub limit: u32,
    /// Only those whose name is above this one.
    #[prost(string, tag = "7")]
    pub after: String,
}

/// How [`Sagas::skip`](super::Sagas::skip) ends a step.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct SagaSkip {
    /// The step's name.
    #[prost(string, tag = "1")]
    pub step: String,
    /// Its compensation is meant.
    #[prost(bool, tag = "2")]
    pub undo: bool,
    /// It counts as refused. Otherwise it counts as done, with `result`.
    #[prost(bool, tag = "3")]
    pub refused: bool,
    /// JSON.
    #[prost(string, tag = "4")]
    pub result: String,
    /// For the audit log.
    #[prost(string, tag = "5")]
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

/// This leaves out the visit, the choice and `force`, for which the struct has no fields.
impl From<&Skip> for SagaSkip {
    fn from(skip: &Skip) -> Self {
        let skip = v1::SagaSkip::from(skip);
        Self {
            step: skip.step,
            undo: skip.undo,
            refused: skip.refused,
            result: skip.result,
            because: skip.because,
        }
    }
}
