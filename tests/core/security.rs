//! An encrypted cluster: who may do what, certificates that end, and the move from clear text to TLS.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::process::Command;
use tonic::transport::Channel;
use triumvir_client::{Client, Credentials, draw_txn, put};
use triumvir_testkit::{Encryption, ProcessName};
use triumvir_tests::{
    FIRST, Load, PARTICIPANTS, Raw, Setup, System, orders, refused, replicas, run, stock,
};
use triumvir_transport::{Expected, Role, Timeouts};
use triumvir_wire::v1::participants_client::ParticipantsClient;
use triumvir_wire::v1::peers_client::PeersClient;
use triumvir_wire::v1::replication_client::ReplicationClient;
use triumvir_wire::v1::transactions_client::TransactionsClient;
use triumvir_wire::versions::Versions;
use triumvir_wire::{Applied, Code, Failure, ids, v1};

/// The deadline of one call.
const DEADLINE: Duration = Duration::from_secs(60);
/// How long the certificate that ends during a test is valid: long enough to restart a participant.
const SHORT: Duration = Duration::from_secs(30);

/// A channel to `process` with the certificate of somebody.
fn channel(
    system: &System,
    process: &ProcessName,
    role: Role,
    name: &str,
) -> anyhow::Result<Channel> {
    let credentials = Credentials::load(system.cluster.issue(role, name)?)?;
    let expected = match process {
        ProcessName::Replica(_) => Expected::any(Role::Replica),
        ProcessName::Participant(_) => Expected::any(Role::Participant),
    };
    let address = system.cluster.slot(process)?.address().to_string();
    let target = credentials.target(&address, expected, Timeouts::default())?;
    Ok(target.channel())
}

/// Every gRPC method of Triumvir.
fn methods() -> anyhow::Result<Vec<String>> {
    let mut methods = Vec::new();
    for file in FileDescriptorSet::decode(triumvir_wire::DESCRIPTORS)?.file {
        for service in &file.service {
            let name = format!("/{}.{}", file.package(), service.name());
            let own = service.method.iter();
            methods.extend(own.map(|method| format!("{name}/{}", method.name())));
        }
    }
    Ok(methods)
}

/// Proves: every method of every process refuses every role that the table of permissions does not
/// name, before it looks at the message.
#[tokio::test(flavor = "multi_thread")]
async fn every_method_refuses_the_wrong_roles() -> anyhow::Result<()> {
    let system = System::start().await?;
    let mut refusals = 0;
    for process in [FIRST, stock()] {
        for (role, name) in [
            (Role::Replica, "2"),
            (Role::Participant, "orders"),
            (Role::Client, "web"),
            (Role::Operator, "alice"),
            (Role::Viewer, "vera"),
        ] {
            let channel = channel(&system, &process, role, name)?;
            for method in methods()? {
                let mut client = tonic::client::Grpc::new(channel.clone());
                client.ready().await?;
                // This is no valid message, so no call has an effect.
                let mut request = tonic::Request::new(Bytes::from_static(&[0xff; 12]));
                request.set_timeout(DEADLINE);
                let answer = client.unary(request, method.parse()?, Raw).await;
                let status = answer
                    .err()
                    .with_context(|| format!("{method} accepts it"))?;
                let refused = Failure::from_status(&status).code == Code::NotPermitted;
                let allowed = triumvir_transport::allowed(&method).contains(&role);
                ensure!(
                    refused != allowed,
                    "{role} at {process}, {method}: {status:?}"
                );
                refusals += usize::from(refused);
            }
        }
    }
    ensure!(refusals > 100, "only {refusals} refusals");
    system.check_commit().await
}

/// Proves: with a good certificate, a participant and a replica still cannot act under another name.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_acts_under_another_name() -> anyhow::Result<()> {
    let system = System::start().await?;
    let cluster = "testkit".to_owned();
    let versions: Option<v1::VersionRange> = Some(Versions::supported().into());
    let as_stock = channel(&system, &FIRST, Role::Participant, "stock")?;
    let register = v1::RegisterRequest {
        versions,
        cluster: cluster.clone(),
        name: "orders".to_owned(),
        disk: ids::number_bytes(7),
        nonce: ids::number_bytes(8),
        address: "127.0.0.1:9".to_owned(),
        replace: true,
        ..v1::RegisterRequest::default()
    };
    let mut participants = ParticipantsClient::new(as_stock);
    // Any replica refuses, whether it leads or would forward the call.
    let answer = participants.register(register).await;
    refused(answer, Code::NotPermitted, Applied::NotApplied)?;
    let hello = v1::ParticipantHello {
        versions,
        cluster: cluster.clone(),
        participant: 1,
        incarnation: 1,
        disk: ids::number_bytes(7),
        program: String::new(),
        ..Default::default()
    };
    let name = system.cluster.status(&FIRST).await?.participants;
    let first = name.iter().find(|known| known.participant == 1);
    let other = match first.context("no participant 1")?.name.as_str() {
        "stock" => "orders",
        _ => "stock",
    };
    let frame = v1::ParticipantFrame {
        hello: Some(hello),
        ..v1::ParticipantFrame::default()
    };
    let mut session = ParticipantsClient::new(channel(&system, &FIRST, Role::Participant, other)?);
    let answer = session.session(futures::stream::iter([frame])).await;
    refused(answer.map(drop), Code::NotPermitted, Applied::NotApplied)?;
    let peer = v1::PeerFrame {
        hello: Some(v1::PeerHello {
            versions,
            cluster: cluster.clone(),
            participant: 1,
        }),
        ..v1::PeerFrame::default()
    };
    let mut peers = PeersClient::new(channel(&system, &stock(), Role::Participant, "payments")?);
    let answer = peers.exchange(futures::stream::iter([peer])).await;
    refused(answer.map(drop), Code::NotPermitted, Applied::NotApplied)?;
    let vote = v1::RaftVoteRequest {
        envelope: Some(v1::ReplicaEnvelope {
            format: 1,
            cluster,
            from_replica: 2,
            to_replica: 1,
            ..v1::ReplicaEnvelope::default()
        }),
        ..v1::RaftVoteRequest::default()
    };
    let mut raft = ReplicationClient::new(channel(&system, &FIRST, Role::Replica, "3")?);
    refused(
        raft.vote(vote).await,
        Code::NotPermitted,
        Applied::NotApplied,
    )?;
    system.check_commit().await
}

/// Proves: a command without a certificate is told so at once, and nothing is applied. A process does
/// not open its ports to other machines without a certificate, nor with that of another process.
#[tokio::test(flavor = "multi_thread")]
async fn missing_and_wrong_certificates_are_explained() -> anyhow::Result<()> {
    let system = System::start().await?;
    let addresses = system.cluster.addresses();
    let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
    let list = addresses.join(",");
    let line = [
        "commit",
        "--at",
        "orders",
        "put:a=b",
        "--timeout",
        "3s",
        "--replicas",
        &list,
    ];
    let error = run(&line)
        .await?
        .expect_error(5, "TV0054", Some("not-applied"))?;
    ensure!(error.message.contains("--tls"), "{error:?}");

    let folder = system
        .cluster
        .folder()
        .join("outsider")
        .display()
        .to_string();
    let own = system
        .cluster
        .issue(Role::Participant, "stock")?
        .display()
        .to_string();
    let participant = [
        "participant",
        "kv",
        "--name",
        "orders",
        "--cluster",
        "testkit",
    ];
    let place = ["--replicas", &list, "--data", &folder, "--listen"];
    let open = [
        &participant[..],
        &place,
        &["0.0.0.0:0", "--advertise", "127.0.0.1:9"],
    ]
    .concat();
    let output = run(&open).await?;
    ensure!(output.status == Some(2), "{output:?}");
    ensure!(
        output.error()?.message.contains("other machines"),
        "{output:?}"
    );
    let wrong = [&participant[..], &place, &["127.0.0.1:0", "--tls", &own]].concat();
    let output = run(&wrong).await?;
    ensure!(output.status == Some(2), "{output:?}");
    ensure!(
        output.error()?.message.contains("participant/stock"),
        "{output:?}"
    );
    system.check_commit().await
}

/// Proves: another implementation of TLS can use the HTTP port with a certificate, and only with one. The
/// role limits what it may do there.
#[tokio::test(flavor = "multi_thread")]
async fn python_commits_over_https() -> anyhow::Result<()> {
    let system = System::start().await?;
    let own = system.cluster.issue(Role::Client, "web")?;
    let address = system.cluster.slot(&FIRST)?.https_address();
    let script = "
import http.client, json, ssl, sys
host, port, folder = sys.argv[1:]
def call(method, path, certificate=True):
    context = ssl.create_default_context(cafile=folder + '/ca.crt')
    if certificate:
        context.load_cert_chain(folder + '/tls.crt', folder + '/tls.key')
    connection = http.client.HTTPSConnection(host, int(port), context=context, timeout=60)
    connection.request(method, '/v1/transactions' + path)
    answer = connection.getresponse()
    return answer.status, json.loads(answer.read())
status, begun = call('POST', '')
assert status == 200 and begun['id'], (status, begun)
status, problem = call('GET', '')
assert status == 403 and problem['code'] == 'TV0053', (status, problem)
try:
    print(call('POST', '', certificate=False))
except (ssl.SSLError, ConnectionError) as error:
    print('refused', error)
else:
    sys.exit('accepted without a certificate')
";
    let mut python = Command::new("python3");
    let host = address.ip().to_string();
    python.args(["-c", script, &host, &address.port().to_string()]);
    let output = python.arg(own).stdin(Stdio::null()).output().await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Proves: a participant whose certificate is renewed in time goes on without a restart. Its connections
/// with the old certificate end, and no commit fails.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_renewed_and_the_old_one_ends_under_load() -> anyhow::Result<()> {
    let setup = Setup::new().participants_with(&["--tls-check-interval", "200ms"]);
    let mut system = System::start_with(setup).await?;
    let stock = stock();
    system.cluster.terminate(&stock)?;
    system.cluster.wait_exit(&stock).await?;
    // Only the start lies between the two renewals, so that the second one is in time.
    system.cluster.renew(Role::Participant, "stock", SHORT)?;
    system.cluster.restart(&stock)?;
    system.cluster.wait_ready().await?;
    let load = Load::start_some(&system.client, 2);
    let valid = Duration::from_secs(86400);
    system.cluster.renew(Role::Participant, "stock", valid)?;
    load.wait_progress(&mut system).await?;
    let log = system.cluster.slot(&stock)?.log().to_owned();
    let waited_for = "the connections with the old certificate to end";
    let probe = async |_: &mut triumvir_testkit::Cluster| {
        let log = std::fs::read_to_string(&log).map_err(|error| error.to_string())?;
        let renewed = log
            .find("using the new certificate")
            .ok_or("not renewed yet")?;
        match log[renewed..].matches("session up").count() {
            3.. => Ok(()),
            count => Err(format!("{count} new sessions")),
        }
    };
    system.cluster.wait_until(waited_for, probe).await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await
}

/// Proves: a running cluster is moved from clear text to TLS by restarting each process twice. No commit
/// fails, and afterwards clear text is refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_running_cluster_is_moved_to_tls() -> anyhow::Result<()> {
    let setup = Setup::new().without_encryption();
    let mut system = System::start_with(setup).await?;
    let clear_text = system.client.clone();
    let processes = || replicas().into_iter().chain([orders(), stock()]);
    for encryption in [Encryption::Optional, Encryption::Required] {
        system.cluster.set_encryption(encryption);
        let load = Load::start(&system.client);
        for process in processes() {
            load.wait_progress(&mut system).await?;
            system.cluster.terminate(&process)?;
            system.cluster.wait_exit(&process).await?;
            system.cluster.restart(&process)?;
            system.cluster.wait_ready().await?;
        }
        load.wait_progress(&mut system).await?;
        load.finish().await?;
        // From now on the applications use their certificates.
        let addresses = system.cluster.addresses().into_iter();
        system.client = Client::builder()
            .replicas(addresses.map(|address| address.to_string()))
            .credentials(system.cluster.credentials())
            .timeout(DEADLINE)
            .build()?;
    }
    let late = clear_text
        .with_timeout(Duration::from_secs(3))
        .transaction();
    let error = late
        .at("orders", put("late", 1))
        .commit()
        .await
        .unwrap_err();
    ensure!(error.code() == "TV0054", "{error}");
    system.check_commit().await
}

/// What the log says about operators, oldest first: who, and what.
async fn audit(system: &System) -> anyhow::Result<Vec<(String, String)>> {
    let output = system.run(&["cluster", "audit"]).await?;
    ensure!(output.status == Some(0), "{output:?}");
    let listing: serde_json::Value = serde_json::from_str(&output.stdout)?;
    let entries = listing["entries"].as_array().context("no entries")?;
    let entry = |entry: &serde_json::Value| {
        let text = |field: &str| entry[field].as_str().unwrap_or_default().to_owned();
        (text("by"), text("action"))
    };
    Ok(entries.iter().map(entry).collect())
}

/// Proves: what operators ask for is in the replicated log when they get their answer, with the name in their
/// certificate, also if a follower has forwarded the call. Applications' aborts are not recorded.
#[tokio::test(flavor = "multi_thread")]
async fn the_log_says_what_operators_have_asked_for() -> anyhow::Result<()> {
    // A repeated call is recorded once. The setting says for how long this is so.
    let setup = Setup::new().replicas_with(&["--call-timeout", "1h"]);
    let mut system = System::start_with(setup).await?;
    let (leader, followers) = system.roles().await?;
    let ProcessName::Replica(id) = &leader else {
        anyhow::bail!("{leader} leads");
    };
    let (id, txn) = (id.to_string(), draw_txn());
    let abort = v1::AbortRequest {
        txn: ids::txn_bytes(txn),
        ..v1::AbortRequest::default()
    };
    let web = channel(&system, &leader, Role::Client, "web")?;
    TransactionsClient::new(web).abort(abort.clone()).await?;
    let alice = channel(&system, &followers[0], Role::Operator, "alice")?;
    TransactionsClient::new(alice).abort(abort).await?;
    // The leader cannot remove itself: it hands over, and the next leader gets the same call.
    for line in [
        ["cluster", "add", "4=127.0.0.1:9"],
        ["cluster", "remove", &id],
        ["participant", "drain", "orders"],
        ["participant", "resume", "orders"],
    ] {
        let output = system.run(&line).await?;
        ensure!(output.status == Some(0), "{output:?}");
    }
    let entries = audit(&system).await?;
    let by = |name: &str| format!("spiffe://testkit/{name}");
    let mut added = entries[..2].to_vec();
    added.sort();
    let participant = |name| {
        (
            by(&format!("participant/{name}")),
            format!("add participant {name}"),
        )
    };
    ensure!(added == PARTICIPANTS.map(participant), "{entries:?}");
    let testkit = by("operator/testkit");
    let expected = [
        (by("operator/alice"), format!("abort {txn}")),
        (testkit.clone(), "add replica 4 at 127.0.0.1:9".to_owned()),
        (testkit.clone(), format!("remove replica {id}")),
        (testkit.clone(), "at orders: drain".to_owned()),
        (testkit, "at orders: resume".to_owned()),
    ];
    ensure!(entries[2..] == expected, "{entries:?}");
    Ok(())
}

/// Proves: a client whose certificate names the participants that it may use can neither change nor read the others,
/// also if a follower has forwarded its commit.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_limits_a_client_to_some_participants() -> anyhow::Result<()> {
    let mut system = System::start().await?;
    let (_, followers) = system.roles().await?;
    let web = channel(&system, &followers[0], Role::Client, "web/orders")?;
    let mut web = TransactionsClient::new(web);
    let mut commit = async |participants: &[&str]| -> anyhow::Result<v1::Outcome> {
        let part = |name: &&str| v1::Part {
            participant: (*name).to_owned(),
            payload: Bytes::from_static(br#"{"operations":[{"put":{"key":"a","value":"b"}}]}"#),
        };
        let parts = participants.iter().map(part).collect();
        let request = v1::CommitRequest {
            parts,
            ..v1::CommitRequest::default()
        };
        let answer = web.commit(request).await?.into_inner();
        answer.outcome.context("no outcome")
    };
    let allowed = commit(&["orders"]).await?;
    ensure!(allowed.decision() == v1::Decision::Commit, "{allowed:?}");
    let refused = commit(&PARTICIPANTS).await?;
    let cause = refused.cause.clone().unwrap_or_default();
    ensure!(refused.decision() == v1::Decision::Abort, "{refused:?}");
    ensure!(
        cause.text.contains("not-permitted") && cause.participant == "stock",
        "{cause:?}"
    );
    ensure!(system.value("stock", "a").await?.is_none(), "it is applied");

    let folder = system.cluster.issue(Role::Client, "web/orders")?;
    let client =
        Client::builder().replicas(system.cluster.addresses().iter().map(ToString::to_string));
    let client = client.credentials(Credentials::load(folder)?).build()?;
    let read = async |name: &str| {
        let address = system
            .cluster
            .slot(&ProcessName::participant(name))?
            .address();
        anyhow::Ok(client.kv(address.to_string())?.get(["a"]).await)
    };
    ensure!(read("orders").await?.is_ok());
    let refused = read("stock").await?.unwrap_err();
    ensure!(refused.code == Code::NotPermitted, "{refused}");
    client.hold(["orders"], Duration::MAX).await?.end().await?;
    let refused = client.hold(PARTICIPANTS, Duration::MAX).await;
    let refused = refused.err().context("it may hold back commits at stock")?;
    ensure!(refused.code == Code::NotPermitted, "{refused}");
    Ok(())
}
