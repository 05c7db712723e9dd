//! Serves the pages on this machine, only to those who know the secret in their address.
//!
//! Other pages in the browser can send requests to this machine. They do not know the secret. They cannot read an answer
//! either, because the console answers only to its own names: otherwise a name of theirs could lead here.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Form, FromRequest as _, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::get;
use futures::future::BoxFuture;
use futures::{Stream, stream};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use triumvir_client::Credentials;

use crate::actions::{self, Action, Entered};
use crate::look::Look;
use crate::pages::{Filter, Page, Search, Selection};
use crate::source::Source;

/// How often an open page asks the cluster.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// A page that is opened may be that old: an open one has just asked.
const LOOK_AGE_MAX: Duration = Duration::from_secs(3);

/// What a page may do: load its own stylesheet and script, send its own forms, and nothing else.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

const STYLE: &str = include_str!("../static/console.css");
const SCRIPT: &str = include_str!("../static/console.js");
const ICON: &str = include_str!("../static/icon.svg");

/// The console, ready to serve.
#[derive(Debug)]
pub struct Console {
    listener: TcpListener,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    source: Source,
    address: SocketAddr,
    /// The path of all pages: a slash and the secret.
    base: String,
    /// The last look, and when it began.
    looked: Mutex<Option<(Instant, Arc<Look>)>>,
}

impl Console {
    /// Binds `port` of this machine, or any free one if it is 0. `supervised` says that somebody starts the processes of
    /// the cluster again when they have ended.
    ///
    /// # Errors
    ///
    /// The port is taken, or an address of a replica is not valid.
    pub async fn bind(
        port: u16,
        replicas: Vec<String>,
        credentials: Credentials,
        timeout: Duration,
        supervised: bool,
    ) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
        let shared = Shared {
            source: Source::new(replicas, credentials, timeout, supervised)?,
            address: listener.local_addr()?,
            base: format!("/{:032x}", rand::random::<u128>()),
            looked: Mutex::default(),
        };
        Ok(Self {
            listener,
            shared: Arc::new(shared),
        })
    }

    /// The address of the first page. Whoever knows it can do what the certificate allows.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}{}/", self.shared.address, self.shared.base)
    }

    /// Serves the pages until the future is dropped.
    ///
    /// # Errors
    ///
    /// The port cannot be used any more.
    pub fn serve(self) -> BoxFuture<'static, io::Result<()>> {
        let routes = Router::new()
            .fallback(get(show).post(act))
            .layer(from_fn_with_state(self.shared.clone(), guard))
            .with_state(self.shared);
        Box::pin(async move { axum::serve(self.listener, routes).await })
    }
}

/// Refuses requests that do not come from a page of this console.
async fn guard(State(shared): State<Arc<Shared>>, request: Request, next: Next) -> Response {
    let mut response = if !is_own(request.headers()) {
        (
            StatusCode::MISDIRECTED_REQUEST,
            "this is not an address of the console",
        )
            .into_response()
    } else if shared.path(request.uri()).is_none() {
        let text = "open the whole address that the console has printed";
        (StatusCode::NOT_FOUND, text).into_response()
    } else {
        next.run(request).await
    };
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(POLICY),
    );
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
    headers.insert(
        // Without a referrer, browsers would not say from which page a form comes.
        header::REFERRER_POLICY,
        HeaderValue::from_static("same-origin"),
    );
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Whether a request names this machine, and comes from no other page. The port can be any: that of an SSH tunnel.
fn is_own(headers: &HeaderMap) -> bool {
    let host = headers
        .get(header::HOST)
        .and_then(|host| host.to_str().ok());
    let host = host.unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let origin = headers.get(header::ORIGIN);
    matches!(name, "127.0.0.1" | "localhost" | "[::1]")
        && origin.is_none_or(|origin| *origin == format!("http://{host}"))
}

async fn show(
    State(shared): State<Arc<Shared>>,
    method: Method,
    uri: Uri,
    request: Request,
) -> Response {
    debug_assert!(method.is_safe());
    let path = shared.path(&uri).unwrap_or_default();
    let file = match path.as_str() {
        "console.css" => Some(("text/css", STYLE)),
        "console.js" => Some(("text/javascript", SCRIPT)),
        "icon.svg" => Some(("image/svg+xml", ICON)),
        _ => None,
    };
    if let Some((kind, content)) = file {
        return ([(header::CONTENT_TYPE, kind)], content).into_response();
    }
    let page = match path.as_str() {
        "search" => {
            let Form(search) = Form::<Search>::from_request(request, &())
                .await
                .unwrap_or_default();
            if let Some(path) = search.path(&*shared.look(LOOK_AGE_MAX).await) {
                return Redirect::to(&format!("{}/{path}", shared.base)).into_response();
            }
            Some(Page::NoId(search))
        }
        "sagas" => {
            let filter = Form::<Filter>::from_request(request, &()).await;
            Some(Page::Sagas(filter.unwrap_or_default().0))
        }
        "outboxes" => {
            let selection = Form::<Selection>::from_request(request, &()).await;
            Some(Page::Outboxes(selection.unwrap_or_default().0))
        }
        path => Page::find(path),
    };
    if let (Some(page), Some("live")) = (&page, uri.query()) {
        return Sse::new(follow(shared, page.clone()))
            .keep_alive(KeepAlive::default())
            .into_response();
    }
    let look = shared.look(LOOK_AGE_MAX).await;
    let (source, base) = (&shared.source, &shared.base);
    match (page, Action::find(&path)) {
        (Some(page), _) => html(StatusCode::OK, page.render(source, &look, base).await),
        (None, Some(action)) => html(
            StatusCode::OK,
            action.render(source, &look, base, None).await,
        ),
        (None, None) => html(StatusCode::NOT_FOUND, actions::missing(source, &look, base)),
    }
}

async fn act(
    State(shared): State<Arc<Shared>>,
    uri: Uri,
    Form(entered): Form<Entered>,
) -> Response {
    let action = shared.path(&uri).and_then(|path| Action::find(&path));
    let Some(action) = action else {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    };
    let look = shared.look(LOOK_AGE_MAX).await;
    match action.act(&shared.source, &look, &entered).await {
        Ok(()) => {
            shared.looked.lock().await.take();
            Redirect::to(&format!("{}/{}", shared.base, action.after())).into_response()
        }
        Err(why) => {
            let page = action
                .render(&shared.source, &look, &shared.base, Some((why, &entered)))
                .await;
            html(StatusCode::CONFLICT, page)
        }
    }
}

fn html(status: StatusCode, page: askama::Result<String>) -> Response {
    match page {
        Ok(page) => (status, Html(page)).into_response(),
        Err(error) => {
            let text = Body::from(format!("the page cannot be made: {error}"));
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

/// Sends the page again whenever it has changed.
fn follow(shared: Arc<Shared>, page: Page) -> impl Stream<Item = askama::Result<Event>> {
    stream::unfold(
        (shared, page, String::new()),
        |(shared, page, last)| async {
            loop {
                sleep(LOOK_EVERY).await;
                let look = shared.look(LOOK_EVERY / 2).await;
                let made = page.render(&shared.source, &look, &shared.base).await;
                match made {
                    Ok(made) if made == last => {}
                    Ok(made) => {
                        let event = Event::default().data(&made);
                        return Some((Ok(event), (shared, page, made)));
                    }
                    Err(error) => return Some((Err(error), (shared, page, last))),
                }
            }
        },
    )
}

impl Shared {
    /// The path below the secret. `None` if the address does not have it.
    fn path(&self, uri: &Uri) -> Option<String> {
        let path = uri.path().strip_prefix(&self.base)?;
        let path = path.strip_prefix('/')?;
        Some(path.trim_end_matches('/').to_owned())
    }

    /// A look that began no longer ago than `age`. All that ask at the same time share one.
    async fn look(&self, age: Duration) -> Arc<Look> {
        let mut looked = self.looked.lock().await;
        if let Some((at, look)) = &*looked
            && at.elapsed() <= age
        {
            return look.clone();
        }
        let began = Instant::now();
        let look = Arc::new(self.source.look().await);
        *looked = Some((began, look.clone()));
        look
    }
}
