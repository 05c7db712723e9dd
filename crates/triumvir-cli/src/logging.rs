//! The log of a process, on stderr. The latest lines are also kept in memory, for `triumvir support-bundle`.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, IsTerminal, Write};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::fmt::{self, format};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

use crate::failure::Failure;

/// How many log lines are kept in memory.
const RECENT_MAX: usize = 2000;

static RECENT: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

thread_local! {
    /// The participant for which this thread works, if it belongs to a copy. A span would not reach the tasks that a
    /// copy spawns.
    pub(crate) static PARTICIPANT: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// Adds the thread's [`PARTICIPANT`] to each line, as its last field.
struct Named<W>(W, LogFormat);

impl<W: Write> Write for Named<W> {
    /// Each call has one whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let named = PARTICIPANT.get().and_then(|name| {
            let (end, field) = match self.1 {
                LogFormat::Text => ("\n", format!(" participant={name}")),
                LogFormat::Json => (
                    "}\n",
                    format!(",\"participant\":{}", serde_json::json!(name)),
                ),
            };
            let start = line.strip_suffix(end.as_bytes())?;
            Some([start, field.as_bytes(), end.as_bytes()].concat())
        });
        self.0.write_all(named.as_deref().unwrap_or(line))?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Keeps the latest log lines.
struct Recent;

impl Write for Recent {
    /// Each call has one whole line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut recent = RECENT.lock();
        if recent.len() >= RECENT_MAX {
            recent.pop_front();
        }
        recent.push_back(String::from_utf8_lossy(line).into_owned());
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The latest log lines, the oldest first.
pub(crate) fn recent() -> Vec<String> {
    let recent = RECENT.lock();
    recent.iter().cloned().collect()
}

/// How log lines are written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Text for people.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// The settings of the log.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LogSettings {
    /// A filter in the syntax of `tracing`, such as `info` or `warn,triumvir_replica=debug`.
    pub(crate) log: String,
    /// The format of the lines.
    pub(crate) log_format: LogFormat,
}

impl Default for LogSettings {
    fn default() -> Self {
        Self {
            // openraft logs a warning for every message that it cannot deliver to a replica that is
            // down. The leader itself logs once that the replica is down. lapin logs an error for each message
            // that RabbitMQ refuses. The adapter itself says why messages wait. async_nats logs each connection,
            // and a copy opens one every ten seconds.
            log: "info,openraft=error,lapin=off,async_nats=warn".to_owned(),
            log_format: LogFormat::default(),
        }
    }
}

impl LogSettings {
    /// The filter in `log`.
    ///
    /// # Errors
    ///
    /// It is not valid.
    pub(crate) fn filter(&self) -> Result<EnvFilter, Failure> {
        EnvFilter::try_new(&self.log).map_err(|error| {
            Failure::usage(format!(
                "the log filter `{}` is not valid: {error}",
                self.log
            ))
            .next("use a filter such as info, or warn,triumvir_replica=debug")
        })
    }

    /// Installs the log for the whole process. Call it once.
    ///
    /// # Errors
    ///
    /// The filter is not valid.
    pub(crate) fn install(&self) -> Result<(), Failure> {
        let filter = self.filter()?;
        let format = self.log_format;
        let log = fmt::layer().with_writer(move || Named(io::stderr(), format));
        let log = match self.log_format {
            LogFormat::Text => log.with_ansi(io::stderr().is_terminal()).boxed(),
            LogFormat::Json => log.json().flatten_event(true).boxed(),
        };
        let fields = format::debug_fn(|writer, field, value| match field.name() {
            "message" => write!(writer, "{value:?}"),
            // The cause of an abort can have keys and values.
            "cause" => Ok(()),
            name => write!(writer, "{name}={value:?}"),
        });
        let recent = fmt::layer()
            .with_ansi(false)
            .with_writer(|| Named(Recent, LogFormat::Text));
        let recent = recent.fmt_fields(fields.delimited(" "));
        let layers = tracing_subscriber::registry()
            .with(filter)
            .with(log)
            .with(recent);
        let installed = layers.try_init();
        installed.map_err(|error| Failure::new(crate::exit::Exit::Internal, error.to_string()))
    }
}
