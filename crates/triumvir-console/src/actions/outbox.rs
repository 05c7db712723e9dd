//! Retries or drops bad rows of an outbox.

use super::{Entered, Form, NotDone};
use crate::cards::{Card, Tone};
use crate::look::Look;
use crate::pages::outboxes;
use crate::source::Source;
use crate::words::name;

/// What to do with which rows.
#[derive(Clone, Debug)]
pub(crate) struct Repair {
    drops: bool,
    database: String,
    at: String,
    /// `None` for all bad rows.
    id: Option<i64>,
}

impl Repair {
    /// `path` is `DATABASE/DESTINATION/ID`, or ends with `all`.
    pub(super) fn find(path: &str, drops: bool) -> Option<Self> {
        let (database, rest) = path.split_once('/')?;
        let (at, rows) = rest.split_once('/')?;
        Some(Self {
            drops,
            database: name(database)?,
            // For the holder, an empty one means all destinations.
            at: name(at).filter(|at| !at.is_empty())?,
            id: match rows {
                "all" => None,
                id => Some(id.parse().ok()?),
            },
        })
    }

    pub(super) fn after(&self) -> String {
        outboxes::path(&self.database)
    }

    pub(super) fn page(&self) -> (Card, Option<Form>) {
        let (tone, verb, lose) = match self.drops {
            true => (
                Tone::Bad,
                "Drop",
                "A dropped row is deleted and never delivered, with all its messages. That cannot be taken back.",
            ),
            false => (
                Tone::Wait,
                "Retry",
                "Nothing. If the cause is still there, a row becomes bad again.",
            ),
        };
        let (rows, button, rest) = match self.id {
            Some(id) => (
                format!("the row {id}"),
                "it",
                "The rows that wait for it follow in order.",
            ),
            None => (
                "all bad rows".to_owned(),
                "them",
                "That includes rows which the list did not show. The rows that wait for them follow in order.",
            ),
        };
        let Self { database, at, .. } = self;
        let heading = format!("{verb} {rows} for {at} in the outbox of {database}?");
        let form = Form {
            lose: vec![lose.to_owned()],
            because: self.drops,
            button: format!("{verb} {button}"),
            back: self.after(),
            ..Form::default()
        };
        (Card::new(tone, heading).says("", rest), Some(form))
    }

    pub(super) async fn act(
        &self,
        source: &Source,
        look: &Look,
        entered: &Entered,
    ) -> Result<(), NotDone> {
        let name = &self.database;
        let database = look.participants.iter().find(|one| one.name == *name);
        let database = database.ok_or_else(|| format!("there is no participant {name}"))?;
        let because = self.drops.then(|| entered.because.trim().to_owned());
        if because.as_deref() == Some("") {
            return Err("say why".to_owned().into());
        }
        let (mut holder, ids) = (source.holder(database)?, self.id.map(|id| vec![id]));
        match (holder.repair(self.at.clone(), ids, because).await?, self.id) {
            (0, Some(id)) => Err(format!("the row {id} is gone, or is not bad").into()),
            (0, None) => Err(format!("there are no bad rows for {}", self.at).into()),
            _ => Ok(()),
        }
    }
}
