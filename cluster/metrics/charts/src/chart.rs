//! Line charts over time.

pub struct Line {
    pub label: String,
    /// Pairs of Unix time in seconds and value, sorted by time.
    pub points: Vec<(f64, f64)>,
}

pub struct Chart {
    pub title: String,
    pub from_s: f64,
    pub to_s: f64,
    pub lines: Vec<Line>,
    /// Labelled horizontal lines, such as thresholds.
    pub marks: Vec<(f64, String)>,
    /// The expected time between points. Missing points are drawn as a gap.
    pub period_s: f64,
}

impl Chart {
    /// Returns the range of the value axis, which always includes 0.
    pub(crate) fn range(&self) -> (f64, f64) {
        let values = self.lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value);
        let values = values.chain(self.marks.iter().map(|(value, _)| *value)).filter(|value| value.is_finite());
        let (low, high) = values.fold((0f64, 0f64), |(low, high), value| (low.min(value), high.max(value)));
        if high - low > 0.0 { (low, high) } else { (0.0, 1.0) }
    }

    /// Splits a line at its gaps, and drops the points before the start of the chart.
    pub(crate) fn pieces<'l>(&self, line: &'l Line) -> Vec<&'l [(f64, f64)]> {
        let is_visible = |(at, value): &(f64, f64)| *at >= self.from_s && value.is_finite();
        let visible = line.points.chunk_by(|before, after| {
            is_visible(before) && is_visible(after) && after.0 - before.0 <= 1.5 * self.period_s
        });
        visible.filter(|piece| piece.iter().all(is_visible)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_interrupts_a_line() {
        let line = Line { label: "a".to_owned(), points: vec![(0.0, 1.0), (60.0, 2.0), (300.0, 4.0)] };
        let chart =
            Chart { title: String::new(), from_s: 0.0, to_s: 600.0, lines: vec![], marks: vec![], period_s: 60.0 };
        assert_eq!(chart.pieces(&line), [&line.points[..2], &line.points[2..]]);
    }
}
