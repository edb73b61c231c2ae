//! Leases: when one ends, its keys are deleted.
//!
//! Each lease has a deadline that is checked when its timer fires. A renewal only writes the time, so it is cheap: the timer
//! finds that it is too early, and is set again.

use bytes::Bytes;
use prost::Message as _;
use synod_proto::keyspace::v1::{
    GetLeaseRequest, GetLeaseResponse, GrantLeaseRequest, GrantLeaseResponse, ListLeasesRequest,
    ListLeasesResponse, RenewLeasesRequest, RenewLeasesResponse, RevokeLeaseRequest, RevokeLeaseResponse,
    record,
};
use synod_storage::state::Blob;
use synod_types::{LogTime, PastFeature, Reason};

use super::budget::Budget;
use super::history;
use super::interval::successor;
use super::long_write::{self, LongWrite};
use super::record::{Header, Lease};
use super::users::Access;
use super::write::{Writer, of_lease};
use crate::engine::apply::Apply;
use crate::engine::bounds;
use crate::engine::context::{Context, Failure, Outcome, View, decode};
use crate::engine::meter::Meter;
use crate::engine::query::Execute;
use crate::engine::timers::StoredTimer;
use crate::records::deadlines;
use crate::records::keys::{Record, Timer, subkey_number};
use crate::records::page::Page;

/// Longest TTL: 9 billion seconds, as in etcd.
const TTL_MAX_MS: u64 = 9_000_000_000_000;

/// Maximum number of leases that one request renews.
const RENEWALS_MAX: u64 = 10_000;

/// How long a lease that has expired waits for a long write before it is checked again.
const WAIT_MS: u64 = 500;

/// Before feature level 3: how many keys of an ended lease one command deletes. All replicas must use the same number.
const KEYS_AT_ONCE: usize = 10_000;

/// The work that one command spends on the keys of an ended lease. It is more than the usual share,
/// because etcd deletes all keys of a lease in one revision.
const WORK_AT_ONCE: u64 = 4 * Meter::SHARE;

/// A lease that has not ended.
pub(super) fn find(view: &View<'_>, id: i64) -> Outcome<Lease> {
    let found: Option<Lease> = view.read(Record::Holder, &id.to_be_bytes(), "lease")?;
    found.filter(|lease| !lease.has_ended).ok_or_else(|| {
        let message = format!("{id}, it has ended or never existed");
        Failure::because(Reason::LeaseNotFound, message)
    })
}

/// Stores a new lease, whose TTL starts now.
pub(super) fn create(contents: &mut Context<'_>, id: i64, ttl_ms: u64) -> Outcome<()> {
    bounds::duration("ttl_ms", ttl_ms, 1, TTL_MAX_MS)?;
    let now = contents.now();
    let timer = Some(deadlines::set(contents, now.plus_ms(ttl_ms), &id.to_be_bytes())?.into());
    let lease = Lease { ttl_ms, renewed_ms: now.get(), has_ended: false, timer };
    Ok(contents.write(Record::Holder, &id.to_be_bytes(), &lease)?)
}

/// Removes a lease if it exists, but not its keys.
pub(super) fn remove(contents: &mut Context<'_>, id: i64) -> Outcome<()> {
    let subkey = id.to_be_bytes();
    let lease: Option<Lease> = contents.view().read(Record::Holder, &subkey, "lease")?;
    if let Some(timer) = lease.and_then(|lease| lease.timer) {
        deadlines::cancel(contents, timer.timer(), &subkey)?;
    }
    Ok(contents.delete(Record::Holder, &subkey)?)
}

/// A stored lease for an export, unless it has ended.
pub(super) fn export(subkey: &[u8], stored: Blob) -> Outcome<Option<record::Lease>> {
    let lease: Lease = decode(stored, "lease")?;
    Ok(lease_id(subkey).filter(|_| !lease.has_ended).map(|id| record::Lease { id, ttl_ms: lease.ttl_ms }))
}

impl Apply for GrantLeaseRequest {
    type Response = GrantLeaseResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<GrantLeaseResponse> {
        bounds::duration("ttl_ms", self.ttl_ms, 1, TTL_MAX_MS)?;
        // An odd factor, so that different indexes give different IDs. They look random, because they are shared with clients
        // that choose their own.
        let chosen = context.environment.index.get().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 1;
        let mut id = if self.id == 0 { i64::try_from(chosen).unwrap_or_default().max(1) } else { self.id };
        // Another group can have chosen the same IDs for leases that were imported.
        let tries_next = self.id == 0 && !context.environment.replays_before(PastFeature::KeyspaceImport);
        let mut writer = Writer::new(Header::writable(&context.view())?, context);
        Access::of(&writer.view(), &writer.header, self.identity.as_ref())?;
        while writer.view().get(Record::Holder, &id.to_be_bytes())?.is_some() {
            if !tries_next {
                let message = format!("{id}, use another ID");
                return Err(Failure::because(Reason::LeaseExists, message));
            }
            id = id % i64::MAX + 1;
        }
        create(&mut writer.contents(), id, self.ttl_ms)?;
        Ok(GrantLeaseResponse { id, revision: writer.finish()? })
    }
}

impl Apply for RenewLeasesRequest {
    type Response = RenewLeasesResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RenewLeasesResponse> {
        bounds::count("ids", self.ids.len(), RENEWALS_MAX)?;
        let header = Header::writable(&context.view())?;
        let access = Access::of(&context.view(), &header, self.identity.as_ref())?;
        let mut contents = context.within(header.contents);
        let mut budget = Budget::default();
        self.ids.iter().try_for_each(|id| access.lease(&contents.view(), *id, Access::write, &mut budget))?;
        let mut ttls_ms = Vec::with_capacity(self.ids.len());
        for id in self.ids {
            match find(&contents.view(), id) {
                Ok(lease) => {
                    let renewed = Lease { renewed_ms: contents.now().get(), ..lease };
                    contents.write(Record::Holder, &id.to_be_bytes(), &renewed)?;
                    ttls_ms.push(lease.ttl_ms);
                }
                Err(Failure::Rejected(_)) => ttls_ms.push(0),
                Err(fault) => return Err(fault),
            }
        }
        Ok(RenewLeasesResponse { ttls_ms, revision: header.revision })
    }
}

impl Apply for RevokeLeaseRequest {
    type Response = RevokeLeaseResponse;

    fn apply(self, context: &mut Context<'_>) -> Outcome<RevokeLeaseResponse> {
        let mut writer = Writer::new(Header::writable(&context.view())?, context);
        let access = Access::of(&writer.view(), &writer.header, self.identity.as_ref())?;
        long_write::check_idle(&writer.header)?;
        access.lease(&writer.view(), self.id, Access::write, &mut Budget::default())?;
        let lease = find(&writer.view(), self.id)?;
        if let Some(timer) = lease.timer {
            deadlines::cancel(&mut writer.contents(), timer.timer(), &self.id.to_be_bytes())?;
        }
        if end(&mut writer, self.id, lease)? {
            return Ok(RevokeLeaseResponse { revision: writer.finish()? });
        }
        LongWrite::of_lease(self.id).begin(writer).map(|()| RevokeLeaseResponse::default())
    }
}

/// Deletes the keys of a lease, in their order, and then the lease. Returns false if a long write must continue.
fn end(writer: &mut Writer<'_, '_>, id: i64, lease: Lease) -> Outcome<bool> {
    if writer.view().environment.replays_before(PastFeature::LargeCommands) {
        return end_in_revisions(writer, id, lease).map(|()| true);
    }
    let is_done = delete_keys(writer, id)?;
    if !is_done {
        writer.contents().write(
            Record::Holder,
            &id.to_be_bytes(),
            &Lease { has_ended: true, timer: None, ..lease },
        )?;
    }
    Ok(is_done)
}

/// Deletes keys of a lease until the writer must pause, and the lease after the last one. Returns whether it has.
pub(super) fn delete_keys(writer: &mut Writer<'_, '_>, id: i64) -> Outcome<bool> {
    let mut from = Vec::new();
    loop {
        let Some(key) = keys(&writer.view(), id, &from).next().transpose()? else { break };
        if writer.must_pause() {
            return Ok(false);
        }
        if let Some(previous) = history::current(&writer.view(), &key)? {
            writer.delete(&previous)?;
        }
        from = successor(&key);
    }
    Ok(writer.contents().delete(Record::Holder, &id.to_be_bytes()).map(|()| true)?)
}

/// As [`end`], before feature level 3. If there are too many keys, a timer continues, with another revision.
fn end_in_revisions(writer: &mut Writer<'_, '_>, id: i64, lease: Lease) -> Outcome<()> {
    let keys: Vec<_> = keys(&writer.view(), id, &[]).take(KEYS_AT_ONCE).collect::<Outcome<_>>()?;
    let mut has_more = keys.len() == KEYS_AT_ONCE;
    for key in &keys {
        if writer.view().environment.meter.is_above(WORK_AT_ONCE) {
            has_more = true;
            break;
        }
        if let Some(previous) = history::current(&writer.view(), key)? {
            writer.delete(&previous)?;
        }
    }
    let (subkey, mut contents) = (id.to_be_bytes(), writer.contents());
    if !has_more {
        return Ok(contents.delete(Record::Holder, &subkey)?);
    }
    let now = contents.now();
    let timer = Some(deadlines::set(&mut contents, now, &subkey)?.into());
    Ok(contents.write(Record::Holder, &subkey, &Lease { has_ended: true, timer, ..lease })?)
}

/// The keys of a lease from `start` on.
pub(super) fn keys<'a>(
    view: &'a View<'_>,
    id: i64,
    start: &[u8],
) -> impl Iterator<Item = Outcome<Vec<u8>>> + use<'a> {
    view.scan_from(Record::Request, &of_lease(id, start)).map_while(move |pair| match pair {
        Ok((subkey, _)) => subkey.strip_prefix(&id.to_be_bytes()).map(|key| Ok(key.to_vec())),
        Err(fault) => Some(Err(fault.into())),
    })
}

/// Ends the next lease whose deadline has passed.
pub(super) fn timer_fired(context: &mut Context<'_>, fired: Timer) -> Outcome<()> {
    let mut writer = Writer::new(Header::read(&context.view())?, context);
    let Some((timer, subkey)) = deadlines::take_due(&mut writer.contents(), fired)? else { return Ok(()) };
    let lease: Option<Lease> = writer.view().read(Record::Holder, &subkey, "lease")?;
    let lease = lease.filter(|lease| lease.timer.map(StoredTimer::timer) == Some(timer));
    let (Some(lease), Some(id)) = (lease, lease_id(&subkey)) else { return Ok(()) };
    let deadline = lease.deadline(&writer.header, &writer.view())?;
    let (now, must_wait) = (writer.contents().now(), writer.header.unfinished_changes > 0);
    let is_due = lease.has_ended || deadline <= now;
    if is_due && !must_wait {
        if !end(&mut writer, id, lease)? {
            return LongWrite::of_lease(id).suspend(writer);
        }
    } else {
        let (mut contents, deadline) =
            (writer.contents(), if is_due { now.plus_ms(WAIT_MS) } else { deadline });
        let timer = Some(deadlines::set(&mut contents, deadline, &subkey)?.into());
        contents.write(Record::Holder, &subkey, &Lease { timer, ..lease })?;
    }
    writer.finish().map(drop)
}

fn lease_id(subkey: &[u8]) -> Option<i64> {
    subkey_number(subkey).map(u64::cast_signed)
}

impl Execute for GetLeaseRequest {
    type Response = GetLeaseResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<GetLeaseResponse> {
        let header = Header::readable(view)?;
        let access = Access::of(view, &header, self.identity.as_ref())?;
        let contents = view.within(header.contents);
        let lease = find(&contents, self.id)?;
        if !self.without_keys {
            long_write::check_idle(&header)?;
        }
        let LogTime(deadline_ms) = lease.deadline(&header, view)?;
        let start = if self.after_key.is_empty() { Vec::new() } else { successor(&self.after_key) };
        let mut page = Page::new(0);
        let keys = keys(&contents, self.id, &start).take(if self.without_keys { 0 } else { usize::MAX });
        for key in keys {
            let key = Bytes::from(key?);
            access.read(&key, &Bytes::new())?;
            let bytes = key.len();
            if !page.push(key, bytes) {
                break;
            }
        }
        Ok(GetLeaseResponse {
            ttl_ms: lease.ttl_ms,
            remaining_ms: deadline_ms.saturating_sub(view.environment.now.get()),
            keys: page.items,
            more: page.more,
            revision: header.revision,
        })
    }
}

impl Execute for ListLeasesRequest {
    type Response = ListLeasesResponse;

    fn execute(&self, view: &View<'_>) -> Outcome<ListLeasesResponse> {
        let header = Header::readable(view)?;
        let access = Access::of(view, &header, self.identity.as_ref())?;
        let contents = view.within(header.contents);
        let (mut page, mut budget) = (Page::new(0), Budget::default());
        // Negative IDs are stored after the positive ones.
        let first = successor(&self.after_id.to_be_bytes());
        for pair in contents.scan_from(Record::Holder, &first) {
            let (subkey, stored) = pair?;
            let lease: Lease = decode(stored, "lease")?;
            let Some(id) = lease_id(&subkey).filter(|_| !lease.has_ended) else { continue };
            access.lease(&contents, id, Access::read, &mut budget)?;
            if !page.push(id, lease.encoded_len()) {
                break;
            }
        }
        Ok(ListLeasesResponse { ids: page.items, more: page.more, revision: header.revision })
    }
}
