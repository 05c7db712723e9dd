//! One server for each kind of adapter. The same work can be prepared again on new servers, because the data
//! folders of the adapters are kept, but not those of the servers.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use async_nats::jetstream::{self, stream};
use lapin::options::{BasicGetOptions, QueueDeclareOptions};
use lapin::types::FieldTable;
use lapin::{Channel, Connection, ConnectionProperties};
use triumvir_client::TxnId;
use triumvir_testkit::{Mariadb, Nats, Postgres, RabbitMq};
use triumvir_tests::{Setup, gid, wait};

/// The participants with an adapter. Each has the name of its kind.
pub(crate) const ADAPTERS: [&str; 5] = ["postgres", "mariadb", "nats", "rabbitmq", "service"];
/// Those of them that are databases.
pub(crate) const DATABASES: [&str; 2] = [ADAPTERS[0], ADAPTERS[1]];
/// The subject and the queue of all messages.
pub(crate) const MESSAGES: &str = "sold";

/// The table that the adapter creates in a database. Its comment is also in the adapter's data folder.
const BRANCHES: &str = "create table triumvir_branch (participant varchar(40), txn char(36), \
    connection bigint not null, began timestamp(3) not null default current_timestamp(3), \
    primary key (participant, txn)) engine = InnoDB character set ascii collate ascii_bin \
    comment = 'Triumvir 0198c1f0-7a55-7d2e-9c11-3f5b0a4e6c20'";

/// The servers of the [`DATABASES`].
pub(crate) struct Databases {
    pub(crate) postgres: Postgres,
    pub(crate) mariadb: Mariadb,
}

impl Databases {
    /// Starts servers on which nothing is sold yet.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let (postgres, mariadb) = tokio::try_join!(
            // Its work in the background would take transaction ids.
            Postgres::start(&[("autovacuum", "off")]),
            Mariadb::start(&[]),
        )?;
        let table = "create table sold (txn uuid)";
        postgres.psql("postgres", &[table]).await?;
        let tables =
            format!("create database shop; use shop; create table sold (txn char(36)); {BRANCHES}");
        mariadb.sql(&tables).await?;
        Ok(Self { postgres, mariadb })
    }

    pub(crate) fn urls(&self) -> [String; 2] {
        [
            self.postgres.url("postgres"),
            self.mariadb.url_as("root", "shop"),
        ]
    }

    /// Runs the first statements in PostgreSQL, and the second in MariaDB. Returns the rows of each, one in a line.
    pub(crate) async fn each(&self, [postgres, mariadb]: [&str; 2]) -> anyhow::Result<[String; 2]> {
        let mariadb = format!("use shop; set names utf8mb4; {mariadb}");
        Ok([
            self.postgres.psql("postgres", &[postgres]).await?,
            self.mariadb.sql(&mariadb).await?,
        ])
    }

    /// Waits until `query` finds these rows in both databases.
    pub(crate) async fn wait_both(&self, query: &str, wanted: &str) -> anyhow::Result<()> {
        wait(&format!("{wanted:?} from `{query}`"), async || {
            let found = self.each([query; 2]).await?;
            Ok((found == [wanted; 2]).then_some(()).ok_or(found))
        })
        .await
    }

    /// The sales that each database has committed, one in a line.
    pub(crate) async fn sold(&self) -> anyhow::Result<[String; 2]> {
        self.each(["select txn from sold order by 1"; 2]).await
    }

    /// Prepares the sale `txn` in PostgreSQL, as the transaction that has this id there.
    pub(crate) async fn prepare_postgres(&self, txn: TxnId, xid: u32) -> anyhow::Result<()> {
        let before = xid - 1;
        let skip =
            format!("do $$ begin while txid_current() < {before} loop commit; end loop; end $$");
        let sell = format!("insert into sold values ('{txn}')");
        let prepare = format!("prepare transaction '{}'", gid("postgres", txn));
        let statements = [&skip, "begin", &sell, &prepare];
        self.postgres.psql("postgres", &statements).await?;
        Ok(())
    }

    /// Prepares the sale `txn` in MariaDB, as the adapter does it.
    pub(crate) async fn prepare_mariadb(&self, txn: TxnId) -> anyhow::Result<()> {
        let xid = format!("'{txn}','mariadb',1414943281");
        let statements = format!(
            "use shop; xa start {xid}; insert into sold values ('{txn}'); \
             insert into triumvir_branch (participant, txn, connection) \
             values ('mariadb', '{txn}', connection_id()); xa end {xid}; xa prepare {xid}"
        );
        self.mariadb.sql(&statements).await?;
        Ok(())
    }
}

/// Starts NATS with an empty stream for the [`MESSAGES`].
pub(crate) async fn start_nats() -> anyhow::Result<Nats> {
    let nats = Nats::start().await?;
    let context = jetstream::new(async_nats::connect(nats.url()).await?);
    let stream = stream::Config {
        name: MESSAGES.to_owned(),
        ..stream::Config::default()
    };
    context.create_stream(stream).await?;
    Ok(nats)
}

pub(crate) struct Servers {
    pub(crate) databases: Databases,
    pub(crate) nats: Nats,
    others: Option<(RabbitMq, Service)>,
}

impl Servers {
    /// Starts servers on which nothing is sold yet.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let rabbitmq = async { Ok(RabbitMq::start().await?) };
        let (servers, rabbitmq) = tokio::try_join!(Self::start_light(), rabbitmq)?;
        let (_connection, channel) = channel(&rabbitmq.url()).await?;
        let durable = QueueDeclareOptions::durable();
        let created = channel.queue_declare(MESSAGES.into(), durable, FieldTable::default());
        created.await?;
        let others = Some((rabbitmq, Service::start()?));
        Ok(Self { others, ..servers })
    }

    /// The same, without RabbitMQ and the service.
    pub(crate) async fn start_light() -> anyhow::Result<Self> {
        let (databases, nats) = tokio::try_join!(Databases::start(), start_nats())?;
        Ok(Self {
            databases,
            nats,
            others: None,
        })
    }

    /// Makes these servers participants.
    pub(crate) fn join(&self, setup: Setup) -> Setup {
        let mut urls = Vec::from(self.databases.urls());
        urls.push(self.nats.url());
        if let Some((rabbitmq, service)) = &self.others {
            urls.extend([rabbitmq.url(), format!("http://{}/", service.address)]);
        }
        let joined = ADAPTERS.into_iter().zip(urls);
        joined.fold(setup, |setup, (name, url)| setup.database(name, url))
    }

    /// Waits until `txn` is sold at every server, and nothing else.
    pub(crate) async fn wait_sold(&self, txn: TxnId) -> anyhow::Result<()> {
        let mut wanted = vec![txn.to_string(); 3];
        if self.others.is_some() {
            wanted.extend([txn.to_string(), format!("commit {txn}")]);
        }
        wait("the sale at every server", async || {
            let mut found = Vec::from(self.databases.sold().await?);
            found.push(published_in_nats(&self.nats.url()).await?.join(" "));
            if let Some((rabbitmq, service)) = &self.others {
                found.push(published_in_rabbitmq(&rabbitmq.url()).await?.join(" "));
                found.push(service.calls().join(" "));
            }
            Ok(if found == wanted { Ok(()) } else { Err(found) })
        })
        .await
    }
}

pub(crate) async fn published_in_nats(url: &str) -> anyhow::Result<Vec<String>> {
    let context = jetstream::new(async_nats::connect(url).await?);
    let stream = context.get_stream(MESSAGES).await?;
    let mut published = Vec::new();
    for sequence in 1..=stream.cached_info().state.last_sequence {
        let message = stream.get_raw_message(sequence).await?;
        published.push(String::from_utf8(message.payload.to_vec())?);
    }
    Ok(published)
}

/// Connects to RabbitMQ and opens a channel.
async fn channel(url: &str) -> anyhow::Result<(Connection, Channel)> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    Ok((connection, channel))
}

/// The messages stay in the queue, because nobody confirms that they have arrived.
async fn published_in_rabbitmq(url: &str) -> anyhow::Result<Vec<String>> {
    let (_connection, channel) = channel(url).await?;
    let mut published = Vec::new();
    let options = BasicGetOptions::default();
    while let Some(message) = channel.basic_get(MESSAGES.into(), options).await? {
        published.push(String::from_utf8(message.delivery.data)?);
    }
    Ok(published)
}

/// A service that says yes to every call.
struct Service {
    address: SocketAddr,
    calls: Arc<Mutex<Vec<String>>>,
}

impl Service {
    fn start() -> anyhow::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let calls = Arc::<Mutex<Vec<String>>>::default();
        let made = calls.clone();
        std::thread::spawn(move || {
            for caller in listener.incoming() {
                // A caller that goes away repeats its call.
                if let Ok(call) = caller.map_err(Into::into).and_then(answer) {
                    made.lock().expect("not poisoned").push(call);
                }
            }
        });
        Ok(Self { address, calls })
    }

    fn calls(&self) -> Vec<String> {
        self.calls.lock().expect("not poisoned").clone()
    }
}

/// Answers one request. Returns the call and its transaction.
fn answer(caller: TcpStream) -> anyhow::Result<String> {
    let mut caller = BufReader::new(caller);
    let (mut line, mut length) = (String::new(), 0);
    while line != "\r\n" {
        line.clear();
        caller.read_line(&mut line)?;
        let header = line.to_lowercase();
        if let Some(value) = header.strip_prefix("content-length:") {
            length = value.trim().parse()?;
        }
    }
    let mut body = vec![0; length];
    caller.read_exact(&mut body)?;
    let call: serde_json::Value = serde_json::from_slice(&body)?;
    let yes = b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
    caller.get_mut().write_all(yes)?;
    let text = |name: &str| call[name].as_str().context("no text").map(str::to_owned);
    Ok(format!("{} {}", text("call")?, text("transaction")?))
}
