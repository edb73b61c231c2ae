//! Numbers that look random and are the same on every replica: positions of items, and chance.
//!
//! XXH3 hashes an item to 64 bits. SplitMix64 (Steele, Lea and Flood, 2014) turns them into any number of hashes. Stored sketches
//! depend on both, so they never change.

use xxhash_rust::xxh3::xxh3_64;

/// A sequence of numbers.
pub(crate) struct Numbers(u64);

impl Numbers {
    /// The numbers of an item: independent hashes.
    pub(crate) fn of(item: &[u8]) -> Self {
        Self(xxh3_64(item))
    }

    /// The numbers that follow from a seed.
    pub(crate) const fn seeded(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub(crate) const fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// The next number, scaled to less than `bound`.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        let scaled = u128::from(self.draw()) * u128::from(bound);
        u64::try_from(scaled >> 64).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stored sketches depend on these numbers: this test never changes.
    #[test]
    fn numbers_are_stable() {
        let mut numbers = Numbers::seeded(0);
        assert_eq!([numbers.draw(), numbers.draw()], [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
        assert_eq!(Numbers::seeded(0).below(1_000), 883);
        assert_eq!(Numbers::of(b"").0, 0x2d06_8005_38d3_94c2);
    }
}
