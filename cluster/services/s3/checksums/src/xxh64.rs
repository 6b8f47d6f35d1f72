//! XXH64 with the seed 0: <https://github.com/Cyan4973/xxHash/blob/dev/doc/xxhash_spec.md>.

const PRIME_1: u64 = 0x9e37_79b1_85eb_ca87;
const PRIME_2: u64 = 0xc2b2_ae3d_27d4_eb4f;
const PRIME_3: u64 = 0x1656_67b1_9e37_79f9;
const PRIME_4: u64 = 0x85eb_ca77_c2b2_ae63;
const PRIME_5: u64 = 0x27d4_eb2f_1656_67c5;
const STRIPE_BYTES: usize = 32;

fn round(accumulator: u64, lane: u64) -> u64 {
    accumulator.wrapping_add(lane.wrapping_mul(PRIME_2)).rotate_left(31).wrapping_mul(PRIME_1)
}

fn consume(accumulators: &mut [u64; 4], stripe: &[u8]) {
    for (accumulator, lane) in accumulators.iter_mut().zip(stripe.as_chunks::<8>().0) {
        *accumulator = round(*accumulator, u64::from_le_bytes(*lane));
    }
}

pub struct Xxh64 {
    accumulators: [u64; 4],
    /// Less than one stripe.
    pending: Vec<u8>,
    bytes: u64,
}

impl Xxh64 {
    pub fn new() -> Xxh64 {
        let accumulators = [PRIME_1.wrapping_add(PRIME_2), PRIME_2, 0, PRIME_1.wrapping_neg()];
        Xxh64 { accumulators, pending: Vec::with_capacity(STRIPE_BYTES), bytes: 0 }
    }

    pub fn update(&mut self, data: &[u8]) {
        self.bytes += data.len() as u64;
        let (head, data) = data.split_at(data.len().min(STRIPE_BYTES - self.pending.len()));
        self.pending.extend_from_slice(head);
        if self.pending.len() == STRIPE_BYTES {
            consume(&mut self.accumulators, &self.pending);
            let (stripes, rest) = data.as_chunks::<STRIPE_BYTES>();
            stripes.iter().for_each(|stripe| consume(&mut self.accumulators, stripe));
            rest.clone_into(&mut self.pending);
        }
    }

    pub fn finish(self) -> u64 {
        let mut hash = PRIME_5;
        if self.bytes >= STRIPE_BYTES as u64 {
            let rotated = self.accumulators.iter().zip([1, 7, 12, 18]).map(|(value, bits)| value.rotate_left(bits));
            let merge = |hash: u64, value: &u64| (hash ^ round(0, *value)).wrapping_mul(PRIME_1).wrapping_add(PRIME_4);
            hash = self.accumulators.iter().fold(rotated.fold(0, u64::wrapping_add), merge);
        }
        hash = hash.wrapping_add(self.bytes);
        let (lanes, rest) = self.pending.as_chunks::<8>();
        for lane in lanes {
            hash ^= round(0, u64::from_le_bytes(*lane));
            hash = hash.rotate_left(27).wrapping_mul(PRIME_1).wrapping_add(PRIME_4);
        }
        let (words, bytes) = rest.as_chunks::<4>();
        for word in words {
            hash ^= u64::from(u32::from_le_bytes(*word)).wrapping_mul(PRIME_1);
            hash = hash.rotate_left(23).wrapping_mul(PRIME_2).wrapping_add(PRIME_3);
        }
        for byte in bytes {
            hash = (hash ^ u64::from(*byte).wrapping_mul(PRIME_5)).rotate_left(11).wrapping_mul(PRIME_1);
        }
        hash = (hash ^ hash >> 33).wrapping_mul(PRIME_2);
        hash = (hash ^ hash >> 29).wrapping_mul(PRIME_3);
        hash ^ hash >> 32
    }
}
