//! Renders a chart as a PNG image.

use crate::chart::{Chart, Line};
use crate::frame::{Frame, Margins, short};
use ab_glyph::{Font, FontRef, PxScale, ScaleFont, point};
use tiny_skia::{Color, Paint, PathBuilder, Pixmap, PremultipliedColorU8, Rect, Stroke, StrokeDash, Transform};

const TEXT: f32 = 12.0;
const TITLE: f32 = 14.0;
/// The height of a legend row, in pixels.
const LINE: f64 = 18.0;
const LEGEND_MAX: usize = 8;
/// More lines would be indistinguishable.
const LINES_MAX: usize = 100;
/// The number of pixels that lines may cover, counting each pass over a pixel. Rendering time grows with it.
const STROKE_PIXELS_MAX: f64 = 30e6;
/// Starting a piece of a line takes about as long as drawing this many pixels.
const PIECE_PIXELS: f64 = 50.0;
/// The maximum length of a title or label. The width doesn't bound it, because some characters have zero width.
const CHARS_MAX: usize = 1_000;
/// The same colours as in the console.
const COLOURS: [(u8, u8, u8); 8] = [
    (0x2f, 0x7f, 0xd0),
    (0xd9, 0x73, 0x1a),
    (0x2e, 0x9e, 0x5b),
    (0xc2, 0x40, 0x7f),
    (0x8a, 0x63, 0xd2),
    (0xa5, 0x8a, 0x00),
    (0x14, 0x9a, 0x9a),
    (0x8b, 0x8f, 0x99),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    Light,
    Dark,
}

type Rgb = (u8, u8, u8);

impl Theme {
    /// Returns the colours of the background, the text and the grid.
    fn colours(self) -> [Rgb; 3] {
        match self {
            Theme::Light => [(0xff, 0xff, 0xff), (0x16, 0x20, 0x2c), (0xd5, 0xda, 0xe1)],
            Theme::Dark => [(0x1a, 0x22, 0x2c), (0xe4, 0xe9, 0xef), (0x34, 0x41, 0x50)],
        }
    }
}

enum Align {
    Left,
    Middle,
    Right,
}

struct Canvas<'f> {
    map: Pixmap,
    font: FontRef<'f>,
}

fn paint((r, g, b): Rgb) -> Paint<'static> {
    let mut paint = Paint::default();
    paint.set_color_rgba8(r, g, b, u8::MAX);
    paint
}

impl Canvas<'_> {
    fn width(&self, text: &str, size: f32) -> f32 {
        let font = self.font.as_scaled(PxScale::from(size));
        text.chars().map(|c| font.h_advance(font.glyph_id(c))).sum()
    }

    /// `y` is the baseline of the text.
    fn text(&mut self, text: &str, (x, y): (f64, f64), size: f32, align: &Align, colour: Rgb) {
        let width = self.width(text, size);
        let mut x = match align {
            Align::Left => x as f32,
            Align::Middle => x as f32 - width / 2.0,
            Align::Right => x as f32 - width,
        };
        let scale = PxScale::from(size);
        for c in text.chars() {
            let glyph = self.font.glyph_id(c).with_scale_and_position(scale, point(x, y as f32));
            x += self.font.as_scaled(scale).h_advance(glyph.id);
            let Some(outline) = self.font.outline_glyph(glyph) else { continue };
            let bounds = outline.px_bounds();
            let (columns, rows) = (self.map.width() as i32, self.map.height() as i32);
            let pixels = self.map.pixels_mut();
            outline.draw(|dx, dy, cover| {
                let (px, py) = (bounds.min.x as i32 + dx as i32, bounds.min.y as i32 + dy as i32);
                if (0..columns).contains(&px)
                    && (0..rows).contains(&py)
                    && let Some(pixel) = pixels.get_mut((py * columns + px) as usize)
                {
                    let mix = |ink: u8, background: u8| {
                        (f32::from(ink) * cover + f32::from(background) * (1.0 - cover)).round() as u8
                    };
                    let (r, g, b) =
                        (mix(colour.0, pixel.red()), mix(colour.1, pixel.green()), mix(colour.2, pixel.blue()));
                    *pixel = PremultipliedColorU8::from_rgba(r, g, b, u8::MAX).unwrap_or(*pixel);
                }
            });
        }
    }

    fn line(&mut self, points: impl Iterator<Item = (f64, f64)>, width: f32, dashed: bool, colour: Rgb) {
        let mut path = PathBuilder::new();
        for (n, (x, y)) in points.enumerate() {
            match n {
                0 => path.move_to(x as f32, y as f32),
                _ => path.line_to(x as f32, y as f32),
            }
        }
        let dash = if dashed { StrokeDash::new(vec![6.0, 4.0], 0.0) } else { None };
        let stroke = Stroke { width, dash, ..Stroke::default() };
        if let Some(path) = path.finish() {
            self.map.stroke_path(&path, &paint(colour), &stroke, Transform::identity(), None);
        }
    }

    fn dot(&mut self, (x, y): (f64, f64), size: f32, colour: Rgb) {
        if let Some(area) = Rect::from_xywh(x as f32 - size / 2.0, y as f32 - size / 2.0, size, size) {
            self.map.fill_rect(area, &paint(colour), Transform::identity(), None);
        }
    }

    /// Truncates a text to fit the width.
    fn cut(&self, text: &str, size: f32, width: f64) -> String {
        let (font, more) = (self.font.as_scaled(PxScale::from(size)), f64::from(self.width("…", size)));
        // `end` is the truncation point in case the text doesn't fit, and `so_far` is the current width.
        let (mut cut, mut end, mut so_far) = (String::new(), 0, 0.0);
        for c in text.chars().take(CHARS_MAX).filter(|c| !c.is_control()) {
            if so_far + more <= width {
                end = cut.len();
            }
            so_far += f64::from(font.h_advance(font.glyph_id(c)));
            if so_far > width {
                cut.truncate(end);
                return cut + "…";
            }
            cut.push(c);
        }
        cut
    }
}

/// Downsamples each pixel column to its first, last, highest and lowest point.
fn downsample(points: impl Iterator<Item = (f64, f64)>) -> Vec<(f64, f64)> {
    let all: Vec<(f64, f64)> = points.collect();
    let mut thin = Vec::new();
    for column in all.chunk_by(|a, b| a.0.floor() == b.0.floor()) {
        if column.len() <= 4 {
            thin.extend(column);
            continue;
        }
        let by_height = |a: &&(f64, f64), b: &&(f64, f64)| a.1.total_cmp(&b.1);
        let ends = [column.first(), column.iter().min_by(by_height), column.iter().max_by(by_height), column.last()];
        thin.extend(ends.into_iter().flatten());
    }
    thin
}

impl Chart {
    /// Whether [`png`] would take too long to draw it in this size.
    pub fn is_too_dense(&self, (width, height): (u32, u32)) -> bool {
        let margins = Margins { left: 0.0, right: 0.0, top: 0.0, bottom: 0.0 };
        let frame = Frame::of(self, (f64::from(width), f64::from(height)), margins);
        let pixels = |piece: &[(f64, f64)]| {
            let points = downsample(piece.iter().map(|(at, value)| (frame.x(*at), frame.y(*value))));
            PIECE_PIXELS
                + points
                    .windows(2)
                    .map(|pair| (pair[1].1 - pair[0].1).abs())
                    .filter(|length| length.is_finite())
                    .sum::<f64>()
        };
        self.lines.iter().take(LINES_MAX).flat_map(|line| self.pieces(line)).map(pixels).sum::<f64>()
            > STROKE_PIXELS_MAX
    }
}

/// Renders the chart at this size in pixels, with the title above and the legend below.
pub fn png(chart: &Chart, (width, height): (u32, u32), theme: Theme) -> Result<Vec<u8>, String> {
    let font = FontRef::try_from_slice(dejavu::sans::regular()).map_err(|e| e.to_string())?;
    let map = Pixmap::new(width, height).ok_or("an image must have at least one pixel")?;
    let mut canvas = Canvas { map, font };
    let [background, text, grid] = theme.colours();
    canvas.map.fill(Color::from_rgba8(background.0, background.1, background.2, u8::MAX));
    let (width, height) = (f64::from(width), f64::from(height));
    // A small image has no room for a legend or labels.
    let legend = if height < 120.0 { 0 } else { chart.lines.len().min(LEGEND_MAX).min((height / 3.0 / LINE) as usize) };
    let top = if chart.title.is_empty() || height < 60.0 { 10.0 } else { 30.0 };
    let bottom = if height < 60.0 { 4.0 } else { 24.0 + legend as f64 * LINE };
    let left = if width < 120.0 { 4.0 } else { 58.0 };
    let frame = Frame::of(chart, (width, height), Margins { left, right: 10.0, top, bottom });
    if top > 10.0 {
        canvas.text(&canvas.cut(&chart.title, TITLE, width), (width / 2.0, 18.0), TITLE, &Align::Middle, text);
    }
    for value in frame.values() {
        let y = frame.y(value);
        canvas.line([(frame.left(), y), (frame.right(), y)].into_iter(), 1.0, false, grid);
        if left > 10.0 {
            canvas.text(&short(value), (left - 6.0, y + 4.0), TEXT, &Align::Right, text);
        }
    }
    if height >= 60.0 && width >= 300.0 {
        for (n, (at, time)) in frame.times().iter().enumerate() {
            let align = [Align::Left, Align::Middle, Align::Middle, Align::Middle, Align::Right];
            canvas.text(time, (frame.x(*at), height - bottom + 16.0), TEXT, &align[n.min(4)], text);
        }
    }
    for (value, label) in &chart.marks {
        let y = frame.y(*value);
        canvas.line([(frame.left(), y), (frame.right(), y)].into_iter(), 1.5, true, COLOURS[1]);
        canvas.text(&canvas.cut(label, TEXT, width / 2.0), (frame.right(), y - 4.0), TEXT, &Align::Right, text);
    }
    let colour = |n: usize| COLOURS[n % COLOURS.len()];
    for (n, line) in chart.lines.iter().enumerate().take(LINES_MAX) {
        for piece in chart.pieces(line) {
            let points = downsample(piece.iter().map(|(at, value)| (frame.x(*at), frame.y(*value))));
            match points[..] {
                // A line with a single point would be invisible.
                [point] => canvas.dot(point, 3.0, colour(n)),
                _ => canvas.line(points.into_iter(), 1.5, false, colour(n)),
            }
        }
    }
    for (n, Line { label, .. }) in chart.lines.iter().enumerate().take(legend) {
        let y = height - (legend - n) as f64 * LINE + 10.0;
        canvas.dot((16.0, y - 4.0), 10.0, colour(n));
        canvas.text(&canvas.cut(label, TEXT, width - 40.0), (28.0, y), TEXT, &Align::Left, text);
    }
    canvas.map.encode_png().map_err(|e| e.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_tall_zigzags_are_too_dense() {
        let zigzag =
            |_| Line { label: String::new(), points: (0..4_000).map(|n| (f64::from(n), f64::from(n % 2))).collect() };
        let chart = |count: usize| Chart {
            title: String::new(),
            from_s: 0.0,
            to_s: 4_000.0,
            lines: (0..count).map(zigzag).collect(),
            marks: vec![],
            period_s: 1.0,
        };
        assert!(chart(100).is_too_dense((2_000, 2_000)));
        assert!(!chart(20).is_too_dense((600, 400)));
    }

    #[test]
    fn charts_render_at_all_sizes() {
        let points: Vec<(f64, f64)> = (0..60).map(|n| (f64::from(n) * 60.0, f64::from(n % 7))).collect();
        let line = |label: &str, points| Line { label: label.to_owned(), points };
        let chart = |lines| Chart {
            title: "ä <b> 你".to_owned(),
            from_s: 0.0,
            to_s: 3_600.0,
            lines,
            marks: vec![(5.0, "limit".to_owned())],
            period_s: 60.0,
        };
        let count = |png: &[u8], colour: Rgb| {
            let map = Pixmap::decode_png(png).unwrap();
            map.pixels().iter().filter(|pixel| (pixel.red(), pixel.green(), pixel.blue()) == colour).count()
        };
        let one =
            chart(vec![line("cpu", points.clone()), line(&"long ".repeat(100), vec![(60.0, f64::NAN), (120.0, 3.0)])]);
        for theme in [Theme::Light, Theme::Dark] {
            for size in [(1, 1), (40, 30), (600, 400), (2_000, 2_000)] {
                let drawn = png(&one, size, theme).unwrap();
                assert_eq!(Pixmap::decode_png(&drawn).unwrap().width(), size.0);
                assert!(size.0 < 600 || count(&drawn, COLOURS[0]) > 100);
            }
        }
        assert!(png(&chart(vec![]), (600, 400), Theme::Light).is_ok() && png(&one, (0, 1), Theme::Light).is_err());
    }
}
