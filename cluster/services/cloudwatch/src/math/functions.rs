//! The functions of metric math.

use super::evaluate::{Line, Value, combine, each};
use super::parse::Operator;
use super::scope::{Scope, Times};
use std::collections::BTreeMap;
use time::OffsetDateTime;

type Computed = Result<Value, String>;

/// The arguments of a call, which the function takes one by one.
struct Arguments {
    function: String,
    rest: std::vec::IntoIter<Value>,
}

impl Arguments {
    fn error(&self) -> String {
        format!("{} has invalid arguments", self.function)
    }

    fn next(&mut self) -> Result<Value, String> {
        self.rest.next().ok_or_else(|| self.error())
    }

    fn series(&mut self) -> Result<Line, String> {
        match self.next()? {
            Value::Series(line) => Ok(line),
            _ => Err(self.error()),
        }
    }

    fn lines(&mut self) -> Result<Vec<Line>, String> {
        match self.next()? {
            Value::Series(line) => Ok(vec![line]),
            Value::List(lines) => Ok(lines),
            _ => Err(self.error()),
        }
    }

    fn number(&mut self) -> Result<f64, String> {
        match self.next()? {
            Value::Number(number) => Ok(number),
            _ => Err(self.error()),
        }
    }

    fn text(&mut self) -> Result<String, String> {
        match self.next()? {
            Value::Text(text) => Ok(text),
            _ => Err(self.error()),
        }
    }

    /// Maps each value of the next argument.
    fn each(&mut self, value: fn(f64) -> f64) -> Computed {
        Ok(match self.next()? {
            Value::Number(number) => Value::Number(value(number)),
            Value::Series(line) => Value::Series(each(&line, |old| Some(value(old)))),
            Value::List(lines) => Value::List(lines.iter().map(|line| each(line, |old| Some(value(old)))).collect()),
            Value::Text(_) => return Err(self.error()),
        })
    }

    /// Maps each series of the next argument.
    fn lines_by(&mut self, change: impl Fn(&Line) -> BTreeMap<i64, f64>) -> Computed {
        let changed = |line: &Line| Line { points: change(line), ..line.clone() };
        Ok(match self.next()? {
            Value::Series(line) => Value::Series(changed(&line)),
            Value::List(lines) => Value::List(lines.iter().map(changed).collect()),
            _ => return Err(self.error()),
        })
    }

    /// Reduces a series to a number, or an array of series to one series, point by point.
    fn reduced(&mut self, reduce: fn(&[f64]) -> f64) -> Computed {
        Ok(match self.next()? {
            Value::Series(line) => Value::Number(reduce(&line.points.into_values().collect::<Vec<_>>())),
            Value::List(lines) => {
                let mut points: BTreeMap<i64, Vec<f64>> = BTreeMap::new();
                for (at, value) in lines.iter().flat_map(|line| &line.points) {
                    points.entry(*at).or_default().push(*value);
                }
                let period_s = lines.iter().map(|line| line.period_s).max().unwrap_or(60);
                let points = points.into_iter().map(|(at, values)| (at, reduce(&values))).collect();
                Value::Series(Line { label: self.function.clone(), period_s, points })
            }
            _ => return Err(self.error()),
        })
    }
}

fn mean(values: &[f64]) -> f64 {
    if values.is_empty() { 0.0 } else { values.iter().sum::<f64>() / values.len() as f64 }
}

fn deviation(values: &[f64]) -> f64 {
    let mean_of_all = mean(values);
    mean(&values.iter().map(|value| (value - mean_of_all).powi(2)).collect::<Vec<_>>()).sqrt()
}

fn largest(values: &[f64]) -> f64 {
    values.iter().copied().reduce(f64::max).unwrap_or(0.0)
}

fn smallest(values: &[f64]) -> f64 {
    values.iter().copied().reduce(f64::min).unwrap_or(0.0)
}

/// Maps the differences in value and in time between adjacent points.
fn steps(line: &Line, value: fn(f64, f64) -> f64) -> BTreeMap<i64, f64> {
    let pairs = line.points.iter().zip(line.points.iter().skip(1));
    pairs.map(|((before_s, before), (at, now))| (*at, value(now - before, (at - before_s) as f64))).collect()
}

fn by_time(line: &Line, value: fn(OffsetDateTime) -> f64) -> BTreeMap<i64, f64> {
    let arguments = |at: &i64| value(OffsetDateTime::from_unix_timestamp(*at).unwrap_or(OffsetDateTime::UNIX_EPOCH));
    line.points.keys().map(|at| (*at, arguments(at))).collect()
}

fn fill(line: &Line, with: &Value, times: Times) -> Result<BTreeMap<i64, f64>, String> {
    let mut points = line.points.clone();
    for time in times {
        let at = &time;
        if points.contains_key(at) {
            continue;
        }
        let before = line.points.range(..at).next_back();
        let after = line.points.range(at..).next();
        let value = match with {
            Value::Number(number) => Some(*number),
            Value::Series(other) => other.points.get(at).copied(),
            Value::Text(how) if how == "REPEAT" => before.map(|(_, value)| *value),
            Value::Text(how) if how == "LINEAR" => {
                before.zip(after).map(|((from, a), (to, b))| a + (b - a) * (at - from) as f64 / (to - from) as f64)
            }
            _ => return Err("FILL takes a number, REPEAT or LINEAR".to_owned()),
        };
        points.extend(value.map(|value| (*at, value)));
    }
    Ok(points)
}

/// Without `otherwise`, points whose condition is false are dropped.
fn choose(condition: Value, then: Value, otherwise: Option<Value>) -> Computed {
    let at = |value: &Value, time: i64| match value {
        Value::Number(number) => Some(*number),
        Value::Series(line) => line.points.get(&time).copied(),
        _ => None,
    };
    let condition = match condition {
        Value::Number(number) => {
            let chosen = if number != 0.0 { Some(then) } else { otherwise };
            return chosen.ok_or_else(|| "IF has no value for a false condition".to_owned());
        }
        Value::Series(condition) => condition,
        _ => return Err("the condition of IF must be a metric or a number".to_owned()),
    };
    let choice = |(time, truth): (&i64, &f64)| {
        let chosen = if *truth != 0.0 { Some(&then) } else { otherwise.as_ref() };
        Some((*time, at(chosen?, *time)?))
    };
    Ok(Value::Series(Line { points: condition.points.iter().filter_map(choice).collect(), ..condition.clone() }))
}

/// `SORT(metrics, AVG | MIN | MAX | SUM, ASC | DESC, limit)`.
fn sort(arguments: &mut Arguments) -> Computed {
    let (lines, by, order) = (arguments.lines()?, arguments.text()?, arguments.text()?);
    let key = |line: &Line| {
        let values: Vec<f64> = line.points.values().copied().collect();
        match by.as_str() {
            "MIN" => smallest(&values),
            "MAX" => largest(&values),
            "SUM" => values.iter().sum(),
            _ => mean(&values),
        }
    };
    if !["AVG", "MIN", "MAX", "SUM"].contains(&by.as_str()) || !["ASC", "DESC"].contains(&order.as_str()) {
        return Err(arguments.error());
    }
    let mut keyed: Vec<(f64, Line)> = lines.into_iter().map(|line| (key(&line), line)).collect();
    keyed.sort_by(|(a, _), (b, _)| a.total_cmp(b));
    let mut lines: Vec<Line> = keyed.into_iter().map(|(_, line)| line).collect();
    if order == "DESC" {
        lines.reverse();
    }
    if let Some(limit) = arguments.rest.next() {
        let Value::Number(limit) = limit else { return Err(arguments.error()) };
        lines.truncate(limit.max(0.0) as usize);
    }
    Ok(Value::List(lines))
}

pub(super) fn call(name: &str, arguments: Vec<Value>, scope: &Scope<'_>) -> Computed {
    let mut arguments = Arguments { function: name.to_owned(), rest: arguments.into_iter() };
    let result = match name {
        "ABS" => arguments.each(f64::abs),
        "CEIL" => arguments.each(f64::ceil),
        "FLOOR" => arguments.each(f64::floor),
        "LOG" => arguments.each(f64::ln),
        "LOG10" => arguments.each(f64::log10),
        "AVG" => arguments.reduced(mean),
        "SUM" => arguments.reduced(|values| values.iter().sum()),
        "MIN" => arguments.reduced(smallest),
        "MAX" => arguments.reduced(largest),
        "STDDEV" => arguments.reduced(deviation),
        "DATAPOINT_COUNT" => arguments.reduced(|values| values.len() as f64),
        "METRIC_COUNT" => arguments.lines().map(|lines| Value::Number(lines.len() as f64)),
        "DIFF" => arguments.lines_by(|line| steps(line, |value, _| value)),
        "DIFF_TIME" => arguments.lines_by(|line| steps(line, |_, seconds| seconds)),
        "RATE" => arguments.lines_by(|line| steps(line, |value, seconds| value / seconds)),
        "RUNNING_SUM" => arguments.lines_by(|line| {
            let mut sum = 0.0;
            let add = |(at, value): (&i64, &f64)| {
                sum += value;
                (*at, sum)
            };
            line.points.iter().map(add).collect()
        }),
        "MINUTE" => arguments.lines_by(|line| by_time(line, |at| f64::from(at.minute()))),
        "HOUR" => arguments.lines_by(|line| by_time(line, |at| f64::from(at.hour()))),
        "DAY" => arguments.lines_by(|line| by_time(line, |at| f64::from(at.weekday().number_from_monday()))),
        "DATE" => arguments.lines_by(|line| by_time(line, |at| f64::from(at.day()))),
        "MONTH" => arguments.lines_by(|line| by_time(line, |at| f64::from(u8::from(at.month())))),
        "YEAR" => arguments.lines_by(|line| by_time(line, |at| f64::from(at.year()))),
        "EPOCH" => arguments.lines_by(|line| by_time(line, |at| at.unix_timestamp() as f64)),
        "PERIOD" => arguments.series().map(|line| Value::Number(line.period_s as f64)),
        "FIRST" | "LAST" => arguments.lines().and_then(|lines| {
            let line = if name == "FIRST" { lines.into_iter().next() } else { lines.into_iter().next_back() };
            line.map(Value::Series).ok_or_else(|| "there is no metric".to_owned())
        }),
        "IF" => {
            let (condition, then) = (arguments.next()?, arguments.next()?);
            choose(condition, then, arguments.rest.next())
        }
        "FILL" => {
            let (series, with) = (arguments.next()?, arguments.next()?);
            let filled = |line: Line, times| Ok::<_, String>(Line { points: fill(&line, &with, times)?, ..line });
            match series {
                Value::Series(line) => {
                    scope.times(Some(&line)).and_then(|(times, _)| filled(line, times)).map(Value::Series)
                }
                Value::List(lines) => {
                    // The points of all series are reserved before any is filled.
                    let times = lines.iter().map(|line| scope.times(Some(line))).collect::<Result<Vec<_>, _>>()?;
                    let lines = lines.into_iter().zip(times).map(|(line, (times, _))| filled(line, times));
                    lines.collect::<Result<_, _>>().map(Value::List)
                }
                _ => Err(arguments.error()),
            }
        }
        "REMOVE_EMPTY" => arguments
            .lines()
            .map(|lines| Value::List(lines.into_iter().filter(|line| !line.points.is_empty()).collect())),
        "TIME_SERIES" => arguments.number().and_then(|number| {
            let (times, period_s) = scope.times(None)?;
            let points = times.map(|at| (at, number)).collect();
            Ok(Value::Series(Line { label: String::new(), period_s, points }))
        }),
        "SLICE" => {
            let (lines, from) = (arguments.lines()?, arguments.number()?.max(0.0) as usize);
            match arguments.rest.next() {
                None => lines
                    .into_iter()
                    .nth(from)
                    .map(Value::Series)
                    .ok_or_else(|| "the index of SLICE is out of range".to_owned()),
                Some(Value::Number(to)) => {
                    let count = (to.max(0.0) as usize).saturating_sub(from);
                    Ok(Value::List(lines.into_iter().skip(from).take(count).collect()))
                }
                Some(_) => Err(arguments.error()),
            }
        }
        "SORT" => sort(&mut arguments),
        "METRICS" => {
            let part = arguments
                .rest
                .next()
                .map(|part| if let Value::Text(part) = part { Ok(part) } else { Err(arguments.error()) });
            scope.metrics(part.transpose()?.as_deref()).map(Value::List)
        }
        "SEARCH" => {
            let (expression, statistic) = (arguments.text()?, arguments.text()?);
            let period_s = arguments
                .rest
                .next()
                .map(|period| if let Value::Number(s) = period { Ok(s as i64) } else { Err(arguments.error()) });
            scope.source.search(&expression, &statistic, period_s.transpose()?, scope.budget).map(Value::List)
        }
        "NOT" => {
            let value = arguments.next()?;
            combine(Operator::Equal, value, Value::Number(0.0))
        }
        _ => return Err(format!("the function {name} is unknown")),
    }?;
    match arguments.rest.next() {
        None => Ok(result),
        Some(_) => Err(arguments.error()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::evaluate::evaluate;
    use super::super::scope::tests::Minutes;
    use super::super::{PointBudget, REQUEST, parse};
    use super::*;
    use breakwater_resources::Budget;

    fn line(label: &str, points: &[(i64, f64)]) -> Line {
        Line { label: label.to_owned(), period_s: 60, points: points.iter().copied().collect() }
    }

    fn value(text: &str) -> Computed {
        let budget = Budget::new(REQUEST.limits);
        let budget = PointBudget::new(&budget);
        let mut scope = Scope::new(&Minutes(3), &budget);
        scope.add_metric("a", line("a", &[(0, 1.0), (60, 2.0), (120, 3.0)]));
        scope.add_metric("b", line("b", &[(0, 10.0), (120, 0.0)]));
        evaluate(&parse(text).unwrap(), &scope)
    }

    #[test]
    fn series_are_computed_point_by_point() {
        for (text, expected) in [
            ("a + b", &[(0, 11.0), (60, 2.0), (120, 3.0)][..]),
            ("a / b", &[(0, 0.1)]),
            ("100 * a", &[(0, 100.0), (60, 200.0), (120, 300.0)]),
            ("a > 1", &[(0, 0.0), (60, 1.0), (120, 1.0)]),
            ("IF(a > 1, a)", &[(60, 2.0), (120, 3.0)]),
            ("IF(a > 1, a, 9)", &[(0, 9.0), (60, 2.0), (120, 3.0)]),
            ("FILL(b, 7)", &[(0, 10.0), (60, 7.0), (120, 0.0)]),
            ("FILL(b, LINEAR)", &[(0, 10.0), (60, 5.0), (120, 0.0)]),
            ("FILL(b, REPEAT)", &[(0, 10.0), (60, 10.0), (120, 0.0)]),
            ("RATE(a) * 60", &[(60, 1.0), (120, 1.0)]),
            ("RUNNING_SUM(a)", &[(0, 1.0), (60, 3.0), (120, 6.0)]),
            ("SUM([a, b])", &[(0, 11.0), (60, 2.0), (120, 3.0)]),
            ("MAX(METRICS())", &[(0, 10.0), (60, 2.0), (120, 3.0)]),
            ("a - AVG(a)", &[(0, -1.0), (60, 0.0), (120, 1.0)]),
            ("TIME_SERIES(4)", &[(0, 4.0), (60, 4.0), (120, 4.0)]),
            ("FIRST(SORT(METRICS(), MAX, DESC))", &[(0, 10.0), (120, 0.0)]),
            ("SLICE(METRICS(), 1)", &[(0, 10.0), (120, 0.0)]),
            ("-a", &[(0, -1.0), (60, -2.0), (120, -3.0)]),
            ("NOT(a - 1)", &[(0, 1.0), (60, 0.0), (120, 0.0)]),
        ] {
            let Ok(Value::Series(found)) = value(text) else { panic!("{text}: {:?}", value(text)) };
            let close = |(one, other): (&(i64, f64), (&i64, &f64))| one.0 == *other.0 && (one.1 - other.1).abs() < 1e-9;
            assert!(
                found.points.len() == expected.len() && expected.iter().zip(&found.points).all(close),
                "{text}: {found:?}"
            );
        }
        assert_eq!(value("MAX(a) + MIN(b)"), Ok(Value::Number(3.0)));
    }

    #[test]
    fn invalid_calls_are_errors() {
        for text in [
            "c",
            "SUM(1)",
            "NOPE(a)",
            "AVG(a, b)",
            "a + 'x'",
            "1/0",
            "SORT(METRICS(), NO, ASC)",
            "[1]",
            "FILL(a)",
            "[a,b]+[a]",
        ] {
            assert!(value(text).is_err(), "{text}");
        }
    }
}
