//! Draws a transaction id, and tells an application how to work under it. gRPC and HTTP share this.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, timeout_at};
use triumvir_protocol::{ParticipantKind, TxnId};
use triumvir_wire::document::branch::{self, Branch};
use triumvir_wire::document::prepared::{self, COMMIT_FOLLOWS};
use triumvir_wire::{ApiError, Code, v1};

use super::Service;
use crate::named_ids;
use crate::observe::health::refuse_in_outage;
use crate::state::input::{Input, Stores};
use crate::state::view::{Directory, View};

/// How long after its start a replica may need to apply the registrations of all participants.
const CATCH_UP: Duration = Duration::from_secs(3);

/// A new transaction id, and how to use it at each participant.
#[derive(Serialize)]
pub(crate) struct Begun {
    #[serde(serialize_with = "as_text")]
    pub(crate) id: TxnId,
    pub(crate) participants: Vec<Participant>,
    /// Whether the answering replica leads. If not, a client can save time by asking another one.
    pub(crate) leader: bool,
    /// The id of the cluster, once it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<String>,
}

/// How an application prepares its own transaction at a participant.
#[derive(Serialize)]
pub(crate) struct Participant {
    pub(crate) name: String,
    pub(crate) kind: String,
    /// One SQL statement that prepares a transaction without a guard. `None` if there is no such statement.
    pub(crate) prepare: Option<String>,
    /// No statements if the application sends its operations in the commit request instead.
    #[serde(flatten)]
    pub(crate) branch: Branch,
    /// The part of the commit request for work that was prepared with these statements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) part: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) identity: Option<Identity>,
    /// How to carry the vote, if the application has asked for that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) carried: Option<v1::CarriedStatements>,
    /// Why it cannot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) not_carried: Option<String>,
}

/// How an application finds out whether its connection leads to a participant's database.
#[derive(Serialize)]
pub(crate) struct Identity {
    pub(crate) query: String,
    /// What the query returns there.
    pub(crate) value: String,
    /// What a local step accepts, too. `None` if local steps check nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) local: Option<String>,
}

fn as_text<S: serde::Serializer>(txn: &TxnId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(txn)
}

impl Service {
    /// Describes `names` for `txn`, or for a new id.
    pub(crate) async fn begin(
        &self,
        txn: Option<TxnId>,
        names: Vec<String>,
        commit_follows: bool,
        carries: bool,
    ) -> Result<Begun, ApiError> {
        let max = self.shared.config.participants_max;
        if names.len() > max {
            let detail = format!("`participants` has more than {max} names");
            return Err(ApiError::new(Code::TooManyParticipants, detail));
        }
        let txn = match txn {
            Some(txn) => txn,
            None => {
                refuse_in_outage(&self.shared).await?;
                named_ids::with_names(self.shared.clock.new_txn(), &names)
            }
        };
        let directory = self.directory(&names).await;
        let stores = self.stores(&names, carries).await;
        let participant = |name: String| {
            let unknown = || ApiError::new(Code::UnknownParticipant, format!("{name:?}"));
            let kind = directory.kind(&name).ok_or_else(unknown)?;
            // Nobody would roll back what the application prepares there.
            if let Some(why) = stores.away.get(&name) {
                return Err(ApiError::new(
                    Code::ParticipantAway,
                    format!("{name} has been {why}"),
                ));
            }
            let identity = stores.identities.get(&name).cloned();
            let offer = stores.offers.get(&name).cloned();
            let mut branch = branch_at(name, kind, txn, commit_follows, identity);
            if let Some(own) = branch
                .identity
                .as_mut()
                .filter(|_| self.shared.config.sagas_check_databases)
            {
                own.local =
                    branch::mysql_hidden_identity(&own.value).or_else(|| Some(own.value.clone()));
            }
            Ok(Participant {
                carried: offer.clone().and_then(Result::ok),
                not_carried: offer.and_then(Result::err),
                ..branch
            })
        };
        let view = self.shared.view();
        Ok(Begun {
            id: txn,
            participants: names
                .into_iter()
                .map(participant)
                .collect::<Result<_, _>>()?,
            leader: view.leading.is_some(),
            cluster: view.cluster.map(|id| id.to_string()),
        })
    }

    /// Returns the participants. Shortly after the replica's start, it first waits until the replica knows
    /// all of `names`.
    async fn directory(&self, names: &[String]) -> Arc<Directory> {
        let mut view = self.shared.view.clone();
        // A test server has all its participants before it tells its address.
        let is_test = self.shared.clock.can_skip();
        let all =
            |view: &View| is_test || names.iter().all(|name| view.directory.kind(name).is_some());
        // A participant that is unknown after this time does not exist.
        let _ = timeout_at(
            Instant::from_std(self.shared.started) + CATCH_UP,
            view.wait_for(all),
        )
        .await;
        self.shared.view().directory
    }

    /// What is known about the stores of `names`. Each replica has a session with each participant.
    async fn stores(&self, names: &[String], carries: bool) -> Stores {
        if names.is_empty() {
            return Stores::default();
        }
        let carried = if carries { names.to_vec() } else { Vec::new() };
        let stores = self
            .shared
            .ask(|reply| Input::Stores { carried, reply })
            .await;
        stores.unwrap_or_default()
    }
}

/// How an application does its own work for `txn` at the participant `name`.
fn branch_at(
    name: String,
    kind: &ParticipantKind,
    txn: TxnId,
    commit_follows: bool,
    identity: Option<String>,
) -> Participant {
    let own = kind.prepare.replace("{txn}", &txn.to_string());
    let (prepare, branch, pieces, query) = match &*kind.name {
        _ if own.is_empty() => (None, Branch::default(), None, None),
        "postgres" => {
            let (piece, pieces) = match commit_follows {
                true => (COMMIT_FOLLOWS, json!([COMMIT_FOLLOWS])),
                false => ("", json!(true)),
            };
            let prepare = prepared::statement(&name, txn, piece);
            let query = identity.as_deref().map(branch::postgres_identity_query);
            let branch = Branch::postgres(&name, txn, piece);
            (Some(prepare), branch, Some(pieces), query)
        }
        "mariadb" => {
            let branch = Branch::mysql_with(&name, txn, commit_follows);
            (
                None,
                branch,
                Some(json!(true)),
                Some(branch::MYSQL_IDENTITY.to_owned()),
            )
        }
        _ => (Some(own), Branch::default(), None, None),
    };
    Participant {
        part: pieces.map(|pieces| json!({"at": name, "prepared": pieces})),
        identity: query.zip(identity).map(|(query, value)| Identity {
            query,
            local: None,
            value,
        }),
        name,
        kind: kind.name.to_string(),
        prepare,
        branch,
        carried: None,
        not_carried: None,
    }
}
