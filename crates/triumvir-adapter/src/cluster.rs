//! What an adapter asks the cluster and tells it, beyond the commit protocol.

mod losses;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::time::sleep;
use triumvir_client::{BuildError, Client, Failure, Outcome, OutcomeReport, Outside, State, TxnId};
use triumvir_participant::Config;
use triumvir_protocol::{Digest, Record};
use triumvir_transport::CredentialsError;
use triumvir_wire::{Code, v1};

const RETRY: Duration = Duration::from_secs(1);

/// The cluster of one participant.
#[derive(Clone, Debug)]
pub struct Cluster {
    client: Client,
    name: String,
    participant: String,
    started: Instant,
}

/// How a transaction ended, by the records of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ending {
    /// It is committed.
    Committed,
    /// It is aborted, and can never commit.
    Aborted,
    /// The cluster has forgotten it, or it never existed and can no longer begin.
    Expired,
    /// It has not ended.
    Open,
}

/// What the cluster has recorded about a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Recorded {
    /// The participant has voted YES, under its current id or under the id of a lost data folder. The transaction
    /// may commit, and the participant has not confirmed its end.
    pub voted: bool,
    /// The transaction is aborted. This is then true for every transaction with this id, whatever its
    /// content.
    pub aborted: bool,
    /// The transaction is committed.
    pub committed: bool,
}

/// Creates the metrics that alerts watch, so that each alert sees the change from 0.
pub fn create_metrics() {
    metrics::gauge!("triumvir_adapter_up").set(0.0);
    metrics::gauge!("triumvir_adapter_for_a_person").set(0.0);
    metrics::counter!("triumvir_adapter_errors_total").increment(0);
    metrics::counter!("triumvir_adapter_maybe_lost_total").increment(0);
    metrics::counter!("triumvir_participant_ended_otherwise_total").increment(0);
}

impl Cluster {
    /// The cluster `name`, which `client` reaches, as `participant` sees it.
    #[must_use]
    pub fn new(client: Client, name: &str, participant: &str) -> Self {
        Self {
            client,
            name: name.to_owned(),
            participant: participant.to_owned(),
            started: Instant::now(),
        }
    }

    /// The cluster of a participant with these settings.
    ///
    /// # Errors
    ///
    /// The address of a replica is invalid, or the participant's certificate cannot be used.
    pub fn of<E: From<BuildError> + From<CredentialsError>>(
        participant: &Config,
    ) -> Result<Self, E> {
        let client = Client::builder()
            .replicas(&participant.replicas)
            .credentials(participant.credentials()?);
        let client = client.build()?;
        Ok(Self::new(client, &participant.cluster, &participant.name))
    }

    /// The name of the participant.
    pub(crate) fn participant(&self) -> &str {
        &self.participant
    }

    /// The calls about outside resources.
    pub(crate) fn outside(&self) -> Outside<'_> {
        self.client.outside()
    }

    /// The id of the cluster, and for how long its leader has led.
    pub(crate) async fn id_and_lead(&self) -> Result<(String, Duration), Failure> {
        let status = self.client.newest_status().await?;
        let led = status.leading_millis.filter(|_| status.unready.is_empty());
        let led = Duration::from_millis(led.unwrap_or_default());
        Ok((status.cluster_id, led))
    }

    /// Whether the cluster answers.
    pub async fn answers(&self) -> bool {
        self.ending(triumvir_client::draw_txn()).await.is_ok()
    }

    /// For how long the cluster has had a participant of this name, which it registered at `name_since` by its own
    /// clock. Compare this with ages only, because the clock of a store may differ.
    pub async fn name_age(&self, name_since: SystemTime) -> Duration {
        self.ages(name_since).await.0
    }

    /// [`name_age`](Self::name_age), and for how long the leader has led, if one has answered. A replica that hangs
    /// does not delay this.
    pub(crate) async fn ages(&self, name_since: SystemTime) -> (Duration, Option<Duration>) {
        let status = self.client.newest_status().await.ok();
        let now = status.as_ref().map(|status| status.clock_millis);
        let led = status.filter(|status| status.unready.is_empty());
        let led = led.and_then(|status| status.leading_millis);
        let now = UNIX_EPOCH + Duration::from_millis(now.unwrap_or_default());
        let age = now.duration_since(name_since).unwrap_or_default();
        // The clock of the cluster may have been set back.
        (
            age.max(self.started.elapsed()),
            led.map(Duration::from_millis),
        )
    }

    /// Whether the cluster has a participant `name`. True if no replica answers.
    pub async fn has_participant(&self, name: &str) -> bool {
        let replicas = self.client.status().await;
        let mut known = replicas.iter().filter_map(|one| one.status.as_ref().ok());
        let has =
            |status: &v1::StatusResponse| status.participants.iter().any(|one| one.name == name);
        known.clone().next().is_none() || known.any(has)
    }

    /// How `txn` ended. Changes nothing.
    ///
    /// # Errors
    ///
    /// The cluster does not answer.
    pub async fn ending(&self, txn: TxnId) -> Result<Ending, Failure> {
        ended(self.client.outcome(txn).await)
    }

    /// How `txn` ended. If the cluster has no record of it, it records that the transaction is
    /// aborted.
    ///
    /// # Errors
    ///
    /// The cluster does not answer.
    pub async fn decide(&self, txn: TxnId) -> Result<Ending, Failure> {
        ended(self.client.decide(txn).await)
    }

    /// Whether `txn` is the attempt of a saga that still has time.
    pub(crate) async fn is_live_attempt(&self, txn: Option<TxnId>) -> bool {
        let Some(txn) = txn else { return false };
        let described = self.client.describe(txn).await;
        described.is_ok_and(|one| one.attempt_millis > 0 && one.state() == State::NoRecord)
    }

    /// Whether the cluster says that `digest` is the content of `txn`.
    pub(crate) async fn has_digest(&self, txn: TxnId, digest: Digest) -> bool {
        let described = self.client.describe(txn).await;
        described.is_ok_and(|one| *one.digest == digest.0)
    }

    /// What the cluster has recorded about `txn`.
    ///
    /// # Errors
    ///
    /// The cluster does not answer.
    pub async fn recorded(&self, txn: TxnId) -> Result<Recorded, Failure> {
        let described = self.client.describe(txn).await?;
        let outcome = described.outcome.as_ref();
        let is = |decision| outcome.is_some_and(|outcome| outcome.decision() == decision);
        let abort = is(v1::Decision::Abort);
        let may_commit = match described.state() {
            State::Voting | State::Proposed | State::Recorded | State::Committed => true,
            State::Ended => !abort,
            _ => false,
        };
        let mut branches = described.branches.iter();
        let voted = |one: &v1::Branch| {
            one.participant == self.participant
                && matches!(one.state.as_str(), "yes" | "pre-committed")
        };
        Ok(Recorded {
            voted: may_commit && branches.any(voted),
            aborted: abort && described.state() == State::Ended,
            committed: is(v1::Decision::Commit),
        })
    }

    /// Raises an alarm that the branch of `txn` ended contrary to the decision, and returns once the
    /// cluster has recorded this. Only then may the participant confirm the decision.
    pub async fn ended_otherwise(&self, txn: TxnId, how: &str) {
        metrics::counter!("triumvir_participant_ended_otherwise_total").increment(1);
        tracing::error!(%txn, how, "ALARM: a branch ended contrary to the decision");
        self.report(txn, how).await;
    }

    /// Reports that work of `txn` is about to be undone although the transaction is committed, because the work is
    /// not part of it. Returns once the cluster has recorded this, so that clients hear it.
    pub async fn report_undone(&self, txn: TxnId, how: &str) {
        tracing::warn!(%txn, how, "rolling back prepared work on which this participant has not voted: its transaction is committed without it");
        self.report(txn, how).await;
    }

    async fn report(&self, txn: TxnId, how: &str) {
        let how = Record::cut(how);
        let report = || {
            self.client
                .report_ended_otherwise(&self.name, &self.participant, txn, how)
        };
        while let Err(failure) = report().await {
            tracing::warn!(%txn, %failure, "the cluster has not recorded yet how the prepared work ends; trying again");
            sleep(RETRY).await;
        }
    }

    /// Records in the cluster's log what an operator asks this participant to do. `by` is the URI in the operator's
    /// certificate, or an empty text.
    ///
    /// # Errors
    ///
    /// The cluster does not answer.
    #[doc(hidden)]
    pub async fn report_action(&self, by: &str, action: &str) -> Result<(), Failure> {
        let (cluster, participant) = (&self.name, &self.participant);
        let action = format!("at {participant}: {action}");
        self.client
            .report_action(cluster, participant, by, &action)
            .await
    }
}

fn ended(answer: Result<OutcomeReport, Failure>) -> Result<Ending, Failure> {
    match answer {
        Ok(report) => Ok(match (report.outcome, report.state) {
            (Some(Outcome::Committed), _) => Ending::Committed,
            (Some(Outcome::Aborted(_)), _) => Ending::Aborted,
            (None, State::Expired) => Ending::Expired,
            (None, _) => Ending::Open,
        }),
        // The id is too far in the future, because the clock of its machine was wrong: the transaction cannot be
        // committed now, and it never was.
        Err(failure) if failure.code == Code::IdAhead => Ok(Ending::Expired),
        Err(failure) => Err(failure),
    }
}
