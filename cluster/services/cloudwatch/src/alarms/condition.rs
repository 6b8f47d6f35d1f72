//! Decides an alarm's state from the values of its metric.

use super::record::{Definition, State};

/// `TreatMissingData`: how periods without values count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// `missing`: without any value, the state is INSUFFICIENT_DATA.
    Unknown,
    Ignore,
    Breaching,
    NotBreaching,
}

impl Missing {
    pub fn parse(word: Option<&str>) -> Option<Missing> {
        Some(match word {
            None | Some("missing") => Missing::Unknown,
            Some("ignore") => Missing::Ignore,
            Some("breaching") => Missing::Breaching,
            Some("notBreaching") => Missing::NotBreaching,
            Some(_) => return None,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    GreaterOrEqual,
    Greater,
    Less,
    LessOrEqual,
}

impl Comparison {
    pub fn parse(word: &str) -> Option<Comparison> {
        Some(match word {
            "GreaterThanOrEqualToThreshold" => Comparison::GreaterOrEqual,
            "GreaterThanThreshold" => Comparison::Greater,
            "LessThanThreshold" => Comparison::Less,
            "LessThanOrEqualToThreshold" => Comparison::LessOrEqual,
            _ => return None,
        })
    }

    pub fn holds(self, value: f64, threshold: f64) -> bool {
        match self {
            Comparison::GreaterOrEqual => value >= threshold,
            Comparison::Greater => value > threshold,
            Comparison::Less => value < threshold,
            Comparison::LessOrEqual => value <= threshold,
        }
    }

    pub fn words(self) -> &'static str {
        match self {
            Comparison::GreaterOrEqual => "greater than or equal to",
            Comparison::Greater => "greater than",
            Comparison::Less => "less than",
            Comparison::LessOrEqual => "less than or equal to",
        }
    }
}

/// The condition of a metric alarm.
#[derive(Clone, Debug, PartialEq)]
pub struct Condition {
    /// EvaluationPeriods, and how many of them must breach.
    pub periods: usize,
    pub to_alarm: usize,
    pub comparison: Comparison,
    pub threshold: f64,
    pub missing: Missing,
}

impl Condition {
    /// Returns None if the definition isn't that of a metric alarm with a threshold.
    pub fn of(definition: &Definition) -> Option<Condition> {
        let periods = usize::try_from(definition.evaluation_periods?).ok()?;
        let to_alarm = definition.datapoints_to_alarm.and_then(|count| usize::try_from(count).ok());
        Some(Condition {
            periods,
            to_alarm: to_alarm.unwrap_or(periods),
            comparison: Comparison::parse(definition.comparison_operator.as_deref()?)?,
            threshold: definition.threshold?,
            missing: Missing::parse(definition.treat_missing_data.as_deref())?,
        })
    }

    /// Returns the evaluation range: the number of periods that are read to find `periods` with values.
    pub fn range(&self, period_s: i64) -> usize {
        self.periods + if period_s == 60 { 5 } else { 2 }
    }

    fn breaches(&self, value: f64) -> bool {
        self.comparison.holds(value, self.threshold)
    }

    /// Returns the state for these values, which have the newest first. None leaves the state unchanged.
    pub fn state(&self, values: &[Option<f64>]) -> Option<State> {
        let real: Vec<(usize, f64)> =
            values.iter().enumerate().filter_map(|(at, value)| Some((at, (*value)?))).collect();
        let alarm_if = |is: bool| Some(if is { State::Alarm } else { State::Ok });
        if real.len() >= self.periods {
            let breaching = real.iter().take(self.periods).filter(|(_, value)| self.breaches(*value)).count();
            return alarm_if(breaching >= self.to_alarm);
        }
        let breaching = real.iter().filter(|(_, value)| self.breaches(*value)).count();
        match self.missing {
            Missing::Breaching if real.is_empty() => Some(State::Alarm),
            Missing::NotBreaching if real.is_empty() => Some(State::Ok),
            Missing::Unknown if real.is_empty() => Some(State::InsufficientData),
            Missing::Ignore if real.is_empty() => None,
            Missing::Breaching => alarm_if(breaching + self.periods - real.len() >= self.to_alarm),
            Missing::NotBreaching => alarm_if(breaching >= self.to_alarm),
            Missing::Unknown | Missing::Ignore => {
                if breaching >= self.to_alarm {
                    return Some(State::Alarm);
                }
                if breaching < real.len() {
                    return Some(State::Ok);
                }
                // All existing values breach. The oldest decides whether they have done so for long enough.
                let oldest = real.last().map_or(0, |(at, _)| at + 1);
                match self.missing {
                    Missing::Unknown if oldest >= self.to_alarm => Some(State::Alarm),
                    _ => None,
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// AWS's published cases, and some that were recorded: 0 is fine, X breaches, - is missing; the newest on the
    /// right.
    #[test]
    fn states_of_published_cases() {
        let words = |state: Option<State>| match state {
            Some(State::Ok) => "OK",
            Some(State::Alarm) => "ALARM",
            Some(State::InsufficientData) => "INSUFFICIENT",
            None => "unchanged",
        };
        for (data, to_alarm, expected) in [
            ("0 - X - X", 3, ["OK", "OK", "OK", "OK"]),
            ("0 - - - -", 3, ["OK", "OK", "OK", "OK"]),
            ("- - - - -", 3, ["INSUFFICIENT", "unchanged", "ALARM", "OK"]),
            ("0 X X - X", 3, ["ALARM", "ALARM", "ALARM", "ALARM"]),
            ("- - X - -", 3, ["ALARM", "unchanged", "ALARM", "OK"]),
            ("0 - X - X", 2, ["ALARM", "ALARM", "ALARM", "ALARM"]),
            ("0 0 X 0 X", 2, ["ALARM", "ALARM", "ALARM", "ALARM"]),
            ("0 - X - -", 2, ["OK", "OK", "ALARM", "OK"]),
            ("- - - - 0", 2, ["OK", "OK", "ALARM", "OK"]),
            ("- - - X -", 2, ["ALARM", "unchanged", "ALARM", "OK"]),
            ("- - - - X", 3, ["unchanged", "unchanged", "ALARM", "OK"]),
            ("X - - - -", 3, ["ALARM", "unchanged", "ALARM", "OK"]),
        ] {
            let values: Vec<Option<f64>> = data
                .split(' ')
                .rev()
                .map(|one| match one {
                    "0" => Some(0.0),
                    "X" => Some(2.0),
                    _ => None,
                })
                .collect();
            let treatments = [Missing::Unknown, Missing::Ignore, Missing::Breaching, Missing::NotBreaching];
            let found = treatments.map(|missing| {
                let condition =
                    Condition { periods: 3, to_alarm, comparison: Comparison::Greater, threshold: 1.0, missing };
                words(condition.state(&values))
            });
            assert_eq!(found, expected, "{data}, {to_alarm} to alarm");
        }
    }
}
