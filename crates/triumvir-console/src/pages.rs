//! The pages. Each is made from one look at the cluster, and from what else it needs.

mod activity;
mod audit;
mod chart;
mod commits;
mod failed;
pub(crate) mod outboxes;
mod plans;
mod replace;
pub(crate) mod saga;
mod sagas;
mod search;
mod transaction;
mod waiting;

use askama::Template;
use triumvir_client::TxnId;
use triumvir_findings::{Fitness, NO_ACCESS, fitness, replica_of};
use triumvir_transport::{Identity, Role};
use triumvir_wire::v1::SagaKind;

use self::activity::Activity;
pub(crate) use self::outboxes::Selection;
pub(crate) use self::sagas::Filter;
pub(crate) use self::search::Search;
use crate::actions::Action;
use crate::cards::{self, Card, Tone};
use crate::look::{Look, Participant, Replica, ReplicaState};
use crate::source::Source;
use crate::words::clock;

/// The pages that each page links, with their names.
pub(crate) const PAGES: [(&str, &str); 8] = [
    ("", "Overview"),
    ("commits", "Commits"),
    ("waiting", "Waiting"),
    ("failed", "Failed"),
    ("sagas", "Sagas"),
    ("outboxes", "Outboxes"),
    ("members", "Members"),
    ("audit", "Audit"),
];
/// The version of this program.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What is around each page.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) title: String,
    /// The page in the navigation to which this one belongs.
    pub(crate) page: &'static str,
    /// The path of the console, with its secret.
    pub(crate) base: String,
    pub(crate) cluster: String,
    pub(crate) waiting: usize,
    /// Whether there are more.
    pub(crate) more_wait: bool,
    pub(crate) clock: String,
    /// Who is looking.
    pub(crate) by: String,
    /// Whether that person can log out.
    pub(crate) logged_in: bool,
    /// That person's role. `None` if connections are not encrypted.
    role: Option<Role>,
    /// Whether the page follows the cluster.
    pub(crate) live: bool,
    /// The text in the search field.
    pub(crate) searched: String,
}

impl Frame {
    pub(crate) fn new(look: &Look, base: &str, page: &'static str, source: &Source) -> Self {
        let by = match source.person() {
            Some(person) => format!("You are {}, with the role {}", person.name(), person.role()),
            None => "Connections to this cluster are not encrypted".to_owned(),
        };
        Self {
            title: String::new(),
            page,
            base: base.to_owned(),
            cluster: match look.cluster.is_empty() {
                true if look.findings.iter().any(|one| one.kind == NO_ACCESS) => {
                    "a cluster to which you have no access".to_owned()
                }
                true => "a cluster that does not answer".to_owned(),
                false => look.cluster.clone(),
            },
            waiting: look.waiting.len(),
            more_wait: look.more_wait,
            clock: clock(look.at),
            by,
            logged_in: source.is_hosted(),
            role: source.person().map(Identity::role),
            live: true,
            searched: String::new(),
        }
    }

    /// The number of transactions that wait, short enough for a small screen.
    pub(crate) fn badge(&self) -> String {
        match (self.waiting, self.more_wait) {
            (1000.., _) => "999+".to_owned(),
            (some, true) => format!("{some}+"),
            (some, false) => some.to_string(),
        }
    }

    /// Whether the page offers actions. The cluster checks the role again.
    pub(crate) fn may_act(&self) -> bool {
        self.role != Some(Role::Viewer)
    }

    /// Whether the page may link to `path`.
    pub(crate) fn offers(&self, path: &str) -> bool {
        self.may_act() || Action::find(path).is_none()
    }

    fn titled(mut self, title: &str) -> Self {
        title.clone_into(&mut self.title);
        self
    }
}

/// Which page to make.
#[derive(Clone, Debug)]
pub(crate) enum Page {
    Overview,
    Commits,
    Waiting,
    Failed,
    Members,
    Audit,
    Transaction(TxnId),
    Sagas(Filter),
    Saga(String),
    Plans,
    Schedules,
    Outboxes(Selection),
    /// A search for something that is no id.
    NoId(Search),
    /// How to replace the replica with this id.
    Replace(u64),
}

impl Page {
    /// The page with this path below the address of the console.
    pub(crate) fn find(path: &str) -> Option<Self> {
        Some(match path {
            "" => Self::Overview,
            "commits" => Self::Commits,
            "waiting" => Self::Waiting,
            "failed" => Self::Failed,
            "members" => Self::Members,
            "audit" => Self::Audit,
            "plans" => Self::Plans,
            "schedules" => Self::Schedules,
            _ => match path.split_once('/')? {
                ("transaction", txn) => {
                    Self::Transaction(triumvir_terminal::view::parse_txn(txn).ok()?)
                }
                ("saga", name) => Self::Saga(crate::words::name(name)?),
                ("replace", replica) => Self::Replace(replica.parse().ok()?),
                _ => return None,
            },
        })
    }

    /// The HTML.
    pub(crate) async fn render(
        &self,
        source: &Source,
        look: &Look,
        base: &str,
    ) -> askama::Result<String> {
        let frame = |page| Frame::new(look, base, page, source);
        match self {
            Self::Overview => Overview::new(look, frame("Overview")).render(),
            Self::Commits => commits::page(source, look, frame("Commits")).await,
            Self::NoId(search) => search::page(search, look, frame("")),
            Self::Members => Members::new(look, frame("Members")).render(),
            Self::Waiting => waiting::page(look, frame("Waiting")),
            Self::Failed => failed::page(source, look, frame("Failed")).await,
            Self::Sagas(filter) => sagas::page(source, look, filter, frame("Sagas")).await,
            Self::Saga(name) => saga::page(source, look, name, frame("Sagas")).await,
            Self::Plans => plans::plans(source, frame("Sagas")).await,
            Self::Schedules => plans::schedules(source, frame("Sagas")).await,
            Self::Outboxes(which) => outboxes::page(source, look, which, frame("Outboxes")).await,
            Self::Replace(lost) => replace::page(look, *lost, frame("Members")),
            Self::Audit => audit::page(source, look, frame("Audit")).await,
            Self::Transaction(txn) => transaction::page(source, look, *txn, frame("")).await,
        }
    }
}

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview {
    frame: Frame,
    card: Card,
    /// What else is not well.
    also: Vec<Card>,
    limit: Option<&'static str>,
    activity: Option<Activity>,
    kinds: Vec<SagaKind>,
    members: Vec<(Tone, String, &'static str)>,
}

impl Overview {
    fn new(look: &Look, frame: Frame) -> Self {
        let mut cards = cards::all(look);
        let card = cards.remove(0);
        let replicas = look.replicas.iter().map(|replica| {
            let (tone, state) = replica_state(look, replica);
            (tone, cards::capital(&replica.name()), state)
        });
        let participants = look.participants.iter().map(|participant| {
            let (tone, state) = participant_state(look, participant);
            (tone, participant.name.clone(), state)
        });
        let outside = look.outside.iter().map(|resource| {
            let (tone, state) = cards::outside::state(resource);
            (tone, resource.name.clone(), state)
        });
        Self {
            frame: frame.titled(&card.heading),
            members: replicas.chain(participants).chain(outside).collect(),
            card,
            also: cards,
            limit: limit(look),
            activity: Activity::new(look),
            kinds: look.sagas.kinds.clone(),
        }
    }
}

#[derive(Template)]
#[template(path = "members.html")]
struct Members<'a> {
    frame: Frame,
    card: Card,
    look: &'a Look,
}

impl<'a> Members<'a> {
    fn new(look: &'a Look, frame: Frame) -> Self {
        let rest = match look.voters().count().saturating_sub(look.majority()) {
            0 => limit(look).unwrap_or_default().to_owned(),
            1 => "One replica may fail, and transactions go on.".to_owned(),
            spare => format!("{spare} replicas may fail, and transactions go on."),
        };
        let worst = cards::findings::cards(look, |one| !one.kind.starts_with("sagas-")).next();
        let card =
            worst.unwrap_or_else(|| Card::new(Tone::Good, "All members answer").says("", rest));
        Self {
            frame: frame.titled(&card.heading),
            card,
            look,
        }
    }
}

/// What a cluster with fewer than three voters does not survive.
fn limit(look: &Look) -> Option<&'static str> {
    match look.voters().count() {
        // If no replica answers, the members are unknown.
        _ if look.cluster.is_empty() => None,
        1 => Some(
            "This cluster has one voting replica. While its machine is down, nothing commits and prepared transactions \
                   keep their locks. If its disk is lost, so are the decisions. Three replicas survive the loss of one.",
        ),
        2 => Some(
            "This cluster has two voting replicas. While either is down, nothing commits. Three survive the loss of one.",
        ),
        _ => None,
    }
}

/// How a replica is, for people.
pub(crate) fn replica_state(look: &Look, replica: &Replica) -> (Tone, &'static str) {
    let is_ailing = look
        .findings
        .iter()
        .filter_map(replica_of)
        .any(|id| Some(id) == replica.id);
    let tone = if is_ailing { Tone::Warn } else { Tone::Good };
    match &replica.state {
        ReplicaState::Silent(_) => (Tone::Bad, "unreachable"),
        _ if !replica.problems.is_empty() => (Tone::Bad, "has a problem"),
        _ if !look.commits => (Tone::Warn, "no leader"),
        ReplicaState::Leads => (tone, "leader"),
        ReplicaState::Follows => (tone, "follower"),
        ReplicaState::Learns => (Tone::Wait, "learner"),
    }
}

/// How a participant is, for people.
pub(crate) fn participant_state(look: &Look, participant: &Participant) -> (Tone, &'static str) {
    match participant {
        one if !one.is_connected() => (Tone::Bad, "down"),
        Participant {
            trouble: Some(_), ..
        } => (Tone::Bad, "store down"),
        Participant { drained: true, .. } => (Tone::Warn, "drained"),
        one => match fitness(&look.findings, &one.name) {
            // Only a leader knows all findings.
            Fitness::Up if !look.commits => (Tone::None, "connected"),
            Fitness::Up => (Tone::Good, "up"),
            Fitness::Ailing => (Tone::Warn, "ailing"),
            Fitness::Failing => (Tone::Bad, "failing"),
        },
    }
}

/// The card of a page for which the cluster did not answer.
fn unanswered(failure: &triumvir_client::Failure) -> Card {
    Card::new(Tone::Bad, "The cluster does not answer").says(
        format!("{}.", cards::capital(&failure.to_string())),
        "The overview says what to do.",
    )
}
