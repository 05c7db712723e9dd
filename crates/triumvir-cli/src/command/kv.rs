//! `triumvir kv`: reads from a key-value participant.

use std::path::PathBuf;
use std::process::ExitCode;

use serde::Serialize;
use tokio_stream::StreamExt as _;
use triumvir_client::{Client, Code, Entry, KvReader};

use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;
use crate::paint::Tone;
use crate::spec::{Literal, key_json, key_text, unescape};

pub(crate) const HELP: &str = "\
If an undecided transaction has locked a key, reading the key waits until the
transaction has ended, at most for --timeout. Keys have the same syntax as in `triumvir
commit --help`. A value is printed as \"text\", as a number, or, if it has other bytes,
as hexadecimal digits after 0x.

Examples:
  triumvir kv get --at orders 42 43
  triumvir kv scan --at stock --prefix book/ --limit 10
  triumvir kv locks --at payments
  triumvir kv get --at 127.0.0.1:7421 42        (works even if no replica runs)
  triumvir kv scan --data /var/lib/triumvir/stock > stock.txt

With --data, the participant must not run. Its directory is copied to the directory for temporary
files (TMPDIR) and read there, and does not change.";

/// The commands below `triumvir kv`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum KvCommand {
    /// Read keys
    #[command(after_help = HELP)]
    Get(GetArgs),
    /// Read all keys with a prefix, in order
    #[command(after_help = HELP)]
    Scan(ScanArgs),
    /// Show the current locks
    #[command(after_help = HELP)]
    Locks(At),
}

/// The participant to read from.
#[derive(Debug, clap::Args)]
pub(crate) struct At {
    /// The participant's name, or its address HOST:PORT
    #[arg(long, value_name = "PARTICIPANT")]
    at: String,
}

/// Where to read committed data.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Source {
    /// The participant's name, or its address HOST:PORT
    #[arg(long, value_name = "PARTICIPANT")]
    at: Option<String>,
    /// The data directory of a participant that does not run
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

/// Arguments of `triumvir kv get`.
#[derive(Debug, clap::Args)]
pub(crate) struct GetArgs {
    #[command(flatten)]
    source: Source,
    /// The keys to read
    #[arg(required = true, value_name = "KEY", value_parser = unescape_argument)]
    keys: Vec<KeyBytes>,
}

/// Arguments of `triumvir kv scan`.
#[derive(Debug, clap::Args)]
pub(crate) struct ScanArgs {
    #[command(flatten)]
    source: Source,
    /// Read only keys that begin with this
    #[arg(long, value_name = "KEY", default_value = "", value_parser = unescape_argument)]
    prefix: KeyBytes,
    /// Read at most N keys [default: all]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Do not wait for undecided transactions. Use this during `triumvir hold`
    #[arg(long)]
    committed: bool,
}

/// A key on the command line.
#[derive(Clone, Debug)]
pub(crate) struct KeyBytes(Vec<u8>);

fn unescape_argument(text: &str) -> Result<KeyBytes, String> {
    unescape(text).map(KeyBytes)
}

#[derive(Debug, Serialize)]
struct Read {
    participant: String,
    values: Vec<Pair>,
}

#[derive(Debug, Serialize)]
struct Pair {
    key: serde_json::Value,
    #[serde(skip)]
    text: String,
    /// `None` if the key is absent.
    value: Option<Literal>,
}

#[derive(Debug, Serialize)]
struct LockList {
    participant: String,
    locks: Vec<LockView>,
}

#[derive(Debug, Serialize)]
struct LockView {
    key: serde_json::Value,
    #[serde(skip)]
    text: String,
    txn: String,
    mode: &'static str,
    waiters: u64,
}

/// Reads keys or locks and prints them.
///
/// # Errors
///
/// The participant is unknown or cannot be reached.
pub(crate) async fn run(
    command: &KvCommand,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    match command {
        KvCommand::Get(args) => get(args, globals, output).await?,
        KvCommand::Scan(args) => scan(args, globals, output).await?,
        KvCommand::Locks(at) => locks(at, globals, output).await?,
    }
    Ok(Exit::Ok.into())
}

async fn get(args: &GetArgs, globals: &Globals, output: &Output) -> anyhow::Result<()> {
    let keys = || args.keys.iter().map(|key| &key.0);
    let (participant, values) = match &args.source.data {
        Some(folder) => super::kv_folder::get(folder, keys(), output)?,
        None => {
            let at = args.source.at.as_deref().unwrap_or_default();
            let values = reader(at, globals).await?.get(keys()).await;
            let values = values.map_err(unread)?.into_iter();
            let values = values.map(|value| value.map(Literal::from));
            (at.to_owned(), values.collect())
        }
    };
    let pairs = keys().zip(values);
    let read = Read {
        participant,
        values: pairs.map(|(key, value)| Pair::new(key, value)).collect(),
    };
    output.show(&read, || {
        let mut table = output.table(["key", "value"]);
        for pair in &read.values {
            let key = comfy_table::Cell::new(&pair.text);
            let value = match &pair.value {
                Some(value) => comfy_table::Cell::new(value),
                None => Tone::Faint.cell("absent"),
            };
            table.add_row([key, value]);
        }
        table.trim_fmt()
    })?;
    Ok(())
}

async fn scan(args: &ScanArgs, globals: &Globals, output: &Output) -> anyhow::Result<()> {
    let (prefix, limit) = (&args.prefix.0, args.limit.unwrap_or(usize::MAX));
    if let Some(folder) = &args.source.data {
        return super::kv_folder::scan(folder, prefix, limit, output);
    }
    let reader = reader(args.source.at.as_deref().unwrap_or_default(), globals).await?;
    let entries = match args.committed {
        true => reader.scan_committed(prefix),
        false => reader.scan(prefix),
    };
    let mut entries = entries.take(limit);
    while let Some(entry) = entries.next().await {
        let Entry { key, value } = entry.map_err(unread)?;
        show_entry(&key, value.into(), output)?;
        if output.is_closed() {
            break;
        }
    }
    Ok(())
}

/// Prints one line of a scan.
pub(super) fn show_entry(key: &[u8], value: Literal, output: &Output) -> std::io::Result<()> {
    let pair = Pair::new(key, Some(value));
    output.event(&pair, || match &pair.value {
        Some(value) => format!("{}\t{value}", pair.text),
        None => pair.text.clone(),
    })
}

async fn locks(at: &At, globals: &Globals, output: &Output) -> anyhow::Result<()> {
    let locks = reader(&at.at, globals)
        .await?
        .locks()
        .await
        .map_err(unread)?;
    let locks = locks.into_iter().map(|lock| LockView {
        key: key_json(&lock.key),
        text: key_text(&lock.key),
        txn: lock.txn.to_string(),
        mode: if lock.exclusive {
            "exclusive"
        } else {
            "shared"
        },
        waiters: lock.waiters,
    });
    let list = LockList {
        participant: at.at.clone(),
        locks: locks.collect(),
    };
    output.show(&list, || {
        if list.locks.is_empty() {
            return "no locks".to_owned();
        }
        let mut table = output.table(["key", "mode", "transaction", "waiters"]);
        for lock in &list.locks {
            table.add_row([&lock.text, lock.mode, &lock.txn, &lock.waiters.to_string()]);
        }
        super::fixed(table, &[2]).trim_fmt()
    })?;
    Ok(())
}

impl Pair {
    fn new(key: &[u8], value: Option<Literal>) -> Self {
        Self {
            key: key_json(key),
            text: key_text(key),
            value,
        }
    }
}

/// A reader for the participant. Asks the cluster for the address if `--at` has a name.
async fn reader(at: &str, globals: &Globals) -> Result<KvReader, Failure> {
    let client = super::client(globals)?;
    let address = match at.contains(':') {
        true => at.to_owned(),
        false => address(&client, at).await?,
    };
    Ok(client.kv(address)?)
}

/// The address of a participant, from the replica that has applied the most log entries.
pub(crate) async fn address(client: &Client, name: &str) -> Result<String, Failure> {
    let status = client.newest_status().await.map_err(|failure| {
        Failure::from(failure).next(
            "start the replicas. `triumvir kv` works without them if --at has the address of the \
             participant, HOST:PORT",
        )
    })?;
    let live = || {
        status
            .participants
            .iter()
            .filter(|participant| !participant.replaced && !participant.removed)
    };
    match live().find(|participant| participant.name == name) {
        Some(participant) => Ok(participant.address.clone()),
        None => {
            let mut names: Vec<_> = live()
                .map(|participant| participant.name.as_str())
                .collect();
            names.sort_unstable();
            let message = format!("there is no participant {name}");
            let next = format!("use one of these participants: {}", names.join(", "));
            Err(Failure::coded(Exit::Refused, Code::UnknownParticipant, message).next(next))
        }
    }
}

/// The failure of a read. `UnsupportedVersion` means that the participant does not have this
/// interface, so it is not a key-value participant.
fn unread(failure: triumvir_client::Failure) -> Failure {
    match failure.code {
        Code::UnsupportedVersion => Failure::usage("this is not a key-value participant"),
        _ => failure.into(),
    }
}
