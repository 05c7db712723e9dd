//! URLs, logins and TLS. Each case is a further participant.

use anyhow::ensure;
use tokio::process::Command;
use triumvir_testkit::{ActiveMq, ActiveMqKind, PortLease, ProcessName};
use triumvir_tests::{Setup, run};

use super::{CONNECTED, JOBS, OTHER, QUEUE, Shop, commit, jobs, texts};

/// A connector with TLS, and one without a transformer.
pub(super) struct Connectors {
    _ports: [PortLease; 2],
}

impl Connectors {
    pub(super) async fn open(server: &ActiveMq, setup: Setup) -> anyhow::Result<(Self, Setup)> {
        for line in [
            "-genkeypair -keyalg EC -dname CN=broker -ext san=ip:127.0.0.1",
            "-exportcert -rfc -file broker.pem",
        ] {
            let mut keytool = Command::new("keytool");
            keytool
                .args(line.split(' '))
                .current_dir(server.directory());
            keytool.args(
                "-keystore broker.p12 -storepass secret -J-XX:TieredStopAtLevel=1".split(' '),
            );
            let output = keytool.output().await?;
            ensure!(output.status.success(), "{output:?}");
        }
        let options = match server.kind() {
            ActiveMqKind::Classic => "wireFormat.maxFrameSize=20000",
            ActiveMqKind::Artemis => "",
        };
        let ports = [PortLease::take()?, PortLease::take()?];
        let [tls, plain] = ports.each_ref().map(|lease| lease.address().port());
        server
            .control(&format!("listen-tls {tls} broker.p12"))
            .await?;
        server.control(&format!("listen {plain} {options}")).await?;
        let trusted = server.directory().join("broker.pem");
        let mut setup = setup
            .environment("SSL_CERT_FILE", &trusted.to_string_lossy())
            .database("tls", format!("activemqs://app:secret@127.0.0.1:{tls}"))
            .database(
                "other-name",
                format!("activemqs://app:secret@localhost:{tls}"),
            )
            .database(
                "stranger",
                format!("activemq://app:hunter2@127.0.0.1:{plain}"),
            );
        if server.kind() == ActiveMqKind::Classic {
            setup = setup
                .database("native", format!("activemq://app:secret@127.0.0.1:{plain}"))
                .database("openwire", server.jms_url().replace("tcp", "activemq"));
        }
        Ok((Self { _ports: ports }, setup))
    }

    /// TLS works, and checks the name. A wrong password or port is named. Classic's default transformer works, with a
    /// warning.
    pub(super) async fn check(&self, shop: &mut Shop) -> anyhow::Result<()> {
        let mut logged = vec![
            ("tls", CONNECTED),
            ("other-name", "not valid for name"),
            ("stranger", "refuses the user or the password"),
        ];
        if shop.is_classic() {
            logged.extend([
                ("native", "transport.transformer=jms"),
                ("native", CONNECTED),
                ("openwire", "does not speak AMQP 1.0"),
            ]);
        }
        for (name, words) in logged {
            let adapter = ProcessName::participant(name);
            shop.system.wait_logged(&adapter, words).await?;
            let log = std::fs::read_to_string(shop.system.cluster.slot(&adapter)?.log())?;
            ensure!(
                !log.contains("hunter2") && !log.contains(":secret"),
                "{log}"
            );
        }
        let order = |name| commit(&shop.system, name, texts(QUEUE, &["A"]));
        order("tls").await?;
        shop.expect(QUEUE, &["A"]).await?;
        if shop.is_classic() {
            order("native").await?;
            let received = shop.jms.receive(QUEUE, 1).await?;
            ensure!(received[0].contains_key("BytesMessage"), "{received:?}");
            // This message has one frame, so the broker's error is another than in `limits`.
            let large = texts(OTHER, &["x".repeat(20_000)]);
            shop.expect_refusal("native", large, "maxFrameSize").await?;
        }
        let log = std::fs::read_to_string(shop.system.cluster.slot(&jobs())?.log())?;
        ensure!(
            !log.contains("transformer") && !log.contains("arrive twice"),
            "{log}"
        );
        // They would go on trying.
        for name in ["other-name", "stranger"] {
            crate::databases::copies::steps::retire(
                &mut shop.system,
                &ProcessName::participant(name),
            )
            .await?;
        }
        Ok(())
    }
}

/// Proves: the URL for Java clients is refused at once, with a hint and without its password.
#[tokio::test]
async fn the_url_for_java_clients_is_refused() -> anyhow::Result<()> {
    let line = ["participant", "activemq", "--name", JOBS, "--url"];
    let refused = run(&[&line[..], &["failover:(tcp://app:hunter2@127.0.0.1:1)"]].concat()).await?;
    ensure!(
        refused.status == Some(2) && refused.stderr.contains("amqp://HOST:5672"),
        "{refused:?}"
    );
    ensure!(!format!("{refused:?}").contains("hunter2"), "{refused:?}");
    Ok(())
}
