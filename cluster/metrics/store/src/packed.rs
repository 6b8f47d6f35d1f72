//! Bit-packed integers: `base | unit | form | numbers`. The unit divides all differences, which helps because sizes in
//! bytes are often multiples of a page. The form is the shortest of three: fixed-width offsets from the minimum,
//! fixed-width deltas, or variable-length deltas.

use crate::numbers::{number, signed, take_bytes, take_number, take_signed, unzigzag, zigzag};

/// A form up to this value is the bit width of offsets from the minimum.
const BITS_MAX: u8 = 63;
/// A form from this value on, minus this value, is the bit width of deltas.
const DIFFERENCES: u8 = 64;
const BYTES: u8 = 255;

fn common_divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}

/// Returns the bit width of the largest value.
fn width(values: &[u64]) -> u8 {
    let largest = values.iter().copied().max().unwrap_or_default();
    (64 - largest.leading_zeros()) as u8
}

fn put_bits(out: &mut Vec<u8>, values: &[u64], width: u8) {
    let (mut held, mut bits) = (0u128, 0);
    for value in values {
        held |= u128::from(*value) << bits;
        bits += u32::from(width);
        while bits >= 8 {
            out.push(held as u8);
            held >>= 8;
            bits -= 8;
        }
    }
    if bits > 0 {
        out.push(held as u8);
    }
}

fn take_bits(from: &mut &[u8], count: usize, width: u8) -> Option<Vec<u64>> {
    // Check the length before allocating.
    let bytes = (count * usize::from(width)).div_ceil(8);
    if width == 0 || width > BITS_MAX {
        return None;
    }
    let (packed, rest) = from.split_at_checked(bytes)?;
    *from = rest;
    let (mut held, mut bits, mut packed) = (0u128, 0, packed.iter());
    let value = |_| {
        while bits < u32::from(width) {
            held |= u128::from(*packed.next()?) << bits;
            bits += 8;
        }
        let value = held as u64 & ((1 << width) - 1);
        held >>= width;
        bits -= u32::from(width);
        Some(value)
    };
    (0..count).map(value).collect()
}

/// `integers` must not be empty, and a double must represent each of them exactly.
pub(crate) fn write(out: &mut Vec<u8>, integers: &[i64]) {
    let (Some(first), Some(smallest)) = (integers.first(), integers.iter().min()) else { return };
    let steps: Vec<i64> = integers.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let unit = steps.iter().fold(0, |unit, step| common_divisor(unit, step.unsigned_abs())).max(1);
    let above: Vec<u64> = integers.iter().map(|integer| (integer - smallest) as u64 / unit).collect();
    let steps: Vec<u64> = steps.iter().map(|step| zigzag(step / unit as i64)).collect();
    let mut bytes = Vec::new();
    steps.iter().for_each(|step| number(&mut bytes, *step));
    let size = |values: &[u64]| match width(values) {
        width @ 1..=BITS_MAX => (values.len() * usize::from(width)).div_ceil(8),
        _ => usize::MAX,
    };
    let (of_above, of_steps) = (size(&above), size(&steps));
    let form = if bytes.len() <= of_above.min(of_steps) {
        BYTES
    } else if of_above <= of_steps {
        width(&above)
    } else {
        DIFFERENCES + width(&steps)
    };
    signed(out, if form <= BITS_MAX { *smallest } else { *first });
    number(out, unit);
    out.push(form);
    match form {
        BYTES => out.extend(bytes),
        0..=BITS_MAX => put_bits(out, &above, form),
        _ => put_bits(out, &steps, form - DIFFERENCES),
    }
}

pub(crate) fn read(from: &mut &[u8], count: usize) -> Option<Vec<i64>> {
    let base = take_signed(from)?;
    let unit = i64::try_from(take_number(from)?).ok()?;
    let [form] = take_bytes::<1>(from)?;
    let steps = count.checked_sub(1)?;
    let steps = match form {
        0..=BITS_MAX => {
            let above = take_bits(from, count, form)?;
            let integer = |above| base.checked_add(i64::try_from(above).ok()?.checked_mul(unit)?);
            return above.into_iter().map(integer).collect();
        }
        // Each delta takes at least one byte.
        BYTES if steps > from.len() => return None,
        BYTES => (0..steps).map(|_| take_number(from)).collect::<Option<Vec<u64>>>()?,
        _ => take_bits(from, steps, form - DIFFERENCES)?,
    };
    let mut integer = base;
    let step = |step| {
        integer = integer.checked_add(unzigzag(step).checked_mul(unit)?)?;
        Some(integer)
    };
    std::iter::once(Some(base)).chain(steps.into_iter().map(step)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_the_shortest_for_something() {
        let packed = |integers: &[i64]| {
            let mut out = Vec::new();
            write(&mut out, integers);
            let mut rest = &out[..];
            assert_eq!(read(&mut rest, integers.len()).as_deref(), Some(integers));
            assert!(rest.is_empty());
            // Base and unit have a byte each here.
            (out[2], out.len())
        };
        let noise: Vec<i64> = (0..1_000).map(|n| 7_919 * n % 32).collect();
        assert_eq!(packed(&noise), (5, 3 + 1_000 * 5 / 8));
        let rising: Vec<i64> = (0..1_000).map(|n| n * 3 + n % 2).collect();
        assert_eq!(packed(&rising), (DIFFERENCES + 3, 3 + (999 * 3usize).div_ceil(8)));
        let spikes: Vec<i64> = (0..100).map(|n| if n == 50 { (1 << 50) + 1 } else { n % 2 }).collect();
        assert_eq!(packed(&spikes).0, BYTES);
        assert_eq!(packed(&[5]).0, BYTES);
        assert_eq!(packed(&[-5, 5, -5]).0, 1);
    }
}
