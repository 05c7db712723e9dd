//! The owner's jobs beside the commit protocol. Each part has private state, gets what it needs as arguments or in a
//! `Context`, and does not see the owner.
//!
//! A new part is a field of [`OwnerParts`]. The owner calls it from `task/inputs.rs` for its calls, from
//! `task/records.rs` for its records, and from `on_tick` for periodic work.

pub(super) mod abort_notices;
pub(super) mod audit;
pub(super) mod away;
pub(super) mod contests;
pub(super) mod drains;
pub(super) mod failures;
pub(super) mod heuristic_outcomes;
pub(super) mod holds;
pub(super) mod journal_orders;
pub(super) mod lineage;
pub(super) mod logouts;
pub(super) mod registrations;
pub(super) mod removals;
pub(super) mod restores;
pub(super) mod sagas;
pub(super) mod unclaimed;
pub(super) mod unseen_work;

/// All parts of the owner.
#[derive(Default)]
pub(super) struct OwnerParts {
    pub(super) registrations: registrations::Registrations,
    pub(super) heuristic_outcomes: heuristic_outcomes::HeuristicOutcomes,
    pub(super) audit: audit::Audit,
    pub(super) logouts: logouts::Logouts,
    pub(super) abort_notices: abort_notices::AbortNotices,
    pub(super) removals: removals::Removals,
    pub(super) drains: drains::Drains,
    pub(super) holds: holds::Holds,
    pub(super) restores: restores::Restores,
    pub(super) unclaimed: unclaimed::Unclaimed,
    pub(super) failures: failures::Failures,
    pub(super) away: away::Away,
    pub(super) lineage: lineage::Lineage,
    pub(super) sagas: sagas::Sagas,
    pub(super) contests: contests::Contests,
    pub(super) unseen_work: unseen_work::UnseenWork,
    pub(super) journal_orders: journal_orders::JournalOrders,
}

impl OwnerParts {
    /// Drops all waiting calls. A dropped reply channel means that this replica no longer leads.
    pub(super) fn drop_calls(&mut self) {
        self.registrations.drop_calls();
        self.heuristic_outcomes.drop_calls();
        self.audit.drop_calls();
        self.logouts.drop_calls();
        self.abort_notices.drop_calls();
        self.removals.drop_calls();
        self.drains.drop_calls();
        self.holds.drop_calls();
        self.restores.drop_calls();
        self.unclaimed.drop_calls();
        self.lineage.drop_calls();
        self.journal_orders.drop_calls();
        self.sagas = sagas::Sagas::default();
    }
}
