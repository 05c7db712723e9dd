//! The horizon: transaction ids up to it are over, and their outcomes are forgotten, except those whose
//! record has not ended. Forgetting them limits the memory and disk that replicas and participants need.
//!
//! How it moves: the leader knows the cluster's time ([`crate::time::clock`]) and proposes a new horizon from it
//! ([`propose`]). When the record is applied, every replica forgets the outcomes up to the new horizon
//! (`Decisions::apply` in `triumvir-protocol`), and the next frame to each participant contains the horizon
//! with its exceptions (`HorizonNotice`). The horizon never moves back. So that it does not run ahead when all
//! clocks are wrong for a while, it follows the earliest time of a longer period ([`Steady`]).

use std::time::{Duration, Instant};

use triumvir_protocol::{Coordinator, CoordinatorOutputs, Decisions, RecordState, TxnId};

use crate::Config;

/// How far the time of [`Steady`] stays behind during the first period. All clocks may have been wrong since the
/// start, for example by the time zone.
const DOUBT_MILLIS: u64 = 86_400_000;

/// Without `outcomes_max`, so many outcomes are kept. That is an hour at 3,333 commits a second.
const ON_DISK_MAX: usize = 12_000_000;
/// Without `outcomes_max`, no process is made to keep more transactions than this in memory.
const IN_MEMORY_MAX: usize = 1_000_000;

/// The earliest of the medians of a while: at least of the last `period`, at most of twice that. If all clocks
/// jump ahead, it follows only when they have stayed there for that long.
#[derive(Debug)]
pub(crate) struct Steady {
    period: Duration,
    since: Instant,
    now: Option<u64>,
    before: Option<u64>,
}

impl Steady {
    pub(crate) fn new(period: Duration) -> Self {
        Self {
            period,
            since: Instant::now(),
            now: None,
            before: None,
        }
    }

    /// Adds a median.
    pub(crate) fn add(&mut self, median: u64) -> u64 {
        if self.since.elapsed() >= self.period {
            (self.before, self.since) = (self.now.take(), Instant::now());
        }
        let now = self.now.map_or(median, |now| now.min(median));
        self.now = Some(now);
        let unsure = now.saturating_sub(DOUBT_MILLIS);
        self.before.map_or(unsure, |before| before.min(now))
    }
}

/// Proposes a new horizon: the highest transaction id that is older than the retention time, or a higher
/// id if more than `outcomes_max` outcomes are kept. The horizon waits for transactions that have no
/// record yet. It passes those whose record is open, so an absent participant does not hold it back.
/// `steady_millis` is the time that [`Steady`] has found.
pub(crate) fn propose(
    config: &Config,
    steady_millis: u64,
    coordinator: &mut Coordinator,
    decisions: &Decisions,
    out: &mut CoordinatorOutputs,
) {
    let retention = u64::try_from(config.retention.as_millis()).unwrap_or(u64::MAX);
    let expired = TxnId::at_millis(steady_millis.saturating_sub(retention)).before();
    // Outcomes below the present horizon belong to records that were still open when the horizon passed
    // them. To forget these outcomes, it is enough to move the horizon by one id.
    let lowest = decisions.horizon().0.after();
    let last_in_excess = match config.outcomes_max {
        Some(max) => last_in_excess(decisions, max),
        None => last_in_excess(decisions, ON_DISK_MAX).max(last_to_fit(decisions, IN_MEMORY_MAX)),
    };
    let last_in_excess = last_in_excess.map(|last| lowest.max(last));
    let wanted = expired.max(last_in_excess.unwrap_or_default());
    let unrecorded = coordinator
        .in_flight()
        .map(|(txn, ..)| txn)
        .find(|txn| decisions.record_state(*txn) == RecordState::Absent);
    let wanted = unrecorded.map_or(wanted, |oldest| oldest.before().min(wanted));
    coordinator.propose_horizon(decisions, wanted, out);
}

/// The bound above which `max` outcomes stay, if there are more.
fn last_in_excess(decisions: &Decisions, max: usize) -> Option<TxnId> {
    let ended = decisions.ended();
    ended.bound_of_oldest(ended.len().saturating_sub(max))
}

/// The bound above which `max` outcomes stay, if somebody would otherwise have more transactions in memory. That can be a
/// participant with a data directory, or the record of an outside resource.
fn last_to_fit(decisions: &Decisions, max: usize) -> Option<TxnId> {
    let last = last_in_excess(decisions, max)?;
    // A new participant has none of the earlier branches, and the log may not say yet that its journal is in a database.
    let has_too_many = decisions.participants().iter().any(|(id, known)| {
        known.is_current()
            && !decisions.journals().contains_key(id)
            && known.name_since_millis <= last.millis()
    });
    let resources = decisions.outside().resources.values();
    let mut confirmed = resources.map(|resource| resource.confirmed.len());
    let is_full = has_too_many || confirmed.any(|count| count >= max);
    is_full.then_some(last)
}

#[cfg(test)]
mod tests {
    use triumvir_protocol::{
        Caller, DiskId, Horizon, Incarnation, Limits, Mode, ParticipantId, ParticipantKind, Record,
        Register, Rules, Submission, Terms,
    };

    use super::*;

    const OUTCOMES_MAX: usize = 2;

    /// A leader, with the records 1 to `open` open and `ended` more ended.
    fn leader(open: u64, ended: u64) -> (Decisions, Coordinator) {
        let mut decisions = Decisions::new(Rules::default());
        for number in 1..=open + ended {
            let txn = TxnId::at_millis(number);
            let (terms, voters) = (terms(), [ParticipantId(1)].into());
            decisions.apply(number, Record::PreCommit { txn, terms, voters });
            if number > open {
                end(&mut decisions, number);
            }
        }
        let limits = Limits {
            inflight_max: 9,
            open_max: 9,
        };
        let mut out = CoordinatorOutputs::default();
        let coordinator = Coordinator::new(Rules::default(), limits, &decisions, &mut out);
        (decisions, coordinator)
    }

    fn terms() -> Terms {
        Terms::of(Mode::ThreePhase, &[(ParticipantId(1), [].into())]).unwrap()
    }

    fn end(decisions: &mut Decisions, number: u64) {
        let (txn, outcome) = (
            TxnId::at_millis(number),
            triumvir_protocol::Decision::Commit,
        );
        decisions.apply(number, Record::End { txn, outcome });
    }

    /// The horizon that the leader proposes. All ids are within the retention.
    fn proposed(decisions: &Decisions, coordinator: &mut Coordinator) -> Option<TxnId> {
        let config = Config {
            outcomes_max: Some(OUTCOMES_MAX),
            ..Config::default()
        };
        let mut out = CoordinatorOutputs::default();
        propose(&config, 0, coordinator, decisions, &mut out);
        out.propose.into_iter().find_map(|record| match record {
            Record::Horizon(Horizon(bound)) => Some(bound),
            _ => None,
        })
    }

    #[test]
    fn the_horizon_passes_open_records_and_waits_for_transactions_without_one() {
        let (decisions, mut coordinator) = leader(1, 4);
        assert_eq!(
            proposed(&decisions, &mut coordinator),
            Some(TxnId::at_millis(3))
        );
        let txn = TxnId::at_millis(2).after();
        let submission = Submission {
            txn,
            terms: terms(),
            payloads: [].into(),
            age: txn,
        };
        let mut out = CoordinatorOutputs::default();
        coordinator.handle_commit(&decisions, Caller(1), submission, &mut out);
        assert_eq!(proposed(&decisions, &mut coordinator), Some(txn.before()));
    }

    #[test]
    fn outcomes_that_end_below_the_horizon_do_not_pile_up() {
        let (mut decisions, mut coordinator) = leader(3, 0);
        let horizon = TxnId::at_millis(9);
        decisions.apply(9, Record::Horizon(Horizon(horizon)));
        for number in 1..=3 {
            end(&mut decisions, number);
            coordinator.on_applied(
                &decisions,
                TxnId::at_millis(number),
                &mut CoordinatorOutputs::default(),
            );
        }
        assert_eq!(decisions.ended().len(), 3);
        let next = proposed(&decisions, &mut coordinator).expect("the horizon moves");
        decisions.apply(10, Record::Horizon(Horizon(next)));
        assert_eq!((next, decisions.ended().len()), (horizon.after(), 0));
    }

    #[test]
    fn few_outcomes_are_kept_while_somebody_has_them_in_memory() {
        let register = |decisions: &mut Decisions, name: &str, at_millis: u64| {
            let register = Register {
                name: name.into(),
                disk: DiskId(at_millis.into()),
                previous: Incarnation(0),
                nonce: 1,
                replace: false,
                id: None,
                address: "a:1".into(),
                kind: ParticipantKind::default(),
                at_millis,
            };
            decisions.apply(9, Record::Register(register));
            decisions.participant(name).unwrap()
        };
        let (mut decisions, _) = leader(0, 9);
        let cut = Some(TxnId::at_millis(7));
        register(&mut decisions, "new", 8);
        assert_eq!(last_to_fit(&decisions, 2), None);
        let old = register(&mut decisions, "old", 1);
        assert_eq!(last_to_fit(&decisions, 2), cut);
        decisions.apply(9, Record::Confirmed([(old, 1)].into()));
        assert_eq!(last_to_fit(&decisions, 2), None);
    }

    #[test]
    fn clocks_that_are_ahead_for_a_moment_do_not_count() {
        let mut steady = Steady::new(Duration::ZERO);
        assert_eq!(steady.add(DOUBT_MILLIS + 10), 10);
        assert_eq!(steady.add(DOUBT_MILLIS + 99), DOUBT_MILLIS + 10);
        assert_eq!(steady.add(11), 11);
        assert_eq!(steady.add(99), 11);
        assert_eq!(steady.add(99), 99);
    }
}
