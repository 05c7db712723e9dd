//! Revocations in records, snapshots and answers.

use triumvir_protocol::{Logout, Revocation, Revocations, Revoked};

use crate::v1::revoked::Kind;
use crate::{WireError, v1};

impl From<&Revoked> for v1::Revoked {
    fn from(revoked: &Revoked) -> Self {
        let kind = match revoked {
            Revoked::Name(name) => Kind::Name(name.to_string()),
            Revoked::Certificate(serial) => Kind::Certificate(serial.to_string()),
        };
        Self { kind: Some(kind) }
    }
}

impl TryFrom<v1::Revoked> for Revoked {
    type Error = WireError;

    fn try_from(revoked: v1::Revoked) -> Result<Self, WireError> {
        match revoked.kind {
            Some(Kind::Name(name)) => Ok(Self::Name(name.into())),
            Some(Kind::Certificate(serial)) => Ok(Self::Certificate(serial.into())),
            None => Err(WireError::Missing { field: "revoked" }),
        }
    }
}

impl From<&Revocation> for v1::Revocation {
    fn from(word: &Revocation) -> Self {
        Self {
            revoked: Some((&word.revoked).into()),
            at_millis: word.at_millis,
            by: word.by.to_string(),
            because: word.because.to_string(),
        }
    }
}

impl TryFrom<v1::Revocation> for Revocation {
    type Error = WireError;

    fn try_from(word: v1::Revocation) -> Result<Self, WireError> {
        Ok(Self {
            revoked: word.revoked.unwrap_or_default().try_into()?,
            at_millis: word.at_millis,
            by: word.by.into(),
            because: word.because.into(),
        })
    }
}

impl From<&Logout> for v1::record::LogOut {
    fn from(logout: &Logout) -> Self {
        Self {
            subject: logout.subject.to_string(),
            until_millis: logout.until_millis,
            at_millis: logout.at_millis,
        }
    }
}

impl From<v1::record::LogOut> for Logout {
    fn from(logout: v1::record::LogOut) -> Self {
        Self {
            subject: logout.subject.into(),
            until_millis: logout.until_millis,
            at_millis: logout.at_millis,
        }
    }
}

impl From<&Revocations> for v1::Revocations {
    fn from(all: &Revocations) -> Self {
        Self {
            version: all.version,
            entries: all.entries.values().map(Into::into).collect(),
            lifted: all
                .lifted
                .iter()
                .map(|(name, at)| (name.to_string(), *at))
                .collect(),
            logouts: all
                .logouts
                .iter()
                .map(|(subject, until)| (subject.to_string(), *until))
                .collect(),
            all_logged_out_until_millis: all.all_logged_out_until_millis,
            ..Self::default()
        }
    }
}

impl TryFrom<v1::Revocations> for Revocations {
    type Error = WireError;

    fn try_from(all: v1::Revocations) -> Result<Self, WireError> {
        let words = all.entries.into_iter().map(Revocation::try_from);
        let entries = words.map(|word| word.map(|word| (word.revoked.clone(), word)));
        Ok(Self {
            version: all.version,
            entries: entries.collect::<Result<_, _>>()?,
            lifted: all
                .lifted
                .into_iter()
                .map(|(name, at)| (name.into(), at))
                .collect(),
            logouts: all
                .logouts
                .into_iter()
                .map(|(subject, until)| (subject.into(), until))
                .collect(),
            all_logged_out_until_millis: all.all_logged_out_until_millis,
        })
    }
}
