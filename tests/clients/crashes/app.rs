//! The program of the package for Rust. It does what those in `failover` do, with sqlx, and one line after the other.

use std::env::var;
use std::time::Duration;

use triumvir::{Credentials, Database, Error, SagaStep, Triumvir, Tx};

const KIND: &str = "rust";

fn client(one_phase: bool) -> anyhow::Result<Triumvir> {
    let builder = Triumvir::builder()
        .replicas(var("GRPC_REPLICAS")?.split(','))
        .credentials(Credentials::load(var("TRIUMVIR_CREDENTIALS")?)?);
    Ok(builder.one_phase(one_phase).build()?)
}

fn retries(step: SagaStep) -> SagaStep {
    step.timeout(Duration::from_secs(3))
        .pause_max(Duration::from_secs(1))
}

/// The connections of two kinds of pool have no common trait that can run a statement.
macro_rules! program {
    ($name:ident, $pool:ty, $scheme:literal, $insert:literal) => {
        async fn $name() -> anyhow::Result<()> {
            async fn insert(tx: &Tx<'_>, at: &Database<$pool>, name: &str) -> anyhow::Result<()> {
                let statement = sqlx::query($insert).bind(name);
                statement.execute(&mut *tx.at(at).await?).await?;
                Ok(())
            }
            let open = |name| {
                let port = var("DATABASE_PORT")?;
                let url = format!("{}://app@127.0.0.1:{port}/{name}", $scheme);
                anyhow::Ok(Database::new(name, <$pool>::connect_lazy(&url)?))
            };
            let (orders, stock) = (open("orders")?, open("stock")?);
            let (usual, direct) = (client(false)?, client(true)?);

            let (worker, at) = (usual.clone(), orders.clone());
            tokio::spawn(async move {
                let key = |saga: &str| saga.replace("rust/", "");
                let saga = worker
                    .saga::<bool>(KIND)
                    .local("write", &at, async |tx, step| {
                        insert(&tx, &at, &key(&step.saga)).await
                    })
                    .with(retries)
                    .undo(async |tx, step| {
                        insert(&tx, &at, &format!("undo {}", key(&step.saga))).await
                    })
                    .local("check", &at, async |_, step| match step.input {
                        true => Ok(()),
                        false => Err(step.refuse("the input is false")),
                    })
                    .with(retries);
                eprintln!("the worker has ended: {}", saga.work().await);
            });

            for line in std::io::stdin().lines() {
                let line = line?;
                let (verb, name) = line.split_once(' ').unwrap_or_default();
                let client = if verb == "one-phase" { &direct } else { &usual };
                let work = client.transact(async |tx| {
                    if verb == "once" {
                        tx.once(&orders, KIND, name).await?;
                    }
                    insert(&tx, &orders, name).await?;
                    if !["single", "one-phase"].contains(&verb) {
                        insert(&tx, &stock, name).await?;
                    }
                    Ok(())
                });
                println!("order {name} {}", outcome(work.await));
            }
            Ok(())
        }
    };
}

program!(
    postgres,
    sqlx::PgPool,
    "postgres",
    "insert into effects values ($1)"
);
program!(
    mariadb,
    sqlx::MySqlPool,
    "mysql",
    "insert into effects values (?)"
);

fn outcome(result: Result<(), Error>) -> &'static str {
    match result.inspect_err(|error| eprintln!("{error:?}")) {
        Ok(()) => "committed",
        Err(Error::AlreadyDone) => "already",
        Err(Error::Unknown { .. }) => "unknown",
        Err(_) => "failed",
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    match &*var("DATABASE")? {
        "postgres" => postgres().await,
        _ => mariadb().await,
    }
}
