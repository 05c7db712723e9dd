//! Encrypted connections to a database: the same URL works in `psql` and in the adapter.

use std::fs::{Permissions, read_to_string, set_permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};
use triumvir_client::draw_txn;
use triumvir_postgres::{Console, PostgresConfig, check};
use triumvir_testkit::Postgres;
use triumvir_tests::{DEADLINE, PARTICIPANTS, Setup, Shop, path};

/// Everybody but the superuser needs encryption and a password.
const HBA: &str =
    "local all all trust\nhost all postgres all trust\nhostssl all all all scram-sha-256\n";

/// The default is older before version 14.
const SCRAM: [(&str, &str); 1] = [("password_encryption", "scram-sha-256")];

/// Signs a certificate for `hosts` with its own key, as the manual of PostgreSQL does it. Returns it with the key.
pub(crate) fn certificate(common_name: &str, hosts: &[&str]) -> anyhow::Result<(String, String)> {
    let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(hosts)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    let key = KeyPair::generate()?;
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// An authority of one's own.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl Authority {
    fn new() -> anyhow::Result<Self> {
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.distinguished_name.push(DnType::CommonName, "our CA");
        let key = KeyPair::generate()?;
        Ok(Self {
            certificate: params.self_signed(&key)?.pem(),
            issuer: Issuer::new(params, key),
        })
    }

    /// A certificate and its key.
    fn issue(&self, common_name: &str, number: u64) -> anyhow::Result<(String, String)> {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()])?;
        params.serial_number = Some(SerialNumber::from(number));
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        let key = KeyPair::generate()?;
        let signed = params.signed_by(&key, &self.issuer)?;
        Ok((signed.pem(), key.serialize_pem()))
    }

    /// A list that revokes the certificate with this number.
    fn revoke(&self, number: u64) -> anyhow::Result<String> {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(number),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2026, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.pem()?)
    }
}

/// Lets the server encrypt connections, from its next start on.
pub(crate) fn encrypt(
    server: &Postgres,
    (certificate, key): &(String, String),
) -> anyhow::Result<()> {
    server.write("server.crt", certificate)?;
    server.write("server.key", key)?;
    server.write("pg_hba.conf", HBA)?;
    Ok(server.configure(&[("ssl", "on")])?)
}

/// Writes a file that only this user may read.
pub(crate) fn write(folder: &Path, name: &str, text: &str) -> anyhow::Result<PathBuf> {
    let path = folder.join(name);
    std::fs::write(&path, text)?;
    set_permissions(&path, Permissions::from_mode(0o600))?;
    Ok(path)
}

/// Whether both the adapter and `psql` connect with this URL. It is an error if only one of them does.
async fn connects(server: &Postgres, url: String) -> anyhow::Result<bool> {
    let psql = server.psql_runner().run_at(&url, &["select 1"]).await;
    let config = PostgresConfig {
        url,
        ..PostgresConfig::default()
    };
    let adapter = check("orders", &config).await;
    ensure!(
        psql.is_ok() == adapter.is_ok(),
        "{}: {psql:?}, {adapter:?}",
        config.url
    );
    Ok(adapter.is_ok())
}

/// Proves: each mode of `sslmode` connects, and refuses, in the same cases as in `psql`.
#[tokio::test(flavor = "multi_thread")]
async fn a_url_has_the_same_meaning_as_in_psql() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let own = certificate("another.example", &["localhost"])?;
    let old = certificate("localhost", &[])?;
    let root = write(folder.path(), "root.crt", &own.0)?;
    let old_root = write(folder.path(), "old.crt", &old.0)?;
    let wrong = write(
        folder.path(),
        "wrong.crt",
        &certificate("x", &["localhost"])?.0,
    )?;
    let mut server = Shop::server(&SCRAM).await?;
    server
        .psql("postgres", &["alter role app password 'p@ss'"])
        .await?;
    let mut accepted = 0;
    for (served, name) in [(None, "plain"), (Some(&own), "own"), (Some(&old), "old")] {
        if let Some(served) = served {
            encrypt(&server, served)?;
            server.stop().await?;
            server.restart().await?;
        }
        for mode in [
            "",
            "disable",
            "allow",
            "prefer",
            "require",
            "verify-ca",
            "verify-full",
        ] {
            for trusted in [None, Some(&root), Some(&old_root), Some(&wrong)] {
                let mut url = format!(
                    "postgres://app:p%40ss@localhost:{}/orders?connect_timeout=60",
                    server.address().port()
                );
                if !mode.is_empty() {
                    url += &format!("&sslmode={mode}");
                }
                if let Some(trusted) = trusted {
                    url += &format!("&sslrootcert={}", trusted.display());
                }
                let connects = connects(&server, url).await.context(name)?;
                accepted += usize::from(connects);
            }
        }
    }
    ensure!(accepted > 20, "only {accepted} connections");
    let url = server.url("orders").replace("127.0.0.1", "localhost");
    for settings in [
        "?ssl=true",
        "?ssl=false",
        "?sslmode=prefer&sslrootcert=/none",
    ] {
        connects(&server, format!("{url}{settings}")).await?;
    }
    Ok(())
}

/// Proves: with `verify-full` and channel binding, every connection of the adapter is encrypted, and orders commit.
#[tokio::test(flavor = "multi_thread")]
async fn every_connection_of_the_adapter_is_encrypted() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let own = certificate("db", &["localhost"])?;
    let root = write(folder.path(), "root.crt", &own.0)?;
    let mut server = Shop::server(&SCRAM).await?;
    server
        .psql("postgres", &["alter role app password 'secret'"])
        .await?;
    encrypt(&server, &own)?;
    server.stop().await?;
    server.restart().await?;
    let settings = format!(
        "sslmode=verify-full&channel_binding=require&sslrootcert={}",
        root.display()
    );
    let port = server.address().port();
    let urls = PARTICIPANTS.map(|name| {
        let url = format!("postgres://app:secret@localhost:{port}/{name}?{settings}");
        (name.to_owned(), url)
    });
    let system =
        triumvir_tests::System::start_with(Setup::new().either_form().databases(urls)).await?;
    let mut shop = Shop { system, server };
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await?;
    let counts = "select count(*) > 3 and bool_and(ssl) from pg_stat_ssl join pg_stat_activity using (pid) \
                  where usename = 'app' and application_name like 'triumvir%'";
    let encrypted = shop.server.psql("postgres", &[counts]).await?;
    ensure!(encrypted == "t", "{encrypted}");
    Ok(())
}

/// Proves: `triumvir demo` can use a database that demands encryption.
#[tokio::test(flavor = "multi_thread")]
async fn the_demo_encrypts_its_connections() -> anyhow::Result<()> {
    let mut server = Shop::server(&SCRAM).await?;
    let password = "alter role app password 'secret'";
    server.psql("postgres", &[password]).await?;
    encrypt(&server, &certificate("db", &["localhost"])?)?;
    server.stop().await?;
    server.restart().await?;
    let port = server.address().port();
    let url = format!("postgres://app:secret@localhost:{port}/orders?sslmode=require");
    let line = ["demo", "--rows", "20", "--no-kill", "--postgres", &url];
    let shown = triumvir_tests::run(&line).await?;
    ensure!(shown.status == Some(0), "{shown:?}");
    Ok(())
}

/// Proves: a server whose certificate is revoked is refused, as by `psql`.
#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_server_is_refused() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new()?;
    let root = write(folder.path(), "root.crt", &authority.certificate)?;
    let mut server = Shop::server(&[]).await?;
    encrypt(&server, &authority.issue("db", 2)?)?;
    server.stop().await?;
    server.restart().await?;
    let missing = folder.path().join("missing");
    for (list, accepts) in [
        (missing, true),
        (write(folder.path(), "3.crl", &authority.revoke(3)?)?, true),
        (write(folder.path(), "2.crl", &authority.revoke(2)?)?, false),
    ] {
        let port = server.address().port();
        let (root, list) = (root.display(), list.display());
        let url = format!(
            "postgres://postgres@localhost:{port}/orders?sslmode=verify-full&sslrootcert={root}&sslcrl={list}"
        );
        let connects = connects(&server, url).await?;
        ensure!(connects == accepts, "{list}");
    }
    Ok(())
}

/// Proves: an adapter logs in with a certificate, and trusts the authorities of its machine.
#[tokio::test(flavor = "multi_thread")]
async fn an_adapter_logs_in_with_a_certificate() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let authority = Authority::new()?;
    let root = write(folder.path(), "machine.crt", &authority.certificate)?;
    let (certificate, key) = authority.issue("app", 3)?;
    let certificate = write(folder.path(), "app.crt", &certificate)?;
    let key = write(folder.path(), "app.key", &key)?;
    let mut server = Shop::server(&[]).await?;
    encrypt(&server, &authority.issue("db", 2)?)?;
    server.write("clients.crt", &authority.certificate)?;
    server.configure(&[("ssl_ca_file", "clients.crt")])?;
    let only_certificates = "host all postgres all trust\nhostssl all all all cert\n";
    server.write("pg_hba.conf", only_certificates)?;
    server.stop().await?;
    server.restart().await?;
    let port = server.address().port();
    let urls = PARTICIPANTS.map(|name| {
        let (certificate, key) = (certificate.display(), key.display());
        let url = format!(
            "postgres://app@localhost:{port}/{name}?sslrootcert=system&sslcert={certificate}&sslkey={key}"
        );
        (name.to_owned(), url)
    });
    let setup = Setup::new()
        .either_form()
        .environment("SSL_CERT_FILE", &root.display().to_string());
    let system = triumvir_tests::System::start_with(setup.databases(urls)).await?;
    let mut shop = Shop { system, server };
    let txn = draw_txn();
    shop.prepare_both(txn).await?;
    shop.commit(txn).await?;
    shop.wait_nothing_prepared().await?;
    shop.check(txn, true).await
}

/// Proves: certificates of X.509 version 1 work as in `psql`, for the server and for the client. A handshake that fails
/// does not lead to clear text. The files are from `openssl ca`: `root` has signed `localhost`, and `impostor` only has
/// the same name as `root`.
#[tokio::test(flavor = "multi_thread")]
async fn old_certificates_work_and_nothing_falls_back_to_clear_text() -> anyhow::Result<()> {
    let file = |name: &str| path(&format!("tests/databases/postgres/version-1/{name}"));
    let [root, impostor, own] = ["root.crt", "impostor.crt", "localhost.crt"].map(file);
    let served = (
        read_to_string(&own)?,
        read_to_string(file("localhost.key"))?,
    );
    let folder = tempfile::tempdir()?;
    let key = write(folder.path(), "key", &served.1)?;
    let mut server = Postgres::start(&[]).await?;
    server
        .psql("postgres", &["create role localhost login"])
        .await?;
    encrypt(&server, &served)?;
    server.write("clients.crt", &read_to_string(&root)?)?;
    server.write(
        "pg_hba.conf",
        "host all postgres all trust\nhostssl all all all cert\n",
    )?;
    let [root, impostor, own, key] = [&root, &impostor, &own, &key].map(|path| path.display());
    let port = server.address().port();
    let url = |host: &str, settings: &str| {
        format!("postgres://postgres@{host}:{port}/postgres?{settings}")
    };
    for version in ["TLSv1.3", "TLSv1.2"] {
        server.configure(&[
            ("ssl_ca_file", "clients.crt"),
            ("ssl_max_protocol_version", version),
        ])?;
        server.stop().await?;
        server.restart().await?;
        let console = Console::connect(&url("localhost", ""), DEADLINE).await;
        let used = "select version from pg_stat_ssl where pid = pg_backend_pid()";
        let used = console.map_err(anyhow::Error::msg)?.run(used).await;
        ensure!(used.as_deref() == Ok(version), "{used:?}");
        let verify = |mode, root| format!("sslmode=verify-{mode}&sslrootcert={root}");
        let client = format!("user=localhost&sslcert={own}&sslkey={key}");
        for (host, settings, accepts) in [
            ("localhost", verify("full", &root), true),
            ("127.0.0.1", verify("ca", &root), true),
            ("127.0.0.1", verify("full", &root), false),
            ("localhost", verify("ca", &impostor), false),
            ("localhost", client, true),
        ] {
            let connects = connects(&server, url(host, &settings)).await?;
            ensure!(connects == accepts, "{version}: {host}, {settings}");
        }
    }
    // libpq has this cipher, and the adapter does not.
    server.configure(&[("ssl_ciphers", "ECDHE-RSA-AES128-SHA256")])?;
    server.stop().await?;
    server.restart().await?;
    let refused = Console::connect(&url("localhost", ""), DEADLINE).await;
    ensure!(
        matches!(&refused, Err(why) if why.contains("add sslmode=disable")),
        "{refused:?}"
    );
    Ok(())
}
