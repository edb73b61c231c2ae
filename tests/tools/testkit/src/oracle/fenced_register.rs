//! A fenced register: a resource that remembers the highest fencing token and rejects lower ones.
//!
//! This is how a resource must use a lock. No lock service can prevent a paused holder from acting late, but the
//! resource can reject it. [`FencedRegister`] is such a resource. [`violations`] checks the accesses that any resource
//! has accepted, including one that ignores fencing tokens.

use std::collections::BTreeMap;

/// A resource that stores a number and rejects accesses with a fencing token lower than an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FencedRegister {
    greatest: u64,
    value: u64,
}

/// The access was rejected: an access with a higher fencing token came first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("fencing token {fence} rejected: the resource has seen {greatest}")]
pub struct Rejected {
    /// The fencing token of the access.
    pub fence: u64,
    /// The highest fencing token before it.
    pub greatest: u64,
}

impl FencedRegister {
    /// Reads the number.
    ///
    /// # Errors
    /// [`Rejected`] if the resource has seen a higher fencing token.
    pub const fn read(&mut self, fence: u64) -> Result<u64, Rejected> {
        match self.admit(fence) {
            Ok(()) => Ok(self.value),
            Err(rejected) => Err(rejected),
        }
    }

    /// Writes the number.
    ///
    /// # Errors
    /// [`Rejected`] if the resource has seen a higher fencing token.
    pub const fn write(&mut self, fence: u64, value: u64) -> Result<(), Rejected> {
        match self.admit(fence) {
            Ok(()) => {
                self.value = value;
                Ok(())
            }
            Err(rejected) => Err(rejected),
        }
    }

    const fn admit(&mut self, fence: u64) -> Result<(), Rejected> {
        if fence < self.greatest {
            return Err(Rejected { fence, greatest: self.greatest });
        }
        self.greatest = fence;
        Ok(())
    }
}

/// An access to a resource protected by an exclusive lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The client.
    pub holder: u64,
    /// Its fencing token.
    pub fence: u64,
    /// Whether the resource accepted the access.
    pub accepted: bool,
}

/// A violation. Accesses are identified by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The resource accepted a stale holder after an access by the next holder.
    #[error("access #{access} with fencing token {fence} was accepted after {greatest}")]
    StaleAccepted {
        /// The index of the access.
        access: usize,
        /// The fencing token of the access.
        fence: u64,
        /// The highest fencing token before it.
        greatest: u64,
    },
    /// The resource rejected a holder although it had seen no higher fencing token.
    #[error(
        "access #{access} with fencing token {fence} was rejected, but the highest one before is {greatest}"
    )]
    CurrentRejected {
        /// The index of the access.
        access: usize,
        /// The fencing token of the access.
        fence: u64,
        /// The highest fencing token before it.
        greatest: u64,
    },
    /// Two holders used the same fencing token, which protects neither from the other.
    #[error("access #{access} by holder {second} has the fencing token {fence} of holder {first}")]
    SharedFence {
        /// The index of the second holder's access.
        access: usize,
        /// The fencing token.
        fence: u64,
        /// The first holder that used it.
        first: u64,
        /// The other holder that used it.
        second: u64,
    },
}

/// Checks the accesses to a resource, in the order in which it processed them, in O(n log n).
pub fn violations(accesses: &[Access]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut greatest = 0;
    let mut holders = BTreeMap::new();
    for (access, Access { holder, fence, accepted }) in accesses.iter().copied().enumerate() {
        if accepted && fence < greatest {
            violations.push(Violation::StaleAccepted { access, fence, greatest });
        } else if !accepted && fence >= greatest {
            violations.push(Violation::CurrentRejected { access, fence, greatest });
        }
        let first = *holders.entry(fence).or_insert(holder);
        if first != holder {
            violations.push(Violation::SharedFence { access, fence, first, second: holder });
        }
        if accepted {
            greatest = greatest.max(fence);
        }
    }
    violations
}
