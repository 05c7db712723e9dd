//! The memory budget: a replica refuses new transactions before its memory is used up.

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use prost::Message as _;
use tonic::transport::Channel;
use tonic::{Response, Status};
use triumvir_client::{draw_txn, put};
use triumvir_testkit::Cluster;
use triumvir_tests::{PARTICIPANTS, Setup, System, refused, stock};
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::{Applied, Code, ids, limits, v1};

/// The budget of each replica.
const BUDGET: u64 = 64 << 20;
/// The size of the value in each transaction.
const VALUE: usize = 1 << 20;
/// All transactions together have twice the budget.
const TRANSACTIONS: u64 = 2 * BUDGET / VALUE as u64;
/// These fit into the budget.
const FIRST: u64 = 8;
/// By how much calls that are about to be refused may exceed the budget. Without a budget, every transaction
/// would wait twice, which is four times the budget.
const TRANSIENT: u64 = 2 * BUDGET;

/// Proves: while a participant hangs, large transactions use up the budget, and little more than that
/// waits in the leader. New transactions are then refused with an error that says so. When the participant goes on,
/// those in progress are committed, and new ones are accepted.
#[tokio::test(flavor = "multi_thread")]
async fn large_transactions_are_refused_while_a_participant_hangs() -> anyhow::Result<()> {
    let budget = BUDGET.to_string();
    // The callers wait until the participant goes on.
    let flags = ["--memory-budget-bytes", &budget, "--call-timeout", "1h"];
    let mut system = System::start_with(Setup::no_timeouts().replicas_with(&flags)).await?;
    let (leader, _) = system.roles().await?;
    system.freeze(&stock()).await?;
    let channel = system.cluster.target(&leader)?.channel();
    let begin = |number| tokio::spawn(commit(channel.clone(), number));
    let mut calls: FuturesUnordered<_> = (0..FIRST).map(begin).collect();
    let probe = async |cluster: &mut Cluster| {
        let metrics = cluster.metrics(&leader).await;
        let metrics = metrics.map_err(|error| error.to_string())?;
        match metrics.value("triumvir_transactions_inflight", &[]) {
            Some(count) if count >= FIRST as f64 => Ok(()),
            count => Err(format!("{count:?} are in progress")),
        }
    };
    let waited_for = "the first transactions to be taken up";
    system.cluster.wait_until(waited_for, probe).await?;
    calls.extend((FIRST..TRANSACTIONS).map(begin));
    // Each transaction that is taken up waits at least twice: with its caller, and at the leader.
    let refusals = TRANSACTIONS - BUDGET / VALUE as u64 / 2;
    for _ in 0..refusals {
        let next = calls.next().await.context("a call")??;
        refused(next, Code::MemoryBudget, Applied::NotApplied)?;
    }
    // The gauge is set only now and then.
    let probe = async |cluster: &mut Cluster| {
        let metrics = cluster.metrics(&leader).await;
        let metrics = metrics.map_err(|error| error.to_string())?;
        match metrics.value("triumvir_memory_waiting_bytes", &[]) {
            Some(bytes) if bytes >= FIRST as f64 * VALUE as f64 => Ok(bytes),
            bytes => Err(format!("{bytes:?} bytes wait")),
        }
    };
    let waited_for = "the waiting bytes to be counted";
    let waiting = system.cluster.wait_until(waited_for, probe).await?;
    ensure!(
        waiting < (BUDGET + TRANSIENT) as f64,
        "{waiting} bytes wait in the leader"
    );

    system.cluster.resume(&stock())?;
    let mut committed = 0;
    while let Some(answer) = calls.next().await {
        match answer? {
            Ok(_) => committed += 1,
            refusal => drop(refused(refusal, Code::MemoryBudget, Applied::NotApplied)?),
        }
    }
    ensure!(committed >= FIRST, "only {committed} are committed");
    let order = system.client.transaction();
    let order = order.at(PARTICIPANTS[1], put("later", "x".repeat(VALUE)));
    order.commit().await?;
    Ok(())
}

/// Asks once to commit a large value. The client library would repeat a refused call.
async fn commit(channel: Channel, number: u64) -> Result<Response<v1::CommitResponse>, Status> {
    let value = v1::KvValue {
        kind: Some(v1::kv_value::Kind::Bytes(vec![7; VALUE].into())),
    };
    let operation = v1::KvOperation {
        key: number.to_string().into(),
        kind: Some(v1::kv_operation::Kind::Put(value)),
    };
    let operations = v1::KvOperations {
        version: limits::KV_VERSION,
        operations: vec![operation],
    };
    let part = v1::Part {
        participant: PARTICIPANTS[1].to_owned(),
        payload: operations.encode_to_vec().into(),
    };
    let request = v1::CommitRequest {
        txn: ids::txn_bytes(draw_txn()),
        mode: v1::Mode::ThreePhase.into(),
        parts: vec![part],
        ..v1::CommitRequest::default()
    };
    TransactionsClient::new(channel).commit(request).await
}
