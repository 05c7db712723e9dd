//! A branch in MariaDB whose vote this process carries. The statements are the cluster's.
//! See docs/internals/carried-votes.md.

use std::time::Duration;

use tokio::time::timeout;
use triumvir_client::TxnId;
use triumvir_wire::v1::CarriedStatements;

use super::Branch;
use super::mysql::RESTORE;
use crate::Error;
use crate::driver::{Cause, Session};

/// After this time, the adapter commits instead.
const STATEMENT_MAX: Duration = Duration::from_secs(1);

/// The statements for one branch, each group as one message.
pub(crate) struct Script {
    vote: String,
    unproved: String,
    commit: String,
}

/// A prepared branch. Dropping it closes the connection, which leaves the work to the adapter.
pub(crate) struct Voted {
    session: Box<dyn Session>,
    commit: String,
    pub(crate) is_proved: bool,
}

impl Script {
    pub(crate) fn new(offer: &CarriedStatements, txn: TxnId, voters: &str) -> Self {
        let txn = txn.to_string();
        let fill = |statement: &str| statement.replace("{txn}", &txn).replace("{voters}", voters);
        Self {
            vote: fill(&offer.vote.join("; ")),
            unproved: offer.unproved.clone(),
            commit: fill(&offer.commit.join("; ")),
        }
    }
}

impl Branch {
    /// Like [`Self::prepare`], but it keeps the connection.
    pub(crate) async fn vote(mut self, script: Script) -> Result<Voted, Error> {
        self.check_work().await?;
        let statements = format!("{RESTORE}; {}", script.vote);
        let mut session = self.session.take().expect("each end consumes the branch");
        let is_proved = match session.execute(&statements).await {
            Ok(()) => true,
            Err(error) => match Cause::of(&error, self.classify) {
                Some(Cause::Number(code)) if code.to_string() == script.unproved => false,
                _ => return Err(self.explain(error)),
            },
        };
        Ok(Voted {
            session,
            commit: script.commit,
            is_proved,
        })
    }
}

impl Voted {
    /// Whether the work is committed for certain. After a failure, the connection is closed.
    pub(crate) async fn commit(self) -> bool {
        let ended = timeout(STATEMENT_MAX, self.session.end(&self.commit)).await;
        matches!(ended, Ok(Ok(())))
    }
}
