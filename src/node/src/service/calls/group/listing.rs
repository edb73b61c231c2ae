//! Listings that merge sorted sources: the partitions of a primitive, or keys of a multimap. Each source has one page in memory.

use std::collections::BTreeMap;

use futures::future::{ready, try_join_all};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use synod_proto::group::v1::combine_request::Operation;
use synod_proto::group::v1::{CombineRequest, CombineResponse, Cursor, ListRequest, ListResponse};
use synod_proto::map::v1::Entry;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_proto::primitive::v1::scan::Operation as Scan;
use synod_proto::primitive::v1::{KeysRequest, KeysResponse};
use synod_proto::{map, multimap, set};
use synod_types::PrimitiveKind;
use tonic::{Request, Status};

use super::{Answers, Whole as _, invalid, kind_of, not_for, read};
use crate::service::calls::{Target, UnaryService};
use crate::service::status;

/// Size from which on a response is complete.
const CHUNK_BYTES: usize = 64 << 10;

/// Maximum number of keys in a set operation.
const KEYS_MAX: usize = 128;

pub(super) async fn list(
    service: &UnaryService,
    request: Request<ListRequest>,
) -> Result<Answers<ListResponse>, Status> {
    let wanted = request.get_ref().clone();
    let target = request.target(service, kind_of(wanted.kind)?, wanted.primitive.clone())?;
    let parts = target.parts().map_err(status)?;
    let sources = try_join_all(parts.iter().map(|part| source(service, part, &wanted))).await?;
    let positions = parts.iter().zip(&sources).filter_map(|(part, source)| Some((part.partition, source.1?)));
    let mut cursor = Some(Cursor { positions: positions.collect() }).filter(|it| !it.positions.is_empty());
    let ListRequest { prefix, after, limit, .. } = wanted;
    let entries = merge(sources.into_iter().map(|source| source.0).collect())
        .map_ok(|(entry, _)| entry)
        .try_filter(move |entry| ready(entry.key != after))
        .try_take_while(move |entry| ready(Ok(entry.key.starts_with(&prefix))))
        .take(if limit == 0 { usize::MAX } else { limit as usize });
    Ok(chunks(entries.boxed()).map_ok(move |entries| ListResponse { entries, cursor: cursor.take() }).boxed())
}

/// The entries of one partition, and the position of their snapshot if they have one.
async fn source(
    service: &UnaryService,
    part: &Target,
    wanted: &ListRequest,
) -> Result<(Answers<Entry>, Option<u64>), Status> {
    let (prefix, end) = (wanted.prefix.clone(), wanted.end.clone());
    let start = [&wanted.start, &wanted.after, &prefix].into_iter().max().cloned().unwrap_or_default();
    // The key `after` can be one of them.
    let limit = if wanted.limit == 0 { 0 } else { wanted.limit.saturating_add(1) };
    let chunks = match part.kind {
        PrimitiveKind::Map => {
            let request = map::v1::ListRequest { prefix, start, end, limit, ..Default::default() };
            let chunks = service.scan::<map::v1::ListResponse>(part, Scan::MapList(request)).await?;
            chunks.map_ok(|chunk| (chunk.entries, chunk.position)).boxed()
        }
        PrimitiveKind::Set => {
            let request = set::v1::ListRequest { prefix, start, end, limit, ..Default::default() };
            let chunks = service.scan::<set::v1::ListResponse>(part, Scan::SetList(request)).await?;
            chunks.map_ok(|chunk| (entries(chunk.elements), chunk.position)).boxed()
        }
        kind @ (PrimitiveKind::MultiMap | PrimitiveKind::Hash) => {
            let query = if kind == PrimitiveKind::Hash { Read::HashKeys } else { Read::MultimapKeys };
            let page = move |after| {
                query(KeysRequest { after, start: start.clone(), end: end.clone(), ..Default::default() })
            };
            return Ok((pages(service, part, String::new(), page), None));
        }
        kind => return Err(not_for(kind, "map, set, multimap or hash")),
    };
    let (first, rest) = chunks.into_future().await;
    let (first, position) = first.transpose()?.unwrap_or_default();
    Ok((flatten(stream::iter([Ok(first)]).chain(rest.map_ok(|(entries, _)| entries))), Some(position)))
}

pub(super) async fn combine(
    service: &UnaryService,
    request: Request<CombineRequest>,
) -> Result<Answers<CombineResponse>, Status> {
    let (operation, CombineRequest { primitive, keys, after, .. }) =
        (request.get_ref().operation(), request.get_ref().clone());
    if operation == Operation::Unspecified || keys.len() > KEYS_MAX {
        return Err(invalid(format!("name the operation, and at most {KEYS_MAX} keys")));
    }
    let target = request.target(service, PrimitiveKind::MultiMap, primitive)?.checked().await?;
    let mut sources = Vec::new();
    for key in keys {
        let part = target.at_key(&key).map_err(status)?;
        let page = move |after| {
            Read::MultimapGet(multimap::v1::GetRequest { key: key.clone(), after, ..Default::default() })
        };
        sources.push(pages(service, &part, after.clone(), page));
    }
    let all = sources.len();
    let selected = merge(sources).try_filter_map(move |(entry, found_in)| {
        let is_selected = match operation {
            Operation::Intersection => found_in.len() == all,
            Operation::Difference => found_in == [0],
            _ => true,
        };
        ready(Ok(is_selected.then_some(entry)))
    });
    let values = |entries: Vec<Entry>| entries.into_iter().map(|entry| entry.key).collect();
    Ok(chunks(selected.boxed()).map_ok(move |entries| CombineResponse { values: values(entries) }).boxed())
}

fn entries(keys: Vec<String>) -> Vec<Entry> {
    keys.into_iter().map(|key| Entry { key, ..Entry::default() }).collect()
}

fn flatten(pages: impl Stream<Item = Result<Vec<Entry>, Status>> + Send + 'static) -> Answers<Entry> {
    pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed()
}

/// The keys or values of a query with pages. A page of a multimap's values has the encoding of a page of keys.
fn pages(
    service: &UnaryService,
    part: &Target,
    after: String,
    page: impl Fn(String) -> Read + Send + 'static,
) -> Answers<Entry> {
    let (service, part) = (service.clone(), part.clone());
    flatten(stream::try_unfold(Some(after), move |after| {
        let (service, part, query) = (service.clone(), part.clone(), after.map(&page));
        async move {
            let Some(query) = query else { return Ok(None) };
            let KeysResponse { keys, more } = read(&service, &part, query).await?;
            let next = keys.last().filter(|_| more).cloned();
            Ok(Some((entries(keys), next)))
        }
    }))
}

/// Each key of the sources once and in order, with the numbers of the sources that have it.
fn merge(sources: Vec<Answers<Entry>>) -> impl Stream<Item = Result<(Entry, Vec<usize>), Status>> + Send {
    let used = (0..sources.len()).collect::<Vec<_>>();
    let heads = BTreeMap::<String, (Entry, Vec<usize>)>::new();
    stream::try_unfold((sources, used, heads), |(mut sources, used, mut heads)| async move {
        for number in used {
            if let Some(source) = sources.get_mut(number)
                && let Some(entry) = source.try_next().await?
            {
                heads.entry(entry.key.clone()).or_insert_with(|| (entry, Vec::new())).1.push(number);
            }
        }
        Ok(heads
            .pop_first()
            .map(|(_, (entry, found_in))| ((entry, found_in.clone()), (sources, found_in, heads))))
    })
}

/// The entries in at least one chunk.
fn chunks(entries: Answers<Entry>) -> impl Stream<Item = Result<Vec<Entry>, Status>> + Send {
    stream::try_unfold(Some(entries), |entries| async {
        let Some(mut entries) = entries else { return Ok(None) };
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while let Some(entry) = entries.try_next().await? {
            bytes += entry.encoded_len();
            chunk.push(entry);
            if bytes >= CHUNK_BYTES {
                return Ok(Some((chunk, Some(entries))));
            }
        }
        Ok(Some((chunk, None)))
    })
}
