//! Statistics, as `Average`, `p99` and `TM(10%:90%)`.

use breakwater_metrics::Stats;

/// One end of a range: a percentage of the values, or an absolute value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bound {
    Percent(f64),
    Value(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregate {
    /// `TM`: the mean of the values in the range.
    Mean,
    /// `TC`.
    Count,
    /// `TS`.
    Sum,
    /// `WM`: values outside of the range count as its nearest end.
    Winsorized,
    /// `PR`: the percentage of values in the range.
    Rank,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Statistic {
    SampleCount,
    Average,
    Sum,
    Minimum,
    Maximum,
    Percentile(f64),
    Trimmed(Aggregate, Bound, Bound),
}

impl Statistic {
    pub fn parse(text: &str) -> Option<Statistic> {
        Some(match text {
            "SampleCount" => Statistic::SampleCount,
            "Average" => Statistic::Average,
            "Sum" => Statistic::Sum,
            "Minimum" => Statistic::Minimum,
            "Maximum" => Statistic::Maximum,
            "IQM" => Statistic::Trimmed(Aggregate::Mean, Bound::Percent(25.0), Bound::Percent(75.0)),
            _ => return short(text).or_else(|| ranged(text)),
        })
    }

    /// Whether it needs the distribution of the values.
    pub fn is_extended(self) -> bool {
        matches!(self, Statistic::Percentile(_) | Statistic::Trimmed(..))
    }

    /// Returns None if the stored data doesn't determine it.
    pub fn of(self, stats: &Stats) -> Option<f64> {
        match self {
            Statistic::SampleCount => Some(stats.count),
            Statistic::Average => Some(stats.average()),
            Statistic::Sum => Some(stats.sum),
            Statistic::Minimum => Some(stats.minimum),
            Statistic::Maximum => Some(stats.maximum),
            Statistic::Percentile(percent) => {
                let value = percentile(&stats.distribution()?, percent)?;
                Some(value.clamp(stats.minimum, stats.maximum))
            }
            Statistic::Trimmed(of, low, high) => trimmed(&stats.distribution()?, of, low, high),
        }
    }
}

fn percent(text: &str) -> Option<f64> {
    let is_number = text.len() <= 15 && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    text.parse().ok().filter(|percent| is_number && (0.0..=100.0).contains(percent))
}

/// Parses `p90`, or `tm90` for the values up to the 90th percentile.
fn short(text: &str) -> Option<Statistic> {
    if let Some(rest) = text.strip_prefix('p') {
        return percent(rest).map(Statistic::Percentile);
    }
    let (kind, rest) = text.split_at_checked(2)?;
    let of = match kind {
        "tm" => Aggregate::Mean,
        "tc" => Aggregate::Count,
        "ts" => Aggregate::Sum,
        "wm" => Aggregate::Winsorized,
        _ => return None,
    };
    Some(Statistic::Trimmed(of, Bound::Percent(0.0), Bound::Percent(percent(rest)?)))
}

/// Parses `TM(10%:90%)` or `PR(:300)`.
fn ranged(text: &str) -> Option<Statistic> {
    let (kind, range) = text.strip_suffix(')')?.split_once('(')?;
    let of = match kind {
        "TM" => Aggregate::Mean,
        "TC" => Aggregate::Count,
        "TS" => Aggregate::Sum,
        "WM" => Aggregate::Winsorized,
        "PR" => Aggregate::Rank,
        _ => return None,
    };
    let bound = |text: &str| match text.strip_suffix('%') {
        Some(share) => percent(share).map(Bound::Percent),
        None => text.parse().ok().filter(|value: &f64| value.is_finite()).map(Bound::Value),
    };
    let (low, high) = range.split_once(':')?;
    let is_percent = low.ends_with('%') || high.ends_with('%') || (low.is_empty() && high.is_empty());
    let ends = if is_percent {
        [Bound::Percent(0.0), Bound::Percent(100.0)]
    } else {
        [Bound::Value(f64::NEG_INFINITY), Bound::Value(f64::INFINITY)]
    };
    let low = if low.is_empty() { ends[0] } else { bound(low)? };
    let high = if high.is_empty() { ends[1] } else { bound(high)? };
    let is_valid = match (low, high) {
        (Bound::Percent(low), Bound::Percent(high)) => low <= high && of != Aggregate::Rank,
        (Bound::Value(low), Bound::Value(high)) => low <= high,
        _ => false,
    };
    is_valid.then_some(Statistic::Trimmed(of, low, high))
}

/// Returns the smallest value that at least this percentage of the values doesn't exceed.
fn percentile(values: &[(f64, f64)], percent: f64) -> Option<f64> {
    let all: f64 = values.iter().map(|(_, count)| count).sum();
    let mut cumulative = 0.0;
    let found = values.iter().find(|(_, count)| {
        cumulative += count;
        cumulative >= all * percent / 100.0 * (1.0 - 1e-12)
    });
    found.or(values.last()).map(|(value, _)| *value)
}

/// Aggregates the values above `low` and up to `high`.
fn trimmed(values: &[(f64, f64)], of: Aggregate, low: Bound, high: Bound) -> Option<f64> {
    let all: f64 = values.iter().map(|(_, count)| count).sum();
    let (mut below, mut count, mut sum, mut cumulative) = (0.0, 0.0, 0.0, 0.0);
    let (mut first, mut last) = (None, None);
    for (value, times) in values {
        let within = match (low, high) {
            (Bound::Percent(low), Bound::Percent(high)) => {
                let (start, end) = (all * low / 100.0, all * high / 100.0);
                ((cumulative + times).min(end) - f64::max(cumulative, start)).max(0.0)
            }
            (Bound::Value(low), Bound::Value(high)) if *value > low && *value <= high => *times,
            _ => 0.0,
        };
        if within > 0.0 {
            first = first.or(Some(*value));
            last = Some(*value);
        } else if first.is_none() {
            below += times;
        }
        cumulative += times;
        count += within;
        sum += within * value;
    }
    Some(match of {
        Aggregate::Count => count,
        Aggregate::Sum => sum,
        Aggregate::Rank => count / all * 100.0,
        Aggregate::Mean if count == 0.0 => return None,
        Aggregate::Mean => sum / count,
        Aggregate::Winsorized => {
            let above = (all - below - count).max(0.0);
            (sum + below * first? + above * last?) / all
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str, values: &[f64]) -> Option<f64> {
        let mut stats = Stats::default();
        for value in values {
            stats.add(&Stats::of(*value));
        }
        Statistic::parse(text).unwrap().of(&stats)
    }

    #[test]
    fn statistics_of_ten_values() {
        let ten: Vec<f64> = (1..=10).map(f64::from).collect();
        for (text, value) in [
            ("Average", 5.5),
            ("SampleCount", 10.0),
            ("Sum", 55.0),
            ("p50", 5.0),
            ("p90", 9.0),
            ("p99.9", 10.0),
            ("p0", 1.0),
            ("p100", 10.0),
            ("tm90", 5.0),
            ("TM(10%:90%)", 5.5),
            ("TM(2:4)", 3.5),
            ("TC(2:4)", 2.0),
            ("TS(:4)", 10.0),
            ("PR(:3)", 30.0),
            ("IQM", 5.5),
            ("WM(20%:80%)", 5.5),
        ] {
            assert_eq!(of(text, &ten), Some(value), "{text}");
        }
        assert_eq!((of("p50", &[-1.0, 2.0]), of("TM(20:30)", &ten)), (None, None));
    }

    #[test]
    fn invalid_statistics_are_rejected() {
        for text in [
            "",
            "p",
            "p101",
            "p-1",
            "pinf",
            "average",
            "TM(90%:10%)",
            "TM(10%:5)",
            "PR(10%:20%)",
            "tm",
            "TM()",
            "p1e1",
            "é1",
        ] {
            assert_eq!(Statistic::parse(text), None, "{text}");
        }
    }
}
