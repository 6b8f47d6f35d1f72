//! What a browser gets: a page, or where to go on.

use super::PATH;
use breakwater_front::RouteBody;
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use maud::Markup;
use serde_json::Value;

/// Nothing from elsewhere, nothing inline, nowhere in a frame; pictures that are written into the page.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src data:; \
                      form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

pub struct Reply {
    status: StatusCode,
    kind: &'static str,
    body: RouteBody,
    /// These replace the default headers of the same name.
    headers: Vec<(HeaderName, HeaderValue)>,
    location: Option<String>,
    /// Name and value, with its life in seconds.
    cookies: Vec<(String, String, i64)>,
    kept: bool,
    /// The browser reads it again after this many seconds.
    again: Option<&'static str>,
}

/// Metrics change once a minute.
const AGAIN_S: &str = "30";
const IN_PROGRESS_S: &str = "2";

impl Reply {
    fn new(status: StatusCode, body: impl Into<Bytes>) -> Reply {
        let body = Full::new(body.into()).map_err(|never| match never {}).boxed();
        Reply { status, ..Reply::stream("text/html; charset=utf-8", body) }
    }

    /// A body that is sent as it is produced.
    pub fn stream(kind: &'static str, body: RouteBody) -> Reply {
        let (headers, cookies) = (Vec::new(), Vec::new());
        Reply { status: StatusCode::OK, kind, body, headers, location: None, cookies, kept: false, again: None }
    }

    pub fn asset(kind: &'static str, text: &'static str, is_cached: bool) -> Reply {
        Reply { kind, kept: is_cached, ..Reply::new(StatusCode::OK, text) }
    }

    pub fn json(status: StatusCode, value: &Value) -> Reply {
        Reply { kind: "application/json", ..Reply::new(status, value.to_string()) }
    }

    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Reply {
        self.headers.push((name, value));
        self
    }

    pub fn page(status: StatusCode, markup: Markup) -> Reply {
        Reply::new(status, markup.into_string())
    }

    /// To another page of the console's, by reading it.
    pub fn go(page: &str) -> Reply {
        let location = Some(format!("{PATH}/{page}"));
        Reply { location, ..Reply::new(StatusCode::SEE_OTHER, "") }
    }

    /// A page about what changes by itself.
    pub fn again(self) -> Reply {
        Reply { again: Some(AGAIN_S), ..self }
    }

    /// A page about something that is running, which the browser reloads often.
    pub fn in_progress(self) -> Reply {
        Reply { again: Some(IN_PROGRESS_S), ..self }
    }

    pub fn with_cookie(mut self, name: String, value: String, seconds: i64) -> Reply {
        self.cookies.push((name, value, seconds));
        self
    }

    pub fn without_cookie(self, name: String) -> Reply {
        self.with_cookie(name, String::new(), 0)
    }

    pub fn into_response(self, secure: bool) -> Response<RouteBody> {
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        for (name, value) in [
            (header::CONTENT_TYPE, self.kind),
            // A page holds what is its user's alone, and some of it is shown once.
            (header::CACHE_CONTROL, if self.kept { "public, max-age=31536000, immutable" } else { "no-store" }),
            (header::CONTENT_SECURITY_POLICY, POLICY),
            (header::X_FRAME_OPTIONS, "DENY"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // With none at all, browsers would keep back where a form was sent from.
            (header::REFERRER_POLICY, "same-origin"),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
        for (name, value) in self.headers {
            headers.insert(name, value);
        }
        if let Some(seconds) = self.again {
            headers.insert(header::REFRESH, HeaderValue::from_static(seconds));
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
