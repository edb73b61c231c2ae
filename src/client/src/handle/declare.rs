//! Macros for what the handles of all primitive types share, and for options that several writes have.

/// Declares a handle type with the methods that all handles have.
macro_rules! handle {
    ($(#[$doc:meta])* $name:ident, $kind:ident $({ $option:ident: $type:ty = $default:expr })?) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $name {
            pub(crate) handle: $crate::handle::Handle,
            $($option: $type,)?
        }

        impl $name {
            pub(crate) fn new(group: &$crate::Group, name: String) -> Self {
                let kind = synod_types::PrimitiveKind::$kind;
                Self { handle: $crate::handle::Handle::new(group, kind, name), $($option: $default,)? }
            }

            /// Requires that the primitive exists. Operations on this handle fail with
            /// [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) instead of creating it.
            #[must_use]
            pub const fn existing(mut self) -> Self {
                self.handle.must_exist = true;
                self
            }

            /// Writes through this handle fail with [`ErrorCode::NotHeld`](synod_types::ErrorCode::NotHeld) if a later
            /// holder of the same lock has written to this primitive. So a client that has lost the lock without noticing
            /// cannot overwrite newer data.
            ///
            /// The lock itself is not checked: an old token is accepted until a write with a newer one has succeeded on the
            /// same partition of this primitive. So a new holder calls [`ensure`](Self::ensure) before it relies on a read.
            /// Writes without a token are never rejected, and deleting the primitive forgets the tokens.
            /// If more than 3,000 locks guard the primitive, a write can also fail unless it comes from the latest holder of its lock.
            ///
            /// A write that finds nothing to change also records its token, and creates the primitive for that.
            #[must_use]
            pub fn if_fence(mut self, guard: &$crate::lock::Guard) -> Self {
                self.handle.guard = Some(guard.token());
                self
            }

            /// As [`if_fence`](Self::if_fence), for a lock that another process has acquired, such as the one that started this
            /// program.
            #[must_use]
            pub fn if_fence_of(mut self, lock: &$crate::Lock, fence: synod_types::Fence) -> Self {
                self.handle.guard = Some(lock.handle.guard_of(fence));
                self
            }

            /// As [`if_fence`](Self::if_fence), for the term of a leader.
            #[must_use]
            pub fn if_term(self, election: &$crate::Election, term: synod_types::Fence) -> Self {
                self.if_fence_of(&election.handle.group.lock(election.name()), term)
            }

            /// Sets the consistency of reads through this handle [default: linearizable].
            #[must_use]
            pub const fn consistency(mut self, consistency: $crate::Consistency) -> Self {
                self.handle.consistency = consistency;
                self
            }

            /// Sets how long an operation through this handle retries before it fails [default: the request timeout of
            /// the client].
            #[must_use]
            pub const fn request_timeout(mut self, timeout: std::time::Duration) -> Self {
                self.handle.timeout = timeout;
                self
            }

            /// The name of the primitive.
            pub fn name(&self) -> &str {
                self.handle.name()
            }

            /// The options that were stored last, or `None` if the primitive was never configured.
            ///
            /// # Errors
            /// See [`Error`](crate::Error).
            pub async fn stored_options(&self) -> $crate::Result<Option<$crate::controller::Options>> {
                self.handle.stored_options().await
            }

            /// Lets `configure` through this handle fail with [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) unless the
            /// primitive still has these [stored options](Self::stored_options). Below feature level 6, they are not checked.
            #[must_use]
            pub fn if_options(mut self, stored: Option<$crate::controller::Options>) -> Self {
                let expected = synod_proto::primitive::v1::ExpectedOptions { primitive: stored, consumer: None };
                self.handle = self.handle.expecting_options(Some(expected));
                self
            }

            /// Creates the primitive if it does not exist, until it is deleted.
            ///
            /// Optional: the first write does this too. A lock, election or value that was created by a write
            /// disappears when it is no longer in use.
            ///
            /// With a [fencing token](Self::if_fence), all partitions of the primitive reject older tokens afterwards.
            ///
            /// # Errors
            /// [`ErrorCode::Forbidden`](synod_types::ErrorCode::Forbidden) if the name belongs to another primitive
            /// type. [`ErrorCode::NotFound`](synod_types::ErrorCode::NotFound) if the handle requires an existing
            /// primitive and there is none.
            pub async fn ensure(&self) -> $crate::Result<()> {
                self.handle.ensure().await
            }
        }
    };
}
pub(crate) use handle;

/// Adds the option `ttl` to pending writes. `$what` is what the write stores.
macro_rules! ttl {
    ($what:literal: $($write:ident),+) => {$(
        impl $write {
            #[doc = concat!("Removes the ", $what, " after this time: 1 millisecond to 10 years [default: as in the options, or never].")]
            /// Each later write replaces the TTL, unless it asks to keep it.
            pub fn ttl(mut self, ttl: std::time::Duration) -> Self {
                self.request.ttl_ms = Some($crate::clock::millis(ttl));
                self
            }
        }
    )+};
}
pub(crate) use ttl;
