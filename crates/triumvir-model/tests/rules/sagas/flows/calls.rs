//! The disturbances that only a call meets.

use triumvir_protocol::TxnId;
use triumvir_protocol::sagas::{Progress, Release, SagaRecord, Skip, StepKind};

use super::model::Event::{self, *};
use super::model::{State, name};

impl State {
    fn calling(&self, saga: usize) -> Option<TxnId> {
        self.saga(saga).filter(|own| own.is_at(StepKind::Call))?;
        self.working(saga)
    }

    fn beat(&mut self, txn: TxnId, value: &str, number: u64) -> Option<()> {
        let value = value.into();
        self.record(SagaRecord::Heartbeat(txn, Some(Progress { value, number })))
    }

    pub(super) fn at_call(&mut self, event: Event) -> Option<()> {
        match event {
            LosesTheAnswer { saga } => {
                let txn = self.calling(saga)?;
                self.take_effect(saga);
                self.record(SagaRecord::Release(
                    txn,
                    Release::Error("lost".into()),
                    None,
                ))?;
            }
            Postpones { saga } => {
                let txn = self.calling(saga)?;
                self.take_effect(saga);
                (self.lives[saga].progress, self.lives[saga].not_before) =
                    (Some("1"), self.now + 100);
                self.record(SagaRecord::Release(
                    txn,
                    Release::Later(100, Some("1".into())),
                    None,
                ))?;
            }
            Beats { saga } => {
                let txn = self.calling(saga)?;
                (self.lives[saga].progress, self.lives[saga].beaten) = (Some("2"), Some(txn));
                self.beat(txn, "2", 2)?;
            }
            EarlierBeatArrives { saga } => self.beat(self.lives[saga].beaten?, "0", 1)?,
            ResultIsRefused { saga } => {
                let txn = self.calling(saga)?;
                self.take_effect(saga);
                self.is_excused = true;
                self.record(SagaRecord::Release(
                    txn,
                    Release::TookEffect("too large".into()),
                    None,
                ))?;
            }
            OperatorRefusesTheStep => {
                let own = self.saga(0)?;
                let skip = Skip {
                    step: own.current()?.name.clone(),
                    undo: false,
                    result: None,
                    because: "seen".into(),
                    force: false,
                    repeats: own.path.repeats,
                    goto: None,
                };
                self.record(SagaRecord::Skip(name(0), skip))?;
            }
            _ => return None,
        }
        Some(())
    }
}
