//! The application of benches/python/rust_and_grpc.py. Its input and output are those of benches/go/commits.go, but it
//! does not time the commit request.

mod service;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::bail;
use deadpool_postgres::tokio_postgres::NoTls;
use deadpool_postgres::{Manager, Pool};
use sqlx::mysql::{MySqlPool, MySqlPoolOptions};
use sqlx::postgres::{PgPool, PgPoolOptions};
use tokio::task::JoinSet;
use triumvir::{Database, Triumvir, Tx, request};

const WORK: &str = "update items set n = n + 1 where id = $1";
const CLIENTS_MAX: u16 = 1024;

enum Order {
    Sqlx([Database<PgPool>; 2]),
    Deadpool([Database<Pool>; 2]),
    MySql([Database<MySqlPool>; 2]),
    Call(String),
}

struct Shop {
    triumvir: Triumvir,
    order: Order,
    attempts: AtomicUsize,
}

impl Shop {
    async fn work(&self, tx: Tx<'_>, row: i32) -> anyhow::Result<()> {
        self.attempts.fetch_add(1, Relaxed);
        match &self.order {
            Order::Sqlx(databases) => {
                for database in databases {
                    let work = sqlx::query(WORK).bind(row);
                    work.execute(&mut *tx.at(database).await?).await?;
                }
            }
            Order::Deadpool(databases) => {
                for database in databases {
                    let client = tx.at(database).await?;
                    // sqlx and Go's pgx keep their prepared statements, too.
                    let work = client.prepare_cached(WORK).await?;
                    client.execute(&work, &[&row]).await?;
                }
            }
            Order::MySql(databases) => {
                for database in databases {
                    let work = sqlx::query("update items set n = n + 1 where id = ?").bind(row);
                    work.execute(&mut *tx.at(database).await?).await?;
                }
            }
            Order::Call(service) => tx.add(service, request(serde_json::json!({"row": row})))?,
        }
        Ok(())
    }

    /// Returns the duration of each order. It places at least one.
    async fn client(self: Arc<Self>, row: i32, end: Instant) -> anyhow::Result<Vec<Duration>> {
        let mut times = Vec::new();
        while times.is_empty() || Instant::now() < end {
            let began = Instant::now();
            self.triumvir.transact(|tx| self.work(tx, row)).await?;
            times.push(began.elapsed());
        }
        Ok(times)
    }

    async fn turn(self: &Arc<Self>, clients: i32, rows: i32, seconds: f64) -> anyhow::Result<()> {
        let began = Instant::now();
        let end = began + Duration::from_secs_f64(seconds);
        let clients = (0..clients).map(|client| self.clone().client(client % rows, end));
        let (mut clients, mut times) = (JoinSet::from_iter(clients), Vec::new());
        while let Some(ended) = clients.join_next().await {
            times.extend(ended??);
        }
        let (orders, elapsed) = (times.len(), began.elapsed().as_secs_f64());
        times.sort();
        let [median, p99] = [50, 99].map(|rank| 1e3 * times[orders * rank / 100].as_secs_f64());
        let retries = self.attempts.swap(0, Relaxed) - orders;
        println!("{orders} {retries} {elapsed} {median} {p99} nan");
        Ok(())
    }
}

fn with_sqlx(name: &str, url: &str, pings: bool) -> anyhow::Result<Database<PgPool>> {
    let options = PgPoolOptions::new().max_connections(CLIENTS_MAX.into());
    let pool = options.test_before_acquire(pings).connect_lazy(url)?;
    Ok(Database::new(name, pool))
}

fn with_mysql(name: &str, url: &str) -> anyhow::Result<Database<MySqlPool>> {
    let options = MySqlPoolOptions::new().max_connections(CLIENTS_MAX.into());
    Ok(Database::new(name, options.connect_lazy(url)?))
}

fn with_deadpool(name: &str, url: &str) -> anyhow::Result<Database<Pool>> {
    let pool = Pool::builder(Manager::new(url.parse()?, NoTls)).max_size(CLIENTS_MAX.into());
    Ok(Database::new(name, pool.build()?))
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let order = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [driver @ ("sqlx" | "sqlx-no-ping"), a, a_url, b, b_url] => {
            let pings = driver == "sqlx";
            Order::Sqlx([with_sqlx(a, a_url, pings)?, with_sqlx(b, b_url, pings)?])
        }
        ["deadpool", a, a_url, b, b_url] => {
            Order::Deadpool([with_deadpool(a, a_url)?, with_deadpool(b, b_url)?])
        }
        ["mysql", a, a_url, b, b_url] => {
            Order::MySql([with_mysql(a, a_url)?, with_mysql(b, b_url)?])
        }
        ["call", service] => Order::Call(service.to_owned()),
        ["serve", http, grpc] => return service::serve(http.parse()?, grpc.parse()?).await,
        _ => bail!(
            "arguments: sqlx|sqlx-no-ping|deadpool|mysql NAME URL NAME URL, call NAME, or serve HTTP GRPC"
        ),
    };
    let shop = Arc::new(Shop {
        triumvir: Triumvir::from_env()?,
        order,
        attempts: AtomicUsize::new(0),
    });
    for line in std::io::stdin().lines() {
        let line = line?;
        let [clients, rows, seconds] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("each line must be CLIENTS ROWS SECONDS");
        };
        shop.turn(clients.parse()?, rows.parse()?, seconds.parse()?)
            .await?;
    }
    Ok(())
}
