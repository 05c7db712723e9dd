//! Decides which databases the replicas of a development cluster host. The others get a process with a data directory.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use triumvir_adapter::copies::dev;
use triumvir_adapter::database::Missed;
use triumvir_postgres::{Postgres, PostgresConfig};
use triumvir_testkit::Metrics;

use super::outbox::{self, Outbox};
use super::{CHECK_MAX, Participant, Store};
use crate::failure::Failure;
use crate::output::Output;

/// The file with the cluster's id. No participant can have this name.
const ID_FILE: &str = "cluster.id";

/// The databases that each replica hosts.
#[derive(Clone, Debug, Default)]
pub(super) struct Hosted {
    /// Marks their journals as those of this cluster.
    pub(super) id: String,
    /// Their names and URLs.
    pub(super) databases: Vec<(String, String)>,
    pub(super) outboxes: Vec<Outbox>,
}

impl Hosted {
    /// Hosts each database that has no directory in `data` yet, and can hold the journal.
    pub(super) async fn choose(
        participants: &[Participant],
        outboxes: &[Outbox],
        data: &Path,
        output: &Output,
    ) -> anyhow::Result<Self> {
        let mut databases = Vec::new();
        for Participant { name, store } in participants {
            let (url, checked) = match store {
                _ if data.join(name).exists() => continue,
                Store::Postgres(url) if url.contains("://") => (
                    url,
                    check_postgres(name, url, outbox::has(outboxes, name)).await,
                ),
                #[cfg(feature = "mariadb")]
                Store::Mariadb(url) => (url, check_mariadb(name, url).await),
                _ => continue,
            };
            match checked {
                Ok(()) => databases.push((name.clone(), url.clone())),
                Err(Missed::Problem(why)) => {
                    let own = data.join(name);
                    output.note(format!(
                        "{name} keeps its journal in {}: {why}",
                        own.display()
                    ));
                }
                Err(Missed::Database(why)) => {
                    return Err(Failure::usage(format!("{name}: {why}")).into());
                }
            }
        }
        let hosted = Self {
            id: id(data)?,
            databases,
            outboxes: outboxes.to_vec(),
        };
        match outboxes.iter().find(|one| !hosted.has(&one.database)) {
            None => Ok(hosted),
            Some(Outbox { database, .. }) => Err(Failure::usage(format!(
                "--outbox: {database} is not a database that keeps its own journal"
            ))
            .next(format!(
                "an outbox needs the journal in its database. Let the role create tables. In a dump of production, drop \
                 the tables triumvir_journal and triumvir_participant, and empty triumvir_outbox. Remove {} if it exists",
                data.join(database).display()
            ))
            .into()),
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.databases.iter().any(|(known, _)| known == name)
    }

    /// Whether each holder has checked what was prepared before. What is prepared earlier may be left to an operator.
    pub(super) async fn are_checked(&self, http: &[String]) -> bool {
        let mut left: Vec<_> = self.databases.iter().map(|(name, _)| name).collect();
        for address in http.iter().filter_map(|text| text.parse().ok()) {
            if !left.is_empty()
                && let Ok(response) = triumvir_testkit::get(address, "/metrics").await
            {
                let metrics = Metrics::parse(&response.body);
                let checked =
                    |name| metrics.value("triumvir_adapter_checked", &[("participant", name)]);
                left.retain(|name| checked(name.as_str()) != Some(1.0));
            }
        }
        left.is_empty()
    }
}

pub(super) async fn check_postgres(
    name: &str,
    url: &str,
    has_outbox: bool,
) -> Result<(), Missed<String>> {
    let config = PostgresConfig {
        url: url.to_owned(),
        call_timeout: CHECK_MAX,
        ..PostgresConfig::default()
    };
    let journal = Postgres::journal(name, &config).map(|one| one.with_outbox(has_outbox));
    dev::check(&journal.map_err(|error| Missed::Database(error.to_string()))?).await
}

#[cfg(feature = "mariadb")]
pub(super) async fn check_mariadb(name: &str, url: &str) -> Result<(), Missed<String>> {
    let config = triumvir_mariadb::MariadbConfig {
        url: url.to_owned(),
        call_timeout: CHECK_MAX,
        ..Default::default()
    };
    let journal = triumvir_mariadb::Mariadb::journal(name, &config);
    dev::check(&journal.map_err(|error| Missed::Database(error.to_string()))?).await
}

/// The id of the cluster in `data`. Without the directories of its replicas, it is a new cluster.
fn id(data: &Path) -> io::Result<String> {
    let path = data.join(ID_FILE);
    let has_replica = (1..=super::REPLICAS).any(|id| data.join(format!("replica-{id}")).exists());
    match fs::read_to_string(&path) {
        Ok(id) if has_replica && !id.is_empty() => return Ok(id),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let (id, mut file) = (
        format!("{:016x}", rand::random::<u64>()),
        File::create(path)?,
    );
    file.write_all(id.as_bytes())?;
    file.sync_all()?;
    Ok(id)
}
