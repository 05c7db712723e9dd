//! Holds sagas back while a database lacks commits. Their next steps, and above all their compensations, would rely on work
//! that is gone.

use std::sync::Arc;
use std::time::Instant;

use triumvir_protocol::sagas::{Plan, StepKind};
use triumvir_wire::v1::CopyFault::{JournalDamaged, JournalMissing, JournalOld};

use crate::owner::context::Context;

/// A database that has gone back, until an operator has acknowledged its loss.
pub(super) fn database_behind(cx: &Context<'_>) -> Option<Arc<str>> {
    let is_refused = |name: &str| {
        let mut copies = cx.sessions.copies.said(name, Instant::now()).into_iter();
        copies.any(|copy| matches!(copy.fault(), JournalOld | JournalMissing | JournalDamaged))
    };
    let mut all = cx.decisions.participants().iter();
    let (_, behind) = all.find(|(id, known)| {
        // Only databases let applications prepare.
        let is_database = !known.kind.prepare.is_empty() && known.is_current();
        // An adapter with a data directory keeps its released behaviour: it reports losses, and refuses nothing.
        is_database
            && cx.decisions.journals().contains_key(id)
            && (cx.decisions.losses().open.contains_key(&known.name)
                || !cx.sessions.is_up(**id) && is_refused(&known.name))
    })?;
    Some(behind.name.clone())
}

/// Whether sagas with this plan may have committed in a database. The cluster does not know in which one.
pub(super) fn is_affected(plan: &Plan) -> bool {
    let mut steps = plan.steps.iter();
    // A worker without a list has only the code of some steps.
    plan.steps.is_empty() || steps.any(|step| !matches!(step.kind, StepKind::Call | StepKind::Wait))
}

/// The database that holds back the sagas of `kind`.
pub(super) fn holding(cx: &Context<'_>, kind: &str) -> Option<Arc<str>> {
    let mut plans = cx.decisions.sagas().declared_for(kind).0.keys();
    database_behind(cx).filter(|_| plans.any(|plan| is_affected(plan)))
}
