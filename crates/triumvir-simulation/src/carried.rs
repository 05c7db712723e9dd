//! Applications that carry their votes, with the steps of docs/internals/carried-votes.md, "What a package does". Their
//! calls to the cluster are the shipped client's. Between any two steps, they may pause, hang or die.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use parking_lot::{Mutex, MutexGuard};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::{Instant, sleep, timeout};
use triumvir_client::{Applied, Client, CommitError, Outcome, Transaction, TxnId, add, prepared};
use triumvir_protocol::Voters;
use triumvir_wire::ids;
use triumvir_wire::v1::{CarriedStatements, CarriedVotes};

use crate::copies::{Database, Session};
use crate::judge::{Content, Judge};

/// Breaks rule 8 of carried votes: the application commits although it has no answer about the record.
const SKIP_RECORD: &str = "skip_record";

/// The switches of the simulated applications.
pub(crate) const RULES: [&str; 1] = [SKIP_RECORD];

/// For so long, an application waits for the record.
const RECORD_MAX: Duration = Duration::from_secs(1);
/// For so long, it waits for any other answer of the cluster.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause before it asks for offers again.
const ASK_AGAIN: Duration = Duration::from_millis(700);
/// For so long, it hangs at most. With the usual timers, a fence round begins before that.
const HANG_MAX: Duration = Duration::from_secs(9);
/// The longest pauses in milliseconds. A holder waits 250 ms for a commit, and up to two seconds for a request.
const PAUSES: [u64; 4] = [40, 400, 400, 2500];

/// All applications of a simulation.
#[derive(Clone)]
pub(crate) struct Applications {
    /// Each prefers another replica.
    pub(crate) clients: Vec<Client>,
    pub(crate) databases: Vec<Database>,
    pub(crate) judge: Judge,
    pub(crate) broken: Option<String>,
    /// How many have begun to hang after they have heard of their record.
    pub(crate) hanging: Arc<AtomicU64>,
}

/// One transaction of an application.
struct Attempt<'a> {
    all: &'a Applications,
    client: &'a Client,
    txn: TxnId,
    branches: Vec<(&'a Database, CarriedStatements)>,
    random: Mutex<StdRng>,
    /// The chance that something goes wrong before each step.
    bad_luck: f64,
}

/// The application's process has ended, and its connections are closed.
struct Died;

impl Applications {
    /// Returns when all databases make offers.
    pub(crate) async fn until_offers(self) {
        let all: Vec<_> = self.databases.iter().collect();
        begin(&self.clients[0], &all).await;
    }

    /// Begins `rate` transactions in a second for this `time`, and waits for their end.
    pub(crate) async fn run(&self, seed: u64, time: Duration, rate: u32) {
        let mut random = StdRng::seed_from_u64(seed);
        let all = (0..(time * rate).as_secs()).map(|_| StdRng::from_rng(&mut random));
        join_all(all.map(|random| self.run_one(random, time))).await;
    }

    async fn run_one(&self, mut random: StdRng, time: Duration) {
        sleep(time.mul_f64(random.random())).await;
        let client = self.any_client(&mut random);
        let databases = self.some_databases(&mut random, 0.85);
        let Ok((txn, offers)) = timeout(PATIENCE, begin(client, &databases)).await else {
            return self.judge.count("without an offer");
        };
        let names = databases.iter().map(|database| database.name());
        self.judge.expect(txn, Content::Carried, names);
        let attempt = Attempt {
            all: self,
            client,
            txn,
            branches: databases.into_iter().zip(offers).collect(),
            random: Mutex::new(StdRng::from_rng(&mut random)),
            bad_luck: [0.0, 0.1, 0.3][random.random_range(0..3)],
        };
        let asking = StdRng::from_rng(&mut random);
        let (ended, (), ()) = futures::join!(
            attempt.run(),
            self.compete(txn, random),
            self.ask(txn, asking)
        );
        if ended.is_err() {
            self.judge.count("died");
        }
    }

    fn any_client(&self, random: &mut StdRng) -> &Client {
        self.clients.choose(random).expect("there is a replica")
    }

    /// All databases with this `chance`, and otherwise one. Their order is random.
    fn some_databases(&self, random: &mut StdRng, chance: f64) -> Vec<&Database> {
        let mut databases: Vec<_> = self.databases.iter().collect();
        databases.shuffle(random);
        if !random.random_bool(chance) {
            databases.truncate(1);
        }
        databases
    }

    /// Sometimes another process asks to commit other content under the id `txn`.
    async fn compete(&self, txn: TxnId, mut random: StdRng) {
        if !random.random_bool(0.2) {
            return;
        }
        let databases = self.some_databases(&mut random, 0.5);
        let names = databases.iter().map(|database| database.name());
        self.judge.expect(txn, Content::Rival, names.clone());
        sleep(a_while(&mut random)).await;
        let request = self.any_client(&mut random).transaction().id(txn);
        let key = format!("rival/{txn}");
        // If one database refuses it, the id has no record, and is still free for the carried content.
        let mut change = || add(&key, if random.random_bool(0.3) { -1 } else { 1 }).min(0);
        let request = names.fold(request, |all, name| all.at(name, change()));
        match request.timeout(PATIENCE).commit().await {
            Ok(_) => self.judge.told(txn, Some(Content::Rival), true),
            Err(CommitError::Aborted { .. }) => self.judge.told(txn, Some(Content::Rival), false),
            Err(_) => {}
        }
    }

    /// Sometimes somebody asks for the outcome of `txn`, or forces one, as the search for orphans does.
    async fn ask(&self, txn: TxnId, mut random: StdRng) {
        sleep(a_while(&mut random)).await;
        let client = self.any_client(&mut random).with_timeout(PATIENCE);
        let report = match random.random_range(0..30) {
            0 => client.abort(txn).await,
            1..3 => client.decide(txn).await,
            3..9 => client.outcome(txn).await,
            _ => return,
        };
        if let Some(outcome) = report.ok().and_then(|report| report.outcome) {
            self.judge.told(txn, None, outcome == Outcome::Committed);
        }
    }

    fn breaks(&self, rule: &str) -> bool {
        self.broken.as_deref() == Some(rule)
    }
}

impl Attempt<'_> {
    async fn run(&self) -> Result<(), Died> {
        let begin = |(database, _): &(&Database, _)| database.begin(self.txn);
        let sessions: Vec<_> = self.branches.iter().map(begin).collect();
        let votes = sessions.iter().enumerate();
        let votes = try_join_all(votes.map(|(at, session)| self.vote(at, session))).await?;
        self.falter(false).await?;
        let Some(votes) = votes.into_iter().collect::<Option<Vec<_>>>() else {
            drop(sessions);
            self.all.judge.told(self.txn, Some(Content::Carried), false);
            self.abort().await;
            return Ok(());
        };
        let is_proved = votes.into_iter().all(|is_proved| is_proved);
        let mut recorded = Applied::NotApplied;
        if is_proved {
            let client = self.client.with_timeout(RECORD_MAX);
            let request = self.request(&client, true);
            recorded = client.record_votes(request, (self.txn, self.txn)).await;
            let may_commit = recorded == Applied::Applied || self.all.breaks(SKIP_RECORD);
            if may_commit && self.commit(&sessions).await? {
                self.all.judge.count("committed by the application");
                return Ok(());
            }
        } else {
            self.all.judge.count("unproved");
        }
        drop(sessions);
        self.falter(false).await?;
        self.hand_over(is_proved, recorded).await;
        Ok(())
    }

    /// Prepares the branch `at`. Returns whether the vote is proved, or `None` after an error.
    async fn vote(&self, at: usize, session: &Session) -> Result<Option<bool>, Died> {
        let (_, offer) = &self.branches[at];
        self.falter_on(session).await?;
        if session.mark().await != Ok(true) {
            return Ok(None);
        }
        self.falter_on(session).await?;
        // The offer may be that of a former holder.
        let see_lock = offer.vote.last().filter(|_| !self.chance(0.03));
        let voters =
            Voters::parse(&self.votes(true).voters).expect("the replicas have made the digits");
        let has_lock = session.prepare(voters, see_lock.cloned().unwrap_or_default());
        Ok(has_lock.await.ok())
    }

    /// Returns whether all commits have succeeded.
    async fn commit(&self, sessions: &[Session]) -> Result<bool, Died> {
        self.falter(true).await?;
        let commits = sessions.iter().map(|session| self.commit_on(session));
        let commits = try_join_all(commits).await?;
        Ok(commits.into_iter().all(|has_succeeded| has_succeeded))
    }

    async fn commit_on(&self, session: &Session) -> Result<bool, Died> {
        self.falter_on(session).await?;
        let takes = match self.chance(self.bad_luck) {
            true => self.a_while(),
            false => Duration::ZERO,
        };
        Ok(session.commit(takes).await.is_ok())
    }

    /// Leaves the rest to the holders. `recorded` is what it knows of an earlier request.
    async fn hand_over(&self, is_proved: bool, recorded: Applied) {
        let (txn, judge) = (self.txn, &self.all.judge);
        judge.count("handed over");
        let client = self.client.with_timeout(PATIENCE);
        let request = match recorded {
            Applied::NotApplied => self.request(&client, is_proved),
            _ => self.request(&client, is_proved).id(txn),
        };
        let locked = self.names();
        match client.commit_patiently(request, (txn, txn), &locked).await {
            Ok(_) => judge.told(txn, Some(Content::Carried), true),
            Err(CommitError::Aborted { .. }) => judge.told(txn, Some(Content::Carried), false),
            Err(CommitError::Refused(_)) => {
                judge.told(txn, Some(Content::Carried), false);
                self.abort().await;
            }
            Err(CommitError::Unknown { .. } | CommitError::EndedOtherwise { .. }) => {}
        }
    }

    async fn abort(&self) {
        let client = self.client.with_timeout(PATIENCE);
        let report = client.abort_at(self.txn, self.names()).await;
        if let Some(outcome) = report.ok().and_then(|report| report.outcome) {
            let is_committed = outcome == Outcome::Committed;
            self.all.judge.told(self.txn, None, is_committed);
        }
    }

    fn request(&self, client: &Client, proved: bool) -> Transaction {
        let names = self.names().into_iter();
        let request = client.transaction();
        let request = request.votes(Some(self.votes(proved)), String::new());
        names.fold(request, |all, name| all.at(name, prepared()))
    }

    fn names(&self) -> Vec<String> {
        let names = self.branches.iter().map(|(database, _)| database.name());
        names.map(str::to_owned).collect()
    }

    fn votes(&self, proved: bool) -> CarriedVotes {
        CarriedVotes::new(self.branches.iter().map(|(_, offer)| offer), proved)
    }

    /// With bad luck, the process pauses, hangs or dies. One that hangs wakes at the worst moment: when others have
    /// begun to abort its transaction. `is_recorded` says that it has just heard of the record.
    async fn falter(&self, is_recorded: bool) -> Result<(), Died> {
        // After the record, a pause matters most.
        if !self.chance(self.bad_luck + if is_recorded { 0.2 } else { 0.0 }) {
            return Ok(());
        }
        if self.chance(0.2) {
            return Err(Died);
        }
        if self.chance(0.5) {
            sleep(self.a_while()).await;
            return Ok(());
        }
        self.all.hanging.fetch_add(is_recorded.into(), Relaxed);
        let until = Instant::now() + HANG_MAX;
        while Instant::now() < until && !self.all.judge.is_contested(self.txn) {
            sleep(Duration::from_millis(10)).await;
        }
        if self.chance(0.5) {
            sleep(self.a_while() / 4).await;
        }
        Ok(())
    }

    /// The same before a statement on `session`. That may also arrive late, or its answer may.
    async fn falter_on(&self, session: &Session) -> Result<(), Died> {
        self.falter(false).await?;
        if self.chance(self.bad_luck / 4.0) {
            session.delay_statement(2 * self.a_while());
        } else if self.chance(self.bad_luck / 4.0) {
            session.delay_answer(2 * self.a_while());
        }
        Ok(())
    }

    fn random(&self) -> MutexGuard<'_, StdRng> {
        self.random.lock()
    }

    fn chance(&self, chance: f64) -> bool {
        self.random().random_bool(chance)
    }

    fn a_while(&self) -> Duration {
        a_while(&mut self.random())
    }
}

/// Returns a new id, and the offer of each of the `databases`, as soon as all make one.
async fn begin(client: &Client, databases: &[&Database]) -> (TxnId, Vec<CarriedStatements>) {
    let names: Vec<_> = databases.iter().map(|one| one.name().to_owned()).collect();
    loop {
        if let Ok(begun) = client.begin(names.clone()).await
            && let Ok(txn) = ids::txn("txn", &begun.txn)
            && let Some(offers) = begun
                .participants
                .into_iter()
                .map(|one| one.carried)
                .collect()
        {
            return (txn, offers);
        }
        sleep(ASK_AGAIN).await;
    }
}

fn a_while(random: &mut StdRng) -> Duration {
    let longest = PAUSES[random.random_range(0..PAUSES.len())];
    Duration::from_millis(random.random_range(0..longest))
}
