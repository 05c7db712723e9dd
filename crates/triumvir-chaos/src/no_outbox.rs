//! Replaces the outbox of a run in a program that was built without it.

use triumvir_terminal::failure::Failure;

use crate::command::RunArgs;
use crate::history::{Contents, Recorder};
use crate::target::Target;

#[derive(Debug)]
pub(crate) struct Relayed;

impl Relayed {
    pub(crate) fn new(args: &RunArgs, _: &str) -> Result<Self, Failure> {
        let lacking = triumvir_terminal::not_built!("outboxes", "outbox");
        match args.outbox {
            Some(_) => Err(Failure::usage(lacking)),
            None => Ok(Self),
        }
    }

    pub(crate) async fn create(&self) -> Result<(), Failure> {
        Ok(())
    }

    pub(crate) async fn beside<F: Future>(&self, _: &Target, _: u64, load: F) -> F::Output {
        load.await
    }

    pub(crate) async fn record(&self, _: &[Contents], _: &Recorder) {}

    pub(crate) async fn remove(&self) -> Result<(), Failure> {
        Ok(())
    }
}
