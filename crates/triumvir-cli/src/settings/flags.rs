//! Makes flags and environment variables from a table of keys, and reads them from a command line.

use std::marker::PhantomData;
use std::num::NonZero;
use std::path::PathBuf;

use clap::builder::FalseyValueParser;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};

use super::source::{Layer, Source};
use super::{Key, Kind, Process, databases};
use crate::failure::Failure;

/// The settings of a process that the command line and the environment set.
#[derive(Clone, Debug)]
pub(crate) struct Settings<P> {
    /// The configuration file (`--config`).
    pub(crate) file: Option<PathBuf>,
    /// Whether to print the settings instead of using them (`--dump-config`).
    pub(crate) dump: bool,
    /// The number of worker threads (`--worker-threads`). The threads start before the
    /// configuration file is read, so it cannot set them.
    pub(crate) workers: Option<NonZero<usize>>,
    /// Whether operators may make faults in this process (`--allow-chaos`). The parent process, which does not
    /// read the configuration file, needs it.
    pub(crate) allow_chaos: bool,
    given: Vec<Given>,
    process: PhantomData<P>,
}

/// One setting with its text, not yet parsed.
#[derive(Clone, Debug)]
struct Given {
    key: &'static Key,
    source: Source,
    text: String,
}

impl<P: Process> Settings<P> {
    /// The settings from the environment and those from the command line.
    ///
    /// # Errors
    ///
    /// A value cannot be parsed. The message names its source.
    pub(crate) fn layers(&self) -> Result<[Layer; 2], Failure> {
        let mut environment = Layer::new(Source::Environment);
        let mut flags = Layer::new(Source::Flag);
        for key in P::keys().filter(|key| key.kind == Kind::Databases) {
            let sources = [
                (
                    &mut environment,
                    Source::Environment,
                    "variables TRIUMVIR_DATABASE_NAME",
                ),
                (&mut flags, Source::Flag, "flag --database"),
            ];
            for (layer, source, place) in sources {
                let given = self.given.iter();
                let given =
                    given.filter(|given| (given.key.path, given.source) == (key.path, source));
                databases::set(layer, key, given.map(|given| given.text.as_str()))
                    .map_err(|why| Failure::usage(format!("{place}: {why}")))?;
            }
        }
        for Given { key, source, text } in &self.given {
            if key.kind == Kind::Databases {
                continue;
            }
            let value = key.read(text).map_err(|expected| {
                let place = place(key, *source);
                Failure::usage(format!("{place}: `{text}` is not {expected}"))
            })?;
            let layer = if *source == Source::Flag {
                &mut flags
            } else {
                &mut environment
            };
            layer.set(key.path, value);
        }
        Ok([environment, flags])
    }
}

/// The flag or the environment variable of `key`, as text for people.
pub(crate) fn place(key: &Key, source: Source) -> String {
    match source {
        Source::Environment => format!("environment variable {}", key.variable()),
        Source::Flag => format!("flag --{}", key.flag()),
        Source::Default | Source::Derived => format!("{source} of {}", key.path),
    }
}

impl<P: Process> Args for Settings<P> {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .env("TRIUMVIR_CONFIG")
            .hide_env_values(true)
            .value_parser(clap::value_parser!(PathBuf))
            .help("The configuration file, in TOML. --dump-config lists its keys");
        let dump = Arg::new("dump_config")
            .long("dump-config")
            .action(ArgAction::SetTrue)
            .help("Print all settings as TOML, with the source of each value, and exit");
        let workers = Arg::new("worker_threads")
            .long("worker-threads")
            .value_name("N")
            .env("TRIUMVIR_WORKER_THREADS")
            .hide_env_values(true)
            .value_parser(workers)
            .help("The number of worker threads; not in the configuration file [default: one for each processor core, at least 2]");
        let allow_chaos = Arg::new("allow_chaos")
            .long("allow-chaos")
            .env("TRIUMVIR_ALLOW_CHAOS")
            .hide_env_values(true)
            .action(ArgAction::SetTrue)
            // Orchestrators write "not set" as an empty variable.
            .value_parser(FalseyValueParser::new())
            .help("Let `triumvir chaos` kill, pause and disturb this process; not in the configuration file. Only for tests");
        let command = command.args([config, dump, workers, allow_chaos]);
        let defaults = [
            serde_json::to_value(P::Config::default()),
            serde_json::to_value(P::Extra::default()),
        ];
        P::keys().fold(command, |command, key| {
            let pointer = format!("/{}", key.path.replace('.', "/"));
            let mut trees = defaults.iter().flatten();
            command.arg(argument(key, trees.find_map(|tree| tree.pointer(&pointer))))
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// Parses the number of worker threads. An empty variable counts as not set.
fn workers(text: &str) -> Result<Option<NonZero<usize>>, String> {
    match text.parse() {
        Ok(workers) => Ok(Some(workers)),
        Err(_) if text.is_empty() => Ok(None),
        Err(_) => Err("expected a number greater than 0".to_owned()),
    }
}

fn argument(key: &'static Key, default: Option<&serde_json::Value>) -> Arg {
    let mut argument = Arg::new(key.path)
        .long(key.flag())
        .value_name(key.value)
        .env(key.variable())
        .hide_env_values(true)
        .help(help(key, default));
    if key.kind == Kind::Switch {
        argument = argument
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true");
    }
    if key.kind == Kind::Databases {
        argument = argument.env(None::<&str>).action(ArgAction::Append);
    }
    if key.kind == Kind::Lists {
        argument = argument.action(ArgAction::Append);
    }
    if let Some((section, _)) = key.path.split_once('.') {
        argument = argument.help_heading(format!("Options of [{section}]"));
    }
    argument
}

/// The help text of a key. Adds the default, unless the text itself ends with `[default: …]`.
fn help(key: &Key, default: Option<&serde_json::Value>) -> String {
    let default = match default {
        _ if key.help.ends_with(']') => None,
        Some(serde_json::Value::String(text)) if !text.is_empty() => Some(text.clone()),
        Some(default @ (serde_json::Value::Number(_) | serde_json::Value::Bool(_))) => {
            Some(default.to_string())
        }
        _ => None,
    };
    match default {
        Some(default) => format!("{} [default: {default}]", key.help),
        None => key.help.to_owned(),
    }
}

impl<P: Process> FromArgMatches for Settings<P> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = Vec::new();
        for key in P::keys() {
            if key.kind == Kind::Databases {
                let variables = std::env::vars_os().filter_map(|(name, value)| {
                    Some((name.into_string().ok()?, value.into_string().ok()?))
                });
                let (texts, source) = (databases::among(variables), Source::Environment);
                given.extend(texts.into_iter().map(|text| Given { key, source, text }));
            }
            let source = match matches.value_source(key.path) {
                Some(ValueSource::CommandLine) => Source::Flag,
                Some(ValueSource::EnvVariable) => Source::Environment,
                _ => continue,
            };
            let texts = matches.get_many::<String>(key.path).into_iter().flatten();
            let mut texts: Vec<_> = texts.cloned().collect();
            if key.kind == Kind::Lists {
                texts = vec![texts.join(";")];
            }
            given.extend(texts.into_iter().map(|text| Given { key, source, text }));
        }
        Ok(Self {
            file: matches.get_one::<PathBuf>("config").cloned(),
            dump: matches.get_flag("dump_config"),
            workers: matches
                .get_one::<Option<NonZero<usize>>>("worker_threads")
                .copied()
                .flatten(),
            allow_chaos: matches.get_flag("allow_chaos"),
            given,
            process: PhantomData,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
