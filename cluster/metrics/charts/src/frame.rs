//! Maps times and values to coordinates: values run from bottom to top, times from left to right.

use crate::chart::Chart;
use time::OffsetDateTime;
use time::macros::format_description;

/// The space around the plot area.
pub struct Margins {
    pub left: f64,
    pub right: f64,
    pub top: f64,
    pub bottom: f64,
}

pub struct Frame {
    width: f64,
    height: f64,
    margins: Margins,
    from_s: f64,
    to_s: f64,
    low: f64,
    high: f64,
    step: f64,
}

/// Returns the tick step: 1, 2 or 5 times a power of ten, so that about four steps cover the range.
fn step(range: f64) -> f64 {
    let power = 10f64.powf((range / 4.0).log10().floor());
    let steps = [1.0, 2.0, 5.0, 10.0].map(|times| times * power);
    steps.into_iter().find(|step| range / step <= 5.0).unwrap_or(10.0 * power)
}

/// Abbreviates a number, such as `20k` or `4.5G`.
pub fn short(value: f64) -> String {
    let size = value.abs();
    let (divisor, unit) = match size {
        _ if size >= 1e12 => (1e12, "T"),
        _ if size >= 1e9 => (1e9, "G"),
        _ if size >= 1e6 => (1e6, "M"),
        _ if size >= 1e4 => (1e3, "k"),
        _ => (1.0, ""),
    };
    let text = format!("{:.3}", value / divisor);
    let text = text.trim_end_matches('0').trim_end_matches('.');
    format!("{}{unit}", if text == "-0" { "0" } else { text })
}

impl Frame {
    pub fn of(chart: &Chart, (width, height): (f64, f64), margins: Margins) -> Frame {
        let (low, high) = chart.range();
        let step = step(high - low);
        let (low, high) = ((low / step).floor() * step, (high / step).ceil() * step);
        Frame { width, height, margins, from_s: chart.from_s, to_s: chart.to_s, low, high, step }
    }

    pub fn left(&self) -> f64 {
        self.margins.left
    }

    pub fn right(&self) -> f64 {
        self.width - self.margins.right
    }

    pub fn x(&self, at: f64) -> f64 {
        self.left() + (at - self.from_s) / (self.to_s - self.from_s).max(1.0) * (self.right() - self.left())
    }

    pub fn y(&self, value: f64) -> f64 {
        let bottom = self.height - self.margins.bottom;
        bottom - (value - self.low) / (self.high - self.low) * (bottom - self.margins.top)
    }

    /// Returns the values that get a grid line.
    pub fn values(&self) -> Vec<f64> {
        let count = ((self.high - self.low) / self.step).round().clamp(0.0, 12.0) as i32;
        (0..=count).map(|n| self.low + f64::from(n) * self.step).collect()
    }

    /// Returns five ticks of the time axis, in UTC. Their labels are dates if the chart spans more than two days.
    pub fn times(&self) -> Vec<(f64, String)> {
        let range = self.to_s - self.from_s;
        let text = |at: f64| {
            let time = OffsetDateTime::from_unix_timestamp(at as i64).ok()?;
            match range > 172_800.0 {
                true => time.format(format_description!("[month]-[day]")).ok(),
                false => time.format(format_description!("[hour]:[minute]")).ok(),
            }
        };
        let times = (0..=4).map(|n| self.from_s + range * f64::from(n) / 4.0);
        times.map(|at| (at, text(at).unwrap_or_default())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_steps_are_short() {
        for (value, text) in
            [(0.0, "0"), (0.25, "0.25"), (1_500.0, "1500"), (20_000.0, "20k"), (4.5e9, "4.5G"), (-0.0, "0")]
        {
            assert_eq!(short(value), text);
        }
        assert_eq!((step(100.0), step(1.0), step(7.0), step(4e9)), (20.0, 0.2, 2.0, 1e9));
    }
}
