//! Runs the random programs of tests/clients/careless/run.py, which describes them.

mod libraries;

use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Result, bail};
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use tokio::sync::Notify;
use triumvir::{Database, Error, Triumvir, Tx};

use self::libraries::{Diesel, Library, is_mysql, url};

struct Program<'a, L> {
    triumvir: &'a Triumvir,
    databases: &'a [Database<L>; 2],
    cancel: Notify,
}

impl<L: Library> Program<'_, L> {
    async fn transact(self, body: &Value) -> Value {
        let attempts = AtomicU32::new(0);
        let transaction = self.triumvir.transact(async |mut tx| {
            attempts.store(tx.attempt(), Ordering::Relaxed);
            self.run(&mut tx, 0, body).await
        });
        let (outcome, error) = tokio::select! {
            () = self.cancel.notified() => ("failed", "dropped".to_owned()),
            ended = transaction => match ended {
                Ok(()) => ("committed", String::new()),
                Err(error @ Error::Unknown { .. }) => ("unknown", error.to_string()),
                // No program lifts the guard or the fence, so nothing may be committed after `Leaked` either.
                Err(error) => ("failed", error.to_string()),
            },
        };
        json!({"outcome": outcome, "error": error, "attempts": attempts.into_inner()})
    }

    /// Rust has no blocks. An inner `transact` has their rule that nobody may swallow its error.
    async fn nested(&self, at: usize, body: &Value) -> Result<()> {
        Ok(self
            .triumvir
            .transact(async |mut tx| self.run(&mut tx, at, body).await)
            .await?)
    }

    fn run<'a>(
        &'a self,
        tx: &'a mut Tx<'_>,
        at: usize,
        ops: &'a Value,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for op in ops.as_array().unwrap() {
                let (body, database) = (&op["body"], &self.databases[at]);
                match op["op"].as_str().unwrap() {
                    "at" => {
                        self.nested(usize::from(op["database"] == "stock"), body)
                            .await?
                    }
                    "nested" => self.nested(at, body).await?,
                    "write" => {
                        let insert =
                            format!("insert into t values ({} + {})", op["n"], tx.attempt() - 1);
                        L::send(tx, database, &insert).await?;
                    }
                    "sql" => L::send(tx, database, op["text"].as_str().unwrap()).await?,
                    "inner" => {
                        tx.savepoint(async |mut tx| self.run(&mut tx, at, body).await)
                            .await?
                    }
                    "try" => drop(self.run(tx, at, body).await),
                    "parallel" => {
                        let bodies = op["bodies"].as_array().unwrap().iter();
                        join_all(bodies.map(|body| self.nested(at, body)))
                            .await
                            .into_iter()
                            .collect::<Result<()>>()?;
                    }
                    "cancel" => {
                        self.cancel.notify_one();
                        std::future::pending::<()>().await;
                    }
                    "conflict" if tx.attempt() > 1 => {}
                    error @ ("conflict" | "throw") => bail!("{error}"),
                    other => panic!("{other}"),
                }
            }
            Ok(())
        })
    }
}

async fn batch<L: Library>(triumvir: &Triumvir, programs: &Value) -> Result<Vec<Value>> {
    let pools = [
        L::open(&url("orders"), 4).await?,
        L::open(&url("stock"), 4).await?,
    ];
    let databases = &[
        Database::new("orders", pools[0].clone()),
        Database::new("stock", pools[1].clone()),
    ];
    let run = |body| {
        Program {
            triumvir,
            databases,
            cancel: Notify::new(),
        }
        .transact(body)
    };
    let results = join_all(programs.as_array().unwrap().iter().map(run)).await;
    for pool in &pools {
        // No connection may have stayed read-only.
        futures::future::try_join_all(
            (0..4).map(|_| pool.send_alone("delete from t where n = -1")),
        )
        .await?;
    }
    Ok(results)
}

#[tokio::main]
async fn main() -> Result<()> {
    // The auditor names the HTTP ports.
    let grpc = |address: &str| {
        format!(
            "127.0.0.1:{}",
            address.rsplit(':').next().unwrap().parse::<u16>().unwrap() - 100
        )
    };
    let builder =
        Triumvir::builder().replicas(std::env::var("TRIUMVIR_REPLICAS")?.split(',').map(grpc));
    let triumvir = builder
        .retry_on(|error| error.to_string() == "conflict")
        .build()?;
    let names: &[&str] = if is_mysql() {
        &["mysql"]
    } else {
        &["sqlx", "deadpool", "sea-orm", "diesel"]
    };
    // The types forbid a late handle, and other work beside a savepoint. A `Database` cannot send a stray statement.
    let stack =
        |name, op| json!({"name": format!("{name}/without-{op}"), "lacks": ["stray", "late", op]});
    let stacks: Vec<_> = names
        .iter()
        .flat_map(|name| [stack(name, "inner"), stack(name, "parallel")])
        .collect();
    println!("{}", json!({ "stacks": stacks }));
    for line in std::io::stdin().lines() {
        let request: Value = serde_json::from_str(&line?)?;
        let programs = &request["programs"];
        let results = match request["stack"]
            .as_str()
            .unwrap()
            .split('/')
            .next()
            .unwrap()
        {
            "mysql" => batch::<sqlx::MySqlPool>(&triumvir, programs).await,
            "sqlx" => batch::<sqlx::PgPool>(&triumvir, programs).await,
            "deadpool" => batch::<deadpool_postgres::Pool>(&triumvir, programs).await,
            "sea-orm" => batch::<sea_orm::DatabaseConnection>(&triumvir, programs).await,
            _ => batch::<Diesel>(&triumvir, programs).await,
        };
        println!("{}", json!({ "results": results? }));
    }
    Ok(())
}
