//! The machine's directory that is to be installed.

use std::net::{SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::Path;
use std::time::Duration;

use triumvir_client::{Client, Credentials};
use triumvir_transport::Role;
use triumvir_wire::v1::StatusResponse;

use crate::command::setup::files::{self, Files, LIST, TLS};
use crate::command::setup::machines::Machine;
use crate::command::setup::server_file::{NAME, ServerFile};
use crate::failure::Failure;

pub(super) const ANSWER_TIME: Duration = Duration::from_secs(2);

pub(super) struct Source {
    pub(super) files: Files,
    pub(super) file: ServerFile,
    pub(super) credentials: Credentials,
    pub(super) id: u64,
    pub(super) machine: Machine,
    /// Where the replica answers health checks.
    pub(super) health: SocketAddr,
}

impl Source {
    /// Reads the directory, and refuses one with which no replica could start.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Self> {
        let next = "name a whole copy of machines/HOST, which `triumvir cluster init` and `triumvir cluster update` write";
        let advise = |failure: Failure| failure.next(next);
        let mut files = Files::new();
        let listed = files::listed(directory).map_err(advise)?;
        for name in listed.into_iter().chain([LIST.into(), NAME.into()]) {
            let content = files::read(&directory.join(&name)).map_err(advise)?;
            files.insert(name, content);
        }
        let file = ServerFile::read(directory)?;
        file.check()?;
        let tls = directory.join(TLS);
        let credentials =
            Credentials::of_server(Some(&tls), false, file.cluster(), Role::Replica, None);
        let credentials = credentials.map_err(|error| advise(Failure::usage(error.to_string())))?;
        let id = credentials
            .identity()
            .and_then(|own| own.name().parse().ok());
        let own = id.and_then(|id: u64| Some((id, file.machines.get(&id)?.clone())));
        let (id, machine) = own.ok_or_else(|| {
            advise(Failure::usage(
                "initial_cluster lacks the id of the certificate",
            ))
        })?;
        let health = file.local("metrics_listen").ok_or_else(|| {
            Failure::usage("server.toml lacks metrics_listen, where this command asks whether the replica is ready")
                .next("set it, such as to \"127.0.0.1:7701\"")
        })?;
        Ok(Self {
            files,
            file,
            credentials,
            id,
            machine,
            health,
        })
    }

    /// A client of all replicas. Behind NAT, this machine may not reach itself under its name.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        let mut addresses = self.file.addresses();
        if let Some(local) = self.file.local("listen") {
            addresses.retain(|address| *address != self.machine.address());
            addresses.push(local.to_string());
        }
        let client = Client::builder().replicas(addresses).timeout(ANSWER_TIME);
        Ok(client.credentials(self.credentials.clone()).build()?)
    }

    /// The status of this machine's replica.
    pub(super) async fn own_status(&self, client: &Client) -> Option<StatusResponse> {
        let mut answers = client
            .status()
            .await
            .into_iter()
            .filter_map(|one| one.status.ok());
        answers.find(|one| one.replica == self.id)
    }

    /// Refuses the directory unless its host is this machine. Only an own address can be bound.
    pub(super) fn check_address(&self) -> Result<(), Failure> {
        let host = self.machine.host.as_str();
        let found = (host, 0).to_socket_addrs();
        let why = match found.map(|mut all| all.any(|address| UdpSocket::bind(address).is_ok())) {
            Ok(true) => return Ok(()),
            Ok(false) => "is another machine",
            Err(_) => "cannot be resolved",
        };
        Err(Failure::usage(format!("the directory is for {host}, which {why}")).next(
            "install this machine's own directory. If the others do reach this machine under that name, add --ignore-address",
        ))
    }
}
