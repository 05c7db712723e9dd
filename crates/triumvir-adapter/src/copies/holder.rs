//! What the holder does with the connection that has the lock: the participant's jobs, pings, and a regular *probe*. The
//! probe shows that the journal can be written, and that nobody else has changed it.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use triumvir_faults::database::DatabaseFault;
use triumvir_participant::TxnId;
use triumvir_participant::tables::{Changes, Header, Job, Wanted};
use triumvir_wire::symptom::Symptom;
use triumvir_wire::v1::CopyFault;

use super::revocations::Kept;
use super::standby::Copy;
use super::term::{End, Memory};
use super::{Found, JournalServer, Signs, State};

/// The longest time between two uses of the connection with the lock.
const PING_EVERY: Duration = Duration::from_millis(200);
/// The same without a leader. A standby that has one then takes over.
const PING_WITHOUT_LEADER: Duration = Duration::from_secs(2);
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// A statement that takes longer is worth a finding.
const SLOW: Duration = Duration::from_secs(2);
/// The row of a transaction that is younger than this has not expired.
const YOUNG: Duration = Duration::from_secs(60 * 60);
/// About how many ended branches a probe looks for.
const SAMPLE: usize = 100;

const CHANGED: &str =
    "the tables of the journal were emptied or replaced while the holder was working";

/// What the holder has written, and expects to find at its next probe.
#[derive(Debug)]
struct Expected {
    /// See [`Header::holder`].
    holder: Option<Vec<u8>>,
    /// An ended branch from before the last probe, and all since. A dump from that time has the same `holder`.
    ended: BTreeSet<TxnId>,
    revocations: Kept,
    /// The version of [`Header::revocations_apart`].
    revocations_apart: u64,
    due: Instant,
}

impl Expected {
    fn of(header: &Header) -> Self {
        Self {
            holder: header.holder.clone(),
            ended: BTreeSet::new(),
            revocations: header.revocations.clone(),
            revocations_apart: header
                .revocations_apart
                .as_ref()
                .map_or(0, |list| list.version),
            due: Instant::now() + PROBE_EVERY,
        }
    }

    fn note(&mut self, changes: &Changes) {
        for row in &changes.put_branches {
            // A carried branch can replace an ended one, and be deleted.
            match row.ended {
                Some(_) => self.ended.insert(row.txn),
                None => self.ended.remove(&row.txn),
            };
        }
    }

    /// Ended branches that cannot have expired, evenly spread.
    fn sample(&self) -> Vec<TxnId> {
        let young = self.ended.range(TxnId::at_millis(millis_ago(YOUNG))..);
        young
            .step_by(self.ended.len() / SAMPLE + 1)
            .copied()
            .collect()
    }
}

impl<S: JournalServer> Copy<S> {
    fn ping_pause(&self) -> Duration {
        PING_EVERY.min(self.settings.takeover_after / 3)
    }

    /// Carries out the participant's jobs until one fails. The journal has begun with `header`, and is in `place`.
    pub(super) async fn serve(
        &self,
        connection: &mut S::Connection,
        queue: &mut mpsc::UnboundedReceiver<Job>,
        memory: &mut Memory,
        (header, place): (&Header, &str),
    ) -> Result<std::convert::Infallible, End> {
        let server = &self.server;
        let (mut used, mut shown) = (Instant::now(), Signs::default());
        let (mut expected, mut accepted) = (Expected::of(header), false);
        loop {
            let next = match timeout(self.ping_pause(), queue.recv()).await {
                Ok(job) => Some(job),
                Err(_) if !self.contact.has_leader() && used.elapsed() < PING_WITHOUT_LEADER => {
                    continue;
                }
                // Otherwise a vote could wait for a whole round trip.
                Err(_) => tokio::select! {
                    biased;
                    pinged = server.ping(connection) => pinged.map(|()| None)?,
                    job = queue.recv(), if S::HAS_PIPELINE => Some(job),
                },
            };
            // The participant may have stopped waiting for an answer.
            match next {
                Some(Some(Job::Write(mut changes, answer))) => {
                    let damage = Header::take_damage(&mut changes);
                    if let Some(damage) = damage.filter(|_| self.minds_damage()) {
                        return self.refuse(connection, damage).await;
                    }
                    self.write(connection, &changes).await?;
                    let _ = answer.send(());
                    expected.note(&changes);
                }
                Some(Some(Job::Read(wanted, answer))) => {
                    let _ = answer.send(self.watched(server.read(connection, &wanted)).await?);
                }
                Some(Some(Job::Prune(prune))) => {
                    expected.ended.retain(|txn| *txn > prune.up_to);
                    self.watched(server.prune(connection, &prune)).await?
                }
                Some(Some(Job::Registered)) => {
                    memory.accept(&self.settings);
                    self.permit.take();
                    self.checkups.is_own.set(true);
                    // A holder that completes the registration of its predecessor registers twice.
                    if !std::mem::replace(&mut accepted, true) {
                        metrics::counter!("triumvir_adapter_terms_total").increment(1);
                        if let Some(changes) =
                            header.put_acceptance(place, millis_ago(Duration::ZERO))
                        {
                            self.write(connection, &changes).await?;
                        }
                    }
                    self.set(State::Holder { registered: true });
                }
                // The participant has stopped, and says why.
                Some(None) => std::future::pending().await,
                None => {}
            }
            let ailing = self.checkups.is_ailing();
            let signs = Signs { accepted, ailing };
            if signs != shown {
                server.show(connection, shown, signs).await?;
                shown = signs;
            }
            used = Instant::now();
            if accepted && used >= expected.due {
                self.probe(connection, &mut expected).await?;
            }
        }
    }

    /// Tests empty the databases of a development cluster.
    fn minds_damage(&self) -> bool {
        self.settings.dev.is_none()
    }

    /// Ends the term, and keeps all copies from the journal. Its number may hide the damage.
    async fn refuse<T>(&self, connection: &mut S::Connection, damage: String) -> Result<T, End> {
        self.write(connection, &Header::put_damage(&damage)).await?;
        Err(End::Refused(CopyFault::JournalDamaged, damage))
    }

    async fn probe(
        &self,
        connection: &mut S::Connection,
        expected: &mut Expected,
    ) -> Result<(), End> {
        if self.minds_damage() && self.is_changed(connection, expected).await? {
            return self.refuse(connection, CHANGED.to_owned()).await;
        }
        self.keep_revocations(connection, &mut expected.revocations)
            .await?;
        // The dump of a drained database may lock the tables, and must stay the latest state.
        if !self.contact.is_drained.get() {
            self.store_revocations(connection, &mut expected.revocations_apart)
                .await?;
            let mut changes = Changes::of_new_holder(&self.address());
            self.write(connection, &changes).await?;
            expected.holder = changes.put_state.pop().map(|row| row.value);
        }
        expected.ended = expected.ended.pop_last().into_iter().collect();
        expected.due = Instant::now() + PROBE_EVERY;
        Ok(())
    }

    async fn is_changed(
        &self,
        connection: &mut S::Connection,
        expected: &Expected,
    ) -> Result<bool, String> {
        let Found {
            server,
            obstacle,
            header,
            ..
        } = self.watched(self.server.look(connection)).await?;
        if obstacle.is_some() {
            self.checkups.due.notify_one();
            return Ok(false);
        }
        // A database that cannot tell has no name.
        if !server.is_empty() && (header.id.is_none() || header.holder != expected.holder) {
            return Ok(true);
        }
        let sample = expected.sample();
        if sample.is_empty() {
            return Ok(false);
        }
        let (count, wanted) = (sample.len(), Wanted::These(sample));
        let found = self.watched(self.server.read(connection, &wanted)).await?;
        Ok(found.len() < count)
    }

    pub(super) async fn write(
        &self,
        connection: &mut S::Connection,
        changes: &Changes,
    ) -> Result<(), String> {
        triumvir_faults::database::check(DatabaseFault::UnwritableJournal)?;
        self.watched(self.server.write(connection, changes)).await
    }

    /// Waits for a statement of the holder. If it is slow, a checkup looks for the reason.
    async fn watched<T>(&self, statement: impl Future<Output = T>) -> T {
        let mut statement = pin!(statement);
        if let Ok(done) = timeout(SLOW, &mut statement).await {
            return done;
        }
        if !self.checkups.is_ailing() {
            let why = format!("a statement on the journal {} {SLOW:?}", Symptom::Slow);
            self.set_ailment(Some((CopyFault::Database, why)));
        }
        self.checkups.due.notify_one();
        let done = statement.await;
        // The holder must show that it has recovered before a standby that has missed the stall takes over.
        self.checkups.due.notify_one();
        done
    }

    /// Keeps the lock while `wait` runs.
    pub(super) async fn pinging<T>(
        &self,
        connection: &mut S::Connection,
        wait: impl Future<Output = T>,
    ) -> Result<T, String> {
        let mut wait = pin!(wait);
        loop {
            match timeout(self.ping_pause(), &mut wait).await {
                Ok(done) => return Ok(done),
                Err(_) => self.server.ping(connection).await?,
            }
        }
    }
}

/// The time `ago` before now, in milliseconds since the Unix epoch.
fn millis_ago(ago: Duration) -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH + ago);
    u64::try_from(time.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}
