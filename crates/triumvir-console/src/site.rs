//! Answers the requests of one person: pages, their live updates, and actions.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Form, FromRequest as _, Request};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse, Redirect, Response};
use futures::{Stream, stream};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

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

#[derive(Debug)]
pub(crate) struct Site {
    source: Source,
    /// The path of all pages.
    base: String,
    /// The last look, and when it began.
    looked: Mutex<Option<(Instant, Arc<Look>)>>,
}

impl Site {
    pub(crate) fn new(source: Source, base: String) -> Arc<Self> {
        let looked = Mutex::default();
        Arc::new(Self {
            source,
            base,
            looked,
        })
    }

    /// Answers a request for `path` below the base. The caller has checked where it comes from.
    pub(crate) async fn answer(self: Arc<Self>, path: &str, request: Request) -> Response {
        match *request.method() {
            Method::GET | Method::HEAD => show(self, path, request).await,
            Method::POST => act(self, path, request).await,
            _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        }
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

/// The part of `path` below `base`. `None` if it is elsewhere.
pub(crate) fn below(base: &str, path: &str) -> Option<String> {
    let path = path.strip_prefix(base)?.strip_prefix('/')?;
    Some(path.trim_end_matches('/').to_owned())
}

/// Tells the browser what a page may do, and that nobody may keep it.
pub(crate) fn restricted(mut response: Response) -> Response {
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

/// The file at `path`, if it is one. It is the same for everybody.
pub(crate) fn file(path: &str) -> Option<Response> {
    let (kind, content) = match path {
        "console.css" => ("text/css", STYLE),
        "console.js" => ("text/javascript", SCRIPT),
        "icon.svg" => ("image/svg+xml", ICON),
        _ => return None,
    };
    Some(([(header::CONTENT_TYPE, kind)], content).into_response())
}

async fn show(site: Arc<Site>, path: &str, request: Request) -> Response {
    if let Some(file) = file(path) {
        return file;
    }
    let uri = request.uri().clone();
    let page = match path {
        "search" => {
            let Form(search) = Form::<Search>::from_request(request, &())
                .await
                .unwrap_or_default();
            if let Some(path) = search.path(&*site.look(LOOK_AGE_MAX).await) {
                return Redirect::to(&format!("{}/{path}", site.base)).into_response();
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
        return Sse::new(follow(site, page.clone()))
            .keep_alive(KeepAlive::default())
            .into_response();
    }
    let look = site.look(LOOK_AGE_MAX).await;
    let (source, base) = (&site.source, &site.base);
    match (page, Action::find(path)) {
        (Some(page), _) => html(StatusCode::OK, page.render(source, &look, base).await),
        (None, Some(action)) => html(
            StatusCode::OK,
            action.render(source, &look, base, None).await,
        ),
        (None, None) => html(StatusCode::NOT_FOUND, actions::missing(source, &look, base)),
    }
}

async fn act(site: Arc<Site>, path: &str, request: Request) -> Response {
    let Some(action) = Action::find(path) else {
        return StatusCode::METHOD_NOT_ALLOWED.into_response();
    };
    let entered = match Form::<Entered>::from_request(request, &()).await {
        Ok(Form(entered)) => entered,
        Err(rejection) => return rejection.into_response(),
    };
    let look = site.look(LOOK_AGE_MAX).await;
    match action.act(&site.source, &look, &entered).await {
        Ok(()) => {
            site.looked.lock().await.take();
            Redirect::to(&format!("{}/{}", site.base, action.after())).into_response()
        }
        Err(why) => {
            let page = action
                .render(&site.source, &look, &site.base, Some((why, &entered)))
                .await;
            html(StatusCode::CONFLICT, page)
        }
    }
}

pub(crate) fn html(status: StatusCode, page: askama::Result<String>) -> Response {
    match page {
        Ok(page) => (status, Html(page)).into_response(),
        Err(error) => {
            let text = Body::from(format!("the page cannot be made: {error}"));
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

/// Sends the page again whenever it has changed.
fn follow(site: Arc<Site>, page: Page) -> impl Stream<Item = askama::Result<Event>> {
    stream::unfold((site, page, String::new()), |(site, page, last)| async {
        loop {
            sleep(LOOK_EVERY).await;
            let look = site.look(LOOK_EVERY / 2).await;
            let made = page.render(&site.source, &look, &site.base).await;
            match made {
                Ok(made) if made == last => {}
                Ok(made) => {
                    let event = Event::default().data(&made);
                    return Some((Ok(event), (site, page, made)));
                }
                Err(error) => return Some((Err(error), (site, page, last))),
            }
        }
    })
}
