//! One replica in memory, with a clock that a test can move.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use futures::future::BoxFuture;
use triumvir_client::{ApiError, Client, Code, Reason};
use triumvir_wire::v1;

use super::{participant_options, without_credentials};
use crate::cluster::StepHooks;
use crate::{Builder, Credentials, Triumvir};

/// A process of `triumvir test-server`, which ends when this is dropped. It starts quickly, so each test can have its own.
///
/// A database can be a participant of only one server at a time. Local steps need no participant.
#[derive(Debug)]
pub struct TestServer {
    addresses: Addresses,
    step_hooks: StepHooks,
    _process: Process,
}

#[derive(Debug, serde::Deserialize)]
struct Addresses {
    grpc: String,
    http: String,
}

#[derive(Debug)]
struct Process(Child);

/// A move of the clock, which happens when it is awaited. It returns the time of the sagas, or fails with the reason
/// `step-due` if a step does not end.
#[derive(Debug)]
#[must_use = "the clock moves only when this is awaited"]
pub struct Advance<'a> {
    server: &'a TestServer,
    request: v1::AdvanceClockRequest,
}

impl TestServer {
    /// Returns when the server is ready. Each participant is a name with a URL or `kv`, as for `triumvir dev`.
    ///
    /// # Errors
    ///
    /// The server does not start. The error has its log.
    pub async fn start(participants: &[(&str, &str)]) -> anyhow::Result<Self> {
        Self::start_with(participants, &[]).await
    }

    /// The same with further options of `triumvir test-server`, such as `--outbox=orders=events`.
    ///
    /// # Errors
    ///
    /// As for [`Self::start`].
    pub async fn start_with(
        participants: &[(&str, &str)],
        options: &[&str],
    ) -> anyhow::Result<Self> {
        let mut process = without_credentials("triumvir")
            .arg("test-server")
            .args(participant_options(participants))
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .map(Process)
            .context("the program `triumvir` must be in PATH")?;
        let pipes = process.0.stdout.take().zip(process.0.stderr.take());
        let (output, log) = pipes.context("no output")?;
        // What this thread prints is shown with the test that has started it, if that fails.
        let log = std::thread::spawn(|| {
            let lines = BufReader::new(log).lines().map_while(Result::ok);
            Vec::from_iter(lines.inspect(|line| eprintln!("{line}"))).join("\n")
        });
        let ready = tokio::task::spawn_blocking(|| {
            BufReader::new(output).lines().next().with_context(|| {
                let log = log.join().unwrap_or_default();
                format!("`triumvir test-server` does not start: {log}")
            })
        });
        let line = ready.await??;
        Ok(Self {
            addresses: serde_json::from_str(&line?)?,
            step_hooks: StepHooks::default(),
            _process: process,
        })
    }

    /// The address for gRPC, which this crate uses.
    #[must_use]
    pub fn grpc(&self) -> &str {
        &self.addresses.grpc
    }

    /// The address for HTTP, which the packages for other languages use.
    #[must_use]
    pub fn http(&self) -> &str {
        &self.addresses.http
    }

    /// The settings for a client of this server.
    pub fn builder(&self) -> Builder {
        let mut builder = Triumvir::builder();
        builder.step_hooks = self.step_hooks.clone();
        builder
            .replicas([self.grpc()])
            .credentials(Credentials::default())
    }

    /// Skips `time` for the sagas, from timer to timer. Before each jump, and at the end, the clock waits until no step is
    /// due or running. So `Duration::ZERO` lets the workers finish. It also waits for the `on_commit` of their steps, if
    /// their client comes from [`Self::builder`].
    pub fn advance(&self, time: Duration) -> Advance<'_> {
        let request = v1::AdvanceClockRequest {
            advance_millis: millis(time),
            wait_millis: 30_000,
            ..Default::default()
        };
        Advance {
            server: self,
            request,
        }
    }
}

impl Advance<'_> {
    /// Waits only for the steps of these kinds of sagas. The default is all.
    pub fn kinds(mut self, kinds: &[&str]) -> Self {
        self.request.only_kinds = true;
        self.request.kinds = kinds.iter().map(ToString::to_string).collect();
        self
    }

    /// Fails after so much real time without progress. The default is 30 seconds, and the maximum ten minutes.
    pub fn wait(mut self, time: Duration) -> Self {
        // Zero would mean the default.
        self.request.wait_millis = millis(time).max(1);
        self
    }
}

impl<'a> IntoFuture for Advance<'a> {
    type Output = Result<SystemTime, ApiError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            // Tests with runtimes of their own can share a server, but no connection.
            let client = Client::builder().replicas([self.server.grpc()]).build();
            let client = client.map_err(triumvir_client::Failure::from)?;
            let wait = Duration::from_millis(self.request.wait_millis);
            let now = client.sagas().advance_clock(self.request).await?;
            if tokio::time::timeout(wait, self.server.step_hooks.closed())
                .await
                .is_err()
            {
                let error =
                    ApiError::new(Code::SagaConflict, "the `on_commit` of a step does not end");
                return Err(error.because(Reason::STEP_DUE));
            }
            Ok(SystemTime::UNIX_EPOCH + Duration::from_millis(now))
        })
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // This closes the standard input first. The server then rolls back what is left prepared, and exits.
        let _ = self.0.wait();
    }
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}
