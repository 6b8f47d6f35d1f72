//! Converts the item search form to a Query or Scan, and renders the results.

use super::*;
use layout::scrolled;

const PAGE_SIZE: u32 = 25;
/// Longer values are truncated.
const VALUE_CHARACTERS_MAX: usize = 500;
const COMPARISONS: [(&str, &str); 6] =
    [("=", "="), ("<", "<"), ("<=", "≤"), (">", ">"), (">=", "≥"), ("begins_with", "begins with")];
/// An index has up to four attributes in each part of its key.
const FIELDS: [[&str; 4]; 2] = [["hash0", "hash1", "hash2", "hash3"], ["range0", "range1", "range2", "range3"]];

/// A key's attributes, with their types.
type Attributes = Vec<(String, String)>;

/// The keys of a table or of one of its indexes.
pub struct Keys {
    hash: Attributes,
    range: Attributes,
    /// The table's key, which every index entry also has.
    table: Attributes,
    /// A global index has no strongly consistent reads.
    is_global: bool,
}

impl Keys {
    /// Returns None if the table has no such index.
    pub fn of(table: &Value, index: &str) -> Option<Keys> {
        let named = |member| list(table, member).iter().find(|one| text(one, "IndexName") == index);
        let global = named("GlobalSecondaryIndexes");
        let schema = match index {
            "" => table,
            _ => global.or_else(|| named("LocalSecondaryIndexes"))?,
        };
        let kind = |name: &str| {
            let definitions = list(table, "AttributeDefinitions");
            let found = definitions.iter().find(|one| text(one, "AttributeName") == name);
            found.map_or("S", |one| text(one, "AttributeType")).to_owned()
        };
        let attributes = |schema: &Value, key_type: &str| {
            let keys =
                list(schema, "KeySchema").iter().filter(|key| key_type.is_empty() || text(key, "KeyType") == key_type);
            keys.map(|key| text(key, "AttributeName")).map(|name| (name.to_owned(), kind(name))).collect()
        };
        let (hash, range) = (attributes(schema, "HASH"), attributes(schema, "RANGE"));
        Some(Keys { hash, range, table: attributes(table, ""), is_global: global.is_some() })
    }

    /// Returns the distinct names of the key attributes.
    fn columns(&self) -> Vec<&str> {
        let mut columns: Vec<&str> = Vec::new();
        for (name, _) in self.hash.iter().chain(&self.range).chain(&self.table) {
            if !columns.contains(&name.as_str()) {
                columns.push(name);
            }
        }
        columns
    }
}

/// The values of the search form.
pub struct Search<'a> {
    /// Empty for the table itself.
    pub index: &'a str,
    hash: Vec<&'a str>,
    range: Vec<&'a str>,
    comparison: &'a str,
    from: Option<&'a str>,
}

impl<'a> Search<'a> {
    pub fn of(request: &'a Asked) -> Search<'a> {
        let get = |name: &str| request.query.get(name).unwrap_or_default();
        let [hash, range] = FIELDS.map(|names| names.iter().map(|name| get(name)).collect());
        Search { index: get("index"), hash, range, comparison: get("comparison"), from: request.query.get("from") }
    }

    /// Returns the operation and its request, or an error message.
    pub fn request(&self, table: &str, keys: &Keys) -> Result<(&'static str, Value), String> {
        let mut request = json!({"TableName": table, "Limit": PAGE_SIZE, "ConsistentRead": !keys.is_global});
        if !self.index.is_empty() {
            request["IndexName"] = self.index.into();
        }
        if let Some(from) = self.from {
            let key = serde_json::from_str::<Value>(from).ok().filter(Value::is_object);
            request["ExclusiveStartKey"] = key.ok_or("The page token can't be read.")?;
        }
        let filled = |values: &[&str]| values.iter().take_while(|value| !value.is_empty()).count();
        let (hash, range) = (filled(&self.hash), filled(&self.range));
        let given = self.hash.iter().chain(&self.range).filter(|value| !value.is_empty()).count();
        if given == 0 {
            return Ok(("Scan", request));
        }
        if hash != keys.hash.len() || range > keys.range.len() || hash + range != given {
            return Err(
                "A query needs the whole partition key, and the sort key's attributes from the left.".to_owned()
            );
        }
        let comparison = if self.comparison.is_empty() { "=" } else { self.comparison };
        if COMPARISONS.iter().all(|(sign, _)| *sign != comparison) {
            return Err(format!("Sort keys can't be compared by “{comparison}”."));
        }
        let values = self.hash.iter().take(hash).chain(self.range.iter().take(range));
        let mut conditions = Vec::new();
        for (n, ((name, kind), value)) in keys.hash.iter().chain(&keys.range).zip(values).enumerate() {
            // All attributes except the last one of the sort key are compared for equality.
            let sign = if n >= hash && n + 1 == hash + range { comparison } else { "=" };
            conditions.push(match sign {
                "begins_with" => format!("begins_with(#k{n}, :k{n})"),
                sign => format!("#k{n} {sign} :k{n}"),
            });
            request["ExpressionAttributeNames"][format!("#k{n}")] = name.as_str().into();
            request["ExpressionAttributeValues"][format!(":k{n}")] = json!({ kind.as_str(): value });
        }
        request["KeyConditionExpression"] = conditions.join(" AND ").into();
        Ok(("Query", request))
    }

    pub fn address(table: &str, fields: &[(&str, &str)]) -> String {
        let fields = fields.iter().filter(|(_, value)| !value.is_empty());
        let fields = fields.map(|(name, value)| format!("&{name}={}", breakwater_iam::shapes::encoded(value)));
        layout::address("table", "name", table) + &fields.collect::<String>()
    }

    /// Returns the address of the next page of this search.
    pub fn next(&self, table: &str, found: &Value) -> Option<String> {
        let last = found.get("LastEvaluatedKey")?.to_string();
        let mut fields = vec![("index", self.index), ("comparison", self.comparison), ("from", last.as_str())];
        for (names, values) in FIELDS.iter().zip([&self.hash, &self.range]) {
            fields.extend(names.iter().copied().zip(values.iter().copied()));
        }
        Some(Self::address(table, &fields))
    }

    pub fn form(&self, table: &str, keys: &Keys) -> Markup {
        let inputs = |part: usize, attributes: &Attributes, values: &[&str]| {
            html! {
                @for ((name, kind), (field, value)) in attributes.iter().zip(FIELDS[part].iter().zip(values)) {
                    label.wide { (name) " " small { (type_hint(kind)) }
                        input name=(field) value=(value) maxlength="2048" autocomplete="off"; }
                }
            }
        };
        html! {
            form method="get" action={(PATH) "/table"} {
                input type="hidden" name="name" value=(table);
                @if !self.index.is_empty() { input type="hidden" name="index" value=(self.index); }
                div.row {
                    (inputs(0, &keys.hash, &self.hash))
                    @if !keys.range.is_empty() {
                        label.day { "Compare"
                            select name="comparison" {
                                @for (sign, label) in COMPARISONS {
                                    option value=(sign) selected[sign == self.comparison] { (label) }
                                }
                            } }
                    }
                    (inputs(1, &keys.range, &self.range))
                    p.go { button { "Look up" } }
                }
                p.faint { "Without a key, all items are shown." }
            }
        }
    }
}

fn type_hint(kind: &str) -> &'static str {
    match kind {
        "N" => "(number)",
        "B" => "(binary, in Base64)",
        _ => "",
    }
}

/// Formats a value for display: scalars as they are, anything else as JSON.
fn display_value(value: &Value) -> String {
    let simple = ["S", "N", "B"].iter().find_map(|kind| value[kind].as_str().map(str::to_owned));
    layout::shortened(&simple.unwrap_or_else(|| value.to_string()), VALUE_CHARACTERS_MAX)
}

pub fn items(found: &Value, keys: &Keys) -> Markup {
    let (columns, items) = (keys.columns(), list(found, "Items"));
    if items.is_empty() {
        return html! { p.faint { "There are none." } };
    }
    let others = |item: &Value| -> Vec<(String, String)> {
        let attributes = item.as_object().into_iter().flatten();
        let others = attributes.filter(|(name, _)| !columns.contains(&name.as_str()));
        others.map(|(name, value)| (name.clone(), display_value(value))).collect()
    };
    let rows = html! {
        table {
            thead { tr {
                @for name in &columns { th scope="col" { (name) } }
                th scope="col" { "Other attributes" }
            } }
            tbody {
                @for item in items {
                    tr {
                        @for name in &columns { td.name { @if !item[*name].is_null() { (display_value(&item[*name])) } } }
                        td.name { @for (name, value) in others(item) { div { (name) ": " (value) } } }
                    }
                }
            }
        }
    };
    scrolled("Items", &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Value {
        let keys = |all: &[(&str, &str)]| -> Value {
            all.iter().map(|(name, kind)| json!({"AttributeName": name, "KeyType": kind})).collect()
        };
        json!({
            "KeySchema": keys(&[("pk", "HASH"), ("sk", "RANGE")]),
            "AttributeDefinitions": [{"AttributeName": "sk", "AttributeType": "N"}],
            "GlobalSecondaryIndexes": [{"IndexName": "g", "KeySchema": keys(&[("a", "HASH"), ("b", "HASH"), ("sk", "RANGE")])}],
        })
    }

    fn search<'a>(index: &'a str, hash: &[&'a str], range: &[&'a str], comparison: &'a str) -> Search<'a> {
        Search { index, hash: hash.to_vec(), range: range.to_vec(), comparison, from: None }
    }

    #[test]
    fn a_form_becomes_a_query_or_a_scan() {
        let table = table();
        let own = Keys::of(&table, "").unwrap();
        let (operation, request) = search("", &["", ""], &[""], "").request("t", &own).unwrap();
        assert_eq!((operation, request), ("Scan", json!({"TableName": "t", "Limit": 25, "ConsistentRead": true})));
        let (operation, request) = search("", &["x"], &["5"], ">=").request("t", &own).unwrap();
        assert_eq!((operation, &request["KeyConditionExpression"]), ("Query", &json!("#k0 = :k0 AND #k1 >= :k1")));
        assert_eq!(request["ExpressionAttributeValues"], json!({":k0": {"S": "x"}, ":k1": {"N": "5"}}));

        let global = Keys::of(&table, "g").unwrap();
        assert_eq!(global.columns(), ["a", "b", "sk", "pk"]);
        let (_, request) = search("g", &["x", "y"], &[""], "<").request("t", &global).unwrap();
        assert_eq!(request["KeyConditionExpression"], "#k0 = :k0 AND #k1 = :k1");
        assert_eq!((&request["IndexName"], &request["ConsistentRead"]), (&json!("g"), &json!(false)));
        assert!(Keys::of(&table, "other").is_none());
    }

    #[test]
    fn an_incomplete_key_is_rejected() {
        let (table, problem) = (table(), |r: Result<_, String>| r.err().unwrap_or_default());
        let global = Keys::of(&table, "g").unwrap();
        for half in
            [search("g", &["x", ""], &[""], ""), search("g", &["", "y"], &[""], ""), search("g", &["", ""], &["1"], "")]
        {
            assert!(problem(half.request("t", &global)).contains("whole partition key"));
        }
        assert!(problem(search("g", &["x", "y"], &["1"], "like").request("t", &global)).contains("“like”"));
        let from = Search { from: Some("[1"), ..search("", &[], &[], "") };
        assert!(problem(from.request("t", &global)).contains("can't be read"));
    }

    #[test]
    fn values_are_formatted_for_display() {
        assert_eq!(display_value(&json!({"S": "<b>"})), "<b>");
        assert_eq!(display_value(&json!({"L": [{"N": "1"}]})), r#"{"L":[{"N":"1"}]}"#);
        assert_eq!(display_value(&json!({"S": "é".repeat(600)})).chars().count(), VALUE_CHARACTERS_MAX);
    }
}
