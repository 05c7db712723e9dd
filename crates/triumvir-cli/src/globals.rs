//! The global options, and the commands that refuse some of them.

use std::path::Path;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};
use humantime_serde::re::humantime;
use triumvir_client::{Credentials, CredentialsError};
use triumvir_wire::items;

use crate::failure::Failure;
use crate::output::Format;

/// The default of `--replicas`: the replicas of a cluster on this machine.
pub(crate) const REPLICAS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

/// The file beside a certificate that has the addresses of its cluster's replicas.
pub(crate) const ADDRESSES: &str = "replicas";

/// The global options that a command refuses. Its help does not list them.
const REFUSED: &[(&[&str], &[&str])] = &[
    (&["server"], &["replicas", "timeout", "token_file"]),
    (&["check"], &["replicas", "timeout", "token_file"]),
    (&["demo"], &["replicas", "timeout", "tls", "token_file"]),
    (
        &["test-server"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (&["dev"], &["replicas", "timeout", "tls", "token_file"]),
    (
        &["conformance"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (&["version"], &["replicas", "timeout", "tls", "token_file"]),
    (&["health"], &["replicas", "timeout", "tls", "token_file"]),
    (
        &["completions"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (
        &["backup", "inspect"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (
        &["backup", "restore"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (&["install"], &["replicas", "timeout", "tls", "token_file"]),
    (
        &["cluster", "init"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (&["cluster", "update"], &["replicas", "tls", "token_file"]),
    (&["cert", "init"], &["timeout", "tls", "token_file"]),
    (
        &["cert", "issue"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (
        &["cert", "renew"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (
        &["cert", "show"],
        &["replicas", "timeout", "tls", "token_file"],
    ),
    (&["participant", "kv"], &["timeout", "token_file"]),
    (&["participant", "postgres"], &["timeout", "token_file"]),
    (&["participant", "mariadb"], &["timeout", "token_file"]),
    (&["participant", "kafka"], &["timeout", "token_file"]),
    (&["participant", "activemq"], &["timeout", "token_file"]),
    (&["participant", "nats"], &["timeout", "token_file"]),
    (&["participant", "rabbitmq"], &["timeout", "token_file"]),
    (&["participant", "redis"], &["timeout", "token_file"]),
    (&["participant", "webhook"], &["timeout", "token_file"]),
    (&["participant", "service"], &["timeout", "token_file"]),
    (&["chaos"], &["token_file"]),
];

/// The global options.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Globals {
    /// The output format, also for errors on stderr
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        env = "TRIUMVIR_OUTPUT",
        hide_env_values = true
    )]
    pub(crate) output: Format,
    /// Addresses of the cluster's replicas: HOST:PORT,HOST:PORT,… At least one of them must run. A file
    /// `replicas` in the directory of --tls replaces the default
    #[arg(
        long,
        global = true,
        value_name = "LIST",
        default_value = REPLICAS,
        env = "TRIUMVIR_REPLICAS",
        hide_env_values = true
    )]
    pub(crate) replicas: String,
    /// How long to wait for the cluster's answer, such as 500ms or 1m
    #[arg(
        long,
        global = true,
        value_name = "TIME",
        default_value = "10s",
        value_parser = time,
        env = "TRIUMVIR_TIMEOUT",
        hide_env_values = true
    )]
    pub(crate) timeout: Duration,
    /// The directory with your certificate, if the cluster is encrypted: ca.crt, tls.crt and tls.key. Or with ca.crt and token
    #[arg(
        long,
        global = true,
        value_name = "DIR",
        env = "TRIUMVIR_TLS",
        hide_env_values = true
    )]
    pub(crate) tls: Option<String>,
    /// A file with your token, in place of a certificate. It is read again for each call. Of --tls, only ca.crt is used then
    #[arg(
        long,
        global = true,
        value_name = "FILE",
        env = "TRIUMVIR_TOKEN_FILE",
        hide_env_values = true
    )]
    pub(crate) token_file: Option<String>,
}

impl Globals {
    /// Who the user is to the cluster, as `--tls` and `--token-file` say.
    ///
    /// # Errors
    ///
    /// The certificate in `--tls` cannot be used.
    pub(crate) fn credentials(&self) -> Result<Credentials, Failure> {
        // Orchestrators write "not set" as an empty variable.
        let set = |value: &Option<String>| value.clone().filter(|value| !value.is_empty());
        match (set(&self.tls), set(&self.token_file)) {
            (None, None) => Ok(Credentials::default()),
            (Some(folder), None) => {
                Credentials::of_operator(folder.as_ref()).map_err(unusable_certificate)
            }
            (Some(folder), Some(file)) => Credentials::with_token(folder, file)
                .map_err(|error| Failure::usage(error.to_string())),
            (None, Some(_)) => Err(Failure::usage("a token is sent only over TLS")
                .next("name the directory with the cluster's ca.crt with --tls")),
        }
    }

    /// Takes the addresses beside the certificate, unless the user has named some.
    pub(crate) fn find_replicas(&mut self, matches: &ArgMatches) {
        if matches.value_source("replicas") == Some(ValueSource::DefaultValue)
            && let Some(tls) = self.tls.as_deref().filter(|tls| !tls.is_empty())
            && let Ok(text) = crate::settings::read_text(Path::new(tls).join(ADDRESSES))
        {
            self.replicas = text.replace('\n', ",");
        }
    }

    /// The addresses in `--replicas`.
    pub(crate) fn replicas(&self) -> Vec<String> {
        items(&self.replicas).map(str::to_owned).collect()
    }
}

/// The failure of a process or command whose certificate cannot be used.
pub(crate) fn unusable_certificate(error: CredentialsError) -> Failure {
    Failure::usage(error.to_string()).next(
        "name the directory of this process or user with --tls. `triumvir cert show` checks a directory, \
         `triumvir cert issue` and `triumvir cert renew` make new certificates",
    )
}

pub(crate) fn time(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(time) if !time.is_zero() => Ok(time),
        Ok(_) => Err("the time must be longer than 0".to_owned()),
        Err(_) => Err("expected a time with a unit, such as 500ms, 2s or 1m".to_owned()),
    }
}

/// The global options that the command at `path` refuses, such as `["participant", "kv"]`.
pub(crate) fn refused(path: &[&str]) -> &'static [&'static str] {
    let row = REFUSED.iter().find(|(refusing, _)| *refusing == path);
    row.map_or(&[], |(_, options)| options)
}

/// Hides the global options in the help of each command that refuses them.
pub(crate) fn hide_refused(command: Command) -> Command {
    let globals: Vec<Arg> = command.get_arguments().cloned().collect();
    REFUSED.iter().fold(command, |command, (path, options)| {
        let refused = globals
            .iter()
            .filter(|option| options.contains(&option.get_id().as_str()));
        let hide = |option: &Arg| option.clone().global(false).env(None::<&str>).hide(true);
        let hidden: Vec<_> = refused.map(hide).collect();
        add(command, path, &hidden)
    })
}

/// Adds options to the command at `path`. They replace the global options with the same names.
fn add(command: Command, path: &[&str], options: &[Arg]) -> Command {
    match path {
        [] => command.args(options),
        [name, rest @ ..] => command.mut_subcommand(name, |inner| add(inner, rest, options)),
    }
}
