//! Written for the crate `triumvir-client` of ebf3a2f2. Never change it: every later version must run it.

use std::path::Path;
use std::time::Duration;

use anyhow::{anyhow, bail};
use serde_json::Value;
use triumvir_client::{
    Attempt, Client, Credentials, OutboxRow, SagaPlan, SagaState, SagaStep, StepAttempt, StepError,
};

const PATIENCE: Duration = Duration::from_secs(90);
const TAKE: &str = "update stock set n = n - 1";

async fn connect(server: &str, name: &str) -> anyhow::Result<tokio_postgres::Client> {
    let url = format!("{server}/{name}");
    let (session, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    Ok(session)
}

async fn at(attempt: &Attempt, server: &str, name: &str, work: &str) -> anyhow::Result<()> {
    let (session, branch) = (connect(server, name).await?, attempt.postgres(name));
    let (first, last) = (branch.first.join("; "), branch.last.join("; "));
    let statements = format!("begin; {first}; {work}; {last}");
    Ok(session.batch_execute(&statements).await?)
}

fn insert(number: &Value) -> String {
    format!("insert into orders (attempt) values ({number})")
}

async fn perform(step: StepAttempt, server: &str) -> Result<Value, StepError> {
    match step.step.as_str() {
        "reserve" if step.undo => at(&step, server, "stock", "update stock set n = n + 1").await?,
        "reserve" => at(&step, server, "stock", TAKE).await?,
        "decide" if step.visit == 1 => {
            step.go_to("decide");
            step.wake_after(Duration::from_millis(10));
        }
        "decide" if step.results["answer"]["signal"] == "approved" => step.go_to("place"),
        "decide" => {}
        "decline" => return Err(StepError::Refused("not approved".to_owned())),
        _ => at(&step, server, "orders", &insert(&step.input)).await?,
    }
    Ok(Value::Null)
}

/// Returns how the sagas have ended. `server` is a URL of PostgreSQL without a database.
pub(super) async fn run(
    replicas: Vec<String>,
    certificate: &Path,
    server: &str,
) -> anyhow::Result<String> {
    let client = Client::builder()
        .replicas(replicas)
        .credentials(Credentials::load(certificate)?)
        .timeout(PATIENCE)
        .build()?;
    let placed = client.transact(|attempt| async move {
        at(&attempt, server, "orders", &insert(&Value::from(1))).await?;
        at(&attempt, server, "stock", TAKE).await
    });
    placed.await.map_err(|error| anyhow!("{error}"))?;

    let steps = [
        SagaStep::step("reserve").undo(),
        SagaStep::wait("answer").signals(["approved", "declined"]),
        SagaStep::call("decide").attempts(100),
        SagaStep::call("decline"),
        SagaStep::step("place"),
    ];
    let (sagas, plan) = (client.sagas(), SagaPlan::new("order", steps).version(1));
    let application = async {
        let (orders, mut ends) = (connect(server, "orders").await?, String::new());
        for (number, answer) in [(2, "approved"), (3, "declined")] {
            let name = format!("order/{number}");
            sagas.start(&name, number).await?;
            let row = OutboxRow::signal(&name, answer, Value::Null)?;
            orders
                .execute(OutboxRow::INSERT_POSTGRES, &[&row.at(), &row.part()])
                .await?;
            ends += match sagas.wait(&name, PATIENCE).await?.state() {
                SagaState::Done => "done\n",
                SagaState::Undone => "undone\n",
                other => bail!("{name} is {other:?}"),
            };
        }
        Ok(ends)
    };
    tokio::select! {
        failure = sagas.work(&plan, |step| perform(step, server)) => Err(failure.into()),
        ends = application => ends,
    }
}
