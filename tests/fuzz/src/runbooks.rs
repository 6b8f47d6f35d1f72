//! Fuzzes the validation of Automation's runbooks, and the evaluation of their references, selectors and branches.

use breakwater_evaluation::Budget;
use breakwater_runbooks::{Environment, Outcome, Runbook, Selector, choose, duration_ms};
use serde_json::{Value, json};

/// A runbook that is accepted leads only to its own steps. The input is also tried as a selector and as a duration.
pub(crate) fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    let response = json!({"Items": [{"Id": "a", "Size": 1.5, "Tags": [{"Key": "k", "Value": null}]}, {"On": true}]});
    let _ = Selector::parse(text).and_then(|selector| selector.select(&response, &Budget::default()));
    assert!(duration_ms(text).is_none_or(|ms| ms >= 0));
    let Ok(body) = serde_json::from_str::<Value>(text) else { return };
    let Ok(runbook) = Runbook::parse(&body) else { return };
    let declared = body["parameters"].as_object().into_iter().flatten();
    let parameters = declared.map(|(name, declaration)| (name.clone(), declaration["default"].clone())).collect();
    let mut environment = Environment { parameters, ..Environment::default() };
    for (position, step) in runbook.steps.iter().enumerate() {
        let _ = step.inputs(&environment).and_then(|inputs| choose(&inputs));
        let outputs = step
            .outputs
            .iter()
            .filter_map(|output| Some((output.name.clone(), output.select(&response, &Budget::default()).ok()??)));
        environment.outputs.insert(step.name.clone(), outputs.collect());
        let chosen = step.choices.iter().map(|choice| Outcome::Chose(*choice));
        for outcome in chosen.chain([Outcome::Succeeded, Outcome::Failed, Outcome::Cancelled]) {
            assert!(runbook.next_step(position, outcome).is_none_or(|next| next < runbook.steps.len()));
        }
    }
}
