//! Refuses requests that a page in a browser may have sent with a name of its own (DNS rebinding).
//!
//! A browser protects a port of this machine from the pages of other sites, unless the name of such a site leads to
//! this machine. So requests without encryption must name this replica by an address, or by a name that no site can
//! have. A port that other machines can reach has no such check, because everybody may use it anyway.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use triumvir_wire::{ApiError, Code, host};

use super::problem::{Problem, Retry};
use crate::Config;

/// Domains that nobody can register, such as that of `host.docker.internal`.
const PRIVATE: [&str; 5] = [".localhost", ".internal", ".local", ".test", ".home.arpa"];

/// The names under which requests are answered. `None`: any.
#[derive(Clone, Debug)]
pub(super) struct Hosts(Option<Arc<[String]>>);

impl Hosts {
    pub(super) fn of(config: &Config) -> Self {
        let is_open = !config.http_listen.ip().to_canonical().is_loopback();
        if config.tls.is_some() || is_open {
            return Self(None);
        }
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let advertised = config.advertised();
        let own = [machine.trim(), host(&advertised).unwrap_or_default()].map(str::to_owned);
        Self(Some(
            own.into_iter().chain(config.http_hosts.clone()).collect(),
        ))
    }

    /// Whether a request may name `authority`, a host with an optional port. What cannot be parsed is no name of this
    /// replica: browsers allow more characters in a name than the parser does.
    fn allows(&self, authority: &[u8]) -> bool {
        match Authority::try_from(authority) {
            Ok(named) if !authority.contains(&b'@') => self.contains(named.host()),
            _ => self.0.is_none(),
        }
    }

    fn contains(&self, name: &str) -> bool {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let is_private = !name.contains('.') || PRIVATE.iter().any(|domain| name.ends_with(domain));
        let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
        let Self(Some(own)) = self else {
            return true;
        };
        is_private || address.is_ok() || own.iter().any(|own| own.eq_ignore_ascii_case(&name))
    }
}

/// Refuses a request for another host.
pub(super) async fn check(
    State(hosts): State<Hosts>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    // HTTP/2 has the name in the URI.
    let in_uri = request.uri().authority();
    let in_uri = in_uri.map(|named| named.as_str().as_bytes());
    let headers = request.headers().get_all(header::HOST).iter();
    let mut named = headers.map(HeaderValue::as_bytes).chain(in_uri);
    if let Some(other) = named.find(|named| !hosts.allows(named)) {
        let other = String::from_utf8_lossy(other);
        let detail = format!("{other} is not a name of this replica");
        let failure = ApiError::new(Code::NotPermitted, detail);
        let problem = Problem::new(StatusCode::MISDIRECTED_REQUEST, &failure, Retry::No);
        return Err(problem
            .next("use the address of the replica, or add the name to its setting `http_hosts`"));
    }
    Ok(next.run(request).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_encryption_a_replica_of_this_machine_answers_to_its_names() {
        let config = Config {
            advertise: Some("tv1.example.com:7401".to_owned()),
            http_hosts: vec!["api.example.com".to_owned()],
            ..Config::default()
        };
        let hosts = Hosts::of(&config);
        for name in [
            "localhost",
            "127.0.0.1",
            "[::1]",
            "10.0.0.1",
            "tv1",
            "TV1.example.com.",
            "api.example.com",
            "host.docker.internal",
        ] {
            assert!(hosts.contains(name), "{name}");
        }
        assert!(!hosts.contains("pages.example.com"));
        let open = Config {
            http_listen: "0.0.0.0:7501".parse().unwrap(),
            ..config
        };
        assert!(Hosts::of(&open).contains("pages.example.com"));
    }
}
