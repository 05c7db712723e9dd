//! A complete adapter for a very simple message broker: a folder with one file for each destination, and
//! a line in it for each message.

use std::collections::HashSet;
use std::path::PathBuf;

use tokio::fs::{OpenOptions, read_to_string};
use tokio::io::AsyncWriteExt as _;
use triumvir_messages::{
    Broker, BrokerError, Connection, Mark, Message, Messages, MessagesConfig, Route,
};
use triumvir_participant::{Config, DataFolder, Runtime};

/// The broker, and also the connection, because a folder needs none.
#[derive(Clone, Debug)]
struct Folder(PathBuf);

impl Broker for Folder {
    const KIND: &'static str = "folder";

    type Connection = Self;

    async fn connect(&self) -> Result<Self, BrokerError> {
        Ok(self.clone())
    }

    fn check(&self, message: &Message) -> Result<(), String> {
        match message.data.contains('\n') || message.to.contains('/') {
            true => Err("a message is one line, and a destination one file".to_owned()),
            false => Ok(()),
        }
    }
}

impl Connection for Folder {
    fn is_open(&self) -> bool {
        true
    }

    async fn route(&self, to: &str) -> Result<Route, BrokerError> {
        match read_to_string(self.0.join(to)).await {
            Ok(content) => Ok(Route {
                pattern: to.to_owned(),
                last: Some(Mark {
                    store: to.to_owned(),
                    position: content.len() as u64,
                }),
            }),
            Err(error) => Err(BrokerError::Refused(format!("{to}: {error}"))),
        }
    }

    async fn send(
        &self,
        message: &Message,
    ) -> impl Future<Output = Result<Option<Mark>, BrokerError>> + Send {
        let path = self.0.join(&message.to);
        let (store, line) = (
            message.to.clone(),
            format!("{} {}\n", message.id, message.data),
        );
        // A broker with a network would send the message here, and wait for the answer below.
        async move {
            let append = async {
                let mut file = OpenOptions::new().append(true).open(path).await?;
                file.write_all(line.as_bytes()).await?;
                file.sync_all().await?;
                Ok(file.metadata().await?.len())
            };
            match append.await {
                Ok(position) => Ok(Some(Mark { store, position })),
                Err(error) => Err(lost(&error)),
            }
        }
    }

    async fn stored_after(&self, marks: Vec<Mark>) -> Result<HashSet<String>, BrokerError> {
        let mut ids = HashSet::new();
        for Mark { store, position } in marks {
            let content = read_to_string(self.0.join(store)).await;
            let content = content.map_err(|error| lost(&error))?;
            let new = content.get(position as usize..).unwrap_or_default();
            ids.extend(
                new.lines()
                    .filter_map(|line| Some(line.split_once(' ')?.0.to_owned())),
            );
        }
        Ok(ids)
    }
}

fn lost(error: &std::io::Error) -> BrokerError {
    BrokerError::Lost(error.to_string())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut words = std::env::args().skip(1);
    let (Some(name), Some(replicas), Some(messages)) = (words.next(), words.next(), words.next())
    else {
        return Err("usage: file NAME REPLICAS DIR".into());
    };
    let config = Config {
        data: format!("{name}-data").into(),
        name,
        replicas: replicas.split(',').map(str::to_owned).collect(),
        ..Config::default()
    };
    let folder = DataFolder::open(&config)?;
    let broker = Folder(messages.into());
    let messages = Messages::open(&config, &folder, MessagesConfig::default(), broker)?;
    let runtime = Runtime::builder(config, folder, messages).build().await?;
    runtime.run(std::future::pending()).await?;
    Ok(())
}
