//! Starts an application, gives it orders, and kills it.

use std::fmt::Display;
use std::io::{BufRead as _, PipeReader, PipeWriter, Write as _};
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::unix::pipe::Receiver;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use tokio::time::timeout;
use triumvir_client::Client;
use triumvir_tests::{DEADLINE, Shop, System, remove_variables};

use super::orders;
use crate::databases::postgres::example::encrypted;

pub(crate) struct Application {
    running: Running,
    input: PipeWriter,
    output: Lines<BufReader<Receiver>>,
}

enum Running {
    Process(Child),
    Task(JoinSet<()>),
}

impl Application {
    /// Starts a program that is told only the addresses and its certificate.
    pub(super) fn process(shop: &Shop, line: &[PathBuf]) -> anyhow::Result<Self> {
        Self::command(&shop.system, encrypted(shop, line)?)
    }

    /// Starts `command` with the addresses of the replicas.
    pub(crate) fn command(system: &System, mut command: Command) -> anyhow::Result<Self> {
        let replicas = system.cluster.replicas();
        let replicas: Vec<_> = replicas
            .map(|slot| slot.https_address().to_string())
            .collect();
        remove_variables(&mut command);
        command.env("TRIUMVIR_REPLICAS", replicas.join(","));
        // Node.js makes its standard error non-blocking. If that were ours, all writers would fail whenever it is full.
        let (log, its_log) = std::io::pipe()?;
        std::thread::spawn(move || {
            let lines = std::io::BufReader::new(log).split(b'\n');
            for line in lines.map_while(Result::ok) {
                let _ = writeln!(std::io::stderr(), "{}", String::from_utf8_lossy(&line));
            }
        });
        command.stderr(its_log);
        Self::start(move |input, output| {
            Ok(Running::Process(
                command.stdin(input).stdout(output).spawn()?,
            ))
        })
    }

    /// Starts the application for Rust in this process. It gets a new client, because the shop's has a longer timeout.
    pub(super) fn task(shop: &Shop) -> anyhow::Result<Self> {
        let cluster = &shop.system.cluster;
        let client = Client::builder()
            .replicas(cluster.replicas().map(|slot| slot.address().to_string()))
            .credentials(cluster.credentials())
            .build()?;
        let urls = Shop::urls(&shop.server).map(|(_, url)| url);
        Self::start(|input, output| {
            let serving = orders::serve(client, urls, lines(input)?, output);
            let task = async { serving.await.expect("the application reads and answers") };
            Ok(Running::Task(JoinSet::from_iter([task])))
        })
    }

    fn start(
        run: impl FnOnce(PipeReader, PipeWriter) -> anyhow::Result<Running>,
    ) -> anyhow::Result<Self> {
        let (its_input, input) = std::io::pipe()?;
        let (output, its_output) = std::io::pipe()?;
        Ok(Self {
            running: run(its_input, its_output)?,
            input,
            output: lines(output)?,
        })
    }

    pub(crate) fn order(&mut self, head: impl Display, item: &str) -> anyhow::Result<()> {
        Ok(writeln!(self.input, "{head} {item}")?)
    }

    /// Waits for the next answer. Other lines are the application's log.
    pub(crate) async fn answer(&mut self) -> anyhow::Result<String> {
        loop {
            let line = timeout(DEADLINE, self.output.next_line()).await;
            let Some(line) = line.context("the application does not answer")?? else {
                bail!("the application has ended");
            };
            writeln!(std::io::stderr(), "{line}")?;
            if let Some(answer) = line.strip_prefix("order ") {
                return Ok(answer.to_owned());
            }
        }
    }

    /// Ends the application at once. It sends no rollback and no abort.
    pub(super) async fn kill(self) -> anyhow::Result<()> {
        match self.running {
            Running::Process(mut child) => child.kill().await?,
            Running::Task(mut task) => task.shutdown().await,
        }
        Ok(())
    }
}

fn lines(pipe: PipeReader) -> anyhow::Result<Lines<BufReader<Receiver>>> {
    Ok(BufReader::new(Receiver::from_owned_fd(pipe.into())?).lines())
}
