//! The connections of all processes: dialling, accepting, keepalives, encryption, and who may call
//! what.
//!
//! [`Credentials`] are the start of everything. They say who this process is, and whether its
//! connections are encrypted. [`Credentials::target`] dials, and [`Credentials::accept`] accepts.
//! Both check the certificate of the other side. An accepted connection knows its [`Caller`], and
//! [`Permissions`] compares each call with one table.

mod accept;
mod credentials;
mod dial;
mod exposure;
mod files;
mod greeting;
mod identity;
mod idle_timeout;
mod partition;
mod permissions;
mod refusals;
mod socket;
mod stream;
mod trust;

pub use accept::{Protocol, server};
pub use credentials::{Credentials, TLS_CHECK_INTERVAL};
pub use dial::{Expected, Target, Timeouts};
pub use exposure::{Exposed, refuse_exposure};
pub use files::CredentialsError;
pub use identity::{Identity, IdentityError, Role};
pub use idle_timeout::{Connection, HTTP_IDLE_TIMEOUT};
pub use permissions::{Origin, Permissions, allowed, caller, check};
pub use refusals::RefusedCaller;
pub use socket::{Listener, probe};
#[doc(hidden)]
pub use socket::{SimulatedNetwork, SimulatedStream, simulate};
#[doc(hidden)]
pub use stream::Io;
pub use stream::{Caller, Stream};
