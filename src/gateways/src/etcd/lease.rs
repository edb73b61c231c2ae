//! The service `Lease`. Its TTLs are in seconds.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use synod_proto::etcd::etcdserverpb::lease_server::Lease;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1 as keyspace;
use synod_proto::primitive::v1::command::Operation as Write;
use synod_proto::primitive::v1::query::Operation as Read;
use synod_types::{ErrorCode, Index};
use tonic::{Code, Request, Response, Status, Streaming};

use super::caller::{Caller, Gateway};
use super::errors::{draining, etcd, status};
use super::kv::reserved;

/// Shortest TTL: a lease must survive an election. Shorter ones are raised.
const TTL_MIN_S: i64 = 2;

/// Longest TTL.
const TTL_MAX_S: i64 = 9_000_000_000;

/// How many renewals that are waiting on a stream are executed at once.
const RENEWALS_AT_ONCE: usize = 1_000;

/// How many leases a list reads at once.
const READS_AT_ONCE: usize = 128;

const fn seconds(ms: u64) -> i64 {
    // At most the longest TTL, so the cast is exact.
    ms.div_ceil(1_000) as i64
}

impl Caller {
    /// Creates a lease. `id` 0 lets the server choose the ID.
    pub(super) async fn grant(&self, id: i64, ttl_s: i64) -> Result<LeaseGrantResponse, Status> {
        if ttl_s > TTL_MAX_S {
            return Err(etcd(Code::OutOfRange, "too large lease TTL"));
        }
        let ttl_s = ttl_s.max(TTL_MIN_S);
        let ttl_ms = ttl_s.unsigned_abs() * 1_000;
        let grant =
            Write::KeyspaceGrantLease(keyspace::GrantLeaseRequest { id, ttl_ms, ..Default::default() });
        let keyspace::GrantLeaseResponse { id, revision } = self.write(grant).await?;
        let header = self.header(revision);
        Ok(LeaseGrantResponse { header, id, ttl: ttl_s, error: String::new() })
    }

    async fn renew(&self, ids: &[i64]) -> Result<Vec<Result<LeaseKeepAliveResponse, Status>>, Status> {
        let renew = keyspace::RenewLeasesRequest { ids: ids.to_vec(), ..Default::default() };
        let renewed = self.renewed().write(Write::KeyspaceRenewLeases(renew)).await?;
        let keyspace::RenewLeasesResponse { ttls_ms, revision } = renewed;
        let header = self.header(revision);
        let answer =
            |(id, ttl_ms): (&i64, u64)| LeaseKeepAliveResponse { header, id: *id, ttl: seconds(ttl_ms) };
        Ok(ids.iter().zip(ttls_ms).map(answer).map(Ok).collect())
    }

    /// The time until a lease expires and its ID, after this node has applied the index `seen`. 0 if it has ended since.
    async fn remaining_ms(self, id: i64, seen: Index) -> Result<(u64, i64), Status> {
        let get = keyspace::GetLeaseRequest { id, without_keys: true, ..Default::default() };
        match self.read_here::<keyspace::GetLeaseResponse>(Read::KeyspaceGetLease(get), seen).await {
            Ok(found) => Ok((found.remaining_ms, id)),
            Err(error) if error.code() == ErrorCode::NotFound => Ok((0, id)),
            Err(error) => Err(status(error)),
        }
    }

    /// Renews the leases of several requests.
    async fn keep_alive(
        &self,
        requests: Vec<Result<LeaseKeepAliveRequest, Status>>,
    ) -> Vec<Result<LeaseKeepAliveResponse, Status>> {
        let ids = requests.into_iter().map(|request| request.map(|it| it.id)).collect::<Result<Vec<_>, _>>();
        let ids = match self.wait_for_leader().await.and(ids) {
            Ok(ids) => ids,
            Err(status) => return vec![Err(status)],
        };
        match self.renew(&ids).await {
            // The user must not renew one of them. This must not end the others.
            Err(status) if status.code() == Code::PermissionDenied && ids.len() > 1 => {
                let mut responses = Vec::with_capacity(ids.len());
                for id in ids {
                    responses.extend(self.renew(&[id]).await.unwrap_or_else(|status| vec![Err(status)]));
                }
                // An error ends the stream, so it is the last one.
                responses.sort_by_key(Result::is_err);
                responses
            }
            renewed => renewed.unwrap_or_else(|status| vec![Err(status)]),
        }
    }
}

#[synod_proto::service]
impl Lease for Gateway {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let caller = self.caller(&request)?;
        let LeaseGrantRequest { ttl, id } = request.into_inner();
        caller.grant(id, ttl).await.map(Response::new)
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let caller = self.caller(&request)?;
        let revoke = keyspace::RevokeLeaseRequest { id: request.into_inner().id, ..Default::default() };
        let revoked: keyspace::RevokeLeaseResponse = caller.write(Write::KeyspaceRevokeLease(revoke)).await?;
        Ok(Response::new(LeaseRevokeResponse { header: caller.header(revoked.revision) }))
    }

    type LeaseKeepAliveStream = BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let caller = Arc::new(self.caller_without_leader(&request)?);
        // The replica on this node does not check the expiry. The client opens another stream, with a new grant.
        let requests = request.into_inner().take_until(caller.keyspace.expired());
        let batches = requests.take_until(self.primitives.until_closing()).ready_chunks(RENEWALS_AT_ONCE);
        let responses = batches.then(move |requests| {
            let caller = caller.clone();
            async move { caller.keep_alive(requests).await }
        });
        let node = self.primitives.clone();
        let end =
            stream::once(async move { if node.is_stopping() { vec![Err(draining())] } else { Vec::new() } });
        Ok(Response::new(responses.chain(end).flat_map(stream::iter).boxed()))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let caller = self.caller(&request)?.for_long_request();
        let LeaseTimeToLiveRequest { id, keys: with_keys } = request.into_inner();
        // The response needs a revision, also if the lease does not exist.
        let now = caller.transact(TxnRequest::default()).await?;
        let mut response = LeaseTimeToLiveResponse { id, ttl: -1, ..Default::default() };
        response.header = now.header;
        let (mut after_key, mut unread) = (bytes::Bytes::new(), None);
        loop {
            let get =
                keyspace::GetLeaseRequest { id, after_key, without_keys: !with_keys, ..Default::default() };
            let found = caller.read::<keyspace::GetLeaseResponse>(Read::KeyspaceGetLease(get)).await;
            let found = match found {
                Ok((found, _)) => found,
                Err(error) if error.code() == ErrorCode::NotFound => return Ok(reserved(response, unread)),
                Err(error) => return Err(status(error)),
            };
            response.granted_ttl = seconds(found.ttl_ms);
            // Rounded down, as in etcd: the lease lives at least this long.
            response.ttl = i64::try_from(found.remaining_ms / 1_000).unwrap_or(TTL_MAX_S);
            if !with_keys {
                return Ok(Response::new(response));
            }
            let bytes = found.keys.iter().map(|key| size_of_val(key) + key.len()).sum();
            self.primitives.reserve_page(&mut unread, bytes).map_err(status)?;
            response.keys.extend(found.keys);
            if !found.more {
                return Ok(reserved(response, unread));
            }
            after_key = response.keys.last().cloned().unwrap_or_default();
        }
    }

    /// Lists the leases in the order in which they expire.
    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let caller = self.caller(&request)?;
        let (mut leases, mut after_id, mut unread) = (Vec::new(), 0, None);
        loop {
            let list =
                Read::KeyspaceListLeases(keyspace::ListLeasesRequest { after_id, ..Default::default() });
            let (page, seen) =
                caller.renewed().read::<keyspace::ListLeasesResponse>(list).await.map_err(status)?;
            self.primitives.reserve_page(&mut unread, 4 * size_of_val(&*page.ids)).map_err(status)?;
            after_id = page.ids.last().copied().unwrap_or(after_id);
            let reads = stream::iter(page.ids).map(|id| caller.renewed().remaining_ms(id, seen));
            leases.extend(reads.buffer_unordered(READS_AT_ONCE).try_collect::<Vec<_>>().await?);
            if !page.more {
                leases.sort_unstable();
                let leases = leases.into_iter().map(|(_, id)| LeaseStatus { id }).collect();
                return Ok(reserved(
                    LeaseLeasesResponse { header: caller.header(page.revision), leases },
                    unread,
                ));
            }
        }
    }
}
