//! The set of linearized operations: a bit set that is cheap to change, hash and store.
//!
//! Operations are numbered by invocation and linearized roughly in that order. The set is therefore a long run of ones,
//! a short mixed part, and a long run of zeros. Only the mixed part is stored. Operations without a response might
//! never be linearized and would end the run of ones, so they have their own bit set.

/// Bits, with the number of leading full words and the start of the trailing empty words.
#[derive(Debug)]
struct Bits {
    words: Vec<u64>,
    /// All words before this one are full.
    full: usize,
    /// All words from this one on are empty.
    used: usize,
}

impl Bits {
    fn new(count: usize) -> Self {
        Self { words: vec![0; count.div_ceil(64)], full: 0, used: 0 }
    }

    fn word(&self, index: usize) -> u64 {
        self.words.get(index).copied().unwrap_or(0)
    }

    fn contains(&self, number: usize) -> bool {
        self.word(number / 64) & (1 << (number % 64)) != 0
    }

    fn insert(&mut self, number: usize) {
        let index = number / 64;
        if let Some(word) = self.words.get_mut(index) {
            *word |= 1 << (number % 64);
        }
        self.used = self.used.max(index + 1);
        while self.word(self.full) == u64::MAX {
            self.full += 1;
        }
    }

    fn remove(&mut self, number: usize) {
        let index = number / 64;
        if let Some(word) = self.words.get_mut(index) {
            *word &= !(1 << (number % 64));
        }
        self.full = self.full.min(index);
        while self.used > 0 && self.word(self.used - 1) == 0 {
            self.used -= 1;
        }
    }

    /// The words between the leading full words and the trailing empty words.
    fn mixed_words(&self) -> &[u64] {
        self.words.get(self.full..self.used).unwrap_or_default()
    }
}

/// The linearized operations.
#[derive(Debug)]
pub(super) struct LinearizedSet {
    answered: Bits,
    unanswered: Bits,
    hash: u64,
}

impl LinearizedSet {
    pub(super) fn new(answered: usize, unanswered: usize) -> Self {
        Self { answered: Bits::new(answered), unanswered: Bits::new(unanswered), hash: 0 }
    }

    /// Whether an operation without a response is linearized.
    pub(super) fn contains_unanswered(&self, number: usize) -> bool {
        self.unanswered.contains(number)
    }

    pub(super) fn insert_answered(&mut self, number: usize) {
        self.answered.insert(number);
        self.hash ^= mix(number as u64 * 2);
    }

    pub(super) fn remove_answered(&mut self, number: usize) {
        self.answered.remove(number);
        self.hash ^= mix(number as u64 * 2);
    }

    pub(super) fn insert_unanswered(&mut self, number: usize) {
        self.unanswered.insert(number);
        self.hash ^= mix(number as u64 * 2 + 1);
    }

    pub(super) fn remove_unanswered(&mut self, number: usize) {
        self.unanswered.remove(number);
        self.hash ^= mix(number as u64 * 2 + 1);
    }

    /// The hash of the set, updated incrementally.
    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    /// Writes the short form of the set. Two sets have the same short form only if they are equal.
    pub(super) fn write_to(&self, form: &mut Vec<u64>) {
        form.clear();
        let answered = self.answered.mixed_words();
        form.push(self.answered.full as u64);
        form.push(answered.len() as u64);
        form.extend_from_slice(answered);
        form.push(self.unanswered.full as u64);
        form.extend_from_slice(self.unanswered.mixed_words());
    }
}

/// Mixes a number into 64 bits (the finalizer of SplitMix64).
const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// Walks through random sets. The short form and the hash of a set must not depend on the path to it, and different
    /// sets must have different short forms.
    #[test]
    fn short_forms_are_unique() {
        let mut linearized = LinearizedSet::new(200, 70);
        let mut set = BTreeSet::new();
        let mut forms = BTreeMap::new();
        let mut form = Vec::new();
        for step in 0..4_000 {
            // At first use few numbers, so that sets recur; then use all of them.
            let range = if step < 2_000 { 6 } else { 200 };
            let number = usize::try_from(mix(step) % range).unwrap();
            let unanswered = mix(step) & (1 << 40) != 0 && number < 70;
            let new = set.insert((unanswered, number));
            if !new {
                set.remove(&(unanswered, number));
            }
            match (unanswered, new) {
                (false, true) => linearized.insert_answered(number),
                (false, false) => linearized.remove_answered(number),
                (true, true) => linearized.insert_unanswered(number),
                (true, false) => linearized.remove_unanswered(number),
            }
            assert_eq!(linearized.contains_unanswered(number), set.contains(&(true, number)));
            linearized.write_to(&mut form);
            let known = forms.entry(form.clone()).or_insert_with(|| (set.clone(), linearized.hash()));
            assert_eq!(*known, (set.clone(), linearized.hash()));
        }
        let sets: BTreeSet<_> = forms.values().map(|(set, _)| set.clone()).collect();
        assert_eq!(sets.len(), forms.len());
    }

    #[test]
    fn what_is_placed_in_order_is_short() {
        let mut linearized = LinearizedSet::new(10_000, 3);
        for number in 0..9_990 {
            linearized.insert_answered(number);
        }
        linearized.insert_unanswered(2);
        let mut form = Vec::new();
        linearized.write_to(&mut form);
        assert!(form.len() <= 6, "{form:?}");
    }
}
