//! Small templates that ask for much memory or time are refused. The allocator shows that this happens before
//! allocating.

// A global allocator can't be written without it.
#![allow(unsafe_code)]

use breakwater_templates::{Budget, Resolver, Scope, Template, TemplateError, Values, decode};
use serde_json::{Value, json};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

const ALLOCATED_BYTES_MAX: usize = 128 << 20;

thread_local! {
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

// SAFETY: all calls are passed on to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED_BYTES.set(ALLOCATED_BYTES.get() + layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

struct EmptyResolver;

impl Resolver for EmptyResolver {
    fn reference(&self, _: &str) -> Option<Value> {
        None
    }
    fn attribute(&self, _: &str, attribute: &str) -> Result<Value, TemplateError> {
        Ok(attribute.into())
    }
    fn import(&self, _: &str) -> Option<String> {
        None
    }
    fn zones(&self) -> Vec<String> {
        vec![]
    }
}

/// Evaluates each resource in a scope of its own, as the execution of a stack does.
fn evaluate(text: &str) -> Result<Vec<Value>, String> {
    ALLOCATED_BYTES.set(0);
    let result = Template::read(text).and_then(|template| {
        let (parameters, budget) = (Values::new(), Budget::default());
        let properties =
            |resource| Scope::with_budget(&template, &parameters, &EmptyResolver, &budget).properties(resource);
        template.resources.values().map(|resource| properties(resource).map(Value::Object)).collect()
    });
    assert!(ALLOCATED_BYTES.get() < ALLOCATED_BYTES_MAX, "{} bytes were allocated", ALLOCATED_BYTES.get());
    result.map_err(|e| e.0)
}

fn with_value(value: Value, mapped: Value) -> String {
    json!({"Mappings": {"M": {"a": {"b": mapped}}}, "Resources": {"A": {"Type": "T", "Properties": {"X": value}}}})
        .to_string()
}

#[test]
fn large_values_are_refused_before_they_are_allocated() {
    let joined =
        |parts: usize, delimiter: String| json!({"Fn::Join": [delimiter, {"Fn::Split": [",", ",".repeat(parts)]}]});
    let lookups = Value::from(vec![json!({"Fn::FindInMap": ["M", "a", "b"]}); 3_000]);
    let long_number: Value = serde_json::from_str(&"1".repeat(200_000)).unwrap();
    let encoded = (0..100).fold(json!("x"), |value, _| json!({"Fn::Base64": value}));
    let templates = [
        with_value(joined(20_000, "x".repeat(20_000)), json!(1)),
        with_value(json!({"Fn::Split": [",", joined(2_000, ",".repeat(2_000))]}), json!(1)),
        with_value(json!({"Fn::Split": ["", joined(2_000, "x".repeat(2_000))]}), json!(1)),
        with_value(json!({"Fn::Sub": ["${a}".repeat(20_000), {"a": "x".repeat(20_000)}]}), json!(1)),
        with_value(lookups.clone(), json!({"k".repeat(200_000): 1})),
        with_value(lookups, long_number),
        with_value(encoded, json!(1)),
    ];
    for template in templates {
        assert!(evaluate(&template).unwrap_err().contains("values have more than"), "{}", &template[..120]);
    }
}

#[test]
fn all_resources_share_one_budget() {
    let large = json!({"Fn::Join": ["x".repeat(400), {"Fn::FindInMap": ["M", "a", "b"]}]});
    let resource = json!({"Type": "T", "Properties": {"X": {"Fn::Select": [0, ["small", large]]}}});
    let template = |count: usize| {
        let resources: Value = (0..count).map(|n| (format!("R{n}"), resource.clone())).collect();
        json!({"Mappings": {"M": {"a": {"b": vec![""; 4_000]}}}, "Resources": resources}).to_string()
    };
    assert_eq!(evaluate(&template(1)), Ok(vec![json!({"X": "small"})]));
    assert!(evaluate(&template(500)).unwrap_err().contains("values have more than"));
}

#[test]
fn deep_nesting_is_refused() {
    let nested = |open: &str, close: &str, levels: usize| format!("{}1{}", open.repeat(levels), close.repeat(levels));
    let in_property = |value: String| format!("Resources: {{A: {{Type: T, Properties: {{X: {value}}}}}}}");
    let mapped = format!("Mappings: {{M: {{a: {{b: {}}}}}}}\n", nested("[", "]", 100));
    let templates = [
        nested("- ", "", 200_000),
        nested("{\"a\":", "}", 50_000),
        in_property(nested("!Base64 [", "]", 200)),
        mapped + &in_property(nested("[", "]", 100).replace('1', "!FindInMap [M, a, b]")),
    ];
    for template in templates {
        let message = evaluate(&template).unwrap_err();
        assert!(message.contains("nested too deeply"), "{}: {message}", &template[..60]);
    }
}

#[test]
fn the_longest_chain_of_resources_is_ordered() {
    let name = |n: usize| format!("R{:03}", 499 - n);
    let resource = |n: usize| json!({"Type": "T", "DependsOn": Vec::from_iter((n.saturating_sub(100)..n).map(name))});
    let resources: Value = (0..500).map(|n| (name(n), resource(n))).collect();
    let template = Template::read(&json!({"Resources": resources}).to_string()).unwrap();
    assert_eq!(template.order().unwrap(), Vec::from_iter((0..500).map(name)));
}

#[test]
fn encodings_and_line_ends_do_not_change_the_result() {
    let yaml = "Resources:\n  A:\n    Type: T\n    Properties:\n      X: |\n        grün\n        two\n";
    let json = "{\"Resources\": {\n\t\"A\": {\"Type\": \"T\", \"Properties\": {\"X\": \"grün\\ntwo\\n\"}}}}\n";
    for text in [yaml, json] {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let files = [
            text.into(),
            text.replace('\n', "\r").into(),
            marked.clone().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>(),
        ];
        for file in files {
            assert_eq!(evaluate(&decode(file).unwrap()), Ok(vec![json!({"X": "grün\ntwo\n"})]));
        }
        let latin1: Vec<u8> = text.chars().map(|c| c as u8).collect();
        let unmarked: Vec<u8> = text.replace('ü', "u").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [latin1, unmarked] {
            assert!(decode(file).unwrap_err().0.ends_with("Save the template as UTF-8."));
        }
    }
}
