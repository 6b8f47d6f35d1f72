//! Tests that are derived from the list of services. `scripts/coverage` writes the tables that two of them check.

mod enforcement;
mod resource_types;

use breakwater_aws::coverage::Covered;
use breakwater_control::all_services;
use breakwater_protocols::Model;
use std::path::PathBuf;

const HEAD: &str = "# What each service can do

`scripts/coverage` writes this file from the lists that requests are routed by, and a test fails if it is out of date.

| column | meaning |
| --- | --- |
| action, access level | the operation's action in IAM |
| event | whether CloudTrail records a management or a data event |
| resource | the resource type that a policy names; `*` for none in particular |
| further actions | other permissions that a request may need, as for tags or for passing a role |
| condition keys | the keys that it sets besides the global ones |
| refused members | a request that sets one fails, unless the value is false or empty |
| members without effect | accepted and ignored. Every other top-level member is read, or refused depending on its value |

";

fn model_of(service: &dyn Covered) -> &'static Model {
    breakwater_models::get(service.model_name()).unwrap_or_else(|| panic!("{} has no model", service.name()))
}

/// `path` is relative to the repository.
fn assert_up_to_date(path: &str, current: &str) {
    let file = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..").join(path);
    if std::env::var_os("BREAKWATER_WRITE_COVERAGE").is_some() {
        std::fs::write(&file, current).unwrap();
    }
    let written = std::fs::read_to_string(&file).unwrap_or_default();
    let missing = current.lines().find(|line| !written.lines().any(|old| old == *line));
    assert!(written == current, "{path} is stale: run scripts/coverage. It lacks {missing:?}");
}

#[test]
fn the_coverage_table_is_up_to_date() {
    let tables: Vec<String> = all_services().into_iter().map(|service| service.table(model_of(service))).collect();
    assert_up_to_date("tests/coverage.md", &format!("{HEAD}{}", tables.join("\n")));
}

#[test]
fn no_member_of_a_request_is_dropped_silently() {
    let problems: Vec<String> =
        all_services().into_iter().flat_map(|service| service.unaccounted_members(model_of(service))).collect();
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}
