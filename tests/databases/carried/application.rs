//! An application that carries its votes one step at a time, with the cluster's statements.

use anyhow::ensure;
use triumvir_client::{
    Applied, Branch, Client, CommitError, Committed, Transaction, TxnId, draw_txn, prepared,
};
use triumvir_mariadb::Console;
use triumvir_tests::{PARTICIPANTS, wait};
use triumvir_wire::v1::{CarriedStatements, CarriedVotes};

use super::rig::Rig;
use crate::databases::mariadb::depot;

/// Each is named after what is done when it has succeeded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Step {
    OneVote,
    Votes,
    Record,
    OneCommit,
    Commits,
}

pub(super) const STEPS: [Step; 5] = [
    Step::OneVote,
    Step::Votes,
    Step::Record,
    Step::OneCommit,
    Step::Commits,
];

pub(super) struct Application {
    pub(super) txn: TxnId,
    client: Client,
    pub(super) sessions: Vec<Console>,
    pub(super) offers: Vec<CarriedStatements>,
    /// The last step that has succeeded.
    pub(super) done: Option<Step>,
}

impl Application {
    /// Does the work in both databases.
    pub(super) async fn begin(rig: &Rig, offers: Vec<CarriedStatements>) -> anyhow::Result<Self> {
        let (txn, mut sessions) = (draw_txn(), Vec::new());
        for (at, url) in rig.urls.iter().enumerate() {
            let first = Branch::mysql(PARTICIPANTS[at], txn).first.join("; ");
            let mut session = depot::session(url).await?;
            session
                .rows(&format!("{first}; insert into done values ('{txn}')"))
                .await?;
            sessions.push(session);
        }
        let client = rig.system.client.clone();
        Ok(Self {
            txn,
            client,
            sessions,
            offers,
            done: None,
        })
    }

    /// An application that has come as far as `last`. On a busy machine, the adapters may take earlier ones for dead.
    pub(super) async fn at(rig: &Rig, last: Step) -> anyhow::Result<Self> {
        let attempt = async || {
            let mut application = Self::begin(rig, rig.wait_offers().await?).await?;
            let went = application.go_to(last).await;
            if went.is_err() {
                application.sessions.clear();
                rig.wait_end(application.txn).await?;
            }
            Ok(went.map(|()| application))
        };
        wait(&format!("an application at {last:?}"), attempt).await
    }

    /// Sends a group of the statements for the participant `at`, in one message.
    pub(super) async fn send(
        &mut self,
        at: usize,
        group: fn(&CarriedStatements) -> String,
    ) -> anyhow::Result<()> {
        let statements = group(&self.offers[at]).replace("{txn}", &self.txn.to_string());
        let statements =
            statements.replace("{voters}", &CarriedVotes::new(&self.offers, true).voters);
        Ok(self.sessions[at].rows(&statements).await.map(drop)?)
    }

    pub(super) async fn vote(&mut self, at: usize) -> anyhow::Result<()> {
        self.send(at, |offer| offer.vote.join("; ")).await
    }

    /// Takes the steps that are left up to `last`, and stops at the first failure.
    pub(super) async fn go_to(&mut self, last: Step) -> anyhow::Result<()> {
        let done = self.done;
        for step in STEPS
            .into_iter()
            .filter(|step| Some(*step) > done && *step <= last)
        {
            match step {
                Step::OneVote => self.vote(0).await?,
                Step::Votes => self.vote(1).await?,
                Step::Record => {
                    let recorded = self
                        .client
                        .record_votes(self.request(true), (self.txn, self.txn))
                        .await;
                    ensure!(recorded == Applied::Applied, "{recorded:?}");
                }
                Step::OneCommit => self.send(1, |offer| offer.commit.join("; ")).await?,
                Step::Commits => self.send(0, |offer| offer.commit.join("; ")).await?,
            }
            self.done = Some(step);
        }
        Ok(())
    }

    /// Whether the commit is chosen because of its own statements.
    pub(super) fn has_accepted(&self) -> bool {
        self.done >= Some(Step::OneCommit)
    }

    pub(super) fn request(&self, proved: bool) -> Transaction {
        let [orders, stock] = PARTICIPANTS;
        let request = self
            .client
            .transaction()
            .id(self.txn)
            .at(orders, prepared())
            .at(stock, prepared());
        let why = if proved { "" } else { "it is a test" };
        request.votes(
            Some(CarriedVotes::new(&self.offers, proved)),
            why.to_owned(),
        )
    }

    /// Leaves the rest to the adapters, and waits until they have applied it.
    pub(super) async fn hand_over(&mut self, proved: bool) -> Result<Committed, CommitError> {
        self.sessions.clear();
        self.request(proved).commit().await
    }
}
