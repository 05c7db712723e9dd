//! What librdkafka tells a client when it is polled.

use std::error::Error;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::{DeliveryResult, ProducerContext};
use rdkafka::{ClientContext, Message as _};
use triumvir_messages::{BrokerError, read_user};

/// The file with the token is read again within this time. The broker knows when the token really expires.
const TOKEN_LIFETIME: Duration = Duration::from_secs(30);

/// The index of a message in its batch, and its offset.
pub(crate) type Report = (usize, Result<i64, KafkaError>);

/// The events of one client.
#[derive(Default)]
pub(crate) struct Events {
    token_file: Option<PathBuf>,
    last_error: Mutex<Option<String>>,
    broken: Mutex<Option<String>>,
    coordinator_losses: AtomicU64,
    group_denied: AtomicBool,
    reports: Mutex<Vec<Report>>,
}

impl Events {
    pub(crate) fn new(token_file: Option<PathBuf>) -> Self {
        Self {
            token_file,
            ..Self::default()
        }
    }

    /// Why the client must be replaced.
    pub(crate) fn broken(&self) -> Option<String> {
        self.broken.lock().clone()
    }

    /// The first reason stays.
    pub(crate) fn set_broken(&self, why: &str) {
        self.broken.lock().get_or_insert_with(|| why.to_owned());
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// How often the connection to the transaction coordinator has ended. librdkafka then repeats what had no answer.
    pub(crate) fn coordinator_losses(&self) -> u64 {
        self.coordinator_losses.load(Ordering::Relaxed)
    }

    /// Whether a consumer has ever lacked the right for its group. librdkafka says that only once.
    pub(crate) fn was_group_denied(&self) -> bool {
        self.group_denied.load(Ordering::Relaxed)
    }

    pub(crate) fn take_reports(&self) -> Vec<Report> {
        std::mem::take(&mut self.reports.lock())
    }
}

impl ClientContext for Events {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn log(&self, _: RDKafkaLogLevel, facility: &str, text: &str) {
        // librdkafka has no other event for it, and logs every case only with `debug=broker`.
        if facility == "FAIL" && text.contains("TxnCoordinator") {
            self.coordinator_losses.fetch_add(1, Ordering::Relaxed);
        }
        tracing::debug!(target: "librdkafka", facility, "{text}");
    }

    fn error(&self, error: KafkaError, reason: &str) {
        tracing::debug!(target: "librdkafka", %error, "{reason}");
        // Without the time, the same error is logged only once.
        let reason = reason.split(" (after ").next().unwrap_or(reason);
        match error.rdkafka_error_code() {
            Some(Code::AllBrokersDown) => {
                self.set_broken(&self.last_error().unwrap_or_else(|| reason.to_owned()));
            }
            Some(Code::GroupAuthorizationFailed) => {
                self.group_denied.store(true, Ordering::Relaxed)
            }
            Some(Code::Authentication) if is_login_refused(reason) => {
                self.set_broken(&BrokerError::login(reason).to_string());
            }
            Some(Code::Fatal | Code::Authentication) => self.set_broken(reason),
            _ => *self.last_error.lock() = Some(reason.to_owned()),
        }
    }

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        let until = SystemTime::now().duration_since(UNIX_EPOCH)? + TOKEN_LIFETIME;
        Ok(OAuthToken {
            token: read_user(self.token_file.as_ref().ok_or("there is no token")?)?,
            principal_name: "triumvir".to_owned(),
            lifetime_ms: until.as_millis().try_into()?,
        })
    }
}

/// Whether the broker has answered a login. A connection that ends during the login has the same code.
fn is_login_refused(reason: &str) -> bool {
    reason.contains("SASL authentication error")
}

impl ProducerContext for Events {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, index: usize) {
        let result = match result {
            Ok(message) => Ok(message.offset()),
            Err((error, _)) => Err(error.clone()),
        };
        self.reports.lock().push((index, result));
    }
}

impl ConsumerContext for Events {}
