//! Serves the pages in a replica, to people who have logged in at an issuer.
//!
//! The replica asks the cluster on the person's behalf, so the table of permissions applies to every call, and the audit
//! log has the person's name. The cookie counts only here, and never for the HTTP API.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use askama::Template;
use axum::Router;
use axum::body::Body;
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, Uri, header};
use axum::response::{AppendHeaders, IntoResponse as _, Redirect, Response};
use axum::routing::{any, get};
use futures::StreamExt as _;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use triumvir_client::{Client, Credentials};
use triumvir_login::{BrowserLogin, Callback, Session};
use triumvir_transport::{Caller, Identity, Proof, Role};
use triumvir_wire::v1;

use crate::cards::capital;
use crate::site::{self, Site};
use crate::source::Source;

const BASE: &str = "/console";
/// With this prefix, browsers let no other host set a cookie, not even one of the same domain.
const SESSION: &str = "__Host-triumvir-session";
/// The ID token, for an issuer that needs it at the logout. It proves nothing here.
const HINT: &str = "__Host-triumvir-logout";
/// Each attempt has its own cookie, because several tabs may log in at once.
const ATTEMPT: &str = "__Host-triumvir-login-";
/// The cookies of unfinished attempts may have so many bytes. Proxies often refuse a header of 8 KiB.
const ATTEMPTS_BYTES_MAX: usize = 4096;
/// A person's connections to the cluster are closed after this time without a request.
const UNUSED: Duration = Duration::from_secs(300);
/// A longer address would not fit into the cookie.
const NEXT_MAX: usize = 2000;
/// How long a logout waits for the cluster before the browser loses its cookie anyway.
const LOGOUT_WAIT: Duration = Duration::from_secs(3);

struct Hosted {
    login: BrowserLogin,
    /// The replica's own.
    credentials: Credentials,
    replicas: Vec<String>,
    timeout: Duration,
    sites: Mutex<HashMap<Identity, (Instant, Arc<Site>)>>,
}

#[derive(Template)]
#[template(path = "notice.html")]
struct Notice {
    heading: &'static str,
    text: String,
    logout: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Wish {
    next: String,
}

/// The routes for the HTTPS port of a replica with these `credentials`. `timeout` is the time for an action.
pub fn hosted(
    login: BrowserLogin,
    credentials: Credentials,
    replicas: Vec<String>,
    timeout: Duration,
) -> Router {
    let hosted = Arc::new(Hosted {
        login,
        credentials,
        replicas,
        timeout,
        sites: Mutex::default(),
    });
    let first = get(async || Redirect::to(&format!("{BASE}/")));
    let answer = any(async |State(hosted): State<Arc<Hosted>>, request| {
        site::restricted(hosted.answer(request).await)
    });
    Router::new()
        .route("/", first.clone())
        .route(BASE, first)
        .route(&format!("{BASE}/"), answer.clone())
        .route(&format!("{BASE}/{{*path}}"), answer)
        .with_state(hosted)
}

impl Hosted {
    async fn answer(&self, request: Request) -> Response {
        let path = site::below(BASE, request.uri().path()).unwrap_or_default();
        let (uri, headers) = (request.uri().clone(), request.headers().clone());
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        if !reads && !self.is_own(&headers) {
            let text = "the request does not come from a page of this console";
            return notice(StatusCode::FORBIDDEN, "Nothing was done", text, None);
        }
        if let Some(file) = site::file(&path) {
            return file;
        }
        let session = cookie(&headers, SESSION).and_then(|cookie| self.login.session(cookie));
        let gate = self.credentials.gate();
        let session =
            session.filter(|one| !gate.revocations().was_revoked_after(&one.person, one.began));
        let session =
            session.filter(|one| !gate.revocations().is_logged_out(&one.person, one.began));
        match (reads, &*path, session) {
            (true, "login", _) => self.begin(&uri, &headers).await,
            (true, "callback", _) => self.finish(&uri, &headers).await,
            (false, "logout", session) => self.log_out(session, cookie(&headers, HINT)).await,
            (_, path, Some(session)) => self.serve(session, path, request).await,
            (true, _, None) if uri.query() != Some("live") => {
                // The attempt's cookie must be of the host to which the issuer sends the browser back.
                let next = uri.path_and_query().map_or("", |next| next.as_str());
                let next = utf8_percent_encode(next, NON_ALPHANUMERIC);
                Redirect::to(&format!("{}{BASE}/login?next={next}", self.login.origin()))
                    .into_response()
            }
            (_, _, None) => notice(
                StatusCode::FORBIDDEN,
                "Nothing was done",
                "your session has ended",
                None,
            ),
        }
    }

    /// Browsers name the page's origin in every request that is not a GET. `SameSite` alone would trust the other hosts of
    /// the company's domain.
    fn is_own(&self, headers: &HeaderMap) -> bool {
        headers
            .get(header::ORIGIN)
            .is_some_and(|origin| origin == self.login.origin())
    }

    async fn begin(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        let Query(Wish { next }) = Query::try_from_uri(uri).unwrap_or_default();
        let is_page = site::below(BASE, &next).is_some()
            && next.len() < NEXT_MAX
            && next.parse::<Uri>().is_ok();
        let next = if is_page { next } else { format!("{BASE}/") };
        match self.login.begin(next).await {
            Ok(attempt) => {
                let name = format!("{ATTEMPT}{}", attempt.state);
                let mut set = surplus_attempts(headers, name.len() + attempt.cookie.len());
                set.push(set_cookie(
                    &name,
                    &attempt.cookie,
                    BrowserLogin::ATTEMPT_TIME,
                ));
                (AppendHeaders(set), Redirect::to(&attempt.url)).into_response()
            }
            Err(why) => {
                tracing::debug!(why, "a login to the console cannot begin");
                let text = "the replica cannot reach the issuer, and its log says why. An operator with a certificate \
                            can still run the command triumvir console";
                notice(StatusCode::BAD_GATEWAY, "You cannot log in now", text, None)
            }
        }
    }

    async fn finish(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        let Query(callback) = Query::<Callback>::try_from_uri(uri).unwrap_or_default();
        let name = format!("{ATTEMPT}{}", callback.state);
        let attempt = cookie(headers, &name);
        let spent = attempt.map(|_| set_cookie(&name, "", Duration::ZERO));
        let finished = self
            .login
            .finish(attempt.unwrap_or_default(), &callback)
            .await;
        let hint = finished.as_ref().ok().and_then(|one| one.hint.clone());
        let admitted = finished.and_then(|finished| {
            let (person, session) = finished.session?;
            self.check(&person)?;
            tracing::info!(%person, "logged in to the console");
            Ok((session, finished.next))
        });
        match admitted {
            Ok((session, next)) => {
                let time = self.login.session_time();
                let hint = hint.map(|hint| set_cookie(HINT, &hint, time));
                let set = [spent, hint, Some(set_cookie(SESSION, &session, time))];
                let next = Redirect::to(&format!("{}{next}", self.login.origin()));
                (AppendHeaders(set.into_iter().flatten()), next).into_response()
            }
            Err(why) => {
                tracing::debug!(why, "refused a login to the console");
                let logout = if attempt.is_some() {
                    self.login.logout_url(hint.as_deref()).await
                } else {
                    None
                };
                let page = notice(StatusCode::FORBIDDEN, "You are not logged in", &why, logout);
                (AppendHeaders(spent), page).into_response()
            }
        }
    }

    fn check(&self, person: &Identity) -> Result<(), String> {
        if !matches!(person.role(), Role::Operator | Role::Viewer) {
            let (name, role) = (person.name(), person.role());
            return Err(format!(
                "the console is for operators and viewers, and {name} has the role {role}"
            ));
        }
        let standing = self.credentials.gate().revocations().check(person, None);
        standing.map_err(|failure| failure.detail)
    }

    /// Lets the cluster end all sessions that the person has now. The call goes on if the cluster or the browser is slow.
    async fn end_sessions(&self, Session { person, began, .. }: Session) -> anyhow::Result<()> {
        // The time is rounded up, so that a person changes the cluster's list at most once a second.
        let now = SystemTime::now()
            .max(began)
            .duration_since(SystemTime::UNIX_EPOCH)?;
        let until = Duration::from_secs(now.as_secs() + 1);
        let (_, subject) = person.token().unwrap_or_default();
        let request = v1::LogOutRequest {
            subject: subject.to_owned(),
            until_millis: until.as_secs() * 1000,
        };
        let client = Client::builder()
            .replicas(self.replicas.iter().cloned())
            .credentials(self.credentials.as_itself())
            .timeout(self.timeout)
            .build()?;
        let ended = tokio::spawn(async move { client.log_out(request).await });
        // The next login must not fall into this second.
        tokio::time::sleep(until.saturating_sub(now)).await;
        tokio::time::timeout(LOGOUT_WAIT, ended).await???;
        Ok(())
    }

    async fn log_out(&self, session: Option<Session>, hint: Option<&str>) -> Response {
        let text = match session {
            Some(session) => match self.end_sessions(session).await {
                Ok(()) => {
                    "while you are logged in at the issuer, the next login may need no password"
                }
                Err(error) => {
                    tracing::warn!(%error, "the cluster has not confirmed a logout from the console");
                    "the cluster has not confirmed this, so your other sessions, and any copy of this one, may still work. \
                     To end them, log in and out again later"
                }
            },
            None => {
                "this session had ended already, so your other sessions may still work. To end them, log in and out again"
            }
        };
        let page = notice(
            StatusCode::OK,
            "You are logged out",
            text,
            self.login.logout_url(hint).await,
        );
        (
            AppendHeaders([HINT, SESSION].map(|name| set_cookie(name, "", Duration::ZERO))),
            page,
        )
            .into_response()
    }

    /// The updates of an open page end with the session, with a logout, or with the person's revocation.
    async fn serve(
        &self,
        Session {
            person,
            began,
            ends,
        }: Session,
        path: &str,
        request: Request,
    ) -> Response {
        let site = match self.check(&person).and_then(|()| self.site(&person)) {
            Ok(site) => site,
            Err(why) => {
                return notice(
                    StatusCode::FORBIDDEN,
                    "You cannot use the console",
                    &why,
                    None,
                );
            }
        };
        let is_live = request.uri().query() == Some("live");
        let response = site.answer(path, request).await;
        if !is_live {
            return response;
        }
        let gate = self.credentials.gate();
        let lost = async move {
            let caller = Caller::known(person.clone(), Proof::Vouched);
            tokio::select! {
                _ = gate.clone().lost(caller) => {}
                () = gate.revocations().logged_out(&person, began) => {}
            }
        };
        let ended = tokio::time::timeout(
            ends.duration_since(SystemTime::now()).unwrap_or_default(),
            lost,
        );
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(ended)))
    }

    fn site(&self, person: &Identity) -> Result<Arc<Site>, String> {
        let mut sites = self.sites.lock();
        sites.retain(|_, (used, site)| used.elapsed() < UNUSED || Arc::strong_count(site) > 1);
        let site = match sites.remove(person) {
            Some((_, site)) => site,
            None => {
                let credentials = self.credentials.on_behalf_of(person.clone());
                let source = Source::new(self.replicas.clone(), credentials, self.timeout, false);
                Site::new(source.map_err(|error| error.to_string())?, BASE.to_owned())
            }
        };
        sites.insert(person.clone(), (Instant::now(), site.clone()));
        Ok(site)
    }
}

fn notice(
    status: StatusCode,
    heading: &'static str,
    text: &str,
    logout: Option<String>,
) -> Response {
    let text = format!("{}.", capital(text));
    site::html(
        status,
        Notice {
            heading,
            text,
            logout,
        }
        .render(),
    )
}

/// The names and values. Browsers send the oldest first.
fn cookies(headers: &HeaderMap) -> impl DoubleEndedIterator<Item = (&str, &str)> {
    // Other applications of the domain may have set cookies with any bytes.
    let all = headers.get_all(header::COOKIE).iter();
    let pairs = all.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    cookies(headers).find_map(|(found, value)| (found == name).then_some(value))
}

/// Removes the cookies of the oldest attempts, so that there is room for a new one with so many `bytes`.
fn surplus_attempts(headers: &HeaderMap, mut bytes: usize) -> Vec<(header::HeaderName, String)> {
    let attempts = cookies(headers).filter(|(name, _)| name.starts_with(ATTEMPT));
    let surplus = attempts.rev().skip_while(|(name, value)| {
        bytes += name.len() + value.len();
        bytes <= ATTEMPTS_BYTES_MAX
    });
    surplus
        .map(|(name, _)| set_cookie(name, "", Duration::ZERO))
        .collect()
}

/// `Lax` lets a link from an alert open a page, and lets the issuer send the browser back.
fn set_cookie(name: &str, value: &str, time: Duration) -> (header::HeaderName, String) {
    let seconds = time.as_secs();
    let cookie =
        format!("{name}={value}; Max-Age={seconds}; Path=/; Secure; HttpOnly; SameSite=Lax");
    (header::SET_COOKIE, cookie)
}
