//! Retries or drops rows of an outbox, or messages at an adapter.

use triumvir_wire::v1::{OutboxFilter, RepairOutboxRequest};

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
    rows: Rows,
    /// Only the messages to this receiver. Empty for all.
    to: String,
    key: Option<String>,
}

#[derive(Clone, Copy, Debug)]
enum Rows {
    /// With its state.
    One(i64, &'static str),
    Bad,
    Undelivered,
}

impl Repair {
    /// `path` is `DATABASE/DESTINATION/ROWS`, perhaps with `/to.NAME` and `/key.KEY` behind it. `ROWS` is the id of a bad row, `STATE.ID`,
    /// `all` for the bad ones, or `undelivered`.
    pub(super) fn find(path: &str, drops: bool) -> Option<Self> {
        let mut segments = path.split('/');
        let (database, at, rows) = (segments.next()?, segments.next()?, segments.next()?);
        // For the holder, an empty name means all.
        let named = |segment| name(segment).filter(|name| !name.is_empty());
        let (mut to, mut key) = (String::new(), None);
        for segment in segments {
            match segment.split_once('.')? {
                ("to", name) => to = named(name)?,
                ("key", name) => key = Some(named(name)?),
                _ => return None,
            }
        }
        Some(Self {
            drops,
            database: name(database)?,
            at: named(at)?,
            rows: match (rows, rows.split_once('.')) {
                ("all", _) => Rows::Bad,
                ("undelivered", _) if !to.is_empty() => Rows::Undelivered,
                (_, Some((state, id))) => {
                    let mut states = ["waiting", "later", "sent"].into_iter();
                    Rows::One(id.parse().ok()?, states.find(|one| *one == state)?)
                }
                (id, None) => Rows::One(id.parse().ok()?, "bad"),
            },
            to,
            key,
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
                "A dropped message is deleted for good, and not sent again. An earlier attempt may have delivered it.",
            ),
            false if matches!(self.rows, Rows::One(_, "sent")) => {
                (Tone::Wait, "Resend", "Its messages arrive a second time.")
            }
            false => (
                Tone::Wait,
                "Retry",
                "Nothing. If the cause is still there, a row becomes bad again.",
            ),
        };
        let (rows, button, rest) = match self.rows {
            Rows::One(id, "sent" | "later") => (
                format!("the row {id}"),
                "it",
                "It has no order with other rows.",
            ),
            Rows::Undelivered => (
                "all undelivered messages".to_owned(),
                "them",
                "The messages to other receivers stay as they are.",
            ),
            Rows::One(id, _) => (
                format!("the row {id}"),
                "it",
                "The rows that wait for it follow in order.",
            ),
            Rows::Bad => (
                "all bad rows".to_owned(),
                "them",
                "That includes rows which the list did not show. The rows that wait for them follow in order.",
            ),
        };
        let Self { database, at, .. } = self;
        let to = Some(&self.to).filter(|to| !to.is_empty());
        let to = to.map(|to| format!(" to {to}")).unwrap_or_default();
        let heading = match database == at {
            true => format!("{verb} {rows}{to} at the adapter {at}?"),
            false => format!("{verb} {rows}{to} for {at} in the outbox of {database}?"),
        };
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
        let (state, id) = match self.rows {
            Rows::One(id, state) => (state, Some(id)),
            Rows::Bad => ("bad", None),
            Rows::Undelivered if self.drops => ("all", None),
            Rows::Undelivered => ("waiting,bad", None),
        };
        let request = RepairOutboxRequest {
            destination: self.at.clone(),
            ids: id.into_iter().collect(),
            all: id.is_none(),
            drop: self.drops,
            because: because.unwrap_or_default(),
            state: state.to_owned(),
            filter: (!self.to.is_empty() || self.key.is_some()).then(|| OutboxFilter {
                key: self.key.clone(),
                to: self.to.clone(),
                ..OutboxFilter::default()
            }),
            resume: None,
        };
        match (source.holder(database)?.repair(request).await?, id) {
            ((0, 1..), Some(id)) => Err(format!(
                "the row {id} is on its way, or has messages that the search has left out"
            )
            .into()),
            ((0, _), Some(id)) => Err(format!("the row {id} is gone, or is not {state}").into()),
            ((0, _), None) if state == "bad" => {
                Err(format!("there are no bad rows for {}", self.at).into())
            }
            ((0, _), None) => Err(format!("there are no such messages to {}", self.to).into()),
            _ => Ok(()),
        }
    }
}
