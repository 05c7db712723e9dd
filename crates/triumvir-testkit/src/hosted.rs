//! Databases whose adapters run in the processes of the replicas: [`ClusterConfig::hosted`](crate::ClusterConfig::hosted).

use std::ffi::OsString;

use crate::error::ClusterError;
use crate::{Cluster, ProcessName};

/// How the flags of a participant begin that a replica has with `--adapters-`.
const SHARED: [&str; 6] = [
    "timers-",
    "allow-sql",
    "connections",
    "call-timeout",
    "orphan-after",
    "takeover-after",
];

impl Cluster {
    /// Sets whether the replicas that are started from now on host the database `name`.
    pub fn set_hosted(&mut self, name: &str, is_hosted: bool) {
        match is_hosted {
            true => self.config.hosted.insert(name.to_owned()),
            false => self.config.hosted.remove(name),
        };
    }

    /// Sets the URL of the database `name` for the processes that are started from now on.
    #[doc(hidden)]
    pub fn set_database(&mut self, name: &str, url: String) {
        self.config.databases.insert(name.to_owned(), url);
    }

    /// Waits until one started replica holds the database `name` and has checked its prepared transactions, and all
    /// others stand by. Returns that replica. None may be paused.
    ///
    /// # Errors
    ///
    /// The deadline passed, or a process ended by itself.
    pub async fn wait_holder(&mut self, name: &str) -> Result<ProcessName, ClusterError> {
        let probe = async |cluster: &mut Self| {
            let mut holders = Vec::new();
            for slot in cluster.replicas().filter(|slot| slot.is_started()) {
                let metrics = cluster.metrics(slot.name()).await;
                let metrics = metrics.map_err(|error| error.to_string())?;
                let is = |gauge| metrics.value(gauge, &[("participant", name)]) == Some(1.0);
                if !is("triumvir_adapter_up") {
                    return Err(format!("the copy in {} cannot work", slot.name()));
                }
                if is("triumvir_adapter_holder") && is("triumvir_adapter_checked") {
                    holders.push(slot.name().clone());
                }
            }
            match &holders[..] {
                [holder] => Ok(holder.clone()),
                _ => Err(format!("holders: {holders:?}")),
            }
        };
        self.wait_until(&format!("a holder of {name}"), probe).await
    }

    /// The arguments with which a replica hosts the databases.
    pub(crate) fn hosting_args(&self) -> Vec<OsString> {
        let config = &self.config;
        let mut args = Vec::<OsString>::new();
        let databases = config.databases.iter();
        for (name, url) in databases.filter(|(name, _)| config.hosted.contains(*name)) {
            args.extend(["--database".into(), format!("{name}={url}").into()]);
        }
        if args.is_empty() {
            return args;
        }
        let mut is_passed = false;
        for word in &config.participant_args {
            let mut word = word.clone();
            if let Some(flag) = word.to_str().and_then(|word| word.strip_prefix("--")) {
                let is_shared = SHARED.iter().any(|shared| flag.starts_with(shared));
                word = format!("--adapters-{flag}").into();
                is_passed = is_shared && !config.replica_args.contains(&word);
            }
            args.extend(is_passed.then_some(word));
        }
        args
    }
}
