//! Reflected CRCs of up to 64 bits, computed 16 bytes at a time from tables ("slicing").

#[derive(Clone, Copy)]
pub struct Polynomial {
    /// Reflected: the highest of its `bits` is the coefficient of x^0.
    value: u64,
    bits: usize,
}

pub const CRC32: Polynomial = Polynomial { value: 0xedb8_8320, bits: 32 };
pub const CRC32C: Polynomial = Polynomial { value: 0x82f6_3b78, bits: 32 };
pub const CRC64NVME: Polynomial = Polynomial { value: 0x9a6c_9329_ac4b_c9b5, bits: 64 };

/// Entry `[n][byte]` is the CRC of the byte followed by n zero bytes.
type Tables = [[u64; 256]; 16];

static CRC32C_TABLES: Tables = CRC32C.tables();
static CRC64NVME_TABLES: Tables = CRC64NVME.tables();

impl Polynomial {
    const fn times_x(self, value: u64) -> u64 {
        if value & 1 == 1 { value >> 1 ^ self.value } else { value >> 1 }
    }

    const fn tables(self) -> Tables {
        let mut tables = [[0; 256]; 16];
        let mut byte = 0;
        while byte < 256 {
            let (mut value, mut bit) = (byte as u64, 0);
            while bit < 16 * 8 {
                value = self.times_x(value);
                tables[bit / 8][byte] = value;
                bit += 1;
            }
            byte += 1;
        }
        tables
    }

    fn multiply(self, a: u64, mut b: u64) -> u64 {
        let mut product = 0;
        for bit in (0..self.bits).rev() {
            product ^= if a >> bit & 1 == 1 { b } else { 0 };
            b = self.times_x(b);
        }
        product
    }

    /// Advances a CRC over `bytes` zero bytes, which multiplies it by x^(8 × bytes).
    pub fn shift(self, mut value: u64, mut bytes: u64) -> u64 {
        let mut power = 1 << (self.bits - 9);
        while bytes > 0 {
            if bytes & 1 == 1 {
                value = self.multiply(power, value);
            }
            power = self.multiply(power, power);
            bytes >>= 1;
        }
        value
    }
}

pub struct Crc {
    tables: &'static Tables,
    bytes: usize,
    value: u64,
}

impl Crc {
    pub fn crc32c() -> Crc {
        Crc { tables: &CRC32C_TABLES, bytes: 4, value: u32::MAX.into() }
    }

    pub fn crc64_nvme() -> Crc {
        Crc { tables: &CRC64NVME_TABLES, bytes: 8, value: u64::MAX }
    }

    pub fn update(&mut self, data: &[u8]) {
        let (blocks, rest) = data.as_chunks::<16>();
        let (tables, mut value) = (self.tables, self.value);
        for block in blocks {
            let block = (u128::from_le_bytes(*block) ^ u128::from(value)).to_le_bytes();
            value = (0..16).fold(0, |sum, n| sum ^ tables[n][usize::from(block[15 - n])]);
        }
        self.value = rest.iter().fold(value, |value, byte| tables[0][usize::from(value as u8 ^ byte)] ^ value >> 8);
    }

    pub fn finish(self) -> Vec<u8> {
        (!self.value).to_be_bytes()[8 - self.bytes..].to_vec()
    }
}
