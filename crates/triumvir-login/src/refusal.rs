//! Why a token is refused.

use metrics::counter;
use triumvir_transport::NotAdmitted;
use triumvir_wire::{Code, Failure};

/// The label of the metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reason {
    Malformed,
    Signature,
    /// It has expired, or is not valid yet.
    Time,
    /// It is from another issuer, or for somebody else.
    Foreign,
    NoRole,
    /// Its key is unknown, and the issuer does not answer.
    IssuerDown,
}

#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) reason: Reason,
    /// For the caller. It never has the token.
    pub(crate) why: String,
}

impl Reason {
    pub(crate) const ALL: [Self; 6] = [
        Self::Malformed,
        Self::Signature,
        Self::Time,
        Self::Foreign,
        Self::NoRole,
        Self::IssuerDown,
    ];

    pub(crate) fn because(self, why: impl Into<String>) -> Refusal {
        let why = why.into();
        Refusal { reason: self, why }
    }

    pub(crate) fn count(self, tokens: u64) {
        let reason = match self {
            Self::Malformed => "malformed",
            Self::Signature => "signature",
            Self::Time => "time",
            Self::Foreign => "foreign",
            Self::NoRole => "no-role",
            Self::IssuerDown => "issuer-down",
        };
        counter!("triumvir_tokens_refused_total", "reason" => reason).increment(tokens);
    }
}

impl From<Refusal> for NotAdmitted {
    fn from(Refusal { reason, why }: Refusal) -> Self {
        match reason {
            Reason::NoRole => Failure::new(Code::NotPermitted, why).into(),
            // Another replica may know the key.
            Reason::IssuerDown => Failure::new(Code::Untrusted, why).into(),
            _ => Self::BadToken(why),
        }
    }
}

/// A text that a caller has sent, for a message.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}
