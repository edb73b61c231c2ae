//! `hyperloglog count`: returns the estimated number of different items.
//!
//! Source: Ertl, New cardinality estimation algorithms for HyperLogLog sketches, 2017, algorithm 6. It needs no correction
//! for small or large numbers. The estimate is never stored.

use synod_proto::hyperloglog::v1::{CountRequest, CountResponse};

use crate::engine::context::{Outcome, View};
use crate::engine::query::Execute;

/// 1 / (2 ln 2).
const SCALE: f64 = 0.721_347_520_444_481_7;

impl Execute for CountRequest {
    type Response = CountResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<CountResponse> {
        Ok(CountResponse { count: estimate(&super::registers(view)?) })
    }
}

fn estimate(registers: &[u8]) -> u64 {
    let mut counts = [0_u32; 256];
    for register in registers {
        if let Some(count) = counts.get_mut(usize::from(*register)) {
            *count += 1;
        }
    }
    let with = |value: u8| counts.get(usize::from(value)).copied().map_or(0.0, f64::from);
    let (all, max) = (registers.len() as f64, super::register_max(registers.len().trailing_zeros()));
    let mut sum = all * full(1.0 - with(max) / all);
    for value in (1..max).rev() {
        sum = 0.5 * (sum + with(value));
    }
    sum += all * empty(with(0) / all);
    (SCALE * all * all / sum).round() as u64
}

/// The contribution of the registers that are 0: x + the sum of x^(2^k) * 2^(k - 1) for all k from 1 on.
fn empty(mut x: f64) -> f64 {
    if x >= 1.0 {
        return f64::INFINITY;
    }
    let (mut factor, mut sum) = (1.0, x);
    loop {
        x *= x;
        let next = sum + x * factor;
        if next == sum {
            return sum;
        }
        (sum, factor) = (next, 2.0 * factor);
    }
}

/// The contribution of the registers with the greatest value: a third of 1 - x - the sum of (1 - x^(2^-k))^2 * 2^-k for all k
/// from 1 on.
fn full(mut x: f64) -> f64 {
    if x <= 0.0 || x >= 1.0 {
        return 0.0;
    }
    let (mut factor, mut sum) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        factor *= 0.5;
        let next = sum - (1.0 - x) * (1.0 - x) * factor;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}
