//! Encrypted connections, with certificates of an authority of one's own.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::ensure;
use tempfile::TempDir;
use triumvir_certificates::Authority;
use triumvir_client::{draw_txn, sql};
use triumvir_mariadb::{MariadbConfig, check};
use triumvir_tests::Setup;
use triumvir_transport::Role;

use super::depot::{Depot, USER, server};

const DAY: Duration = Duration::from_secs(86400);

/// A folder with the certificate of a new authority, and a certificate for this machine.
fn certificates() -> anyhow::Result<TempDir> {
    let folder = tempfile::tempdir()?;
    let issued = Authority::new("databases")?.issue(Role::Operator, "db1", &[], DAY)?;
    issued.write(folder.path())?;
    // The server may run as another user.
    set_permissions(folder.path(), Permissions::from_mode(0o755))?;
    set_permissions(folder.path().join("tls.key"), Permissions::from_mode(0o644))?;
    Ok(folder)
}

fn file(folder: &TempDir, name: &str) -> String {
    folder.path().join(name).display().to_string()
}

/// Proves: all modes of the client `mysql` work, also with a server that has nothing newer than TLS 1.2. A server with
/// another authority or for another host is refused, and so are settings that cannot be honoured.
#[tokio::test(flavor = "multi_thread")]
async fn connections_are_encrypted_and_checked() -> anyhow::Result<()> {
    let (own, others) = (certificates()?, certificates()?);
    let [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| file(&own, name));
    let settings = [
        format!("--ssl-ca={ca}"),
        format!("--ssl-cert={cert}"),
        format!("--ssl-key={key}"),
        "--tls-version=TLSv1.2".to_owned(),
    ];
    let server = server(&settings.each_ref().map(String::as_str)).await?;
    // From now on, only an encrypted connection with a certificate of this authority is accepted.
    server
        .sql(&format!("alter user {USER} require x509"))
        .await?;
    let url = server.url_as(USER, "stock");
    let client = format!("ssl-cert={cert}&ssl-key={key}");
    // The certificate has 127.0.0.1 and ::1, but not this form.
    let mapped = url.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let wrong = file(&others, "ca.crt");
    let verified = format!("{url}?{client}&ssl-ca={ca}&ssl-mode=VERIFY_IDENTITY");
    for (url, reason) in [
        (verified.clone(), ""),
        (format!("{url}?{client}"), ""),
        (format!("{url}?{client}&ssl_mode=required"), ""),
        (format!("{mapped}?{client}&ssl-ca={ca}"), ""),
        (url.clone(), "Access denied"),
        (format!("{url}?{client}&ssl-mode=DISABLED"), "Access denied"),
        (format!("{url}?ssl-mode=REQUIRED"), "Access denied"),
        (
            format!("{url}?{client}&ssl-mode=VERIFY_CA"),
            "UnknownIssuer",
        ),
        (format!("{url}?{client}&ssl-ca={wrong}"), "peer certificate"),
        (
            verified.replace("127.0.0.1", "[::ffff:127.0.0.1]"),
            "for name",
        ),
        (format!("{url}?ssl-ca=/no/file"), "/no/file"),
        (format!("{url}?ssl-mode=REQUIRED&socket=/s"), "socket"),
    ] {
        let config = MariadbConfig {
            url: url.clone(),
            ..MariadbConfig::default()
        };
        let error = check(&config).await.err().unwrap_or_default();
        let is_right = error.contains(reason) && error.is_empty() == reason.is_empty();
        ensure!(is_right, "{url}: {error:?}");
    }
    let depot = Depot::open_at(Setup::new().either_form(), server, verified).await?;
    let session = sql(
        "select variable_value from /*M! information_schema. */ /*!80000 performance_schema. */ \
         session_status where variable_name in ('Ssl_cipher', 'Ssl_version')",
    );
    let order = depot.order(draw_txn()).at("stock", session);
    let committed = format!("{:?}", order.commit().await?);
    let is_right = committed.contains("TLSv1.2") && committed.contains("ECDHE");
    ensure!(is_right, "{committed}");
    Ok(())
}

/// Proves: an IPv6 address in the URL is understood.
#[tokio::test(flavor = "multi_thread")]
async fn an_ipv6_address_can_be_reached() -> anyhow::Result<()> {
    let server = server(&[]).await?;
    let url = server.url_as(USER, "stock");
    let url = url.replace("127.0.0.1", "[::ffff:127.0.0.1]");
    let depot = Depot::open_at(Setup::new().either_form(), server, url).await?;
    let txn = draw_txn();
    depot.order(txn).commit().await?;
    depot.check(txn, true).await
}
