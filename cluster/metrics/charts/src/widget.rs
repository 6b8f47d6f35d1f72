//! Converts the properties of a dashboard widget to metric queries.

use serde_json::{Value, json};

fn list<'a>(value: &'a Value, member: &str) -> &'a [Value] {
    value[member].as_array().map_or(&[], Vec::as_slice)
}

/// The maximum number of metrics in a widget. [`queries`] reads one more, so that callers can reject the widget.
pub const METRICS_MAX: usize = 100;
/// A metric consists of a namespace, a name, and up to 30 dimensions with their values.
const WORDS_MAX: usize = 62;
/// One more than the longest value that a metric can have, so that a longer text is still invalid after it has been cut.
const WORD_CHARS_MAX: usize = 1_025;

/// Bounds the length of a word, because shorthand can copy it into every other metric.
fn cut(word: &str) -> String {
    word.chars().take(WORD_CHARS_MAX).collect()
}

/// A statistic or a period, of bounded size like a word. Other values become `false`, which is neither.
fn scalar(value: &Value) -> Value {
    match value {
        Value::String(text) => cut(text).into(),
        Value::Number(number) if number.as_str().len() <= WORD_CHARS_MAX => value.clone(),
        _ => false.into(),
    }
}

/// Converts a widget's metrics to queries. `.` repeats the word at the same position of the previous metric, and `...`
/// repeats its leading words.
pub fn queries(properties: &Value) -> Vec<Value> {
    let (mut above, mut all) = (Vec::<String>::new(), Vec::new());
    for (n, metric) in list(properties, "metrics").iter().take(METRICS_MAX + 1).enumerate() {
        let (words, options): (Vec<&Value>, Vec<&Value>) =
            metric.as_array().into_iter().flatten().partition(|one| one.is_string());
        let options = options.first().copied().unwrap_or(&Value::Null);
        let of = |member: &str| {
            [&options[member], &properties[member]].into_iter().find(|value| !value.is_null()).map(scalar)
        };
        let id = options["id"].as_str().map_or_else(|| format!("w{n}"), str::to_owned);
        let is_visible = options["visible"] != false;
        let period = of("period").unwrap_or(60.into());
        if let Some(expression) = options["expression"].as_str() {
            let label = options["label"].as_str().unwrap_or(expression);
            all.push(
                json!({"Id": id, "Expression": expression, "Label": label, "Period": period, "ReturnData": is_visible}),
            );
            continue;
        }
        let mut parts: Vec<String> = Vec::new();
        for (at, word) in words.iter().filter_map(|word| word.as_str()).take(WORDS_MAX).enumerate() {
            match word {
                "." => parts.extend(above.get(parts.len()).cloned()),
                "..." if at == 0 => {
                    parts.extend(above.iter().take(above.len().saturating_sub(words.len() - 1)).cloned())
                }
                _ => parts.push(cut(word)),
            }
        }
        let dimensions = parts.get(2..).unwrap_or_default().chunks_exact(2);
        let dimensions: Vec<Value> = dimensions.map(|pair| json!({"Name": pair[0], "Value": pair[1]})).collect();
        if let [namespace, name, ..] = &parts[..] {
            let metric = json!({"Namespace": namespace, "MetricName": name, "Dimensions": dimensions});
            let statistic = of("stat").unwrap_or("Average".into());
            let mut query = json!({"Id": id, "ReturnData": is_visible, "MetricStat": {"Metric": metric, "Period": period, "Stat": statistic}});
            let last = parts.last().filter(|_| parts.len() > 2).unwrap_or(name);
            query["Label"] = options["label"].as_str().unwrap_or(last).into();
            all.push(query);
        }
        above = parts;
    }
    all
}

/// Returns the longest period of the queries.
pub fn period_s(queries: &[Value]) -> f64 {
    queries.iter().filter_map(|query| query["MetricStat"]["Period"].as_f64()).fold(60.0, f64::max)
}

const MARKS_MAX: usize = 50;

/// Returns the horizontal annotations.
pub fn marks(properties: &Value) -> Vec<(f64, String)> {
    let label = |mark: &Value| mark["label"].as_str().unwrap_or_default().to_owned();
    let marks = list(&properties["annotations"], "horizontal").iter().take(MARKS_MAX);
    marks.filter_map(|mark| Some((mark["value"].as_f64()?, label(mark)))).collect()
}

/// Parses a relative start time, such as `-PT6H` or `-P2D`, into hours.
pub fn hours(start: &str) -> Option<f64> {
    hours_before(start).filter(|hours| *hours >= 0.01)
}

/// Parses an ISO 8601 duration before now, such as `-P1DT12H`, into hours. Zero, as in `P0D`, needs no sign.
pub fn hours_before(duration: &str) -> Option<f64> {
    const DATE_UNITS: &[(char, f64)] = &[('Y', 8_760.0), ('M', 720.0), ('W', 168.0), ('D', 24.0)];
    const TIME_UNITS: &[(char, f64)] = &[('H', 1.0), ('M', 1.0 / 60.0), ('S', 1.0 / 3_600.0)];
    let sum = |mut rest: &str, units: &[(char, f64)]| {
        let mut hours = 0.0;
        for (unit, unit_hours) in units {
            if let Some((number, after)) = rest.split_once(*unit) {
                hours += number.parse::<f64>().ok().filter(|number| *number >= 0.0)? * unit_hours;
                rest = after;
            }
        }
        rest.is_empty().then_some(hours)
    };
    let parts = duration.strip_prefix('-').unwrap_or(duration).strip_prefix('P')?;
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    let hours = sum(date, DATE_UNITS)? + sum(time, TIME_UNITS)?;
    let is_past = duration.starts_with('-') || hours == 0.0;
    (is_past && !parts.is_empty() && !parts.ends_with('T') && hours <= 11_000.0).then_some(hours)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text<'a>(value: &'a Value, member: &str) -> &'a str {
        value[member].as_str().unwrap_or_default()
    }

    #[test]
    fn metric_shorthand_is_expanded() {
        let properties = json!({"stat": "Sum", "metrics": [
            ["AWS/EC2", "CPUUtilization", "InstanceId", "i-1", {"id": "a"}],
            [".", "NetworkIn", ".", "."],
            ["...", "i-2", {"stat": "Maximum", "label": "second"}],
            [{"expression": "a * 2", "label": "twice"}],
        ]});
        let all = queries(&properties);
        let metric = |n: usize| &all[n]["MetricStat"]["Metric"];
        assert_eq!((all[0]["Id"].as_str(), all[0]["MetricStat"]["Stat"].as_str()), (Some("a"), Some("Sum")));
        assert_eq!((text(metric(1), "Namespace"), text(metric(1), "MetricName")), ("AWS/EC2", "NetworkIn"));
        assert_eq!(metric(1)["Dimensions"], json!([{"Name": "InstanceId", "Value": "i-1"}]));
        assert_eq!((text(metric(2), "MetricName"), &metric(2)["Dimensions"][0]["Value"]), ("NetworkIn", &json!("i-2")));
        assert_eq!((text(&all[2], "Label"), text(&all[3], "Expression")), ("second", "a * 2"));
    }

    #[test]
    fn large_values_are_not_copied_into_every_query() {
        let mut metrics = vec![json!([".", "."]); 100];
        metrics[0] = json!(["n".repeat(100_000), "m"]);
        let all = queries(&json!({"stat": vec![0; 100_000], "period": "6".repeat(100_000), "metrics": metrics}));
        assert_eq!(all.len(), 100);
        assert!(all.iter().all(|query| query.to_string().len() < 3_000));
    }

    #[test]
    fn durations_have_several_units_and_zero_is_now() {
        for (duration, hours) in [("P0D", 0.0), ("PT0H", 0.0), ("-PT0S", 0.0), ("-P1DT2H30M", 26.5), ("-P3M", 2_160.0)]
        {
            assert_eq!(hours_before(duration), Some(hours), "{duration}");
        }
        for duration in ["P", "P1D", "-P1H", "-PT1M1H", "-P-1D", "-PinfD", "-P2Y"] {
            assert_eq!(hours_before(duration), None, "{duration}");
        }
    }

    #[test]
    fn starts_are_read_as_hours() {
        assert_eq!(
            (hours("-PT6H"), hours("-P2D"), hours("-PT30M"), hours("-PT"), hours("é")),
            (Some(6.0), Some(48.0), Some(0.5), None, None)
        );
    }
}
