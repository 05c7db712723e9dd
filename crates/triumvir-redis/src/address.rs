//! Reads the URL of a server, or of its Sentinels. The client library would ignore most parameters.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use redis::io::tcp::TcpSettings;
use redis::{ConnectionInfo, IntoConnectionInfo as _};

const FORM: &str = "Its form is redis://HOST:PORT/DATABASE, rediss://… for TLS, or \
    redis+sentinel://HOST:PORT,HOST:PORT/PRIMARY/DATABASE";
const SENTINEL_PORT: u16 = 26379;

/// Where the server is.
#[derive(Clone, Debug)]
pub(crate) struct Address {
    /// With Sentinels, its host is that of the first one.
    pub(crate) server: ConnectionInfo,
    /// The name under which the Sentinels know the primary, and where they are.
    pub(crate) sentinels: Option<(String, Vec<ConnectionInfo>)>,
}

impl Address {
    /// The error does not contain the URL, which may have a password.
    pub(crate) fn parse(url: &str) -> Result<Self, String> {
        let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
        let (base, query) = url.split_once('?').unwrap_or((url, ""));
        let (scheme, rest) = base.split_once("://").unwrap_or_default();
        if scheme.is_empty() || scheme.ends_with("unix") {
            parameters(query, &["db", "user", "pass", "protocol"])?;
            let (server, sentinels) = (info(url)?, None);
            return Ok(Self { server, sentinels });
        }
        let plain = scheme.strip_suffix("+sentinel");
        let known = [
            "db",
            "ssl",
            "protocol",
            "sentinel_username",
            "sentinel_password",
        ];
        let given = parameters(query, &known[..if plain.is_some() { 5 } else { 3 }])?;
        let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
        let (name, path) = match plain {
            Some(_) => path.split_once('/').unwrap_or((path, "")),
            None => ("", path),
        };
        let scheme = with_tls(plain.unwrap_or(scheme), given.get("ssl").copied())?;
        let database = match (path.trim_matches('/'), given.get("db").copied()) {
            (path, None) => path,
            (path, Some(db)) if path.is_empty() || path == db => db,
            _ => return Err("its path and its parameter db name different databases".to_owned()),
        };
        let protocol = given.get("protocol").map(|one| format!("?protocol={one}"));
        let end = format!("/{database}{}{fragment}", protocol.unwrap_or_default());
        if plain.is_none() {
            let (server, sentinels) = (info(&format!("{scheme}://{authority}{end}"))?, None);
            return Ok(Self { server, sentinels });
        }
        if name.is_empty() {
            return Err(format!("it does not name the primary. {FORM}"));
        }
        let (user, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        let first = hosts.split(',').next().unwrap_or_default();
        let sentinel = |host: &str| {
            let port = match host.ends_with(']') || !host.contains(':') {
                true => format!(":{SENTINEL_PORT}"),
                false => String::new(),
            };
            let found = info(&format!("{scheme}://{host}{port}/{fragment}"))?;
            let mut login = found.redis_settings().clone().set_skip_set_lib_name();
            if let Some(name) = given.get("sentinel_username") {
                login = login.set_username(decoded(name));
            }
            if let Some(password) = given.get("sentinel_password") {
                login = login.set_password(decoded(password));
            }
            Ok(found.set_redis_settings(login))
        };
        let all: Result<_, String> = hosts.split(',').map(sentinel).collect();
        Ok(Self {
            server: info(&format!("{scheme}://{user}{first}{end}"))?,
            sentinels: Some((decoded(name), all?)),
        })
    }
}

fn info(url: &str) -> Result<ConnectionInfo, String> {
    let found = url.into_connection_info();
    let found = found.map_err(|error| format!("{error}. {FORM}"))?;
    Ok(found.set_tcp_settings(TcpSettings::default().set_nodelay(true)))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn parameters<'a>(query: &'a str, known: &[&str]) -> Result<BTreeMap<&'a str, &'a str>, String> {
    let mut given = BTreeMap::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if !known.contains(&name) {
            if query.contains('@') {
                return Err("a question mark in a password must be written as %3F".to_owned());
            }
            let known = known.join(", ");
            return Err(format!(
                "the parameter {name} is not supported, only {known}"
            ));
        }
        if given.insert(name, value).is_some() || value.is_empty() {
            return Err(format!("the parameter {name} must have one value"));
        }
    }
    Ok(given)
}

/// The scheme, after the parameter `ssl`.
fn with_tls(scheme: &str, ssl: Option<&str>) -> Result<String, String> {
    let has_tls = matches!(scheme, "rediss" | "valkeys");
    match (ssl.map(str::to_ascii_lowercase).as_deref(), has_tls) {
        (None, _) | (Some("true" | "1"), true) | (Some("false" | "0"), false) => {
            Ok(scheme.to_owned())
        }
        (Some("true" | "1"), false) => Ok(format!("{scheme}s")),
        _ => Err("the parameter ssl must be true or false, and agree with the scheme".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use redis::ConnectionAddr;

    use super::*;

    #[test]
    fn parameters_are_honoured() {
        let server = Address::parse("redis://host?db=3&ssl=True").unwrap().server;
        assert_eq!(server.redis_settings().db(), 3);
        assert!(matches!(server.addr(), ConnectionAddr::TcpTls { .. }));
        let url = "redis+sentinel://ann:p%40ss@a,b:1/my%20main/2?sentinel_password=x%26y";
        let Address { server, sentinels } = Address::parse(url).unwrap();
        let (login, (name, all)) = (server.redis_settings(), sentinels.unwrap());
        assert_eq!((login.db(), login.password()), (2, Some("p@ss")));
        assert_eq!(name, "my main");
        let places: Vec<_> = all.iter().map(|one| one.addr().to_string()).collect();
        assert_eq!(places, ["a:26379", "b:1"]);
        assert_eq!(all[1].redis_settings().password(), Some("x&y"));
    }

    #[test]
    fn other_parameters_are_refused() {
        for url in [
            "redis://host?password=hunter2",
            "redis://host/1?db=2",
            "redis://host?db=two",
            "rediss://host?ssl=false",
            "redis://host?sentinel_password=hunter2",
            "redis://:a?hunter2=x@host",
            "redis+sentinel://:hunter2@host",
        ] {
            assert!(
                !Address::parse(url).unwrap_err().contains("hunter2"),
                "{url}"
            );
        }
    }
}
