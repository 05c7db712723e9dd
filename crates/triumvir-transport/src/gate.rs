//! Finds out who makes a call, and whether that caller is still accepted. What it may do is in the table of permissions.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _, stream};
use http_body::{Body, Frame};
use http_body_util::{BodyStream, StreamBody};
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::header::AUTHORIZATION;
use triumvir_wire::{Code, Failure};

use crate::{Caller, Proof, Revocations};

type Piece<B> = Result<Frame<<B as Body>::Data>, <B as Body>::Error>;

/// Verifies tokens.
pub trait Tokens: fmt::Debug + Send + Sync {
    /// The bearer of `token`.
    fn verify<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<Caller, NotAdmitted>>;

    /// Those whose tokens are refused again and again, although an issuer has signed them.
    fn refused(&self) -> Vec<RefusedBearer>;

    /// For each issuer whose keys cannot be fetched now: its name, and why.
    fn troubles(&self) -> Vec<String>;

    /// Keeps the keys of the issuers current. Never returns.
    fn refresh(&self) -> BoxFuture<'_, ()>;
}

/// Somebody whose tokens are refused.
#[derive(Clone, Debug)]
pub struct RefusedBearer {
    /// The name in the token.
    pub name: String,
    /// Whether a rule makes it a client. Otherwise no rule matches.
    pub is_client: bool,
    /// Why its last token was refused.
    pub why: String,
}

/// Why a call is refused before it begins.
#[derive(Clone, Debug)]
pub enum NotAdmitted {
    /// The caller has sent neither a certificate nor a token.
    Anonymous,
    /// The token is not valid, and why.
    BadToken(String),
    /// The caller is known and may not do this, or its token cannot be checked now.
    Other(Failure),
}

impl From<Failure> for NotAdmitted {
    fn from(failure: Failure) -> Self {
        Self::Other(failure)
    }
}

impl From<NotAdmitted> for Failure {
    fn from(refusal: NotAdmitted) -> Self {
        match refusal {
            NotAdmitted::Anonymous => Self::new(
                Code::NotPermitted,
                "the caller has sent neither a certificate nor a bearer token",
            ),
            NotAdmitted::BadToken(why) => Self::new(Code::NotPermitted, why),
            NotAdmitted::Other(failure) => failure,
        }
    }
}

impl From<NotAdmitted> for tonic::Status {
    fn from(refusal: NotAdmitted) -> Self {
        if let NotAdmitted::Other(failure) = refusal {
            return failure.into();
        }
        let status = Self::from(Failure::from(refusal));
        let metadata = status.metadata().clone();
        Self::with_metadata(tonic::Code::Unauthenticated, status.message(), metadata)
    }
}

/// The checks of one process. The default accepts no tokens, and knows no revocations.
#[derive(Clone, Debug, Default)]
pub struct Gate {
    pub(crate) tokens: Option<Arc<dyn Tokens>>,
    pub(crate) revocations: Revocations,
}

impl Gate {
    /// Whom this process refuses.
    #[must_use]
    pub fn revocations(&self) -> &Revocations {
        &self.revocations
    }

    /// What verifies tokens, if this process accepts any.
    #[must_use]
    pub fn tokens(&self) -> Option<&dyn Tokens> {
        self.tokens.as_deref()
    }

    /// Who makes a call with these headers on a connection of `caller`. A certificate counts before a token.
    ///
    /// # Errors
    ///
    /// The caller cannot show who it is, or is revoked.
    pub async fn admit(&self, caller: Caller, headers: &HeaderMap) -> Result<Caller, NotAdmitted> {
        let caller = match (caller, &self.tokens) {
            (Caller::Anonymous, Some(tokens)) => tokens.verify(bearer(headers)?).await?,
            (caller, _) => caller,
        };
        self.check(&caller)?;
        Ok(caller)
    }

    pub(crate) fn check(&self, caller: &Caller) -> Result<(), Failure> {
        match caller {
            Caller::Known {
                identity, proof, ..
            } => self.revocations.check(identity, proof.certificate()),
            _ => Ok(()),
        }
    }

    /// Waits until `caller` would no longer be admitted. The failure tells it to call again: it may have a new token or
    /// certificate by now, and otherwise gets the final refusal then.
    pub async fn lost(self, caller: Caller) -> Failure {
        let Caller::Known {
            identity, proof, ..
        } = &caller
        else {
            return std::future::pending().await;
        };
        let ended = async {
            let Proof::Token { ends, withdrawn } = proof else {
                return std::future::pending().await;
            };
            let left = ends.duration_since(SystemTime::now()).unwrap_or_default();
            match withdrawn
                .run_until_cancelled(tokio::time::sleep(left))
                .await
            {
                Some(()) => "the token has expired",
                None => "the issuer has withdrawn the key of the token",
            }
        };
        let detail = tokio::select! {
            biased;
            revoked = self.revocations.revoked(identity, proof.certificate()) => revoked.detail,
            why = ended => why.to_owned(),
        };
        Failure::new(Code::Untrusted, detail)
    }

    /// `body` until `caller` is [lost](Self::lost). Then it ends with what `last` makes of the failure.
    pub fn watched<B: Body + Send + Unpin + 'static>(
        &self,
        caller: &Caller,
        body: B,
        last: fn(Failure) -> Piece<B>,
    ) -> StreamBody<impl Stream<Item = Piece<B>> + Send + use<B>>
    where
        B::Data: Send,
        B::Error: Send,
    {
        let lost = Box::pin(self.clone().lost(caller.clone()));
        let open = Some((BodyStream::new(body), lost));
        let frames = stream::unfold(open, move |open| async move {
            let (mut frames, mut lost) = open?;
            tokio::select! {
                biased;
                failure = &mut lost => Some((last(failure), None)),
                frame = frames.next() => Some((frame?, Some((frames, lost)))),
            }
        });
        StreamBody::new(frames.fuse())
    }
}

/// The token in `Authorization: Bearer TOKEN`: RFC 6750.
fn bearer(headers: &HeaderMap) -> Result<&str, NotAdmitted> {
    let mut all = headers.get_all(AUTHORIZATION).iter();
    let value = all.next().ok_or(NotAdmitted::Anonymous)?;
    if all.next().is_some() {
        let why = "the request has several Authorization headers";
        return Err(NotAdmitted::BadToken(why.to_owned()));
    }
    match value.to_str().ok().and_then(|value| value.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim()),
        _ => Err(NotAdmitted::Anonymous),
    }
}
