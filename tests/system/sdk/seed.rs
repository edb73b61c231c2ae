//! The random choices of the suite. A failed test prints its seed.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

pub(crate) struct Choices(DefaultHasher);

impl Choices {
    pub(crate) fn new() -> Self {
        let seed: u64 = std::env::var("SYNOD_SEED").map_or(1, |seed| seed.parse().unwrap());
        println!("SYNOD_SEED={seed}");
        let mut hasher = DefaultHasher::new();
        seed.hash(&mut hasher);
        Self(hasher)
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0.write_u8(0);
        self.0.finish() % end
    }

    pub(crate) fn shuffled<T, const N: usize>(&mut self, mut items: [T; N]) -> [T; N] {
        items.sort_by_cached_key(|_| self.below(u64::MAX));
        items
    }
}
