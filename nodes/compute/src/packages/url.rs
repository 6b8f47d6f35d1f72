//! HTTP and HTTPS URLs. They may hold secrets, so they implement neither `Debug` nor `Display`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Uri;

#[derive(Clone)]
pub struct Url {
    pub is_https: bool,
    /// In lower case. An IPv6 address keeps its brackets.
    pub host: String,
    pub port: u16,
    /// The path and the query.
    pub target: String,
    /// An `Authorization` header for the user and password that the URL had.
    pub authorization: Option<String>,
}

impl Url {
    pub fn parse(text: &str) -> Option<Url> {
        let uri: Uri = text.trim().parse().ok()?;
        let is_https = match uri.scheme_str()? {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let authorization = uri.authority()?.as_str().rsplit_once('@').map(|(login, _)| {
            let (user, password) = login.split_once(':').unwrap_or((login, ""));
            basic_authorization(&percent_decode(user), &percent_decode(password))
        });
        Some(Url {
            is_https,
            host: uri.host().filter(|host| !host.is_empty())?.to_ascii_lowercase(),
            port: uri.port_u16().unwrap_or(if is_https { 443 } else { 80 }),
            target: uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
            authorization,
        })
    }

    pub fn scheme(&self) -> &'static str {
        if self.is_https { "https" } else { "http" }
    }

    /// The value of the `Host` header.
    pub fn authority(&self) -> String {
        let is_default = self.port == if self.is_https { 443 } else { 80 };
        if is_default { self.host.clone() } else { format!("{}:{}", self.host, self.port) }
    }

    pub fn origin(&self) -> String {
        format!("{}://{}", self.scheme(), self.authority())
    }

    pub fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// The URL without credentials and query.
    pub fn location(&self) -> String {
        self.origin() + self.path()
    }

    /// Appends to the path, and keeps the query.
    pub fn with_suffix(&self, suffix: &str) -> Url {
        let (path, query) = self.target.split_at(self.path().len());
        Url { target: format!("{path}{suffix}{query}"), ..self.clone() }
    }

    /// The URL of a relative path in this directory.
    pub fn below(&self, path: &str) -> Url {
        self.with_suffix(&if self.path().ends_with('/') { path.to_owned() } else { format!("/{path}") })
    }

    /// Resolves a link or a redirect (RFC 3986, section 5.2).
    pub fn resolve(&self, reference: &str) -> Option<Url> {
        let reference = reference.split('#').next().unwrap_or_default();
        let (path, query) = reference.split_at(reference.find('?').unwrap_or(reference.len()));
        if path.split('/').next().is_some_and(|first| first.contains(':')) {
            return Url::parse(reference);
        }
        if path.starts_with("//") {
            return Url::parse(&format!("{}:{reference}", self.scheme()));
        }
        let directory = if path.starts_with('/') { "" } else { self.path() };
        let mut segments: Vec<&str> = directory.split('/').skip(1).collect();
        segments.pop();
        for segment in path.strip_prefix('/').unwrap_or(path).split('/') {
            match segment {
                "." => {}
                ".." => drop(segments.pop()),
                _ => segments.push(segment),
            }
        }
        Url::parse(&format!("{}/{}{query}", self.origin(), segments.join("/")))
    }
}

pub fn basic_authorization(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Leaves a `%` as it is unless two hexadecimal digits follow.
pub fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Whether a decoded path segment has only the characters of package names and versions, and can't leave its directory.
pub fn is_plain_segment(segment: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.+~:@!=,".contains(&byte);
    (1..=255).contains(&segment.len()) && !segment.starts_with('.') && segment.bytes().all(is_allowed)
}

/// Encodes a plain segment. Mirrors in object stores would read `+` as a space.
pub fn encode_segment(segment: &str) -> String {
    segment.replace('+', "%2B")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_resolved_against_their_page() {
        let page = Url::parse("https://user:p%40ss@Index.example:8443/simple/six/?key=1").unwrap();
        assert_eq!(page.authorization, Some(basic_authorization("user", "p@ss")));
        assert_eq!(page.below("a").target, "/simple/six/a?key=1");
        let resolved = |link| page.resolve(link).map(|url| url.origin() + &url.target);
        for (link, expected) in [
            ("six.whl#sha256=0", "https://index.example:8443/simple/six/six.whl"),
            ("../../../files/./six.whl?at=a:b/c", "https://index.example:8443/files/six.whl?at=a:b/c"),
            ("/six/", "https://index.example:8443/six/"),
            ("//files.example/six.whl", "https://files.example/six.whl"),
            ("http://files.example:80", "http://files.example/"),
        ] {
            assert_eq!(resolved(link).as_deref(), Some(expected));
        }
        assert_eq!((resolved("file:///six.whl"), resolved("a b")), (None, None));
    }
}
