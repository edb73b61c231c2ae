//! Reads primitives of Atomix v4.

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use synod_client::Group;
use synod_proto::atomix_source;
use synod_proto::atomix_v4::counter::v1 as counter;
use synod_proto::atomix_v4::counter::v1::counter_client::CounterClient;
use synod_proto::atomix_v4::indexedmap::v1 as indexed_map;
use synod_proto::atomix_v4::indexedmap::v1::indexed_map_client::IndexedMapClient;
use synod_proto::atomix_v4::map::v1 as map;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::set::v1 as set;
use synod_proto::atomix_v4::set::v1::set_client::SetClient;
use synod_proto::atomix_v4::v1::PrimitiveId;
use synod_proto::atomix_v4::value::v1 as value;
use synod_proto::atomix_v4::value::v1::value_client::ValueClient;
use synod_types::PrimitiveKind;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};

use super::copying::{self, Copied, Item};
use crate::exit::{Exit, Failure};

/// Copy primitives from Atomix v4, and compare them with the copies.
///
/// Atomix cannot list its primitives, so name each of them. Stop the programs that write to them first. Times to live are not
/// copied, and the indexes of an indexed map start at 1 again. You can repeat the command.
#[derive(clap::Args)]
pub(super) struct Source {
    /// Address of the Atomix sidecar to read from.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:5678")]
    from: String,

    /// Name of a map to copy. You can repeat this option.
    #[arg(long = "map", value_name = "NAME")]
    maps: Vec<String>,

    /// Name of a set to copy. You can repeat this option.
    #[arg(long = "set", value_name = "NAME")]
    sets: Vec<String>,

    /// Name of a value to copy. You can repeat this option.
    #[arg(long = "value", value_name = "NAME")]
    values: Vec<String>,

    /// Name of a counter to copy. You can repeat this option.
    #[arg(long = "counter", value_name = "NAME")]
    counters: Vec<String>,

    /// Name of an indexed map to copy. You can repeat this option.
    #[arg(long = "indexed-map", value_name = "NAME")]
    indexed_maps: Vec<String>,
}

impl Source {
    pub(super) async fn copy(self, group: &Group) -> Result<Vec<Copied>, Failure> {
        let Self { from, maps, sets, values, counters, indexed_maps } = self;
        let endpoint = Endpoint::from_shared(format!("http://{from}"));
        let endpoint =
            endpoint.map_err(|_| Failure::usage(format!("invalid address \"{from}\": use HOST:PORT")))?;
        let channel = endpoint.connect_lazy();
        let named = [
            (PrimitiveKind::Map, maps),
            (PrimitiveKind::Set, sets),
            (PrimitiveKind::Value, values),
            (PrimitiveKind::Counter, counters),
            (PrimitiveKind::IndexedMap, indexed_maps),
        ];
        if named.iter().all(|(_, names)| names.is_empty()) {
            return Err(Failure::usage("nothing to copy: name primitives, for example with --map NAME"));
        }
        let mut copied = Vec::new();
        for (kind, names) in named {
            for name in names {
                let read = async || {
                    let items = read(channel.clone(), group, kind, &name)
                        .await
                        .map_err(|status| failure(&from, &status))?;
                    let from = from.clone();
                    Ok::<_, Failure>(items.map_err(move |status| failure(&from, &status)).boxed())
                };
                copied.push(copying::copy(group, kind, &name, read).await?);
            }
        }
        Ok(copied)
    }
}

fn failure(from: &str, status: &Status) -> Failure {
    let exit = match status.code() {
        Code::Unavailable => Exit::UNAVAILABLE,
        Code::PermissionDenied => Exit::FORBIDDEN,
        Code::FailedPrecondition => Exit::USAGE,
        _ => Exit::FAULT,
    };
    Failure::new(exit, format!("cannot read from Atomix at {from}: {}", status.message()))
}

/// Checks the response of a source that has opened a primitive. Without this, a copy of a group to itself would succeed.
fn check_source<R>(response: &Response<R>, group: &Group) -> Result<(), Status> {
    if !atomix_source::matches(response.metadata(), group.name(), group.application()) {
        return Ok(());
    }
    Err(Status::failed_precondition(
        "this is a Synod gateway of the group and application to copy to: use the address of an Atomix sidecar",
    ))
}

/// Opens a primitive, and lists its items.
async fn read(
    channel: Channel,
    group: &Group,
    kind: PrimitiveKind,
    name: &str,
) -> Result<BoxStream<'static, Result<Item, Status>>, Status> {
    let id = || Some(PrimitiveId { name: name.to_owned() });
    let tags = Vec::new();
    Ok(match kind {
        PrimitiveKind::Map => {
            let mut client = MapClient::new(channel);
            check_source(&client.create(map::CreateRequest { id: id(), tags }).await?, group)?;
            let entries = client.entries(map::EntriesRequest { id: id(), watch: false }).await?.into_inner();
            let item = |map::EntriesResponse { entry }| {
                let map::Entry { key, value } = entry.unwrap_or_default();
                Item::new(key, value.unwrap_or_default().value)
            };
            entries.map_ok(item).boxed()
        }
        PrimitiveKind::Set => {
            let mut client = SetClient::new(channel);
            check_source(&client.create(set::CreateRequest { id: id(), tags }).await?, group)?;
            let elements =
                client.elements(set::ElementsRequest { id: id(), watch: false }).await?.into_inner();
            let item = |set::ElementsResponse { element }| {
                Item::new(element.unwrap_or_default().value, Bytes::new())
            };
            elements.map_ok(item).boxed()
        }
        PrimitiveKind::Value => {
            let mut client = ValueClient::new(channel);
            check_source(&client.create(value::CreateRequest { id: id(), tags }).await?, group)?;
            match client.get(value::GetRequest { id: id() }).await {
                Err(status) if status.code() == Code::NotFound => stream::empty().boxed(),
                found => {
                    let value = found?.into_inner().value.unwrap_or_default().value;
                    stream::iter([Ok(Item::new(String::new(), value))]).boxed()
                }
            }
        }
        PrimitiveKind::Counter => {
            let mut client = CounterClient::new(channel);
            check_source(&client.create(counter::CreateRequest { id: id(), tags }).await?, group)?;
            let number = client.get(counter::GetRequest { id: id() }).await?.into_inner().value;
            stream::iter([Ok(Item::new(String::new(), number.to_string().into()))]).boxed()
        }
        _ => {
            let mut client = IndexedMapClient::new(channel);
            check_source(&client.create(indexed_map::CreateRequest { id: id(), tags }).await?, group)?;
            let request = indexed_map::EntriesRequest { id: id(), watch: false };
            let item = |(place, entry): (u64, Result<indexed_map::EntriesResponse, Status>)| {
                let indexed_map::Entry { key, value, .. } = entry?.entry.unwrap_or_default();
                Ok(Item::new(key, value.unwrap_or_default().value).at(place))
            };
            stream::iter(0..).zip(client.entries(request).await?.into_inner()).map(item).boxed()
        }
    })
}
