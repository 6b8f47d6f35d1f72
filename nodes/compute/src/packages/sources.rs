//! The package sources that the machine's own apt, pip and npm are configured with.

use super::url::{Url, basic_authorization};
use crate::images;
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// None stands for a source that isn't an HTTP or HTTPS URL.
pub struct Sources {
    pub debian: Option<PackageSource>,
    pub debian_security: Option<PackageSource>,
    pub pypi: Option<PackageSource>,
    pub npm: Option<PackageSource>,
    /// Files with certificate authorities that are trusted beside the machine's.
    pub authorities: Vec<PathBuf>,
}

#[derive(Clone)]
pub struct PackageSource {
    /// Its `authorization` is sent to its own origin only.
    pub base: Url,
    pub proxies: Proxies,
}

#[derive(Clone, Default)]
pub struct Proxies {
    /// By `SCHEME` or `SCHEME::HOST`, as in apt's configuration.
    pub urls: BTreeMap<String, String>,
    /// Domains that are reached directly.
    pub exceptions: Vec<String>,
}

impl Proxies {
    fn of_environment() -> Proxies {
        let variable = |name: &str| variable(name).or_else(|| variable(&name.to_ascii_uppercase()));
        let proxy = |scheme: &str| Some((scheme.to_owned(), variable(&format!("{scheme}_proxy"))?));
        let exceptions = variable("no_proxy").unwrap_or_default().to_ascii_lowercase();
        Proxies {
            urls: ["http", "https"].into_iter().filter_map(proxy).collect(),
            exceptions: exceptions.split(',').map(|domain| domain.trim().trim_start_matches('.').to_owned()).collect(),
        }
    }

    /// `options` are lines of `apt-config dump`. The options of HTTP also apply to HTTPS, unless that has its own.
    fn with_apt_options(mut self, options: &str) -> Proxies {
        for (prefix, scheme) in [("http", "http"), ("http", "https"), ("https", "https")] {
            for (key, value) in apt_options(options) {
                let host = key.strip_prefix(&format!("acquire::{prefix}::proxy"));
                if let Some(host) = host.filter(|host| host.is_empty() || host.starts_with("::")) {
                    self.urls.insert(format!("{scheme}{host}"), value.to_owned());
                }
            }
        }
        self
    }

    fn with_default(mut self, proxy: Option<String>) -> Proxies {
        self.urls.extend(["http", "https"].into_iter().filter_map(|scheme| Some((scheme.to_owned(), proxy.clone()?))));
        self
    }

    /// The proxy for a URL, as it is configured.
    pub fn choose(&self, url: &Url) -> Option<&str> {
        let is_excepted =
            |domain: &String| domain == "*" || url.host == *domain || url.host.ends_with(&format!(".{domain}"));
        let general = || self.urls.get(url.scheme()).filter(|_| !self.exceptions.iter().any(is_excepted));
        let proxy = self.urls.get(&format!("{}::{}", url.scheme(), url.host)).or_else(general)?;
        (!matches!(proxy.as_str(), "DIRECT" | "false")).then_some(proxy)
    }
}

impl Sources {
    /// Runs apt's programs and reads files.
    pub fn of_machine() -> Sources {
        let apt: BTreeMap<String, String> = images::sources::environment().into_iter().collect();
        let options = apt.get("APT_OPTIONS").map_or("", String::as_str);
        let apt_logins = String::from_utf8_lossy(&images::sources::credentials()).into_owned();
        let debian = |name: &str| {
            let base = with_login(Url::parse(&first_mirror(apt.get(name)?)?)?, &apt_logins);
            Some(PackageSource { base, proxies: Proxies::of_environment().with_apt_options(options) })
        };
        let apt_authorities = apt_options(options).filter(|(key, _)| key.ends_with("::cainfo"));
        let authorities = apt_authorities.map(|(_, path)| path.to_owned()).chain(pip_option("cert"));
        Sources {
            debian: debian("MIRROR"),
            debian_security: debian("SECURITY_MIRROR"),
            pypi: pypi(),
            npm: npm(),
            authorities: authorities.chain(npm_option("cafile")).map(PathBuf::from).collect(),
        }
    }
}

fn pypi() -> Option<PackageSource> {
    let base = Url::parse(pip_option("index-url").as_deref().unwrap_or("https://pypi.org/simple/"))?;
    let base = with_login(base, &read(in_home(".netrc")).unwrap_or_default());
    Some(PackageSource { base, proxies: Proxies::of_environment().with_default(pip_option("proxy")) })
}

fn npm() -> Option<PackageSource> {
    let mut base = Url::parse(npm_option("registry").as_deref().unwrap_or("https://registry.npmjs.org/"))?.below("");
    let token = npm_option(&format!("//{}{}:_authToken", base.authority(), base.path()));
    base.authorization = token.map(|token| format!("Bearer {token}")).or(base.authorization);
    Some(PackageSource { base, proxies: Proxies::of_environment().with_default(npm_option("https-proxy")) })
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn in_home(path: &str) -> Option<String> {
    variable("HOME").map(|home| format!("{home}/{path}"))
}

fn read(path: Option<String>) -> Option<String> {
    fs::read_to_string(path?).ok()
}

/// Each line is `KEY "VALUE";`. Keys are returned in lower case.
fn apt_options(options: &str) -> impl Iterator<Item = (String, &str)> {
    let options = options.lines().filter_map(|line| line.strip_suffix("\";")?.split_once(" \""));
    options.filter(|(_, value)| !value.is_empty()).map(|(key, value)| (key.to_ascii_lowercase(), value))
}

/// Debian's cloud images name a file with a list of mirrors.
fn first_mirror(uri: &str) -> Option<String> {
    let Some(path) = uri.strip_prefix("mirror+file:") else { return Some(uri.to_owned()) };
    let list = fs::read_to_string(path.trim_end_matches('/')).ok()?;
    list.lines().find(|line| line.starts_with("http"))?.split_whitespace().next().map(str::to_owned)
}

fn pip_option(name: &str) -> Option<String> {
    let user = variable("XDG_CONFIG_HOME").or_else(|| in_home(".config")).map(|home| format!("{home}/pip/pip.conf"));
    let system = ["/etc/pip.conf", "/etc/xdg/pip/pip.conf"].map(|path| Some(path.to_owned()));
    let paths = [variable("PIP_CONFIG_FILE"), user, in_home(".pip/pip.conf")].into_iter().chain(system);
    let files: Vec<String> = paths.filter_map(read).collect();
    let in_section = |section| files.iter().find_map(|file| ini_value(file, section, name));
    variable(&format!("PIP_{}", name.to_ascii_uppercase().replace('-', "_")))
        .or_else(|| ["install", "global"].into_iter().find_map(in_section))
}

fn npm_option(name: &str) -> Option<String> {
    let own = format!("npm_config_{}", name.replace('-', "_"));
    let files = [in_home(".npmrc"), Some("/etc/npmrc".to_owned()), Some("/usr/etc/npmrc".to_owned())];
    let in_files = || files.into_iter().filter_map(read).find_map(|file| ini_value(&file, "", name));
    variable(&own).or_else(|| variable(&own.to_ascii_uppercase())).or_else(in_files)
}

/// `-` and `_` are the same in a key.
fn ini_value(file: &str, section: &str, name: &str) -> Option<String> {
    let (mut current, mut found) = ("", None);
    for line in file.lines().map(str::trim) {
        if let Some(header) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            current = header;
        } else if let Some((key, value)) = line.split_once('=')
            && current == section
            && key.trim().replace('_', "-") == name.replace('_', "-")
        {
            found = Some(value.trim().trim_matches('"').to_owned());
        }
    }
    found.filter(|value| !value.is_empty())
}

/// Adds the login from a file in netrc's format, unless the URL has one. A `machine` may have a scheme, a port and a
/// path, as in apt's `auth.conf`. Without a scheme it only applies to HTTPS.
fn with_login(mut url: Url, logins: &str) -> Url {
    let lines = logins.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
    let login = |entry: &[&str]| {
        let (machine, rest) = entry.split_first()?;
        let (scheme, machine) = machine.split_once("://").unwrap_or(("https", machine));
        let (host, path) = machine.split_at(machine.find('/').unwrap_or(machine.len()));
        let is_host = host == url.host || host == format!("{}:{}", url.host, url.port);
        let value = |key: &str| rest.chunks_exact(2).find(|pair| pair[0] == key).map(|pair| pair[1]);
        let matches = scheme == url.scheme() && is_host && url.below("").path().starts_with(path);
        matches.then(|| basic_authorization(value("login").unwrap_or(""), value("password").unwrap_or("")))
    };
    let found = words.split(|word| *word == "machine").skip(1).find_map(login);
    url.authorization = url.authorization.or(found);
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(text: &str) -> Url {
        Url::parse(text).unwrap()
    }

    #[test]
    fn apts_most_specific_proxy_is_chosen() {
        let options = "Acquire::http::Proxy \"http://all\";\nAcquire::http::Proxy::near.example \"DIRECT\";\n\
                       Acquire::http::Proxy-Auto-Detect \"/bin/detect\";\nAcquire::https::Proxy \"\";\n\
                       Acquire::https::Proxy::far.example \"http://far\";";
        let proxies = Proxies { exceptions: vec!["lan".to_owned()], ..Proxies::default() }.with_apt_options(options);
        for (target, expected) in [
            ("http://far.example", Some("http://all")),
            ("https://far.example", Some("http://far")),
            ("https://plan", Some("http://all")),
            ("https://near.example", None),
            ("http://mirror.lan", None),
        ] {
            assert_eq!(proxies.choose(&url(target)), expected, "{target}");
        }
    }

    #[test]
    fn a_login_applies_to_its_own_scheme_host_and_path() {
        let logins = "# machine b.example login old\nmachine a.example/debian\nlogin a\npassword 1\n\
                      machine http://b.example:81 login b password 2";
        let login = |target| with_login(url(target), logins).authorization;
        assert_eq!(login("https://a.example/debian"), Some(basic_authorization("a", "1")));
        assert_eq!(login("http://b.example:81/x"), Some(basic_authorization("b", "2")));
        assert_eq!(login("https://c:3@a.example/debian"), Some(basic_authorization("c", "3")));
        for other in ["http://a.example/debian", "https://a.example/other", "https://b.example", "http://b.example"] {
            assert_eq!(login(other), None, "{other}");
        }
    }

    #[test]
    fn an_option_is_read_from_its_section() {
        let file = "[download]\nindex-url = a\n[global]\n# index-url = b\nindex_url = http://c/?d=e\n";
        assert_eq!(ini_value(file, "global", "index-url").as_deref(), Some("http://c/?d=e"));
        assert_eq!(ini_value(file, "install", "index-url"), None);
    }
}
