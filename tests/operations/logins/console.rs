//! The console in the replicas, with requests and answers that no honest browser or issuer would send.

mod logouts;
mod vendors;

use std::collections::HashMap;

use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{RequestBuilder, Response, StatusCode, Url};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use triumvir_testkit::ProcessName;
use triumvir_tests::{FIRST, Setup, wait};

use super::issuer::{Behaviour, Issuer, Key, base64, now, with};
use super::{Company, authority, https, printed, read_to_end};

const DRAIN: &str = "/console/drain/stock";
/// That of a proxy in front of the replicas. Nothing connects to it.
const ORIGIN: &str = "https://triumvir.test";

struct Console {
    company: Company,
    http: reqwest::Client,
}

/// A login that has begun: its cookie, and the query for the issuer.
struct Attempt(String, HashMap<String, String>);

/// The last cookie that `response` sets, as a browser sends it.
fn cookie(response: &Response) -> anyhow::Result<String> {
    let last = response.headers().get_all("set-cookie").iter().next_back();
    let last = last.context("no cookie")?.to_str()?;
    let (pair, attributes) = last.split_once(';').context("no attributes")?;
    ensure!(
        pair.starts_with("__Host-") && attributes.ends_with("Secure; HttpOnly; SameSite=Lax"),
        "{last}"
    );
    Ok(pair.to_owned())
}

fn location(response: &Response) -> anyhow::Result<&str> {
    ensure!(response.status() == StatusCode::SEE_OTHER, "{response:?}");
    Ok(response.headers()["location"].to_str()?)
}

async fn refused(response: Response, words: &str) -> anyhow::Result<()> {
    let (status, headers) = (response.status(), format!("{:?}", response.headers()));
    let page = response.text().await?;
    ensure!(
        status == StatusCode::FORBIDDEN && page.contains(words),
        "{words}: {status} {page}"
    );
    ensure!(!headers.contains("triumvir-session"), "{headers}");
    Ok(())
}

impl Console {
    async fn start() -> anyhow::Result<Self> {
        Self::start_with("").await
    }

    /// `more` follows the keys of the table `[console]`.
    async fn start_with(more: &str) -> anyhow::Result<Self> {
        let issuer = Issuer::start().await?;
        let (key, secret) = (
            issuer.write("key", &"k".repeat(32))?,
            issuer.write("secret", "a+b c\n")?,
        );
        let table = format!(
            "[console]\nurl = '{ORIGIN}'\nissuer = 'company'\nclient_id = 'console'\n\
             session_key_file = {key:?}\nclient_secret_file = {secret:?}\n{more}"
        );
        let mut company = Company::start_with(Setup::new(), issuer, &table).await?;
        company
            .system
            .wait_level(triumvir_wire::versions::feature_level_max())
            .await?;
        let http = https(&[&authority(&company.system)?], None)?;
        Ok(Self { company, http })
    }

    fn get(&self, replica: u64, path: &str, cookie: &str) -> anyhow::Result<RequestBuilder> {
        let url = self.company.url(&ProcessName::Replica(replica), path)?;
        Ok(self
            .http
            .get(url)
            .header("cookie", format!("other=1; {cookie}")))
    }

    fn post(&self, path: &str, cookie: &str) -> anyhow::Result<RequestBuilder> {
        let request = self.http.post(self.company.url(&FIRST, path)?);
        Ok(request
            .header("cookie", cookie)
            .form(&[("because", "a test")]))
    }

    async fn begin(&self, next: &str) -> anyhow::Result<Attempt> {
        let response = self
            .get(1, "/console/login", "")?
            .query(&[("next", next)])
            .send()
            .await?;
        let query = Url::parse(location(&response)?)?
            .query_pairs()
            .into_owned()
            .collect();
        Ok(Attempt(cookie(&response)?, query))
    }

    /// The claims of the ID token for an attempt.
    fn claims(&self, Attempt(_, query): &Attempt, name: &str, group: &str) -> Value {
        with(
            &self.company.claims(name, group),
            &json!({"aud": "console", "nonce": query["nonce"]}),
        )
    }

    /// Comes back from the issuer, to another replica.
    async fn finish(
        &self,
        Attempt(cookie, query): &Attempt,
        token: String,
        issuer: &str,
    ) -> anyhow::Result<Response> {
        self.company
            .issuer
            .served()
            .codes
            .insert("code".to_owned(), token);
        let mut query = vec![
            ("code", "code"),
            ("state", &query["state"]),
            ("iss", issuer),
        ];
        query.retain(|(_, value)| !value.is_empty());
        Ok(self
            .get(2, "/console/callback", cookie)?
            .query(&query)
            .send()
            .await?)
    }

    async fn finish_as(
        &self,
        attempt: &Attempt,
        name: &str,
        group: &str,
    ) -> anyhow::Result<Response> {
        let issuer = &self.company.issuer;
        self.finish(
            attempt,
            issuer.sign(&self.claims(attempt, name, group)),
            &issuer.url,
        )
        .await
    }

    async fn log_in(&self, name: &str, group: &str) -> anyhow::Result<String> {
        cookie(&self.finish_as(&self.begin("").await?, name, group).await?)
    }

    async fn wait_page(&self, path: &str, session: &str, words: &str) -> anyhow::Result<String> {
        wait(&format!("{path} to say {words}"), async || {
            let page = self.get(1, path, session)?.send().await?.text().await?;
            Ok(if page.contains(words) {
                Ok(page)
            } else {
                Err(page)
            })
        })
        .await
    }
}

/// Proves: a login uses the code flow with PKCE, a state and a nonce. It leads to no other site, and strangers who begin
/// many do not reach the issuer.
#[tokio::test(flavor = "multi_thread")]
async fn a_login_uses_the_code_flow_and_leads_back_to_its_page() -> anyhow::Result<()> {
    let console = Console::start().await?;
    let issuer = &console.company.issuer;
    let first = console
        .get(3, "/console/sagas?kind=order", "")?
        .send()
        .await?;
    ensure!(
        location(&first)?
            == format!("{ORIGIN}/console/login?next=%2Fconsole%2Fsagas%3Fkind%3Dorder")
    );
    let (attempt, other) = (
        console.begin("/console/sagas?kind=order").await?,
        console.begin("").await?,
    );
    let query = &attempt.1;
    ensure!(
        query["response_type"] == "code" && query["code_challenge_method"] == "S256",
        "{query:?}"
    );
    ensure!(
        query["redirect_uri"] == format!("{ORIGIN}/console/callback"),
        "{query:?}"
    );
    ensure!(
        ["state", "nonce", "code_challenge"]
            .iter()
            .all(|name| query[*name] != other.1[*name])
    );

    let done = console.finish_as(&attempt, "alice", "dba").await?;
    ensure!(location(&done)? == format!("{ORIGIN}/console/sagas?kind=order"));
    let (secret, form) = issuer.served().redeemed.clone();
    ensure!(
        secret == format!("Basic {}", STANDARD.encode("console:a%2Bb+c")),
        "{secret}"
    );
    let verifier = form
        .split('&')
        .find_map(|pair| pair.strip_prefix("code_verifier="));
    ensure!(
        base64(digest(&SHA256, verifier.context("no verifier")?.as_bytes()))
            == query["code_challenge"]
    );
    for next in [
        "https://other.test/console/",
        "//other.test",
        "@other.test",
        ".other.test/console/",
    ] {
        let done = console
            .finish_as(&console.begin(next).await?, "alice", "dba")
            .await?;
        ensure!(location(&done)? == format!("{ORIGIN}/console/"), "{next}");
    }
    let asked = issuer.served().paths.len();
    let began = std::time::Instant::now();
    for _ in 0..50 {
        console.begin("").await?;
    }
    let asked = (issuer.served().paths.len() - asked) as u64;
    ensure!(
        asked <= 8 * (1 + began.elapsed().as_secs() / 60),
        "each login asks the issuer: {asked}"
    );
    Ok(())
}

/// Proves: a login needs an ID token that the issuer has made for it. Such a token is no access token.
#[tokio::test(flavor = "multi_thread")]
async fn a_login_ends_only_with_its_own_id_token() -> anyhow::Result<()> {
    let console = Console::start().await?;
    let issuer = &console.company.issuer;
    let (attempt, other) = (console.begin("").await?, console.begin("").await?);
    let good = console.claims(&attempt, "alice", "dba");
    let changed = |changes| issuer.sign(&with(&good, &changes));
    for (token, words) in [
        (changed(json!({"nonce": other.1["nonce"]})), "another login"),
        (changed(json!({"nonce": null})), "another login"),
        (
            changed(json!({"aud": ["console", "wiki"], "azp": "wiki"})),
            "another login",
        ),
        (
            changed(json!({"aud": ["console", "wiki"]})),
            "another login",
        ),
        (changed(json!({"aud": "triumvir"})), "not for the audience"),
        (
            changed(json!({"iss": "https://other.test"})),
            "another issuer",
        ),
        (changed(json!({"exp": now() - 60})), "expired"),
        (Key::new("first").sign(&Value::Null, &good), "signature"),
        (changed(json!({"groups": ["sales"]})), "o rule"),
        (
            changed(json!({"groups": ["shop"]})),
            "operators and viewers",
        ),
    ] {
        refused(console.finish(&attempt, token, &issuer.url).await?, words).await?;
    }
    let (status, _) = console.company.call(&FIRST, &issuer.sign(&good)).await?;
    ensure!(
        status == StatusCode::UNAUTHORIZED,
        "an ID token passes as an access token"
    );
    Ok(())
}

/// Proves: a login ends only in the browser that has begun it, and with an answer of its issuer.
#[tokio::test(flavor = "multi_thread")]
async fn a_login_ends_only_where_it_has_begun() -> anyhow::Result<()> {
    let console = Console::start().await?;
    let issuer = &console.company.issuer;
    let (attempt, other) = (console.begin("").await?, console.begin("").await?);
    let (query, good) = (&attempt.1, console.claims(&attempt, "alice", "dba"));
    for named in ["https://other.test", ""] {
        refused(
            console.finish(&attempt, issuer.sign(&good), named).await?,
            "configured issuer",
        )
        .await?;
    }
    let denied = [
        ("error", "<b>access_denied"),
        ("state", &query["state"]),
        ("iss", &issuer.url),
    ];
    let denied = console
        .get(2, "/console/callback", &attempt.0)?
        .query(&denied);
    refused(denied.send().await?, "&#60;b&#62;access_denied").await?;
    let swapped = format!(
        "{}={}",
        attempt.0.split_once('=').unwrap().0,
        other.0.split_once('=').unwrap().1
    );
    for cookie in [String::new(), other.0.clone(), swapped] {
        let foreign = Attempt(cookie, query.clone());
        refused(
            console.finish_as(&foreign, "alice", "dba").await?,
            "not begun in this browser",
        )
        .await?;
    }
    Ok(())
}

/// Proves: the cookies of unfinished logins do not grow beyond what a proxy accepts, and the latest ones stay.
#[tokio::test(flavor = "multi_thread")]
async fn a_login_removes_the_oldest_of_many_attempts() -> anyhow::Result<()> {
    let (console, mut jar) = (Console::start().await?, Vec::<String>::new());
    for round in 0..25 {
        let request = console.get(1, "/console/login", &jar.join("; "))?;
        let (response, latest) = (request.send().await?, jar.last().cloned());
        for set in response.headers().get_all("set-cookie") {
            let name = set.to_str()?.split_once("=; Max-Age=0");
            jar.retain(|pair| name.is_none_or(|(name, _)| !pair.starts_with(name)));
        }
        ensure!(jar.last() == latest.as_ref(), "round {round}");
        jar.push(cookie(&response)?);
    }
    ensure!(jar.concat().len() < 5000 && jar.len() > 4, "{jar:?}");
    Ok(())
}

/// Proves: an action needs an operator's session and a page of the console. A session does not count for the API.
#[tokio::test(flavor = "multi_thread")]
async fn only_an_operator_acts_and_only_from_the_pages_of_the_console() -> anyhow::Result<()> {
    let console = Console::start().await?;
    let system = &console.company.system;
    let (alice, vera) = (
        console.log_in("alice", "dba").await?,
        console.log_in("vera", "support").await?,
    );
    let forged = format!(
        "{}.{}",
        alice.split_once('.').unwrap().0,
        vera.split_once('.').unwrap().1
    );
    for (cookie, origin, words) in [
        (
            &*alice,
            Some("https://wiki.triumvir.test"),
            "not come from a page",
        ),
        (&alice, Some("null"), "not come from a page"),
        (&alice, None, "not come from a page"),
        ("", Some(ORIGIN), "session has ended"),
        (&forged, Some(ORIGIN), "session has ended"),
    ] {
        let request = console.post(DRAIN, cookie)?;
        let request = origin
            .into_iter()
            .fold(request, |request, origin| request.header("origin", origin));
        refused(request.send().await?, words).await?;
    }
    console
        .wait_page("/console/members", &vera, "stock")
        .await?;
    ensure!(
        !console
            .wait_page(DRAIN, &vera, "Only an operator")
            .await?
            .contains("Drain stock")
    );
    let tried = console
        .post(DRAIN, &vera)?
        .header("origin", ORIGIN)
        .send()
        .await?;
    ensure!(tried.text().await?.contains("TV0053"));
    ensure!(
        system
            .client
            .audit()
            .await?
            .iter()
            .all(|one| !one.action.contains("drain"))
    );
    ensure!(
        console
            .get(1, "/v1/cluster", &alice)?
            .send()
            .await?
            .status()
            == StatusCode::UNAUTHORIZED
    );
    Ok(())
}

/// Proves: a session counts at every replica, also while the issuer is down, and ends with the person's revocation. The
/// audit log has the person's name, which stays text.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_outlasts_the_issuer_and_ends_with_a_revocation() -> anyhow::Result<()> {
    const NAME: &str = "<img src=x onerror=alert(1)>";
    let console = Console::start().await?;
    let (system, alice) = (&console.company.system, console.log_in(NAME, "dba").await?);
    console.company.issuer.served().behaviour = Behaviour::Hangs;
    console.wait_page(DRAIN, &alice, "Drain stock").await?;
    let done = console
        .post(DRAIN, &alice)?
        .header("origin", ORIGIN)
        .send()
        .await?;
    ensure!(location(&done)? == "/console/members");
    let policy = done.headers()["content-security-policy"].to_str()?;
    ensure!(policy.contains("frame-ancestors 'none'") && policy.contains("script-src 'self'"));
    let page = console
        .wait_page("/console/audit", &alice, "stock: drain")
        .await?;
    ensure!(
        page.contains("onerror=alert(1)") && !page.contains("<img"),
        "{page}"
    );

    let live = console.get(3, "/console/?live", &alice)?.send().await?;
    printed(
        system
            .run(&["--timeout", "90s", "access", "revoke", NAME])
            .await?,
    )?;
    read_to_end(live).await?;
    refused(
        console.get(3, "/console/", &alice)?.send().await?,
        "revoked",
    )
    .await?;

    // A stolen cookie does not come back with the person.
    console.company.issuer.served().behaviour = Behaviour::Answers;
    printed(
        system
            .run(&["--timeout", "90s", "access", "allow", NAME])
            .await?,
    )?;
    let again = wait("a new login", async || {
        Ok(console.log_in(NAME, "dba").await)
    })
    .await?;
    console
        .wait_page("/console/", &again, "with the role operator")
        .await?;
    ensure!(console.get(1, "/console/", &alice)?.send().await?.status() == StatusCode::SEE_OTHER);
    Ok(())
}

/// Proves: while new rules are rolled out, a session counts at every replica, unless its own rule is gone.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_only_with_its_own_rule() -> anyhow::Result<()> {
    let mut console = Console::start().await?;
    let vera = console.log_in("vera", "support").await?;
    let file = console.company.issuer.folder.path().join("server.toml");
    std::fs::write(
        &file,
        std::fs::read_to_string(&file)?.replace("support", "helpdesk"),
    )?;
    console.company.system.cluster.kill(&FIRST).await?;
    console.company.system.restart_missing().await?;
    let alice = console.log_in("alice", "dba").await?;
    for (session, replica, status) in [
        (&alice, 1, StatusCode::OK),
        (&alice, 3, StatusCode::OK),
        (&vera, 1, StatusCode::SEE_OTHER),
        (&vera, 3, StatusCode::OK),
    ] {
        let page = console.get(replica, "/console/", session)?.send().await?;
        ensure!(page.status() == status, "{page:?}");
    }
    Ok(())
}
