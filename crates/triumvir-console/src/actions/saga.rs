//! What an operator can do with a saga or a schedule.

use triumvir_client::Client;
use triumvir_terminal::sagas as say;
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::{SagaGoto, SagaSkip};

use super::{Entered, Form, NotDone};
use crate::cards::{Card, Tone};
use crate::look::Look;
use crate::pages::saga;
use crate::source::Source;
use crate::words::segment;

/// Two values of the field `follows` that are no step's name.
const UNCHOSEN: &str = "?";
const LAST: &str = "/";

/// A step is named in the page's address, so that an old page cannot act on a later one.
#[derive(Clone, Debug)]
pub(crate) enum Verb {
    Retry,
    Skip {
        step: String,
        visit: u32,
        undo: bool,
    },
    Signal(String),
    Cancel,
    Terminate,
    Move,
    Erase,
}

pub(super) fn path(name: &str) -> String {
    format!("saga/{}", segment(name))
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    name: &str,
    verb: &Verb,
) -> (Card, Option<Form>) {
    let saga = match saga::describe(&source.patient_client(), look, name).await {
        Ok(saga) => saga,
        Err(card) => return (*card, None),
    };
    let is_open = saga.ended_millis.is_none();
    let is_at = |step, visit: &u32| {
        is_open && saga.step.as_ref() == Some(step) && saga.visit.unwrap_or(1) == *visit
    };
    let (card, form) = match verb {
        Verb::Retry if is_open => retry(&saga),
        Verb::Skip { step, visit, undo } if is_at(step, visit) && saga.undo == *undo => {
            skip(&saga, step)
        }
        Verb::Signal(wait) if is_open && say::signals(&saga).contains(wait) => signal(&saga, wait),
        Verb::Cancel if say::may_cancel(&saga) => cancel(&saga),
        Verb::Terminate if is_open => terminate(&saga),
        Verb::Move if is_open => move_to_current_plan(&saga),
        Verb::Erase if !is_open => erase(&saga),
        _ => {
            return (
                saga::card(&saga).says("It has moved on.", "So this is no longer possible."),
                None,
            );
        }
    };
    (
        card,
        Some(Form {
            back: path(name),
            ..form
        }),
    )
}

fn retry(saga: &SagaView) -> (Card, Form) {
    let lose = match saga.state {
        _ if saga.restored => {
            "Exactly once, if the lost cluster has run further steps: they happen twice. Skip them first."
        }
        "stuck" if say::is_at_call(saga) => {
            "If the provider has done the call and has forgotten its key, it happens twice. Skip it then."
        }
        "stuck" => {
            "If the step's work is in your data already, it happens twice. Skip the step then."
        }
        _ => "Nothing. Only the pause before the next attempt ends.",
    };
    let next = say::step(saga).map_or("It goes on.".to_owned(), |step| {
        format!("It goes on with `{step}`.")
    });
    let form = Form {
        lose: vec![lose.to_owned()],
        button: "Retry it".to_owned(),
        ..Form::default()
    };
    (
        Card::new(Tone::Wait, format!("Retry {}?", saga.name)).says("", next),
        form,
    )
}

fn skip(saga: &SagaView, step: &str) -> (Card, Form) {
    let what = if saga.undo {
        "the compensation of"
    } else {
        "the step"
    };
    let rest = match saga.restored {
        true => "The saga stays stuck until you retry it.",
        false => "The saga goes on at once.",
    };
    let card = Card::new(Tone::Bad, format!("Skip {what} {step} in {}?", saga.name));
    let mut counts_as = vec![("done", "its work is there")];
    let refused = match say::may_give_up(saga) {
        true => "give the call up, and run all compensations",
        false => "it has had no effect, so undo the saga",
    };
    counts_as.extend(say::may_refuse(saga).then_some(("refused", refused)));
    let lose = "It never runs again, and nothing checks your choice against your data. A skip cannot be taken back.";
    let form = Form {
        lose: vec![lose.to_owned()],
        follows: follows(saga),
        because: true,
        counts_as,
        result: (!saga.undo).then_some("Its result as JSON, if other steps read it"),
        button: "Skip it".to_owned(),
        ..Form::default()
    };
    (card.says("Look at your data first.", rest), form)
}

/// The first entry is the default. A step that may choose has none.
fn follows(saga: &SagaView) -> Vec<(String, String)> {
    let first = match say::next_step(saga) {
        _ if saga.undo => return Vec::new(),
        _ if say::must_choose(saga) => (UNCHOSEN, "choose, as its code does".to_owned()),
        Some(next) => ("", format!("{next}, the next of the list")),
        None => ("", "nothing, as it is the last of the list".to_owned()),
    };
    let steps = saga.details.iter().flat_map(|details| &details.steps);
    let steps = steps.map(|step| (step.name.as_str(), step.name.clone()));
    let last = (LAST, "nothing: the saga is done".to_owned());
    let all = [first].into_iter().chain(steps).chain([last]);
    all.map(|(value, meaning)| (value.to_owned(), meaning))
        .collect()
}

fn signal(saga: &SagaView, wait: &str) -> (Card, Form) {
    let mut steps = saga.details.iter().flat_map(|details| &details.steps);
    let lose = match steps.any(|step| step.signals.iter().any(|name| name == wait)) {
        true => "This signal queues, so the saga also takes one that the application sends later.",
        false => "The first signal wins, so a later one of the application has no effect.",
    };
    let card = Card::new(
        Tone::Wait,
        format!("Send the signal {wait} to {}?", saga.name),
    );
    let form = Form {
        lose: vec![lose.to_owned()],
        result: Some("Its value as JSON, such as true"),
        button: "Send it".to_owned(),
        ..Form::default()
    };
    (
        card.says(
            "",
            "The saga goes on at once, and later steps read the value.",
        ),
        form,
    )
}

fn cancel(saga: &SagaView) -> (Card, Form) {
    let card = Card::new(Tone::Wait, format!("Cancel {}?", saga.name));
    let form = Form {
        lose: vec![
            "The steps that were done are compensated. A cancel cannot be taken back.".to_owned(),
        ],
        because: true,
        button: "Cancel the saga".to_owned(),
        ..Form::default()
    };
    let rest =
        "A step that has begun ends first. The saga's page says if that makes the cancel too late.";
    (card.says("", rest), form)
}

fn terminate(saga: &SagaView) -> (Card, Form) {
    let card = Card::new(Tone::Bad, format!("Terminate {}?", saga.name));
    let form = Form {
        lose: vec![
            "The saga stays half done: no further step runs, and no compensation.".to_owned(),
            "A call or a local step that has begun may still take effect.".to_owned(),
        ],
        because: true,
        button: "Terminate it".to_owned(),
        ..Form::default()
    };
    (
        card.says(
            "You then repair its data yourself.",
            if say::may_cancel(saga) {
                "To undo it, cancel it instead."
            } else {
                ""
            },
        ),
        form,
    )
}

fn move_to_current_plan(saga: &SagaView) -> (Card, Form) {
    let card = Card::new(
        Tone::Bad,
        format!("Move {} to the plan that new sagas get?", saga.name),
    );
    let lose = "Its path may be one that no release has: it does not run the steps that this plan has before its current one.";
    let form = Form {
        lose: vec![lose.to_owned()],
        because: true,
        button: "Move it".to_owned(),
        ..Form::default()
    };
    let rest = "To let it end in its own plan, start a worker of its release instead.";
    (card.says("It goes on at its current step.", rest), form)
}

fn erase(saga: &SagaView) -> (Card, Form) {
    let card = Card::new(Tone::Bad, format!("Erase {}?", saga.name));
    let lose = "Its input, results, signals and errors, and those of its children and their histories. This cannot be taken back.";
    let form = Form {
        lose: vec![lose.to_owned()],
        because: true,
        button: "Erase it".to_owned(),
        ..Form::default()
    };
    (card.says("", say::NOT_ERASED), form)
}

pub(super) fn pause_page(name: &str, paused: bool) -> (Card, Option<Form>) {
    let (verb, rest) = match paused {
        true => (
            "Pause",
            "Its open sagas go on. A deploy does not end the pause.",
        ),
        false => ("Resume", "It starts a saga at its next time."),
    };
    let form = Form {
        lose: vec!["The times that pass during the pause get no saga.".to_owned()],
        button: format!("{verb} it"),
        back: "schedules".to_owned(),
        ..Form::default()
    };
    let card = Card::new(Tone::Wait, format!("{verb} the schedule {name}?"));
    (card.says("", rest), Some(form))
}

pub(super) async fn pause(client: &Client, name: &str, paused: bool) -> Result<(), NotDone> {
    match paused {
        true => client.sagas().pause_schedule(name).await?,
        false => client.sagas().resume_schedule(name).await?,
    };
    Ok(())
}

pub(super) async fn act(
    client: &Client,
    name: &str,
    verb: &Verb,
    entered: &Entered,
) -> Result<(), NotDone> {
    let (sagas, result, because) = (
        client.sagas(),
        entered.result.trim(),
        entered.because.trim(),
    );
    match verb {
        Verb::Retry => sagas.retry(name).await?,
        Verb::Signal(_) if result.is_empty() => {
            return Err("enter the signal's value, or null if it has none"
                .to_owned()
                .into());
        }
        Verb::Signal(wait) => sagas.signal(name, wait, result).await?,
        Verb::Cancel if because.is_empty() => return Err("say why".to_owned().into()),
        Verb::Cancel => sagas.cancel_because(name, because).await?,
        Verb::Terminate => sagas.terminate(name, because).await?,
        Verb::Move => sagas.move_to_current_plan(name, because).await?,
        Verb::Erase => sagas.erase(name, because).await?,
        Verb::Skip { step, visit, undo } => {
            let refused = match entered.ends.as_str() {
                "done" => false,
                "refused" if result.is_empty() => true,
                "refused" => return Err("a refused step has no result".to_owned().into()),
                _ => return Err("choose how it counts".to_owned().into()),
            };
            let choice = match entered.follows.as_str() {
                _ if refused => None,
                "" => None,
                UNCHOSEN => return Err("choose what follows".to_owned().into()),
                LAST => Some(SagaGoto::default()),
                step => Some(SagaGoto { step: step.into() }),
            };
            let skip = SagaSkip {
                visit: *visit,
                choice,
                force: false,
                step: step.clone(),
                undo: *undo,
                refused,
                result: result.to_owned(),
                because: because.to_owned(),
            };
            sagas.resolve(name, Some(skip)).await?
        }
    };
    Ok(())
}
