//! Reports that come after their attempt has ended.

use triumvir_protocol::sagas::{Release, SagaRecord, SagaState, StepKind};
use triumvir_protocol::{ParticipantId, Record};

use super::{Log, name, two};

#[test]
fn a_late_worker_stops_the_saga_only_if_its_attempt_has_failed() {
    let mut log = Log::new(&two(StepKind::Step), None);
    log.claim();
    log.commit();
    log.release(Release::Stuck);
    assert_eq!(log.saga().state(), SagaState::Running);
    log.claim();
    log.release(Release::Error);
    log.release(Release::Stuck);
    assert_eq!(log.saga().state(), SagaState::Stuck);
}

#[test]
fn a_heuristic_outcome_stops_the_saga_once() {
    let mut log = Log::new(&two(StepKind::Step), None);
    log.claim();
    log.commit();
    for expected in [SagaState::Stuck, SagaState::Running] {
        let (txn, participant, how) = (log.txn, ParticipantId(1), "rolled back".into());
        log.state.apply(
            1,
            Record::EndedOtherwise {
                txn,
                participant,
                how,
            },
        );
        assert_eq!(log.saga().state(), expected);
        log.apply(SagaRecord::Retry(name(0)));
    }
}
