//! Receivers of webhooks as a participant.

pub(super) mod receiver;

use std::time::Duration;

use anyhow::ensure;
use tokio::time::Instant;
use triumvir_client::{publish, publish_bytes, tombstone};
use triumvir_testkit::Postgres;
use triumvir_tests::Setup;

use self::receiver::Receiver;
use super::adapter::Adapter;
use super::nats::EVENTS;

const SECRET: &str = "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";
const OTHER_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const OK: &str = "200 OK";

/// An adapter with the receivers `billing` and `chat`.
struct Shop {
    adapter: Adapter,
    billing: Receiver,
    chat: Receiver,
}

impl Shop {
    async fn open(call_timeout: &str, flags: &[&str]) -> anyhow::Result<Self> {
        let (billing, chat) = (Receiver::start().await?, Receiver::start().await?);
        let url = format!(
            "webhook:billing=http://{}/hooks?a=b,chat=http://{}/",
            billing.address, chat.address
        );
        let own = ["--secret", SECRET, "--call-timeout", call_timeout];
        let setup = Setup::new().one_replica();
        let adapter =
            Adapter::start(setup.args_of(EVENTS, &[&own[..], flags].concat()), url).await?;
        Ok(Self {
            adapter,
            billing,
            chat,
        })
    }

    /// Waits until the outbox is empty, and checks that there was no further request.
    async fn end(&self) -> anyhow::Result<()> {
        self.adapter.drain().await?;
        ensure!(self.billing.is_idle() && self.chat.is_idle());
        Ok(())
    }
}

/// Proves: a request has the content and the headers of its message, and the signature of its receiver. No message chooses
/// where it goes, and neither does a receiver.
#[tokio::test(flavor = "multi_thread")]
async fn requests_are_signed_and_go_only_to_named_receivers() -> anyhow::Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, OTHER_SECRET)?;
    let secrets = format!("chat={}", file.path().display());
    let mut shop = Shop::open("1h", &["--secret-files", &secrets]).await?;
    let messages = [
        publish("billing", r#"{"item":"bücher"}"#).header("Kind", "book"),
        publish("chat", "hello").key("k"),
        publish_bytes("chat", [0, 255]).key("k"),
    ];
    let txn = shop.adapter.publish(&messages).await?;

    let text = shop.chat.expect("hello").await?;
    ensure!(text.is_signed_with(OTHER_SECRET).await? && !text.is_signed_with(SECRET).await?);
    ensure!(text.headers["content-type"].starts_with("text/plain"));
    text.answer("202 Accepted").await?;
    let bytes = shop.chat.next().await?;
    ensure!(bytes.body == [0, 255], "{bytes:?}");
    bytes.answer(OK).await?;

    let elsewhere = format!("http://{}/", shop.chat.address);
    let redirect = format!("307 Temporary Redirect\r\nlocation: {elsewhere}");
    for answer in [redirect.as_str(), OK] {
        let json = shop.billing.expect(r#"{"item":"bücher"}"#).await?;
        ensure!(json.line == "POST /hooks?a=b HTTP/1.1", "{json:?}");
        ensure!(json.headers["webhook-id"] == format!("{txn}/events/1"));
        ensure!(json.headers["content-type"] == "application/json");
        ensure!(json.headers["kind"] == "book" && json.is_signed_with(SECRET).await?);
        json.answer(answer).await?;
    }
    for (message, words) in [
        (publish(&elsewhere, "1"), "only billing, chat"),
        (publish("chat", "1").header("Host", "a"), "reserved"),
        (publish("chat", "1").header("Webhook-Id", "a"), "reserved"),
        (publish("chat", "1").header("a", "1\r\nb: 2"), "not allow"),
        (tombstone("chat", "k"), "`tombstone`"),
    ] {
        shop.adapter.expect_refused(message, words).await?;
    }
    shop.end().await
}

/// Proves: requests go through the proxy of the environment, and carry a user agent, a token and a signature for each secret.
/// Both files are read again.
#[tokio::test(flavor = "multi_thread")]
async fn requests_pass_a_proxy_with_a_token_and_two_signatures() -> anyhow::Result<()> {
    let (mut proxy, directory) = (Receiver::start().await?, tempfile::tempdir()?);
    let [secret, token] = ["secret", "token"].map(|name| directory.path().join(name));
    std::fs::write(&secret, SECRET)?;
    std::fs::write(&token, "first\n")?;
    let (secret_file, tokens) = (
        secret.display().to_string(),
        format!("far={}", token.display()),
    );
    let setup = Setup::new()
        .one_replica()
        .environment("HTTP_PROXY", &format!("http://{}", proxy.address))
        .environment("NO_PROXY", "")
        .args_of(
            EVENTS,
            &[
                "--secret-file",
                &secret_file,
                "--bearer-token-files",
                &tokens,
            ],
        );
    let adapter = Adapter::start(setup, "webhook:far=http://far.invalid/in".to_owned()).await?;
    std::fs::write(&secret, format!("\u{feff}{OTHER_SECRET}\r\n{SECRET}\r\n"))?;
    std::fs::write(&token, "second\r\n")?;
    adapter.publish(&[publish("far", "1")]).await?;
    let request = proxy.expect("1").await?;
    ensure!(
        request.line == "POST http://far.invalid/in HTTP/1.1",
        "{request:?}"
    );
    ensure!(request.headers["user-agent"].starts_with("Triumvir/"));
    ensure!(request.headers["authorization"] == "Bearer second");
    ensure!(request.is_signed_with(SECRET).await? && request.is_signed_with(OTHER_SECRET).await?);
    request.answer(OK).await?;
    adapter.drain().await
}

/// Proves: a receiver that takes nothing cannot fill the room of the others, and the retries of its messages end.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_receiver_leaves_room_for_the_others() -> anyhow::Result<()> {
    let flags = ["--outbox-bytes-max", "10000", "--retry-for", "1s"];
    let mut shop = Shop::open("300ms", &flags).await?;
    let large = |to| publish(to, "x".repeat(3000));
    for _ in 0..2 {
        shop.adapter.publish(&[large("billing")]).await?;
    }
    shop.adapter
        .wait_listed("the retries to billing have ended")
        .await?;
    shop.adapter
        .expect_refused(large("billing"), "kept for other receivers")
        .await?;
    shop.adapter.publish(&[large("chat")]).await?;
    shop.chat.next().await.map(drop)
}

/// Proves each scenario below.
#[tokio::test(flavor = "multi_thread")]
async fn only_what_must_wait_waits() -> anyhow::Result<()> {
    let mut shop = Shop::open("1h", &["--in-flight-max", "2"]).await?;
    a_slow_receiver_delays_no_other(&mut shop).await?;
    a_refused_message_delays_only_its_key(&mut shop).await?;
    retry_after_delays_all_of_its_receiver(&mut shop).await?;
    a_crash_repeats_only_the_last_message_of_a_key(&mut shop).await
}

/// Proves: the same holds with the journal in a database.
#[tokio::test(flavor = "multi_thread")]
async fn a_copy_goes_on_after_a_crash() -> anyhow::Result<()> {
    let database = Postgres::start(&[]).await?;
    let mut shop = Shop::open("1h", &["--journal", &database.url("postgres")]).await?;
    a_refused_message_delays_only_its_key(&mut shop).await?;
    a_crash_repeats_only_the_last_message_of_a_key(&mut shop).await
}

/// Proves: a request without an answer is repeated, and an operator sees why.
#[tokio::test(flavor = "multi_thread")]
async fn a_silent_receiver_gets_the_message_again() -> anyhow::Result<()> {
    let mut shop = Shop::open("300ms", &[]).await?;
    shop.adapter.publish(&[publish("chat", "1")]).await?;
    let (first, second) = (shop.chat.expect("1").await?, shop.chat.expect("1").await?);
    ensure!(first.headers["webhook-id"] == second.headers["webhook-id"]);
    shop.adapter.wait_listed("no answer within 300ms").await
}

async fn a_slow_receiver_delays_no_other(shop: &mut Shop) -> anyhow::Result<()> {
    let slow = vec![publish("billing", "slow"); 3];
    shop.adapter.publish(&slow).await?;
    let held = [shop.billing.next().await?, shop.billing.next().await?];
    for data in ["1", "2", "3"] {
        shop.adapter.publish(&[publish("chat", data)]).await?;
        shop.chat.expect(data).await?.answer(OK).await?;
    }
    ensure!(shop.billing.is_idle(), "it has more than two requests");
    for request in held {
        request.answer(OK).await?;
    }
    shop.billing.next().await?.answer(OK).await?;
    shop.end().await
}

/// In the end, an operator drops it.
async fn a_refused_message_delays_only_its_key(shop: &mut Shop) -> anyhow::Result<()> {
    let message = |data: &str| publish("billing", data).key(&data[..1]);
    let refused = shop.adapter.publish(&[message("a1")]).await?;
    let later = ["a2", "b1", "a3", "b2"].map(message);
    shop.adapter.publish(&later).await?;
    let (mut refusals, mut others) = (0, Vec::new());
    while refusals < 3 || others.len() < 2 {
        let request = shop.billing.next().await?;
        if request.body == b"a1" {
            refusals += 1;
            request.answer("422 Unprocessable Entity").await?;
        } else {
            others.push(String::from_utf8(request.body.clone())?);
            request.answer(OK).await?;
        }
    }
    ensure!(others == ["b1", "b2"], "{others:?}");
    shop.adapter.wait_listed("answered 422").await?;
    // It is in no batch, so this would drop it.
    let settled = shop
        .adapter
        .system
        .settle(EVENTS, refused, "undelivered")
        .await?;
    ensure!(settled.stderr.contains("no batch in doubt"), "{settled:?}");
    shop.adapter.settle(refused, "aborted").await?;
    for data in ["a2", "a3"] {
        let mut request = shop.billing.next().await?;
        // It may have been on its way when it was dropped.
        if data == "a2" && request.body == b"a1" {
            request.answer(OK).await?;
            request = shop.billing.next().await?;
        }
        ensure!(request.body == data.as_bytes(), "{request:?}");
        request.answer(OK).await?;
    }
    shop.end().await
}

async fn retry_after_delays_all_of_its_receiver(shop: &mut Shop) -> anyhow::Result<()> {
    let message = [publish("billing", "1")];
    shop.adapter.publish(&message).await?;
    let (request, asked) = (shop.billing.next().await?, Instant::now());
    request
        .answer("429 Too Many Requests\r\nretry-after: 3")
        .await?;
    shop.adapter.wait_listed("answered 429").await?;
    shop.adapter.publish(&message).await?;
    for _ in 0..2 {
        let request = shop.billing.next().await?;
        ensure!(request.arrived - asked >= Duration::from_secs(3));
        request.answer(OK).await?;
    }
    shop.end().await
}

async fn a_crash_repeats_only_the_last_message_of_a_key(shop: &mut Shop) -> anyhow::Result<()> {
    let step = "messages::before-confirmed-forced=1*off->return(kill)";
    shop.adapter.restart(step).await?;
    let messages = ["1", "2", "3"].map(|data| publish("chat", data).key("k"));
    let txn = shop.adapter.publish(&messages).await?;
    for (place, data) in ["1", "2", "2", "3"].into_iter().enumerate() {
        if place == 2 {
            let adapter = super::nats::events();
            shop.adapter.system.wait_killed(&adapter).await?;
            shop.adapter.restart("").await?;
        }
        let request = shop.chat.expect(data).await?;
        ensure!(request.headers["webhook-id"] == format!("{txn}/events/{data}"));
        request.answer(OK).await?;
    }
    shop.end().await
}
