//! What the commands of all databases share.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use triumvir_adapter::copies::{self, JournalServer, Term};
use triumvir_adapter::database::{Command, Queries, markers};
use triumvir_participant::{Config, DataFolder, Runtime};

use super::copy::{self, Surroundings};
use super::outbox::Outbox;
use super::reload::{Copies, Recipe, url_of};
use super::{Running, derive, first_connection_max, outbox, start_failure};
use crate::allow_chaos;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::logging::LogSettings;
use crate::output::Output;
use crate::settings::{Key, Kind, Layers, Process, Settings};

/// The settings that all databases have, in addition to those of the participant runtime.
pub(super) trait Common: Clone + Send + Sync + 'static {
    fn log(&self) -> LogSettings;
    fn http_listen(&self) -> Option<SocketAddr>;
    fn url(&self) -> &str;
    fn with_url(&self, url: &str) -> Self;
    fn call_timeout(&self) -> Duration;
    fn journal(&self) -> Place;
    fn takeover_after(&self) -> Duration;
    fn outbox(&self) -> Outbox;
}

/// Where the journal of a database's adapter is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Place {
    #[default]
    Directory,
    Database,
}

pub(super) const OUTBOX_KEEP: &str = "For how long the delivered rows of an outbox stay in its table, which \
    `triumvir outbox migration` must have extended";
pub(super) const OUTBOX_ONLY: &str = "A database with an outbox refuses distributed transactions, and goes on by itself \
    after it has lost writes";

/// The settings of [`Common::journal`], [`Common::takeover_after`] and [`Common::outbox`].
pub(super) const JOURNAL_KEYS: &[Key] = &[
    Key::new(
        "journal",
        Kind::Text,
        "PLACE",
        "Where the participant's journal is: directory or database. With database, it needs no data directory, and any \
         number of copies can run: one works, and the others take over if it is lost",
    ),
    copy::TAKEOVER_AFTER,
    Key::new(
        "outbox",
        Kind::List,
        "LIST",
        "With --journal database: relay the rows of the table triumvir_outbox to these destinations. Each is the name of a \
         broker's participant, or saga.KIND",
    ),
    Key::new("outbox_keep", Kind::Time, "TIME", OUTBOX_KEEP),
    Key::new("outbox_only", Kind::Switch, "BOOL", OUTBOX_ONLY),
];

/// Starts a copy of the adapter that `adapter` makes in each term.
///
/// # Errors
///
/// A setting is wrong, or the port is taken.
pub(super) fn start_copy<S: JournalServer, A: Command + Queries, E: std::error::Error>(
    mut around: Surroundings,
    journal: Result<S, E>,
    adapter: impl Fn(&Config, &DataFolder, S::Facts) -> Result<A, E> + Send + Sync + 'static,
) -> anyhow::Result<copies::Running> {
    let journal = journal.map_err(|error| Failure::usage(error.to_string()))?;
    let outbox = outbox::config(&around.settings.participant, &around.outbox)?;
    around.settings.survives = outbox::survives;
    let is_dev = around.settings.dev.is_some();
    let build = move |Term {
                          config,
                          folder,
                          facts,
                      }| {
        let adapter = adapter(&config, &folder, facts).map_err(|error| error.to_string())?;
        let builder = outbox::builder(
            config,
            folder,
            adapter.clone(),
            (&outbox, around.outbox.keep),
            is_dev,
        )?;
        let builder = builder.serve(markers::service(adapter.clone()));
        Ok(around.services.add_to(builder.serve(adapter.service())))
    };
    copies::Running::start(around.settings, journal, around.host, build).map_err(start_failure)
}

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(super) async fn run<P, A, E>(
    settings: &Settings<P>,
    output: &Output,
    start: impl FnOnce(&Config, &DataFolder, P::Extra) -> Result<A, E>,
    start_copy: impl Fn(Surroundings, P::Extra) -> anyhow::Result<copies::Running>
    + Send
    + Sync
    + 'static,
) -> anyhow::Result<ExitCode>
where
    P: Process<Config = Config>,
    P::Extra: Common,
    A: Command + Queries,
    E: std::error::Error,
{
    let effective = derive(Layers::merge(settings)?).extract()?;
    if effective.extra.url().is_empty() && !settings.dump {
        return Err(effective.refusal("url must be set").into());
    }
    if !effective.extra.outbox().is_empty() && effective.extra.journal() != Place::Database {
        return Err(effective.refusal("outbox needs --journal database").into());
    }
    let begun = Running::begin(
        effective,
        settings.dump,
        output,
        Common::log,
        Common::http_listen,
    );
    let Some((config, extra, mut running)) = begun.await? else {
        return Ok(ExitCode::SUCCESS);
    };
    if extra.journal() == Place::Database {
        let takeover_after = extra.takeover_after();
        let start = |mut around: Surroundings| {
            around.outbox = extra.outbox();
            Copies::apart(Recipe {
                around,
                url: extra.url().to_owned(),
                has_work: true,
                store: None,
                receivers: String::new(),
                call_timeout: extra.call_timeout(),
                settings: String::new(),
                start: Arc::new(move |around, url: &str| start_copy(around, extra.with_url(url))),
            })
        };
        return running.run_copy(config, takeover_after, start).await;
    }
    let extra = extra.with_url(&url_of(extra.url()).map_err(Failure::usage)?);
    let folder = DataFolder::open(&config).map_err(start_failure)?;
    let patience = first_connection_max(&config, &folder);
    let adapter = start(&config, &folder, extra);
    let adapter = adapter.map_err(|error| Failure::usage(error.to_string()))?;
    let ready = tokio::select! {
        ready = adapter.ready(patience) => ready.map_err(|problem| stopped(&problem))?,
        _ = running.signals.next() => return Ok(ExitCode::SUCCESS),
    };
    if !ready {
        tracing::warn!("cannot connect to the database; starting without it");
    }
    let runtime = Runtime::builder(config, folder, adapter.clone())
        .serve(adapter.service())
        .serve(markers::service(adapter.clone()))
        .serve(running.support.clone())
        .serve(allow_chaos::service());
    let runtime = runtime.build().await.map_err(start_failure)?;
    let stopped = async { stopped(&adapter.stopped().await) };
    running.until_signal(runtime, stopped).await
}

fn stopped(problem: &impl std::error::Error) -> Failure {
    Failure::new(Exit::Internal, problem.to_string())
}
