//! Properties of expansion, selectors and validation, on seeded random input.

use breakwater_evaluation::Budget;
use breakwater_runbooks::{Environment, Outcome, Runbook, Selector, choose, duration_ms};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};

fn step() -> impl Strategy<Value = Value> {
    let flow = ("[a-d]", "Abort|Continue|step:[a-d]", "Abort|step:[a-d]", any::<bool>());
    flow.prop_map(|(next, on_failure, on_cancel, is_end)| {
        json!({
            "action": "aws:executeAwsApi", "inputs": {"Service": "sts", "Api": "GetCallerIdentity"},
            "nextStep": next, "onFailure": on_failure, "onCancel": on_cancel, "isEnd": is_end,
        })
    })
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn values_are_inserted_verbatim(value in r"(\{\{ ?[AB] ?\}\}|[{} é]){0,8}", around in "[a-z é]{1,5}") {
        let mut environment = Environment::default();
        environment.parameters.insert("A".into(), value.as_str().into());
        environment.parameters.insert("B".into(), "other".into());
        let expanded = environment.expand(&json!(format!("{around}{{{{ A }}}}{around}{{{{A}}}}")));
        prop_assert_eq!(expanded, Ok(json!(format!("{around}{value}{around}{value}"))));
    }

    #[test]
    fn text_without_references_is_unchanged(text in "[{} .é$]{0,30}") {
        prop_assert_eq!(Environment::default().expand(&json!(text)), Ok(json!(text)));
    }

    #[test]
    fn a_path_of_names_selects_what_it_names(names in prop::collection::vec("[a-z0-9é:/\"'-]{1,6}", 1..5)) {
        let root = names.iter().rev().fold(json!("found"), |inner, name| json!({name: [inner]}));
        let selector = Selector::parse(&format!("$.{}[0]", names.join(".[0]."))).unwrap();
        prop_assert_eq!(selector.select(&root, &Budget::default()), Ok(Some(json!("found"))));
    }

    #[test]
    fn a_selector_selects_nothing_that_the_response_lacks(written in r#"[$.a0*?@()\[\]'"\\,:=é]{0,16}"#) {
        let select = |selector: Selector| selector.select(&json!({"a": "b"}), &Budget::default());
        if let Ok(Some(selected)) = Selector::parse(&written).and_then(select) {
            prop_assert!(selected.to_string().contains("\"b\""));
        }
    }

    #[test]
    fn a_duration_is_the_sum_of_its_parts(d in 0..9_i64, h in 0..99_i64, m in 0..99_i64, s in 0..999_i64) {
        prop_assert_eq!(duration_ms(&format!("P{d}DT{h}H{m}M{s}S")), Some((((d * 24 + h) * 60 + m) * 60 + s) * 1_000));
    }

    #[test]
    fn exactly_one_order_holds_between_numbers(a in -5..5_i32, b in -5..5_i32) {
        let choices = ["NumericLesser", "NumericEquals", "NumericGreater"]
            .map(|operator| json!({"NextStep": operator, "Variable": a.to_string(), operator: b}));
        let expected = if a < b { "NumericLesser" } else if a == b { "NumericEquals" } else { "NumericGreater" };
        prop_assert_eq!(choose(json!({"Choices": choices}).as_object().unwrap()), Ok(Some(expected.to_owned())));
    }

    #[test]
    fn a_valid_runbook_leads_only_to_its_own_steps(mut steps in prop::collection::vec(step(), 3..5)) {
        for (step, name) in steps.iter_mut().zip(["a", "b", "c", "d"]) {
            step["name"] = name.into();
        }
        match Runbook::parse(&json!({"mainSteps": steps})) {
            Ok(runbook) => for position in 0..steps.len() {
                for outcome in [Outcome::Succeeded, Outcome::Failed, Outcome::Cancelled] {
                    prop_assert!(runbook.next_step(position, outcome).is_none_or(|next| next < steps.len()));
                }
            },
            Err(e) => prop_assert!(steps.len() == 3 && e.0.ends_with("There is no step d."), "{}", e),
        }
    }
}
