//! The message brokers that `triumvir dev` knows.

use std::time::Duration;

use axum::http::Uri;
use tokio::net::TcpStream;
use tokio::time::timeout;
use triumvir_wire::items;

use crate::command::participant::{activemq, kafka, nats, rabbitmq, redis, webhook};

/// One kind of broker.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Broker {
    /// The subcommand of `triumvir participant`.
    pub(super) kind: &'static str,
    schemes: &'static [&'static str],
    /// For a URL that names none.
    pub(super) port: u16,
    /// What the example in the guide needs.
    pub(super) condition: &'static str,
    is_built: bool,
    /// If it is not built, how to build it.
    help: &'static str,
}

const BROKERS: [Broker; 6] = [
    Broker {
        kind: "kafka",
        schemes: &["kafka:"],
        port: 9092,
        condition: "there must be a topic with the name orders.created",
        is_built: cfg!(feature = "kafka"),
        help: kafka::HELP,
    },
    Broker {
        kind: "activemq",
        schemes: &["activemq:"],
        port: 5672,
        condition: "the user must be able to send to the queue orders.created",
        is_built: cfg!(feature = "activemq"),
        help: activemq::HELP,
    },
    Broker {
        kind: "nats",
        schemes: &["nats:"],
        port: 4222,
        condition: "a stream must store the subject orders.created",
        is_built: cfg!(feature = "nats"),
        help: nats::HELP,
    },
    Broker {
        kind: "rabbitmq",
        schemes: &["amqp:"],
        port: 5672,
        condition: "there must be a queue with the name orders.created",
        is_built: cfg!(feature = "rabbitmq"),
        help: rabbitmq::HELP,
    },
    Broker {
        kind: "redis",
        schemes: &[
            "redis:",
            "rediss:",
            "redis+sentinel:",
            "rediss+sentinel:",
            "valkey:",
            "valkeys:",
        ],
        port: 6379,
        condition: "the key orders.created must be a stream, or not exist",
        is_built: cfg!(feature = "redis"),
        help: redis::HELP,
    },
    Broker {
        kind: "webhook",
        schemes: &["webhook:"],
        port: 80,
        condition: "the receiver must answer with a status from 200 to 299",
        is_built: true,
        help: webhook::HELP,
    },
];

impl Broker {
    pub(super) fn of(url: &str) -> Option<&'static Self> {
        let fits = |scheme: &&str| url.starts_with(*scheme);
        BROKERS.iter().find(|one| one.schemes.iter().any(fits))
    }

    /// Where the example in the guide publishes.
    pub(super) fn destination<'a>(&self, url: &'a str) -> &'a str {
        match self.kind {
            "redis" => "stream:orders.created",
            "webhook" => url.split([':', '=']).nth(1).unwrap_or_default(),
            _ => "orders.created",
        }
    }

    /// Checks that the program has this adapter, and that a process listens at one of `urls`, which are separated by
    /// commas.
    pub(super) async fn check(&self, urls: &str, time: Duration) -> Result<(), String> {
        if !self.is_built {
            return Err(self.help.to_owned());
        }
        // A receiver is often started after the cluster.
        if self.kind == "webhook" {
            return Ok(());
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
