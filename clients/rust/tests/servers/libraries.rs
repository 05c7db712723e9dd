//! The same three calls for each library.

use anyhow::Result;
use diesel_async::pooled_connection::{AsyncDieselConnectionManager, deadpool};
use diesel_async::{AsyncPgConnection, SimpleAsyncConnection as _};
use sea_orm::ConnectionTrait as _;
use sqlx::AssertSqlSafe;
use sqlx::pool::PoolOptions;
use triumvir::driver::{Driver, async_trait};
use triumvir::{Database, Tx};

pub(crate) type Diesel = deadpool::Pool<AsyncPgConnection>;

pub(crate) fn is_mysql() -> bool {
    std::env::var_os("MYSQL_TCP_PORT").is_some()
}

pub(crate) fn url(database: &str) -> String {
    let variable =
        |name| std::env::var(name).expect("`cargo xtask test --lane rust` starts the servers");
    match is_mysql() {
        true => format!(
            "mysql://app@127.0.0.1:{}/{database}",
            variable("MYSQL_TCP_PORT")
        ),
        false => format!(
            "postgres://app@{}:{}/{database}",
            variable("PGHOST"),
            variable("PGPORT")
        ),
    }
}

#[async_trait]
pub(crate) trait Library: Driver + Clone {
    async fn open(url: &str, size: u32) -> Result<Self>;

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()>;

    /// As the pool's ordinary users do.
    async fn send_alone(&self, sql: &str) -> Result<()>;
}

#[async_trait]
impl Library for sqlx::PgPool {
    async fn open(url: &str, size: u32) -> Result<Self> {
        Ok(PoolOptions::new()
            .max_connections(size)
            .connect(url)
            .await?)
    }

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()> {
        sqlx::Executor::execute(&mut *tx.at(at).await?, AssertSqlSafe(sql)).await?;
        Ok(())
    }

    async fn send_alone(&self, sql: &str) -> Result<()> {
        sqlx::Executor::execute(self, AssertSqlSafe(sql)).await?;
        Ok(())
    }
}

#[async_trait]
impl Library for sqlx::MySqlPool {
    async fn open(url: &str, size: u32) -> Result<Self> {
        Ok(PoolOptions::new()
            .max_connections(size)
            .connect(url)
            .await?)
    }

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()> {
        sqlx::Executor::execute(&mut *tx.at(at).await?, AssertSqlSafe(sql)).await?;
        Ok(())
    }

    async fn send_alone(&self, sql: &str) -> Result<()> {
        sqlx::Executor::execute(self, AssertSqlSafe(sql)).await?;
        Ok(())
    }
}

#[async_trait]
impl Library for deadpool_postgres::Pool {
    async fn open(url: &str, size: u32) -> Result<Self> {
        let manager =
            deadpool_postgres::Manager::new(url.parse()?, deadpool_postgres::tokio_postgres::NoTls);
        Ok(Self::builder(manager).max_size(size as usize).build()?)
    }

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()> {
        tx.at(at).await?.batch_execute(sql).await?;
        Ok(())
    }

    async fn send_alone(&self, sql: &str) -> Result<()> {
        self.get().await?.batch_execute(sql).await?;
        Ok(())
    }
}

#[async_trait]
impl Library for sea_orm::DatabaseConnection {
    async fn open(url: &str, size: u32) -> Result<Self> {
        Ok(sqlx::PgPool::open(url, size).await?.into())
    }

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()> {
        tx.at(at).await?.execute_unprepared(sql).await?;
        Ok(())
    }

    async fn send_alone(&self, sql: &str) -> Result<()> {
        self.execute_unprepared(sql).await?;
        Ok(())
    }
}

#[async_trait]
impl Library for Diesel {
    async fn open(url: &str, size: u32) -> Result<Self> {
        Ok(Self::builder(AsyncDieselConnectionManager::new(url))
            .max_size(size as usize)
            .build()?)
    }

    async fn send(tx: &Tx<'_>, at: &Database<Self>, sql: &str) -> Result<()> {
        tx.at(at).await?.batch_execute(sql).await?;
        Ok(())
    }

    async fn send_alone(&self, sql: &str) -> Result<()> {
        self.get().await?.batch_execute(sql).await?;
        Ok(())
    }
}
