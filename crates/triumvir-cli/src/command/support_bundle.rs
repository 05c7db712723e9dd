//! `triumvir support-bundle`: packs what is needed to find the cause of a problem into one file.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::join_all;
use serde_json::json;
use triumvir_client::Client;
use triumvir_wire::v1::CollectResponse;

use super::{audit, cluster, list};
use crate::exit::Exit;
use crate::failure::Failure;
use crate::globals::Globals;
use crate::output::Output;

pub(crate) const HELP: &str = "\
The file has the state of the cluster, the transactions in progress, and what operators have
changed. For each replica and
participant it has the settings, the latest log lines, and the metrics at two times. For
key-value participants it also has the locks.
It has no values or payloads of transactions, no data of sagas, no names of locked keys, and no
passwords. Log lines can name keys and errors of databases, so look through them before you pass
the file on.

If a process does not answer, its directory in the file has only `error.txt`.

Example:
  triumvir support-bundle --replicas host1:7401,host2:7401";

/// The time between the two readings of the metrics.
const BETWEEN: Duration = Duration::from_secs(5);
/// How many transactions in progress are listed.
const OPEN_MAX: u32 = 1000;
/// The folder in the archive.
const FOLDER: &str = "triumvir-support";

/// Arguments of `triumvir support-bundle`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file to write. `-` writes to stdout
    #[arg(value_name = "FILE", default_value = "triumvir-support.tar.gz")]
    file: PathBuf,
}

/// A file of the bundle: its name and its content.
type File = (String, String);

/// Collects and writes the bundle.
///
/// # Errors
///
/// The file cannot be written. Processes that do not answer are no error.
pub(crate) async fn run(
    args: &Args,
    globals: &Globals,
    output: &Output,
) -> anyhow::Result<ExitCode> {
    let client = super::client(globals)?;
    let report = cluster::report(globals).await?;
    let processes = report.processes();
    let collect = || {
        join_all(
            processes
                .iter()
                .map(|(_, address)| client.support_info(address)),
        )
    };
    let first = collect().await;
    output.note(format!(
        "reading the metrics again in {} seconds",
        BETWEEN.as_secs()
    ));
    tokio::time::sleep(BETWEEN).await;
    let second = collect().await;

    let mut files = vec![file("cluster.json", &report)?];
    files.push(match list::fetch(&client, false, OPEN_MAX, None).await {
        Ok(listing) => file("transactions.json", &listing)?,
        Err(failure) => ("transactions-error.txt".to_owned(), failure.message),
    });
    files.push(match audit::fetch(&client).await {
        Ok(listing) => file("audit.json", &listing.without_saga_keys())?,
        Err(failure) => ("audit-error.txt".to_owned(), failure.to_string()),
    });
    let mut silent = 0;
    for ((name, address), answers) in processes.iter().zip(first.into_iter().zip(second)) {
        match answers {
            (Ok(first), Ok(second)) => files.extend(files_of(name, first, second)),
            (Err(failure), _) | (_, Err(failure)) => {
                silent += 1;
                files.push((
                    format!("{name}/error.txt"),
                    format!("{address}: {failure}\n"),
                ));
            }
        }
        if name.starts_with("participant")
            && let Some(locks) = locks(&client, address).await
        {
            files.push(file(&format!("{name}/locks.json"), &locks)?);
        }
    }
    write(args, &files)?;
    let text = || match silent {
        0 => format!("wrote {}", args.file.display()),
        silent => format!(
            "wrote {}; {silent} processes refused or did not answer",
            args.file.display()
        ),
    };
    match crate::file::is_stdout(&args.file) {
        true if silent == 0 => {}
        true => output.note(text()),
        false => output.show(&json!({"file": args.file, "silent": silent}), text)?,
    }
    Ok(Exit::Ok.into())
}

fn file(name: &str, content: &impl serde::Serialize) -> anyhow::Result<File> {
    Ok((name.to_owned(), serde_json::to_string_pretty(content)?))
}

fn files_of(name: &str, first: CollectResponse, second: CollectResponse) -> [File; 5] {
    [
        (format!("{name}/version.txt"), first.version),
        (format!("{name}/settings.toml"), first.settings),
        (format!("{name}/metrics-1.txt"), first.metrics),
        (format!("{name}/metrics-2.txt"), second.metrics),
        (format!("{name}/log.txt"), second.log.concat()),
    ]
}

/// The locks of a key-value participant, without the keys. `None` for other participants.
async fn locks(client: &Client, address: &str) -> Option<serde_json::Value> {
    let locks = client.kv(address).ok()?.locks().await.ok()?;
    let lock = |lock: triumvir_client::KeyLock| json!({"txn": lock.txn.to_string(), "exclusive": lock.exclusive, "waiters": lock.waiters});
    Some(locks.into_iter().map(lock).collect())
}

fn write(args: &Args, files: &[File]) -> anyhow::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, format!("{FOLDER}/{name}"), content.as_bytes())?;
    }
    let content = archive.into_inner()?.finish()?;
    crate::file::write(&args.file, &content, 0o666).map_err(|error| {
        Failure::usage(format!("cannot write {}: {error}", args.file.display()))
    })?;
    Ok(())
}
