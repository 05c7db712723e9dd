//! tokio-postgres with deadpool.

use std::error::Error;
use std::ops::Deref;

use deadpool_postgres::tokio_postgres::error::DbError;
use deadpool_postgres::tokio_postgres::{self, SimpleQueryMessage};
use deadpool_postgres::{Client, Pool, PoolError};

use crate::driver::{Cause, Driver, Server, Session, async_trait};

/// It gives no `&mut Client`, whose `transaction` would send BEGIN and COMMIT.
pub struct DeadpoolSession(Option<Client>);

#[async_trait]
impl Driver for Pool {
    type Session = DeadpoolSession;

    const SERVER: Server = Server::Postgres;

    async fn begin(&self, statements: &str) -> anyhow::Result<DeadpoolSession> {
        let session = DeadpoolSession(Some(self.get().await?));
        session.batch_execute(statements).await?;
        Ok(session)
    }

    fn cause(error: &(dyn Error + 'static)) -> Option<Cause> {
        if let Some(error) = error.downcast_ref::<DbError>() {
            return Some(Cause::postgres(error.code().code(), error.routine()));
        }
        let is_lost = match error.downcast_ref::<tokio_postgres::Error>() {
            Some(error) => {
                error.is_closed()
                    || error
                        .source()
                        .is_some_and(<dyn Error>::is::<std::io::Error>)
            }
            None => matches!(error.downcast_ref(), Some(PoolError::Timeout(_))),
        };
        is_lost.then_some(Cause::Lost)
    }
}

#[async_trait]
impl Session for DeadpoolSession {
    async fn execute(&mut self, statements: &str) -> anyhow::Result<()> {
        Ok(self.batch_execute(statements).await?)
    }

    async fn query(&mut self, statement: &str) -> anyhow::Result<Option<String>> {
        let messages = self.simple_query(statement).await?;
        Ok(messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        }))
    }

    async fn is_direct(&mut self) -> anyhow::Result<bool> {
        super::tokio_postgres::is_direct(self.cancel_token(), self).await
    }

    async fn end(mut self: Box<Self>, statements: &str) -> anyhow::Result<()> {
        self.batch_execute(statements).await?;
        self.0 = None;
        Ok(())
    }
}

impl Drop for DeadpoolSession {
    fn drop(&mut self) {
        drop(self.0.take().map(Client::take));
    }
}

impl Deref for DeadpoolSession {
    type Target = Client;

    fn deref(&self) -> &Client {
        self.0.as_ref().expect("only `end` and `drop` take it")
    }
}
