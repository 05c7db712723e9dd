//! An application that works on its own connections, and carries the votes as docs/internals/carried-votes.md says. It is
//! unreliable on purpose: before any step it may die, or pause until the adapters have taken over.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use rand::rngs::StdRng;
use tokio::time::sleep;
use triumvir_client::{Applied, Client, Transaction, TxnId, prepared};
use triumvir_wire::ids;
use triumvir_wire::v1::{BranchStatements, CarriedStatements, CarriedVotes};

use crate::history::{Answer, Carried, Step, Value};
use crate::session::Session;
use crate::store::{Store, failed};

/// Before one step in so many, it dies. It pauses as often.
const MISHAPS: u32 = 400;
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// One client of a run.
pub(crate) struct Application<'a> {
    store: &'a Store,
    client: &'a Client,
    urls: &'a BTreeMap<String, String>,
    sessions: BTreeMap<String, Session>,
    rng: StdRng,
    pub(crate) counts: Carried,
}

/// Why it does not finish a transaction itself.
enum Halt {
    Died,
    Failed(String),
}

/// A transaction that has begun.
struct Work {
    txn: TxnId,
    branches: Vec<BranchStatements>,
    /// Empty unless all databases have made an offer.
    voters: String,
    commits: usize,
}

impl Work {
    fn offers(&self) -> impl Iterator<Item = (&str, &CarriedStatements)> {
        self.branches
            .iter()
            .filter_map(|one| Some((&*one.name, one.carried.as_ref()?)))
    }

    fn fill(&self, statements: &[String]) -> String {
        let text = statements.join("; ").replace("{voters}", &self.voters);
        text.replace("{txn}", &self.txn.to_string())
    }

    fn request(&self, client: &Client) -> Transaction {
        let votes = CarriedVotes::new(self.offers().map(|(_, offer)| offer), true);
        let votes = (!self.voters.is_empty()).then_some(votes);
        let request = client
            .transaction()
            .id(self.txn)
            .votes(votes, String::new());
        self.branches
            .iter()
            .fold(request, |all, one| all.at(&one.name, prepared()))
    }
}

impl<'a> Application<'a> {
    pub(crate) fn new(store: &'a Store, urls: &'a BTreeMap<String, String>, rng: StdRng) -> Self {
        Self {
            store,
            client: store.client(),
            urls,
            sessions: BTreeMap::new(),
            rng,
            counts: Carried::default(),
        }
    }

    /// Commits `steps`, which are sorted. `None` if the cluster has handed out no id.
    pub(crate) async fn commit(&mut self, steps: &[Step]) -> Option<(TxnId, Answer)> {
        let mut work = self.begin(steps).await?;
        let values = match self.prepare(&work, steps).await {
            Ok(values) => values,
            Err(halt) => return Some((work.txn, self.give_up(&work, halt).await)),
        };
        let ended = self.carry(&mut work).await;
        if work.commits < work.branches.len() {
            self.sessions.clear();
        }
        let answer = match ended {
            Ok(()) if work.commits == work.branches.len() => {
                self.counts.committed += 1;
                Ok(())
            }
            Err(Halt::Died) => {
                self.counts.abandoned += 1;
                Err(Answer::Unknown("the application has died".to_owned()))
            }
            Ok(()) | Err(Halt::Failed(_)) => {
                self.counts.handed_over += 1;
                work.request(self.client)
                    .commit()
                    .await
                    .map(drop)
                    .map_err(failed)
            }
        };
        // One commit of its own is proof, whatever the cluster says.
        let failure = answer.err().filter(|_| work.commits == 0);
        Some((work.txn, failure.unwrap_or(Answer::Committed(values))))
    }

    async fn begin(&self, steps: &[Step]) -> Option<Work> {
        let mut names: Vec<_> = steps.iter().map(|step| step.at.clone()).collect();
        names.dedup();
        let begun = self.client.begin(names).await.ok()?;
        let voters = begun
            .participants
            .iter()
            .map(|one| Some(&*one.carried.as_ref()?.voter));
        let mut voters = voters.collect::<Option<Vec<_>>>().unwrap_or_default();
        voters.sort_unstable();
        let (txn, voters) = (ids::txn("txn", &begun.txn).ok()?, voters.concat());
        Some(Work {
            txn,
            voters,
            branches: begun.participants,
            commits: 0,
        })
    }

    async fn prepare(&mut self, work: &Work, steps: &[Step]) -> Result<Vec<Option<Value>>, Halt> {
        let mut values = Vec::new();
        for BranchStatements { name, first, .. } in &work.branches {
            let own: Vec<_> = steps.iter().filter(|step| step.at == *name).collect();
            let (store, session) = (self.store, self.session(name).await?);
            let seen = store.work(name, session, first, work.txn, &own).await;
            values.extend(seen.map_err(Halt::Failed)?);
        }
        for one in &work.branches {
            let statements = match one.carried.as_ref().filter(|_| !work.voters.is_empty()) {
                Some(offer) => &offer.vote,
                None => &one.last,
            };
            self.run(&one.name, &work.fill(statements)).await?;
        }
        self.go_on().await.map(|()| values)
    }

    /// It has sent no request, so nothing can commit.
    async fn give_up(&mut self, work: &Work, halt: Halt) -> Answer {
        self.sessions.clear();
        let Halt::Failed(why) = halt else {
            self.counts.abandoned += 1;
            return Answer::Aborted("the application has died before its request".to_owned());
        };
        let names: Vec<_> = work.branches.iter().map(|one| one.name.clone()).collect();
        // Without an answer, the adapters find the work themselves.
        let _ = self.client.abort_at(work.txn, &names).await;
        Answer::Aborted(why)
    }

    async fn carry(&mut self, work: &mut Work) -> Result<(), Halt> {
        let ids = (work.txn, work.txn);
        if work.voters.is_empty()
            || self
                .client
                .record_votes(work.request(self.client), ids)
                .await
                != Applied::Applied
        {
            return Ok(());
        }
        let commits = work
            .offers()
            .map(|(name, offer)| (name.to_owned(), work.fill(&offer.commit)));
        for (name, commit) in commits.collect::<Vec<_>>() {
            self.run(&name, &commit).await?;
            work.commits += 1;
        }
        Ok(())
    }

    async fn session(&mut self, name: &str) -> Result<&mut Session, Halt> {
        let session = match self.sessions.remove(name) {
            Some(session) => session,
            None => Session::open(&self.urls[name])
                .await
                .map_err(Halt::Failed)?,
        };
        Ok(self.sessions.entry(name.to_owned()).or_insert(session))
    }

    async fn run(&mut self, name: &str, statements: &str) -> Result<(), Halt> {
        self.go_on().await?;
        let ran = self.session(name).await?.run(statements).await;
        ran.map(drop).map_err(Halt::Failed)
    }

    async fn go_on(&mut self) -> Result<(), Halt> {
        match self.rng.random_range(0..MISHAPS) {
            0 => return Err(Halt::Died),
            1 => sleep(PAUSE_MAX.mul_f64(self.rng.random())).await,
            _ => {}
        }
        Ok(())
    }
}
