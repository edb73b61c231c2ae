//! Options, size, TTLs and deletion of whole primitives.

use futures::future::try_join_all;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use synod_proto::group::v1::{
    ClearResponse, ConfigureRequest, ConfigureResponse, DeleteResponse, GetOptionsResponse, LenResponse,
    ListPrimitivesRequest, ListPrimitivesResponse, TtlRequest, WholeRequest,
};
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::{
    self as primitive, Create, CreateResponse, Delete, Describe, DescribeResponse, Query, StatsResponse,
    TtlResponse,
};
use synod_proto::session::v1::{Consistency, Query as SessionQuery, request};
use synod_proto::types::v1::Error as WireError;
use synod_types::{Application, Error, ErrorCode, PrimitiveKind};
use tonic::{Request, Status};

use super::{Answers, Whole as _, kind_of, not_for, partial, read, write_all};
use crate::service::calls::{RequestId, Target, UnaryService, decode_reply};
use crate::service::group_client::Retry;
use crate::service::status;

const KEYED: &str = "map, set, multimap or hash";

fn target_of(service: &UnaryService, request: &Request<WholeRequest>) -> Result<Target, Status> {
    request.target(service, kind_of(request.get_ref().kind)?, request.get_ref().primitive.clone())
}

fn id_of<T>(request: &Request<T>) -> Result<RequestId, Status> {
    RequestId::of(request).and_then(RequestId::for_any_partition).map_err(status)
}

/// Fails if a partition has ended the session of a write to all of them. Nothing has changed then, so the client can start a new one.
async fn check_session(target: &Target, id: RequestId) -> Result<(), Status> {
    let Some(check) = id.check().filter(|_| target.is_keyed()) else { return Ok(()) };
    let parts = target.parts().map_err(status)?;
    try_join_all(parts.iter().map(|part| part.client.call(part.partition, check.clone(), Retry::Always)))
        .await?;
    Ok(())
}

/// The parts of a primitive on other partitions than that of its name.
fn others(target: &Target) -> Result<Vec<Target>, Status> {
    let mut parts = target.parts().map_err(status)?;
    parts.retain(|part| part.partition != target.name_partition);
    Ok(parts)
}

/// Lists each primitive as the partition of its name describes it, or each part with its usage.
pub(super) fn list(
    service: &UnaryService,
    request: &Request<ListPrimitivesRequest>,
) -> Result<Answers<ListPrimitivesResponse>, Status> {
    let (client, partitions) = request.group(service, &request.get_ref().group)?;
    let slots = service.host.placement(client.group()).map_err(status)?;
    let application = match request.get_ref().application.as_str() {
        "" => Application::default(),
        name => Application::new(name).map_err(status)?,
    };
    let with_usage = request.get_ref().with_usage;
    let pages = stream::try_unfold((0, 0), move |(partition, page)| {
        let (client, slots) = (client.with_new_deadline(), slots.clone());
        let describe =
            Describe { application: application.as_str().to_owned(), name: String::new(), page, with_usage };
        async move {
            if partition == partitions {
                return Ok(None);
            }
            let query = Query { operation: Some(Read::Describe(describe)), ..Query::default() };
            let query = SessionQuery {
                consistency: Consistency::Linearizable.into(),
                seen_index: 0,
                query: query.encode_to_vec().into(),
            };
            let reply = client.call(partition, request::Body::Query(query), Retry::Always).await?;
            let DescribeResponse { mut primitives, next_page } = decode_reply(reply).map_err(status)?;
            primitives.retain(|it| with_usage || slots.partition_of(it.name.as_bytes()).get() == partition);
            let next = if next_page > page { (partition, next_page) } else { (partition + 1, 0) };
            Ok(Some((ListPrimitivesResponse { primitives }, next)))
        }
    });
    Ok(pages.boxed())
}

/// The partition of the name comes first: it rejects invalid options, and a name of another type. Each partition keeps its own options
/// and fencing tokens.
pub(super) async fn configure(
    service: &UnaryService,
    request: Request<ConfigureRequest>,
) -> Result<ConfigureResponse, Status> {
    let (id, ConfigureRequest { primitive, kind, options }) = (id_of(&request)?, request.get_ref().clone());
    let target = request.target(service, kind_of(kind)?, primitive)?.checked().await?;
    let others = if options.is_some() || target.is_guarded() { others(&target)? } else { Vec::new() };
    if !others.is_empty() {
        check_session(&target, id).await?;
    }
    let create = Write::Create(Create { options, ..target.description() });
    let CreateResponse { created } =
        decode_reply(target.propose(id, create.clone()).await?).map_err(status)?;
    write_all(others.iter().map(|part| part.propose(id, create.clone()))).await.map_err(partial)?;
    Ok(ConfigureResponse { created })
}

pub(super) async fn options(
    service: &UnaryService,
    request: Request<WholeRequest>,
) -> Result<GetOptionsResponse, Status> {
    let target = target_of(service, &request)?;
    let described: DescribeResponse = decode_reply(target.check().await?.0).map_err(status)?;
    let found = described.primitives.into_iter().next().ok_or_else(|| {
        status(Error::new(
            ErrorCode::NotFound,
            format!("{} {:?} not found", target.kind, target.description().name),
        ))
    })?;
    Ok(GetOptionsResponse { options: found.options })
}

/// The partition of the name comes last: the primitive exists for as long as it knows it.
pub(super) async fn delete(
    service: &UnaryService,
    request: Request<WholeRequest>,
) -> Result<DeleteResponse, Status> {
    let (id, target) = (id_of(&request)?, target_of(service, &request)?);
    check_session(&target, id).await?;
    let delete = async |part: &Target| -> Result<bool, WireError> {
        let reply = part.propose(id, Write::Delete(Delete {})).await?;
        Ok(decode_reply::<primitive::DeleteResponse>(reply)?.deleted)
    };
    let elsewhere =
        write_all(others(&target)?.iter().map(&delete).collect::<Vec<_>>()).await?.contains(&true);
    let deleted = delete(&target).await.map_err(|error| if elsewhere { partial(error) } else { error })?;
    Ok(DeleteResponse { deleted: deleted || elsewhere })
}

pub(super) async fn len(
    service: &UnaryService,
    request: Request<WholeRequest>,
) -> Result<LenResponse, Status> {
    let target = target_of(service, &request)?;
    let query = match target.kind {
        PrimitiveKind::Map => Read::MapLen(Default::default()),
        PrimitiveKind::Set => Read::SetLen(Default::default()),
        PrimitiveKind::MultiMap => Read::MultimapLen(Default::default()),
        PrimitiveKind::Hash => Read::HashLen(Default::default()),
        kind => return Err(not_for(kind, KEYED)),
    };
    // All these responses have the same encoding.
    let parts = target.parts().map_err(status)?;
    let lens =
        try_join_all(parts.iter().map(|part| read::<LenResponse>(service, part, query.clone()))).await?;
    Ok(LenResponse { len: lens.iter().map(|part| part.len).sum() })
}

pub(super) async fn clear(
    service: &UnaryService,
    request: Request<WholeRequest>,
) -> Result<ClearResponse, Status> {
    let (id, target) = (id_of(&request)?, target_of(service, &request)?);
    let command = match target.kind {
        PrimitiveKind::Map => Write::MapClear(Default::default()),
        PrimitiveKind::Set => Write::SetClear(Default::default()),
        PrimitiveKind::MultiMap => Write::MultimapClear(Default::default()),
        PrimitiveKind::Hash => Write::HashClear(Default::default()),
        kind => return Err(not_for(kind, KEYED)),
    };
    // Fails before any change if the name belongs to another type, or the primitive must exist.
    target.check().await?;
    check_session(&target, id).await?;
    let parts = target.parts().map_err(status)?;
    let replies = write_all(parts.iter().map(|part| service.write_to(part, id, command.clone()))).await?;
    // All these responses have the same encoding.
    let removed =
        replies.into_iter().map(|reply| decode_reply(reply).map(|part: ClearResponse| part.removed));
    Ok(ClearResponse { removed: removed.sum::<Result<_, _>>().map_err(status)? })
}

/// Asks each part of the primitive for all keys.
pub(super) async fn ttl(service: &UnaryService, request: Request<TtlRequest>) -> Result<TtlResponse, Status> {
    let TtlRequest { primitive, kind, ttl } = request.get_ref().clone();
    let (target, wanted) = (request.target(service, kind_of(kind)?, primitive)?, ttl.unwrap_or_default());
    let (parts, query) = (target.parts().map_err(status)?, Read::Ttl(wanted));
    let parts =
        try_join_all(parts.iter().map(|part| read::<TtlResponse>(service, part, query.clone()))).await?;
    Ok(TtlResponse { ttls: parts.into_iter().flat_map(|part| part.ttls).collect() })
}

pub(super) async fn stats(
    service: &UnaryService,
    request: Request<WholeRequest>,
) -> Result<StatsResponse, Status> {
    let target = target_of(service, &request)?;
    let query = match target.kind {
        PrimitiveKind::Map => Read::MapStats(Default::default()),
        PrimitiveKind::Hash => Read::HashStats(Default::default()),
        kind => return Err(not_for(kind, "map or hash")),
    };
    let parts = target.parts().map_err(status)?;
    let parts =
        try_join_all(parts.iter().map(|part| read::<StatsResponse>(service, part, query.clone()))).await?;
    let sum = |number: fn(&StatsResponse) -> u64| parts.iter().map(number).sum();
    Ok(StatsResponse {
        entries: sum(|it| it.entries),
        bytes: sum(|it| it.bytes),
        hits: sum(|it| it.hits),
        misses: sum(|it| it.misses),
        evictions: sum(|it| it.evictions),
        expirations: sum(|it| it.expirations),
    })
}
