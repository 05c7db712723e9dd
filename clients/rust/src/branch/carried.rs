//! A branch whose vote this process carries. The statements are the cluster's. See docs/internals/carried-votes.md.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_client::TxnId;
use triumvir_wire::v1::CarriedStatements;

use super::Branch;
use crate::Error;
use crate::driver::{Cause, Session};

/// After this time, the adapter commits instead.
const STATEMENT_MAX: Duration = Duration::from_secs(1);

/// The statements for one branch, each group as one message.
pub(crate) struct Script {
    vote: String,
    unproved: String,
    vote_unproved: String,
    accept: String,
    commit: String,
}

/// Why a vote is not proved.
pub(crate) enum Unproved {
    /// The offer does not hold in this database, or no longer.
    Offer(String),
    /// The session could not insert the marker.
    Marker(String),
}

/// A prepared branch. Dropping it leaves the work to the adapter.
pub(crate) struct Voted {
    session: Option<Box<dyn Session>>,
    script: Script,
    pub(crate) unproved: Option<Unproved>,
}

impl Script {
    pub(crate) fn new(offer: &CarriedStatements, txn: TxnId, voters: &str) -> Self {
        let txn = txn.to_string();
        let fill = |statement: &str| statement.replace("{txn}", &txn).replace("{voters}", voters);
        Self {
            vote: fill(&offer.vote.join("; ")),
            unproved: offer.unproved.clone(),
            vote_unproved: fill(&offer.vote_unproved.join("; ")),
            accept: fill(&offer.accept),
            commit: fill(&offer.commit.join("; ")),
        }
    }
}

impl Branch {
    /// Like [`Self::prepare`], but it keeps the connection.
    pub(crate) async fn vote(mut self, script: Script) -> Result<Voted, Error> {
        self.check_work().await?;
        let statements = format!("{}; {}", self.dialect.before_vote(&self.terms), script.vote);
        let mut session = self.session.take().expect("each end consumes the branch");
        let unproved = match session.execute(&statements).await {
            Ok(()) => None,
            Err(error) => Some(match Cause::of(&error, self.classify) {
                Some(Cause::State(code)) if code == script.unproved => Unproved::offer(),
                Some(Cause::Number(code)) if code.to_string() == script.unproved => {
                    Unproved::offer()
                }
                Some(Cause::State(_))
                    if !script.vote_unproved.is_empty()
                        && session.execute(&script.vote_unproved).await.is_ok() =>
                {
                    Unproved::Marker(format!("the marker was refused: {error}"))
                }
                _ => return Err(self.explain(error)),
            }),
        };
        Ok(Voted {
            session: Some(session),
            script,
            unproved,
        })
    }
}

impl Unproved {
    fn offer() -> Self {
        Self::Offer("the connection has not found the adapter's lock, or the server's settings have changed".to_owned())
    }
}

impl Voted {
    /// Whether its commit is its acceptance. Such work stays with its session until that ends.
    pub(crate) fn accepts_by_committing(&self) -> bool {
        self.script.accept.is_empty()
    }

    pub(crate) async fn accept(&mut self) -> bool {
        self.run(self.script.accept.clone()).await
    }

    pub(crate) async fn commit(mut self) -> bool {
        let commit = std::mem::take(&mut self.script.commit);
        if !self.accepts_by_committing() {
            // COMMIT PREPARED must be alone in its message, and a driver may add to the last one.
            return self.run(commit).await;
        }
        let Some(session) = self.session.take() else {
            return false;
        };
        matches!(
            timeout(STATEMENT_MAX, session.end(&commit)).await,
            Ok(Ok(()))
        )
    }

    /// After a failure, the connection is closed.
    async fn run(&mut self, statement: String) -> bool {
        let Some(mut session) = self.session.take() else {
            return false;
        };
        let ran = timeout(STATEMENT_MAX, session.execute(&statement)).await;
        self.session = matches!(ran, Ok(Ok(()))).then_some(session);
        self.session.is_some()
    }
}

impl Drop for Voted {
    fn drop(&mut self) {
        if let Some(session) = self
            .session
            .take()
            .filter(|_| !self.accepts_by_committing())
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(timeout(STATEMENT_MAX, session.end("")));
        }
    }
}
