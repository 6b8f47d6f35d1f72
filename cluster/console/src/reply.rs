//! The console's responses: pages, redirects and static files.

use super::PATH;
use breakwater_front::RouteBody;
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use maud::Markup;

const STYLE: &str = include_str!("style.css");
const SCRIPT: &str = include_str!("copy.js");

/// Forbids external resources, inline code and framing. Images must be data URLs.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src data:; form-action 'self'; \
                      frame-ancestors 'none'; base-uri 'none'";

pub struct Reply {
    status: StatusCode,
    kind: &'static str,
    body: Bytes,
    location: Option<String>,
    /// The name, value and lifetime in seconds of each cookie.
    cookies: Vec<(String, String, i64)>,
    is_cacheable: bool,
    /// Whether the browser reloads the page periodically.
    refresh: bool,
}

/// Metrics change once a minute.
const REFRESH_INTERVAL_S: &str = "30";

pub fn style() -> Reply {
    Reply { kind: "text/css; charset=utf-8", is_cacheable: true, ..Reply::new(StatusCode::OK, STYLE) }
}

pub fn script() -> Reply {
    Reply { kind: "text/javascript; charset=utf-8", is_cacheable: true, ..Reply::new(StatusCode::OK, SCRIPT) }
}

impl Reply {
    fn new(status: StatusCode, body: impl Into<Bytes>) -> Reply {
        let (kind, body) = ("text/html; charset=utf-8", body.into());
        Reply { status, kind, body, location: None, cookies: Vec::new(), is_cacheable: false, refresh: false }
    }

    pub fn page(status: StatusCode, markup: Markup) -> Reply {
        Reply::new(status, markup.into_string())
    }

    /// Redirects to another page of the console with a GET.
    pub fn redirect(page: &str) -> Reply {
        let location = Some(format!("{PATH}/{page}"));
        Reply { location, ..Reply::new(StatusCode::SEE_OTHER, "") }
    }

    /// Makes the browser reload the page periodically.
    pub fn with_refresh(self) -> Reply {
        Reply { refresh: true, ..self }
    }

    pub fn with_cookie(mut self, name: String, value: String, seconds: i64) -> Reply {
        self.cookies.push((name, value, seconds));
        self
    }

    pub fn without_cookie(self, name: String) -> Reply {
        self.with_cookie(name, String::new(), 0)
    }

    pub fn into_response(self, secure: bool) -> Response<RouteBody> {
        let body = Full::new(self.body).map_err(|never| match never {}).boxed();
        let mut response = Response::new(body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in [
            (header::CONTENT_TYPE, self.kind),
            // Pages contain private data, including secrets that are shown only once.
            (header::CACHE_CONTROL, if self.is_cacheable { "public, max-age=300" } else { "no-store" }),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_FRAME_OPTIONS, "DENY"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // With `no-referrer`, browsers would also omit the origin of a posted form.
            (header::REFERRER_POLICY, "same-origin"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
        if self.refresh {
            headers.insert(header::REFRESH, HeaderValue::from_static(REFRESH_INTERVAL_S));
        }
        if let Some(Ok(location)) = self.location.map(HeaderValue::try_from) {
            headers.insert(header::LOCATION, location);
        }
        let secure = if secure { "; Secure" } else { "" };
        for (name, value, seconds) in self.cookies {
            let cookie = format!("{name}={value}; Path={PATH}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
            if let Ok(cookie) = HeaderValue::try_from(cookie) {
                headers.append(header::SET_COOKIE, cookie);
            }
        }
        response
    }
}
