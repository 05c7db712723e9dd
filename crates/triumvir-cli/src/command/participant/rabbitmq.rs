//! `triumvir participant rabbitmq`: runs the adapter that makes RabbitMQ a participant.

use std::process::ExitCode;

use triumvir_participant::Config;
use triumvir_rabbitmq::RabbitMq;

use super::broker::{self, BrokerExtra};
use super::{RUNTIME_KEYS, journal};
use crate::output::Output;
use crate::settings::{Key, Kind, Process, Settings};

pub(crate) const HELP: &str = "\
Messages in a commit request are published if and only if the transaction commits. While the
server is down, transactions commit nevertheless, and their messages follow later.

Example:
  triumvir participant rabbitmq --name events --url amqp://guest@localhost
  triumvir commit --at orders put:42=book \\
                  --at events --publish new-orders --data '{\"order\": 42}'

A message goes to the queue with this name, or to an exchange: /exchanges/EXCHANGE/KEY. After a
failure, a queue can get a message twice. Then both have the same property message_id. If the
URL has a password, set it in the variable TRIUMVIR_URL, because other users of the machine can
read a command line.

With --journal postgres://…, the adapter keeps everything in that database. Run it on several
machines: one works, and the others take over if it is lost.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// The arguments of the command.
pub(crate) type Args = Settings<RabbitMqAdapter>;

/// Stands for the adapter in [`Settings`].
#[derive(Clone, Debug)]
pub(crate) struct RabbitMqAdapter;

impl Process for RabbitMqAdapter {
    type Config = Config;
    type Extra = BrokerExtra;
    const KEYS: &'static [&'static [Key]] = &[URL, journal::KEYS, broker::KEYS, RUNTIME_KEYS];
}

#[rustfmt::skip]
const URL: &[Key] = &[
    Key::new("url", Kind::Text, "URL", "The server: amqp://USER:PASSWORD@HOST:PORT/VHOST, or amqps:// for TLS [required]"),
];

/// Runs the participant until a signal.
///
/// # Errors
///
/// The settings are wrong, or the participant cannot start or continue.
pub(crate) async fn run(settings: &Args, output: &Output) -> anyhow::Result<ExitCode> {
    broker::run(settings, output, RabbitMq::new).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    #[test]
    fn every_setting_has_a_flag() {
        let keys = RabbitMqAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.collect();
        assert_eq!(keys_of::<RabbitMqAdapter>(), flags);
    }
}
