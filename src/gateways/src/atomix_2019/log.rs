//! The service `LogService`: a stream for each partition.
//!
//! A log has no name. Its stream is the first one of `log-0`, `log-1`, … that the partition stores.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use synod_proto::atomix_2019::headers::{Name, RequestHeader};
use synod_proto::atomix_2019::log::log_service_server::LogService;
use synod_proto::atomix_2019::log::*;
use synod_proto::stream::v1 as synod;
use synod_proto::stream::v1::stream_server::Stream;
use synod_types::PrimitiveKind;
use tonic::{Request, Response, Status, Streaming};

use super::events::{Events, Watch};
use super::headers::Headed;
use super::session::{Call, Gateway, status};

/// The subject of all records.
const SUBJECT: &str = "record";

/// How many records that wait on a stream are appended at once, and up to which size.
const RECORDS_AT_ONCE: usize = 100;
const BYTES_AT_ONCE: usize = 256 << 10;

/// The timeout of the session with which a client appends records. Each append extends it.
const SESSION_TIMEOUT: Duration = Duration::from_secs(600);

/// The requests have no header, so this one has the name of the log.
struct Header(RequestHeader);

impl Headed for Header {
    const KIND: Option<PrimitiveKind> = None;

    fn take_header(&mut self) -> Option<RequestHeader> {
        Some(std::mem::take(&mut self.0))
    }
}

impl Gateway {
    /// A header with the name of this partition's log.
    fn log(&self, session_id: u64, sequence_number: u64) -> Result<Header, Status> {
        for number in 0_u32.. {
            let name = format!("log-{number}");
            if self.primitives().partition_of(&name).map_err(status)? == self.partition() {
                let name = Some(Name { name, namespace: String::new() });
                return Ok(Header(RequestHeader { name, session_id, sequence_number, ..Default::default() }));
            }
        }
        Err(Status::internal("no name belongs to this partition"))
    }
}

/// The messages for some records, in parts that fit into a request. The last part can be an error of the client's stream.
fn messages(records: Vec<Result<ProduceRequest, Status>>) -> Vec<Result<Vec<synod::NewMessage>, Status>> {
    let (mut batches, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut end = None;
    for record in records {
        let payload = match record {
            Ok(record) => record.value,
            Err(status) => {
                end = Some(Err(status));
                break;
            }
        };
        if bytes > 0 && bytes + payload.len() > BYTES_AT_ONCE {
            batches.push(Ok(std::mem::take(&mut batch)));
            bytes = 0;
        }
        bytes += payload.len();
        batch.push(synod::NewMessage { subject: SUBJECT.to_owned(), payload, ..Default::default() });
    }
    batches.extend((!batch.is_empty()).then_some(Ok(batch)));
    batches.extend(end);
    batches
}

/// The records from an offset on, as far as a client has received them.
struct Consumer {
    watch: Watch<synod::WatchRequest, synod::WatchResponse>,
    next: u64,
    is_complete: bool,
}

impl Consumer {
    /// The next records. Waits if there are none.
    async fn next(&mut self) -> Result<Vec<synod::Message>, Status> {
        loop {
            if std::mem::take(&mut self.is_complete) {
                self.watch.next().await?;
            }
            let list = synod::ListRequest {
                primitive: Some(self.watch.call().reference()),
                sequence: self.next,
                ..Default::default()
            };
            let call = self.watch.call();
            let listed = Stream::list(&call.services, call.request(list)).await?.into_inner();
            self.is_complete = listed.next_sequence == 0;
            let after = listed.messages.last().map_or(self.next, |last| last.sequence + 1);
            self.next = after.max(listed.next_sequence);
            if !listed.messages.is_empty() {
                return Ok(listed.messages);
            }
        }
    }
}

fn record(message: synod::Message) -> Result<ConsumeResponse, Status> {
    let synod::Message { sequence, time_ms, payload, .. } = message;
    Ok(ConsumeResponse { offset: sequence, timestamp: time_ms, value: payload })
}

#[synod_proto::service]
impl LogService for Gateway {
    async fn produce(
        &self,
        request: Request<Streaming<ProduceRequest>>,
    ) -> Result<Response<ProduceResponse>, Status> {
        let (metadata, extensions, records) = request.into_parts();
        let request = |header| Request::from_parts(metadata.clone(), extensions.clone(), header);
        let (call, _) = self.call(request(self.log(0, 0)?))?;
        let session = Self::create(self, &call, SESSION_TIMEOUT).await?.unwrap_or_default().session_id;
        let batches =
            records.ready_chunks(RECORDS_AT_ONCE).flat_map(|records| stream::iter(messages(records)));
        let mut batches = std::pin::pin!(batches);
        let mut sequence = 0;
        while let Some(messages) = batches.next().await {
            sequence += 1;
            let (mut call, _) = self.command(request(self.log(session, sequence)?)).await?;
            let (primitive, messages) = (Some(call.reference()), messages?);
            let publish = synod::PublishRequest { primitive, messages, expected_sequence: None };
            call.write(publish, |services, request| Stream::publish(services, request)).await?;
        }
        let (mut call, _) = self.call(request(self.log(session, sequence)?))?;
        Self::close(self, &mut call, PrimitiveKind::Stream, false).await?;
        Ok(Response::new(ProduceResponse {}))
    }

    type ConsumeStream = Events<ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<ConsumeRequest>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let (metadata, extensions, ConsumeRequest { offset }) = request.into_parts();
        let (call, _) = self.call(Request::from_parts(metadata, extensions, self.log(0, 0)?))?;
        let after = |call: &Call, after_position| synod::WatchRequest {
            primitive: Some(call.reference()),
            after_position,
            ..Default::default()
        };
        let watch = Watch::start(call, after, |services, request| Stream::watch(services, request)).await?;
        let consumer = Consumer { watch, next: offset, is_complete: false };
        let records = stream::unfold(Some(consumer), |consumer| async {
            let mut consumer = consumer?;
            let records = consumer.next().await;
            let consumer = records.is_ok().then_some(consumer);
            Some((records, consumer))
        });
        let records = records.flat_map(|records| match records {
            Ok(records) => stream::iter(records).map(record).left_stream(),
            Err(status) => stream::iter([Err(status)]).right_stream(),
        });
        Ok(Response::new(records.boxed()))
    }
}
