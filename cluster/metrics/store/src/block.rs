//! The columnar encoding of a block, which holds points of one series.
//!
//! A block is `format | groups`, with one group per unit: `unit | points | times | sums | 0`. Unless every point is a
//! single value, `1 | counts | minima | maxima | distributions` replaces the 0. Times are runs of equal steps. A column
//! is a constant, integers with a decimal scale ([`packed`]), or raw doubles.

use crate::numbers::{number, signed, take_bytes, take_number, take_signed};
use crate::packed;
use breakwater_metrics::{Stats, Unit};
use std::collections::BTreeMap;

const FORMAT: u8 = 1;

/// Points keyed by unit and time.
pub(crate) type Points = BTreeMap<(Unit, i64), Stats>;

const SAME: u8 = 0;
const DOUBLES: u8 = 1;
/// The column's tag is this value plus the decimal exponent of its scale.
const DECIMALS: u8 = 2;
const SCALES: u8 = 7;
/// Bounds allocation, because a few bytes can encode a long run. A valid block spans too few days to reach it.
const POINTS_MAX: usize = 1 << 20;
/// The largest integer that a double represents exactly.
const INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

pub(crate) fn add(points: &mut Points, unit: Unit, unix_s: i64, stats: &Stats) {
    points.entry((unit, unix_s)).or_default().add(stats);
}

pub(crate) fn write(points: &Points) -> Vec<u8> {
    let mut by_unit: BTreeMap<Unit, Vec<(i64, &Stats)>> = BTreeMap::new();
    for ((unit, at), stats) in points {
        by_unit.entry(*unit).or_default().push((*at, stats));
    }
    let mut out = vec![FORMAT];
    number(&mut out, by_unit.len() as u64);
    for (unit, points) in by_unit {
        out.push(unit.number());
        number(&mut out, points.len() as u64);
        times(&mut out, &points);
        let column = |of: fn(&Stats) -> f64| points.iter().map(|(_, stats)| of(stats)).collect::<Vec<f64>>();
        doubles(&mut out, &column(|stats| stats.sum));
        let are_single = points.iter().all(|(_, stats)| **stats == Stats::of(stats.sum));
        out.push(u8::from(!are_single));
        if !are_single {
            doubles(&mut out, &column(|stats| stats.count));
            doubles(&mut out, &column(|stats| stats.minimum));
            doubles(&mut out, &column(|stats| stats.maximum));
            let have_values = points.iter().any(|(_, stats)| !stats.values.is_empty());
            out.push(u8::from(have_values));
            for (_, stats) in points.iter().filter(|_| have_values) {
                number(&mut out, stats.values.len() as u64);
                if !stats.values.is_empty() {
                    doubles(&mut out, &stats.values.iter().map(|(value, _)| *value).collect::<Vec<_>>());
                    doubles(&mut out, &stats.values.iter().map(|(_, count)| *count).collect::<Vec<_>>());
                }
            }
        }
    }
    out
}

/// Returns None if the bytes are not a valid block.
pub(crate) fn read(bytes: &[u8]) -> Option<Points> {
    let (format, mut rest) = bytes.split_first()?;
    if *format != FORMAT {
        return None;
    }
    let rest = &mut rest;
    let mut points = Points::new();
    for _ in 0..take_number(rest)? {
        let unit = Unit::numbered(take_bytes::<1>(rest)?[0]);
        let count = usize::try_from(take_number(rest)?).ok()?;
        let times = take_times(rest, count)?;
        let sums = take_doubles(rest, count)?;
        if take_bytes::<1>(rest)? == [0] {
            points.extend(times.iter().zip(sums).map(|(at, sum)| ((unit, *at), Stats::of(sum))));
            continue;
        }
        let counts = take_doubles(rest, count)?;
        let (minima, maxima) = (take_doubles(rest, count)?, take_doubles(rest, count)?);
        let have_values = take_bytes::<1>(rest)? != [0];
        for at in 0..count {
            let distinct = if have_values { usize::try_from(take_number(rest)?).ok()? } else { 0 };
            let values = if distinct == 0 {
                vec![]
            } else {
                take_doubles(rest, distinct)?.into_iter().zip(take_doubles(rest, distinct)?).collect()
            };
            let stats = Stats { count: counts[at], sum: sums[at], minimum: minima[at], maximum: maxima[at], values };
            points.insert((unit, times[at]), stats);
        }
    }
    rest.is_empty().then_some(points)
}

/// Writes the first time, then pairs of step and repeat count.
fn times(out: &mut Vec<u8>, points: &[(i64, &Stats)]) {
    let Some((first, _)) = points.first() else { return };
    signed(out, *first);
    let mut runs: Vec<(i64, u64)> = Vec::new();
    for pair in points.windows(2) {
        let step = pair[1].0 - pair[0].0;
        match runs.last_mut() {
            Some((last, count)) if *last == step => *count += 1,
            _ => runs.push((step, 1)),
        }
    }
    for (step, count) in runs {
        signed(out, step);
        number(out, count);
    }
}

fn take_times(from: &mut &[u8], count: usize) -> Option<Vec<i64>> {
    if count == 0 || count > POINTS_MAX {
        return None;
    }
    let mut at = take_signed(from)?;
    let mut times = vec![at];
    while times.len() < count {
        let (step, run) = (take_signed(from)?, take_number(from)?);
        if run == 0 || run > (count - times.len()) as u64 {
            return None;
        }
        for _ in 0..run {
            at = at.checked_add(step)?;
            times.push(at);
        }
    }
    Some(times)
}

/// Returns the smallest scale at which all values are integers.
fn decimal_scale(values: &[f64]) -> Option<u8> {
    (0..SCALES).find(|scale| {
        let factor = 10f64.powi(i32::from(*scale));
        values.iter().all(|value| {
            let integer = (value * factor).round();
            integer.abs() <= INTEGER_MAX && (integer / factor).to_bits() == value.to_bits()
        })
    })
}

fn doubles(out: &mut Vec<u8>, values: &[f64]) {
    let Some(first) = values.first() else { return };
    if values.iter().all(|value| value.to_bits() == first.to_bits()) {
        out.push(SAME);
        out.extend_from_slice(&first.to_bits().to_le_bytes());
        return;
    }
    let mut packed = Vec::new();
    if let Some(scale) = decimal_scale(values) {
        packed.push(DECIMALS + scale);
        let factor = 10f64.powi(i32::from(scale));
        let integers: Vec<i64> = values.iter().map(|value| (value * factor).round() as i64).collect();
        packed::write(&mut packed, &integers);
    }
    if packed.is_empty() || packed.len() > 1 + values.len() * 8 {
        out.push(DOUBLES);
        out.extend(values.iter().flat_map(|value| value.to_bits().to_le_bytes()));
    } else {
        out.extend(packed);
    }
}

fn take_doubles(from: &mut &[u8], count: usize) -> Option<Vec<f64>> {
    let double = |from: &mut &[u8]| take_bytes::<8>(from).map(|bytes| f64::from_bits(u64::from_le_bytes(bytes)));
    let [kind] = take_bytes::<1>(from)?;
    if count > POINTS_MAX {
        return None;
    }
    if kind == SAME {
        return double(from).map(|value| vec![value; count]);
    }
    if kind == DOUBLES {
        // Check the length before allocating.
        if count > from.len() / 8 {
            return None;
        }
        return (0..count).map(|_| double(from)).collect();
    }
    let scale = kind.checked_sub(DECIMALS).filter(|scale| *scale < SCALES)?;
    let factor = 10f64.powi(i32::from(scale));
    Some(packed::read(from, count)?.into_iter().map(|integer| integer as f64 / factor).collect())
}

/// A target of `tests/fuzz`. Each nine bytes are a step in time and a value, which a block must return exactly.
pub fn fuzz_metric_block(data: &[u8]) {
    let mut points = Points::new();
    let mut unix_s = 1_795_448_000;
    for [step, value @ ..] in data.as_chunks::<9>().0 {
        unix_s += i64::from(step / 2);
        let value = if step % 2 == 0 { f64::from_le_bytes(*value) } else { i64::from_le_bytes(*value) as f64 / 100.0 };
        // PutMetricData rejects larger values.
        if value.abs() <= 2_f64.powi(360) {
            add(&mut points, Unit::numbered(0), unix_s, &Stats::of(value));
        }
    }
    assert_eq!(read(&write(&points)), Some(points));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn minutes(count: i64, value: impl Fn(i64) -> Stats) -> Points {
        (0..count).map(|n| ((Unit::PERCENT, n * 60), value(n))).collect()
    }

    #[test]
    fn a_day_of_a_series_takes_few_bytes() {
        let constant = write(&minutes(1_440, |_| Stats::of(3.25)));
        assert!(constant.len() < 40, "{}", constant.len());
        let percent = write(&minutes(1_440, |n| Stats::of(((n * 7_919) % 400) as f64 / 100.0)));
        assert!(percent.len() < 1_440 * 2 + 40, "{}", percent.len());
    }

    #[test]
    fn invalid_blocks_are_rejected() {
        let encoded = write(&minutes(10, |n| Stats::of(n as f64)));
        assert!(read(&encoded).is_some());
        for length in 0..encoded.len() {
            assert!(read(&encoded[..length]).is_none(), "{length}");
        }
        assert!(read(&[&encoded[..], &[0]].concat()).is_none());
    }

    fn value() -> impl Strategy<Value = f64> {
        prop_oneof![
            any::<f64>().prop_filter("finite", |value| value.is_finite()),
            (-1_000_000i64..1_000_000).prop_map(|integer| integer as f64 / 100.0),
            Just(0.0),
            Just(-0.0),
        ]
    }

    fn stats() -> impl Strategy<Value = Stats> {
        let set = (value(), value(), value(), prop::collection::vec((value(), 1f64..9.0), 0..4))
            .prop_map(|(sum, minimum, maximum, values)| Stats { count: 3.0, sum, minimum, maximum, values });
        prop_oneof![value().prop_map(Stats::of), set]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 256, rng_seed: proptest::test_runner::RngSeed::Fixed(5), ..ProptestConfig::default() })]

        #[test]
        fn blocks_round_trip(points in prop::collection::btree_map((0u8..27, -10i64..100_000), stats(), 0..40)) {
            let points: Points = points.into_iter().map(|((unit, at), stats)| ((Unit::numbered(unit), at), stats)).collect();
            prop_assert_eq!(read(&write(&points)).unwrap(), points);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&[&[FORMAT], &bytes[..]].concat());
        }
    }
}
