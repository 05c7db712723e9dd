//! Retries or skips the step of a saga.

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

/// What is skipped. It is in the page's address, so that an old page cannot skip a later step.
#[derive(Clone, Debug)]
pub(crate) struct Skipped {
    pub(super) step: String,
    pub(super) undo: bool,
}

pub(super) fn path(name: &str) -> String {
    format!("saga/{}", segment(name))
}

pub(super) async fn page(
    source: &Source,
    look: &Look,
    name: &str,
    skipped: Option<&Skipped>,
) -> (Card, Option<Form>) {
    let saga = match saga::describe(&source.patient_client(), look, name).await {
        Ok(saga) => saga,
        Err(card) => return (*card, None),
    };
    let (card, form) = match skipped {
        None if saga.ended_millis.is_none() => retry(&saga),
        Some(Skipped { step, undo }) if saga.step.as_ref() == Some(step) && saga.undo == *undo => {
            skip(&saga, step)
        }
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
    let form = Form {
        lose: vec!["It never runs again, and nothing checks your choice against your data. A skip cannot be taken back.".to_owned()],
        because: true,
        counts_as,
        result: !saga.undo,
        button: "Skip it".to_owned(),
        ..Form::default()
    };
    (card.says("Look at your data first.", rest), form)
}

pub(super) async fn act(
    client: &Client,
    name: &str,
    skipped: Option<&Skipped>,
    entered: &Entered,
) -> Result<(), NotDone> {
    let Some(Skipped { step, undo }) = skipped.cloned() else {
        client.sagas().retry(name).await?;
        return Ok(());
    };
    let result = entered.result.trim().to_owned();
    let refused = match entered.ends.as_str() {
        "done" => false,
        "refused" if result.is_empty() => true,
        "refused" => return Err("a refused step has no result".to_owned().into()),
        _ => return Err("choose how it counts".to_owned().into()),
    };
    let because = entered.because.trim().to_owned();
    client
        .sagas()
        .skip(
            name,
            SagaSkip {
                step,
                undo,
                refused,
                result,
                because,
            },
        )
        .await?;
    Ok(())
}
