//! The locks on a participant's name. Named locks belong to the whole server, but a participant belongs to one database.
//! Another database of the server can have a participant of the same name: a *namesake*.
//!
//! | lock | held by |
//! |---|---|
//! | `triumvir:HASH` | the adapter that works for this name in this database: the *main* lock |
//! | `triumvir/NAME` | the same adapter, unless a namesake has it. Earlier releases know only this *shared* lock |
//! | `triumvir:also/NAME` | an adapter that lacks the shared lock. So its namesake knows of it |
//! | `triumvir:session/ID` | the session `ID`, if it has a main lock |

use uuid::Uuid;

use crate::connect::connection::{Connection, DatabaseError};
use crate::journal::literal;

/// The names of these locks. They have at most 64 characters, and need no escapes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Name {
    pub(crate) main: String,
    /// The name of the database, in lowercase.
    pub(crate) database: String,
    /// The participant, unless the database has only its journal.
    shared: Option<String>,
}

/// Whether a session with the main lock has the shared one, too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Claim {
    Whole,
    /// A namesake has it. The session must [renew](Name::renewal) its claim regularly.
    Beside,
}

/// The error after a [renewal](Name::renewal) that has failed.
pub(crate) const DISPLACED: &str = "an adapter of an earlier release has taken the lock";

impl Name {
    pub(crate) async fn of(
        connection: &mut Connection,
        participant: &str,
        has_work: bool,
    ) -> Result<Self, DatabaseError> {
        let query = format!(
            "SELECT left(sha2(concat(CAST(lower(database()) AS BINARY), '/', {}), 256), 24), lower(database())",
            literal(participant.as_bytes())
        );
        let mut rows = connection.rows::<(String, String)>(&query).await?;
        let (hash, database) = rows.pop().unwrap_or_default();
        Ok(Self {
            main: format!("triumvir:{hash}"),
            database,
            shared: has_work.then(|| participant.to_owned()),
        })
    }

    /// The expression for the session that works for the name, or null. If it lacks the main lock, it is of an earlier
    /// release, and may be a namesake.
    pub(crate) fn holder(&self) -> String {
        let main = format!("is_used_lock('{}')", self.main);
        let Some(name) = &self.shared else {
            return main;
        };
        let shared = format!("is_used_lock('triumvir/{name}')");
        format!(
            "coalesce({main}, if(is_free_lock(concat_ws('/', 'triumvir:session', {shared})), {shared}, NULL))"
        )
    }

    /// The condition that the [`holder`](Self::holder) is known to work in another database. The server lists only the
    /// sessions of the same user, unless that has the right PROCESS.
    pub(crate) fn is_elsewhere(&self) -> String {
        format!(
            "EXISTS (SELECT 1 FROM information_schema.processlist WHERE id = {} AND lower(db) <> lower(database()))",
            self.holder()
        )
    }

    /// Tries to take the locks.
    pub(crate) async fn take(
        &self,
        connection: &mut Connection,
    ) -> Result<Option<Claim>, DatabaseError> {
        let (main, own) = (&self.main, "concat('triumvir:session/', connection_id())");
        let query = format!("SELECT if(get_lock('{main}', 0), get_lock({own}, 0), 0) <=> 1");
        if connection.rows::<bool>(&query).await? != [true] {
            return Ok(None);
        }
        let query = format!("SELECT {}", self.renewal(Claim::Beside));
        let claim = Claim::of(connection.rows(&query).await?.pop().unwrap_or_default());
        if claim.is_none() {
            let release = format!("DO release_lock({own}), release_lock('{main}')");
            connection.execute(&release).await?;
        }
        Ok(claim)
    }

    /// Takes a lock with a random name, and returns that. Unlike a connection's id, it does not repeat after a restart or a
    /// failover.
    pub(crate) async fn take_unique(
        &self,
        holder: &mut Connection,
    ) -> Result<String, DatabaseError> {
        let lock = format!("{}/term/{:016x}", self.main, Uuid::new_v4().as_u64_pair().1);
        holder.execute(&format!("DO get_lock('{lock}', 0)")).await?;
        Ok(lock)
    }

    /// The expression that takes the shared lock if it has become free. [`Claim::of`] reads its value.
    pub(crate) fn renewal(&self, claim: Claim) -> String {
        let (Some(name), Claim::Beside) = (&self.shared, claim) else {
            return "2".to_owned();
        };
        let (shared, also) = (
            format!("'triumvir/{name}'"),
            format!("'triumvir:also/{name}'"),
        );
        format!(
            "CASE WHEN get_lock({shared}, 0) THEN if(release_lock({also}), 2, 2) \
             WHEN is_free_lock(concat_ws('/', 'triumvir:session', is_used_lock({shared}))) \
                AND NOT EXISTS (SELECT 1 FROM information_schema.processlist \
                    WHERE id = is_used_lock({shared}) AND lower(db) <> lower(database())) THEN 0 \
             WHEN is_free_lock({also}) THEN if(get_lock({also}, 0), 1, 1) ELSE 1 END"
        )
    }

    /// The condition that a namesake is at work.
    pub(crate) fn has_namesake(&self) -> String {
        let (main, name) = (&self.main, self.shared.as_deref().unwrap_or_default());
        format!(
            "(is_used_lock('triumvir/{name}') <> is_used_lock('{main}') \
             OR is_used_lock('triumvir:also/{name}') <> is_used_lock('{main}')) <=> 1"
        )
    }
}

impl Claim {
    /// `None` if the shared lock may belong to an earlier release in the same database.
    pub(crate) fn of(renewal: u8) -> Option<Self> {
        match renewal {
            2 => Some(Self::Whole),
            1 => Some(Self::Beside),
            _ => None,
        }
    }
}
