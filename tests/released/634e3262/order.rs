//! Written for the crate `triumvir-client` of 634e3262. Never change it: every later version must run it.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use serde_json::{Value, json};
use triumvir_client::{
    Attempt, Client, Credentials, SagaPlan, SagaState, SagaStep, StepAttempt, StepError,
};

const PATIENCE: Duration = Duration::from_secs(90);
const TAKE: &str = "update stock set n = n - 1";

/// The application's driver. It runs statements in one session of a database.
pub(super) trait Driver: AsyncFn(&str, &[&str]) -> anyhow::Result<()> {}
impl<T: AsyncFn(&str, &[&str]) -> anyhow::Result<()>> Driver for T {}

async fn at(attempt: &Attempt, name: &str, work: &str, driver: &impl Driver) -> anyhow::Result<()> {
    driver(name, &["begin", work, &attempt.prepare(name)]).await
}

fn insert(number: &Value) -> String {
    format!("insert into orders (attempt) values ({number})")
}

async fn perform(step: StepAttempt, driver: &impl Driver) -> Result<Value, StepError> {
    match (step.step.as_str(), step.undo) {
        ("reserve", false) => at(&step, "stock", TAKE, driver).await?,
        ("reserve", true) => at(&step, "stock", "update stock set n = n + 1", driver).await?,
        ("charge", _) => return Ok(json!(step.key)),
        _ if step.results["approved"] != true => {
            return Err(StepError::Refused("not approved".to_owned()));
        }
        _ => at(&step, "orders", &insert(&step.input), driver).await?,
    }
    Ok(Value::Null)
}

/// Returns how the sagas have ended.
pub(super) async fn run(
    replicas: Vec<String>,
    certificate: &Path,
    driver: &impl Driver,
) -> anyhow::Result<String> {
    let client = Client::builder()
        .replicas(replicas)
        .credentials(Credentials::load(certificate)?)
        .timeout(PATIENCE)
        .build()?;
    let placed = client.transact(|attempt| async move {
        at(&attempt, "orders", &insert(&json!(1)), driver).await?;
        at(&attempt, "stock", TAKE, driver).await
    });
    placed.await.map_err(|error| anyhow!("{error}"))?;

    let steps = [
        SagaStep::step("reserve").undo(),
        SagaStep::call("charge"),
        SagaStep::wait("approved").within(Duration::from_secs(3600)),
        SagaStep::step("place"),
    ];
    let (sagas, plan) = (client.sagas(), SagaPlan::new("order", steps));
    let application = async {
        let mut ends = String::new();
        for (number, approved) in [(2, true), (3, false)] {
            let name = format!("order/{number}");
            sagas.start(&name, number).await?;
            sagas.signal(&name, "approved", approved).await?;
            ends += match sagas.wait(&name, PATIENCE).await?.state() {
                SagaState::Done => "done\n",
                SagaState::Undone => "undone\n",
                other => bail!("{name} is {other:?}"),
            };
        }
        Ok(ends)
    };
    tokio::select! {
        failure = sagas.work(&plan, |step| perform(step, driver)) => Err(failure.into()),
        ends = application => ends,
    }
}
