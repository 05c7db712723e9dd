//! Reads a connection string as libpq does: a URL, or a text such as `host=db1 dbname=orders`. The driver's parser differs:
//! it adds `?host=` and `?port=` to the servers before them, and knows neither services nor variables.

use std::collections::BTreeMap;
use std::env::var;
use std::net::IpAddr;
use std::path::PathBuf;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::connect::environment::DEFAULT_PORT;

/// Settings, and the variables with their defaults.
const VARIABLES: [(&str, &str); 18] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("options", "PGOPTIONS"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];

/// Settings that the driver does not know, and that demand nothing of it: with these values, or with any.
const HARMLESS: [(&str, &[&str]); 9] = [
    ("client_encoding", &[]),
    ("fallback_application_name", &[]),
    ("keepalives_count", &[]),
    ("krbsrvname", &[]),
    ("gsslib", &[]),
    ("sslcompression", &[]),
    ("gssencmode", &["disable", "prefer"]),
    ("sslsni", &["1"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
];

const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// Where one server is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Place {
    /// A name, or the directory of a socket. Empty for the default.
    pub(crate) host: String,
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
}

/// The settings of a connection string. They include the password.
#[derive(Default)]
pub(crate) struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Reads `text`. What it leaves out comes from its service, and then from the variables.
    ///
    /// # Errors
    ///
    /// It is malformed, or names an unknown service. The error never has the password.
    pub(crate) fn read(text: &str) -> Result<Self, String> {
        let mut settings = Self::parse(text)?;
        let service = settings.take("service").or_else(|| var("PGSERVICE").ok());
        let mut defaults = match service.filter(|name| !name.is_empty()) {
            Some(name) => service_settings(&name)?,
            None => Vec::new(),
        };
        let set = |(key, variable): &(&str, &str)| Some(((*key).to_owned(), var(variable).ok()?));
        defaults.extend(VARIABLES.iter().filter_map(set));
        for (key, value) in defaults {
            settings.0.entry(key).or_insert(value);
        }
        Ok(settings)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut settings = Self::default();
        match after_scheme(text) {
            Some(rest) => settings.add_url(rest)?,
            None => settings.add_pairs(text)?,
        }
        Ok(settings)
    }

    fn add_url(&mut self, rest: &str) -> Result<(), String> {
        let (login, rest) = split_login(rest);
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (servers, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(split_port).unzip();
        let (hosts, ports) = (hosts.join(","), ports.join(","));
        let keys = ["user", "password", "host", "port", "dbname"];
        for (key, value) in keys
            .into_iter()
            .zip([user, password, &hosts, &ports, database])
        {
            if !value.is_empty() {
                self.0.insert(key.to_owned(), decode(value)?);
            }
        }
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = match pair.split_once('=').ok_or("a parameter has no `=`")? {
                // JDBC has this, and libpq reads it, too.
                ("ssl", "true") => ("sslmode", "require"),
                other => other,
            };
            self.0.insert(decode(key)?, decode(value)?);
        }
        Ok(())
    }

    fn add_pairs(&mut self, text: &str) -> Result<(), String> {
        let expected = "expected postgres://ROLE@HOST/DATABASE, or host=… dbname=…";
        let is_key = |key: &str| {
            key.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        };
        let mut left = text.trim_start();
        while !left.is_empty() {
            let pair = left.split_once('=').filter(|(key, _)| is_key(key.trim()));
            let (key, after) = pair.ok_or(expected)?;
            let (value, after) = first_value(after.trim_start())?;
            self.0.insert(key.trim().to_owned(), value);
            left = after.trim_start();
        }
        Ok(())
    }

    /// Removes a setting. An empty value stands for the default.
    pub(crate) fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key).filter(|value| !value.is_empty())
    }

    /// Removes the servers. There is at least one.
    ///
    /// # Errors
    ///
    /// The lists of hosts, addresses and ports do not fit together.
    pub(crate) fn take_places(&mut self) -> Result<Vec<Place>, String> {
        let [hosts, addresses, mut ports] = ["host", "hostaddr", "port"].map(|key| {
            let list = self.take(key);
            let items = list.iter().flat_map(|list| list.split(','));
            items.map(|item| item.trim().to_owned()).collect::<Vec<_>>()
        });
        let count = hosts.len().max(addresses.len()).max(1);
        if let [port] = &ports[..] {
            ports = vec![port.clone(); count];
        }
        if [&hosts, &addresses, &ports]
            .iter()
            .any(|list| ![0, count].contains(&list.len()))
        {
            return Err("host, hostaddr and port name different numbers of servers".to_owned());
        }
        let place = |at: usize| {
            let item = |list: &[String]| list.get(at).filter(|item| !item.is_empty()).cloned();
            let address = item(&addresses).map(|address| address.parse()).transpose();
            let port = item(&ports).map_or(Ok(DEFAULT_PORT), |port| port.parse());
            Ok(Place {
                // Encryption and the password file need a name.
                host: item(&hosts).or(item(&addresses)).unwrap_or_default(),
                address: address.map_err(|_| "hostaddr is not an IP address")?,
                port: port.map_err(|_| "a port is not a number up to 65535")?,
            })
        };
        (0..count).map(place).collect()
    }

    /// Hands the remaining settings to the driver.
    ///
    /// # Errors
    ///
    /// It cannot honour one of them.
    pub(crate) fn into_config(self) -> Result<tokio_postgres::Config, tokio_postgres::Error> {
        let matters = |(key, value): &(String, String)| {
            let fits = |values: &[&str]| values.is_empty() || values.contains(&value.as_str());
            !value.is_empty()
                && !HARMLESS
                    .iter()
                    .any(|(name, values)| name == key && fits(values))
        };
        let left = self.0.into_iter().filter(matters);
        let pairs: Vec<_> = left.map(|(key, value)| pair(&key, &value)).collect();
        pairs.join(" ").parse()
    }
}

/// The connection string `text`, changed so that it leads only to `place`. Of two settings, the later one counts.
pub(crate) fn only(text: &str, place: &Place) -> String {
    let address = place.address.map(|address| address.to_string());
    let values = [
        place.host.clone(),
        address.unwrap_or_default(),
        place.port.to_string(),
    ];
    let settings = ["host", "hostaddr", "port"].into_iter().zip(values);
    let Some(rest) = after_scheme(text) else {
        let pairs: Vec<_> = settings.map(|(key, value)| pair(key, &value)).collect();
        return format!("{text} {}", pairs.join(" "));
    };
    let encode =
        |(key, value): (_, String)| format!("{key}={}", utf8_percent_encode(&value, ENCODED));
    let separator = match split_login(rest).1.split_once('?') {
        None => "?",
        Some((_, query)) if query.is_empty() || query.ends_with('&') => "",
        Some(_) => "&",
    };
    let pairs: Vec<_> = settings.map(encode).collect();
    format!("{text}{separator}{}", pairs.join("&"))
}

fn after_scheme(text: &str) -> Option<&str> {
    let schemes = ["postgres://", "postgresql://"];
    schemes
        .into_iter()
        .find_map(|scheme| text.strip_prefix(scheme))
}

/// Splits `user:password` from the rest of a URL.
fn split_login(rest: &str) -> (&str, &str) {
    let Some((login, after)) = rest.split_once('@') else {
        return ("", rest);
    };
    // After a slash, `@` belongs to the database or a parameter. But a password may have a slash that is not encoded.
    let has_port = |server| {
        split_port(server)
            .1
            .bytes()
            .all(|byte| byte.is_ascii_digit())
    };
    match login.split_once('/') {
        Some((servers, _)) if servers.split(',').all(has_port) => ("", rest),
        _ => (login, after),
    }
}

fn split_port(server: &str) -> (&str, &str) {
    match server
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
    {
        Some((address, port)) => (address, port.strip_prefix(':').unwrap_or(port)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| "a value is not UTF-8")?.into_owned())
}

fn pair(key: &str, value: &str) -> String {
    format!(
        "{key}='{}'",
        value.replace('\\', r"\\").replace('\'', r"\'")
    )
}

/// The value at the start of `text`, which may stand between quotes, and what follows it.
fn first_value(text: &str) -> Result<(String, &str), String> {
    let quoted = text.starts_with('\'');
    let (mut value, mut escaped) = (String::new(), false);
    for (at, letter) in text.char_indices().skip(usize::from(quoted)) {
        match letter {
            '\\' if !escaped => {
                escaped = true;
                continue;
            }
            '\'' if quoted && !escaped => return Ok((value, &text[at + 1..])),
            space if !quoted && !escaped && space.is_whitespace() => {
                return Ok((value, &text[at..]));
            }
            other => value.push(other),
        }
        escaped = false;
    }
    match quoted {
        true => Err("a quote is not closed".to_owned()),
        false => Ok((value, "")),
    }
}

/// The settings of a service, from the user's file or else from that of the machine.
fn service_settings(name: &str) -> Result<Vec<(String, String)>, String> {
    let below = |variable, file| Some(PathBuf::from(var(variable).ok()?).join(file));
    let own = var("PGSERVICEFILE").ok().map(PathBuf::from);
    let own = own.or_else(|| below("HOME", ".pg_service.conf"));
    let files = own
        .into_iter()
        .chain(below("PGSYSCONFDIR", "pg_service.conf"));
    let mut texts = files.filter_map(|file| triumvir_wire::text::read_text(file).ok());
    let found = texts.find_map(|text| section(&text, name));
    found.ok_or_else(|| {
        format!("the service {name:?} is not in ~/.pg_service.conf or PGSERVICEFILE")
    })
}

fn section(text: &str, name: &str) -> Option<Vec<(String, String)>> {
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#'));
    lines.find(|line| *line == format!("[{name}]"))?;
    let own = lines.take_while(|line| !line.starts_with('['));
    let pairs = own.filter_map(|line| line.split_once('='));
    Some(
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let settings = Settings::parse(text).unwrap().0;
        let pairs = settings.iter().map(|(key, value)| format!("{key}={value}"));
        pairs.collect::<Vec<_>>().join("|")
    }

    #[test]
    fn both_forms_are_read() {
        for (text, settings) in [
            ("postgres://", ""),
            (
                "postgres://a:p%40@db:1/x?port=2",
                "dbname=x|host=db|password=p@|port=2|user=a",
            ),
            (
                "postgresql://[::1]:1,db?ssl=true",
                "host=::1,db|port=1,|sslmode=require",
            ),
            (
                "postgres://%2Ftmp/x?user=a@b",
                "dbname=x|host=/tmp|user=a@b",
            ),
            ("postgres://a:p/q@db", "host=db|password=p/q|user=a"),
            (r"host=a password = 'x\' y' host=b", "host=b|password=x' y"),
        ] {
            assert_eq!(shown(text), settings, "{text}");
        }
    }

    #[test]
    fn errors_do_not_show_the_password() {
        for text in [
            "mysql://a:secret@db/x?a=b",
            "password='secret",
            "postgres://a:secret/x",
            "host=a,b,c port=1,2",
        ] {
            let places = Settings::parse(text).and_then(|mut read| read.take_places());
            assert!(!places.unwrap_err().contains("secret"), "{text}");
        }
    }

    #[test]
    fn one_of_several_servers_can_be_named() {
        let place = Place {
            host: "/a b".to_owned(),
            address: None,
            port: 7,
        };
        for text in [
            "postgres://a,b/x",
            "postgres://a,b?user=u",
            "hostaddr=::1,::2",
        ] {
            let places = Settings::parse(&only(text, &place)).unwrap().take_places();
            assert_eq!(places.unwrap(), std::slice::from_ref(&place), "{text}");
        }
    }

    #[test]
    fn a_service_ends_at_the_next_one() {
        let text = "[a]\nhost=one\n[b]\n# port=1\nhost=two\n[c]\nport=3";
        assert_eq!(section(text, "b").unwrap(), [("host".into(), "two".into())]);
        assert_eq!(section(text, "d"), None);
    }
}
