//! The processes that faults can hit, and whether all of them work.

use triumvir_client::{Code, StatusResponse};
use triumvir_wire::Address;

use super::schedule::{Planned, Role};
use crate::history::Kind;
use crate::target::{Target, present};

/// A replica or a participant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Process {
    /// `replica 2`, or the name of a participant.
    pub(super) name: String,
    /// The address at which this command reaches it.
    pub(super) address: String,
    /// The address at which other processes reach it.
    advertised: String,
    pub(super) is_replica: bool,
    /// The participants whose holder runs in this replica's process.
    pub(super) holders: Vec<Process>,
}

impl Process {
    /// All addresses by which other processes may know it.
    pub(super) fn addresses(&self) -> Vec<String> {
        let mut addresses = vec![self.address.clone(), self.advertised.clone()];
        addresses.extend(self.holders.iter().map(|holder| holder.address.clone()));
        addresses.dedup();
        addresses
    }

    /// Its name, and those of its holders.
    pub(super) fn names(&self) -> Vec<String> {
        let all = std::iter::once(self).chain(&self.holders);
        all.map(|process| process.name.clone()).collect()
    }

    /// The host that it advertises, and its process id there. `None` if it does not allow chaos.
    async fn place(&self, target: &Target) -> Result<Option<(String, u32)>, String> {
        let host = Address::parse(&self.advertised).map_or("", |address| address.host());
        match target.client.check_chaos(&self.address).await {
            Ok(pid) => Ok(Some((host.to_owned(), pid))),
            Err(failure) if failure.code == Code::ChaosNotAllowed => Ok(None),
            Err(failure) => Err(format!("{} does not answer: {failure}", self.name)),
        }
    }
}

/// A healthy cluster.
#[derive(Debug)]
pub(super) struct Cluster {
    leader: Process,
    followers: Vec<Process>,
    /// Also those that replicas host.
    participants: Vec<Process>,
}

impl Cluster {
    /// Looks at the cluster. If it is not healthy, returns why.
    pub(super) async fn look(target: &Target) -> Result<Self, String> {
        let mut statuses = Vec::new();
        for replica in target.client.status().await {
            let address = replica.address;
            let status = replica.status.map_err(|failure| {
                format!("the replica at {address} does not answer: {failure}")
            })?;
            statuses.push((address, status));
        }
        let (leading, following): (Vec<_>, Vec<_>) = statuses
            .into_iter()
            .partition(|(_, status)| status.leader == Some(status.replica));
        let [(address, status)] = &leading[..] else {
            return Err(format!("{} replicas lead", leading.len()));
        };
        target.note_addresses(status);
        let term = status.term;
        if following
            .iter()
            .any(|(_, other)| other.term != term || other.leader != status.leader)
        {
            return Err("the replicas do not agree on a leader".to_owned());
        }
        let participants = target.participants.iter().map(|one| {
            let found = present(status).find(|found| found.name == one.name && found.session);
            let found =
                found.ok_or_else(|| format!("{} is not connected to the leader", one.name))?;
            Ok(Process {
                name: one.name.clone(),
                address: found.address.clone(),
                advertised: found.address.clone(),
                is_replica: false,
                holders: Vec::new(),
            })
        });
        let mut cluster = Self {
            participants: participants.collect::<Result<_, String>>()?,
            followers: following
                .iter()
                .map(|(address, status)| replica(address, status))
                .collect(),
            leader: replica(address, status),
        };
        cluster.find_holders(target).await?;
        Ok(cluster)
    }

    /// Finds the participants that are no processes of their own.
    async fn find_holders(&mut self, target: &Target) -> Result<(), String> {
        let mut places = Vec::new();
        for (process, participant) in self.participants.iter().zip(&target.participants) {
            if participant.kind != Kind::KeyValue {
                places.extend(process.place(target).await?.map(|place| (place, process)));
            }
        }
        let replicas = std::iter::once(&mut self.leader).chain(&mut self.followers);
        for replica in replicas.filter(|_| !places.is_empty()) {
            let own = replica.place(target).await?;
            let here = places
                .iter()
                .filter(|(place, _)| Some(place) == own.as_ref());
            replica.holders = here.map(|(_, holder)| (*holder).clone()).collect();
        }
        Ok(())
    }

    pub(super) fn leader(&self) -> &Process {
        &self.leader
    }

    /// The replicas with holders, the leader first.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &Process> {
        let replicas = std::iter::once(&self.leader).chain(&self.followers);
        replicas.filter(|replica| !replica.holders.is_empty())
    }

    /// The replica in whose process `participant` works.
    fn host_of(&self, participant: &Process) -> Option<&Process> {
        self.hosts().find(|host| host.holders.contains(participant))
    }

    /// All processes.
    pub(super) fn processes(&self) -> impl Iterator<Item = &Process> {
        let replicas = std::iter::once(&self.leader).chain(&self.followers);
        let participants = self.participants.iter();
        replicas.chain(participants.filter(|one| self.host_of(one).is_none()))
    }

    /// The processes that a fault hits.
    pub(super) fn victims(&self, planned: &Planned) -> Vec<&Process> {
        let draw = usize::from(planned.draw);
        let (leader, followers) = (&self.leader, &self.followers);
        match planned.role {
            Role::Leader => vec![leader],
            Role::Follower => drawn(followers, draw, 1).collect(),
            Role::Participant => drawn(&self.participants, draw, 1)
                .map(|one| self.host_of(one).unwrap_or(one))
                .collect(),
            Role::Several => {
                let count = 1 + draw % self.participants.len();
                // A second replica would be a majority.
                let participants = drawn(&self.participants, draw, count);
                let participants = participants.filter(|one| self.host_of(one).is_none());
                let replica = drawn(followers, draw, 1).next();
                let replica = replica.filter(|_| draw % 2 == 0).unwrap_or(leader);
                participants.chain([replica]).collect()
            }
            Role::Majority => {
                let majority = followers.len().div_ceil(2);
                drawn(followers, draw, majority).chain([leader]).collect()
            }
        }
    }
}

/// `count` of the processes, beginning at a drawn one.
fn drawn(processes: &[Process], draw: usize, count: usize) -> impl Iterator<Item = &Process> {
    let all = processes.iter().cycle();
    all.skip(draw % processes.len().max(1)).take(count)
}

fn replica(address: &str, status: &StatusResponse) -> Process {
    let members = status.members.iter();
    let own = members.filter(|member| member.replica == status.replica);
    let advertised = own.map(|member| member.address.clone()).next();
    Process {
        name: format!("replica {}", status.replica),
        address: address.to_owned(),
        advertised: advertised.unwrap_or_else(|| address.to_owned()),
        is_replica: true,
        holders: Vec::new(),
    }
}
