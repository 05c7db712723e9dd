//! Whether the certificate at the other end of an open connection is still accepted.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use tokio::time::{Instant, Sleep, sleep};

use crate::files::{Loaded, first_end};
use crate::{Caller, Credentials, Gate, Role};

/// The shortest pause, since a certificate is still accepted in the second in which it ends.
const CHECK_AGAIN: Duration = Duration::from_secs(1);
/// For how long a connection that a revoked process has opened stays open. Its calls and streams are refused meanwhile,
/// but it may have forwarded the revocation itself, whose answer must still reach the operator.
const LAST_ANSWERS: Duration = Duration::from_millis(100);

/// Who has opened a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum OpenedBy {
    ThisProcess,
    Other,
}

/// A certificate that this process has accepted.
pub(crate) struct Trust {
    credentials: Credentials,
    accepted_by: Arc<Loaded>,
    /// The certificate, followed by those between it and the authority.
    chain: Vec<CertificateDer<'static>>,
    owner: Caller,
    opened_by: OpenedBy,
    gate: Gate,
    /// Whether the owner was revoked at the last read. One who connects after that must be able to read its refusals.
    was_revoked: bool,
    end: SystemTime,
    next: Pin<Box<Sleep>>,
}

impl Trust {
    /// `None` if there is no certificate.
    pub(crate) fn new(
        credentials: Credentials,
        accepted_by: Arc<Loaded>,
        chain: Vec<CertificateDer<'static>>,
        owner: &Caller,
        opened_by: OpenedBy,
    ) -> Option<Self> {
        chain.first()?;
        let end = first_end(&chain);
        let gate = credentials.gate();
        let mut this = Self {
            credentials,
            accepted_by,
            chain,
            owner: owner.clone(),
            opened_by,
            was_revoked: gate.check(owner).is_err(),
            gate,
            end,
            next: Box::pin(sleep(Duration::ZERO)),
        };
        this.wait();
        Some(this)
    }

    /// Called after each read. Fails if what was read must not be used, because a revoked replica or participant has sent it.
    /// No other check sees the answers on a connection that this process has opened, such as a follower's acknowledgements.
    pub(crate) fn check_read(&mut self) -> io::Result<()> {
        let Caller::Known { identity, .. } = &self.owner else {
            return Ok(());
        };
        if !matches!(identity.role(), Role::Replica | Role::Participant) {
            return Ok(());
        }
        let standing = self.gate.check(&self.owner);
        let was_revoked = std::mem::replace(&mut self.was_revoked, standing.is_err());
        match (standing, self.opened_by) {
            (Err(failure), OpenedBy::ThisProcess) => return Err(lost(&failure.detail)),
            // The other side uses its new certificate only on a new connection.
            (Err(_), OpenedBy::Other) if !was_revoked => {
                self.next.as_mut().reset(Instant::now() + LAST_ANSWERS);
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits until the certificate has ended or is revoked, or its authority is no longer trusted. Returns why.
    pub(crate) fn poll_lost(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.next.as_mut().poll(context));
            if let Err(error) = self.check() {
                return Poll::Ready(lost(&error));
            }
            self.wait();
        }
    }

    fn check(&mut self) -> Result<(), String> {
        // Each call is refused already. The end of the connection makes the other side use its new certificate.
        let standing = self.gate.check(&self.owner);
        standing.map_err(|failure| failure.detail)?;
        let current = self.credentials.current();
        let current = current.unwrap_or_else(|| self.accepted_by.clone());
        if self.end > SystemTime::now() && Arc::ptr_eq(&current, &self.accepted_by) {
            return Ok(());
        }
        current
            .check(&self.chain)
            .map_err(|error| error.to_string())?;
        self.accepted_by = current;
        Ok(())
    }

    fn wait(&mut self) {
        let left = self.end.duration_since(SystemTime::now());
        let pause = left.unwrap_or_default().max(CHECK_AGAIN);
        let pause = pause.min(self.credentials.check_interval());
        self.next.as_mut().reset(Instant::now() + pause);
    }
}

fn lost(why: &str) -> io::Error {
    let why = format!("the certificate is no longer accepted: {why}");
    io::Error::new(io::ErrorKind::TimedOut, why)
}
