//! S3 buckets and their objects, listed by folder.

use super::*;
use breakwater_iam::shapes;
use layout::scrolled;

const SECTION: &str = "buckets";
const PAGE: usize = 200;

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let response = match visitor.call("s3", "ListBuckets", json!({})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Buckets", SECTION, &e),
    };
    let all = list(&response, "Buckets");
    let rows = html! {
        table #buckets {
            thead { tr { th scope="col" { "Name" } th scope="col" { "Created" } } }
            tbody {
                @for one in all {
                    tr { td.name { (layout::link("bucket", "name", text(one, "Name"))) } td { (second(one, "CreationDate")) } }
                }
            }
        }
    };
    let content = html! {
        @if all.is_empty() { p.faint { "There are no buckets." } } @else { (scrolled("Buckets", &rows)) }
    };
    page(visitor, "Buckets", SECTION, &content)
}

fn address(bucket: &str, prefix: &str, token: Option<&str>) -> String {
    let mut address = format!("{}&prefix={}", layout::address("bucket", "name", bucket), shapes::encoded(prefix));
    if let Some(token) = token {
        address.push_str("&marker=");
        address.push_str(&shapes::encoded(token));
    }
    address
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let query = |name: &str| visitor.asked.query.get(name).unwrap_or_default();
    let (name, prefix) = (query("name"), query("prefix"));
    let mut request = json!({"Bucket": name, "Prefix": prefix, "Delimiter": "/", "MaxKeys": PAGE});
    if let Some(marker) = visitor.asked.query.get("marker") {
        request["ContinuationToken"] = marker.into();
    }
    let response = match visitor.call("s3", "ListObjectsV2", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let (folders, objects) = (list(&response, "CommonPrefixes"), list(&response, "Contents"));
    let rest = |key: &str| key.strip_prefix(prefix).unwrap_or(key).to_owned();
    let rows = html! {
        table #objects {
            thead { tr { th scope="col" { "Name" } th scope="col" { "Bytes" } th scope="col" { "Last modified" } } }
            tbody {
                @for folder in folders {
                    tr { td.name { a href=(address(name, text(folder, "Prefix"), None)) { (rest(text(folder, "Prefix"))) } } td {} td {} }
                }
                @for object in objects {
                    tr {
                        td.name { (rest(text(object, "Key"))) }
                        td { (object["Size"].as_u64().unwrap_or_default()) }
                        td { (second(object, "LastModified")) }
                    }
                }
            }
        }
    };
    let content = html! {
        @if !prefix.is_empty() { p #folder { (prefix) " · " a href=(address(name, "", None)) { "Bucket root" } } }
        @if folders.is_empty() && objects.is_empty() { p.faint { "There are no objects." } } @else { (scrolled("Objects", &rows)) }
        @if let Some(next) = response["NextContinuationToken"].as_str() {
            p.more { a href=(address(name, prefix, Some(next))) rel="next" { "Next page" } }
        }
    };
    page(visitor, name, SECTION, &content)
}
