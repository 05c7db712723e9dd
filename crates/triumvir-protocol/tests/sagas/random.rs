//! Random records, also such as no leader proposes, with a clock that jumps both ways. A seed determines them.

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::sync::Arc;

use triumvir_protocol::sagas::*;
use triumvir_protocol::*;

use super::shelf::Replica;
use super::{HOUR, TIMEOUT, WEEK, name, rebuilt};
use crate::explore::rng::Rng;

const STEPS: [&str; 4] = ["a", "b", "c", "d"];
const SAGAS: usize = 5;
const STORE: ParticipantId = ParticipantId(1);

struct Dice {
    rng: Rng,
    state: Decisions,
    /// It gets the same records.
    replica: Replica,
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
            .chain(table.signalled().keys())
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

    fn apply(&mut self, record: Record) {
        assert_eq!(
            self.replica.apply(record.clone()),
            self.state.apply(1, record)
        );
    }

    fn then(&mut self) -> Then {
        let (step, soon) = (self.pick(&STEPS).into(), self.now + 500);
        let child = self
            .rng
            .chance(3)
            .then(|| (name(self.rng.below(SAGAS)), NO_VALUE.into()));
        Then {
            goto: self.pick(&[None, None, None, Some(Goto::End), Some(Goto::Step(step))]),
            wake: self.pick(&[None, None, Some(Wake::At(soon)), Some(Wake::After(HOUR))]),
            children: child.into_iter().collect(),
        }
    }

    fn since_level_9(&mut self, name: SagaName, value: Arc<str>) -> SagaRecord {
        let txn = self.txn();
        let signal = Signal {
            start: None,
            name: self.pick(&["a", "b", "queued"]).into(),
            value: value.clone(),
            id: self.rng.below(8) as u64,
            txn: self.rng.chance(2).then_some(Binding {
                txn,
                committed: false,
            }),
        };
        match self.rng.below(4) {
            0 => SagaRecord::Heartbeat(
                txn,
                Some(Progress {
                    number: value.len() as u64 % 3,
                    value,
                }),
            ),
            1 => SagaRecord::Release(txn, Release::Later(500, Some(value)), None),
            _ => SagaRecord::Send {
                name,
                signal,
                start: self.rng.chance(2).then_some(value),
            },
        }
    }

    fn since_level_12(&mut self, name: SagaName) -> SagaRecord {
        let once = Some(100 + self.rng.below(3) as u64);
        match self.rng.below(8) {
            0 => SagaRecord::Erase(name),
            1 | 2 => {
                SagaRecord::Tagged(Tags { once, trace: None }, SagaRecord::Cancel(name).into())
            }
            _ => SagaRecord::Move(name),
        }
    }

    fn passed(&mut self, value: Arc<str>) -> SagaRecord {
        SagaRecord::Passed(self.txn(), vec![value; self.rng.below(3)])
    }

    fn runs_ahead(&mut self) -> bool {
        self.state.feature_level() >= REFUSAL_LEVEL && !self.rng.chance(4)
    }

    fn deploys(&self) -> bool {
        self.state.saga_rules().deploys
    }

    fn plan(&mut self) -> Plan {
        let mut names = STEPS[..self.pick(&[0, 1, 2, 3, 4, 4])].to_vec();
        names.retain(|_| !self.deploys() || !self.rng.chance(5));
        let step = |name: &&str| Step {
            name: (*name).into(),
            kind: match self.runs_ahead() {
                true => StepKind::Local,
                false => self.pick(&[
                    StepKind::Step,
                    StepKind::Step,
                    StepKind::Call,
                    StepKind::Wait,
                    StepKind::Local,
                    StepKind::Elsewhere,
                ]),
            },
            undo: !self.rng.chance(3),
            pivot: self.rng.chance(6),
            within: self.pick(&[None, Some(0), Some(500), Some(u64::MAX)]),
            otherwise: self.pick(&[None, Some("0".into())]),
            signals: self.pick(&[vec![], vec![], vec!["queued".into()]]),
            joins: self.rng.chance(4),
        };
        let steps = names.iter().map(step).collect();
        Plan {
            steps,
            within: self.pick(&[None, Some(HOUR), Some(u64::MAX)]),
            version: self.pick(&[0, 0, 1]),
            retired: Vec::new(),
            history: self.rng.chance(8).then(|| "kind1".into()),
        }
    }

    fn claim(&mut self, name: SagaName) -> SagaRecord {
        let saga = self.state.sagas().get(&name);
        let task = saga.and_then(|saga| Some(saga.current()?.task(saga.path.back)));
        let offer = match (task.filter(|_| !self.rng.chance(8)), self.plan()) {
            (Some(task), mut plan) if task.kind == StepKind::Elsewhere => {
                plan.steps.retain(|step| step.name == task.step);
                plan.steps.pop().map_or(Offer::Task(task), Offer::Step)
            }
            (Some(task), _) => Offer::Task(task),
            (None, plan) => Offer::Plan(plan.into()),
        };
        let mut deployed = self.deploys().then(|| Deployed::Other(self.plan().into()));
        let mut ahead = 0;
        if self.runs_ahead() {
            let own = match &offer {
                Offer::Plan(plan) => &plan.steps,
                _ => self.state.sagas().get(&name).map_or(&[][..], Saga::steps),
            };
            (deployed, ahead) = (Some(Deployed::Same(list_of(own))), u32::MAX);
        }
        let by = Claimant {
            deployed,
            ahead,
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

    fn about_plan(&mut self, kind: &str) -> SagaRecord {
        match self
            .state
            .sagas()
            .declared_for(kind)
            .0
            .keys()
            .next()
            .cloned()
        {
            Some(plan) => SagaRecord::Withdraw(kind.into(), plan),
            None => SagaRecord::Declare {
                kind: kind.into(),
                plan: self.plan().into(),
                keep: false,
            },
        }
    }

    fn about_saga(&mut self) -> SagaRecord {
        let (name, value) = (name(self.rng.below(SAGAS)), self.value());
        let step = self.pick(&STEPS).into();
        match self.rng.below(if self.deploys() { 30 } else { 28 }) {
            28.. => self.since_level_12(name),
            24.. => self.since_level_9(name, value),
            0..3 => SagaRecord::Start {
                name,
                input: value,
                txn: self.rng.chance(2).then(|| self.txn()),
            },
            3..10 => self.claim(name),
            10..12 if self.runs_ahead() => self.passed(value),
            10..16 => SagaRecord::Result {
                txn: self.txn(),
                digest: self.rng.chance(2).then(|| self.digest()),
                value,
                then: self.then(),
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
            21 if self.rng.chance(2) => self.about_plan(name.kind()),
            19..22 => SagaRecord::Retry(name),
            _ => {
                let (undo, result) = (self.rng.chance(2), self.pick(&[None, Some(value)]));
                SagaRecord::Skip(
                    name,
                    Skip {
                        force: self.pick(&[false, true]),
                        repeats: self.pick(&[0, 0, 1]),
                        goto: self.then().goto,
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
            0 => {
                self.state.restore_after_loss(Horizon(self.newest));
                self.replica.state.restore_after_loss(Horizon(self.newest));
                self.replica.assert_is(&self.state);
                self.replica = Replica::default();
                self.replica.state = self.state.clone();
                self.replica.shelve();
            }
            1..20 => self.now = self.now + self.pick(&[0, 200, 200, 1000, 13 * HOUR, WEEK]) - 100,
            20..35 => {
                // Each generation of children needs one.
                (0..SAGAS).for_each(|_| self.apply(Record::Saga(self.now, SagaRecord::Tick)));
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
                self.apply(record);
            }
            _ => {
                let record = self.about_saga();
                self.apply(Record::Saga(self.now, record));
            }
        }
        match self.rng.below(20) {
            0 => self.replica.crash(),
            1..10 => self.replica.shelve(),
            _ => {}
        }
    }
}

/// Whether the saga has ended, or waits for something that can come.
fn can_go_on(state: &Decisions, saga: &Saga) -> bool {
    let is_open = |child: &Child| {
        state
            .sagas()
            .get(&child.name)
            .is_some_and(|child| child.ended.is_none())
    };
    match saga.binding() {
        Some(bound) if bound.committed => state.outside().kept.contains_key(&bound.txn),
        Some(bound) => state.is_undecided(bound.txn) || state.open().contains_key(&bound.txn),
        None if matches!(saga.state(), SagaState::Running | SagaState::Undoing) => {
            saga.need().is_some()
                || saga.timer().is_some()
                || saga.family.children.iter().any(is_open)
        }
        None if saga.is_through() && saga.ended.is_none() && saga.stuck.is_none() => {
            let parent = saga
                .family
                .parent
                .as_ref()
                .and_then(|one| state.sagas().get(&one.name));
            saga.timer().is_some() || parent.is_some_and(|parent| parent.ended.is_none())
        }
        None => true,
    }
}

/// Returns the states that sagas were in, and what else has happened. From seed 500 on, the cluster is upgraded.
fn run(seed: u64) -> BTreeSet<String> {
    let (state, newest, mut reached) = (Decisions::default(), TxnId::default(), BTreeSet::new());
    let mut dice = Dice {
        rng: Rng::new(seed),
        state,
        replica: Replica::default(),
        now: WEEK,
        newest,
    };
    for number in 0..500 {
        if seed >= 500 && number == 50 {
            dice.apply(Record::FeatureLevel(if seed < 750 {
                DEPLOY_LEVEL
            } else {
                REFUSAL_LEVEL
            }));
        }
        dice.step();
        let table = dice.state.sagas();
        assert_eq!(rebuilt(table), *table);
        dice.replica.assert_is(&dice.state);
        reached.extend((dice.replica.state.sagas().parked() > 1).then(|| "parked".to_owned()));
        for saga in table.all().values() {
            assert!(can_go_on(&dice.state, saga), "stranded: {saga:?}");
            let moves = saga
                .path
                .moves
                .iter()
                .map(|one| (one.step, one.repeats, one.kind == MoveKind::Undone));
            assert_eq!(
                BTreeSet::from_iter(moves).len(),
                saga.path.moves.len(),
                "twice: {saga:?}"
            );
            reached.insert(format!("{:?}", saga.state()));
            reached.extend((saga.path.repeats > 0).then(|| "loop".to_owned()));
            let has_passed = saga.attempt.as_ref().is_some_and(|one| one.passed > 0);
            reached.extend(has_passed.then(|| "run".to_owned()));
            reached.extend(
                saga.family
                    .children
                    .iter()
                    .map(|child| format!("child {:?}", child.state)),
            );
        }
    }
    reached
}

#[test]
fn no_order_of_records_breaks_the_table_or_strands_a_saga() {
    let run = |seed| catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
    let reached: BTreeSet<_> = (0..1000).flat_map(run).collect();
    assert_eq!(reached.len(), 8 + 3 + 5, "not every state: {reached:?}");
}
