//! Lets a database notice that it has lost commits in which its adapter had no part: those of outside resources and of local
//! steps. Only the adapter's own writes raise the number of its journal, so the leader asks for one after such commits.

use std::time::Duration;

use tokio::time::Instant;
use triumvir_protocol::sagas::{SagaRecord, StepKind};
use triumvir_protocol::{Decisions, OutsideRecord, Record};

use super::contests::Contests;
use super::drains;
use crate::owner::context::Context;

/// The shortest time between two such writes.
const EVERY: Duration = Duration::from_secs(1);

/// Whether there have been such commits since the holders were last asked to write.
#[derive(Default)]
pub(crate) struct UnseenWork {
    is_due: bool,
    asked: Option<Instant>,
}

impl UnseenWork {
    /// Called before `record` is applied.
    pub(crate) fn note(&mut self, decisions: &Decisions, record: &Record) {
        self.is_due |= match record {
            Record::Outside(OutsideRecord::Confirm { .. }) => true,
            Record::Saga(_, SagaRecord::Result { txn, .. } | SagaRecord::Passed(txn, _)) => {
                let saga = decisions.sagas().attempted(*txn);
                saga.is_some_and(|saga| saga.is_at(StepKind::Local))
            }
            _ => false,
        };
    }

    /// Asks the holders of all databases, because the log does not say which one had the commit.
    pub(crate) fn on_tick(&mut self, cx: &mut Context<'_>, contests: &mut Contests) {
        // A follower keeps the note, in case it leads next.
        if !cx.leads()
            || self.asked.is_some_and(|asked| asked.elapsed() < EVERY)
            || !std::mem::take(&mut self.is_due)
        {
            return;
        }
        self.asked = Some(Instant::now());
        for (id, known) in cx.decisions.participants() {
            // The dump of a drained database must stay its latest state.
            if !known.kind.prepare.is_empty()
                && !drains::is_drained(cx.decisions, cx.sessions, *id, &known.name)
            {
                contests.ask_proof(cx, *id);
            }
        }
    }
}
