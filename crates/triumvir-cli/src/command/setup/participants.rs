//! Makes the tables and secrets of a new cluster from the URLs of its participants. No error quotes a URL.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _, Read};
use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use triumvir_wire::document::prepared::is_plain;
use triumvir_wire::items;

use super::files::Files;
use crate::failure::Failure;
use crate::output::Output;
use crate::settings::DATABASE_NAME;

const DATABASE: &str = "database";
const SERVICE: &str = "service";
const WEBHOOK: &str = "webhook";

/// The kinds of participants, and the schemes of their URLs.
const KINDS: [(&str, &[&str]); 8] = [
    (DATABASE, &["postgres", "postgresql", "mysql", "mariadb"]),
    ("kafka", &["kafka"]),
    ("activemq", &["activemq", "activemqs"]),
    ("nats", &["nats", "tls"]),
    ("rabbitmq", &["amqp", "amqps"]),
    (
        "redis",
        &[
            "redis",
            "rediss",
            "redis+sentinel",
            "rediss+sentinel",
            "valkey",
            "valkeys",
        ],
    ),
    (WEBHOOK, &["webhook"]),
    (SERVICE, &["http", "https", "grpc", "grpcs"]),
];

const INPUT_BYTES_MAX: u64 = 1 << 20;

/// The arguments of `triumvir cluster init` that name participants.
#[derive(Debug, clap::Args)]
pub(super) struct Participants {
    /// A database, broker, webhook or service. In place of the URL, write file:PATH or env:VARIABLE. Repeat it for each
    #[arg(long = "participant", value_name = "NAME=URL")]
    single: Vec<String>,
    /// A file with a line NAME=URL for each participant; `-` is standard input
    #[arg(long = "participants", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Relay the outbox of the database NAME to these destinations, such as orders=events,saga.order. Repeat it for
    /// each database
    #[arg(long, value_name = "NAME=LIST")]
    outbox: Vec<String>,
}

struct Participant {
    name: String,
    kind: &'static str,
    url: String,
}

impl Participants {
    /// The tables for `server.toml`, and the files that they name.
    pub(super) fn tables(&self, output: &Output) -> Result<(String, Files), Failure> {
        let all = self.read(output)?;
        let journal = all.iter().find(|one| one.kind == DATABASE);
        let (mut lines, mut secrets) = (Vec::new(), Files::new());
        for Participant { name, kind, url } in &all {
            lines.push(match (*kind, journal) {
                (DATABASE, _) => format!("\n[database.{name}]"),
                (_, Some(Participant { name: journal, .. })) => {
                    format!("\n[participant.{name}]\nkind = {kind:?}\njournal = {journal:?}")
                }
                (_, None) => {
                    let message = format!("{name} needs a database for its journal");
                    return Err(Failure::usage(message).next("add a database to the participants"));
                }
            });
            let mut add = |key: &str, content: &str| {
                let path = format!("secrets/{name}.{key}");
                lines.push(format!("{key}_file = {path:?}"));
                secrets.insert(path.into(), format!("{content}\n").into_bytes());
            };
            add("url", url);
            if [WEBHOOK, SERVICE].contains(kind) {
                let random = BASE64_STANDARD.encode(rand::random::<[u8; 32]>());
                add("secret", &format!("whsec_{random}"));
            }
        }
        let outboxes = self
            .outboxes(&all)
            .map_err(|why| Failure::usage(format!("--outbox: {why}")))?;
        if !outboxes.is_empty() {
            lines.push("\n[outbox]".to_owned());
        }
        for (name, destinations) in outboxes {
            lines.push(format!("{name} = {}", toml::Value::from(destinations)));
        }
        lines.push(String::new());
        Ok((lines.join("\n"), secrets))
    }

    fn read(&self, output: &Output) -> Result<Vec<Participant>, Failure> {
        let text = match self.file.as_deref() {
            None => Ok(String::new()),
            Some(path) if path == Path::new("-") => {
                if io::stdin().is_terminal() {
                    output.note("type a line NAME=URL for each participant, and then Ctrl-D");
                }
                text_of(io::stdin())
            }
            Some(path) => text_in(path),
        };
        let text = text.map_err(|error| {
            Failure::usage(format!(
                "the file of --participants cannot be read: {error}"
            ))
        })?;
        let lines = text.lines().map(str::trim).zip(1..);
        let lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        let mut given: Vec<_> = lines
            .map(|(line, n)| (line, format!("--participants, line {n}")))
            .collect();
        if self.file.is_some() && given.is_empty() {
            return Err(Failure::usage("--participants has no line NAME=URL"));
        }
        given.extend(
            self.single
                .iter()
                .map(|one| (one.as_str(), "--participant".to_owned())),
        );
        let mut all: Vec<Participant> = Vec::new();
        for (line, place) in given {
            let wrong = |why: String| Failure::usage(format!("{place}: {why}"));
            let one = Participant::parse(line).map_err(wrong)?;
            if all.iter().any(|other| other.name == one.name) {
                return Err(wrong(format!("{} occurs twice", one.name)));
            }
            all.push(one);
        }
        Ok(all)
    }

    fn outboxes(&self, all: &[Participant]) -> Result<BTreeMap<&str, Vec<&str>>, String> {
        let kind = |name: &str| all.iter().find(|one| one.name == name).map(|one| one.kind);
        let mut outboxes = BTreeMap::new();
        for text in self.outbox.iter().flat_map(|text| text.split(';')) {
            let pair = text.trim().split_once('=');
            let pair =
                pair.filter(|(name, to)| kind(name) == Some(DATABASE) && items(to).count() > 0);
            let (name, to) = pair
                .ok_or("expected NAME=LIST, with the name of a database among the participants")?;
            let is_wrong = |to: &str| {
                !to.starts_with("saga.") && matches!(kind(to), None | Some(DATABASE | SERVICE))
            };
            if items(to).any(is_wrong) {
                return Err(format!(
                    "each destination of {name} must be saga.KIND, or a broker or webhook among the participants"
                ));
            }
            if outboxes.insert(name, items(to).collect()).is_some() {
                return Err(format!("{name} occurs twice"));
            }
        }
        Ok(outboxes)
    }
}

impl Participant {
    fn parse(line: &str) -> Result<Self, String> {
        let pair = line
            .split_once('=')
            .map(|(name, url)| (name.trim(), unquoted(url)));
        let pair = pair.filter(|(name, _)| is_plain(name));
        let (name, url) = pair.ok_or_else(|| format!("expected NAME=URL; {DATABASE_NAME}"))?;
        let url = match url.split_once(':') {
            Some(("file", path)) => text_in(path).map_err(|error| {
                format!("the file with the URL of {name} cannot be read: {error}")
            })?,
            Some(("env", variable)) => std::env::var(variable)
                .map_err(|_| format!("the variable with the URL of {name} is not set"))?,
            _ => url.to_owned(),
        };
        let url = unquoted(&url);
        let scheme = url.split_once(':').map_or("", |(scheme, _)| scheme);
        let Some((kind, _)) = KINDS.iter().find(|(_, schemes)| schemes.contains(&scheme)) else {
            let schemes = KINDS.map(|(_, schemes)| schemes.join(", ")).join(", ");
            return Err(format!(
                "the URL of {name} must have one of the schemes {schemes}"
            ));
        };
        Ok(Self {
            name: name.to_owned(),
            kind,
            url: url.to_owned(),
        })
    }
}

/// A value without the space and the quotes around it.
fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).unwrap_or(text)
}

fn text_in(path: impl AsRef<Path>) -> io::Result<String> {
    text_of(std::fs::File::open(path)?)
}

fn text_of(source: impl Read) -> io::Result<String> {
    let (mut limited, mut bytes) = (source.take(INPUT_BYTES_MAX), Vec::new());
    limited.read_to_end(&mut bytes)?;
    match limited.limit() {
        0 => Err(io::ErrorKind::FileTooLarge.into()),
        _ => triumvir_wire::text::decode(&bytes),
    }
}
