//! How many sagas there are. This costs the leader the same for any number.

use triumvir_client::{Client, Code, Failure};
use triumvir_wire::v1::SagaKind;

use super::Look;

#[derive(Debug, Default)]
pub(crate) struct SagaCounts {
    pub(crate) kinds: Vec<SagaKind>,
    /// Why the numbers are missing.
    pub(crate) unknown: Option<Failure>,
}

impl SagaCounts {
    pub(crate) async fn ask(client: &Client, look: &Look) -> Self {
        let counts = match look.commits {
            true => triumvir_terminal::sagas::counts(client).await,
            false => Err(Code::NoLeader.into()),
        };
        let unknown = counts.as_ref().err().cloned();
        let kinds = counts.unwrap_or_default();
        Self { kinds, unknown }
    }

    pub(crate) fn sum(&self, of: fn(&SagaKind) -> u64) -> u64 {
        self.kinds.iter().map(of).sum()
    }
}
