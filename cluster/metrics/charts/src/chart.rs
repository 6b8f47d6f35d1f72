//! Line charts over time, rendered as inline SVG.

use crate::frame::{Frame, Margins, short};
use maud::{Markup, html};

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 220.0;
const MARGINS: Margins = Margins { left: 58.0, right: 8.0, top: 10.0, bottom: 22.0 };
/// The number of line colours in the style sheet.
const COLOURS: usize = 8;
const LEGEND_MAX: usize = 12;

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

    pub fn to_html(&self) -> Markup {
        let frame = Frame::of(self, (WIDTH, HEIGHT), MARGINS);
        let (left, right) = (frame.left(), frame.right());
        let y = |value: f64| format!("{:.1}", frame.y(value));
        let path = |line: &Line| {
            let point = |command: char, (at, value): &(f64, f64)| format!("{command}{:.1} {}", frame.x(*at), y(*value));
            let piece = |piece: &[(f64, f64)]| {
                let points = piece.iter().enumerate().map(|(n, one)| point(if n == 0 { 'M' } else { 'L' }, one));
                points.collect::<String>()
            };
            self.pieces(line).into_iter().map(piece).collect::<String>()
        };
        let all = self.lines.iter().map(|line| line.label.as_str()).take(LEGEND_MAX).collect::<Vec<_>>().join(", ");
        html! {
            figure.chart {
                figcaption { (self.title) }
                svg viewBox={"0 0 " (WIDTH) " " (HEIGHT)} role="img" aria-label={(self.title) ": " (all)} {
                    @for value in frame.values() {
                        line.grid x1=(left) x2=(right) y1=(y(value)) y2=(y(value)) {}
                        text.tick x=(left - 6.0) y=(format!("{:.1}", frame.y(value) + 4.0)) text-anchor="end" { (short(value)) }
                    }
                    @for (n, (at, time)) in frame.times().iter().enumerate() {
                        text.tick x=(format!("{:.1}", frame.x(*at))) y=(HEIGHT - 6.0)
                            text-anchor=(["start", "middle", "middle", "middle", "end"][n.min(4)]) { (time) }
                    }
                    @for (value, label) in &self.marks {
                        line.mark x1=(left) x2=(right) y1=(y(*value)) y2=(y(*value)) {
                            title { (label) }
                        }
                    }
                    @for (n, line) in self.lines.iter().enumerate() {
                        path class={"line colour-" (n % COLOURS)} d=(path(line)) { title { (line.label) } }
                    }
                }
                @if self.lines.is_empty() { p.faint { "No data in this time range." } }
                ul.legend {
                    @for (n, line) in self.lines.iter().enumerate().take(LEGEND_MAX) {
                        li class={"colour-" (n % COLOURS)} {
                            span { (line.label) }
                            @if let Some((_, last)) = line.points.last() { " " b { (short(*last)) } }
                        }
                    }
                    @if self.lines.len() > LEGEND_MAX { li.faint { "and " (self.lines.len() - LEGEND_MAX) " more" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_interrupts_a_line_and_labels_stay_text() {
        let chart = Chart {
            title: "<b>".to_owned(),
            from_s: 0.0,
            to_s: 600.0,
            lines: vec![Line { label: "a & b".to_owned(), points: vec![(0.0, 1.0), (60.0, 2.0), (300.0, 4.0)] }],
            marks: vec![(3.0, "threshold".to_owned())],
            period_s: 60.0,
        };
        let drawn = chart.to_html().into_string();
        assert!(drawn.contains("&lt;b&gt;") && drawn.contains("a &amp; b") && !drawn.contains("<b>:"));
        let path = drawn.split(" d=\"").nth(1).unwrap().split('"').next().unwrap();
        assert_eq!((path.matches('M').count(), path.matches('L').count()), (2, 1), "{path}");
    }
}
