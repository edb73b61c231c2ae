//! Delivery of messages from other nodes to their replicas.

use std::sync::Arc;

use prost::Message as _;
use synod_proto::peer::v1::Message;
use synod_protocol::Message as ReplicaMessage;
use synod_replica::{FitnessReport, wire};
use synod_types::{Error, ErrorCode};

use super::{Host, group_hash};
use crate::host::driver::Sender;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};
use crate::net::peers::Address;
use crate::net::tls::PeerIdentity;

impl Host {
    /// Delivers a message from another node. Drops snapshot offers: they must come with the snapshot.
    pub(crate) fn deliver(&self, peer: &PeerIdentity, message: Message, reply_to: Option<&Address>) {
        let Ok(handle) = self.recipient(peer, &message) else { return };
        let (to, bytes, fitness) = (message.to, message.encoded_len(), FitnessReport::of(&message));
        let message = match wire::message_from_wire(message) {
            Ok(message) => message,
            Err(error) => {
                tracing::debug!(replica = handle.name(), %error, "message dropped");
                return;
            }
        };
        if message.snapshot.is_some() {
            tracing::debug!(replica = handle.name(), "dropped a snapshot offer without a snapshot");
            return;
        }
        match handle.status() {
            ReplicaStatus::Running(running) if running.member.get() == to => {
                if !running.send_message(message, Sender { address: reply_to.cloned(), fitness }, bytes) {
                    self.metrics.peer_message_dropped();
                }
            }
            ReplicaStatus::Waiting(member) if member.get() == to => {
                self.answer_without_log(&handle, &message, reply_to)
            }
            _ => tracing::debug!(replica = handle.name(), to, "dropped a message for a different member"),
        }
    }

    /// Reports to a leader that a waiting replica has no log yet.
    fn answer_without_log(
        &self,
        handle: &ReplicaHandle,
        message: &ReplicaMessage,
        reply_to: Option<&Address>,
    ) {
        if let (Some(reply_to), Some(answer)) = (reply_to, message.response_without_log()) {
            let mut answer = wire::message_to_wire(answer);
            answer.group = group_hash(handle.group());
            answer.partition = handle.partition();
            self.peers.send(reply_to, answer);
        }
    }

    /// The replica that a message is for.
    ///
    /// # Errors
    /// If this node does not host the partition, or the peer's certificate is not for it.
    pub(crate) fn recipient(
        &self,
        peer: &PeerIdentity,
        message: &Message,
    ) -> Result<Arc<ReplicaHandle>, Error> {
        let handles = self.handles.read();
        let found = handles.iter().find(|((group, partition), _)| {
            *partition == message.partition && group_hash(group) == message.group
        });
        let (_, handle) = found.ok_or_else(|| {
            Error::new(
                ErrorCode::NotFound,
                format!("partition {} is not hosted on this node", message.partition),
            )
        })?;
        if peer.can_act_for(handle.group(), handle.partition()) {
            return Ok(handle.clone());
        }
        let message = format!("the peer's certificate is not valid for partition {}", handle.name());
        Err(Error::new(ErrorCode::Forbidden, message))
    }
}
