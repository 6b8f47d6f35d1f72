//! What parses bytes that somebody else wrote, as targets of a fuzzer: no input may panic, and what was read must be
//! the same when it is written and read again.
//!
//! `scripts/fuzz TARGET` runs one under libFuzzer; the tests of this crate run all on the corpus, and on changed
//! copies of it. Start reading at [`TARGETS`].

mod access;
mod advisories;
mod bundles;
mod compliance;
mod documents;
mod expressions;
mod federation;
mod formulas;
mod imports;
mod log;
mod monitoring;
mod patterns;
mod proxy;
mod records;
mod runbooks;
mod signatures;
mod statements;
mod templates;
mod values;

pub use access::sample_token;

pub struct Target {
    pub name: &'static str,
    /// Panics where the code under test is wrong.
    pub run: fn(&[u8]),
}

pub const TARGETS: &[Target] = &[
    Target { name: "advisory", run: advisories::run },
    Target { name: "bundle", run: bundles::run },
    Target { name: "dax", run: breakwater_dax_protocol::fuzz::run },
    Target { name: "document", run: documents::run },
    Target { name: "expression", run: expressions::run },
    Target { name: "filter", run: patterns::filter },
    Target { name: "form", run: access::form },
    Target { name: "formula", run: formulas::run },
    Target { name: "guard", run: compliance::guard },
    Target { name: "import", run: imports::run },
    Target { name: "jwt", run: federation::jwt },
    Target { name: "key", run: values::key },
    Target { name: "log", run: log::run },
    Target { name: "math", run: monitoring::math },
    Target { name: "multipart", run: breakwater_s3::fuzz::form },
    Target { name: "number", run: values::number },
    Target { name: "pattern", run: patterns::allowed_pattern },
    Target { name: "payload", run: signatures::payload },
    Target { name: "policy", run: access::policy },
    Target { name: "proxy", run: proxy::run },
    Target { name: "record", run: records::run },
    Target { name: "recurrence", run: patterns::recurrence },
    Target { name: "regex", run: patterns::regex },
    Target { name: "rule", run: monitoring::rule },
    Target { name: "runbook", run: runbooks::run },
    Target { name: "saml", run: federation::saml },
    Target { name: "schedule", run: patterns::schedule },
    Target { name: "search", run: monitoring::search },
    Target { name: "select", run: compliance::select },
    Target { name: "signature", run: signatures::run },
    Target { name: "statement", run: statements::run },
    Target { name: "stored", run: values::stored },
    Target { name: "template", run: templates::run },
    Target { name: "token", run: access::token },
    Target { name: "upload", run: breakwater_s3::fuzz::policy },
    Target { name: "value", run: values::json },
    Target { name: "widget", run: monitoring::widget },
];

pub fn target(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
