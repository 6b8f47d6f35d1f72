use std::collections::BTreeMap;

use breakwater_items::expression::{self as dynamodb, ExpressionKind, Substitutions, compile};
use breakwater_items::json::WireItem;
use breakwater_items::{AttributeValue, Item};
use proptest::prelude::*;
use serde_json::{Map, json};

use super::*;
use crate::cbor::Writer;

type Write = fn(&[u8], &Budget, &mut Placeholders) -> Result<String, Failure>;

fn projection(encoded: &[u8], _: &Budget, placeholders: &mut Placeholders) -> Result<String, Failure> {
    Ok(Projection::read(encoded)?.text(placeholders))
}

/// Returns the expression's text, and a request that contains its placeholders.
fn text(write: Write, encoded: &[u8]) -> Result<(String, Value), Failure> {
    let (mut placeholders, mut request) = (Placeholders::default(), Map::new());
    let text = write(encoded, &Budget::default(), &mut placeholders)?;
    placeholders.finish(&mut request);
    Ok((text, request.into()))
}

#[test]
fn expressions_of_clients() {
    let names = |names: &[&str]| -> Value {
        names
            .iter()
            .enumerate()
            .map(|(position, name)| (format!("#{position}"), (*name).into()))
            .collect::<Map<_, _>>()
            .into()
    };
    for (write, encoded, expected, attributes) in [
        (condition as Write, "8301830082126467616d658211008162676f", "#0=:0", &["game"][..]),
        (
            projection,
            "82018482126a416c62756d5469746c658312614d616b8312614cd90cfc0182126459656172",
            "#0,#1,#2,#3",
            &["AlbumTitle", "M", "L", "Year"],
        ),
        (
            condition,
            "83018306830082126467616d65821100840982126573636f72658211018211028362676f241832",
            "#0=:0 AND #1 BETWEEN :1 AND :2",
            &["game", "score"],
        ),
        (
            condition,
            "83018307830a8212616983821100821101821102820883008212616982110083000102",
            "#0 IN (:0,:1,:2) OR NOT #0=:0",
            &["i"],
        ),
        (
            update,
            "830184831382126459656172831819821264596561728211008313821265506c6179738317821265506c6179738211018314821264486974738211008216821264476f6e65820100",
            "SET #0=#0+:0,#1=if_not_exists(#1,:1) REMOVE #3 ADD #2 :0",
            &["Year", "Plays", "Hits", "Gone"],
        ),
        (
            update,
            "8301828313831261616179821100831383126162d90cfc0182110081636e6577",
            "SET #0.#1=:0,#2[1]=:0",
            &["a", "y", "b"],
        ),
        (condition, "8301820c82126641727469737480", "attribute_not_exists(#0)", &["Artist"]),
    ] {
        let (text, request) = text(write, &hex::decode(encoded).unwrap()).unwrap();
        assert_eq!(text, expected);
        assert_eq!(request["ExpressionAttributeNames"], names(attributes));
    }
}

#[test]
fn all_comparators() {
    let texts =
        (0..6).map(|operator| text(condition, &[0x83, 1, 0x83, operator, 0x82, 18, 0x61, b'a', 0x82, 17, 0, 0x81, 0]));
    let texts: Vec<_> = texts.map(|text| text.unwrap().0).collect();
    assert_eq!(texts, ["#0=:0", "#0<>:0", "#0<:0", "#0>=:0", "#0>:0", "#0<=:0"]);
}

#[test]
fn malformed_trees() {
    for encoded in [
        "",
        "80",
        "8301",
        "830200",
        "83018300821261618211008100ff",
        "830183008212616182110080",
        "8301831b821261618211008100",
        "83018218821261618100",
        "83018400821261618211008211008100",
        "830182128100",
        "8301830082128211008100",
    ] {
        assert!(text(condition, &hex::decode(encoded).unwrap()).is_err(), "{encoded}");
        assert!(text(update, &hex::decode(encoded).unwrap()).is_err(), "{encoded}");
        assert!(text(projection, &hex::decode(encoded).unwrap()).is_err(), "{encoded}");
    }
}

/// DynamoDB receives only top-level attributes, so it can't detect the overlap.
#[test]
fn overlapping_projections_are_refused() {
    // a.b and a
    let error = text(projection, &hex::decode("820182831261616162821261 61".replace(' ', "")).unwrap()).unwrap_err();
    assert_eq!(error.name, "ValidationException");
    assert!(error.message.starts_with("Invalid ProjectionExpression: Two document paths overlap"), "{}", error.message);
}

#[test]
fn projected_values_of_list_elements() {
    // l[0].a, l[1].a, l[2].a and m
    let encoded = "8201848412616cd90cfc0061618412616cd90cfc0161618412616cd90cfc02616182 12616d";
    let projection = Projection::read(&hex::decode(encoded.replace(' ', "")).unwrap()).unwrap();
    let item = json!({"l": {"L": [{"S": "x"}, {"M": {"a": {"N": "5"}}}]}, "m": {"NULL": true}});
    let mut out = Writer::default();
    projection.write(item.as_object().unwrap(), &mut out).unwrap();
    assert_eq!(hex::encode(out.out), "a2010503f6");
}

#[derive(Clone, Debug)]
enum Tree {
    Exists(u8),
    And(Box<Tree>, Box<Tree>),
    Or(Box<Tree>, Box<Tree>),
    Not(Box<Tree>),
}

impl Tree {
    fn encode(&self, out: &mut Writer) {
        let (operator, parts): (u64, &[&Tree]) = match self {
            Tree::Exists(attribute) => {
                out.array(2);
                out.unsigned(11);
                out.array(2);
                out.integer(PATH);
                return out.text(&attribute.to_string());
            }
            Tree::And(one, two) => (6, &[one, two]),
            Tree::Or(one, two) => (7, &[one, two]),
            Tree::Not(one) => (8, &[one]),
        };
        out.array(1 + parts.len());
        out.unsigned(operator);
        parts.iter().for_each(|part| part.encode(out));
    }

    fn holds(&self, item: &Item) -> bool {
        match self {
            Tree::Exists(attribute) => item.contains_key(&attribute.to_string()),
            Tree::And(one, two) => one.holds(item) && two.holds(item),
            Tree::Or(one, two) => one.holds(item) || two.holds(item),
            Tree::Not(one) => !one.holds(item),
        }
    }

    fn text(&self) -> (String, Value) {
        let mut out = Writer::default();
        out.array(3);
        out.integer(VERSION);
        self.encode(&mut out);
        out.array(0);
        text(condition, &out.out).unwrap()
    }
}

fn trees() -> impl Strategy<Value = Tree> {
    (0u8..4).prop_map(Tree::Exists).prop_recursive(5, 24, 2, |inner| {
        prop_oneof![
            (inner.clone(), inner.clone()).prop_map(|(one, two)| Tree::And(Box::new(one), Box::new(two))),
            (inner.clone(), inner.clone()).prop_map(|(one, two)| Tree::Or(Box::new(one), Box::new(two))),
            inner.prop_map(|one| Tree::Not(Box::new(one))),
        ]
    })
}

/// Compiles the text as DynamoDB does.
fn compiled(text: &str, request: &Value) -> dynamodb::Condition {
    let mut substitutions = substitutions(request);
    let condition = compile::condition(text, ExpressionKind::Condition, &mut substitutions).unwrap();
    substitutions.finish().unwrap();
    condition
}

fn substitutions(request: &Value) -> Substitutions {
    let names = request["ExpressionAttributeNames"].as_object().map(|names| {
        names.iter().map(|(key, name)| (key.clone(), name.as_str().unwrap().to_owned())).collect::<BTreeMap<_, _>>()
    });
    let values = request
        .get("ExpressionAttributeValues")
        .map(|values| serde_json::from_value::<WireItem>(values.clone()).unwrap().into_item().unwrap());
    Substitutions::new(names, values).unwrap()
}

#[test]
fn the_longest_condition() {
    let mut tree = Tree::Exists(0);
    // Each adds two operators.
    for _ in 0..149 {
        tree = Tree::And(Box::new(tree), Box::new(Tree::Exists(1)));
    }
    let (text, request) = tree.text();
    compiled(&text, &request);
}

proptest! {
    #[test]
    fn conditions_keep_their_meaning(tree in trees()) {
        let (text, request) = tree.text();
        let condition = compiled(&text, &request);
        for attributes in 0u8..16 {
            let item: Item = (0u8..4)
                .filter(|attribute| attributes >> attribute & 1 == 1)
                .map(|attribute| (attribute.to_string(), true.into()))
                .collect();
            prop_assert_eq!(condition.evaluate(Some(&item)), Ok(tree.holds(&item)), "{}", text);
        }
    }

    #[test]
    fn any_attribute_name_is_safe(name in "\\PC{1,20}", value in "\\PC{0,20}") {
        let mut out = Writer::default();
        out.array(3);
        out.integer(VERSION);
        out.array(3);
        out.unsigned(0);
        out.array(3);
        out.integer(PATH);
        out.text(&name);
        out.text(&name);
        out.array(2);
        out.integer(VARIABLE);
        out.unsigned(0);
        out.array(1);
        out.text(&value);
        let (text, request) = text(condition, &out.out).unwrap();
        prop_assert_eq!(&text, "#0.#0=:0");
        let inner = AttributeValue::M([(name.clone(), value.as_str().into())].into());
        prop_assert_eq!(compiled(&text, &request).evaluate(Some(&[(name, inner)].into())), Ok(true));
    }

    #[test]
    fn arbitrary_bytes_do_not_panic(bytes: Vec<u8>) {
        let _ = text(condition, &bytes);
        let _ = text(update, &bytes);
        let _ = text(projection, &bytes);
    }
}
