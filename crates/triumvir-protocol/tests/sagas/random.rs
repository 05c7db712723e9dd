//! Random records, also such as no leader proposes, with a clock that jumps both ways. A seed determines them.

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::*;

use super::{HOUR, TIMEOUT, WEEK, name, rebuilt};
use crate::explore::rng::Rng;

const STEPS: [&str; 4] = ["a", "b", "c", "d"];
const STORE: ParticipantId = ParticipantId(1);

struct Dice {
    rng: Rng,
    state: Decisions,
    now: u64,
    newest: TxnId,
}

impl Dice {
    fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        self.rng.pick(from).expect("not empty")
    }

    /// Mostly a bound id, or else a new or a recent one.
    fn txn(&mut self) -> TxnId {
        let table = self.state.sagas();
        let bound: Vec<_> = table
            .attempts()
            .keys()
            .chain(table.starts().keys())
            .copied()
            .collect();
        let bound = self.rng.pick(&bound).filter(|_| !self.rng.chance(5));
        bound.unwrap_or_else(|| self.recent())
    }

    fn recent(&mut self) -> TxnId {
        self.newest = self.newest.after();
        TxnId::from_u128(
            self.newest
                .as_u128()
                .saturating_sub(self.pick(&[0, 0, 0, 1, 3])),
        )
    }

    fn value(&mut self) -> Arc<str> {
        match self.rng.chance(8) {
            true => "1".repeat(DATA_MAX / 2).into(),
            false => self.pick(&[NO_VALUE, "1"]).into(),
        }
    }

    fn digest(&mut self) -> Digest {
        Digest([self.rng.chance(8).into(); 32])
    }

    fn plan(&mut self) -> Plan {
        let names = &STEPS[..self.pick(&[0, 1, 2, 3, 4, 4])];
        let step = |name: &&str| Step {
            name: (*name).into(),
            kind: self.pick(&[
                StepKind::Step,
                StepKind::Step,
                StepKind::Call,
                StepKind::Wait,
                StepKind::Local,
                StepKind::Elsewhere,
            ]),
            undo: !self.rng.chance(3),
            pivot: self.rng.chance(6),
            within: self.pick(&[None, Some(0), Some(500), Some(u64::MAX)]),
            otherwise: self.pick(&[None, Some("0".into())]),
        };
        let steps = names.iter().map(step).collect();
        Plan {
            steps,
            within: self.pick(&[None, Some(HOUR), Some(u64::MAX)]),
            version: self.pick(&[0, 0, 1]),
            retired: Vec::new(),
        }
    }

    fn claim(&mut self, name: SagaName) -> SagaRecord {
        let saga = self.state.sagas().get(&name);
        let task = saga.and_then(|saga| Some(saga.current()?.task(saga.back)));
        let offer = match (task.filter(|_| !self.rng.chance(8)), self.plan()) {
            (Some(task), mut plan) if task.kind == StepKind::Elsewhere => {
                plan.steps.retain(|step| step.name == task.step);
                plan.steps.pop().map_or(Offer::Task(task), Offer::Step)
            }
            (Some(task), _) => Offer::Task(task),
            (None, plan) => Offer::Plan(plan.into()),
        };
        let by = Claimant {
            worker: "w".into(),
            lease: Some(2000),
            policy: Policy {
                attempts: self.pick(&[None, Some(1), Some(2)]),
                deadline: self.pick(&[None, Some(300)]),
                pause: self.pick(&[None, Some(HOUR)]),
                pause_max: None,
            },
        };
        SagaRecord::Claim {
            name,
            txn: self.recent(),
            offer,
            timeout: TIMEOUT,
            by: (!self.rng.chance(4)).then_some(by),
        }
    }

    fn about_saga(&mut self) -> SagaRecord {
        let (name, value) = (name(self.rng.below(3)), self.value());
        let step = self.pick(&STEPS).into();
        match self.rng.below(24) {
            0..3 => SagaRecord::Start {
                name,
                input: value,
                txn: self.rng.chance(2).then(|| self.txn()),
            },
            3..10 => self.claim(name),
            10..16 => SagaRecord::Result {
                txn: self.txn(),
                digest: self.rng.chance(2).then(|| self.digest()),
                value,
            },
            16..18 => {
                let how = self.pick(&[
                    Release::Refused,
                    Release::Error,
                    Release::Stuck,
                    Release::Fatal,
                    Release::Lapsed,
                ]);
                SagaRecord::Release(self.txn(), how("why".into()), Some(value))
            }
            18 => SagaRecord::Signal {
                name,
                wait: step,
                value,
            },
            19 if self.rng.chance(2) => SagaRecord::Cancel(name),
            20 if self.rng.chance(8) => SagaRecord::Terminate(name, "why".into()),
            21 if self.rng.chance(2) => {
                let kind = name.kind().into();
                match self
                    .state
                    .sagas()
                    .declared_for(name.kind())
                    .0
                    .keys()
                    .next()
                    .cloned()
                {
                    Some(plan) => SagaRecord::Withdraw(kind, plan),
                    None => SagaRecord::Declare {
                        kind,
                        plan: self.plan().into(),
                        keep: false,
                    },
                }
            }
            19..22 => SagaRecord::Retry(name),
            _ => {
                let (undo, result) = (self.rng.chance(2), self.pick(&[None, Some(value)]));
                SagaRecord::Skip(
                    name,
                    Skip {
                        force: self.pick(&[false, true]),
                        step,
                        undo,
                        result,
                        because: "why".into(),
                    },
                )
            }
        }
    }

    fn about_transaction(&mut self) -> Record {
        let (txn, digest, name) = (self.txn(), self.digest(), Arc::<str>::from("db"));
        match self.rng.below(16) {
            0..3 => {
                let mode = self.pick(&[Mode::TwoPhase, Mode::ThreePhase]);
                let terms = Terms::from_parts(mode, digest, [STORE]).expect("one participant");
                Record::PreCommit {
                    txn,
                    terms,
                    voters: [STORE].into(),
                }
            }
            3..7 => Record::End {
                txn,
                outcome: self.pick(&[Decision::Commit, Decision::Abort]),
            },
            7 => Record::Abort {
                txn,
                digest: None,
                reason: AbortReason::VoteTimeout(STORE),
            },
            8 => Record::Horizon(Horizon(txn)),
            9 => Record::EndedOtherwise {
                txn,
                participant: STORE,
                how: "how".into(),
            },
            10..12 => {
                let (claim, alone) = (
                    Claim {
                        names: [name].into(),
                        digest,
                    },
                    self.rng.chance(2),
                );
                Record::Outside(OutsideRecord::Claim { txn, claim, alone })
            }
            12..14 => {
                let how = self.pick(&[
                    Confirmation::Committed,
                    Confirmation::Otherwise("how".into()),
                ]);
                Record::Outside(OutsideRecord::Confirm {
                    name,
                    txns: [txn].into(),
                    how,
                })
            }
            14 => Record::Outside(OutsideRecord::Forget(name)),
            _ => Record::Close,
        }
    }

    fn step(&mut self) {
        match self.rng.below(200) {
            0 => self.state.restore_after_loss(Horizon(self.newest)),
            1..20 => self.now = self.now + self.pick(&[0, 200, 200, 1000, 13 * HOUR, WEEK]) - 100,
            20..35 => {
                self.state
                    .apply(1, Record::Saga(self.now, SagaRecord::Tick));
                let table = self.state.sagas();
                assert_eq!(
                    table.due(self.now).next(),
                    None,
                    "the leader would tick for ever"
                );
                assert!(!table.has_expired(self.now));
            }
            35..85 => {
                let record = self.about_transaction();
                self.state.apply(1, record);
            }
            _ => {
                let record = self.about_saga();
                self.state.apply(1, Record::Saga(self.now, record));
            }
        }
    }
}

/// Whether the saga has ended, or waits for something that can come.
fn can_go_on(state: &Decisions, saga: &Saga) -> bool {
    match saga.binding() {
        Some(bound) if bound.committed => state.outside().kept.contains_key(&bound.txn),
        Some(bound) => matches!(
            state.record_state(bound.txn),
            RecordState::Absent | RecordState::Open(_)
        ),
        None if matches!(saga.state(), SagaState::Running | SagaState::Undoing) => {
            saga.need().is_some() || saga.timer().is_some()
        }
        None => true,
    }
}

/// Returns the states that sagas were in.
fn run(seed: u64) -> BTreeSet<SagaState> {
    let (state, newest, mut reached) = (Decisions::default(), TxnId::default(), BTreeSet::new());
    let mut dice = Dice {
        rng: Rng::new(seed),
        state,
        now: WEEK,
        newest,
    };
    for _ in 0..500 {
        dice.step();
        let table = dice.state.sagas();
        assert_eq!(rebuilt(table), *table);
        for saga in table.all().values() {
            assert!(can_go_on(&dice.state, saga), "stranded: {saga:?}");
            let moves = saga
                .moves
                .iter()
                .map(|one| (one.step, one.kind == MoveKind::Undone));
            assert_eq!(
                BTreeSet::from_iter(moves).len(),
                saga.moves.len(),
                "twice: {saga:?}"
            );
            reached.insert(saga.state());
        }
    }
    reached
}

#[test]
fn no_order_of_records_breaks_the_table_or_strands_a_saga() {
    let run = |seed| catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
    let reached: BTreeSet<_> = (0..500).flat_map(run).collect();
    assert_eq!(reached.len(), 8, "not every state: {reached:?}");
}
