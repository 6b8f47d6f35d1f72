//! A scenario's chart: the duration of each request above, and the share of errors below, by the requests' start.

use crate::{Evaluation, Recording, Sample, Scenario, seconds};
use maud::{Markup, html};
use std::collections::BTreeSet;
use std::fmt::Write;

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 268.0;
const LEFT: f64 = 62.0;
const RIGHT: f64 = WIDTH - 14.0;
const TOP: f64 = 26.0;
const DURATIONS_BOTTOM: f64 = 190.0;
const SHARES_TOP: f64 = 204.0;
const BOTTOM: f64 = 244.0;
/// The logarithmic axis of durations.
const DURATION_S_MIN: f64 = 0.001;
const DURATION_S_MAX: f64 = 200.0;
/// Marks that would cover each other are drawn once, so the chart's size doesn't grow with the load.
const CELL: f64 = 3.0;
const BARS_MAX: f64 = 150.0;
const TICKS_MAX: f64 = 10.0;
/// An estimate, for the placement of labels.
const CHARACTER_WIDTH: f64 = 7.4;

/// In the order of painting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Success,
    Error,
    Unanswered,
    Hung,
}

impl Mark {
    const ALL: [Mark; 4] = [Mark::Success, Mark::Error, Mark::Unanswered, Mark::Hung];

    fn of(evaluation: &Evaluation, sample: &Sample) -> Option<Mark> {
        Some(match evaluation.recording.result_of(sample)? {
            Ok(()) => Mark::Success,
            Err(_) if evaluation.analysis.is_hung(&evaluation.recording, sample) => Mark::Hung,
            Err(failure) if failure.is_unanswered() => Mark::Unanswered,
            Err(_) => Mark::Error,
        })
    }

    /// The class, the legend, and a path that begins at the centre. The shapes differ, so colours aren't needed.
    fn style(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Mark::Success => ("success", "success", "m-2 0a2 2 0 1 0 4 0a2 2 0 1 0-4 0z"),
            Mark::Error => ("error", "error", "m-2.2-2.2h4.4v4.4h-4.4z"),
            Mark::Unanswered => ("unanswered", "timeout or 504", "m0-3l3 3l-3 3l-3-3z"),
            Mark::Hung => ("hung", "hung", "m0-6l6 10h-12z"),
        }
    }
}

fn x(recording: &Recording, time_s: f64) -> f64 {
    (LEFT + (RIGHT - LEFT) * (time_s / recording.end_s.max(1.0)).clamp(0.0, 1.0)).round()
}

fn y(duration_s: f64) -> f64 {
    let share =
        (duration_s.clamp(DURATION_S_MIN, DURATION_S_MAX) / DURATION_S_MIN).log(DURATION_S_MAX / DURATION_S_MIN);
    (DURATIONS_BOTTOM - (DURATIONS_BOTTOM - TOP - 6.0) * share).round()
}

fn marks(evaluation: &Evaluation, mark: Mark) -> String {
    let recording = &evaluation.recording;
    let mut cells = BTreeSet::new();
    let mut path = String::new();
    for sample in recording.samples.iter().filter(|sample| Mark::of(evaluation, sample) == Some(mark)) {
        let centre = [x(recording, sample.start_s), y(recording.duration_of(sample))];
        if cells.insert(centre.map(|coordinate| (coordinate / CELL) as i32)) {
            let _ = write!(path, "M{} {}{}", centre[0], centre[1], mark.style().2);
        }
    }
    path
}

/// One path for each of [`Mark::ALL`].
fn bars(evaluation: &Evaluation) -> [String; 4] {
    let recording = &evaluation.recording;
    let interval_s = recording.end_s / recording.samples.len().max(1) as f64;
    let step_s = (recording.end_s / BARS_MAX).max(interval_s * 1.5).ceil().max(1.0);
    let mut counts = vec![[0_u32; 4]; (recording.end_s / step_s) as usize + 1];
    for sample in &recording.samples {
        if let (Some(mark), Some(bar)) =
            (Mark::of(evaluation, sample), counts.get_mut((sample.start_s / step_s) as usize))
        {
            bar[mark as usize] += 1;
        }
    }
    let mut paths: [String; 4] = Default::default();
    for (index, bar) in counts.iter().enumerate() {
        let left = x(recording, index as f64 * step_s);
        let width = (x(recording, (index + 1) as f64 * step_s) - left - 1.0).max(1.0);
        let mut bottom = BOTTOM;
        for (path, count) in paths.iter_mut().zip(bar).rev().filter(|(_, count)| **count > 0) {
            let height = (BOTTOM - SHARES_TOP) * f64::from(*count) / f64::from(bar.iter().sum::<u32>());
            bottom -= height;
            let _ = write!(path, "M{left} {bottom:.1}h{width}v{height:.1}h-{width}z");
        }
    }
    paths
}

/// Times relative to the fault, at round numbers.
fn ticks_s(recording: &Recording) -> impl Iterator<Item = f64> {
    let mut steps_s = [1.0, 2.0, 5.0, 10.0, 15.0, 30.0, 60.0, 120.0, 300.0, 600.0].into_iter();
    let step_s = steps_s.find(|step_s| recording.end_s / step_s <= TICKS_MAX).unwrap_or(1800.0);
    let first = -((recording.fault_s / step_s) as i32);
    (first..=((recording.end_s - recording.fault_s) / step_s) as i32).map(move |index| f64::from(index) * step_s)
}

fn fault_marks(evaluation: &Evaluation) -> Markup {
    let Evaluation { recording, analysis, .. } = evaluation;
    let start = x(recording, recording.fault_s);
    let end = x(recording, recording.outage_end_s);
    let label = format!("fault, outage of {}", seconds(analysis.outage_s));
    let width_of = |text: &str| text.len() as f64 * CHARACTER_WIDTH;
    let label_x = start.min(RIGHT - 2.0 * width_of(&label));
    let is_affected = analysis.errors > 0 || analysis.pause_s >= 2.0;
    let recovered = analysis.recovery_s.map(|recovery_s| x(recording, recording.outage_end_s + recovery_s));
    html! {
        rect.outage x=(start) y=(TOP) width=(end - start) height=(BOTTOM - TOP) {}
        path.fault d=(format!("M{start} {}V{BOTTOM}", TOP - 4.0)) {}
        text.fault-label x=(label_x) y=(TOP - 9.0) { (label) }
        @match recovered {
            Some(at) if is_affected => {
                path.recovered d=(format!("M{at} {}V{BOTTOM}", TOP - 4.0)) {}
                @let left = (at - width_of("recovered") / 2.0).max(label_x + width_of(&label));
                text.recovered-label x=(left.min(RIGHT - width_of("recovered")).round()) y=(TOP - 9.0) { "recovered" }
            }
            Some(_) => {}
            None => { text.down-label x=(RIGHT) y=(TOP - 9.0) text-anchor="end" { "not recovered" } }
        }
    }
}

pub(crate) fn chart(scenario: Scenario, evaluation: &Evaluation) -> Markup {
    let recording = &evaluation.recording;
    let figures = evaluation.figures(scenario).map(|(name, value)| format!("{name}: {value}"));
    let paths = Mark::ALL.map(|mark| marks(evaluation, mark));
    html! {
        figure {
            div.scroll {
                svg.chart viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) role="img" aria-label=(figures.join(". ")) {
                    @for duration_s in [0.001, 0.01, 0.1, 1.0, 10.0, 100.0] {
                        path.grid d=(format!("M{LEFT} {}H{RIGHT}", y(duration_s))) {}
                        text x=(LEFT - 8.0) y=(y(duration_s) + 4.0) text-anchor="end" { (seconds(duration_s)) }
                    }
                    text x=(LEFT - 8.0) y=((SHARES_TOP + BOTTOM) / 2.0 + 4.0) text-anchor="end" { "share" }
                    @for tick_s in ticks_s(recording) {
                        @let at = x(recording, recording.fault_s + tick_s);
                        path.grid d=(format!("M{at} {BOTTOM}v5")) {}
                        text x=(at) y=(BOTTOM + 18.0) text-anchor="middle" { (tick_s) " s" }
                    }
                    @if scenario != Scenario::Steady { (fault_marks(evaluation)) }
                    @for (mark, path) in Mark::ALL.iter().zip(bars(evaluation)) {
                        path class={ "bar " (mark.style().0) } d=(path) {}
                    }
                    @for (mark, path) in Mark::ALL.iter().zip(&paths) { path class=(mark.style().0) d=(path) {} }
                }
            }
            figcaption {
                span { "Each request's duration, and the share of each result, by the time at which it was sent" }
                @for (mark, _) in Mark::ALL.iter().zip(&paths).filter(|(_, path)| !path.is_empty()) {
                    @let (class, legend, shape) = mark.style();
                    @let view = if *mark == Mark::Hung { "-7 -7 14 14" } else { "-4 -4 8 8" };
                    span.key { svg viewBox=(view) aria-hidden="true" { path class=(class) d={ "M0 0" (shape) } {} } (legend) }
                }
            }
        }
    }
}
