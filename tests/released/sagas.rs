//! Open sagas, and a commit that is owed to an outside resource. A release leaves them, and today's program finishes them.

use std::cell::RefCell;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use triumvir_client::{Client, SagaPlan, SagaState, SagaStep, StepAttempt, StepError, TxnId, add};
use triumvir_tests::{DEADLINE, wait};
use triumvir_wire::{ids, v1};

/// Committed at two outside resources. Only the first has confirmed it.
const OWED: TxnId = TxnId::from_u128(0x0198_c1f0_7a55_7d2e_9c11_3f5b_0a4e_6c25);
const RESOURCES: [&str; 2] = ["jms@shop", "db@shop"];

/// The input of every saga. `reserve` and `charge` each add it to a counter.
const AMOUNT: i64 = 7;

/// Each saga is the only one of its kind, so that a worker can choose it. No plan has a time limit.
struct Open {
    kind: &'static str,
    /// The signal that it has got.
    approved: Option<bool>,
    /// The attempts that have ended, and those that are left.
    ended: &'static [&'static str],
    left: &'static [&'static str],
    state: SagaState,
}

const SAGAS: [Open; 4] = [
    Open {
        kind: "waiting",
        approved: None,
        ended: &["reserve", "charge"],
        left: &["ship"],
        state: SagaState::Waiting,
    },
    Open {
        kind: "compensating",
        approved: Some(false),
        ended: &["reserve", "charge", "ship", "undo charge"],
        left: &["undo reserve"],
        state: SagaState::Undoing,
    },
    // No worker has seen it, so it has no plan.
    Open {
        kind: "started",
        approved: None,
        ended: &[],
        left: &["reserve", "charge", "ship"],
        state: SagaState::Running,
    },
    // A worker has claimed `charge`, and is lost.
    Open {
        kind: "running",
        approved: Some(true),
        ended: &["reserve"],
        left: &["charge", "ship"],
        state: SagaState::Running,
    },
];

impl Open {
    fn name(&self) -> String {
        format!("{}/1", self.kind)
    }

    fn plan(&self) -> SagaPlan {
        let steps = [
            SagaStep::step("reserve").undo(),
            SagaStep::step("charge").undo(),
            SagaStep::wait("approved"),
            SagaStep::step("ship"),
        ];
        SagaPlan::new(self.kind, steps).worker("shop")
    }

    fn is_refused(&self) -> bool {
        self.approved == Some(false)
    }
}

fn title(step: &StepAttempt) -> String {
    format!("{}{}", if step.undo { "undo " } else { "" }, step.step)
}

/// The work of an attempt. It is stuck if the input or an earlier result is lost. The saga's counter is in `store`.
fn work(step: &StepAttempt, store: Option<&str>) -> Result<Value, StepError> {
    let has = |name: &str| step.results.get(name) == Some(&json!(name));
    let is_whole = match (&*step.step, step.undo) {
        ("reserve", false) => true,
        ("ship", _) => has("reserve") && has("charge"),
        _ => has("reserve"),
    };
    if !is_whole || step.input != AMOUNT {
        let found = format!("{} and {:?}", step.input, step.results);
        return Err(StepError::Stuck(found));
    }
    if step.step == "ship" {
        if step.results["approved"] != true {
            return Err(StepError::Refused("not approved".to_owned()));
        }
    } else if let Some(store) = store {
        let delta = if step.undo { -AMOUNT } else { AMOUNT };
        step.at(store, add(&*step.saga, delta));
    }
    Ok(json!(step.step))
}

/// Leaves the open work in a cluster.
pub(super) async fn leave(client: &Client, store: Option<&str>) -> anyhow::Result<()> {
    let commit = client.outside().commit(v1::OutsideCommitRequest {
        request: Some(v1::CommitRequest {
            txn: ids::txn_bytes(OWED),
            ..v1::CommitRequest::default()
        }),
        outside: RESOURCES.map(str::to_owned).into(),
    });
    commit.await?;
    confirm(client, RESOURCES[0]).await?;

    let sagas = client.sagas();
    let claim = async |saga: &Open| {
        let step = sagas.claim(&saga.plan(), DEADLINE).await?;
        step.context("no attempt")
    };
    for saga in &SAGAS {
        sagas.start(&saga.name(), AMOUNT).await?;
        if let Some(approved) = saga.approved {
            sagas.signal(&saga.name(), "approved", approved).await?;
        }
        for wanted in saga.ended {
            let step = claim(saga).await?;
            ensure!(title(&step) == *wanted, "{} is due", title(&step));
            match work(&step, store) {
                Ok(result) => drop(step.commit(result).await?),
                Err(why) => drop(step.abort(why).await?),
            }
        }
        wait("the last step to end", async || {
            let found = sagas.describe(&saga.name()).await?;
            Ok(found.txn.is_empty().then_some(()).ok_or(found))
        })
        .await?;
    }
    claim(&SAGAS[3]).await.map(drop)
}

/// Checks that the open work is as [`leave`] has left it. A restore makes every saga stuck.
pub(super) async fn check(client: &Client, is_restored: bool) -> anyhow::Result<()> {
    let verdicts = [v1::OutsideVerdict::Confirmed, v1::OutsideVerdict::Commit];
    for (name, verdict) in RESOURCES.into_iter().zip(verdicts) {
        let resolve = client.outside().resolve(v1::ResolveRequest {
            name: name.to_owned(),
            txns: vec![ids::txn_bytes(OWED)],
            ..v1::ResolveRequest::default()
        });
        let found = resolve.await?;
        ensure!(found.verdicts().eq([verdict]), "{name}: {found:?}");
    }
    ensure!(owed(client).await? == 1);
    for saga in &SAGAS {
        let found = client.sagas().describe(&saga.name()).await?;
        let state = match is_restored {
            true => SagaState::Stuck,
            false => saga.state,
        };
        ensure!(found.state() == state, "{found:?}");
    }
    Ok(())
}

/// Confirms the commit, and runs each saga to its end. Checks that only the steps that were left run.
pub(super) async fn finish(client: &Client, store: Option<&str>) -> anyhow::Result<()> {
    confirm(client, RESOURCES[1]).await?;
    ensure!(owed(client).await? == 0);
    let sagas = SAGAS.iter().map(|saga| finish_saga(client, saga, store));
    futures::future::try_join_all(sagas).await.map(drop)
}

async fn finish_saga(client: &Client, saga: &Open, store: Option<&str>) -> anyhow::Result<()> {
    let (sagas, name, plan) = (client.sagas(), saga.name(), saga.plan());
    if saga.approved.is_none() {
        sagas.signal(&name, "approved", true).await?;
    }
    let ran = RefCell::new(Vec::new());
    let worker = sagas.work(&plan, |step| {
        ran.borrow_mut().push(title(&step));
        std::future::ready(work(&step, store))
    });
    let ended = tokio::select! {
        failure = worker => return Err(failure.into()),
        ended = sagas.wait(&name, DEADLINE) => ended?,
    };
    let state = match saga.is_refused() {
        true => SagaState::Undone,
        false => SagaState::Done,
    };
    ensure!(ended.state() == state, "{ended:?}");
    // An attempt that times out is retried.
    let mut ran = ran.into_inner();
    ran.dedup();
    ensure!(ran == saga.left, "{name} has run {ran:?}");
    Ok(())
}

/// The counter of each saga, and its value if every step and compensation has committed once.
pub(super) fn counters() -> impl Iterator<Item = (String, i64)> {
    let value = |saga: &Open| if saga.is_refused() { 0 } else { 2 * AMOUNT };
    SAGAS.iter().map(move |saga| (saga.name(), value(saga)))
}

async fn confirm(client: &Client, name: &str) -> anyhow::Result<()> {
    let confirm = client.outside().confirm(v1::ConfirmRequest {
        name: name.to_owned(),
        txns: vec![ids::txn_bytes(OWED)],
        ..v1::ConfirmRequest::default()
    });
    Ok(confirm.await?)
}

/// How many commits the second resource has not confirmed.
async fn owed(client: &Client) -> anyhow::Result<usize> {
    let owed = client.outside().owed(v1::OwedRequest {
        name: RESOURCES[1].to_owned(),
        ..v1::OwedRequest::default()
    });
    Ok(owed.await?.txns.len())
}
