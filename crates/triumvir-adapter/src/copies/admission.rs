//! Whether a copy may use the journal that it has found. A dump or clone takes the journal along, with its identity.
//! docs/internals/protocol.md, *A journal that was copied*, has the rules.

use std::time::Duration;

use tokio::time::sleep;
use triumvir_participant::tables::{Header, TablesError};
use triumvir_protocol::{Horizon, LogMark};
use triumvir_wire::v1::{self, CopyFault, JournalAction};
use triumvir_wire::{Code, ids};

use super::standby::Copy;
use super::term::{End, Memory, NO_LEADER, reach};
use super::{Found, JournalServer};

/// How often a holder that is not admitted yet looks for a leader.
const LOOK_EVERY: Duration = Duration::from_millis(25);

const UNCONFIRMED: &str =
    "the journal was used with other replicas, and none of those in the settings has answered yet";
const NO_ID: &str = "the cluster has no id yet";
const SUPERSEDED: &str = "the journal belongs to a cluster that was restored from this one";

/// What a term does with the journal first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Plan {
    /// Nothing.
    Continue,
    /// It gives up the identity and the live branches.
    Abandon,
    /// It deletes all rows, because they are those of another cluster.
    Clear,
}

/// The result of the admission.
#[derive(Clone, Copy, Debug)]
pub(super) struct Admission {
    pub(super) plan: Plan,
    /// Whether the cluster could not be asked. The term then only finishes transactions with its peers, until it can.
    pub(super) is_pending: bool,
}

impl<S: JournalServer> Copy<S> {
    /// Judges by the journal alone. A copy that fails this does not even compete for the lock.
    pub(super) fn plan(&self, found: &Found, memory: &Memory) -> Result<Plan, End> {
        if self.settings.dev.is_some() {
            return Ok(Plan::Continue);
        }
        match self.permitted(found) {
            Some(JournalAction::Reset) => return Ok(Plan::Clear),
            Some(JournalAction::GoOn) => return Ok(Plan::Abandon),
            _ => {}
        }
        match self.check_cluster(&found.header) {
            Err(End::Refused(CopyFault::JournalForeign, _))
                if memory.may_replace && found.has_moved() =>
            {
                return Ok(Plan::Clear);
            }
            checked => checked?,
        }
        match &found.header.damage {
            _ if memory.gives_up(&found.header) => Ok(Plan::Abandon),
            Some(_) if memory.may_replace => Ok(Plan::Abandon),
            Some(damage) => Err(End::Refused(CopyFault::JournalDamaged, damage.clone())),
            None => Ok(Plan::Continue),
        }
    }

    /// Like [`plan`](Self::plan), but a copy whose damaged journal [may go on](Self::go_on_alone) competes for the lock.
    pub(super) async fn plan_for_lock(
        &self,
        connection: &mut S::Connection,
        memory: &Memory,
    ) -> Result<Plan, End> {
        let plan = self.plan(&self.checkups.found.borrow(), memory);
        if let Err(End::Refused(CopyFault::JournalDamaged, _)) = plan {
            let found = self.checkups.found.borrow().clone();
            if self.why_it_goes_on(connection, &found).await?.is_some() {
                return Ok(Plan::Abandon);
            }
        }
        plan
    }

    /// Fails unless the journal is that of the cluster in the settings, as far as that can be known.
    fn check_cluster(&self, header: &Header) -> Result<(), End> {
        let config = &self.settings.participant;
        let foreign = |why: String| {
            let why = format!("{}: {why}", Code::WrongCluster);
            Err(End::Refused(CopyFault::JournalForeign, why))
        };
        let Some(marks) = self.contact.marks() else {
            return match header.cluster.clone() {
                Some(found) if found != config.cluster => {
                    Err(End::Problem(other_name(found, config.cluster.clone())))
                }
                _ if header.suits(&config.replicas) || !reach("copy::check-cluster") => Ok(()),
                _ => Err(End::Trouble(UNCONFIRMED.to_owned())),
            };
        };
        if let Some(found) = header
            .cluster
            .clone()
            .filter(|found| *found != config.cluster)
        {
            return foreign(other_name(found, config.cluster.clone()));
        }
        // A damaged journal does not register. Its mark may be missing, or one that a holder has written into the dump.
        if header.damage.is_some() && header.id.is_some_and(|id| self.contact.disowns(id)) {
            return foreign(
                "a journal that this cluster has never had has replaced its own".to_owned(),
            );
        }
        let Some(mark) = header.mark.filter(|_| reach("copy::check-cluster")) else {
            return Ok(());
        };
        let is_restored_since =
            |own: &LogMark| own.restored != Horizon::default() && own.restored >= mark.restored;
        let own = marks.iter().filter(|own| own.cluster == mark.cluster);
        match own.map(|own| own.restored).max() {
            Some(restored) if restored < mark.restored => Err(End::Refused(
                CopyFault::ClusterSuperseded,
                SUPERSEDED.to_owned(),
            )),
            Some(_) => {
                self.checkups.is_own.set(true);
                Ok(())
            }
            // A cluster that was restored from nothing has a new id. The journal gets it with its next transaction.
            None if self.contact.expects(header.id) && marks.iter().any(is_restored_since) => {
                Ok(())
            }
            None if marks.is_empty() => Err(End::Trouble(NO_ID.to_owned())),
            None => foreign(format!(
                "the journal in the database belongs to another cluster of the same name, with the id {}",
                mark.cluster
            )),
        }
    }

    /// Called with the lock. `is_witness` says that this connection has seen a holder that the cluster had accepted.
    pub(super) async fn admit(
        &self,
        found: &Found,
        is_witness: bool,
        memory: &mut Memory,
    ) -> Result<Admission, End> {
        let plan = self.plan(found, memory)?;
        let admitted = |is_pending| Ok(Admission { plan, is_pending });
        if self.settings.dev.is_some() || is_witness && plan == Plan::Continue {
            return admitted(false);
        }
        let replaces = memory.may_replace || plan != Plan::Continue;
        let answer = match self.contact.has_leader() {
            true => self.contest(&found.header, replaces).await?,
            false => None,
        };
        if plan != Plan::Continue {
            return answer.map_or(Err(End::Trouble(NO_LEADER.to_owned())), |_| admitted(false));
        }
        let header = &found.header;
        if let Some(known) = answer.as_ref().and_then(|answer| answer.lacks) {
            memory.refuse_for_good(header);
            return Err(End::Refused(
                CopyFault::JournalOld,
                old(header.number, known),
            ));
        }
        // The cluster has a better reason to refuse a journal that it does not know.
        // One that was copied during a drain is complete, unless the participant has worked since: then it is old.
        let may_move = replaces
            || self.permitted(found) == Some(JournalAction::Accept)
            || answer.as_ref().is_some_and(|answer| {
                answer.may_move || !answer.is_registered || header.is_drained
            });
        if found.has_moved() && !may_move && reach("copy::check-place") {
            let why = format!(
                "the journal in {} was written in another database",
                found.server
            );
            return Err(End::Refused(CopyFault::JournalMoved, why));
        }
        admitted(answer.is_none())
    }

    /// Completes an admission that [is pending](Admission::is_pending).
    pub(super) async fn admit_later(&self, header: &Header) -> Result<(), End> {
        loop {
            if self.contact.has_leader() {
                self.check_cluster(header)?;
                let replaces = self.settings.participant.replace_lost_folder;
                if self.contest(header, replaces).await?.is_some() {
                    return Ok(());
                }
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Fails if a holder proves its lock although this copy has one. `None` if no replica answers.
    async fn contest(
        &self,
        header: &Header,
        replaces: bool,
    ) -> Result<Option<v1::ContestResponse>, End> {
        if !reach("copy::contest") {
            return Ok(Some(v1::ContestResponse::default()));
        }
        let config = &self.settings.participant;
        let request = v1::ContestRequest {
            cluster: config.cluster.clone(),
            name: config.name.clone(),
            disk: header.id.map(ids::number_bytes).unwrap_or_default(),
            journal_number: header.number,
            replaces,
        };
        let answer = self.contact.contest(&request).await;
        match answer.as_ref().and_then(|answer| answer.holder.as_ref()) {
            None => Ok(answer),
            Some(holder) => Err(End::Refused(
                CopyFault::HolderElsewhere,
                format!(
                    "its URL leads to {}, but the holder at {holder} works in another database",
                    self.checkups.found.borrow().server
                ),
            )),
        }
    }
}

fn other_name(found: String, wanted: String) -> String {
    TablesError::OtherCluster { found, wanted }.to_string()
}

fn old(number: u64, known: u64) -> String {
    format!(
        "{}: the database was restored, or a failover has lost writes: the journal has the number {number}, the \
         cluster knows {known}",
        Code::OldCopy
    )
}
