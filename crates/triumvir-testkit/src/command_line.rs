//! The command lines with which the processes of a cluster are started.

use std::ffi::OsString;
use std::net::SocketAddr;

use triumvir_transport::Role;

use crate::error::ClusterError;
use crate::name::participant_of;
use crate::proxy::Proxy;
use crate::{Cluster, Encryption, ProcessName, ProcessSlot};

impl Cluster {
    /// The address that the other replicas use for replica `id`: its proxy, if it has one.
    fn known_address(&self, slot: &ProcessSlot, id: u64) -> SocketAddr {
        let proxy = usize::try_from(id)
            .ok()
            .and_then(|id| self.proxies.get(id - 1));
        proxy.map_or(slot.address(), Proxy::address)
    }

    /// The initial cluster, as it is passed to every replica on the command line.
    fn founders(&self) -> Vec<String> {
        let founders = self.replicas().filter(|slot| slot.command().is_none());
        let member = |slot: &ProcessSlot| match slot.name() {
            ProcessName::Replica(id) => Some(format!("{id}={}", self.known_address(slot, *id))),
            ProcessName::Participant(_) => None,
        };
        founders.filter_map(member).collect()
    }

    pub(crate) fn command_line(&self, slot: &ProcessSlot) -> Result<Vec<OsString>, ClusterError> {
        let mut args: Vec<OsString> = Vec::new();
        let mut add = |parts: &[&str]| args.extend(parts.iter().map(OsString::from));
        let extra = match slot.name() {
            ProcessName::Replica(id) => {
                if slot.command().is_none() {
                    add(&["server", "--replica", &id.to_string()]);
                    add(&["--initial-cluster", &self.founders().join(",")]);
                }
                &self.config.replica_args
            }
            ProcessName::Participant(name) => {
                let replicas = self.addresses();
                let list: Vec<_> = replicas.iter().map(ToString::to_string).collect();
                if slot.command().is_none() {
                    add(&self.config.participant(participant_of(name)));
                    add(&["--replicas", &list.join(",")]);
                }
                &self.config.participant_args
            }
        };
        if slot.command().is_none() {
            add(&["--cluster", &self.config.name]);
        }
        let mut args: Vec<_> = slot
            .command()
            .unwrap_or_default()
            .iter()
            .cloned()
            .chain(args)
            .collect();
        let mut add = |parts: &[&str]| args.extend(parts.iter().map(OsString::from));
        add(&["--listen", &slot.address().to_string()]);
        let http = slot.http_address().to_string();
        if self.config.encryption != Encryption::None {
            let own = match slot.name() {
                ProcessName::Replica(id) => {
                    add(&["--metrics-listen", &http]);
                    add(&["--http-listen", &slot.https_address().to_string()]);
                    self.certificates.issue(Role::Replica, &id.to_string())?
                }
                ProcessName::Participant(name) => {
                    add(&["--http-listen", &http]);
                    self.certificates
                        .issue(Role::Participant, participant_of(name))?
                }
            };
            args.push("--tls".into());
            args.push(own.into());
            if self.config.encryption == Encryption::Optional {
                args.push("--tls-optional".into());
            }
        } else {
            add(&["--http-listen", &http]);
        }
        args.push("--data".into());
        args.push(slot.folder().into());
        args.extend(extra.iter().cloned());
        if slot.name().is_replica() {
            args.extend(self.hosting_args());
        }
        Ok(args)
    }
}
