//! The statements for the table `triumvir_commit`. The crate has its own copy, because the cluster may be down.

use std::sync::LazyLock;

use serde::Deserialize;
use triumvir_wire::v1;

use crate::driver::{Cause, Server};

static ALL: LazyLock<All> = LazyLock::new(|| {
    serde_json::from_str(include_str!("one-phase.json")).expect("the file has these fields")
});

#[derive(Deserialize)]
struct All {
    postgres: Statements,
    mariadb: Statements,
}

#[derive(Deserialize)]
pub(super) struct Statements {
    #[serde(flatten)]
    pub(super) markers: v1::MarkerStatements,
    pub(super) has_only_read: Option<String>,
    pub(super) has_standby: Option<String>,
    pub(super) may_insert: Option<String>,
    rolled_back: Vec<String>,
}

impl Statements {
    pub(super) fn of(server: Server) -> &'static Self {
        match server {
            Server::Postgres => &ALL.postgres,
            Server::MySql => &ALL.mariadb,
        }
    }

    /// Whether a commit that has got this answer is certainly rolled back.
    pub(super) fn is_rolled_back(&self, cause: &Cause) -> bool {
        self.rolled_back.iter().any(|entry| match cause {
            Cause::State(state) => state.starts_with(entry),
            Cause::Number(number) => entry.parse() == Ok(*number),
            Cause::NoWait | Cause::Lost => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_equals_the_original() {
        let original = include_str!("../../../one-phase.json");
        assert_eq!(include_str!("one-phase.json"), original);
    }

    #[test]
    fn a_state_matches_by_its_beginning_and_a_number_as_a_whole() {
        let state = |state: &str| (Server::Postgres, Cause::State(state.to_owned()));
        let number = |number| (Server::MySql, Cause::Number(number));
        for ((server, cause), is_rolled_back) in [
            (state("23505"), true),
            (state("40001"), true),
            (state("40003"), false),
            (state("57P01"), false),
            (state("25P04"), false),
            ((Server::Postgres, Cause::Lost), false),
            (number(1213), true),
            (number(12130), false),
        ] {
            let found = Statements::of(server).is_rolled_back(&cause);
            assert_eq!(found, is_rolled_back, "{cause:?}");
        }
    }
}
