//! Which ends an operator may choose for a transaction at one participant, and the page that asks.

use triumvir_client::{State, TransactionDescription, TxnId};
use triumvir_wire::v1::Decision;

use super::Form;
use crate::cards::{Card, Tone, capital};
use crate::source::Source;

/// How a transaction ends at a participant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// No commit request has arrived, so its other parts will be rolled back.
    Unasked,
    /// The cluster has forgotten the outcome.
    Unknown,
    Committed,
    Aborted,
}

impl End {
    /// How the cluster has decided.
    ///
    /// # Errors
    ///
    /// Why that is not known now. Then no choice is safe.
    pub(super) async fn of(source: &Source, txn: TxnId) -> Result<Self, String> {
        let unknown = |why: &str| format!("the outcome is unknown while the cluster {why}");
        let described = source.patient_client().describe(txn).await;
        let described =
            described.map_err(|failure| unknown(&format!("does not answer ({failure})")))?;
        match Self::described(&described) {
            None => Err("the cluster is still deciding it".to_owned()),
            Some(Self::Unasked | Self::Unknown) if !has_majority(source).await => {
                Err(unknown("has no leader with a majority"))
            }
            Some(end) => Ok(end),
        }
    }

    fn described(described: &TransactionDescription) -> Option<Self> {
        let decision = described.outcome.as_ref().map(|outcome| outcome.decision());
        match (decision, described.state()) {
            (Some(Decision::Commit), _) | (None, State::Committed) => Some(Self::Committed),
            (Some(Decision::Abort), _) | (None, State::Aborted) => Some(Self::Aborted),
            (None, State::NoRecord) => Some(Self::Unasked),
            (None, State::Expired) => Some(Self::Unknown),
            _ => None,
        }
    }

    /// Whether the form offers the word `end`.
    pub(super) fn allows(self, end: &str) -> bool {
        match self {
            Self::Unknown => true,
            Self::Committed => end == "committed",
            Self::Aborted | Self::Unasked => end == "aborted",
        }
    }
}

/// Whether a replica leads, and none does without a majority. Such a one answers too, but does not know what the others have
/// decided since.
async fn has_majority(source: &Source) -> bool {
    let answers = source.client().status().await;
    let statuses = answers.iter().filter_map(|one| one.status.as_ref().ok());
    let mut leaders = statuses
        .filter(|one| one.leader == Some(one.replica))
        .peekable();
    leaders.peek().is_some() && leaders.all(|one| one.unready.is_empty())
}

pub(super) async fn page(source: &Source, participant: &str, txn: TxnId) -> (Card, Option<Form>) {
    let ends = match End::of(source, txn).await {
        Ok(ends) => ends,
        Err(why) => {
            let card = Card::new(Tone::Wait, "This transaction cannot be settled now");
            let rest =
                "A choice could contradict the cluster's decision. Load this page again later.";
            return (card.says(format!("{}.", capital(&why)), rest), None);
        }
    };
    let lost = format!(
        "Nothing, if {participant} still has the work. If it has lost it for good, use the command line, which records the \
         difference: `triumvir participant settle --help`."
    );
    let (rest, lose) = match ends {
        End::Committed => (
            "The cluster has committed it, so it can only be committed here, too.",
            lost,
        ),
        End::Aborted => (
            "The cluster has aborted it, so it can only be aborted here, too.",
            lost,
        ),
        End::Unasked => (
            "The cluster has no commit request for it, and rolls its other parts back. So it can only be aborted here, too.",
            "All its changes, in every participant.".to_owned(),
        ),
        End::Unknown => (
            "The cluster does not know its outcome. Look at the data of the other participants first: if they have its \
             changes, it is committed.",
            format!(
                "The help of the cluster: it cannot check that {participant} agrees with the others. So it records a heuristic \
                 outcome, which you acknowledge when you have compared the data."
            ),
        ),
    };
    let heading = format!("How does this transaction end at {participant}?");
    let card = Card::new(Tone::Bad, heading).says(format!("`{txn}`"), rest);
    let form = Form {
        lose: vec![
            lose,
            "If you can repair the reason for which it waits, do that instead: then it ends without help.".to_owned(),
        ],
        because: true,
        ends: Some(ends),
        button: format!("End it at {participant}"),
        back: format!("transaction/{txn}"),
        ..Form::default()
    };
    (card, Some(form))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_in_progress_leaves_no_choice() {
        let end = |state: State| {
            End::described(&TransactionDescription {
                state: state.into(),
                ..TransactionDescription::default()
            })
        };
        for state in [
            State::Voting,
            State::Proposed,
            State::Recorded,
            State::Unspecified,
        ] {
            assert_eq!(end(state), None);
        }
        assert_eq!(end(State::Committed), Some(End::Committed));
        assert_eq!(end(State::Expired), Some(End::Unknown));
    }
}
