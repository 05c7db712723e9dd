//! The pages before an action, which say what is given up, and the actions. All of them are those of the protocol.

mod outbox;
mod saga;
mod settle;

use askama::Template;
use serde::Deserialize;
use triumvir_client::{Failure, Outcome, ParticipantRef, TxnId};
use triumvir_terminal::view;
use triumvir_wire::v1::prepared_work_client::PreparedWorkClient;
use triumvir_wire::{Applied, ids, v1};

use self::outbox::Repair;
use self::saga::Verb;
use self::settle::End;
use crate::cards::{self, Card, Todo, Tone, capital};
use crate::look::Look;
use crate::pages::Frame;
use crate::source::Source;
use crate::words::{age, argument, count, list};

/// Something that an operator can do.
#[derive(Clone, Debug)]
pub(crate) enum Action {
    Abort(TxnId),
    /// Ends a transaction at one participant.
    Settle(String, TxnId),
    /// Lets a participant finish its transactions, and refuse new ones.
    Drain(String),
    /// Ends that.
    Resume(String),
    /// Removes a participant for good.
    Remove(String),
    /// Changes the saga with this name.
    Saga(String, Verb),
    /// Pauses the schedule with this name, or resumes it.
    Schedule(String, bool),
    Outbox(Repair),
}

/// What the operator has entered.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Entered {
    typed: String,
    because: String,
    ends: String,
    follows: String,
    result: String,
}

/// Why an action was not done, for people.
#[derive(Debug)]
pub(crate) struct NotDone {
    why: String,
    /// It may have been done nevertheless.
    is_unknown: bool,
}

impl From<String> for NotDone {
    fn from(why: String) -> Self {
        Self {
            why,
            is_unknown: false,
        }
    }
}

impl From<Failure> for NotDone {
    fn from(failure: Failure) -> Self {
        Self {
            is_unknown: failure.applied == Applied::Unknown,
            why: failure.to_string(),
        }
    }
}

impl NotDone {
    fn card(&self) -> Card {
        match self.is_unknown {
            true => Card::new(Tone::Bad, "It is not known whether this was done").says(
                format!("{}.", capital(&self.why)),
                "Look before you retry it.",
            ),
            false => Card::new(Tone::Bad, format!("Not done: {}", self.why))
                .says("", "Nothing was changed by this request."),
        }
    }
}

#[derive(Template)]
#[template(path = "action.html")]
struct Page<'a> {
    frame: Frame,
    card: Card,
    form: Option<Form>,
    entered: &'a Entered,
}

#[derive(Default)]
struct Form {
    /// What is given up.
    lose: Vec<String>,
    /// A name that must be typed.
    typed: Option<String>,
    because: bool,
    /// Whether to ask how a transaction ends.
    ends: Option<End>,
    /// How a skipped step can count, with the meanings.
    counts_as: Vec<(&'static str, &'static str)>,
    /// What can follow a skipped step, with the meanings.
    follows: Vec<(String, String)>,
    /// The label of a field for JSON, if there is one.
    result: Option<&'static str>,
    button: String,
    /// The page for those who change their mind.
    back: String,
}

impl Action {
    /// The action with this path below the address of the console.
    pub(crate) fn find(path: &str) -> Option<Self> {
        let (verb, what) = path.split_once('/')?;
        let txn = |text: &str| view::parse_txn(text).ok();
        let name = crate::words::name;
        match verb {
            "abort" => Some(Self::Abort(txn(what)?)),
            "settle" => {
                let (participant, id) = what.split_once('/')?;
                Some(Self::Settle(name(participant)?, txn(id)?))
            }
            "skip" | "skip-undo" => {
                let (saga, step) = what.split_once('/')?;
                let (step, visit) = step.split_once('/').unwrap_or((step, "1"));
                let (step, visit, undo) = (name(step)?, visit.parse().ok()?, verb == "skip-undo");
                Some(Self::Saga(name(saga)?, Verb::Skip { step, visit, undo }))
            }
            "signal" => {
                let (saga, wait) = what.split_once('/')?;
                Some(Self::Saga(name(saga)?, Verb::Signal(name(wait)?)))
            }
            "retry-rows" => Repair::find(what, false).map(Self::Outbox),
            "drop-rows" => Repair::find(what, true).map(Self::Outbox),
            _ if what.contains('/') => None,
            "retry" => Some(Self::Saga(name(what)?, Verb::Retry)),
            "cancel" => Some(Self::Saga(name(what)?, Verb::Cancel)),
            "terminate" => Some(Self::Saga(name(what)?, Verb::Terminate)),
            "move" => Some(Self::Saga(name(what)?, Verb::Move)),
            "erase" => Some(Self::Saga(name(what)?, Verb::Erase)),
            "pause-schedule" => Some(Self::Schedule(name(what)?, true)),
            "resume-schedule" => Some(Self::Schedule(name(what)?, false)),
            "drain" => Some(Self::Drain(name(what)?)),
            "resume" => Some(Self::Resume(name(what)?)),
            "remove" => Some(Self::Remove(name(what)?)),
            _ => None,
        }
    }

    /// The page to go to afterwards.
    pub(crate) fn after(&self) -> String {
        match self {
            Self::Abort(txn) | Self::Settle(_, txn) => format!("transaction/{txn}"),
            Self::Drain(_) | Self::Resume(_) | Self::Remove(_) => "members".to_owned(),
            Self::Saga(name, _) => saga::path(name),
            Self::Schedule(..) => "schedules".to_owned(),
            Self::Outbox(repair) => repair.after(),
        }
    }

    /// The page before the action. `refused` says why it was not done a moment ago, and what was entered.
    pub(crate) async fn render(
        &self,
        source: &Source,
        look: &Look,
        base: &str,
        refused: Option<(NotDone, &Entered)>,
    ) -> askama::Result<String> {
        let (mut card, form) = match self {
            _ if source.may_only_look() => {
                let card = Card::new(Tone::None, "Only an operator can do this");
                (
                    card.says(
                        "",
                        "As a viewer, you can see everything here, and change nothing.",
                    ),
                    None,
                )
            }
            Self::Abort(txn) => abort(look, *txn),
            Self::Settle(participant, txn) => settle::page(source, participant, *txn).await,
            Self::Drain(name) => drain(look, name),
            Self::Resume(name) => resume(name),
            Self::Remove(name) => remove(source, look, name).await,
            Self::Saga(name, verb) => saga::page(source, look, name, verb).await,
            Self::Schedule(name, paused) => saga::pause_page(name, *paused),
            Self::Outbox(repair) => repair.page(),
        };
        let nothing = Entered::default();
        let entered = match &refused {
            Some((why, entered)) => {
                card = why.card();
                entered
            }
            None => &nothing,
        };
        let page = match self {
            Self::Saga(..) | Self::Schedule(..) => "Sagas",
            Self::Outbox(_) => "Outboxes",
            _ => "Waiting",
        };
        let mut frame = Frame::new(look, base, page, source);
        frame.title.clone_from(&card.heading);
        frame.live = false;
        Page {
            frame,
            card,
            form,
            entered,
        }
        .render()
    }

    /// Does it.
    ///
    /// # Errors
    ///
    /// Why it was not done.
    pub(crate) async fn act(
        &self,
        source: &Source,
        look: &Look,
        entered: &Entered,
    ) -> Result<(), NotDone> {
        let client = source.patient_client();
        match self {
            Self::Abort(txn) => {
                let waiting = look.waiting.iter().find(|one| one.txn == txn.to_string());
                let at = waiting.into_iter().flat_map(|one| &one.locks);
                let at = at.map(|(participant, _)| participant.clone());
                let report = client.abort_at(*txn, at).await?;
                match report.outcome {
                    Some(Outcome::Aborted(_)) => Ok(()),
                    Some(Outcome::Committed) => {
                        Err("the transaction is committed".to_owned().into())
                    }
                    None => Err(NotDone {
                        why: "the outcome is not known yet".to_owned(),
                        is_unknown: true,
                    }),
                }
            }
            Self::Settle(name, txn) => settle(source, look, (name, *txn), entered).await,
            Self::Saga(name, verb) => saga::act(&client, name, verb, entered).await,
            Self::Schedule(name, paused) => saga::pause(&client, name, *paused).await,
            Self::Outbox(repair) => repair.act(source, look, entered).await,
            Self::Drain(name) | Self::Resume(name) => {
                let drained = matches!(self, Self::Drain(_));
                Ok(client.drain_participant(name, drained).await?)
            }
            Self::Remove(name) => {
                if entered.typed.trim() != name.trim() {
                    return Err(format!("the name that was typed is not {name}").into());
                }
                let plan = client.removal(ParticipantRef::Name(name.clone())).await?;
                if plan.session {
                    return Err(format!("{name} runs, so it is not removed").into());
                }
                client.remove_participant(plan.participant).await?;
                Ok(())
            }
        }
    }
}

fn abort(look: &Look, txn: TxnId) -> (Card, Option<Form>) {
    let id = txn.to_string();
    let waiting = look.waiting.iter().find(|one| one.txn == id);
    let places = waiting.into_iter().flat_map(|one| &one.locks);
    let places: Vec<_> = places.map(|(at, _)| at.as_str()).collect();
    let rows = match places.is_empty() {
        true => "Its participants release its rows at once.".to_owned(),
        false => format!(
            "Its rows in {} are released at once, or as soon as that runs again.",
            list(&places)
        ),
    };
    let card = Card::new(Tone::Wait, "Abort this transaction?").says(format!("`{id}`"), rows);
    let form = Form {
        lose: vec![
            "All its changes. They are rolled back in all participants, never in only one."
                .to_owned(),
            "If it is committed before your request arrives, it stays committed, and you are told."
                .to_owned(),
        ],
        button: "Abort it".to_owned(),
        back: format!("transaction/{id}"),
        ..Form::default()
    };
    (card, Some(form))
}

fn drain(look: &Look, name: &str) -> (Card, Option<Form>) {
    let mut participants = look.participants.iter();
    let rest = match participants.any(|one| one.name == name && !one.is_connected()) {
        true => {
            "It is down now. As soon as it is back, it refuses new transactions, and finishes those that it has."
        }
        false => {
            "It finishes the transactions that it has. The overview says when nothing waits any more."
        }
    };
    let card = Card::new(Tone::Wait, format!("Drain {name}?"))
        .says("For an upgrade or a move of its database.", rest);
    let form = Form {
        lose: vec![
            format!(
                "New transactions that need {name} fail until you let it participate again. Applications can retry them then."
            ),
            "What applications have prepared there, and not asked to commit yet, is rolled back."
                .to_owned(),
        ],
        button: format!("Drain {name}"),
        back: "members".to_owned(),
        ..Form::default()
    };
    (card, Some(form))
}

fn resume(name: &str) -> (Card, Option<Form>) {
    let heading = format!("Let {name} participate in transactions again?");
    let card = Card::new(Tone::None, heading).says("", "Do this when its maintenance has ended.");
    let form = Form {
        lose: vec!["Nothing.".to_owned()],
        button: "Let it participate".to_owned(),
        back: "members".to_owned(),
        ..Form::default()
    };
    (card, Some(form))
}

async fn remove(source: &Source, look: &Look, name: &str) -> (Card, Option<Form>) {
    let plan = source
        .client()
        .removal(ParticipantRef::Name(name.to_owned()))
        .await;
    let plan = match plan {
        Ok(plan) => plan,
        Err(failure) => {
            let card = Card::new(Tone::None, format!("{name} cannot be removed"));
            return (
                card.says(format!("{}.", capital(&failure.to_string())), ""),
                None,
            );
        }
    };
    if plan.session {
        let card = Card::new(Tone::None, format!("{name} runs"));
        let rest = "To remove it nevertheless, stop it first.";
        return (card.says("So nothing of it is lost.", rest), None);
    }
    let oldest = plan.oldest_millis.map(std::time::Duration::from_millis);
    let oldest = oldest.map_or(String::new(), |oldest| {
        format!(", the oldest for {}", age(oldest))
    });
    let records = usize::try_from(plan.records).unwrap_or(usize::MAX);
    let waits = count(
        records,
        "committed transaction waits",
        "committed transactions wait",
    );
    let form = Form {
        lose: vec![
            format!(
                "{waits} for it{oldest}. Their part at {name} is never applied. The others keep theirs."
            ),
            "Its data directory can never be used again. If you can still start it, do that instead."
                .to_owned(),
            format!(
                "What it has prepared stays locked in its database until a new adapter has the name {name}, or somebody \
                 rolls it back there. Transactions that name {name} are refused until then."
            ),
        ],
        typed: Some(name.to_owned()),
        button: format!("Remove {name} for good"),
        back: "members".to_owned(),
        ..Form::default()
    };
    (instead_of_removal(look, name), Some(form))
}

/// What to do if the machine of a participant is lost, and perhaps nothing else.
fn instead_of_removal(look: &Look, name: &str) -> Card {
    let participant = look.participants.iter().find(|one| one.name == name);
    let kind = participant.map_or("", |one| one.kind.as_str());
    let card = Card::new(Tone::Bad, format!("Is the machine of {name} lost?"));
    if look.copies_of(name).is_some() {
        let first = match triumvir_findings::doubts_data(&look.findings, name) {
            true => {
                "Its journal is in a database, which may have lost commits. A removal does not repair that."
            }
            false => {
                "Then nothing is lost: its journal is in a database, and any copy can take over."
            }
        };
        let todo = cards::findings::todo(look, name);
        return Card {
            todo,
            ..card.says(first, "")
        };
    }
    if matches!(kind, "kv" | "") {
        let rest = "If you can start it again, do that instead: then nothing is lost.";
        return card.says("", rest);
    }
    let replicas: Vec<_> = look
        .replicas
        .iter()
        .map(|one| one.address.as_str())
        .collect();
    let command = format!(
        "triumvir participant {kind} --name {} --replace-lost-folder --replicas {} …",
        argument(name),
        replicas.join(",")
    );
    let place = "With the settings of the old one, an empty data directory, and";
    let todo = Todo {
        heading: "Start the adapter on another machine".to_owned(),
        commands: vec![(place.to_owned(), command)],
        text: "That takes seconds.".to_owned(),
        link: None,
    };
    card.says(
        "Its database, broker or service still has the prepared work.",
        "So nothing is lost yet: a new adapter takes the name over, and ends everything as the cluster has decided.",
    )
    .asks(todo)
}

/// The page for a path that does not exist.
pub(crate) fn missing(source: &Source, look: &Look, base: &str) -> askama::Result<String> {
    let card = Card::new(cards::Tone::None, "There is no such page");
    let mut frame = Frame::new(look, base, "", source);
    frame.title.clone_from(&card.heading);
    frame.live = false;
    Page {
        frame,
        card,
        form: None,
        entered: &Entered::default(),
    }
    .render()
}

async fn settle(
    source: &Source,
    look: &Look,
    (name, txn): (&str, TxnId),
    entered: &Entered,
) -> Result<(), NotDone> {
    let decision = match entered.ends.as_str() {
        "committed" => v1::Decision::Commit,
        "aborted" => v1::Decision::Abort,
        _ => return Err("choose how it ends".to_owned().into()),
    };
    // The participant compares the choice with the outcome, but takes long to fail without a cluster.
    End::of(source, txn).await?;
    let found = look.participants.iter().find(|one| one.name == name);
    let participant = found.ok_or_else(|| format!("there is no participant {name}"))?;
    let channel = source.participant(name, &participant.address)?;
    let by = source.person();
    let request = v1::SettleRequest {
        txn: ids::txn_bytes(txn),
        decision: decision.into(),
        because: entered.because.trim().to_owned(),
        by: by.map_or_else(|| "somebody".to_owned(), |by| by.name().to_owned()),
        batch: false,
        force: false,
    };
    let settled = PreparedWorkClient::new(channel)
        .settle(source.timed(request))
        .await;
    settled.map_err(|status| Failure::from_status(&status))?;
    Ok(())
}
