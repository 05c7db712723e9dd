//! The steps of a run: creates its data, runs transactions while the cluster is broken, looks at
//! everything at the end, and removes the data.

use std::collections::BTreeSet;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use humantime_serde::re::humantime::format_rfc3339_seconds;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use triumvir_client::{Credentials, draw_txn};
use triumvir_terminal::Signals;
use triumvir_terminal::exit::Exit;
use triumvir_terminal::failure::Failure;
use triumvir_terminal::output::Output;

use crate::command::RunArgs;
use crate::faults::{self, LOST_MACHINE, LOST_MAJORITY, Schedule};
use crate::history::{
    self, Contents, FaultSource, HISTORY_FILE, Leftover, Record, Recorder, Run, VERSION,
};
use crate::load::{Load, Sent};
use crate::local::Local;
use crate::observe::{self, Alarms};
use crate::outbox::Relayed;
use crate::progress::Progress;
use crate::sagas::{self, Sagas};
use crate::store::Store;
use crate::target::{Access, Participant, Target};
use crate::until::Until;
use crate::workload::Workloads;

/// The folder for logs in the run's folder.
const LOGS: &str = "logs";

/// How often the data of the participants is read again after a failure, and how soon.
const READS_MAX: u32 = 5;
const READ_AGAIN: Duration = Duration::from_secs(1);

/// How long transactions go on after the last fault. In a short run: a fifth of it.
const RECOVERY: Duration = Duration::from_secs(25);

/// How long transactions may go on after the end of the run, until a lost machine is back.
const OVERTIME_MAX: Duration = Duration::from_secs(3600);

/// Runs transactions, and returns the folder with the history.
pub(crate) async fn run(
    args: &RunArgs,
    replicas: Vec<String>,
    credentials: Credentials,
    timeout: Duration,
    output: &Output,
) -> anyhow::Result<PathBuf> {
    let started = draw_txn();
    check(args)?;
    let name = format!("{:08x}", rand::random::<u32>());
    let outbox = Relayed::new(args, &name)?;
    let local = match args.local {
        true => {
            output.note("starting a cluster on this machine");
            Some(Local::start(&args.participant, &args.hosted, args.outbox.as_ref()).await?)
        }
        false => None,
    };
    let access = match &local {
        Some(local) => local.access(&args.other).await,
        None => Access {
            replicas,
            credentials,
            participants: args.at.clone(),
            others: args.other.clone(),
        },
    };
    let target = Target::find(access, timeout).await?;
    if local.is_some() {
        observe::check_nothing_prepared(&target, started).await?;
    }
    if !args.watch {
        faults::check_allowed(&target).await?;
    }
    let folder = folder(args)?;
    let interrupted = CancellationToken::new();
    let mut signals = Signals::new()?;
    let twice = async {
        signals.next().await;
        output.note("ending the run early. The next signal stops it at once");
        interrupted.cancel();
        signals.next().await
    };
    let stage = Stage {
        args,
        target: &target,
        local: local.as_ref(),
        name: &name,
        folder: &folder,
        interrupted: &interrupted,
        output,
    };
    let signal = tokio::select! {
        done = stage.run(&outbox) => return match done {
            Ok(()) => Ok(folder),
            Err(error) => {
                output.note(format!("{} has the history until this error", folder.display()));
                Err(error)
            }
        },
        signal = twice => signal,
    };
    let left = stage.abandon(&outbox, &mut signals).await?;
    Err(Failure::new(Exit::Internal, format!("{signal} stopped the run{left}")).into())
}

/// Checks what the argument parser cannot.
fn check(args: &RunArgs) -> Result<(), Failure> {
    if args.faults.contains(&LOST_MACHINE) && (!args.local || args.hosted.is_empty()) {
        let message = "a lost machine needs a cluster of the run's own, and a database that its replicas host";
        return Err(Failure::usage(message).next(
            "use --local --participant ledger=postgres://HOST/DATABASE, with a role that may create tables. On your own \
             cluster, use --fault kill --fault pause",
        ));
    }
    if args.carry && args.carrying().len() < 2 {
        let message = "--carry needs two databases in MariaDB";
        return Err(
            Failure::usage(message).next("name each with --participant NAME=mysql://HOST/DATABASE")
        );
    }
    if args.local {
        return Ok(());
    }
    if args.faults.contains(&LOST_MAJORITY) {
        let message = "a lost majority needs a cluster that can be thrown away";
        return Err(Failure::usage(message).next("use --local"));
    }
    if args.at.iter().collect::<BTreeSet<_>>().len() < args.at.len().max(2) {
        let message = "name at least two different participants with --at, or use --local";
        return Err(Failure::usage(message));
    }
    Ok(())
}

fn folder(args: &RunArgs) -> Result<PathBuf, Failure> {
    let folder = args.folder.clone().unwrap_or_else(|| {
        let now = format_rfc3339_seconds(SystemTime::now()).to_string();
        let now = now.trim_end_matches('Z').replace(':', "-");
        format!("triumvir-chaos-{now}").into()
    });
    let created = DirBuilder::new().mode(0o700).create(&folder);
    created.map_err(|error| {
        let message = format!("cannot create the directory {}: {error}", folder.display());
        Failure::usage(message).next("name another directory with --folder")
    })?;
    Ok(folder)
}

/// Removes the history and the logs. The report stays.
pub(crate) fn remove_evidence(folder: &Path) -> io::Result<()> {
    std::fs::remove_file(folder.join(HISTORY_FILE))?;
    std::fs::remove_dir_all(folder.join(LOGS))
}

/// What all steps of a run use.
pub(crate) struct Stage<'a> {
    pub(crate) args: &'a RunArgs,
    pub(crate) target: &'a Target,
    /// The cluster, if the run has started it.
    pub(crate) local: Option<&'a Local>,
    /// The random name of the run.
    pub(crate) name: &'a str,
    pub(crate) folder: &'a Path,
    pub(crate) interrupted: &'a CancellationToken,
    pub(crate) output: &'a Output,
}

impl Stage<'_> {
    /// Removes the data of a run that is stopped, until the next signal. Returns a sentence if data is left.
    async fn abandon(&self, outbox: &Relayed, signals: &mut Signals) -> Result<String, Failure> {
        // The data of key-value stores that the run has started ends with them.
        if self.local.is_some() && self.args.participant.is_empty() {
            return Ok(String::new());
        }
        self.output
            .note("removing the data of the run. The next signal leaves it there");
        let (store, name) = (Store::new(self.target, self.name), self.name);
        let remove = async { outbox.remove().await.and(store.remove().await) };
        tokio::select! {
            removed = remove => removed.map(|()| String::new()),
            _ = signals.next() => Ok(format!(
                ". Its data is still there: keys that begin with triumvir-chaos/{name}/, and tables with the \
                 name triumvir_chaos_{name}, or rows with this name in triumvir_chaos"
            )),
        }
    }

    async fn run(&self, outbox: &Relayed) -> anyhow::Result<()> {
        let (others, with_data) = self
            .target
            .participants
            .iter()
            .partition(|one| one.other.is_some());
        let names = |some: Vec<&Participant>| some.iter().map(|one| one.name.clone()).collect();
        let workloads = Workloads::new(names(with_data), names(others));
        let store = Store::new(self.target, self.name);
        store.create(&workloads.initial()).await?;
        let recorded = self.record(&store, &workloads, outbox).await;
        let removed = [outbox.remove().await, store.remove().await];
        for failure in removed.into_iter().filter_map(Result::err) {
            // The verdict does not depend on it.
            self.output.note(failure);
        }
        recorded
    }

    async fn record(
        &self,
        store: &Store,
        workloads: &Workloads,
        outbox: &Relayed,
    ) -> anyhow::Result<()> {
        outbox.create().await?;
        let seed = self
            .args
            .seed
            .unwrap_or_else(|| rand::random::<u32>().into());
        let available = sagas::check_available(self.target).await;
        match &available {
            Ok(()) => self
                .output
                .note(format!("sagas of the kind chaos-{}", self.name)),
            Err(why) => self.output.note(format!(
                "the run has no sagas. They need replicas of this version: {}",
                why.detail
            )),
        }
        let creating = || format!("creating the history in {}", self.folder.display());
        let recorder = Recorder::create(self.folder).with_context(creating)?;
        recorder.write(&Record::Run(self.settings(seed, workloads)));
        self.output.note(format!("seed {seed}"));
        let mut alarms = Alarms::new(self.target).await;
        let progress = Progress::new(self.output, self.args.time);
        let load =
            Box::pin(self.transactions(seed, store, workloads, available.is_ok(), &recorder));
        let (sent, injected) = tokio::select! {
            done = outbox.beside(self.target, seed, load) => done,
            never = progress.follow(&recorder) => never,
            never = alarms.watch(&recorder) => never,
        };
        progress.finish("no more transactions; waiting until nothing is in doubt");
        let contents = self.look(store, &sent, &recorder).await;
        outbox.record(&contents, &recorder).await;
        alarms.look(&recorder).await;
        if let Some(local) = self.local {
            alarms.record(local.alarms().await?, &recorder);
        }
        self.keep_logs().await.context("writing the logs")?;
        recorder.flush().context("writing the history")?;
        injected
    }

    /// Runs the clients and the faults. If a fault cannot be made, both end early. Waits for the end of all sagas.
    pub(crate) async fn transactions(
        &self,
        seed: u64,
        store: &Store,
        workloads: &Workloads,
        has_sagas: bool,
        recorder: &Recorder,
    ) -> (Sent, anyhow::Result<()>) {
        let now = Instant::now();
        let recovery = RECOVERY.min(self.args.time / 5);
        let ended = self.interrupted.child_token();
        let until = |time| Until::new(now + time, ended.clone());
        let load = Load {
            store,
            workloads,
            recorder,
            seed,
            rate: self.args.rate,
            databases: self.args.carrying(),
        };
        let end = until(self.args.time);
        // Only the clients can show that a lost machine is not missed. So they go on until it is back.
        let outlasts = self.args.faults.contains(&LOST_MACHINE);
        let latest = until(
            self.args.time
                + if outlasts {
                    OVERTIME_MAX
                } else {
                    Duration::ZERO
                },
        );
        let last_fault = until(self.args.time.saturating_sub(recovery));
        let faults = async {
            if self.args.watch {
                return Ok(());
            }
            let schedule = Schedule::new(seed, self.args.beyond_majority).only(&self.args.faults);
            let injected = faults::inject(self.target, self.local, schedule, &last_fault, recorder);
            let injected = injected.await;
            if outlasts && injected.is_ok() {
                end.reached().await;
            }
            if outlasts || injected.is_err() {
                ended.cancel();
            }
            injected
        };
        let transactions = async {
            let done = tokio::join!(load.run(&latest), faults);
            let at = recorder.now();
            recorder.write(&Record::LoadEnded { at });
            done
        };
        if !has_sagas {
            return transactions.await;
        }
        let sagas = Sagas::new(self.target, store, self.name);
        let run = Box::pin(sagas.run(seed, self.args, &latest));
        let (done, ()) = tokio::join!(transactions, run);
        sagas.record(recorder).await;
        done
    }

    /// Records the state of the cluster after the last transaction. Returns what the participants have.
    pub(crate) async fn look(
        &self,
        store: &Store,
        sent: &Sent,
        recorder: &Recorder,
    ) -> Vec<Contents> {
        let may_be_lost = self.args.faults.contains(&LOST_MAJORITY);
        for left in observe::rest(self.target, &sent.unknown, draw_txn(), may_be_lost).await {
            recorder.write(&Record::Leftover(left));
        }
        let mut contents = store.contents().await;
        for _ in 0..READS_MAX {
            if contents.is_err() {
                // A participant has just been started again, and the first call finds the broken connection.
                sleep(READ_AGAIN).await;
                contents = store.contents().await;
            }
        }
        match &contents {
            Ok(all) => {
                for contents in all {
                    recorder.write(&Record::Contents(contents.clone()));
                }
            }
            Err(failure) => recorder.write(&Record::Leftover(Leftover {
                process: "a participant".to_owned(),
                txn: None,
                what: failure.to_string(),
            })),
        }
        observe::outcomes(self.target, &sent.transactions, recorder).await;
        contents.unwrap_or_default()
    }

    /// Writes the latest log lines of every process into the run's folder.
    async fn keep_logs(&self) -> io::Result<()> {
        let folder = self.folder.join(LOGS);
        std::fs::create_dir(&folder)?;
        if let Some(local) = self.local {
            return local.keep_logs(&folder).await;
        }
        for (process, lines) in observe::logs(self.target, &self.target.client).await {
            let file = folder.join(format!("{}.txt", process.replace(' ', "-")));
            std::fs::write(file, lines.concat())?;
        }
        Ok(())
    }

    pub(crate) fn settings(&self, seed: u64, workloads: &Workloads) -> Run {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let participant = |one: &Participant| history::Participant {
            name: one.name.clone(),
            kind: one.kind,
        };
        Run {
            version: VERSION,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            seed,
            name: self.name.to_owned(),
            began_millis: millis(now.unwrap_or_default()),
            planned_millis: millis(self.args.time),
            faults: match (self.args.watch, self.args.local) {
                (true, _) => FaultSource::Others,
                (false, true) => FaultSource::Local,
                (false, false) => FaultSource::Running,
            },
            replicas: self.target.replicas.clone(),
            participants: self.target.participants.iter().map(participant).collect(),
            initial: workloads.initial(),
        }
    }
}
