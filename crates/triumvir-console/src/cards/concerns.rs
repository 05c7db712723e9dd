//! Cards about what is wrong although all members answer.

use triumvir_terminal::{concerns, view};
use triumvir_wire::v1::Loss;

use super::{Card, Todo, Tone, capital};
use crate::look::Look;
use crate::words::count;

/// How many refused callers are named.
const NAMED_MAX: usize = 5;

pub(super) fn all(look: &Look) -> impl Iterator<Item = Card> {
    let losses = look.losses.iter().map(loss);
    losses.chain(refused(look)).chain(restore(look))
}

fn loss(loss: &Loss) -> Card {
    let latest = loss.txns.first().map(|txn| view::txn_text(txn));
    let text = match latest {
        Some(_) => "`triumvir cluster status --output json` lists them. The latest one:",
        None => "It is not known which ones: compare its data with the other databases.",
    };
    let todo = Todo {
        heading: "Enter again what is missing, then acknowledge the loss".to_owned(),
        commands: vec![(
            "When the data is right again".to_owned(),
            concerns::acknowledge_command(loss),
        )],
        text: text.to_owned(),
        link: latest.map(|txn| (format!("transaction/{txn}"), txn)),
    };
    let rest = "Their clients were told that they are committed, and other participants may have their part.";
    Card::new(Tone::Bad, concerns::loss_text(loss))
        .says(format!("{}.", capital(&loss.why)), rest)
        .asks(todo)
}

fn refused(look: &Look) -> Option<Card> {
    look.refused.first()?;
    let number = count(look.refused.len(), "certificate is", "certificates are");
    let named = look.refused.iter().take(NAMED_MAX);
    let named: Vec<_> = named.map(concerns::refused_text).collect();
    let todo = Todo {
        heading: "Give these callers new certificates".to_owned(),
        commands: Vec::new(),
        text: "`triumvir cert issue` makes them. This note ends when they connect, or five minutes after their last attempt."
            .to_owned(),
        link: None,
    };
    let first = format!("{}.", capital(&named.join("; ")));
    let card = Card::new(Tone::Bad, format!("{number} refused"));
    Some(
        card.says(first, "None of their calls gets through.")
            .asks(todo),
    )
}

fn restore(look: &Look) -> Option<Card> {
    if !look.restore_unfinished {
        return None;
    }
    let command = |place: &str, command: &str| (place.to_owned(), command.to_owned());
    let todo = Todo {
        heading: "Decide what is left, and close the restore".to_owned(),
        commands: vec![
            command("To see what is left", "triumvir backup undecided"),
            command(
                "When all participants are back",
                "triumvir backup close --because TEXT",
            ),
        ],
        text: "Add replicas first, if there are fewer than three.".to_owned(),
        link: None,
    };
    let first = "Transactions from before the restore may still hold locks.";
    let card = Card::new(Tone::Bad, "The restore is unfinished");
    Some(
        card.says(
            first,
            "Holds and backup points are refused until it is closed.",
        )
        .asks(todo),
    )
}

/// Takes the place of "All is well" while the page shows failed transactions.
pub(super) fn failed(look: &Look) -> Option<Card> {
    let failed: u64 = look.minutes.iter().map(|minute| minute.failed).sum();
    let failed = usize::try_from(failed).ok().filter(|failed| *failed > 0)?;
    let number = count(failed, "transaction", "transactions");
    let todo = Todo {
        heading: "See why".to_owned(),
        commands: Vec::new(),
        text: "Nothing of them was applied.".to_owned(),
        link: Some(("failed".to_owned(), "Failed transactions".to_owned())),
    };
    let card = Card::new(Tone::None, format!("{number} failed in the last hour"));
    Some(
        card.says(
            "",
            "All replicas and participants answer now. Nothing waits.",
        )
        .asks(todo),
    )
}
