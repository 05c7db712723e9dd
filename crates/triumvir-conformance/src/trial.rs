//! What the tests do: transactions that stop at a chosen step, crashes, and looks at the data.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use triumvir_client::{
    AbortCause, Client, CommitError, Committed, Mode, TxnId, Wait, draw_txn, payload,
};
use triumvir_testkit::{Cluster, ClusterConfig, Encryption};

use crate::branch::{Step, Vote};
use crate::participant::{Participant, STEP_MAX};
use crate::relay::Relay;
use crate::stop::{Kept, Stop};
use crate::subject::Subject;

/// The pause before refused work is tried again.
pub(crate) const RETRY: Duration = Duration::from_millis(100);
/// How long a reader may wait for undecided data. Longer waits count as *not visible*.
const LOOK_MAX: Duration = Duration::from_secs(5);

/// A cluster, and the participant under test.
///
/// The tests change numbers that are 0 at first, and to which each transaction adds 1.
pub(crate) struct Trial {
    pub(crate) subject: Subject,
    pub(crate) participant: Participant,
    pub(crate) relay: Relay,
    pub(crate) client: Client,
    /// What was done since the test began, for the report.
    pub(crate) done: Vec<String>,
    cluster: Cluster,
    /// Different in every run, because the data of earlier runs may still be there.
    run: String,
    participants: u32,
    numbers: u32,
}

/// A transaction that the cluster was asked to commit.
pub(crate) struct Asked {
    pub(crate) txn: TxnId,
    pub(crate) number: String,
    commit: JoinHandle<Result<Committed, CommitError>>,
}

/// What crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Crash {
    Process,
    Store,
}

impl Trial {
    /// Starts a cluster and the participant.
    pub(crate) async fn start(subject: Subject) -> anyhow::Result<Self> {
        let program = std::env::current_exe().context("finding the binary")?;
        let mut config = ClusterConfig::new(program);
        config.name = "triumvir".to_owned();
        config.encryption = Encryption::None;
        config.replicas = 1;
        // A store may take any time to start again.
        let patience = ["--vote-timeout", "1h", "--away-after", "1h"];
        config.replica_args = patience.map(Into::into).to_vec();
        let cluster = Cluster::start(config).await?;
        let replica = cluster.addresses()[0];
        let relay = Relay::start(replica).await?;
        let client = Client::builder().replicas([replica.to_string()]);
        let client = client.timeout(STEP_MAX).build()?;
        let run = format!("{:08x}", draw_txn().as_u128() as u32);
        let folder = cluster.folder().join("participant");
        let trial = Self {
            participant: Participant::new("conformance".to_owned(), folder, relay.address)?,
            subject,
            relay,
            client,
            done: Vec::new(),
            cluster,
            run,
            participants: 0,
            numbers: 0,
        };
        if let Some(setup) = &trial.subject.setup {
            trial.participant.run(setup).await?;
        }
        Ok(trial)
    }

    /// Starts another participant, with an empty data folder.
    pub(crate) async fn renew(&mut self) -> Kept {
        self.participant.kill().await?;
        self.participants += 1;
        let name = format!("conformance-{}-{}", self.run, self.participants);
        let folder = self.cluster.folder().join(&name);
        self.participant = Participant::new(name, folder, self.relay.address)?;
        self.start_participant().await
    }

    /// Keeps the participant's folders and logs after the end.
    pub(crate) fn keep_files(&mut self) {
        self.cluster.keep();
    }

    /// Notes what was done, for the report.
    pub(crate) fn note(&mut self, done: impl Into<String>) {
        self.done.push(done.into());
    }

    /// An number that no transaction has changed yet.
    pub(crate) fn number(&mut self) -> String {
        self.numbers += 1;
        format!("x{}-{:03}", self.run, self.numbers)
    }

    /// Sends a commit request. The relay withholds the messages from `hold` on.
    pub(crate) fn send(
        &self,
        txn: TxnId,
        work: &str,
        number: &str,
        mode: Mode,
        hold: Option<Step>,
    ) -> Asked {
        self.relay.follow(txn, hold);
        let work = work.replace("{id}", number).into_bytes();
        let transaction = self.client.transaction().fresh_id(txn).mode(mode);
        let transaction = transaction.wait(Wait::Decided);
        let transaction = transaction.at(&self.participant.name, payload(work));
        Asked {
            txn,
            number: number.to_owned(),
            commit: tokio::spawn(transaction.commit()),
        }
    }

    /// Has the participant vote YES on work that adds 1 to `number`. The cluster does not learn of
    /// the vote yet.
    pub(crate) async fn prepare(&mut self, number: &str) -> Result<Asked, Stop> {
        let until = Instant::now() + STEP_MAX;
        loop {
            let work = self.subject.add.clone();
            let asked = self.send(draw_txn(), &work, number, Mode::TwoPhase, Some(Step::Vote));
            match self.vote(&asked).await? {
                Vote::Yes => {
                    self.note(format!("{number}: the participant voted YES"));
                    return Ok(asked);
                }
                // It may still be connecting to its store.
                Vote::No(_) if Instant::now() < until => {
                    self.relay.hold(asked.txn, None);
                    sleep(RETRY).await;
                }
                vote => {
                    let expected = format!("{number}: the participant votes YES");
                    return Err(Stop::broken(expected, format!("it voted {vote}")));
                }
            }
        }
    }

    /// Waits for the vote.
    pub(crate) async fn vote(&mut self, asked: &Asked) -> Result<Vote, Stop> {
        let vote = self.relay.wait(asked.txn, |branch| branch.vote.clone());
        let expected = format!("{}: the participant votes", asked.number);
        self.participant.expect(&expected, vote).await
    }

    /// Waits until the relay withholds a message of this step.
    pub(crate) async fn reach(&mut self, asked: &Asked, step: Step) -> Kept {
        let at = self
            .relay
            .wait(asked.txn, |branch| branch.is_at(step).then_some(()));
        let expected = format!("{}: the transaction comes to {step:?}", asked.number);
        self.participant.expect(&expected, at).await
    }

    /// Commits a transaction on which the participant has voted YES.
    pub(crate) async fn commit(&mut self, asked: Asked) -> Kept {
        let number = asked.number.clone();
        self.note(format!("{number}: the cluster committed the transaction"));
        match self.outcome(asked).await? {
            None => Ok(()),
            Some(cause) => {
                let expected = format!("{number}: the transaction commits");
                Err(Stop::broken(expected, format!("it is aborted: {cause}")))
            }
        }
    }

    /// Aborts a transaction.
    pub(crate) async fn abort(&mut self, asked: &Asked) -> Kept {
        let (txn, number) = (asked.txn, &asked.number);
        self.note(format!("{number}: the cluster aborted the transaction"));
        let aborted = self.client.abort_at(txn, [&self.participant.name]).await;
        aborted.context("aborting a transaction")?;
        // The participant must get the abort before everything that is withheld.
        let answered = self.relay.wait(txn, |branch| {
            let refused = matches!(branch.vote, Some(Vote::No(_)));
            (branch.has_ended || refused || branch.is_at(Step::End)).then_some(())
        });
        let expected = format!("{number}: the participant answers the abort");
        self.participant.expect(&expected, answered).await?;
        self.relay.hold(txn, None);
        self.wait_ended(txn, number).await
    }

    /// Stops withholding messages, and waits until the transaction has ended everywhere. Returns
    /// the cause if it is aborted.
    pub(crate) async fn outcome(&mut self, asked: Asked) -> Result<Option<AbortCause>, Stop> {
        let Asked {
            txn,
            number,
            mut commit,
        } = asked;
        self.relay.hold(txn, None);
        let expected = format!("{number}: the transaction ends");
        let ended = self.participant.expect(&expected, &mut commit).await?;
        match ended.context("the client has stopped")? {
            Ok(_) => {
                self.wait_ended(txn, &number).await?;
                Ok(None)
            }
            Err(CommitError::Aborted { cause, .. }) => Ok(Some(cause)),
            Err(error) => Err(Stop::broken(expected, error.to_string())),
        }
    }

    /// Waits until the cluster knows that the participant has carried out the outcome. After the vote
    /// READ there is nothing to carry out.
    pub(crate) async fn wait_ended(&mut self, txn: TxnId, number: &str) -> Kept {
        let ended = self.relay.wait(txn, |branch| {
            (branch.has_ended || branch.vote == Some(Vote::Read)).then_some(())
        });
        let expected = format!("{number}: the participant confirms the outcome");
        self.participant.expect(&expected, ended).await
    }

    /// Adds 1 to the number in a transaction of its own. Repeats it while the data is locked.
    pub(crate) async fn add(&mut self, number: &str) -> Kept {
        self.note(format!("{number}: a transaction adds 1"));
        let until = Instant::now() + STEP_MAX;
        loop {
            let work = self.subject.add.clone();
            let asked = self.send(draw_txn(), &work, number, Mode::TwoPhase, None);
            match self.outcome(asked).await? {
                None => return Ok(()),
                Some(_) if Instant::now() < until => sleep(RETRY).await,
                Some(cause) => {
                    let expected =
                        format!("{number}: no lock is left, and the transaction commits");
                    return Err(Stop::broken(expected, format!("it is aborted: {cause}")));
                }
            }
        }
    }

    /// Checks the value of a number in the store.
    pub(crate) async fn check(&mut self, number: &str, expected: u64) -> Kept {
        let until = Instant::now() + Duration::from_secs(self.subject.late);
        let mut seen = self.count(number).await?;
        while seen < expected && Instant::now() < until {
            sleep(RETRY).await;
            seen = self.count(number).await?;
        }
        if seen == expected {
            return Ok(());
        }
        let text = |value| format!("{number} is {value}");
        Err(Stop::broken(text(expected), text(seen)))
    }

    async fn count(&self, number: &str) -> anyhow::Result<u64> {
        self.read_number(&self.subject.count.replace("{id}", number))
            .await
    }

    /// Runs a command of the file. The last word of its output is the number.
    pub(crate) async fn read_number(&self, line: &str) -> anyhow::Result<u64> {
        let output = self.participant.run(line).await?;
        let Some(last) = output.split_whitespace().next_back() else {
            return Ok(0);
        };
        let value = last.parse::<u64>();
        value.with_context(|| format!("the last word is no number: {line}\n{output}"))
    }

    /// Checks that a reader does not see undecided work. The reader may also wait for the decision.
    pub(crate) async fn check_hidden(&mut self, number: &str) -> Kept {
        match timeout(LOOK_MAX, self.count(number)).await {
            Ok(Ok(seen)) if seen > 0 => {
                let expected = format!("{number} is 0, or the reader waits");
                Err(Stop::broken(expected, format!("{number} is {seen}")))
            }
            _ => Ok(()),
        }
    }

    /// Kills the process or the store, and starts it again.
    pub(crate) async fn crash(&mut self, crash: Crash) -> Kept {
        match crash {
            Crash::Process => {
                self.kill().await?;
                self.start_participant().await
            }
            Crash::Store => {
                self.note("killed the store, and started it again");
                let line = self.subject.crash_store.clone().unwrap_or_default();
                self.participant.run(&line).await?;
                Ok(())
            }
        }
    }

    /// Kills the process.
    pub(crate) async fn kill(&mut self) -> anyhow::Result<()> {
        self.note("killed the process");
        self.participant.kill().await
    }

    /// Starts the process, and waits until it is connected.
    pub(crate) async fn start_participant(&mut self) -> Kept {
        self.note("started the process");
        let before = self.relay.sessions();
        self.participant.start(&self.subject.start)?;
        let session = self.relay.wait_session(before);
        let expected = "the participant starts, and connects to the cluster";
        self.participant.expect(expected, session).await
    }

    /// Saves the data directory, or the journal in a database, as it is now.
    pub(crate) async fn save_journal(&mut self) -> anyhow::Result<()> {
        match &self.subject.save_journal {
            Some(line) if self.relay.is_copy() => self.participant.run(line).await.map(drop),
            _ => self.participant.copy_folder(&self.image()).await,
        }
    }

    /// Crashes the process as if nothing had reached its journal since that was saved. The process does not run
    /// afterwards.
    pub(crate) async fn crash_back(&mut self) -> anyhow::Result<()> {
        self.kill().await?;
        self.note(
            "put its data directory or journal back to the state before, as if it had crashed earlier; a store \
             elsewhere keeps the changes",
        );
        match &self.subject.restore_journal {
            Some(line) if self.relay.is_copy() => self.participant.run(line).await.map(drop),
            _ => self.participant.restore_folder(&self.image()).await,
        }
    }

    fn image(&self) -> PathBuf {
        self.cluster.folder().join("image")
    }
}
