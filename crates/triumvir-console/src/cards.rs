//! Says in sentences what is wrong, and what to do. Each page begins with a card: a fact, what it means, and one thing to do.

mod concerns;
pub(crate) mod copies;
pub(crate) mod outside;
pub(crate) mod sagas;
mod work;

use std::time::Duration;

use triumvir_wire::v1::AbortCause;

use crate::look::{Cause, Look, Participant, Replica, Waiting};
use crate::words::{age, argument, count, list, segment};

/// How long it takes at most until somebody has started a process again.
const STARTED_WITHIN: Duration = Duration::from_secs(15);
/// Where the logs of such processes are. They are no services of systemd.
const SUPERVISED_LOGS: &str = "in the data directory of this cluster";

/// The colour of a card, its sign and its meaning.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tone {
    /// A person has to do something.
    Bad,
    /// Not well, but it ends by itself.
    Wait,
    Good,
    /// Neither.
    None,
}

impl Tone {
    /// The class in the stylesheet.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Bad => "bad",
            Self::Wait => "wait",
            Self::Good => "good",
            Self::None => "none",
        }
    }

    /// The sign for those who do not see it.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Bad => "Needs you",
            Self::Wait => "Ends by itself",
            Self::Good => "Well",
            Self::None => "Note",
        }
    }
}

/// One fact.
#[derive(Clone, Debug)]
pub(crate) struct Card {
    pub(crate) tone: Tone,
    pub(crate) heading: String,
    /// What it means for people. The first sentence is the most important one.
    pub(crate) first: String,
    pub(crate) rest: String,
    pub(crate) todo: Option<Todo>,
}

/// What to do.
#[derive(Clone, Debug)]
pub(crate) struct Todo {
    pub(crate) heading: String,
    /// Where, and the command.
    pub(crate) commands: Vec<(String, String)>,
    pub(crate) text: String,
    /// A page that says more, below the address of the console, and its text.
    pub(crate) link: Option<(String, String)>,
}

impl Card {
    pub(crate) fn new(tone: Tone, heading: impl Into<String>) -> Self {
        Self {
            tone,
            heading: heading.into(),
            first: String::new(),
            rest: String::new(),
            todo: None,
        }
    }

    pub(crate) fn says(mut self, first: impl Into<String>, rest: impl Into<String>) -> Self {
        (self.first, self.rest) = (first.into(), rest.into());
        self
    }

    pub(crate) fn asks(mut self, todo: Todo) -> Self {
        self.todo = Some(todo);
        self
    }

    /// Asks to start processes, unless somebody does that already. They have been gone for `gone`.
    fn asks_to_start(self, look: &Look, gone: Option<Duration>, todo: Todo) -> Self {
        if !look.supervised {
            return self.asks(todo);
        }
        let heading = match gone.is_none_or(|gone| gone < STARTED_WITHIN) {
            true => "If this lasts, read its log",
            false => "Read its log",
        };
        self.asks(Todo {
            heading: format!("{heading}, {SUPERVISED_LOGS}"),
            commands: Vec::new(),
            text: "A process that exits is restarted. One that is paused or hangs is not: resume it, or kill it.".to_owned(),
            link: None,
        })
    }
}

/// All that is not well, the worst first. If all is well, one card that says so.
pub(crate) fn all(look: &Look) -> Vec<Card> {
    let mut cards = Vec::new();
    let away = look.participants.iter().filter(|one| !one.is_connected());
    cards.extend(away.map(|one| participant_away(look, one)));
    cards.extend(concerns::all(look));
    cards.extend(work::otherwise(look));
    cards.extend(work::for_a_person(look));
    cards.extend(outside::all(look));
    cards.extend(
        look.participants
            .iter()
            .filter_map(|one| trouble(look, one)),
    );
    let drained = look.participants.iter().filter(|one| one.drained);
    cards.extend(drained.map(|one| participant_drained(look, one)));
    if look.commits {
        cards.extend(silent_replica(look));
        cards.extend(look.replicas.iter().filter_map(replica_problem));
        cards.extend(few_voters(look));
    }
    cards.extend(copies::all(look));
    cards.extend(work::unasked(look));
    cards.extend(work::slow(look));
    cards.extend(work::incomplete(look));
    cards.extend(sagas::all(look));
    if cards.is_empty() && look.commits {
        cards.push(concerns::failed(look).unwrap_or_else(|| well(look)));
    }
    cards.sort_by_key(|card| card.tone);
    // Nothing is worse than this.
    stopped(look).into_iter().chain(cards).collect()
}

/// Nothing commits.
fn stopped(look: &Look) -> Option<Card> {
    if look.commits {
        return None;
    }
    let (silent, voters) = (look.silent_voters(), look.voters().count());
    let meaning =
        "Nothing is lost: what is prepared waits, or the participants finish it among themselves.";
    if voters - silent.len() >= look.majority() {
        let why = match look.unready.is_empty() {
            true => "The replicas answer, and have no leader.".to_owned(),
            false => format!("The replicas answer: {}.", look.unready),
        };
        let rest = format!(
            "{meaning} If this lasts for more than some seconds, they do not reach each other."
        );
        return Some(Card::new(Tone::Bad, "Nothing commits").says(why, rest));
    }
    let heading = match silent.len() == voters {
        true => "No replica answers".to_owned(),
        false => "Nothing commits".to_owned(),
    };
    let first = format!("{} of {} replicas do not answer.", silent.len(), voters);
    let rest = format!("Transactions need {}. {meaning}", look.majority());
    let missing = look.majority() - (voters - silent.len());
    let todo = Todo {
        heading: match missing {
            1 => "Start one of them, then the others".to_owned(),
            _ => format!("Start at least {missing} of them"),
        },
        commands: silent
            .iter()
            .map(|replica| start_replica(replica))
            .collect(),
        text: "Starting them is always safe. Never delete or restore a data directory.".to_owned(),
        link: None,
    };
    let gone = silent.iter().filter_map(|one| one.since).max();
    Some(
        Card::new(Tone::Bad, heading)
            .says(first, rest)
            .asks_to_start(look, gone, todo),
    )
}

fn start_replica(replica: &Replica) -> (String, String) {
    let place = format!("{}, on {}", capital(&replica.name()), replica.host());
    (place, "systemctl start triumvir".to_owned())
}

pub(crate) fn participant_away(look: &Look, participant: &Participant) -> Card {
    let name = &participant.name;
    let heading = match participant.gone {
        Some(gone) => format!("{name} has been down for {}", age(gone)),
        None => format!("{name} is down"),
    };
    let waits = look
        .waiting
        .iter()
        .filter(|one| one.cause == Cause::Away(name.clone()));
    let first = match waits.count() {
        0 => "New transactions that need it fail.".to_owned(),
        1 => "New transactions that need it fail, and 1 transaction waits for it.".to_owned(),
        some => {
            let least = if look.more_wait { "at least " } else { "" };
            format!(
                "New transactions that need it fail, and {least}{some} transactions wait for it."
            )
        }
    };
    let locks = match triumvir_terminal::concerns::is_database(&participant.kind) {
        true => {
            "What applications have prepared in its database stays locked, and this page cannot show it. "
        }
        false => "",
    };
    let rest = format!(
        "{locks}Nothing is lost: what fails is applied nowhere, and can be retried. What waits ends without help once {name} \
         runs again."
    );
    if let Some(copies) = look.copies_of(name) {
        let card = Card::new(Tone::Bad, heading).says(first, rest);
        return card.asks(copies::todo(participant.kind.as_str(), copies));
    }
    let service = service(participant);
    let todo = Todo {
        heading: format!("Start {name}"),
        commands: vec![(
            format!("On {}, which has run it last", participant.host()),
            format!("systemctl start {service}"),
        )],
        text: format!(
            "Starting it is always safe. If it does not start, `journalctl -u {service} -n 20` says why."
        ),
        link: Some((
            format!("remove/{}", segment(name)),
            "Is its machine lost?".to_owned(),
        )),
    };
    Card::new(Tone::Bad, heading)
        .says(first, rest)
        .asks_to_start(look, participant.gone, todo)
}

/// The service of the package that runs a participant.
fn service(participant: &Participant) -> String {
    let kind = match participant.kind.as_str() {
        "" => "KIND",
        kind => kind,
    };
    argument(&format!("triumvir-{kind}@{}", participant.name))
}

/// Where to read the log of a participant, as the subject of a sentence.
fn log(look: &Look, participant: &Participant) -> String {
    match look.supervised {
        _ if look.copies_of(&participant.name).is_some() => {
            format!("the log of the holder on {}", participant.host())
        }
        true => format!("the log of {} {SUPERVISED_LOGS}", participant.name),
        false => format!("`journalctl -u {} -n 20`", service(participant)),
    }
}

fn trouble(look: &Look, participant: &Participant) -> Option<Card> {
    let why = participant.trouble.as_ref()?;
    let name = &participant.name;
    let card = Card::new(
        Tone::Bad,
        format!("{name} cannot participate in transactions"),
    );
    let rest = "Transactions that need it fail, or wait. They go on when this has ended.";
    let todo = Todo {
        heading: "See whether its database, broker or service runs".to_owned(),
        commands: Vec::new(),
        text: format!("If it runs, {} says what is wrong.", log(look, participant)),
        link: None,
    };
    Some(card.says(format!("{}.", capital(why)), rest).asks(todo))
}

fn participant_drained(look: &Look, participant: &Participant) -> Card {
    let name = &participant.name;
    let holds = |one: &&Waiting| one.locks.iter().any(|(at, _)| at == name);
    let rest = match look.waiting.iter().filter(holds).count() {
        0 => "It holds no transaction that waits.".to_owned(),
        some => format!(
            "{} there.",
            count(some, "transaction still waits", "transactions still wait")
        ),
    };
    let todo = Todo {
        heading: "End that after its maintenance".to_owned(),
        commands: Vec::new(),
        text: "New transactions work again once it participates.".to_owned(),
        link: Some((
            format!("resume/{}", segment(name)),
            format!("Let {name} participate"),
        )),
    };
    Card::new(Tone::None, format!("{name} is drained"))
        .says("New transactions that need it fail.", rest)
        .asks(todo)
}

fn silent_replica(look: &Look) -> Option<Card> {
    let silent = look.silent_voters();
    let names: Vec<_> = silent.iter().map(|replica| replica.name()).collect();
    if names.is_empty() {
        return None;
    }
    let verb = if names.len() == 1 { "does" } else { "do" };
    let heading = format!(
        "{} {verb} not answer. Transactions go on",
        capital(&list(&names))
    );
    let gone = silent.iter().filter_map(|one| one.since).max();
    let since = gone.map_or(String::new(), |since| {
        format!("The last answer was {} ago.", age(since))
    });
    let answer = look.voters().count() - silent.len();
    // The leader may reach more of them than this machine.
    let first = match answer.saturating_sub(look.majority()) {
        0 => "If one more replica fails, nothing commits.".to_owned(),
        1 => "One more may fail.".to_owned(),
        spare => format!("{spare} more may fail."),
    };
    let todo = Todo {
        heading: format!("Start {}", list(&names)),
        commands: silent.iter().map(|replica| start_replica(replica)).collect(),
        text: "Starting it is always safe. If it does not start, `journalctl -u triumvir -n 50` says why.".to_owned(),
        link: silent.iter().find_map(|replica| replica.id).map(|id| {
            let question = "Is its machine or its data directory lost?";
            (format!("replace/{id}"), question.to_owned())
        }),
    };
    Some(
        Card::new(Tone::Bad, heading)
            .says(first, since)
            .asks_to_start(look, gone, todo),
    )
}

fn replica_problem(replica: &Replica) -> Option<Card> {
    if matches!(replica.state, crate::look::ReplicaState::Silent(_)) {
        return None;
    }
    let problem = replica.problems.first()?;
    let heading = format!("{}: {problem}", capital(&replica.name()));
    let first = "Transactions go on without it.";
    Some(
        Card::new(Tone::Bad, heading).says(first, "If one more replica fails, nothing may commit."),
    )
}

/// After one of three replicas was removed, nothing is wrong yet, but the next failure stops everything.
fn few_voters(look: &Look) -> Option<Card> {
    let voters = look.voters().count();
    if voters != 2 || !look.silent_voters().is_empty() {
        return None;
    }
    let learner = look.replicas.iter().find(|one| !one.votes);
    let (heading, commands, text) = match learner.and_then(|learner| learner.id) {
        Some(id) => (
            format!("Let replica {id} vote"),
            vec![(
                "Once it runs and has a small lag".to_owned(),
                format!("triumvir cluster promote {id}"),
            )],
            "Until then it only follows.",
        ),
        None => (
            "Add a third one".to_owned(),
            vec![(
                "On your machine".to_owned(),
                "triumvir cluster add ID=HOST:7401".to_owned(),
            )],
            "The command prints how to start it.",
        ),
    };
    let todo = Todo {
        heading,
        commands,
        text: text.to_owned(),
        link: None,
    };
    let card = Card::new(Tone::Bad, "Only two replicas vote");
    Some(
        card.says("If one of them fails, nothing commits.", "")
            .asks(todo),
    )
}

fn well(look: &Look) -> Card {
    let replicas = look.voters().count();
    let answer = format!("{replicas} of {replicas} replicas");
    if look.participants.is_empty() {
        let addresses: Vec<_> = look
            .replicas
            .iter()
            .map(|replica| replica.address.as_str())
            .collect();
        let command = format!(
            "triumvir participant postgres --name orders --url postgres://app@localhost/orders --journal database --replicas {}",
            addresses.join(",")
        );
        let todo = Todo {
            heading: "Add a PostgreSQL database".to_owned(),
            commands: vec![("On two or more machines".to_owned(), command)],
            text: "It appears here within a second.".to_owned(),
            link: None,
        };
        let rest = "A participant is a database, a service or a message broker that participates in transactions.";
        return Card::new(
            Tone::Good,
            "The cluster is ready. It has no participant yet",
        )
        .says(format!("{answer} answer."), rest)
        .asks(todo);
    }
    let participants = look.participants.len();
    let participants = format!("{participants} of {participants} participants");
    Card::new(Tone::Good, "All is well").says(
        "",
        format!("{answer} and {participants} answer. Nothing waits."),
    )
}

/// Why a transaction was aborted. The name of a participant stays as it is.
pub(crate) fn cause(cause: &AbortCause) -> String {
    match cause.participant.is_empty() || !cause.text.starts_with(&cause.participant) {
        true => capital(&cause.text),
        false => cause.text.clone(),
    }
}

/// The text with a capital letter at its beginning.
pub(crate) fn capital(text: &str) -> String {
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_uppercase().chain(letters).collect(),
        None => String::new(),
    }
}
