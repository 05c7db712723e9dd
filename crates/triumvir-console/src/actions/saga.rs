//! What an operator can do with a saga.

use triumvir_client::Client;
use triumvir_terminal::sagas as say;
use triumvir_wire::sagas::SagaView;
use triumvir_wire::v1::SagaSkip;

use super::{Entered, Form, NotDone};
use crate::cards::{Card, Tone};
use crate::look::Look;
use crate::pages::saga;
use crate::source::Source;
use crate::words::segment;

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
    counts_as.extend(say::may_refuse(saga).then_some(("refused", "undo the steps before it")));
    let lose = "It never runs again, and nothing checks your choice against your data. A skip cannot be taken back.";
    let choice = "A step that is done is followed by the next of the list. To choose another, use `triumvir saga skip --go-to`.";
    let form = Form {
        lose: [lose]
            .into_iter()
            .chain((!saga.undo).then_some(choice))
            .map(Into::into)
            .collect(),
        because: true,
        counts_as,
        result: (!saga.undo).then_some("Its result as JSON, if other steps read it"),
        button: "Skip it".to_owned(),
        ..Form::default()
    };
    (card.says("Look at your data first.", rest), form)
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
    let rest = "An attempt that is out ends first, and may take the saga past its pivot.";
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
            "To undo it, cancel it instead.",
        ),
        form,
    )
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
        Verb::Skip { step, visit, undo } => {
            let refused = match entered.ends.as_str() {
                "done" => false,
                "refused" if result.is_empty() => true,
                "refused" => return Err("a refused step has no result".to_owned().into()),
                _ => return Err("choose how it counts".to_owned().into()),
            };
            let skip = SagaSkip {
                visit: *visit,
                choice: None,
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
