//! Finds the issuer of a token, and remembers the tokens that are verified.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use futures::future::{BoxFuture, join_all};
use jsonwebtoken::dangerous::insecure_decode_claims;
use parking_lot::{Mutex, MutexGuard};
use triumvir_transport::{Caller, NotAdmitted, Proof, RefusedBearer, Role, Tokens};

use crate::IssuerSettings;
use crate::audience::Audience;
use crate::issuer::{self, Issuer};
use crate::lately::Lately;
use crate::refusal::{Reason, Refusal, quoted};
use crate::rules::{Claims, Names};

/// The size of the tokens that are remembered. Some ten thousand fit.
const REMEMBERED_BYTES_MAX: usize = 16 << 20;

/// The issuers whose tokens a replica accepts.
pub struct Issuers {
    pub(crate) all: BTreeMap<String, Arc<Issuer>>,
    verified: Mutex<Verified>,
    lately: Lately,
}

#[derive(Default)]
struct Verified {
    callers: HashMap<Box<str>, Caller>,
    bytes: usize,
}

impl Issuers {
    /// The issuers of a replica of `cluster`, which keeps a copy of their keys in its directory `data`.
    ///
    /// # Errors
    ///
    /// A setting is wrong, or a file cannot be used. An issuer that does not answer is no error.
    pub fn new(
        settings: BTreeMap<String, IssuerSettings>,
        cluster: &str,
        data: &Path,
    ) -> Result<Self, String> {
        crate::signatures::install();
        let mut all = BTreeMap::<String, Arc<Issuer>>::new();
        for (name, settings) in settings {
            if let Some((other, _)) = all
                .iter()
                .find(|(_, other)| other.settings.url == settings.url)
            {
                return Err(format!("the issuers {other} and {name} have the same url"));
            }
            let issuer = Issuer::new(&name, settings, cluster, data);
            let issuer = issuer.map_err(|why| format!("issuer {name}: {why}"))?;
            all.insert(name, Arc::new(issuer));
        }
        Ok(Self {
            all,
            verified: Mutex::default(),
            lately: Lately::default(),
        })
    }

    async fn bearer(&self, token: &str) -> Result<Caller, Refusal> {
        issuer::header(token)?;
        // This only chooses the keys. The claim is compared again after the signature.
        let unverified = insecure_decode_claims::<Claims>(token);
        let unverified =
            unverified.map_err(|_| Reason::Malformed.because("the token is not a valid JWT"))?;
        let named = unverified
            .get("iss")
            .and_then(|url| url.as_str())
            .unwrap_or_default();
        let Some(issuer) = self
            .all
            .values()
            .find(|issuer| issuer.settings.url == named)
        else {
            let why = format!(
                "the cluster accepts no tokens of the issuer {}",
                quoted(named)
            );
            return Err(Reason::Foreign.because(why));
        };
        let verified = Self::bearer_at(issuer, token).await;
        verified.inspect_err(|refusal| self.note(issuer, &unverified, refusal))
    }

    /// Notes a refusal that has come after the check of the signature. People see theirs at once, so those with a role
    /// are left out.
    fn note(&self, issuer: &Issuer, claims: &Claims, refusal: &Refusal) {
        if !matches!(
            refusal.reason,
            Reason::Time | Reason::Foreign | Reason::NoRole
        ) {
            return;
        }
        let role = issuer
            .identity(claims)
            .ok()
            .map(|(bearer, _)| bearer.role());
        if let (None | Some(Role::Client), Ok(names)) = (role, Names::new(&issuer.settings, claims))
        {
            self.lately.note(RefusedBearer {
                name: names.name.to_owned(),
                is_client: role.is_some(),
                why: refusal.why.clone(),
            });
        }
    }

    async fn bearer_at(issuer: &Issuer, token: &str) -> Result<Caller, Refusal> {
        let (claims, proof) = issuer
            .verify(token, Audience::cluster(&issuer.settings))
            .await?;
        if claims.contains_key("cnf") {
            let why = "the token is bound to a key, and the cluster accepts only bearer tokens";
            return Err(Reason::Foreign.because(why));
        }
        issuer.warn_of_missing(&claims);
        Ok(Caller::known(issuer.identity(&claims)?.0, proof))
    }

    fn verified(&self) -> MutexGuard<'_, Verified> {
        self.verified.lock()
    }
}

impl Verified {
    fn get(&self, token: &str) -> Option<Caller> {
        self.callers
            .get(token)
            .filter(|caller| is_valid(caller))
            .cloned()
    }

    fn insert(&mut self, token: &str, caller: Caller) {
        if self.bytes > REMEMBERED_BYTES_MAX {
            // Those in use are verified once more.
            *self = Self::default();
        }
        self.bytes += token.len();
        self.callers.insert(token.into(), caller);
    }
}

fn is_valid(caller: &Caller) -> bool {
    matches!(caller, Caller::Known { proof: Proof::Token { ends, withdrawn }, .. }
        if *ends > SystemTime::now() && !withdrawn.is_cancelled())
}

impl Tokens for Issuers {
    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, NotAdmitted>> {
        Box::pin(async move {
            if let Some(caller) = self.verified().get(token) {
                return Ok(caller);
            }
            let caller = self
                .bearer(token)
                .await
                .inspect_err(|refusal| refusal.reason.count(1))?;
            self.verified().insert(token, caller.clone());
            Ok(caller)
        })
    }

    fn refused(&self) -> Vec<RefusedBearer> {
        self.lately.list()
    }

    fn troubles(&self) -> Vec<String> {
        self.all
            .values()
            .filter_map(|issuer| issuer.keys.trouble())
            .collect()
    }

    fn refresh(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // Alerts see the first change only of a metric that exists.
            for reason in Reason::ALL {
                reason.count(0);
            }
            join_all(self.all.values().map(|issuer| issuer.keys.refresh())).await;
        })
    }
}

/// Without the tokens.
impl fmt::Debug for Issuers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.all.keys()).finish()
    }
}
