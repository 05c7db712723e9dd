//! The transactions that applications prepare in PostgreSQL: their names, and how a commit request lists them.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use triumvir_protocol::TxnId;

/// The prefix of every name.
pub const PREFIX: &str = "triumvir/";

/// The word of a refusal because nothing is prepared under the name. The rows may be committed already: without BEGIN,
/// each statement of an application is a transaction of its own.
pub const NOT_PREPARED: &str = "not-prepared";

/// The piece of work whose commit request follows its PREPARE at once.
#[doc(hidden)]
pub const COMMIT_FOLLOWS: &str = "commit-follows";

/// Maximum number of pieces in one part.
const PIECES_MAX: usize = 1000;

/// The pieces that an application has prepared, in the order of their names: `true`, or a list of names. A single
/// piece has an empty name.
#[derive(Debug)]
pub struct Pieces(pub Vec<String>);

impl<'de> Deserialize<'de> for Pieces {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            expecting = "it must be true, or a list of the names of the pieces"
        )]
        enum Written {
            Whole(bool),
            Names(Vec<String>),
        }

        let mut names = match Written::deserialize(deserializer)? {
            Written::Whole(true) => return Ok(Self(vec![String::new()])),
            Written::Whole(false) => return Err(D::Error::custom("it must be true, or a list")),
            Written::Names(names) => names,
        };
        if names.is_empty() || names.len() > PIECES_MAX {
            let what = format!("it must list 1 to {PIECES_MAX} pieces");
            return Err(D::Error::custom(what));
        }
        if let Some(wrong) = names.iter().find(|name| !is_plain(name)) {
            return Err(D::Error::custom(format!(
                "the piece {wrong:?} must have 1 to 40 lowercase letters, digits and hyphens"
            )));
        }
        names.sort();
        match names.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(twice) => Err(D::Error::custom(format!(
                "the piece {:?} is listed twice",
                twice[0]
            ))),
            None => Ok(Self(names)),
        }
    }
}

/// Whether a text can name a database participant or a piece: 1 to 40 lowercase letters, digits and
/// hyphens. Slashes are not allowed, so two different prepared transactions never get the same name.
/// Quotes are not allowed either, so the name needs no escapes in SQL.
#[must_use]
pub fn is_plain(name: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=40).contains(&name.len()) && name.bytes().all(plain)
}

/// The name of a prepared transaction, such as `triumvir/orders/0198c1f0-…`. If the application
/// prepares several pieces, `/PIECE` follows.
#[must_use]
pub fn name(participant: &str, txn: TxnId, piece: &str) -> String {
    let slash = if piece.is_empty() { "" } else { "/" };
    format!("{PREFIX}{participant}/{txn}{slash}{piece}")
}

/// The statement that an application sends instead of COMMIT.
#[must_use]
pub fn statement(participant: &str, txn: TxnId, piece: &str) -> String {
    let name = name(participant, txn, piece).replace('\'', "''");
    format!("PREPARE TRANSACTION '{name}'")
}
