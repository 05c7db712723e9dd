//! What must hold after every fault: all processes agree on one outcome, the client got this
//! outcome, nothing is in doubt, and no lock is left.

use anyhow::{Context as _, bail, ensure};
use triumvir_client::{
    AbortCause, CommitError, Committed, Mode, Outcome, OutcomeReport, TxnId, Value, draw_txn,
};
use triumvir_testkit::{Cluster, ProcessName, ProcessSlot};

use crate::order::{BOOK, order};
use crate::{PARTICIPANTS, Pending, System};

/// The decision that the protocol must reach after a fault at a given step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Both participants apply the transaction, and the client is told *committed*.
    Commit,
    /// No participant applies the transaction, and the client is told *aborted*.
    Abort,
}

impl Decision {
    /// The decision that a client was told. Any other answer is an error.
    fn from_answer(answer: &Result<Committed, CommitError>) -> anyhow::Result<Self> {
        match answer {
            Ok(_) => Ok(Self::Commit),
            Err(CommitError::Aborted { .. }) => Ok(Self::Abort),
            Err(other) => bail!("the client got another answer: {other}"),
        }
    }
}

/// Why a participant has voted NO.
pub fn vote_no(ended: Result<Committed, CommitError>) -> anyhow::Result<AbortCause> {
    match ended {
        Err(CommitError::Aborted {
            cause: cause @ AbortCause::No { .. },
            ..
        }) => Ok(cause),
        other => bail!("{other:?}"),
    }
}

impl System {
    /// Restarts all processes that do not run, and checks that everyone agrees on the expected
    /// decision: the waiting client, a client that repeats the call, every replica and both stores.
    /// Then checks that nothing is left in doubt or locked. The transaction must be the first on
    /// these stores.
    pub async fn check_outcome(
        &mut self,
        pending: Pending,
        expected: Decision,
    ) -> anyhow::Result<()> {
        let Pending { txn, mode, answer } = pending;
        self.restart_missing().await?;
        let answered = Decision::from_answer(&answer.await?)?;
        ensure!(
            answered == expected,
            "the client was told {answered:?}, not {expected:?}"
        );
        self.wait_unlocked().await?;
        let applied = self.is_applied(txn).await?;
        ensure!(
            applied == (expected == Decision::Commit),
            "applied: {applied}, but the expected decision is {expected:?}"
        );
        // A transaction that was aborted because of a NO has no record. This call creates one. It
        // cannot change a decision.
        let decided = self.client.decide(txn).await?;
        check_report("asked to decide, the leader", &decided, expected)?;
        self.wait_settled().await?;
        for replica in self.cluster.replicas() {
            // A follower answers from its own state once it has applied the outcome.
            let report = self.outcome_at(replica.name(), txn).await?;
            check_report(replica.name(), &report, expected)?;
        }
        let repeated = order(&self.client, txn, mode).commit().await;
        let repeated = Decision::from_answer(&repeated).context("asked again")?;
        ensure!(
            repeated == expected,
            "asked again, the client was told {repeated:?}"
        );
        self.check_next(txn, mode, expected).await
    }

    /// Commits the first order and runs all checks on it. Tests of refused requests end with this.
    pub async fn check_commit(mut self) -> anyhow::Result<()> {
        let pending = self.begin();
        let pending = self.wait_committed(pending).await?;
        self.check_outcome(pending, Decision::Commit).await
    }

    /// Waits until no process has an open or undecided transaction and all replicas have the same
    /// number of outcomes. Checks that no log contains an alarm or a panic.
    pub async fn wait_settled(&mut self) -> anyhow::Result<()> {
        self.wait_settled_despite(&[]).await
    }

    /// Like [`System::wait_settled`], but these `alarms` are right.
    pub async fn wait_settled_despite(&mut self, alarms: &[&str]) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| settled(cluster).await;
        self.cluster
            .wait_until("nothing to be in doubt", probe)
            .await?;
        for slot in self.cluster.slots() {
            let log = std::fs::read_to_string(slot.log())?;
            let line = log
                .lines()
                .filter(|line| !alarms.iter().any(|alarm| line.contains(alarm)))
                .find(|line| ["ALARM", "panicked"].iter().any(|word| line.contains(word)));
            ensure!(line.is_none(), "{}: {line:?}", slot.name());
        }
        Ok(())
    }

    /// Waits until a participant has received a request of a deposed leader.
    pub async fn wait_late_requests(&mut self) -> anyhow::Result<()> {
        let probe = async |cluster: &mut Cluster| {
            for process in cluster.participants().map(ProcessSlot::name) {
                let metrics = cluster.metrics(process).await;
                let metrics = metrics.map_err(|error| error.to_string())?;
                let late = metrics.value("triumvir_participant_late_requests_total", &[]);
                if late.is_some_and(|late| late > 0.0) {
                    return Ok(());
                }
            }
            Err("no participant has received one".to_owned())
        };
        let waited_for = "a request of a former leader to arrive";
        Ok(self.cluster.wait_until(waited_for, probe).await?)
    }

    /// Waits until a participant has no branch in doubt.
    pub async fn wait_no_doubt(&mut self, process: &ProcessName) -> anyhow::Result<()> {
        let waited_for = format!("{process} to have nothing in doubt");
        let probe = async |cluster: &mut Cluster| no_doubt(cluster, process).await;
        Ok(self.cluster.wait_until(&waited_for, probe).await?)
    }

    /// Checks that a new transaction can write the same keys and finds the expected values.
    async fn check_next(&self, txn: TxnId, mode: Mode, expected: Decision) -> anyhow::Result<()> {
        let before = i64::from(expected == Decision::Commit);
        let next = order(&self.client, draw_txn(), mode).at(
            PARTICIPANTS[0],
            triumvir_client::put(txn.to_string(), "another book"),
        );
        next.commit()
            .await
            .context("a transaction on the same keys")?;
        let order = self.value(PARTICIPANTS[0], &txn.to_string()).await?;
        ensure!(
            order == Some(Value::from("another book")),
            "then orders has {order:?}"
        );
        let stock = self.value(PARTICIPANTS[1], BOOK).await?;
        ensure!(
            stock == Some(Value::from(before + 1)),
            "then stock has {stock:?}"
        );
        Ok(())
    }
}

async fn settled(cluster: &Cluster) -> Result<(), String> {
    let mut outcomes = Vec::new();
    for process in cluster.replicas().map(ProcessSlot::name) {
        let status = cluster
            .status(process)
            .await
            .map_err(|error| error.to_string())?;
        if status.open > 0 || status.undecided > 0 || status.oldest_in_doubt_millis.is_some() {
            return Err(format!(
                "{process}: {} open, {} undecided",
                status.open, status.undecided
            ));
        }
        outcomes.push(status.ended);
    }
    if outcomes.iter().any(|count| *count != outcomes[0]) {
        return Err(format!("outcomes by replica: {outcomes:?}"));
    }
    for process in cluster.participants().map(ProcessSlot::name) {
        no_doubt(cluster, process).await?;
    }
    for process in cluster.replicas().map(ProcessSlot::name) {
        no_hosted_doubt(cluster, process).await?;
    }
    Ok(())
}

/// Checks the copies that a replica hosts. A standby has no such gauge, or NaN.
async fn no_hosted_doubt(cluster: &Cluster, replica: &ProcessName) -> Result<(), String> {
    let metrics = cluster.metrics(replica).await;
    let metrics = metrics.map_err(|error| error.to_string())?;
    let gauge = "triumvir_participant_branches_in_doubt";
    for name in metrics.label_values(gauge, "participant") {
        let in_doubt = metrics.value(gauge, &[("participant", &name), ("side", "participant")]);
        if in_doubt.is_some_and(|in_doubt| in_doubt > 0.0) {
            return Err(format!(
                "{name} in {replica}: {in_doubt:?} branches in doubt"
            ));
        }
    }
    Ok(())
}

async fn no_doubt(cluster: &Cluster, process: &ProcessName) -> Result<(), String> {
    let metrics = cluster.metrics(process).await;
    let metrics = metrics.map_err(|error| error.to_string())?;
    match metrics.value("triumvir_participant_branches_in_doubt", &[]) {
        Some(0.0) => Ok(()),
        in_doubt => Err(format!("{process}: {in_doubt:?} branches in doubt")),
    }
}

fn check_report(
    process: impl std::fmt::Display,
    report: &OutcomeReport,
    expected: Decision,
) -> anyhow::Result<()> {
    let said = match report.outcome {
        Some(Outcome::Committed) => Some(Decision::Commit),
        Some(Outcome::Aborted(_)) => Some(Decision::Abort),
        None => None,
    };
    ensure!(
        said == Some(expected),
        "{process} reports {report:?}, not {expected:?}"
    );
    Ok(())
}
