//! A closed-loop load generator: each client starts its next operation when the previous one is
//! answered.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;

/// A client of the measured system. Each client has its own connection.
pub(crate) trait Client: Send + 'static {
    /// Runs one operation until its last response.
    fn operate(&mut self) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// The duration of a run.
#[derive(Clone, Copy, clap::Args)]
pub(crate) struct Times {
    /// Measured seconds.
    #[arg(long, default_value_t = 10)]
    pub(crate) seconds: u64,
    /// Seconds before the measurement starts.
    #[arg(long, default_value_t = 3)]
    pub(crate) warmup: u64,
}

/// The result of all clients together.
pub(crate) struct Measured {
    pub(crate) per_second: f64,
    /// The latencies of all operations, in microseconds.
    pub(crate) latency: Histogram<u64>,
}

impl Measured {
    /// A quantile of the latency in milliseconds.
    pub(crate) fn millis(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1e3
    }
}

#[derive(Default)]
struct Phase {
    measures: AtomicBool,
    ends: AtomicBool,
}

/// Runs all clients concurrently. The first error ends the run.
pub(crate) async fn run(clients: Vec<impl Client>, times: Times) -> anyhow::Result<Measured> {
    let phase = Arc::new(Phase::default());
    let clients: Vec<_> = clients
        .into_iter()
        .map(|client| tokio::spawn(drive(client, phase.clone())))
        .collect();
    tokio::time::sleep(Duration::from_secs(times.warmup)).await;
    phase.measures.store(true, Ordering::Relaxed);
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(times.seconds)).await;
    let elapsed = began.elapsed();
    phase.ends.store(true, Ordering::Relaxed);
    let mut latency = Histogram::new(3)?;
    for client in clients {
        latency.add(client.await??)?;
    }
    Ok(Measured {
        per_second: latency.len() as f64 / elapsed.as_secs_f64(),
        latency,
    })
}

/// Runs one client. Returns the latencies in microseconds of the operations within the measured
/// time.
async fn drive(mut client: impl Client, phase: Arc<Phase>) -> anyhow::Result<Histogram<u64>> {
    let mut latency = Histogram::new(3)?;
    while !phase.ends.load(Ordering::Relaxed) {
        let began = Instant::now();
        client.operate().await?;
        if phase.measures.load(Ordering::Relaxed) && !phase.ends.load(Ordering::Relaxed) {
            latency.record(u64::try_from(began.elapsed().as_micros())?)?;
        }
    }
    Ok(latency)
}
