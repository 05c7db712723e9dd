//! The output of `triumvir outbox status` and `list`.

use serde_json::{Value, json};
use triumvir_terminal::outbox as say;
use triumvir_wire::v1::{DescribeOutboxResponse, OutboxDestination, OutboxReceiver, OutboxRow};

use super::Selection;
use crate::command::fixed;
use crate::output::Output;
use crate::view;

/// How many characters of a part the table shows.
const PART_SHOWN: usize = 100;

fn text(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn destination(one: &OutboxDestination) -> Value {
    let receiver = |one: &OutboxReceiver| {
        json!({
            "name": one.name, "waiting": one.waiting, "bad": one.bad, "has_more": one.has_more,
            "oldest_millis": one.oldest_millis, "answer": text(&one.answer),
        })
    };
    json!({
        "name": one.name, "relayed": one.relayed, "ready": one.ready, "bad": one.bad, "waiting": one.waiting,
        "later": one.later, "sent": one.sent, "count_max": one.count_max, "oldest_millis": one.oldest_millis,
        "trouble": text(&one.trouble), "receivers": one.receivers.iter().map(receiver).collect::<Vec<_>>(),
    })
}

pub(super) fn status(all: &[OutboxDestination], output: &Output) -> std::io::Result<()> {
    let some = |at_adapter| {
        let some = all.iter().filter(|one| one.at_adapter == at_adapter);
        some.map(destination).collect::<Vec<_>>()
    };
    let json = json!({ "destinations": some(false), "adapters": some(true) });
    output.show(&json, || {
        let mut table = output.table([
            "destination",
            "ready",
            "oldest",
            "bad",
            "waiting",
            "later",
            "sent",
            "trouble",
        ]);
        let mut receivers = output.table([
            "destination",
            "to",
            "waiting",
            "oldest",
            "bad",
            "last answer",
        ]);
        let age = |millis: Option<u64>| millis.map(view::millis).unwrap_or_default();
        for one in all {
            let [ready, bad, waiting, later, sent] = say::counts(one).map(|(_, count)| count);
            let (name, oldest) = (
                say::place(&one.name, one.at_adapter),
                age(one.oldest_millis),
            );
            for to in &one.receivers {
                let [waiting, bad] = say::backlog(to);
                let [own, answer] = [&to.name, &to.answer].map(|text| view::plain(text));
                receivers.add_row([
                    name.clone(),
                    own,
                    waiting,
                    age(to.oldest_millis),
                    bad,
                    answer,
                ]);
            }
            table.add_row([
                name,
                ready,
                oldest,
                bad,
                waiting,
                later,
                sent,
                say::trouble(one),
            ]);
        }
        let table = fixed(table, &[0, 1, 2, 3, 4, 5, 6]).trim_fmt();
        match receivers.is_empty() {
            true => table,
            false => format!(
                "{table}\n\n{}",
                fixed(receivers, &[0, 1, 2, 3, 4]).trim_fmt()
            ),
        }
    })
}

fn row(row: &OutboxRow) -> Value {
    json!({
        "id": row.id, "destination": row.destination, "state": row.state, "age_millis": row.age_millis,
        "error": row.error, "part": row.part, "part_bytes": row.part_bytes, "to": row.to, "keys": row.keys,
        "attempts": row.attempts, "due_in_millis": row.due_in_millis, "sent_ago_millis": row.sent_ago_millis,
        "at_adapter": row.at_adapter,
    })
}

pub(super) fn list(
    described: &DescribeOutboxResponse,
    selection: &Selection,
    output: &Output,
) -> std::io::Result<()> {
    let rows = &described.rows;
    let json = json!({ "rows": rows.iter().map(row).collect::<Vec<_>>() });
    output.show(&json, || {
        let mut table = output.table([
            "id",
            "destination",
            "to",
            "key",
            "state",
            "age",
            "attempts",
            "cause",
            "part",
        ]);
        for row in rows {
            table.add_row([
                row.id.to_string(),
                say::place(&row.destination, row.at_adapter),
                say::list(&row.to),
                say::list(&row.keys),
                view::plain(&row.state),
                view::millis(row.age_millis),
                row.attempts.to_string(),
                say::cause(row, view::millis),
                say::part(row, PART_SHOWN),
            ]);
        }
        let found = match (rows.is_empty(), &selection.state[..]) {
            (false, _) => fixed(table, &[0, 1, 4, 5, 6]).trim_fmt(),
            (true, []) if !selection.has_filter() => "no bad rows".to_owned(),
            (true, [state]) if state != "all" => format!("no {state} rows"),
            (true, _) => "no such rows".to_owned(),
        };
        found + &hint(described, selection)
    })
}

/// What the list leaves out, unless that was asked for.
fn hint(described: &DescribeOutboxResponse, selection: &Selection) -> String {
    let all = || described.destinations.iter();
    let others: u64 = all().map(|one| one.waiting + one.ready).sum();
    match (selection.state.is_empty(), selection.has_filter()) {
        (true, false) if others > 0 => format!(
            "\nUndelivered rows that are not bad: {}. --state all lists them, too.",
            view::grouped(others)
        ),
        (true, true) if described.rows.is_empty() && all().all(|one| one.sent == 0) => {
            "\nA row is deleted when it is delivered, unless outbox_keep is set. `triumvir cluster audit` shows what was dropped.".to_owned()
        }
        _ => String::new(),
    }
}
