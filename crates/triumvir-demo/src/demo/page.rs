//! Writes the page that the demo ends with. `triumvir chaos` draws it from a history, so this module
//! translates the measurements into one.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use triumvir_chaos::check::{self, Verdict};
use triumvir_chaos::history::{
    Action, Answer, Fault as FaultRecord, FaultBegan, FaultSource, History, Kind, Operation,
    Participant, Run, Step, VERSION, Workload,
};
use triumvir_chaos::report;
use triumvir_testkit::{Cluster, ProcessName};

use super::audit::Check;
use super::contents::Store;
use super::database::Engine;
use super::faults::Fault;
use super::ledger::ClientOutcome;
use super::meter::{self, Meter};
use super::storage::Storage;

/// Writes the page into a new file in `folder`, or in the temporary folder. Nobody removes it.
///
/// # Errors
///
/// The file cannot be written.
pub(super) fn write(
    folder: Option<&Path>,
    history: &History,
    audit: &[Check],
) -> anyhow::Result<PathBuf> {
    let checks = audit.iter().map(|check| {
        let counts = (check.examined as u64, check.wrong as u64);
        check::Check::with_findings(check.claim, counts, check.anomaly, check.findings.clone())
    });
    let verdict = Verdict::new(history, checks.collect());
    let page = report::page(history, &verdict)?;
    let folder = folder.map_or_else(std::env::temp_dir, Path::to_owned);
    let mut name = tempfile::Builder::new();
    let name = name.prefix("triumvir-demo-").suffix(".html");
    let mut file = name.tempfile_in(&folder).context("creating the page")?;
    file.write_all(page.as_bytes())
        .context("writing the page")?;
    let (_, path) = file.keep().context("keeping the page")?;
    Ok(path)
}

/// The history of a replay that took this time.
pub(super) fn history(
    cluster: &Cluster,
    storage: Storage,
    meter: &Meter,
    took: Duration,
    faults: &[Fault],
) -> History {
    let began = SystemTime::now() - meter.elapsed();
    let began = began.duration_since(SystemTime::UNIX_EPOCH);
    let replicas = cluster.replicas().filter_map(|slot| match slot.name() {
        ProcessName::Replica(id) => Some((*id, slot.address().to_string())),
        ProcessName::Participant(_) => None,
    });
    let participants = Store::ALL.map(|store| Participant {
        name: storage.participant(store),
        kind: match storage {
            Storage::KeyValues => Kind::KeyValue,
            Storage::Tables(Engine::Postgres) => Kind::Postgres,
            Storage::Tables(Engine::Mariadb) => Kind::Mariadb,
        },
    });
    let run = Run {
        version: VERSION,
        program: env!("CARGO_PKG_VERSION").to_owned(),
        began_millis: u64::try_from(began.unwrap_or_default().as_millis()).unwrap_or(u64::MAX),
        faults: FaultSource::Demo,
        replicas: replicas.collect(),
        participants: participants.into(),
        ..Run::default()
    };
    let answers = meter.answers().into_iter();
    History {
        run,
        operations: answers.map(|answer| operation(storage, answer)).collect(),
        faults: faults.iter().zip(1..).map(fault).collect(),
        load_ended: Some(micros(took)),
        ..History::default()
    }
}

fn operation(storage: Storage, answer: meter::Answer) -> Operation {
    // The page needs only the participants of the steps.
    let steps = Store::ALL.map(|store| Step {
        at: storage.participant(store),
        key: answer.row.to_string(),
        action: Action::Append(answer.row.into()),
    });
    Operation {
        txn: format!("order {}", answer.row),
        workload: Workload::Orders,
        sent: micros(answer.moment.saturating_sub(answer.latency)),
        answered: micros(answer.moment),
        steps: steps.into(),
        answer: match answer.outcome {
            ClientOutcome::Committed => Answer::Committed(Vec::new()),
            ClientOutcome::Refused => Answer::Aborted("refused".to_owned()),
            ClientOutcome::Unknown => Answer::Unknown("no answer".to_owned()),
        },
    }
}

fn fault((fault, number): (&Fault, u32)) -> FaultRecord {
    FaultRecord {
        began: FaultBegan {
            fault: number,
            at: micros(fault.killed),
            kind: "kill".to_owned(),
            role: fault.role.to_owned(),
            targets: vec![fault.target.clone()],
        },
        ended: Some(micros(fault.restarted)),
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
