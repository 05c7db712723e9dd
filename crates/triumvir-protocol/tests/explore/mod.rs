//! Random executions. A seed determines each of them. Any event may happen at any time, and all
//! invariants are checked after every step. At the end the faults stop, and every transaction must
//! be decided.

mod heal;
pub(crate) mod rng;

use std::panic::{AssertUnwindSafe, catch_unwind};

use heal::{Remedy, checked};
use rng::Rng;
use triumvir_protocol::{Decision, Mode, ParticipantId, Payload, ReplicaId, Reply, Rules, TxnId};

use crate::world::{Ask, Plan, World};

const MESSAGES_MAX: usize = 60;

/// Counts the interesting events of an execution, to show that the tests cover them.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Reached {
    pub(crate) committed: usize,
    pub(crate) aborted: usize,
    pub(crate) told: usize,
    pub(crate) fenced: usize,
    pub(crate) expired: usize,
    /// Number of requests that contained a horizon with exceptions.
    pub(crate) excepted: usize,
}

/// Runs one execution. The error contains the failure and the transcript.
pub(crate) fn explore(seed: u64, steps: usize, rules: Rules) -> Result<Reached, String> {
    let mut rng = Rng::new(seed);
    let mut world = build(&mut rng, rules);
    let walk = AssertUnwindSafe(|| walk(&mut world, &mut rng, steps));
    let result = catch_unwind(walk).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
        Err(format!("panicked: {}", text.unwrap_or_default()))
    });
    match result {
        Ok(()) => Ok(reached(&world)),
        Err(why) => Err(format!("seed {seed}: {why}\n{}", world.trace.join("\n"))),
    }
}

fn walk(world: &mut World, rng: &mut Rng, steps: usize) -> Result<(), String> {
    for _ in 0..steps {
        step(world, rng);
        checked(world)?;
    }
    match rng.below(4) {
        0 => heal::heal(world, Remedy::Peers, rng)?,
        1 => heal::heal(world, Remedy::Mute, rng)?,
        _ => {}
    }
    heal::heal(world, Remedy::Leader, rng)?;
    heal::ask_again(world)
}

/// Creates a world with two or three participants, one or two contents under one id, and random
/// modes and votes.
fn build(rng: &mut Rng, rules: Rules) -> World {
    let participants = 2 + rng.below(2) as u32;
    let mut world = World::new(rules, 3, participants);
    let all: Vec<_> = (1..=participants).map(ParticipantId).collect();
    let mode = |rng: &mut Rng| {
        if rng.chance(4) {
            Mode::TwoPhase
        } else {
            Mode::ThreePhase
        }
    };
    let (one, other): (&[_], Option<&[_]>) = match rng.below(8) {
        0 => (&all, Some(&all)),
        1 => (&all[..all.len() - 1], Some(&all[1..])),
        2 => (&all[..1], Some(&all[1..])),
        _ => (&all, None),
    };
    // Sometimes both contents have the same payloads and differ only in the mode.
    let (first, second) = (mode(rng), mode(rng));
    let shared = first != second && rng.chance(2);
    let payload = shared.then(|| Payload::from(*b"shared"));
    let list = |ids: &[ParticipantId]| {
        ids.iter()
            .map(|id| (*id, payload.clone()))
            .collect::<Vec<_>>()
    };
    world.content(first, &list(one));
    if let Some(other) = other {
        world.content(second, &list(other));
    }
    for participant in world.participants.values_mut() {
        participant.plan = match rng.below(12) {
            0 => Plan::No,
            1 | 2 => Plan::Read,
            _ => Plan::Yes,
        };
    }
    world.frames_carry_horizon = rng.chance(2);
    world.elect(ReplicaId(1));
    for id in 1..=3 {
        world.apply(ReplicaId(id));
    }
    world
}

fn step(world: &mut World, rng: &mut Rng) {
    let replicas: Vec<_> = world.replicas.keys().copied().collect();
    let participants: Vec<_> = world.participants.keys().copied().collect();
    let replica = rng.pick(&replicas).expect("there are some");
    let participant = rng.pick(&participants).expect("there are some");
    match rng.below(100) {
        0..42 => message(world, rng),
        42..56 => {
            let busy = participants
                .iter()
                .filter(|id| !world.participants[id].jobs.is_empty());
            if let Some(id) = rng.pick(&busy.copied().collect::<Vec<_>>()) {
                world.work(id);
            }
        }
        56..66 if !world.proposals.is_empty() => {
            let index = rng.below(world.proposals.len());
            if rng.chance(8) {
                world.proposals.remove(index);
            } else {
                world.append(index);
            }
        }
        66..78 => drop(world.apply(replica)),
        78..81 => world.elect(replica),
        81 => world.depose(replica),
        82 => world.crash(participant),
        83..86 => world.restart(participant),
        86..93 => {
            let timers: Vec<_> = world.timers.iter().copied().collect();
            if let Some(timer) = rng.pick(&timers) {
                world.fire(timer);
            }
        }
        93..98 => client(world, rng, &replicas),
        98 => world.propose_horizon(replica, TxnId::from_u128(1 + rng.below(2) as u128)),
        _ => {}
    }
}

fn message(world: &mut World, rng: &mut Rng) {
    if world.messages.is_empty() {
        return;
    }
    let index = rng.below(world.messages.len());
    match rng.below(20) {
        0 | 1 => drop(world.messages.remove(index)),
        #[cfg(feature = "mutants")]
        2 => world.deliver_torn(index),
        3..8 if world.messages.len() < MESSAGES_MAX => {
            let copy = world.messages[index].clone();
            world.deliver_copy(copy);
        }
        _ => world.deliver(index),
    }
    while world.messages.len() > MESSAGES_MAX {
        let index = rng.below(world.messages.len());
        world.messages.remove(index);
    }
}

fn client(world: &mut World, rng: &mut Rng, replicas: &[ReplicaId]) {
    let leads = |id: &&ReplicaId| world.replicas[id].coordinator.is_some();
    let leaders: Vec<_> = replicas.iter().filter(leads).copied().collect();
    let Some(at) = rng.pick(&leaders) else {
        return;
    };
    let txn = TxnId::from_u128(1 + u128::from(rng.chance(6)));
    let ask = match rng.below(12) {
        0 => Ask::Decision { decide: false },
        1 => Ask::Decision { decide: true },
        2 => Ask::Abort,
        _ => Ask::Commit(rng.below(world.contents.len())),
    };
    world.ask(at, txn, ask);
}

fn reached(world: &World) -> Reached {
    let mut reached = Reached::default();
    let outcome = |txn, content: &crate::world::Content| -> Option<Decision> {
        world
            .history
            .outcome(TxnId::from_u128(txn), content.terms.digest)
    };
    for txn in 1..=2 {
        for content in &world.contents {
            match outcome(txn, content) {
                Some(Decision::Commit) => reached.committed += 1,
                Some(Decision::Abort) => reached.aborted += 1,
                None => {}
            }
        }
    }
    for asked in world.callers.values() {
        reached.told += usize::from(asked.reply.is_some());
        reached.expired += usize::from(asked.reply == Some(Reply::Expired));
    }
    let said = |text| {
        world
            .trace
            .iter()
            .filter(|line| line.contains(text))
            .count()
    };
    reached.fenced = said("PROMISE");
    reached.excepted = said(" except ");
    reached
}

/// Explores all `seeds` and adds up their counts.
fn sweep(seeds: std::ops::Range<u64>, steps: usize) -> Reached {
    let mut sum = Reached::default();
    for seed in seeds {
        let one = explore(seed, steps, Rules::default()).unwrap_or_else(|why| panic!("{why}"));
        sum.committed += one.committed;
        sum.aborted += one.aborted;
        sum.told += one.told;
        sum.fenced += one.fenced;
        sum.expired += one.expired;
        sum.excepted += one.excepted;
    }
    sum
}

#[test]
fn short_random_executions_keep_the_invariants_and_finish() {
    let reached = sweep(0..4_000, 80);
    assert!(
        reached.committed > 300 && reached.aborted > 300,
        "{reached:?}"
    );
    assert!(reached.fenced > 100 && reached.expired > 100, "{reached:?}");
    assert!(reached.excepted > 100, "{reached:?}");
}

#[test]
fn long_random_executions_keep_the_invariants_and_finish() {
    let reached = sweep(1_000_000..1_000_800, 400);
    assert!(
        reached.committed > 50 && reached.aborted > 50,
        "{reached:?}"
    );
}
