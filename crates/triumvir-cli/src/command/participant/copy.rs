//! A participant without a data directory: one of several copies, whose journal is in a database.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use triumvir_adapter::copies::{self, Host, State};
use triumvir_participant::{Builder, Config, Resource};
use triumvir_wire::SupportService;
use triumvir_wire::v1::support_server::SupportServer;

use super::outbox::Outbox;
use super::reload::Copies;
use super::{Running, labels};
use crate::allow_chaos;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::settings::{Key, Kind};

/// The setting that all copies have.
pub(super) const TAKEOVER_AFTER: Key = Key::new(
    "takeover_after",
    Kind::Time,
    "TIME",
    "With --journal: how long the holder may be silent before this copy takes over",
);

/// The shortest `takeover_after`. Below it, copies would end each other's sessions before they can work.
pub(super) const TAKEOVER_AFTER_MIN: Duration = Duration::from_millis(100);

/// What every copy needs from the process that runs it.
#[derive(Clone)]
pub(crate) struct Surroundings {
    pub(crate) settings: copies::Settings,
    pub(crate) host: Arc<dyn Host>,
    pub(crate) services: Services,
    pub(crate) outbox: Outbox,
}

/// The services of the process, which the holder serves on the participant's port.
#[derive(Clone)]
pub(crate) struct Services(pub(crate) SupportServer<SupportService>);

impl Services {
    pub(super) fn add_to<R: Resource>(&self, builder: Builder<R>) -> Builder<R> {
        builder.serve(self.0.clone()).serve(allow_chaos::service())
    }
}

impl Running {
    /// Runs the copy that `start` starts, until a signal. A problem that it has from the beginning ends the process.
    pub(super) async fn run_copy(
        mut self,
        participant: Config,
        takeover_after: Duration,
        start: impl FnOnce(Surroundings) -> anyhow::Result<Copies>,
    ) -> anyhow::Result<ExitCode> {
        if takeover_after < TAKEOVER_AFTER_MIN {
            let why = format!("takeover_after must be at least {TAKEOVER_AFTER_MIN:?}");
            return Err(Failure::usage(why).into());
        }
        let copy = start(Surroundings {
            host: labels::host(&participant.name),
            settings: copies::Settings {
                participant,
                takeover_after,
                survives: |_| false,
                dev: None,
            },
            services: Services(self.support.clone()),
            outbox: Outbox::default(),
        })?;
        let problem = async {
            let has_begun = |state: &State| {
                matches!(
                    state,
                    State::Standby | State::Holder { registered: true } | State::Problem(_)
                )
            };
            for mut state in copy.states.clone() {
                if let Ok(State::Problem(why)) = state.wait_for(has_begun).await.as_deref() {
                    return why.clone();
                }
            }
            std::future::pending().await
        };
        let ended = tokio::select! {
            why = problem => Err(Failure::new(Exit::Internal, why).into()),
            signal = self.signals.next() => {
                tracing::info!(signal, "stopping");
                Ok(Exit::Ok.into())
            }
        };
        copy.stop().await;
        ended
    }
}
