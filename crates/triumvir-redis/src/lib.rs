//! Redis and Valkey as a participant: streams, lists and keys change if and only if the transaction commits.
//!
//! [`Redis`] is the broker for [`Messages`](triumvir_messages::Messages), which does everything that does not depend on
//! Redis.
//!
//! **Exactly once.** The participant has one hash in Redis, with the name [`Owner::id`]. Each new connection writes a random
//! word into its field `connection`. One script, `store.lua`, checks that word, and writes a batch and the field `receipt`.
//! Redis keeps or loses all writes of a script together, in its files as in its replicas.

mod address;
mod caution;
mod connection;
mod sentinel;
mod write;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, ConnectionInfo, ErrorKind, RedisError};
use triumvir_messages::records::{Broker, Owner, Record};
use triumvir_messages::{BrokerError, MessagesConfig, read_user};

use self::address::Address;
#[doc(hidden)]
pub use self::connection::RedisConnection;
use self::sentinel::{Sentinels, Watched};
use self::write::Write;

/// A Redis or Valkey server.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Redis {
    address: Address,
    user_file: Option<PathBuf>,
    /// The receipt of a batch that is certainly not stored, although its connection has failed.
    unwritten: Arc<AtomicU64>,
}

impl Redis {
    /// The server at `url`, such as `redis://user:password@host:6379/0`. The user may also be in `user_file`: as
    /// `user:password`, or as the password of the default user.
    ///
    /// # Errors
    ///
    /// The URL is not valid.
    pub fn new(url: &str, user_file: Option<PathBuf>) -> Result<Self, String> {
        Ok(Self {
            address: Address::parse(url)?,
            user_file,
            unwritten: Arc::default(),
        })
    }

    async fn log_in(&self) -> Result<(MultiplexedConnection, Option<Watched>), BrokerError> {
        let (mut server, mut watched) = (self.address.server.clone(), None);
        if let Some((name, places)) = &self.address.sentinels {
            let sentinels = Sentinels::new(name, places);
            let view = sentinels.view().await?;
            server = view.lead(server);
            watched = Some(Watched { sentinels, view });
        }
        let mut login = server.redis_settings().clone().set_skip_set_lib_name();
        if let Some(file) = &self.user_file {
            let user = read_user(file)?;
            let (name, password) = user.split_once(':').unwrap_or(("", &user));
            let name = if name.is_empty() { "default" } else { name };
            login = login.set_username(name).set_password(password);
        }
        let server = connect(server.set_redis_settings(login)).await;
        let server = server.map_err(lost)?;
        ping(&server).await.map_err(lost)?;
        Ok((server, watched))
    }
}

impl Broker for Redis {
    const KIND: &'static str = "redis";

    type Connection = RedisConnection;

    fn defaults() -> MessagesConfig {
        MessagesConfig {
            // Redis does nothing else while it stores a batch.
            in_flight_max: 500,
            ..MessagesConfig::default()
        }
    }

    async fn connect(&self, owner: &Owner) -> Result<RedisConnection, BrokerError> {
        let (server, watched) = self.log_in().await?;
        RedisConnection::open(server, watched, &owner.id, self.unwritten.clone()).await
    }

    async fn check_login(&self) -> Result<(), BrokerError> {
        self.log_in().await.map(drop)
    }

    fn check(&self, record: &Record) -> Result<(), String> {
        Write::of(record).map(drop)
    }
}

/// The caller sets the timeouts.
async fn connect(place: ConnectionInfo) -> Result<MultiplexedConnection, RedisError> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let client = Client::open(place)?;
    let connected = client.get_multiplexed_async_connection_with_config(&config);
    connected.await
}

async fn ping(server: &MultiplexedConnection) -> Result<(), RedisError> {
    redis::cmd("PING").exec_async(&mut server.clone()).await
}

fn lost(error: RedisError) -> BrokerError {
    let is_login = error.kind() == ErrorKind::AuthenticationFailed
        || matches!(error.code(), Some("NOAUTH" | "WRONGPASS"));
    match is_login {
        true => BrokerError::login(error),
        false => BrokerError::Lost(error.to_string()),
    }
}
