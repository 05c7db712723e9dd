//! Real connections between processes with good, wrong and missing certificates.

use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::Streaming;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use triumvir_certificates::Authority;
use triumvir_transport::{
    Credentials, Expected, Identity, Permissions, Protocol, Role, Target, Timeouts,
};
use triumvir_wire::{Code, Failure};

/// Ends a test that hangs.
const DEADLINE: Duration = Duration::from_secs(60);
/// How often changed files are noticed.
const CHECK: Duration = Duration::from_millis(100);
const DAY: Duration = Duration::from_secs(86400);

/// An authority with a folder for what it issues.
struct Issuer {
    authority: Authority,
    folder: TempDir,
}

impl Issuer {
    fn new(cluster: &str) -> Self {
        Self {
            authority: Authority::new(cluster).unwrap(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    fn issue(&self, role: Role, name: &str, valid: Duration) -> PathBuf {
        self.issue_in(self.authority.cluster(), role, name, valid)
    }

    fn issue_in(&self, cluster: &str, role: Role, name: &str, valid: Duration) -> PathBuf {
        let folder = self.folder.path().join(format!("{role}-{name}"));
        let identity = Identity::new(cluster, role, name).unwrap();
        let issued = self.authority.issue_to(&identity, &[], valid);
        issued.unwrap().write(&folder).unwrap();
        folder
    }

    fn load(&self, role: Role, name: &str) -> Credentials {
        Credentials::load(self.issue(role, name, DAY)).unwrap()
    }

    /// The credentials of replica 1 while the cluster is moved to TLS.
    fn optional_replica(&self) -> Credentials {
        let folder = self.issue(Role::Replica, "1", DAY);
        let cluster = self.authority.cluster();
        Credentials::of_server(Some(&folder), true, cluster, Role::Replica, Some("1")).unwrap()
    }
}

/// Starts a server with the health service. Returns its address.
async fn serve(credentials: &Credentials) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let incoming = credentials.accept(listener, Protocol::Http2);
    let (_, health) = tonic_health::server::health_reporter();
    let mut server = triumvir_transport::server().layer(Permissions::default());
    tokio::spawn(server.add_service(health).serve_with_incoming(incoming));
    address
}

fn target(credentials: &Credentials, address: &str, expected: Expected) -> Target {
    let target = credentials.target(address, expected, Timeouts::default());
    target.unwrap()
}

/// Calls the server at `address`, where a replica must answer.
async fn call(credentials: &Credentials, address: &str) -> Result<(), Failure> {
    call_at(&target(credentials, address, Expected::any(Role::Replica))).await
}

async fn call_at(target: &Target) -> Result<(), Failure> {
    let mut client = HealthClient::new(target.channel());
    let answer = timeout(DEADLINE, client.check(HealthCheckRequest::default())).await;
    let answer = answer.expect("there is an answer");
    answer
        .map(drop)
        .map_err(|status| Failure::from_status(&status))
}

#[track_caller]
fn untrusted(answer: Result<(), Failure>, why: &str) {
    let failure = answer.unwrap_err();
    assert_eq!(failure.code, Code::Untrusted, "{failure}");
    assert!(failure.detail.contains(why), "{failure}");
}

#[tokio::test]
async fn whoever_connects_checks_whom_it_reaches() {
    let shop = Issuer::new("shop");
    let client = shop.load(Role::Client, "web");
    let replica = serve(&shop.load(Role::Replica, "1")).await;
    let stock = serve(&shop.load(Role::Participant, "stock")).await;
    call(&client, &replica).await.unwrap();
    let answer = call(&client, &stock).await;
    untrusted(answer, "spiffe://shop/participant/stock answers there");
    let named = |name| target(&client, &replica, Expected::named(Role::Replica, name));
    call_at(&named("1")).await.unwrap();
    untrusted(call_at(&named("2")).await, "expected replica 2");
    // Another authority, for a cluster of the same name.
    let other = Issuer::new("shop").load(Role::Client, "web");
    untrusted(call(&other, &replica).await, "not accepted");
}

#[tokio::test]
async fn a_process_that_ends_just_now_is_not_distrusted() {
    let client = Issuer::new("shop").load(Role::Client, "web");
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let failure = call(&client, &address).await.unwrap_err();
    assert_eq!(failure.code, Code::Unreachable, "{failure}");
}

#[test]
fn capital_letters_in_the_name_of_a_cluster_do_not_matter() {
    let shop = Issuer::new("Shop");
    let folder = shop.issue(Role::Replica, "1", DAY);
    let load =
        |cluster| Credentials::of_server(Some(&folder), false, cluster, Role::Replica, Some("1"));
    let identity = load("Shop").unwrap().identity().unwrap();
    assert_eq!(identity.to_string(), "spiffe://shop/replica/1");
    assert!(load("shops").is_err());
}

#[tokio::test]
async fn a_server_refuses_a_client_of_another_authority() {
    let (shop, other) = (Issuer::new("shop"), Issuer::new("shop"));
    let replica = serve(&shop.load(Role::Replica, "1")).await;
    // The client trusts both authorities, so only the server can refuse.
    let web = other.issue(Role::Client, "web", DAY);
    let authority = |folder: PathBuf| std::fs::read_to_string(folder.join("ca.crt")).unwrap();
    let both = authority(web.clone()) + &authority(shop.issue(Role::Client, "x", DAY));
    std::fs::write(web.join("ca.crt"), both).unwrap();
    let client = Credentials::load(web).unwrap();
    let answer = call(&client, &replica).await;
    untrusted(answer, "refuses this process's certificate");
}

#[tokio::test]
async fn a_caller_from_another_cluster_may_do_nothing() {
    // One authority for two clusters, as a company may have it.
    let shop = Issuer::new("shop");
    let replica = serve(&shop.load(Role::Replica, "1")).await;
    let eve = Credentials::load(shop.issue_in("bank", Role::Operator, "eve", DAY)).unwrap();
    untrusted(call(&eve, &replica).await, "of the cluster bank");
    // The server does not rely on the client's check.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut accepted = shop
        .load(Role::Replica, "1")
        .accept(listener, Protocol::Http2);
    let called = tokio::spawn(async move { call(&eve, &address).await });
    let connection = futures::StreamExt::next(&mut accepted).await.unwrap();
    let caller = tonic::transport::server::Connected::connect_info(&connection.unwrap());
    let refused = triumvir_transport::check("/triumvir.v1.Cluster/Status", Some(&caller));
    assert_eq!(refused.unwrap_err().code, Code::NotPermitted);
    assert!(called.await.unwrap().is_err());
}

#[tokio::test]
async fn tls_and_clear_text_do_not_mix_by_accident() {
    let shop = Issuer::new("shop");
    let (clear, client) = (Credentials::default(), shop.load(Role::Client, "web"));
    let encrypted = serve(&shop.load(Role::Replica, "1")).await;
    untrusted(call(&clear, &encrypted).await, "");
    let open = serve(&clear).await;
    call(&clear, &open).await.unwrap();
    untrusted(call(&client, &open).await, "does not speak TLS");
    // The HTTP port explains itself, too.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let replica = shop.load(Role::Replica, "1");
    let mut accepted = replica.accept(listener, Protocol::Http1);
    tokio::spawn(async move { futures::StreamExt::next(&mut accepted).await });
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = b"GET /livez HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    assert!(answer.contains("TLS"), "{answer}");
}

#[tokio::test]
async fn a_cluster_can_be_moved_to_tls_step_by_step() {
    let shop = Issuer::new("shop");
    let (clear, moving) = (Credentials::default(), shop.optional_replica());
    let encrypted = shop.load(Role::Replica, "2");
    let old = serve(&clear).await;
    let between = serve(&moving).await;
    let new = serve(&encrypted).await;
    for (from, to) in [
        (&clear, &between),
        (&moving, &old),
        (&moving, &between),
        (&moving, &new),
        (&encrypted, &between),
    ] {
        let answer = call(from, to).await;
        answer.unwrap_or_else(|failure| panic!("{from:?}: {failure}"));
    }
}

#[tokio::test]
async fn a_peer_that_is_silent_after_its_handshake_is_disconnected() {
    let shop = Issuer::new("shop");
    let replica = serve(&shop.load(Role::Replica, "1")).await;
    let client = shop.load(Role::Client, "web");
    let target = target(&client, &replica, Expected::any(Role::Replica));
    let mut silent = target.stream().await.unwrap();
    let mut read = Vec::new();
    // The server sends its settings, and closes the connection when nothing comes.
    let ended = timeout(DEADLINE, silent.read_to_end(&mut read)).await;
    assert!(ended.is_ok(), "the connection stays open");
}

#[tokio::test]
async fn connections_end_when_their_authority_is_no_longer_trusted() {
    // Both sides trust both authorities. Then one side forgets that of the other.
    let (old, new) = (Issuer::new("shop"), Issuer::new("shop"));
    for forgets in [Role::Replica, Role::Client] {
        let folders = [
            old.issue(Role::Replica, "1", DAY),
            new.issue(Role::Client, "web", DAY),
        ];
        let authorities = folders
            .each_ref()
            .map(|folder| std::fs::read_to_string(folder.join("ca.crt")).unwrap());
        for folder in &folders {
            std::fs::write(folder.join("ca.crt"), authorities.concat()).unwrap();
        }
        let [replica, web] = folders
            .each_ref()
            .map(|folder| Credentials::load(folder).unwrap().checked_every(CHECK));
        let address = serve(&replica).await;
        let open = watch(&web, &address).await;
        let own = usize::from(forgets == Role::Client);
        std::fs::write(folders[own].join("ca.crt"), &authorities[own]).unwrap();
        ended(open).await;
    }
}

#[tokio::test]
async fn a_connection_ends_with_the_certificate_of_its_caller() {
    let shop = Issuer::new("shop");
    let replica = serve(&shop.load(Role::Replica, "1")).await;
    // Long enough to connect on a slow machine.
    let web = shop.issue(Role::Client, "web", Duration::from_secs(15));
    ended(watch(&Credentials::load(web).unwrap(), &replica).await).await;
}

/// Opens a connection with a stream of answers that does not end by itself.
async fn watch(credentials: &Credentials, address: &str) -> Streaming<HealthCheckResponse> {
    let target = target(credentials, address, Expected::any(Role::Replica));
    let mut client = HealthClient::new(target.channel());
    let watched = client.watch(HealthCheckRequest::default()).await;
    watched.unwrap().into_inner()
}

async fn ended(mut open: Streaming<HealthCheckResponse>) {
    let ended = async { while let Ok(Some(_)) = open.message().await {} };
    timeout(DEADLINE, ended).await.expect("the connection ends");
}

#[tokio::test]
async fn a_new_certificate_is_used_without_a_restart() {
    let shop = Issuer::new("shop");
    let credentials = shop.load(Role::Replica, "1").checked_every(CHECK);
    let before = credentials.ends().unwrap();
    let folder = shop.issue(Role::Replica, "1", DAY * 30);
    let renewed = || credentials.ends().unwrap() > before + DAY;
    let noticed = async {
        while !renewed() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(DEADLINE, noticed).await.unwrap();
    let replica = serve(&credentials).await;
    let client = shop.load(Role::Client, "web");
    call(&client, &replica).await.unwrap();
    // A certificate that does not fit to its key is ignored.
    let other = shop.issue(Role::Replica, "2", DAY);
    std::fs::copy(other.join("tls.crt"), folder.join("tls.crt")).unwrap();
    // Longer than the pause between two comparisons of the files.
    tokio::time::sleep(2 * CHECK).await;
    assert!(renewed());
    call(&client, &replica).await.unwrap();
}
