//! The plans of sagas with their workers, and the schedules.

use askama::Template;
use triumvir_client::Failure;
use triumvir_terminal::sagas::plans as say;
use triumvir_wire::sagas::{PlanView, ScheduleView};

use super::Frame;
use crate::cards::{Card, Tone};
use crate::source::Source;
use crate::words::{count, moment};

#[derive(Template)]
#[template(path = "plans.html")]
struct Plans {
    frame: Frame,
    card: Card,
    plans: Vec<PlanView>,
}

#[derive(Template)]
#[template(path = "schedules.html")]
struct Schedules {
    frame: Frame,
    card: Card,
    schedules: Vec<ScheduleView>,
}

pub(super) async fn plans(source: &Source, frame: Frame) -> askama::Result<String> {
    let card = |all: &[PlanView]| {
        let heading = count(all.len(), "plan is declared", "plans are declared");
        Card::new(Tone::None, heading).says("", "Each worker declares the steps that its code has.")
    };
    let (card, plans) = ask(source.client().sagas().plans("", false), card).await;
    let frame = frame.titled(&card.heading);
    Plans { frame, card, plans }.render()
}

pub(super) async fn schedules(source: &Source, frame: Frame) -> askama::Result<String> {
    let card = |all: &[ScheduleView]| {
        let card = match all.iter().filter(|one| one.paused).count() {
            0 => Card::new(
                Tone::None,
                count(all.len(), "schedule is set", "schedules are set"),
            ),
            paused => Card::new(
                Tone::Wait,
                count(paused, "schedule is paused", "schedules are paused"),
            ),
        };
        card.says(
            "",
            "Applications set schedules, and so does `triumvir saga schedule`.",
        )
    };
    let (card, schedules) = ask(source.client().sagas().schedules(""), card).await;
    let frame = frame.titled(&card.heading);
    Schedules {
        frame,
        card,
        schedules,
    }
    .render()
}

/// The rows with their card, or a card that says why there are none.
async fn ask<W, V: From<W>>(
    question: impl Future<Output = Result<Vec<W>, Failure>>,
    card: impl Fn(&[V]) -> Card,
) -> (Card, Vec<V>) {
    match question.await {
        Ok(rows) => {
            let rows: Vec<_> = rows.into_iter().map(V::from).collect();
            (card(&rows), rows)
        }
        Err(failure) => (super::unanswered(&failure), Vec::new()),
    }
}

fn next_time(schedule: &ScheduleView) -> String {
    say::next_time(schedule, |at| moment(&at))
}
