//! S3 buckets and their objects, listed by folder.

use super::transfers::UPLOAD_BYTES_MAX;
use super::*;
use crate::assets;
use breakwater_iam::shapes;
use layout::scrolled;

pub(super) const SECTION: &str = "buckets";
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
        div.card { @if all.is_empty() { p.faint { "There are no buckets." } } @else { (scrolled("Buckets", &rows)) } }
    };
    page(visitor, "Buckets", SECTION, &content)
}

/// The page of a folder, below [`PATH`].
pub(super) fn folder(bucket: &str, prefix: &str) -> String {
    format!("bucket?name={}&prefix={}", shapes::encoded(bucket), shapes::encoded(prefix))
}

fn address(bucket: &str, prefix: &str, token: Option<&str>) -> String {
    let mut address = format!("{PATH}/{}", folder(bucket, prefix));
    if let Some(token) = token {
        address.push_str("&marker=");
        address.push_str(&shapes::encoded(token));
    }
    address
}

fn size(bytes: u64) -> String {
    match [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")].into_iter().find(|(shift, _)| bytes >> shift > 0) {
        Some((shift, unit)) => format!("{:.1} {unit}", bytes as f64 / (1u64 << shift) as f64),
        None => format!("{bytes} B"),
    }
}

/// Links to the bucket's root and to each folder above this one.
fn breadcrumbs(bucket: &str, prefix: &str) -> Markup {
    // Each link repeats the prefix, which comes from the address and can be long.
    const DEPTH_MAX: usize = 32;
    let mut end = 0;
    let parts = prefix.split_inclusive('/').take(DEPTH_MAX).map(|part| {
        end += part.len();
        (part, &prefix[..end])
    });
    let parents: Vec<(&str, &str)> = parts.filter(|(_, path)| *path != prefix).collect();
    html! {
        p #folder {
            a href=(address(bucket, "", None)) { "Bucket root" } " / "
            @for (part, path) in &parents {
                a href=(address(bucket, path, None)) { (part.trim_end_matches('/')) } " / "
            }
            (prefix[parents.last().map_or(0, |(_, path)| path.len())..].trim_end_matches('/'))
        }
    }
}

fn upload_form(visitor: &Visitor<'_>, bucket: &str, prefix: &str) -> Markup {
    html! {
        (assets::script("upload.js"))
        form #upload method="post" action={(PATH) "/bucket/upload"} data-bucket=(bucket) data-bytes-max=(UPLOAD_BYTES_MAX) {
            (layout::token(visitor))
            div.row {
                label.wide {
                    "Files " small { "up to " (UPLOAD_BYTES_MAX >> 30) " GiB each" }
                    input type="file" name="files" multiple required;
                }
                label.wide { "Folder" input name="folder" value=(prefix) placeholder="The bucket's root"; }
                div.go { button disabled { "Upload" } }
            }
            fieldset { label { input type="checkbox" name="replace"; "Replace objects with the same names" } }
            noscript { p.faint { "Uploads need JavaScript." } }
            ul aria-live="polite" {}
        }
    }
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
        // A visitor who may not list the bucket may still be allowed to write to it.
        Err(e) if e.code.starts_with("AccessDenied") => {
            let form = html! { section.card { (upload_form(visitor, name, prefix)) } };
            return noticed(visitor, name, SECTION, Some(&e), &form);
        }
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let (folders, objects) = (list(&response, "CommonPrefixes"), list(&response, "Contents"));
    let rest = |key: &str| key.strip_prefix(prefix).filter(|rest| !rest.is_empty()).unwrap_or(key).to_owned();
    let rows = html! {
        table #objects {
            thead { tr { th scope="col" { "Name" } th scope="col" { "Size" } th scope="col" { "Last modified" } } }
            tbody {
                @for folder in folders {
                    tr { td.name { a href=(address(name, text(folder, "Prefix"), None)) { (rest(text(folder, "Prefix"))) } } td {} td {} }
                }
                @for object in objects {
                    @let (key, bytes) = (text(object, "Key"), object["Size"].as_u64().unwrap_or_default());
                    @let download = format!("{}&key={}", layout::address("bucket/download", "name", name), shapes::encoded(key));
                    tr {
                        td.name { a href=(download) title="Download" { (rest(key)) } }
                        td.id title={(bytes) " bytes"} { (size(bytes)) }
                        td { (second(object, "LastModified")) }
                    }
                }
            }
        }
    };
    let content = html! {
        @if !prefix.is_empty() { (breadcrumbs(name, prefix)) }
        section.card { (upload_form(visitor, name, prefix)) }
        section.card {
            @if folders.is_empty() && objects.is_empty() { p.faint { "There are no objects." } } @else { (scrolled("Objects", &rows)) }
            @if let Some(next) = response["NextContinuationToken"].as_str() {
                p.more { a href=(address(name, prefix, Some(next))) rel="next" { "Next page" } }
            }
        }
    };
    page(visitor, name, SECTION, &content)
}
