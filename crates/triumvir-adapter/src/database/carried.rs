//! What a database does with the work of applications that carry their votes. See docs/internals/carried-votes.md.

use triumvir_participant::{JournalledBranch, ResourceError, TxnId};
use triumvir_protocol::Voters;

use super::{Database, Facts, Orphan, Round, Verdict};
use crate::Ending;

/// What clients and operators hear after [`Carrier::report_lost`](triumvir_participant::Carrier::report_lost).
pub const LOST: &str = "the database has neither the prepared work nor its changes: somebody else has rolled it back, \
    or the server has lost it, although the transaction is committed";

/// See [`Carrier::prepared`](triumvir_participant::Carrier::prepared).
///
/// # Errors
///
/// The database does not answer.
pub async fn prepared<D: Database>(database: &D) -> Result<Vec<(TxnId, Voters)>, ResourceError> {
    let frame = database.frame();
    let failed = |error: super::ErrorOf<D>| ResourceError::new(error.to_string());
    let session = frame.session().map_err(failed)?;
    let mut lent = frame.questioner(&session).await.map_err(failed)?;
    let found = database
        .prepared(&session, &mut lent.connection)
        .await
        .map_err(failed)?;
    lent.give_back();
    let carried = |orphan: &Orphan<D::Found>| orphan.id.zip(database.voters(orphan));
    Ok(found.values().filter_map(carried).collect())
}

/// Has carried work judged at once, because a request under its id was refused.
pub fn judge_now<D: Database>(database: &D) {
    database.frame().rounds.hurry();
}

/// The verdict on carried work. Its vote counts without a row in the journal, so only an outcome can end it here. In all
/// other cases the holder takes it over, and the commit protocol ends it.
pub(super) async fn judge<D: Database>(
    database: &D,
    round: &Round<'_, Facts<D>>,
    orphan: &Orphan<D::Found>,
    (txn, voters): (TxnId, Voters),
    patient: bool,
) -> Verdict {
    let frame = database.frame();
    // The refusal may have been that of other content, so it is no outcome.
    if !patient && !matches!(frame.journal.branch(txn), Ok(JournalledBranch::Refused)) {
        return match frame.cluster.ending(txn).await {
            Ok(Ending::Aborted) if orphan.age <= round.name_age => Verdict::RollBack("aborted"),
            _ => Verdict::UNASKED,
        };
    }
    let ending = frame.cluster.decide(txn).await;
    let row = frame.journal.branch(txn);
    let is_old = orphan.age >= database.orphan_after();
    match ending {
        Err(_) => Verdict::Wait("the cluster to answer"),
        Ok(_) if orphan.age > round.name_age => Verdict::LeaveToOperator(
            "it is older than this participant's name in the cluster, and may belong to another cluster",
        ),
        Ok(Ending::Aborted) => Verdict::RollBack("aborted"),
        Ok(_) if matches!(row, Ok(JournalledBranch::Live) | Err(_)) => {
            Verdict::Wait("the cluster's decision")
        }
        // The vote was that of a former journal, so no request comes for it.
        Ok(Ending::Committed)
            if matches!(row, Ok(JournalledBranch::Unknown))
                && frame.cluster.has_digest(txn, voters.digest()).await =>
        {
            Verdict::Commit("carried")
        }
        Ok(Ending::Committed | Ending::Expired) if is_old => Verdict::LeaveToOperator(
            "the transaction is committed or forgotten, and it is unknown whether this prepared transaction belongs to it",
        ),
        Ok(_) => Verdict::Wait("the cluster's decision"),
    }
}
