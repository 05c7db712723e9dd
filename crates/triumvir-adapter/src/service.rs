//! The service for operators. It lists the prepared transactions. If only an operator can decide
//! how a transaction ends, it carries out the operator's decision.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::sleep;
use tonic::{Request, Response, Status};
use triumvir_client::TxnId;
use triumvir_participant::{JournalReader, JournalledBranch, Unfinished, heuristic_outcome};
use triumvir_protocol::Decision;
use triumvir_transport::Origin;
use triumvir_wire::v1::prepared_work_server::{PreparedWork, PreparedWorkServer};
use triumvir_wire::{Applied, Code, Failure, ids, message, v1};

use crate::unresolved::Settled;
use crate::{Cluster, Ending, Unresolved};

/// How often the journal is checked until the operator's statement is durable.
const DURABLE_EVERY: Duration = Duration::from_millis(20);

/// What the service for operators needs from an adapter.
pub trait Adapter: Send + Sync + 'static {
    /// The adapter's cluster.
    fn cluster(&self) -> &Cluster;

    /// The participant's journal.
    fn journal(&self) -> &JournalReader;

    /// The branches for which the store does not show how they ended.
    fn unresolved(&self) -> &Unresolved;

    /// The name under which the store holds a piece of a branch.
    fn name(&self, txn: TxnId, piece: &str) -> String;

    /// Lists everything that is prepared in the store.
    fn prepared(
        &self,
    ) -> impl Future<Output = Result<Vec<v1::PreparedTransaction>, Failure>> + Send;

    /// The sessions of the store that wait behind prepared work, each with the name under which that is prepared. Not all
    /// stores can tell.
    fn waiting(
        &self,
    ) -> impl Future<Output = Result<Vec<(String, v1::WaitingSession)>, Failure>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Searches for orphans now, so that [`orphans`](Self::orphans) is up to date.
    fn search(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// The orphans that the last search found for `txn`. An orphan is a prepared transaction without
    /// a branch.
    fn orphans(&self, txn: TxnId) -> Vec<Orphan>;

    /// Commits or rolls back the orphan `name` of `txn`.
    fn finish(
        &self,
        txn: TxnId,
        name: &str,
        decision: Decision,
    ) -> impl Future<Output = Result<(), Failure>> + Send;
}

/// A prepared transaction without a branch.
#[derive(Clone, Debug)]
pub struct Orphan {
    /// The name under which it is prepared.
    pub name: String,
    /// Whether the name belongs to this participant.
    pub ours: bool,
    /// What it waits for.
    pub waits: Waits,
}

/// What a prepared transaction waits for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Waits {
    /// This event. No operator is needed.
    For(Cow<'static, str>),
    /// An operator, who must decide how it ends, for this reason.
    ForOperator(Cow<'static, str>),
}

/// Serves one adapter to operators.
#[derive(Debug)]
pub struct Operators<A>(Arc<A>);

impl<A: Adapter> Operators<A> {
    /// The service for [`Builder::serve`](triumvir_participant::Builder::serve).
    #[must_use]
    pub fn service(adapter: Arc<A>) -> PreparedWorkServer<Self> {
        PreparedWorkServer::new(Self(adapter))
    }

    /// Finishes the prepared transactions of `txn` as an operator says. `operator` is the URI in the operator's
    /// certificate, or an empty text.
    async fn settle(
        &self,
        request: v1::SettleRequest,
        operator: &str,
    ) -> Result<v1::SettleResponse, Failure> {
        let txn = ids::txn("txn", &request.txn)?;
        let ended = message::decision("decision", request.decision)?;
        if request.because.trim().is_empty() {
            return Err(Failure::new(Code::Malformed, "a reason must be given"));
        }
        if request.batch {
            let why = "a database has no batch of messages: settle it as committed or as aborted";
            return Err(Failure::new(Code::CannotBeSettled, why));
        }
        let word = match ended {
            Decision::Commit => "committed",
            Decision::Abort => "aborted",
        };
        let action = format!("settle {txn} as {word} ({})", request.because);
        self.0.cluster().report_action(operator, &action).await?;
        let by = format!("{} ({})", request.by, request.because);
        let settled = Settled {
            ended,
            by: by.clone(),
        };
        let mut finished = self.0.unresolved().settle(txn, &settled);
        if finished > 0 {
            tracing::warn!(%txn, ?ended, by, "an operator has stated how a prepared transaction ended");
            self.wait_until_ended(txn).await;
        } else {
            finished = self.finish_orphans(txn, ended, &by, request.force).await?;
        }
        Ok(v1::SettleResponse { finished })
    }

    /// Waits until the journal shows that the branch has ended. If the adapter restarted before
    /// that, the operator would have to repeat the statement.
    async fn wait_until_ended(&self, txn: TxnId) {
        let journal = self.0.journal();
        while !matches!(journal.branch(txn), Ok(branch) if branch != JournalledBranch::Live) {
            sleep(DURABLE_EVERY).await;
        }
    }

    /// Finishes the orphans of `txn` as the operator says. Returns their number.
    async fn finish_orphans(
        &self,
        txn: TxnId,
        ended: Decision,
        by: &str,
        force: bool,
    ) -> Result<u32, Failure> {
        self.0.search().await;
        let orphans = self.0.orphans(txn);
        if let Ok(JournalledBranch::Live) = self.0.journal().branch(txn) {
            return Err(still_open(txn, "the cluster's decision"));
        }
        if orphans.is_empty() {
            let what = format!("nothing of {txn} is prepared here");
            return Err(Failure::new(Code::CannotBeSettled, what));
        }
        let decided = self.outcome(txn, ended, &orphans, force).await?;
        if let Some(how) = heuristic_outcome(decided, ended, by) {
            self.0.cluster().ended_otherwise(txn, &how).await;
        }
        let mut finished = 0;
        for Orphan { name, .. } in &orphans {
            tracing::warn!(
                name,
                ?ended,
                by,
                "an operator finishes a prepared transaction"
            );
            let finish = self.0.finish(txn, name, ended);
            finish.await.map_err(|failure| match finished {
                // The database may have carried out the statement whose answer is missing.
                0 if failure.code == Code::NoAnswer => failure.with_applied(Applied::Unknown),
                0 => failure,
                _ => partly_finished(failure, finished, orphans.len()),
            })?;
            finished += 1;
        }
        Ok(finished)
    }

    /// The outcome of `txn`, if the operator may end its `orphans` as `ended`. It is `None` if the cluster has forgotten it.
    /// A transaction without a record is aborted first, so that no commit can follow.
    async fn outcome(
        &self,
        txn: TxnId,
        ended: Decision,
        orphans: &[Orphan],
        force: bool,
    ) -> Result<Option<Decision>, Failure> {
        let waits = orphans.iter().find_map(|orphan| match &orphan.waits {
            Waits::For(what) => Some(what),
            Waits::ForOperator(_) => None,
        });
        let ending = match (ended, waits) {
            (Decision::Commit, Some(what)) => return Err(still_open(txn, what)),
            (Decision::Commit, None) if !force => self.0.cluster().ending(txn).await?,
            _ => self.0.cluster().decide(txn).await?,
        };
        let why = match (ending, ended, waits) {
            (Ending::Committed | Ending::Open, _, Some(what)) => return Err(still_open(txn, what)),
            (Ending::Open, ..) => {
                "the cluster has no commit request for it, so its other parts will be rolled back"
            }
            (Ending::Aborted, Decision::Commit, _) if !force => {
                "the cluster has decided otherwise: its other parts are rolled back"
            }
            (Ending::Committed, Decision::Abort, _) if !force => {
                "the cluster has decided otherwise: its other parts are committed"
            }
            (Ending::Aborted, ..) => return Ok(Some(Decision::Abort)),
            (Ending::Committed, ..) => return Ok(Some(Decision::Commit)),
            (Ending::Expired, ..) => return Ok(None),
        };
        let detail = format!(
            "this would apply {txn} only in part, because {why}. Settle it in the same way, or accept a heuristic outcome \
             with `triumvir participant settle --force`"
        );
        Err(Failure::new(Code::CannotBeSettled, detail))
    }
}

/// The refusal to end what ends by itself.
fn still_open(txn: TxnId, what: &str) -> Failure {
    let detail = format!(
        "{txn} waits for {what}, and then ends by itself. `triumvir describe {txn}` shows what is missing"
    );
    Failure::new(Code::CannotBeSettled, detail)
}

/// Lists everything that is prepared in the store, and the branches that wait for an operator, the oldest first.
async fn list(adapter: &impl Adapter) -> Result<Vec<v1::PreparedTransaction>, Failure> {
    let mut transactions = adapter.prepared().await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
    for ((txn, piece), entry) in adapter.unresolved().all() {
        let decided = match entry.decision {
            Decision::Commit => "committed",
            Decision::Abort => "aborted",
        };
        transactions.push(v1::PreparedTransaction {
            name: adapter.name(txn, &piece),
            txn: ids::txn_bytes(txn),
            age_millis: now.saturating_sub(txn.millis()),
            waits_for: format!("the transaction is {decided}, but {}", entry.why),
            for_a_person: true,
            ..v1::PreparedTransaction::default()
        });
    }
    transactions.sort_by_key(|one| std::cmp::Reverse(one.age_millis));
    Ok(transactions)
}

/// What keeps a drained adapter from being idle: see
/// [`Resource::unfinished`](triumvir_participant::Resource::unfinished).
pub async fn unfinished(adapter: &impl Adapter) -> Vec<Unfinished> {
    let wire = |one: v1::PreparedTransaction| Unfinished {
        txn: ids::txn("txn", &one.txn).ok(),
        waits_for: one.waits_for,
        for_a_person: one.for_a_person,
    };
    match list(adapter).await {
        Ok(listed) => listed.into_iter().map(wire).collect(),
        Err(failure) => vec![Unfinished {
            txn: None,
            waits_for: format!("the database: {}", failure.detail),
            for_a_person: false,
        }],
    }
}

/// The failure of a command that has finished only some pieces of the work.
fn partly_finished(failure: Failure, finished: u32, pieces: usize) -> Failure {
    let detail = format!(
        "{finished} of {pieces} pieces are finished; {}",
        failure.detail
    );
    Failure::new(failure.code, detail).with_applied(Applied::Unknown)
}

#[tonic::async_trait]
impl<A: Adapter> PreparedWork for Operators<A> {
    async fn list_prepared(
        &self,
        request: Request<v1::ListPreparedRequest>,
    ) -> Result<Response<v1::ListPreparedResponse>, Status> {
        let mut transactions = list(&*self.0).await?;
        if request.get_ref().waiting && !transactions.is_empty() {
            let waiting = self.0.waiting().await;
            if let Err(failure) = &waiting {
                tracing::warn!(%failure, "cannot find out who waits behind prepared work");
                transactions
                    .iter_mut()
                    .for_each(|one| one.waiting_unknown = true);
            }
            for (name, session) in waiting.unwrap_or_default() {
                let mut named = transactions.iter_mut().filter(|one| one.name == name);
                if let Some(transaction) = named.next() {
                    transaction.waiting.push(session);
                }
            }
        }
        Ok(Response::new(v1::ListPreparedResponse { transactions }))
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        let origin = Origin::of(request.metadata());
        let mut request = request.into_inner();
        // The certificate is better evidence than the caller's own word.
        if let Some(caller) = origin.identity() {
            caller.name().clone_into(&mut request.by);
        }
        Ok(Response::new(
            Self::settle(self, request, origin.uri()).await?,
        ))
    }
}
