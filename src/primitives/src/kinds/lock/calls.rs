//! The unary calls that have sent a request without a session.
//!
//! A caller without a session can send a request again while the node still withdraws an earlier call with it. Their commands
//! arrive in any order. So a withdrawal names its call, and ends the request only if no other call has sent it. If the command of
//! a call arrives after its withdrawal, the maximum wait and the lease end the request.

/// Maximum number of calls that a request remembers.
const CALLS_MAX: usize = 16;

/// A call that is never withdrawn. Stands for commands that do not name their call, and for the calls above the maximum.
const UNNAMED: u64 = 0;

/// Adds a call to those that have sent a request.
pub(super) fn add(calls: &mut Vec<u64>, call: u64) {
    if calls.contains(&call) {
        return;
    }
    if calls.len() >= CALLS_MAX {
        *calls = vec![UNNAMED];
    }
    calls.push(call);
}

/// Removes a call. Returns whether it was the last one.
pub(super) fn withdraw(calls: &mut Vec<u64>, call: u64) -> bool {
    let place = calls.iter().position(|id| *id == call && call != UNNAMED);
    let is_known = place.map(|place| calls.remove(place)).is_some();
    is_known && calls.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_withdrawn_call_ends_the_request() {
        let mut calls = vec![1];
        assert!(!withdraw(&mut calls, 2));
        add(&mut calls, 2);
        add(&mut calls, 2);
        assert!(!withdraw(&mut calls, 2) && !withdraw(&mut calls, 2));
        assert!(withdraw(&mut calls, 1));
    }

    #[test]
    fn request_of_too_many_calls_is_not_withdrawn() {
        let mut calls = vec![1];
        (2..100).for_each(|call| add(&mut calls, call));
        assert!(calls.len() <= CALLS_MAX);
        assert!((0..100).all(|call| !withdraw(&mut calls, call)));
        assert!(!withdraw(&mut vec![UNNAMED], UNNAMED));
    }
}
