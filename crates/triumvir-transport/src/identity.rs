//! Who a process is. Its certificate says so in one URI: `spiffe://CLUSTER/ROLE/NAME`. For a client, the
//! names of participants may follow, each after a slash. The client may then use only these.
//!
//! The bearer of a token has such a URI, too. Its `NAME` is `NAME;ISSUER;SUBJECT;ALIAS…`, with percent-encoding. A subject
//! at the end is left out if it is the name. No certificate can have this form.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use triumvir_wire::{Code, Failure};

/// What is encoded in the name and the subject of a token.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'.')
    .remove(b'-')
    .remove(b'_')
    .remove(b'@')
    .remove(b':')
    .remove(b'+');

/// What a process does in the cluster. Permissions depend on it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    /// One of the processes that coordinate transactions. Its name is its id.
    Replica,
    /// A process that holds data and votes.
    Participant,
    /// An application that commits transactions.
    Client,
    /// A person who runs the cluster, or a program that does it for them.
    Operator,
    /// A person or a program that sees what an operator sees, and changes nothing.
    #[doc(hidden)]
    Viewer,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 5] = [
        Self::Replica,
        Self::Participant,
        Self::Client,
        Self::Operator,
        Self::Viewer,
    ];

    /// The word for it in a certificate.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Participant => "participant",
            Self::Client => "client",
            Self::Operator => "operator",
            Self::Viewer => "viewer",
        }
    }

    /// Whether this is the role of a process of the cluster. Those always have certificates.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_process(self) -> bool {
        matches!(self, Self::Replica | Self::Participant)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The owner of a certificate or a token. Clones are cheap.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    cluster: Arc<str>,
    role: Role,
    name: Arc<str>,
    /// The participants that a client may use. Empty: all.
    participants: Arc<[Box<str>]>,
    token: Option<Arc<Token>>,
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Token {
    /// The issuer's name in the settings.
    issuer: Box<str>,
    subject: Box<str>,
    /// Other names by which an operator may know the bearer, such as an address.
    aliases: Vec<Box<str>>,
}

/// A text or a certificate that names no identity.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum IdentityError {
    /// A name contains other characters than letters, digits, `.`, `-` and `_`.
    #[error("{0:?} cannot be in a certificate: use only letters, digits, '.', '-' and '_'")]
    Name(String),
    /// The id of a replica is not a number.
    #[error("the name of a replica in a certificate is its id, not {0:?}")]
    Replica(String),
    /// Only a client's certificate may name participants.
    #[error(
        "only the certificate of a client may name participants, and this one is for the role {0}"
    )]
    Participants(Role),
    /// The URI has another form.
    #[error(
        "{0:?} is not of the form spiffe://CLUSTER/ROLE/NAME, with a ROLE that is replica, participant, client, viewer or operator"
    )]
    Uri(String),
    /// The certificate has none or several URIs.
    #[error("the certificate has {0} URIs; it must have exactly one, spiffe://CLUSTER/ROLE/NAME")]
    Count(usize),
    /// The certificate cannot be read.
    #[error("the certificate cannot be read: {0}")]
    Certificate(webpki::Error),
}

impl Identity {
    /// The identity of the process `name` in `cluster`.
    ///
    /// # Errors
    ///
    /// A name that cannot be in a certificate.
    pub fn new(cluster: &str, role: Role, name: &str) -> Result<Self, IdentityError> {
        check_name(cluster)?;
        check_name(name)?;
        if role == Role::Replica
            && name.parse::<u64>().map(|id| id.to_string()) != Ok(name.to_owned())
        {
            return Err(IdentityError::Replica(name.to_owned()));
        }
        Ok(Self {
            cluster: cluster.into(),
            role,
            name: name.into(),
            participants: Arc::default(),
            token: None,
        })
    }

    /// The bearer of a token from `issuer`. `name` is for people, and `subject` never changes. These and the
    /// `aliases` may be any text.
    ///
    /// # Errors
    ///
    /// The role is that of a process, or the name of the cluster or the issuer cannot be in a URI.
    #[doc(hidden)]
    pub fn of_token(
        cluster: &str,
        role: Role,
        name: &str,
        (issuer, subject): (&str, &str),
        aliases: &[&str],
    ) -> Result<Self, IdentityError> {
        if role.is_process() {
            return Err(IdentityError::Name(name.to_owned()));
        }
        Ok(Self {
            name: name.into(),
            token: Some(Arc::new(Token {
                issuer: issuer.into(),
                subject: subject.into(),
                aliases: aliases.iter().map(|&alias| alias.into()).collect(),
            })),
            ..Self::new(cluster, role, issuer)?
        })
    }

    /// Of a token: the name of its issuer, and its subject.
    #[doc(hidden)]
    #[must_use]
    pub fn token(&self) -> Option<(&str, &str)> {
        let token = self.token.as_ref()?;
        Some((&token.issuer, &token.subject))
    }

    /// All names by which an operator can revoke this caller. A process has none.
    #[doc(hidden)]
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let own = (!self.role.is_process()).then_some(&*self.name);
        let others = self
            .token
            .iter()
            .flat_map(|token| [&token.subject].into_iter().chain(&token.aliases));
        own.into_iter().chain(others.map(|name| &**name))
    }

    /// `uri` in the form of a certificate, which participants of every version can read. It keeps the limits.
    #[doc(hidden)]
    #[must_use]
    pub fn plain(uri: &Arc<str>) -> Arc<str> {
        let bearer = uri.contains(';').then(|| uri.parse::<Self>().ok());
        let Some(bearer) = bearer.flatten() else {
            return uri.clone();
        };
        let is_other = |sign: char| !u8::try_from(sign).is_ok_and(is_plain);
        let name = bearer.name.replace(is_other, "_").into();
        let token = None;
        Self {
            name,
            token,
            ..bearer
        }
        .to_string()
        .into()
    }

    /// The same client, but it may use only these participants. An empty list changes nothing.
    ///
    /// # Errors
    ///
    /// This is no client, or a name cannot be in a certificate.
    pub fn limited_to(self, participants: &[&str]) -> Result<Self, IdentityError> {
        if self.role != Role::Client && !participants.is_empty() {
            return Err(IdentityError::Participants(self.role));
        }
        let participants = participants.iter().map(|name| {
            check_name(name)?;
            Ok((*name).into())
        });
        let participants = participants.collect::<Result<_, IdentityError>>()?;
        Ok(Self {
            participants,
            ..self
        })
    }

    /// The identity in a certificate.
    ///
    /// # Errors
    ///
    /// The certificate does not have exactly one URI, or the URI names no identity.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let certificate =
            webpki::EndEntityCert::try_from(certificate).map_err(IdentityError::Certificate)?;
        let uris: Vec<_> = certificate.valid_uri_names().collect();
        match uris[..] {
            [uri] if uri.contains(';') => Err(IdentityError::Uri(uri.to_owned())),
            [uri] => uri.parse(),
            _ => Err(IdentityError::Count(uris.len())),
        }
    }

    /// The cluster's name.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Whether this is the identity of a process or person of `cluster`. SPIFFE allows no capital letters in the name
    /// of a cluster, so they do not matter.
    #[must_use]
    pub fn is_in(&self, cluster: &str) -> bool {
        self.cluster.eq_ignore_ascii_case(cluster)
    }

    /// The role.
    #[must_use]
    pub fn role(&self) -> Role {
        self.role
    }

    /// The name of the participant, client or operator; the id of the replica.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Checks whether this caller may use `participant`. The roles are checked elsewhere.
    ///
    /// # Errors
    ///
    /// The certificate names other participants.
    pub fn check_use(&self, participant: &str) -> Result<(), Failure> {
        let mut allowed = self.participants.iter();
        if self.participants.is_empty() || allowed.any(|name| **name == *participant) {
            return Ok(());
        }
        let (name, allowed) = (&self.name, self.participants.join(", "));
        let detail = format!("client {name} may not use {participant}, only {allowed}");
        Err(Failure::new(Code::NotPermitted, detail))
    }

    /// Whether this is the process `name` with the role `role`.
    #[must_use]
    pub fn is(&self, role: Role, name: &str) -> bool {
        self.role == role && *self.name == *name
    }
}

/// The URI.
impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            cluster,
            role,
            name,
            participants,
            ..
        } = self;
        let encoded = |text| utf8_percent_encode(text, ENCODED);
        write!(f, "spiffe://{cluster}/{role}/{}", encoded(name))?;
        if let Some(token) = &self.token {
            write!(f, ";{}", token.issuer)?;
            if *token.subject != **name || !token.aliases.is_empty() {
                for other in self.names().skip(1) {
                    write!(f, ";{}", encoded(other))?;
                }
            }
        }
        participants
            .iter()
            .try_for_each(|name| write!(f, "/{name}"))
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(uri: &str) -> Result<Self, Self::Err> {
        let wrong = || IdentityError::Uri(uri.to_owned());
        let path = uri.strip_prefix("spiffe://").ok_or_else(wrong)?;
        let words: Vec<_> = path.split('/').collect();
        let [cluster, role, name, participants @ ..] = &words[..] else {
            return Err(wrong());
        };
        let role = Role::ALL.into_iter().find(|known| known.as_str() == *role);
        let role = role.ok_or_else(wrong)?;
        let decoded = |text| percent_decode_str(text).decode_utf8().map_err(|_| wrong());
        let identity = match name.split_once(';') {
            None => Self::new(cluster, role, name)?,
            Some((name, token)) => {
                let (issuer, others) = token.split_once(';').unwrap_or((token, name));
                let others = others
                    .split(';')
                    .map(decoded)
                    .collect::<Result<Vec<_>, _>>()?;
                let others: Vec<_> = others.iter().map(|other| &**other).collect();
                Self::of_token(
                    cluster,
                    role,
                    &decoded(name)?,
                    (issuer, others[0]),
                    &others[1..],
                )?
            }
        };
        identity.limited_to(participants)
    }
}

/// Whether `name` can be a part of the URI.
fn check_name(name: &str) -> Result<(), IdentityError> {
    match !name.is_empty() && name.bytes().all(is_plain) {
        true => Ok(()),
        false => Err(IdentityError::Name(name.to_owned())),
    }
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b".-_".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_read_back_from_its_uri() {
        for uri in [
            "spiffe://shop/replica/1",
            "spiffe://shop/participant/orders",
            "spiffe://my-shop.example/client/web_2",
            "spiffe://shop/operator/alice",
            "spiffe://shop/client/web/orders/stock",
            "spiffe://shop/viewer/alice@example.com;company;7f3a",
            "spiffe://shop/viewer/alice;company;alice;alice@example.com",
            "spiffe://shop/client/system:serviceaccount:shop:web;kubernetes/orders",
        ] {
            assert_eq!(uri.parse::<Identity>().unwrap().to_string(), uri);
        }
    }

    #[test]
    fn a_client_may_use_only_the_participants_in_its_certificate() {
        let may_use = |uri: &str, participant| {
            let client: Identity = uri.parse().unwrap();
            client.check_use(participant).is_ok()
        };
        assert!(may_use("spiffe://shop/client/web", "stock"));
        let limited = "spiffe://shop/client/web/orders/stock";
        assert!(may_use(limited, "orders") && may_use(limited, "stock"));
        assert!(!may_use(limited, "payments") && !may_use(limited, "web"));
    }

    #[test]
    fn the_name_in_a_token_cannot_add_limits_or_change_its_subject() {
        let (name, subject) = ("ève/stock;other;root%2F\n", "auth0|1/payments");
        let bearer =
            Identity::of_token("shop", Role::Client, name, ("company", subject), &["a;b/c"]);
        let bearer = bearer.unwrap().limited_to(&["orders"]).unwrap();
        let uri: Arc<str> = bearer.to_string().into();
        assert_eq!(uri.parse::<Identity>().unwrap(), bearer);
        assert_eq!(
            &*Identity::plain(&uri),
            "spiffe://shop/client/_ve_stock_other_root_2F_/orders"
        );
    }

    #[test]
    fn other_uris_are_refused() {
        for uri in [
            "",
            "https://shop/replica/1",
            "spiffe://shop/replica",
            "spiffe://shop/replica/1/2",
            "spiffe://shop/replica/one",
            "spiffe://shop/replica/01",
            "spiffe://shop/admin/alice",
            "spiffe://shop/replica/1;company",
            "spiffe://shop/participant/orders;company",
            "spiffe:///client/web",
            "spiffe://shop/client/",
            "spiffe://shop/client/a b",
            "spiffe://shop/client/a\nb",
            "spiffe://shop/client/web/",
            "spiffe://shop/client/web/orders/a b",
        ] {
            assert!(uri.parse::<Identity>().is_err(), "{uri:?}");
        }
    }
}
