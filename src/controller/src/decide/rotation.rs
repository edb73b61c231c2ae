//! The order of steps for replacing a certificate or its CA.
//!
//! Servers read a change at different times, and clients learn about a new CA even later. So a new CA is trusted everywhere
//! before the first certificate that it signed is used. The old CA stays trusted until its last certificate is replaced
//! everywhere.

/// The certificate in use, compared with the target certificate.
pub struct Current {
    /// Whether it is the target certificate.
    pub is_target: bool,
    /// Whether the CA of the target certificate is trusted.
    pub trusts_target: bool,
    /// Whether other CAs are trusted.
    pub trusts_others: bool,
    /// Whether all servers and clients have read the last change.
    pub has_propagated: bool,
}

/// A step of a rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Use the target certificate at once, and trust only its CA.
    Start,
    /// Also trust the CA of the target certificate.
    Trust,
    /// Use the target certificate.
    Switch,
    /// Trust only the CA of the target certificate.
    Retire,
}

/// The step to take now, if any. `current` is `None` if no valid certificate is in use.
pub fn next(current: Option<Current>) -> Option<Step> {
    match current {
        None => Some(Step::Start),
        Some(Current { trusts_target: false, .. }) => Some(Step::Trust),
        Some(Current { has_propagated: false, .. }) => None,
        Some(Current { is_target: false, .. }) => Some(Step::Switch),
        Some(Current { trusts_others, .. }) => trusts_others.then_some(Step::Retire),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_trusts_a_new_ca_before_it_switches_the_certificate() {
        for (is_target, trusted, at_once, later) in [
            (false, "old", Some(Step::Trust), Some(Step::Trust)),
            (false, "old new", None, Some(Step::Switch)),
            (true, "old new", None, Some(Step::Retire)),
            (true, "new", None, None),
            (false, "new", None, Some(Step::Switch)),
        ] {
            let (trusts_target, trusts_others) = (trusted.contains("new"), trusted.contains("old"));
            let current =
                |has_propagated| Some(Current { is_target, trusts_target, trusts_others, has_propagated });
            assert_eq!([false, true].map(current).map(next), [at_once, later], "{is_target} {trusted}");
        }
        assert_eq!(next(None), Some(Step::Start));
    }
}
