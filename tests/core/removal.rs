//! Participants that do not come back. The number of records that they can keep open is limited,
//! and an operator can remove them permanently.

use anyhow::{Context as _, bail, ensure};
use triumvir_client::{CommitError, TxnId, Value, add, draw_txn, put};
use triumvir_testkit::{Cluster, Metrics};
use triumvir_tests::{PARTICIPANTS, Setup, System, refused, replicas, stock};
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::v1::{CommitRequest, Part, State};
use triumvir_wire::{Applied, Code, ids};

/// The maximum number of open records. One participant may keep half of them open.
const OPEN_MAX: u64 = 6;

/// Proves: a participant that is lost for good keeps its record open until an operator removes it.
/// After the removal, the record ends, since the other participant has confirmed it, and is a
/// heuristic outcome. The lost folder is refused forever, and a new folder can take the name.
#[tokio::test(flavor = "multi_thread")]
async fn a_participant_that_never_comes_back_is_removed() -> anyhow::Result<()> {
    let points = "participant::before-pre-committed-forced=return(kill)";
    let setup = Setup::no_timeouts().failpoints(stock(), points);
    let mut system = System::start_with(setup).await?;
    system
        .wait_level(triumvir_wire::versions::feature_level_max())
        .await?;
    let mut pending = system.begin();
    system.wait_killed(&stock()).await?;
    (&mut pending.answer).await??;
    wait_open(&mut system, 1).await?;
    wait_older(&mut system).await?;

    let id = nothing_is_done_without_force(&system).await?;
    // Removes it by name, then again by id. The second time changes nothing.
    for process in ["stock", &id] {
        let removal = removal(&system, &[process, "--force"]).await?;
        ensure!(removal["removed"] == true, "{removal}");
    }
    wait_open(&mut system, 0).await?;
    check_said(&system, pending.txn).await?;
    system.wait_finding("heuristic-outcome").await?;
    let acknowledge = ["participant", "acknowledge", "stock", "--because=seen"];
    system.run_ok(&acknowledge).await?;

    system.cluster.restart(&stock())?;
    let status = system.cluster.wait_exit(&stock()).await?;
    let log = system.cluster.slot(&stock())?.log_tail();
    ensure!(
        status.code().is_some_and(|code| code != 0) && log.contains("TV0046"),
        "the lost folder ended by {status}:\n{log}"
    );
    system.cluster.wipe(&stock())?;
    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    let mut next = system.begin();
    (&mut next.answer).await??;
    ensure!(system.is_applied(next.txn).await?, "{} is lost", next.txn);
    wait_open(&mut system, 0).await?;
    let first = system
        .value(PARTICIPANTS[0], &pending.txn.to_string())
        .await?;
    ensure!(first.is_some(), "the first order is lost at orders");
    system.wait_unlocked().await?;
    system.wait_settled().await
}

/// Checks that without `--force` the command removes nothing and only reports the consequences.
/// Returns the participant's id.
async fn nothing_is_done_without_force(system: &System) -> anyhow::Result<String> {
    let output = system.run(&["participant", "remove", "stock"]).await?;
    ensure!(output.status == Some(2), "{output:?}");
    let plan: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let right = plan["records"] == 1 && plan["removed"] == false && plan["session"] == false;
    ensure!(right && plan["oldest_millis"].is_u64(), "{plan}");
    ensure!(output.error()?.message.contains("--force"), "{output:?}");
    let plan_again = removal(system, &["orders"]).await;
    ensure!(plan_again.is_err(), "orders is not removed without --force");
    Ok(format!("p{}", plan["participant"]))
}

/// Runs `participant remove`, which must succeed, and returns its report.
async fn removal(system: &System, line: &[&str]) -> anyhow::Result<serde_json::Value> {
    let output = system
        .run(&[&["participant", "remove"], line].concat())
        .await?;
    ensure!(output.status == Some(0), "{output:?}");
    Ok(serde_json::from_str(&output.stdout)?)
}

/// Waits until every replica reports this number of open records in its status and its metrics.
/// While a record is open, the metrics must report a transaction in doubt.
async fn wait_open(system: &mut System, count: u64) -> anyhow::Result<()> {
    let probe = async |cluster: &mut Cluster| {
        for process in replicas() {
            let status = cluster.status(&process).await;
            let status = status.map_err(|error| error.to_string())?;
            let metrics = cluster.metrics(&process).await;
            let metrics: Metrics = metrics.map_err(|error| error.to_string())?;
            let open = metrics.value("triumvir_records_open", &[]);
            let oldest = metrics.value("triumvir_oldest_in_doubt_seconds", &[]);
            let in_doubt = oldest.is_some_and(|age| age > 0.0);
            if status.open != count || open != Some(count as f64) || in_doubt != (count > 0) {
                return Err(format!(
                    "{process}: {} open, {open:?}, {oldest:?}",
                    status.open
                ));
            }
        }
        Ok(())
    };
    let waited_for = format!("{count} open records");
    Ok(system.cluster.wait_until(&waited_for, probe).await?)
}

/// Waits until the metrics report a growing age of the oldest transaction in doubt.
async fn wait_older(system: &mut System) -> anyhow::Result<()> {
    let mut before = None;
    let probe = async |cluster: &mut Cluster| {
        let metrics = cluster.metrics(&replicas()[0]).await;
        let metrics: Metrics = metrics.map_err(|error| error.to_string())?;
        let age = metrics.value("triumvir_oldest_in_doubt_seconds", &[]);
        let age = age.ok_or("no age")?;
        match *before.get_or_insert(age) {
            before if age > before => Ok(()),
            before => Err(format!("{age}, and {before} before")),
        }
    };
    let waited_for = "the age of the oldest transaction in doubt to grow";
    Ok(system.cluster.wait_until(waited_for, probe).await?)
}

/// Checks that every replica's log and status, and the description of the transaction, report the
/// removal.
async fn check_said(system: &System, txn: TxnId) -> anyhow::Result<()> {
    for process in replicas() {
        let log = std::fs::read_to_string(system.cluster.slot(&process)?.log())?;
        ensure!(
            log.contains("removed the participant for good"),
            "{process} does not log the removal:\n{log}"
        );
        let status = system.wait_status(&process).await?;
        let known = status.participants.iter().find(|p| p.name == "stock");
        ensure!(
            known.is_some_and(|known| known.removed),
            "{process}: {status:?}"
        );
    }
    let description = system.client.describe(txn).await?;
    ensure!(description.state() == State::Ended, "{description:?}");
    let branch = description
        .branches
        .iter()
        .find(|b| b.participant == "stock");
    ensure!(
        branch.is_some_and(|branch| branch.removed),
        "{description:?}"
    );
    Ok(())
}

/// Proves: a participant that confirms nothing can hold at most half of the open records. Then
/// transactions that name it are refused at once and not applied, whether it runs or not. Other
/// transactions continue. When it is back, all its records end.
#[tokio::test(flavor = "multi_thread")]
async fn an_absent_participant_holds_at_most_half_of_the_open_records() -> anyhow::Result<()> {
    let most = OPEN_MAX.to_string();
    let setup = Setup::no_timeouts()
        .long_lock_wait()
        .replicas_with(&["--open-max", &most])
        .failpoints(stock(), "participant::before-committed-sent=return(drop)");
    let mut system = System::start_with(setup).await?;
    let share = OPEN_MAX / 2;
    for _ in 0..share {
        buy(&system).await?;
    }
    wait_open(&mut system, share).await?;
    refused_for_stock(&mut system).await?;
    system.cluster.kill(&stock()).await?;
    refused_for_stock(&mut system).await?;
    for count in 0..2 * OPEN_MAX {
        let other = system.client.transaction();
        let other = other.at(PARTICIPANTS[0], put(format!("other-{count}"), "x"));
        other
            .commit()
            .await
            .context("one that does not name stock")?;
    }
    wait_open(&mut system, share).await?;
    refused_for_stock(&mut system).await?;

    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    wait_open(&mut system, 0).await?;
    buy(&system).await?;
    let bought = system.value(PARTICIPANTS[1], "bought").await?;
    let expected = Value::from(i64::try_from(share)? + 1);
    ensure!(bought == Some(expected), "{bought:?} are bought");
    system.wait_unlocked().await?;
    system.wait_settled().await
}

/// Commits a transaction at both participants.
async fn buy(system: &System) -> anyhow::Result<()> {
    let order = system.client.transaction();
    let order = order.at(PARTICIPANTS[0], put(draw_txn().to_string(), "one book"));
    order.at(PARTICIPANTS[1], add("bought", 1)).commit().await?;
    Ok(())
}

/// Checks that every replica refuses a transaction that names `stock`, and that nothing is applied.
async fn refused_for_stock(system: &mut System) -> anyhow::Result<()> {
    for process in replicas() {
        let channel = system.cluster.target(&process)?.channel();
        let mut replica = TransactionsClient::new(channel);
        let part = |name: &str| Part {
            participant: name.to_owned(),
            payload: bytes::Bytes::from_static(b"never read"),
        };
        let request = CommitRequest {
            txn: ids::txn_bytes(draw_txn()),
            parts: PARTICIPANTS.map(part).to_vec(),
            ..CommitRequest::default()
        };
        let answer = replica.commit(request).await;
        refused(answer, Code::TooManyOpen, Applied::NotApplied)?;
    }
    Ok(())
}

/// Proves: if a new data folder replaces a lost one, transactions stop waiting for the lost one without a further
/// command. The new participant has another id.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_folder_takes_the_place_of_a_lost_one() -> anyhow::Result<()> {
    let setup = Setup::no_timeouts()
        .participants_with(&["--replace-lost-folder"])
        .failpoints(
            stock(),
            "participant::before-pre-committed-forced=return(kill)",
        );
    let mut system = System::start_with(setup).await?;
    let mut pending = system.begin();
    system.wait_killed(&stock()).await?;
    (&mut pending.answer).await??;
    let id = removal_id(&system, "stock").await?;
    system.cluster.wipe(&stock())?;
    system.cluster.restart(&stock())?;
    system.cluster.wait_ready().await?;
    wait_open(&mut system, 0).await?;
    let new = removal_id(&system, "stock").await?;
    ensure!(new != id, "the id {new} was used twice");
    let removed = removal(&system, &[&id]).await?;
    ensure!(removed["removed"] == true, "{removed}");
    buy(&system).await?;
    system.wait_unlocked().await?;
    system.wait_settled().await
}

/// The id of the participant with this name.
async fn removal_id(system: &System, name: &str) -> anyhow::Result<String> {
    let output = system.run(&["participant", "remove", name]).await?;
    let plan: serde_json::Value = serde_json::from_str(&output.stdout)?;
    Ok(format!("p{}", plan["participant"]))
}

/// Proves: a running participant that is removed exits and logs the reason. New transactions that
/// name it are aborted for that reason. Clients still get the outcomes of earlier ones.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_participant_that_is_removed_ends() -> anyhow::Result<()> {
    let mut system = System::start_with(Setup::no_timeouts()).await?;
    let pending = system.begin();
    let pending = system.wait_committed(pending).await?;
    let removed = removal(&system, &["stock", "--force"]).await?;
    ensure!(removed["removed"] == true, "{removed}");
    let status = system.cluster.wait_exit(&stock()).await?;
    let log = system.cluster.slot(&stock())?.log_tail();
    ensure!(
        status.code().is_some_and(|code| code != 0) && log.contains("TV0046"),
        "it ended by {status}:\n{log}"
    );
    let next = system.begin();
    let (aborted, orders) = (next.txn.to_string(), triumvir_tests::orders());
    match next.answer.await? {
        Err(CommitError::Aborted { cause, .. }) => ensure!(cause.word() == "removed", "{cause}"),
        other => bail!("not aborted but {other:?}"),
    }
    let again = system.repeat(pending);
    again.answer.await?.context("the first, asked again")?;
    let order = system.value(PARTICIPANTS[0], &aborted).await?;
    ensure!(order.is_none(), "aborted, and orders has {order:?}");
    system.wait_unlocked_at(PARTICIPANTS[0]).await?;
    system.wait_no_doubt(&orders).await
}
