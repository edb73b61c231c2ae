//! Deletion of a lock.

use prost::Message;
use synod_proto::lock::v1::event::{Event as EventKind, GaveUp, Lost, Reason};

use super::record::{Header, Holder, Request, Share, Waiter};
use super::timer::Purpose;
use crate::engine::context::{Context, Outcome};
use crate::records::keys::Record;

/// Deletes the lock. All holders lose it, all waiting requests end, and none is granted.
pub(super) fn delete(context: &mut Context<'_>) -> Outcome<()> {
    let reason = Reason::Forced.into();
    let holders: Vec<(u64, Holder)> = all(context, Record::Holder)?;
    for (fence, holder) in holders {
        context.delete(Record::Holder, &fence.to_be_bytes())?;
        let session = holder.session();
        for Share { request_id, lease, .. } in holder.shares {
            if let Some(lease) = lease {
                context.cancel_timer(lease.timer(), &Purpose::Lease(&request_id).encode())?;
            }
            context.remove_ownership(session, request_id.as_bytes())?;
            Request::delete(context, &request_id)?;
            super::emit(context, request_id, EventKind::Lost(Lost { fence, reason }));
        }
    }
    let waiters: Vec<(u64, Waiter)> = all(context, Record::Queue)?;
    for (place, waiter) in waiters {
        if let Some(wait) = waiter.wait {
            context.cancel_timer(wait.timer(), &Purpose::Wait(place).encode())?;
        }
        context.delete(Record::Queue, &place.to_be_bytes())?;
        context.remove_ownership(waiter.session(), waiter.request_id.as_bytes())?;
        Request::delete(context, &waiter.request_id)?;
        super::emit(context, waiter.request_id, EventKind::GaveUp(GaveUp { reason }));
    }
    if let Some(delay) = Header::read(&context.view())?.delay {
        context.cancel_timer(delay.timer(), &Purpose::Delay.encode())?;
    }
    Ok(context.delete(Record::Header, b"")?)
}

fn all<M: Message + Default>(context: &Context<'_>, record: Record) -> Outcome<Vec<(u64, M)>> {
    context.view().numbered(record, "lock record").collect()
}
