//! Callers without a certificate: verifies the tokens of OpenID Connect issuers, and logs people in at them.
//! docs/internals/logins.md compares this with the best current practices for OAuth and JWTs.
//!
//! | module | task |
//! |---|---|
//! | `settings` | the tables `[issuer.NAME]` and `[console]` |
//! | `issuers` | finds the issuer of a token, and remembers the tokens that it has verified |
//! | `issuer` | verifies one issuer's tokens |
//! | `rules` | makes an identity of a token's claims |
//! | `lately` | remembers whose tokens are refused |
//! | `keys` | keeps an issuer's keys current, in memory and on disk |
//! | `provider` | asks an issuer over HTTPS |
//! | `signatures` | the cryptography for the JWT library |
//! | `browser` | the authorization code flow of the console |
//! | `seal` | values that a browser keeps, and cannot change |

mod browser;
mod issuer;
mod issuers;
mod keys;
mod lately;
mod provider;
mod refusal;
mod rules;
mod seal;
mod settings;
mod signatures;

#[doc(hidden)]
pub use {
    browser::{Attempt, BrowserLogin, Callback, Session},
    issuers::Issuers,
    settings::{ConsoleSettings, IssuerSettings},
};
