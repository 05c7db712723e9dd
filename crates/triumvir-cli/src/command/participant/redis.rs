//! `triumvir participant redis`: runs the adapter that makes Redis or Valkey a participant.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use triumvir_messages::MessagesConfig;
use triumvir_messages::records::Broker as _;
use triumvir_participant::Config;
use triumvir_redis::Redis;

pub(crate) use super::broker::run;
use super::broker::{self, BrokerExtra, OwnSettings};
use super::hosted::Hostable;
use super::{RUNTIME_KEYS, journal};
use crate::settings::{Key, Kind, Process, Settings};

pub(crate) const HELP: &str = "\
Messages in a commit request are written if and only if the transaction commits. While the
server is down, transactions commit nevertheless, and their messages follow later.

Example:
  triumvir participant redis --name cache --url redis://redis1:6379
  triumvir commit --at orders put:42=book \\
                  --at cache --publish stream:orders --data '{\"order\": 42}'

A destination is stream:NAME, list:NAME or key:PREFIX. Each message takes effect once, as far as
the server keeps its writes. It needs Redis 7.0 or Valkey, without cluster mode. If the URL has a
password, set it in the variable TRIUMVIR_URL, because other users of the machine can read a
command line.

Usually the replicas run this adapter: see `triumvir server --help`. To run it apart from them,
start it on several machines with --journal postgres://… One works, and the others stand by.

A flag overrides its environment variable, which overrides the configuration file.
--dump-config prints all settings with their sources, in the format of the file.";

/// The arguments of the command.
pub(crate) type Args = Settings<RedisAdapter>;

/// Stands for the adapter in [`Settings`].
#[derive(Clone, Debug)]
pub(crate) struct RedisAdapter;

impl Process for RedisAdapter {
    type Config = Config;
    type Extra = BrokerExtra<RedisExtra>;
    const KEYS: &'static [&'static [Key]] = &[URL, journal::KEYS, broker::KEYS, RUNTIME_KEYS];
}

/// Redis has no settings of its own, only its own defaults.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RedisExtra {}

impl OwnSettings for RedisExtra {
    fn defaults() -> MessagesConfig {
        Redis::defaults()
    }
}

#[rustfmt::skip]
const URL: &[Key] = &[
    Key::new("url", Kind::Text, "URL", "The server: redis://USER:PASSWORD@HOST:PORT/DATABASE, or rediss:// for TLS. With Sentinel: redis+sentinel://USER:PASSWORD@SENTINEL,SENTINEL/PRIMARY/DATABASE [required]"),
];

pub(super) const HOSTED: Result<Hostable, &str> = Ok(broker::hostable::<RedisAdapter>());

impl broker::Adapter for RedisAdapter {
    type Own = RedisExtra;
    type Broker = Redis;

    fn open(url: &str, user: Option<PathBuf>, _: &str, _: &RedisExtra) -> Result<Redis, String> {
        Redis::new(url, user).map_err(broker::unreadable)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::keys_of;

    #[test]
    fn every_setting_has_a_flag() {
        let keys = RedisAdapter::keys().map(|key| key.path);
        let flags: std::collections::BTreeSet<_> = keys.collect();
        assert_eq!(keys_of::<RedisAdapter>(), flags);
    }
}
