//! Whether the certificate at the other end of an open connection is still accepted.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use tokio::time::{Instant, Sleep, sleep};

use crate::Credentials;
use crate::files::{Loaded, end};

/// The shortest pause, since a certificate is still accepted in the second in which it ends.
const CHECK_AGAIN: Duration = Duration::from_secs(1);

/// A certificate that this process has accepted.
pub(crate) struct Trust {
    credentials: Credentials,
    accepted_by: Arc<Loaded>,
    /// The certificate, followed by those between it and the authority.
    chain: Vec<CertificateDer<'static>>,
    end: SystemTime,
    next: Pin<Box<Sleep>>,
}

impl Trust {
    pub(crate) fn new(
        credentials: Credentials,
        accepted_by: Arc<Loaded>,
        chain: Vec<CertificateDer<'static>>,
    ) -> Self {
        let end = chain.first().map_or_else(SystemTime::now, end);
        let mut this = Self {
            credentials,
            accepted_by,
            chain,
            end,
            next: Box::pin(sleep(Duration::ZERO)),
        };
        this.wait();
        this
    }

    /// Waits until the certificate has ended, or its authority is no longer trusted. Returns why.
    pub(crate) fn poll_lost(&mut self, context: &mut Context<'_>) -> Poll<io::Error> {
        loop {
            ready!(self.next.as_mut().poll(context));
            if let Err(error) = self.check() {
                let why = format!("the certificate is no longer accepted: {error}");
                return Poll::Ready(io::Error::new(io::ErrorKind::TimedOut, why));
            }
            self.wait();
        }
    }

    fn check(&mut self) -> Result<(), rustls::Error> {
        let current = self.credentials.current();
        let current = current.unwrap_or_else(|| self.accepted_by.clone());
        if self.end > SystemTime::now() && Arc::ptr_eq(&current, &self.accepted_by) {
            return Ok(());
        }
        current.check(&self.chain)?;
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
