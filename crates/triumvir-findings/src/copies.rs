//! Findings about the copies of a participant whose journal is in a database.

use std::collections::BTreeMap;

use triumvir_wire::copies::CopiesView;
use triumvir_wire::symptom::Symptom;
use triumvir_wire::v1::{CopyFault, Finding, ParticipantCopies, ParticipantStatus};

use crate::finding::{argument, critical, warning};
use crate::participants::{down_text, resume};

pub(crate) const AILING: &str = "holder-ailing";

/// The trouble of a copy that has announced itself as the holder, but is cut off or gone.
pub const NO_SESSION: &str =
    "it had the lock when it was last heard, but it has no session with the replica";

const START: &str = "start a copy with the settings of the others, on any machine. If the replicas run the copies, start \
                     those that are down. If a copy runs, read its log";

const UNLOCK: &str =
    "end the database session that has locked the journal, such as a migration or a restore";

/// Words and settings of servers and their drivers, in lower case, and what to do then. The first match counts.
const REPAIRS: &[(&[&str], &str)] = &[
    (
        &["pg_hba.conf", "not allowed to connect"],
        "let the server accept this machine and user, in pg_hba.conf or in the account's host",
    ),
    (
        &[
            "password",
            "access denied",
            "authentication",
            "authorization",
        ],
        "give the adapter the present password, and check that its account may log in",
    ),
    (
        &["default_transaction_read_only"],
        "turn that setting off. Managed services turn it on when the disk is nearly full",
    ),
    (
        &["sync_binlog", "innodb_flush_log"],
        "set that variable of the server to 1",
    ),
    (
        &["synchronous standby", "semi-sync", "semi sync"],
        "start or reconnect the database's synchronous standby. To go on without one risks losing commits in a failover",
    ),
    (
        &[
            "no space",
            "free space",
            "disk is full",
            "disk full",
            "' is full",
        ],
        "free or add disk space at the server",
    ),
    (
        &["read-only", "read only", "in recovery"],
        "make the server writable, or let the URL lead to the primary",
    ),
    (
        &["is blocked because"],
        "let the server accept this machine again, with `mariadb-admin flush-hosts` or `mysqladmin flush-hosts`",
    ),
    (
        &["too many c", "connection slots"],
        "close idle connections, or raise the server's limit of connections",
    ),
    (&["metadata lock", "lock wait"], UNLOCK),
    (
        &["permission denied", "command denied"],
        "grant the adapter's account the missing privilege",
    ),
];

/// What to do about a database, broker or service that cannot be used for this reason.
pub(crate) fn repair(why: &str) -> &'static str {
    let lower = why.to_lowercase();
    let mut repairs = REPAIRS.iter();
    let found = repairs.find(|(words, _)| words.iter().any(|word| lower.contains(word)));
    match (found, Symptom::of(why)) {
        (Some((_, repair)), _) => repair,
        (None, Some(Symptom::NoRoom)) => {
            "look in pg_prepared_xacts for those that other programs have left, or raise the setting"
        }
        (None, Some(Symptom::Locked | Symptom::LockedBy | Symptom::Blocked)) => UNLOCK,
        (None, Some(Symptom::Slow)) => {
            "check that no firewall drops new connections from the adapter's machine, that the server is not overloaded, \
             and that no session has locked it, as a backup may"
        }
        (None, None) => {
            "check that the server runs and answers, that the URL is right, and that no firewall blocks new connections \
             from the adapter's machine. The adapter's log says more"
        }
    }
}

fn is_loss(fault: CopyFault) -> bool {
    use CopyFault::{JournalDamaged, JournalMissing, JournalOld};
    matches!(fault, JournalOld | JournalMissing | JournalDamaged)
}

/// Whether a copy has announced itself as the holder, and has no session.
pub(crate) fn has_unregistered_holder(copies: &ParticipantCopies) -> bool {
    copies
        .troubles
        .iter()
        .any(|copy| copy.fault() == CopyFault::NoSession)
}

/// Whether a copy has a journal that the cluster accepts.
fn has_journal(copies: &ParticipantCopies) -> bool {
    has_unregistered_holder(copies) || copies.holder.is_some() || !copies.standbys.is_empty()
}

/// Whether the database of a participant that is down may lack commits: no copy finds the journal that the cluster knows.
#[must_use]
pub fn may_lack_commits(copies: &ParticipantCopies) -> bool {
    !has_journal(copies) && copies.troubles.iter().any(|copy| is_loss(copy.fault()))
}

/// Each reason why copies cannot take over, after a text such as `the copies at a:7402, b:7402`.
#[must_use]
pub fn copy_troubles(copies: &CopiesView) -> Vec<(String, &str)> {
    let troubles = copies.troubles.iter();
    by_reason(troubles.map(|copy| (copy.why.as_str(), copy.address.as_str())))
}

fn by_reason<'a, R: Ord>(copies: impl Iterator<Item = (R, &'a str)>) -> Vec<(String, R)> {
    let mut reasons: BTreeMap<R, Vec<&str>> = BTreeMap::new();
    for (reason, address) in copies {
        reasons.entry(reason).or_default().push(address);
    }
    let who = |addresses: &[&str]| match addresses {
        [one] => format!("the copy at {one}"),
        some => format!("the copies at {}", some.join(", ")),
    };
    let reasons = reasons.into_iter();
    reasons.map(|(why, some)| (who(&some), why)).collect()
}

/// `participant` is absent if the name has never registered.
pub(crate) fn add(
    copies: &ParticipantCopies,
    participant: Option<&ParticipantStatus>,
    needs_standby: bool,
    findings: &mut Vec<Finding>,
) {
    let name = &copies.name;
    let has_session = participant.is_some_and(|one| one.session);
    let is_drained = participant.is_some_and(|one| one.drained);
    // While another copy has the right journal, nobody may be advised to give it up.
    let is_alone = !has_session && !has_journal(copies);
    let troubles = copies.troubles.iter();
    let troubles = troubles.map(|copy| ((copy.fault(), &*copy.why), &*copy.address));
    for (who, (fault, why)) in by_reason(troubles) {
        let (kind, what) = describe(fault);
        let remedy = remedy(fault, name, why, is_alone);
        findings.push(match is_alone {
            true => Finding {
                critical: fault != CopyFault::Detached && (!is_drained || is_loss(fault)),
                ..warning(
                    kind,
                    name,
                    &format!("{name} {what}"),
                    &format!("{who}: {why}"),
                    &remedy,
                )
            },
            false => {
                let summary = format!("{name}: {who} cannot take over");
                warning(kind, name, &summary, why, &remedy)
            }
        });
    }
    if has_session {
        findings.extend(ailing(copies));
        findings.extend(no_standby(copies).filter(|_| needs_standby));
    }
    if !copies.warning.is_empty() {
        let summary = format!("{name} has found an unsafe setting in its database");
        let remedy = "correct that setting of the database";
        let kind = "database-warning";
        findings.push(warning(kind, name, &summary, &copies.warning, remedy));
    }
    let why = &copies.hindrance;
    if !why.is_empty() && has_session && !is_drained {
        let summary = format!("{name}: applications cannot prepare work in its database");
        findings.push(critical(
            "database-refuses",
            name,
            &summary,
            why,
            repair(why),
        ));
    }
    let kept = copies.not_reloaded.iter();
    for (who, why) in by_reason(kept.map(|copy| (&*copy.why, &*copy.address))) {
        let summary = format!("{name}: changed settings are not in effect for {who}");
        let remedy = "correct the settings on that machine. If you are rotating a password, change it in the database now";
        findings.push(warning("not-reloaded", name, &summary, why, remedy));
    }
}

/// The kind of finding, and what it says about a participant of which no copy works.
fn describe(fault: CopyFault) -> (&'static str, &'static str) {
    match fault {
        CopyFault::Unspecified | CopyFault::NoSession => {
            ("copy-trouble", "has no copy that can take over")
        }
        CopyFault::Database => ("copy-database", "cannot use the database of its journal"),
        CopyFault::Store => ("copy-store", "cannot use its broker or service"),
        CopyFault::JournalOld => (
            "journal-old",
            "has a journal that has gone back. Its database may have lost commits",
        ),
        CopyFault::JournalMissing => (
            "journal-missing",
            "does not find its journal. Its database may have lost commits",
        ),
        CopyFault::JournalDamaged => (
            "journal-damaged",
            "has a damaged journal. Its database may have lost commits",
        ),
        CopyFault::JournalForeign => ("journal-foreign", "finds the journal of another cluster"),
        CopyFault::JournalMoved => ("journal-moved", "finds its journal in another database"),
        CopyFault::JournalNewer => (
            "journal-newer",
            "has a journal that is newer than the restored cluster",
        ),
        CopyFault::HolderElsewhere => (
            "holder-elsewhere",
            "has a copy that is connected to a dump or clone",
        ),
        CopyFault::ClusterSuperseded => (
            "cluster-superseded",
            "finds the journal of a later restore of this cluster",
        ),
        CopyFault::Detached => ("detached", "is detached from its database"),
        CopyFault::Panic => ("copy-panic", "has panicked"),
    }
}

fn remedy(fault: CopyFault, name: &str, why: &str, is_alone: bool) -> String {
    let quoted = argument(name);
    match fault {
        CopyFault::Unspecified | CopyFault::NoSession => {
            "if this lasts, read the copy's log, and check that it reaches the replicas and its database".into()
        }
        CopyFault::Database | CopyFault::Store => repair(why).into(),
        CopyFault::Detached => resume(name),
        CopyFault::Panic => "the copy starts again by itself. Report the bug with `triumvir support-bundle`".into(),
        CopyFault::JournalOld | CopyFault::JournalMissing | CopyFault::JournalDamaged if is_alone => format!(
            "check that the URL leads to the present primary, and not to a former one or a dump. If it does, \
             `triumvir journal show {quoted}` lists what is lost, and `triumvir journal go-on {quoted} --because TEXT` \
             begins a new journal"
        ),
        CopyFault::JournalForeign if is_alone => format!(
            "correct the URL. If this is a staging cluster on a copy of that database, run \
             `triumvir journal reset {quoted}`. If the replicas have lost their state, run `triumvir backup restore`"
        ),
        CopyFault::JournalMoved if is_alone => format!(
            "correct the URL. If the database has really moved, run `triumvir journal accept {quoted} --because TEXT`"
        ),
        CopyFault::JournalNewer if is_alone => format!(
            "check that the URL leads to the database in which {name} has worked last, and not to a dump or clone. If it \
             does, run `triumvir journal accept {quoted} --because TEXT`"
        ),
        CopyFault::ClusterSuperseded if is_alone => {
            "stop these replicas for good, and point everything to the restored cluster. If that one is only a \
             rehearsal, correct the URL"
                .into()
        }
        _ => "correct the URL of this copy, so that it leads to the database in which the holder works".into(),
    }
}

fn ailing(copies: &ParticipantCopies) -> Option<Finding> {
    let (name, holder, why) = (&copies.name, copies.holder.as_ref()?, &copies.ailment);
    let summary = format!(
        "{name}: the holder at {holder} cannot do its whole job. It yields as soon as a standby can"
    );
    (!why.is_empty()).then(|| warning(AILING, name, &summary, why, repair(why)))
}

fn no_standby(copies: &ParticipantCopies) -> Option<Finding> {
    copies
        .holder
        .as_ref()
        .filter(|_| copies.standbys.is_empty())?;
    let (cause, remedy) = match copies.troubles.is_empty() {
        true => ("no other copy runs", START),
        false => (
            "the other copies cannot take over",
            "follow the findings about these copies",
        ),
    };
    let name = &copies.name;
    let summary =
        format!("{name} has no standby. If its holder is lost, transactions that need it fail");
    Some(warning("no-standby", name, &summary, cause, remedy))
}

/// The finding for a participant without a session, unless an operator has detached it.
pub(crate) fn no_holder(
    copies: &ParticipantCopies,
    participant: &ParticipantStatus,
) -> Option<Finding> {
    let mut faults = copies.troubles.iter().map(|copy| copy.fault());
    let (cause, remedy) = if has_journal(copies) {
        (
            "no copy is connected as the holder, although one could use the journal when it was last heard",
            "if this lasts, read the logs of the copies, and look for another session that has the journal's lock",
        )
    } else if copies.troubles.is_empty() {
        (
            "no copy runs, none reaches the replicas, or its certificate is revoked or not accepted",
            START,
        )
    } else if faults.all(|fault| fault == CopyFault::Detached) {
        return None;
    } else {
        (
            "none of its copies can take over",
            "follow the findings about these copies",
        )
    };
    let summary = down_text(participant);
    Some(critical("no-holder", &copies.name, &summary, cause, remedy))
}

/// The finding for a participant whose new holder has no leader to register with.
pub(crate) fn unregistered(name: &str) -> Finding {
    critical(
        "no-holder",
        name,
        &format!("{name} has no registered holder. Transactions that need it fail or wait"),
        "a copy had the lock when it was last heard, and can register only with a leader. Meanwhile it can finish the \
         transactions on which all have voted",
        "bring back a majority of the replicas",
    )
}
