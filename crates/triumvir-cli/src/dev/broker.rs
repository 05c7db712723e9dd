//! The message brokers that `triumvir dev` knows.

use std::time::Duration;

use axum::http::Uri;
use tokio::net::TcpStream;
use tokio::time::timeout;
use triumvir_wire::items;

use crate::command::participant::{activemq, kafka, nats, rabbitmq};

/// One kind of broker.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Broker {
    /// The subcommand of `triumvir participant`.
    pub(super) kind: &'static str,
    scheme: &'static str,
    /// For a URL that names none.
    pub(super) port: u16,
    /// What the example in the guide needs.
    pub(super) condition: &'static str,
    is_built: bool,
    /// If it is not built, how to build it.
    help: &'static str,
}

const BROKERS: [Broker; 4] = [
    Broker {
        kind: "kafka",
        scheme: "kafka:",
        port: 9092,
        condition: "there must be a topic with the name orders.created",
        is_built: cfg!(feature = "kafka"),
        help: kafka::HELP,
    },
    Broker {
        kind: "activemq",
        scheme: "activemq:",
        port: 5672,
        condition: "the user must be able to send to the queue orders.created",
        is_built: cfg!(feature = "activemq"),
        help: activemq::HELP,
    },
    Broker {
        kind: "nats",
        scheme: "nats:",
        port: 4222,
        condition: "a stream must store the subject orders.created",
        is_built: cfg!(feature = "nats"),
        help: nats::HELP,
    },
    Broker {
        kind: "rabbitmq",
        scheme: "amqp:",
        port: 5672,
        condition: "there must be a queue with the name orders.created",
        is_built: cfg!(feature = "rabbitmq"),
        help: rabbitmq::HELP,
    },
];

impl Broker {
    pub(super) fn of(url: &str) -> Option<&'static Self> {
        BROKERS.iter().find(|one| url.starts_with(one.scheme))
    }

    /// Checks that the program has this adapter, and that a process listens at one of `urls`, which are separated by
    /// commas.
    pub(super) async fn check(&self, urls: &str, time: Duration) -> Result<(), String> {
        if !self.is_built {
            return Err(self.help.to_owned());
        }
        let mut problems = Vec::new();
        for url in items(urls) {
            let uri: Uri = url.parse().map_err(|error| format!("the URL: {error}"))?;
            let host = uri.host().ok_or("the URL names no host")?;
            let port = uri.port_u16().unwrap_or(self.port);
            let address = (host.trim_matches(['[', ']']), port);
            match timeout(time, TcpStream::connect(address)).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(error)) => problems.push(format!("{host}:{port}: {error}")),
                Err(_) => problems.push(format!("{host}:{port} does not answer")),
            }
        }
        Err(problems.join("; "))
    }
}
