//! The account's tables.

use super::*;
use layout::scrolled;

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let mut request = json!({"Limit": 50});
    if let Some(last) = visitor.asked.query.get("marker") {
        request["ExclusiveStartTableName"] = last.into();
    }
    let response = match visitor.call("dynamodb", "ListTables", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Tables", "tables", &e),
    };
    let names = list(&response, "TableNames").iter().filter_map(Value::as_str);
    let rows = html! {
        table {
            thead { tr { th scope="col" { "Table" } } }
            tbody { @for name in names { tr { td.name { (layout::link("table", "name", name)) } } } }
        }
    };
    let content = html! {
        div.card {
            @if list(&response, "TableNames").is_empty() { p.faint { "There are no tables." } } @else { (scrolled("Tables", &rows)) }
            @if let Some(last) = response["LastEvaluatedTableName"].as_str() {
                p.more { a href=(layout::address("tables", "marker", last)) rel="next" { "Next page" } }
            }
        }
    };
    page(visitor, "Tables", "tables", &content)
}
