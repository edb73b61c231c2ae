//! The seeded random number generator of tests. Every random decision of a run comes from the seed.

use std::time::Duration;

use synod_types::Random;

/// SplitMix64 with the distributions that a simulation needs.
#[derive(Clone, Debug)]
pub struct SeededRandom(u64);

impl SeededRandom {
    /// A generator with this seed.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// An independent generator. Drawing from one does not change the numbers of the other.
    pub fn split(&mut self) -> Self {
        Self(self.next_u64())
    }

    /// A number from 0 to `bound - 1`; 0 if `bound` is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64().checked_rem(bound).unwrap_or(0)
    }

    /// A number from `from` to `to`, inclusive.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to.saturating_sub(from) + 1)
    }

    /// A duration from `from` to `to`, inclusive.
    pub fn duration(&mut self, from: Duration, to: Duration) -> Duration {
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.between(nanos(from), nanos(to)))
    }

    /// A duration from `from` to `to` milliseconds, inclusive.
    pub fn ms(&mut self, from: u64, to: u64) -> Duration {
        self.duration(Duration::from_millis(from), Duration::from_millis(to))
    }

    /// True with probability `1 / chances`; never for 0.
    pub fn one_in(&mut self, chances: u64) -> bool {
        chances != 0 && self.below(chances) == 0
    }

    /// True with this probability, in parts per million.
    pub fn chance(&mut self, per_million: u32) -> bool {
        per_million != 0 && self.below(1_000_000) < u64::from(per_million)
    }

    /// The position of a random weight. Its probability is proportional to the weight.
    pub fn weighted(&mut self, weights: &[u64]) -> usize {
        let (number, mut sum) = (self.below(weights.iter().sum()), 0);
        let is_chosen = |weight: &u64| {
            sum += weight;
            number < sum
        };
        weights.iter().position(is_chosen).unwrap_or(0)
    }

    /// A random element; `None` if there are none.
    pub fn pick<T: Clone>(&mut self, from: &[T]) -> Option<T> {
        let place = usize::try_from(self.below(from.len() as u64)).unwrap_or(0);
        from.get(place).cloned()
    }
}

impl Random for SeededRandom {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}
