//! Order of steps for replacing a certificate or its CA. Pure.
//!
//! Servers read a changed Secret at different times, and clients learn about a new CA even later. So a new CA is
//! trusted everywhere before the first certificate that it signed is used. The old CA stays trusted for the same time
//! after its last certificate was replaced.

/// Maximum time until all servers and clients have read a change.
pub(in super::super) const PROPAGATION_SECONDS: i64 = 600;

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// The certificate in use.
pub(super) struct Current<'a> {
    /// The trusted CA certificates.
    pub(super) ca: &'a str,
    /// Time of the last change, in seconds since 1970.
    pub(super) since: i64,
    /// Whether clients still accept the certificate.
    pub(super) is_valid: bool,
    /// Whether this is the target certificate. The trusted CAs can still differ.
    pub(super) is_target: bool,
}

/// The next step of a rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Change nothing now.
    Keep,
    /// Trust these CA certificates, and keep the current certificate.
    Trust(String),
    /// Trust these CA certificates, and switch to the target certificate.
    Switch(String),
}

/// Returns the next step towards the target certificate, which `ca` has signed.
pub(super) fn next(current: Option<&Current<'_>>, ca: &str, now: i64) -> Next {
    let target = CaBundle::of(ca);
    let Some(current) = current.filter(|current| current.is_valid || current.is_target) else {
        return Next::Switch(target.pem());
    };
    let trusted = CaBundle::of(current.ca);
    let has_propagated = now >= current.since.saturating_add(PROPAGATION_SECONDS);
    match (current.is_target, trusted == target) {
        (true, true) => Next::Keep,
        _ if !trusted.contains(&target) => Next::Trust(trusted.with(&target).pem()),
        _ if !has_propagated => Next::Keep,
        (true, false) => Next::Trust(target.pem()),
        (false, _) => Next::Switch(trusted.pem()),
    }
}

/// A set of CA certificates in PEM format.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct CaBundle(Vec<String>);

impl PartialEq for CaBundle {
    fn eq(&self, other: &Self) -> bool {
        self.contains(other) && other.contains(self)
    }
}

impl CaBundle {
    /// Parses the certificates of a PEM text and ignores other lines.
    pub(in super::super) fn of(pem: &str) -> Self {
        let block = |text: &str| {
            let (_, block) = text.split_once(BEGIN)?;
            let lines: Vec<_> = block.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
            Some(format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")))
        };
        let mut texts: Vec<_> = pem.split(END).collect();
        // The text after the last certificate.
        texts.pop();
        Self(texts.into_iter().filter_map(block).collect())
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in super::super) fn contains(&self, other: &Self) -> bool {
        other.0.iter().all(|block| self.0.contains(block))
    }

    /// The certificates of both bundles.
    pub(in super::super) fn with(mut self, other: &Self) -> Self {
        for block in &other.0 {
            if !self.0.contains(block) {
                self.0.push(block.clone());
            }
        }
        self
    }

    pub(in super::super) fn pem(&self) -> String {
        self.0.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    #[test]
    fn next_trusts_a_new_ca_before_it_switches_the_certificate() {
        let block = |name: &str| format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n");
        let (a, b) = (block("A"), block("B"));
        let both = format!("# trusted\n{a}{b}");
        let clean = format!("{a}{b}");
        let long_ago = NOW - PROPAGATION_SECONDS;
        let state = |ca, since, is_valid, is_target| Current { ca, since, is_valid, is_target };
        for (current, target, expected) in [
            (state(&a, long_ago, true, true), &a, Next::Keep),
            (state(&a, long_ago, true, false), &a, Next::Switch(a.clone())),
            (state(&a, NOW, true, false), &a, Next::Keep),
            (state(&a, long_ago, true, false), &b, Next::Trust(clean.clone())),
            (state(&both, NOW - 1, true, false), &b, Next::Keep),
            (state(&both, long_ago, true, false), &b, Next::Switch(clean.clone())),
            (state(&both, NOW - 1, true, true), &b, Next::Keep),
            (state(&both, long_ago, true, true), &b, Next::Trust(b.clone())),
            (state(&a, NOW, false, false), &b, Next::Switch(b.clone())),
        ] {
            assert_eq!(
                next(Some(&current), target, NOW),
                expected,
                "{} {} {}",
                current.ca,
                current.is_target,
                current.since
            );
        }
        assert_eq!(next(None, &a, NOW), Next::Switch(a.clone()));
        assert_eq!(next(Some(&state(&format!("{b}{a}"), long_ago, true, true)), &both, NOW), Next::Keep);
    }
}
