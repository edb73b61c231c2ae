//! Reads, keep-alives and watches: checked, queued until the state is recent enough, and served.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_primitives as primitives;
use synod_proto::primitive::v1::Scan;
use synod_proto::session::v1::{self as session, Consistency, Watching, reply};
use synod_proto::types::v1::Error as WireError;
use synod_proto::{REQUEST_PARTS_MAX, decode_request};
use synod_protocol::Role;
use synod_storage::state::Fault;
use synod_types::{
    Error, ErrorCode, FeatureLevel, Index, Position, PrimitiveId, PrimitiveKind, Reason, SessionId,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::event::{ClientId, Effect, Options, Tag};
use crate::leader::expiry::Renewal;
use crate::reads::turns::Application;
use crate::reads::usage::user_share;
use crate::reads::watches::{Delivery, Filter, Keys, compacted};
use crate::reads::{LARGE_BYTES_MAX, Read, Waiting};
use crate::replica::requests::{check_length, exhausted};
use crate::replica::{Replica, placement};

/// Maximum size of an encoded scan, in addition to its keys.
const READ_OVERHEAD_BYTES: u64 = 1_024;

/// Maximum length of the names by which watches can filter, such as the request IDs of a lock.
const NAME_BYTES_MAX: u64 = 255;

/// Beyond the limits of reads, one more part in this number is reserved for applications whose reads do not wait.
const READ_RESERVE_SHARE: usize = 8;

/// Watches have such a reserve, too. It is for applications with less than one part in this number of their limit.
const FEW_WATCHES_SHARE: usize = 64;

impl Replica {
    pub(super) fn queue_keep_alive(
        &mut self,
        client: ClientId,
        tag: Tag,
        session: SessionId,
    ) -> Result<(), Error> {
        let user = self.callers.user_of(client);
        let waiting = Waiting { client, user, tag, bytes: 0, read: Read::KeepAlive(session) };
        // A deposed leader must not extend a session that its successor can expire.
        self.queue_read(Consistency::Linearizable as i32, 0, waiting)
    }

    pub(super) fn queue_query(
        &mut self,
        client: ClientId,
        tag: Tag,
        query: session::Query,
    ) -> Result<(), Error> {
        let (decoded, bytes) = decode(query.query, "query", self.query_bytes_max())?;
        placement::check_query(&self.machine, &decoded)?;
        let user = self.callers.user_of(client);
        let waiting = Waiting { client, user, tag, bytes, read: Read::Query(Box::new(decoded)) };
        self.queue_read(query.consistency, query.seen_index, waiting)
    }

    pub(super) fn queue_scan(
        &mut self,
        client: ClientId,
        tag: Tag,
        scan: session::Scan,
    ) -> Result<(), Error> {
        let (decoded, bytes) = self.decode_scan(scan.scan)?;
        let user = self.callers.user_of(client);
        let waiting = Waiting { client, user, tag, bytes, read: Read::Scan(Box::new(decoded)) };
        self.queue_read(scan.consistency, scan.seen_index, waiting)
    }

    fn queue_read(&mut self, consistency: i32, seen_index: u64, waiting: Waiting) -> Result<(), Error> {
        let Options { reads_in_flight_max, client_reads_in_flight_max, .. } = self.options;
        let in_flight = self.reads.in_flight(&waiting);
        let exceeded = |[total_max, client_max]: [usize; 2]| {
            if in_flight.total() >= total_max {
                Some(("reads", total_max))
            } else if in_flight.exceeds_share(waiting.user, 1, total_max) {
                Some(("reads of this user", user_share(total_max)))
            } else {
                let is_full = in_flight.of_client(waiting.client) >= client_max;
                is_full.then_some(("reads of this client", client_max))
            }
        };
        let seen = Index(seen_index);
        let is_ahead = seen > self.machine.applied().index;
        let limits = [reads_in_flight_max, client_reads_in_flight_max];
        if let Some((what, limit)) = exceeded(limits) {
            // A node forwards the reads of all applications as one client. Reads that wait for an index are no backlog, but can
            // stay long, so they get half of the reserve.
            let share = if is_ahead { 2 * READ_RESERVE_SHARE } else { READ_RESERVE_SHARE };
            let has_reserve = exceeded(limits.map(|max| max.saturating_add(max / share))).is_none();
            let is_bystander = |application| self.reads.has_backlog_only_of_others(application);
            if !(has_reserve && self.application_of(&waiting).is_some_and(is_bystander)) {
                return Err(exhausted(what, limit));
            }
        }
        if !self.reads.fits(&waiting, is_ahead) {
            return Err(exhausted("bytes of reads", LARGE_BYTES_MAX));
        }
        match Consistency::try_from(consistency) {
            Ok(Consistency::Sequential)
                if is_ahead && self.reads.waiting_for_index() >= reads_in_flight_max.div_ceil(2) =>
            {
                return Err(exhausted("reads that wait for an index", reads_in_flight_max.div_ceil(2)));
            }
            Ok(Consistency::Sequential) => self.reads.push_sequential(seen, waiting),
            Ok(_) if self.protocol.leadership().role != Role::Leader => return Err(self.not_leader()),
            Ok(_) => {
                self.check_not_stuck()?;
                self.reads.push_linearizable(waiting);
            }
            Err(_) => {
                let message =
                    format!("unknown consistency {consistency}: use linearizable (1) or sequential (2)");
                return Err(Error::new(ErrorCode::Invalid, message));
            }
        }
        Ok(())
    }

    /// A scan of a keyspace can be a transaction, and so as large as a query.
    fn decode_scan(&self, scan: Bytes) -> Result<(Scan, usize), Error> {
        let (decoded, bytes) = decode::<Scan>(scan, "scan", self.query_bytes_max())?;
        if decoded.operation.as_ref().and_then(|operation| operation.kind()) != Some(PrimitiveKind::Keyspace)
        {
            check_length("scan", bytes, self.scan_bytes_max())?;
        }
        Ok((decoded, bytes))
    }

    /// A listing contains at most the two keys of a range.
    fn scan_bytes_max(&self) -> u64 {
        self.machine.configuration().limits.key_bytes.saturating_mul(2).saturating_add(READ_OVERHEAD_BYTES)
    }

    /// A query can name as many items as a write, if it fits into the memory for the reads of one user.
    fn query_bytes_max(&self) -> u64 {
        let request_bytes = self.machine.configuration().limits.request_bytes;
        request_bytes.min(user_share(LARGE_BYTES_MAX) as u64).max(self.scan_bytes_max())
    }

    pub(super) fn queue_watch(
        &mut self,
        client: ClientId,
        tag: Tag,
        watch: session::Watch,
    ) -> Result<(), Error> {
        if self.watches.contains((client, tag)) {
            return Err(Error::new(
                ErrorCode::Invalid,
                format!("tag {tag} is already used by another watch"),
            ));
        }
        let user = self.callers.user_of(client);
        let key_bytes_max = self.machine.configuration().limits.key_bytes.max(NAME_BYTES_MAX);
        if let Some(session::watch::Filter::Key(key) | session::watch::Filter::Prefix(key)) = &watch.filter {
            check_length("filter", key.len(), key_bytes_max)?;
        }
        let primitive = PrimitiveId(watch.primitive);
        placement::check_watch(&self.machine, primitive, &watch)?;
        // Without a copy, the watch would keep the whole frame of its request in memory.
        let keys = match watch.filter {
            None => Keys::All,
            Some(session::watch::Filter::Key(key)) => Keys::Exactly(Bytes::copy_from_slice(&key)),
            Some(session::watch::Filter::Prefix(prefix)) => Keys::Prefix(Bytes::copy_from_slice(&prefix)),
        };
        if watch.description.as_ref().is_some_and(|named| !placement::is_hash_of(primitive, named)) {
            let message = "the primitive ID is not the hash of application, type and name";
            return Err(Error::new(ErrorCode::UnknownPrimitive, message));
        }
        let application = watch.description.map(|named| named.application);
        let bytes = keys.bytes() + application.as_ref().map_or(0, String::len);
        let filter = Filter { primitive, keys };
        let read = Read::Watch(filter, Position(watch.after_position), application);
        let waiting = Waiting { client, user, tag, bytes, read };
        self.check_room_for_watch(&waiting)?;
        self.queue_read(Consistency::Sequential as i32, watch.seen_index, waiting)
    }

    fn check_room_for_watch(&self, waiting: &Waiting) -> Result<(), Error> {
        let max = self.options.watches_max;
        let exceeded = |limit: usize| {
            if self.watches.weight().total() >= limit {
                return Some(("watches", max));
            }
            let exceeds_share = self.watches.weight().exceeds_share(waiting.user, 1, limit);
            exceeds_share.then_some(("watches of this user", user_share(max)))
        };
        let Some((what, limit)) = exceeded(max) else { return Ok(()) };
        let has_few = |application| self.watches.weight_of(application) < max / FEW_WATCHES_SHARE;
        if exceeded(max.saturating_add(max / READ_RESERVE_SHARE)).is_none()
            && self.application_of(waiting).is_some_and(has_few)
        {
            return Ok(());
        }
        Err(exhausted(what, limit))
    }

    /// The hash of the application that a query, a scan or a watch reads.
    fn application_of(&self, waiting: &Waiting) -> Option<Application> {
        let primitive = match &waiting.read {
            Read::Query(query) => query.primitive,
            Read::Scan(scan) => scan.primitive,
            Read::Watch(_, _, Some(application)) => return Some(xxh3_64(application.as_bytes())),
            Read::Watch(filter, ..) => filter.primitive.get(),
            Read::KeepAlive(_) => return None,
        };
        let name = primitives::name_of(self.machine.store(), PrimitiveId(primitive))
            .map(|(application, _)| application);
        Some(xxh3_64(name.unwrap_or_default().as_bytes()))
    }

    /// Serves reads until this flush has done its work. Applications whose reads were postponed take turns.
    pub(super) fn serve_reads(&mut self) -> Result<(), Fault> {
        if !self.machine.is_served() {
            // The reads wait for the raise of the feature level.
            return Ok(());
        }
        let start = self.machine.meter().total();
        let max = self.options.step_work_max;
        let has_work_left = |replica: &Self| replica.machine.meter().since(start) < max;
        let mut turns = self.reads.turns();
        while has_work_left(self)
            && let Some(reader) = turns.next_reader()
        {
            if self.replies.has_capacity(reader.0)
                && let Some(waiting) = self.reads.take_postponed(reader)
            {
                let before = self.machine.meter().total();
                self.serve(waiting)?;
                turns.served(reader, self.machine.meter().since(before));
            }
        }
        let applied = self.machine.applied();
        let mut ready = self.reads.take_confirmed(applied.log_index);
        if !self.fitness.is_replaying(applied.log_index) {
            ready.extend(self.reads.take_sequential(applied.index));
        }
        for waiting in ready {
            // All other replies are small, or sent no faster than the client receives them.
            let can_serve = has_work_left(self) && self.replies.has_capacity(waiting.client);
            if matches!(waiting.read, Read::Query(_)) && !can_serve {
                self.reads.postpone(self.application_of(&waiting).unwrap_or_default(), waiting);
            } else {
                self.serve(waiting)?;
            }
        }
        self.has_reads_left = !has_work_left(self);
        Ok(())
    }

    /// Ends the reads that have waited too long for an index: this replica is cut off, or the index does not exist. Also
    /// ends the postponed reads of clients that take no replies, because they use the capacity of other clients.
    pub(super) fn end_overdue_reads(&mut self) {
        for Waiting { client, tag, .. } in self.reads.take_stalled() {
            let message = "too many replies are unread: read those of this client, then try again";
            self.reject_request(client, tag, &Reason::TooManyRequests.error(message));
        }
        let applied = self.machine.applied().index;
        for (seen, Waiting { client, tag, .. }) in self.reads.take_overdue() {
            let message = if self.fitness.is_replaying(self.machine.applied().log_index) {
                "this replica replays its log after a start: try another replica".to_owned()
            } else if !self.machine.is_served() {
                format!(
                    "this replica serves no reads until its partition has feature level {}: try the leader, and update Synod \
                     on all replicas",
                    FeatureLevel::OLDEST_SERVED
                )
            } else {
                format!(
                    "the read waits for command {seen}, but this replica is at command {applied}: try another replica, \
                     or check that the index is from this partition"
                )
            };
            self.reject_request(client, tag, &Error::new(ErrorCode::Unavailable, message));
        }
    }

    fn serve(&mut self, waiting: Waiting) -> Result<(), Fault> {
        let watched =
            matches!(waiting.read, Read::Watch(..)).then(|| self.application_of(&waiting)).flatten();
        let Waiting { client, tag, read, .. } = waiting;
        let checked = self.callers.check_read(client, &read, &self.machine)?;
        if let Err(error) = checked.and_then(|()| self.check_etcd_read(client, &read)) {
            self.reply_error(client, tag, &error);
            return Ok(());
        }
        let environment = self.machine.query_environment();
        match read {
            Read::Query(query) => {
                let environment = primitives::Environment { now: self.query_time(), ..environment };
                let result = primitives::query(self.machine.store(), environment, &query);
                let result = result.or_else(|fault| self.repairs.error_for(fault).map(Err))?;
                match self.uses.count_read(&self.machine, &query, result) {
                    Ok(result) => self.reply(client, tag, reply::Body::Result(result)),
                    // The query is too large. Clients must not take this for overload, and send it again.
                    Err(error) if error.code() == ErrorCode::ResourceExhausted => {
                        self.reply(
                            client,
                            tag,
                            reply::Body::Error(WireError { is_final: true, ..error.into() }),
                        );
                    }
                    Err(error) => self.reply_error(client, tag, &error),
                }
            }
            Read::Scan(scan) => {
                let snapshot: Box<dyn synod_storage::state::StateSnapshot> = self.machine.store().snapshot();
                match primitives::scan(snapshot, environment, &scan)? {
                    Ok(chunks) => {
                        let index = self.machine.applied().index;
                        self.effects.push(Effect::Scan { client, tag, index, chunks });
                    }
                    Err(error) => self.reply_error(client, tag, &error),
                }
            }
            Read::KeepAlive(session) => self.keep_alive(client, tag, session),
            Read::Watch(filter, position, _) => {
                self.begin_watch(client, tag, watched.unwrap_or_default(), filter, position)
            }
        }
        Ok(())
    }

    fn keep_alive(&mut self, client: ClientId, tag: Tag, session: SessionId) {
        let now = self.clock.now();
        let renewal = self.leading.as_mut().map(|leading| leading.expiry.renew(session, now));
        let error = match renewal {
            Some(Renewal::Renewed) => return self.reply(client, tag, reply::Body::Result(Bytes::new())),
            Some(Renewal::NotFound) => {
                Error::new(ErrorCode::SessionNotFound, "the session is closed or expired")
            }
            // The close might never be committed.
            Some(Renewal::Closing) => {
                Error::new(ErrorCode::Unavailable, "the session is about to expire: open a new one, or retry")
            }
            None => self.not_leader(),
        };
        self.reply_error(client, tag, &error);
    }

    fn begin_watch(
        &mut self,
        client: ClientId,
        tag: Tag,
        application: Application,
        filter: Filter,
        after: Position,
    ) {
        let history = self.machine.history();
        let position = if after == Position(0) { history.last() } else { after };
        // Only a replica that has applied every committed entry knows that the position is of another history.
        let is_foreign = position > history.last()
            && self.lease_until().is_some_and(|until| self.now < until)
            && self.machine.applied().log_index >= self.commit();
        if is_foreign || !history.is_complete_for(filter.primitive, position) {
            return self.reply_error(client, tag, &compacted());
        }
        let latest = history.last();
        let watching = Watching { position: position.get(), latest: latest.get() };
        self.reply(client, tag, reply::Body::Watching(watching));
        self.watches.add((client, tag), self.callers.user_of(client), application, filter, position, latest);
    }

    pub(super) fn confirm_reads(&mut self) {
        if let Some(context) = self.reads.start_confirmation()
            && self.protocol.read(self.now, context).is_err()
        {
            let not_leader = self.not_leader();
            for waiting in self.reads.take_linearizable() {
                self.reply_error(waiting.client, waiting.tag, &not_leader);
            }
        }
    }

    pub(super) fn deliver_events(&mut self) {
        let (mut deliveries, mut ended) =
            self.watches.advance(self.machine.history(), &|fault| self.repairs.loss(fault));
        if self.watches.wait_for_files() {
            self.repairs.retry_soon(self.now);
        }
        if self.now >= self.next_progress {
            self.next_progress = self.now + self.options.progress_interval;
            deliveries.extend(self.watches.progress());
        }
        let mut denied = BTreeMap::new();
        for Delivery { watch: (client, tag), events, position } in deliveries {
            match self.check_etcd_watch((client, tag)) {
                Ok(()) => self.effects.push(Effect::Deliver { client, tag, events, position }),
                Err(error) => {
                    self.watches.sent(client, events.iter().map(|event| event.len()).sum());
                    denied.insert((client, tag), error);
                }
            }
        }
        ended.extend(denied.into_iter().filter(|(watch, _)| self.watches.remove(*watch)));
        for ((client, tag), error) in ended {
            self.reply_error(client, tag, &error);
        }
    }
}

/// Decodes a read, and returns its size too. It can wait in memory for a while.
fn decode<M: prost::Message + Default>(bytes: Bytes, what: &str, max: u64) -> Result<(M, usize), Error> {
    check_length(what, bytes.len(), max)?;
    if bytes.len() > REQUEST_PARTS_MAX {
        decode_request::<M>(bytes.clone()).map(drop)?;
    }
    let bytes_received = bytes.len();
    // From a slice, so that the fields are copies and do not keep the whole frame in memory.
    let decoded = M::decode(&*bytes)
        .map_err(|_| Error::new(ErrorCode::Invalid, format!("invalid {what}: cannot be decoded")))?;
    // Decoding ignores unknown fields, such as a condition.
    if decoded.encoded_len() == bytes_received {
        return Ok((decoded, bytes_received));
    }
    let message =
        format!("this version of Synod does not know a part of the {what}: update Synod on all replicas");
    Err(Error::new(ErrorCode::NotSupported, message))
}
