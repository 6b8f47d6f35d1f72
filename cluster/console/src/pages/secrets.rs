//! Secrets and parameters. A value is shown only on request, through a separate call that is audited.

use super::*;
use layout::{button, moment, or_dash, scrolled};

/// The differences between Secrets Manager and the Parameter Store.
struct Kind {
    /// The path of the list page, which is also the section.
    page: &'static str,
    title: &'static str,
    /// The path of the page for one resource.
    one: &'static str,
    service: &'static str,
    list: (&'static str, &'static str),
    read: &'static str,
}

const SECRETS: Kind = Kind {
    page: "secrets",
    title: "Secrets",
    one: "secret",
    service: "secretsmanager",
    list: ("ListSecrets", "SecretList"),
    read: "GetSecretValue",
};
const PARAMETERS: Kind = Kind {
    page: "parameters",
    title: "Parameters",
    one: "parameter",
    service: "ssm",
    list: ("DescribeParameters", "Parameters"),
    read: "GetParameter",
};

fn second(value: &Value, member: &str) -> Markup {
    html! { @match value[member].as_f64() { Some(at) => (moment(at as i64)), None => "–" } }
}

pub async fn secrets(visitor: &Visitor<'_>) -> Reply {
    show_all(visitor, &SECRETS).await
}

pub async fn parameters(visitor: &Visitor<'_>) -> Reply {
    show_all(visitor, &PARAMETERS).await
}

async fn show_all(visitor: &Visitor<'_>, kind: &Kind) -> Reply {
    let mut request = json!({"MaxResults": 50});
    if let Some(token) = visitor.asked.query.get("marker") {
        request["NextToken"] = token.into();
    }
    let mut response = match visitor.call(kind.service, kind.list.0, request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, kind.title, kind.page, &e),
    };
    let all = list(&response, kind.list.1);
    let changed = |one: &Value| if one["LastChangedDate"].is_number() { "LastChangedDate" } else { "LastModifiedDate" };
    let rows = html! {
        table {
            thead { tr { th scope="col" { "Name" } th scope="col" { "Description" } th scope="col" { "Changed" } } }
            tbody {
                @for one in all {
                    tr {
                        td.name { (layout::link(kind.one, "name", text(one, "Name"))) }
                        td.name { (or_dash(text(one, "Description"))) }
                        td { (second(one, changed(one))) }
                    }
                }
            }
        }
    };
    let content = html! {
        div.card { @if all.is_empty() { p.faint { "There are none." } } @else { (scrolled(kind.title, &rows)) } }
    };
    response["Marker"] = response["NextToken"].take();
    page(visitor, kind.title, kind.page, &html! { (content) (more(kind.page, &response)) })
}

/// Renders the value, or the button that reveals it.
fn value(visitor: &Visitor<'_>, kind: &Kind, name: &str, revealed: Option<&str>) -> Markup {
    html! {
        section.card {
            h2 { "Value" }
            @match revealed {
                Some(value) => pre #value { (value) },
                None => (button(visitor, &format!("{}/reveal", kind.one), &[("name", name)], "quiet", "Show the value")),
            }
        }
    }
}

pub async fn secret(visitor: &Visitor<'_>) -> Reply {
    show_secret(visitor, visitor.asked.query.get("name").unwrap_or_default(), None).await
}

async fn show_secret(visitor: &Visitor<'_>, name: &str, revealed: Option<&str>) -> Reply {
    let secret = match visitor.call("secretsmanager", "DescribeSecret", json!({"SecretId": name})).await {
        Ok(secret) => secret,
        Err(e) => return failed(visitor, name, "secrets", &e),
    };
    let versions = secret["VersionIdsToStages"].as_object().into_iter().flatten();
    let content = html! {
        section.card {
            dl {
                dt { "Description" } dd { (or_dash(text(&secret, "Description"))) }
                dt { "KMS key" } dd.name { (or_dash(text(&secret, "KmsKeyId"))) }
                dt { "Changed" } dd { (second(&secret, "LastChangedDate")) }
                dt { "Rotation" }
                dd { @if secret["RotationEnabled"] == true { "next " (second(&secret, "NextRotationDate")) } @else { "off" } }
                @if secret["DeletedDate"].is_number() { dt { "Deletion date" } dd { (second(&secret, "DeletedDate")) } }
                dt { "ARN" } dd.name { (text(&secret, "ARN")) }
            }
        }
        section.card {
            h2 { "Versions" }
            table {
                thead { tr { th scope="col" { "Version" } th scope="col" { "Labels" } } }
                tbody {
                    @for (id, stages) in versions {
                        tr {
                            td.name { (id) }
                            td { (stages.as_array().into_iter().flatten().filter_map(Value::as_str).collect::<Vec<_>>().join(", ")) }
                        }
                    }
                }
            }
        }
        (value(visitor, &SECRETS, name, revealed))
    };
    page(visitor, name, "secrets", &content)
}

pub async fn parameter(visitor: &Visitor<'_>) -> Reply {
    show_parameter(visitor, visitor.asked.query.get("name").unwrap_or_default(), None).await
}

async fn show_parameter(visitor: &Visitor<'_>, name: &str, revealed: Option<&str>) -> Reply {
    let filter = json!({"ParameterFilters": [{"Key": "Name", "Option": "Equals", "Values": [name]}]});
    let response = match visitor.call("ssm", "DescribeParameters", filter).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, "parameters", &e),
    };
    let Some(parameter) = list(&response, "Parameters").first() else {
        let missing = AwsError::client("ParameterNotFound", "There is no parameter of this name.");
        return failed(visitor, name, "parameters", &missing);
    };
    let content = html! {
        section.card {
            dl {
                dt { "Type" } dd { (text(parameter, "Type")) }
                dt { "Description" } dd { (or_dash(text(parameter, "Description"))) }
                dt { "KMS key" } dd.name { (or_dash(text(parameter, "KeyId"))) }
                dt { "Version" } dd { (parameter["Version"].as_u64().unwrap_or_default()) }
                dt { "Changed" } dd { (second(parameter, "LastModifiedDate")) }
            }
        }
        (value(visitor, &PARAMETERS, name, revealed))
    };
    page(visitor, name, "parameters", &content)
}

pub async fn reveal_secret(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.field("name");
    match visitor.call(SECRETS.service, SECRETS.read, json!({"SecretId": name})).await {
        Ok(response) => {
            let binary = text(&response, "SecretBinary");
            let value = response["SecretString"].as_str().unwrap_or(binary);
            show_secret(visitor, name, Some(value)).await
        }
        Err(e) => failed(visitor, name, SECRETS.page, &e),
    }
}

pub async fn reveal_parameter(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.field("name");
    match visitor.call(PARAMETERS.service, PARAMETERS.read, json!({"Name": name, "WithDecryption": true})).await {
        Ok(response) => show_parameter(visitor, name, Some(text(&response["Parameter"], "Value"))).await,
        Err(e) => failed(visitor, name, PARAMETERS.page, &e),
    }
}
