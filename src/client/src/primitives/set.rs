//! The set: distinct strings.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::event::Event as WireEvent;
use synod_proto::primitive::v1::options::OfType;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as List;
use synod_proto::set::v1 as wire;
use synod_proto::set::v1::event::Event as WireChange;
use synod_types::{Position, Version};

use super::listing::{self, Listed};
pub use super::options::TtlOptions as Options;
use super::span::{Span, wire_limit};
use super::versions::versioned;
use super::watch::{self, Watched};
use crate::error::Result;
use crate::events::{Events, Filter};
use crate::handle::declare::ttl;
use crate::handle::{Handle, decode, handle};

handle! {
    /// A replicated set of strings, spread over all partitions of the group. Elements have 1 to 4096 bytes by default.
    ///
    /// Operations on a single element are atomic. Operations on the whole set ([`Set::len`], [`Set::clear`],
    /// [`Set::elements`]) run separately on each partition, so they do not reflect a single point in time.
    ///
    /// ```
    /// # async fn example(group: synod_client::Group) -> synod_client::Result<()> {
    /// let seen = group.set("seen-messages");
    /// if seen.add("message-17").await? {
    ///     // This client is the first to process the message.
    /// }
    /// # Ok(())
    /// # }
    /// ```
    Set, Set
}

/// A change of a [`Set`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An element was added.
    Added {
        /// The element.
        element: String,
    },
    /// An element was removed, or its TTL expired.
    Removed {
        /// The element.
        element: String,
        /// Whether the TTL expired.
        expired: bool,
    },
}

versioned!(Set);

impl Set {
    /// Adds an element. Returns `true` if it was added and `false` if it already existed. The TTL of an existing
    /// element is replaced. Awaiting the result sends the write.
    pub fn add(&self, element: impl Into<String>) -> Add {
        let request = wire::AddRequest { element: element.into(), ..Default::default() };
        Add { handle: self.handle.clone(), request }
    }

    /// Removes an element. Returns whether it existed.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn remove(&self, element: impl Into<String>) -> Result<bool> {
        let request = wire::RemoveRequest { primitive: None, element: element.into() };
        let partition = self.handle.partition_of(&request.element);
        let remove = Write::SetRemove(request);
        let response: Option<wire::RemoveResponse> = self.handle.write_if_exists(partition, remove).await?;
        Ok(response.is_some_and(|response| response.removed))
    }

    /// Returns whether the set contains an element.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn contains(&self, element: impl Into<String>) -> Result<bool> {
        let request = wire::ContainsRequest { primitive: None, element: element.into() };
        let partition = self.handle.partition_of(&request.element);
        let contains = Read::SetContains(request);
        let response: Option<wire::ContainsResponse> = self.handle.read(partition, contains).await?;
        Ok(response.is_some_and(|response| response.contains))
    }

    /// Returns the number of elements.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn len(&self) -> Result<u64> {
        let len = || Read::SetLen(wire::LenRequest::default());
        self.handle.sum_of_reads(len, |response: wire::LenResponse| response.elements).await
    }

    /// Removes all elements and returns their number. Reads no longer return the elements, but if there are many, some
    /// of their events follow later. So a watch can report the removal of an element that its listing did not contain.
    ///
    /// # Errors
    /// See [`Error`](crate::Error). After an error, some partitions might already be cleared.
    pub async fn clear(&self) -> Result<u64> {
        let clear = || Write::SetClear(wire::ClearRequest::default());
        self.handle.sum_of_writes(clear, |response: wire::ClearResponse| response.removed).await
    }

    /// Streams all elements in ascending order. The stream ends after an error.
    pub fn elements(&self) -> BoxStream<'static, Result<String>> {
        self.elements_with_prefix("")
    }

    /// Streams all elements that start with `prefix` in ascending order. The stream ends after an error.
    pub fn elements_with_prefix(&self, prefix: impl Into<String>) -> BoxStream<'static, Result<String>> {
        listing::list(&self.handle, Span::from(..).prefix(prefix))
    }

    /// As [`Set::elements`], for the elements in a range such as `"a".."n"`, or in a [`Span`].
    pub fn elements_in(&self, range: impl Into<Span>) -> BoxStream<'static, Result<String>> {
        listing::list(&self.handle, range.into())
    }

    /// Returns the version of an element, which changes when it is added or its TTL is replaced, or 0 if it does not exist.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn version(&self, element: impl Into<String>) -> Result<Version> {
        super::versions::read(&self.handle, Read::SetVersion, element.into()).await
    }

    /// Creates the primitive with these options, or replaces its options.
    ///
    /// # Errors
    /// See [`Error`](crate::Error).
    pub async fn configure(&self, options: Options) -> Result<()> {
        self.handle.configure(OfType::Set(options.into_wire())).await
    }

    /// Subscribes to all changes from now on. See [`Events`] to filter them.
    pub fn events(&self) -> Events<Change> {
        Events::new(&self.handle, change)
    }

    /// Streams all elements, then every change, without a gap between them. Use it to keep a local copy; see
    /// [`Watched`]. The stream ends after an error.
    pub fn watch(&self) -> BoxStream<'static, Result<Watched<String, Change>>> {
        watch::watch(&self.handle, "", change)
    }
}

impl Events<Change> {
    /// Only changes of this element.
    pub fn element(self, element: impl Into<String>) -> Self {
        self.filter(Filter::Key(element.into()))
    }

    /// Only changes of elements that start with `prefix`.
    pub fn prefix(self, prefix: impl Into<String>) -> Self {
        self.filter(Filter::Prefix(prefix.into()))
    }
}

fn change(event: WireEvent) -> Option<Change> {
    let WireEvent::Set(wire::Event { element, event: Some(change) }) = event else { return None };
    Some(match change {
        WireChange::Added(wire::event::Added {}) => Change::Added { element },
        WireChange::Removed(wire::event::Removed { expired }) => Change::Removed { element, expired },
    })
}

impl Listed for String {
    fn key(&self) -> &str {
        self
    }

    fn list(Span { prefix, start, end, limit }: Span) -> List {
        List::SetList(wire::ListRequest {
            prefix,
            start,
            end,
            limit: wire_limit(limit),
            ..Default::default()
        })
    }

    fn read(chunk: Bytes) -> Result<(Vec<Self>, Position)> {
        let wire::ListResponse { elements, position } = decode(chunk)?;
        Ok((elements, Position(position)))
    }
}

ttl!("element": Add);

/// A pending [`Set::add`]. Awaiting it sends the write.
#[derive(Clone, Debug)]
#[must_use = "nothing is added until it is awaited"]
pub struct Add {
    handle: Handle,
    request: wire::AddRequest,
}

impl IntoFuture for Add {
    type Output = Result<bool>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        async move {
            let partition = self.handle.partition_of(&self.request.element);
            let response: wire::AddResponse =
                self.handle.write(partition, Write::SetAdd(self.request)).await?;
            Ok(response.added)
        }
        .boxed()
    }
}
