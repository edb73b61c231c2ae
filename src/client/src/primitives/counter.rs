//! The counter: a signed 64-bit integer.

use std::time::Duration;

use synod_proto::counter::v1 as wire;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;

pub use super::options::TtlOptions as Options;
use crate::error::Result;
use crate::events::Events;
use crate::handle::handle;

handle! {
    /// A signed 64-bit integer that all clients of the application share. It starts at 0.
    ///
    /// An operation that returns `Ok` has counted exactly once, even if the client had to send it several times. After
    /// an error, [`Error::may_have_happened`](crate::Error::may_have_happened) tells whether it might have counted.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let order_number = group.counter("orders").increment(1).await?;
    /// # Ok(())
    /// # }
    /// ```
    Counter, Counter
}

/// A change of a [`Counter`]. Writing the same number again is not a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The new number.
    pub value: i64,
    /// The previous number.
    pub previous: i64,
}

impl Counter {
    /// Returns the current number.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn get(&self) -> Result<i64> {
        let get = Read::CounterGet(wire::GetRequest::default());
        let response: Option<wire::GetResponse> = self.handle.read(self.handle.name_partition(), get).await?;
        Ok(response.unwrap_or_default().value)
    }

    /// Sets the number and returns the previous one.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn set(&self, value: i64) -> Result<i64> {
        let set = Write::CounterSet(wire::SetRequest { primitive: None, value });
        let response: wire::SetResponse = self.handle.write(self.handle.name_partition(), set).await?;
        Ok(response.previous)
    }

    /// Sets the number to `value` only if it is currently `expected`.
    ///
    /// # Errors
    /// [`ErrorCode::Conflict`](synod_types::ErrorCode::Conflict) if the current number is not `expected`. See also
    /// [`Error`](crate::Error).
    pub async fn compare_and_set(&self, expected: i64, value: i64) -> Result<()> {
        let update = Write::CounterUpdate(wire::UpdateRequest { primitive: None, expected, value });
        let _: wire::UpdateResponse = self.handle.write(self.handle.name_partition(), update).await?;
        Ok(())
    }

    /// Adds `delta`, which can be negative, and returns the new number.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the result overflows. See also [`Error`](crate::Error).
    pub async fn increment(&self, delta: i64) -> Result<i64> {
        self.add(delta, false).await
    }

    /// Internal: as [`Counter::increment`], but an overflow wraps around.
    #[doc(hidden)]
    pub async fn increment_wrapping(&self, delta: i64) -> Result<i64> {
        // Below feature level 6, the first attempt wraps around, and `wrap` would be rejected.
        match self.add(delta, false).await {
            Err(error) if error.is_overflow() => self.add(delta, true).await,
            result => result,
        }
    }

    async fn add(&self, delta: i64, wrap: bool) -> Result<i64> {
        let increment = Write::CounterIncrement(wire::IncrementRequest { primitive: None, delta, wrap });
        let response: wire::IncrementResponse =
            self.handle.write(self.handle.name_partition(), increment).await?;
        Ok(response.value)
    }

    /// Subtracts `delta`, which can be negative, and returns the new number.
    ///
    /// # Errors
    /// [`ErrorCode::Invalid`](synod_types::ErrorCode::Invalid) if the result overflows. See also [`Error`](crate::Error).
    pub async fn decrement(&self, delta: i64) -> Result<i64> {
        let decrement =
            Write::CounterDecrement(wire::DecrementRequest { primitive: None, delta, wrap: false });
        let response: wire::DecrementResponse =
            self.handle.write(self.handle.name_partition(), decrement).await?;
        Ok(response.value)
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Counter(options.into_wire())).await
    }

    /// Sets the number to 0 after this time, 1 millisecond to 10 years, or never. Other writes do not change the time. To
    /// count in repeated windows, for example for a rate limit, set a default TTL with [`Counter::configure`].
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn expire(&self, ttl: Option<Duration>) -> Result<()> {
        super::sketch::expire(&self.handle, Write::CounterExpire, ttl).await
    }

    /// Subscribes to all changes from now on.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, |event| match event {
            WireEvent::Counter(wire::Event { value, previous }) => Some(Change { value, previous }),
            _ => None,
        })
    }
}
