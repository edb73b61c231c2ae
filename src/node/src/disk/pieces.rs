//! Reads single values from other nodes, and for them: to repair a replica, or to let it catch up.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use synod_primitives::{piece_from_wire, piece_to_wire};
use synod_proto::peer::v1::peer_client::PeerClient;
use synod_proto::peer::v1::{Message, ReadPiecesRequest, ReadPiecesResponse, WantedPiece};
use synod_replica::{Copies, Input, PIECES_BYTES_MAX};
use synod_storage::Piece;
use synod_storage::state::ChunkId;
use synod_types::{Error, ErrorCode, LogIndex, MemberId};
use tonic::transport::Channel;

use crate::disk::replica_dir::ReplicaDir;
use crate::disk::snapshots::{blocking, file_ids};
use crate::host::driver::Mail;
use crate::host::handle::{ReplicaHandle, ReplicaStatus};
use crate::host::{Host, group_hash};
use crate::net::dialer::reason;
use crate::net::peers;
use crate::net::tls::PeerIdentity;

/// Maximum time for one batch.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Reads pieces from one other member. Its calls block, so it needs a thread of its own.
pub(crate) struct PieceReader {
    host: Arc<Host>,
    address: String,
    message: Message,
    client: Option<PeerClient<Channel>>,
}

impl PieceReader {
    pub(crate) fn new(
        host: &Arc<Host>,
        handle: &ReplicaHandle,
        (from, to): (MemberId, MemberId),
        address: &str,
    ) -> Self {
        let (group, partition, from, to) =
            (group_hash(handle.group()), handle.partition(), from.get(), to.get());
        let message = Message { group, partition, from, to, ..Message::default() };
        Self { host: host.clone(), address: address.to_owned(), message, client: None }
    }

    /// `are_its_own`: whether the locations of the pieces are in the files of that member.
    pub(crate) fn read(
        &mut self,
        pieces: &[Piece],
        are_its_own: bool,
        blocked: LogIndex,
    ) -> Result<Copies, Error> {
        let wanted = |piece: &Piece| {
            let (file, offset) = piece.location().filter(|_| are_its_own).unzip();
            WantedPiece {
                piece: Some(piece_to_wire(piece.id())),
                file: ChunkId::encode_all(file).into(),
                offset: offset.unwrap_or(0),
            }
        };
        let (message, pieces) = (Some(self.message.clone()), pieces.iter().map(wanted).collect());
        let request = ReadPiecesRequest { message, pieces, blocked_log_index: blocked.get() };
        let (client, dialer, address) = (self.client.take(), self.host.dialer(), self.address.clone());
        let call = async move {
            let unreachable = |error| Error::new(ErrorCode::Unavailable, reason(&error));
            let mut client = match client {
                Some(client) => client,
                None => peers::client(dialer.connect(&address).await.map_err(unreachable)?),
            };
            let failed =
                |status: tonic::Status| Error::new(ErrorCode::Unavailable, status.message().to_owned());
            Ok::<_, Error>((client.read_pieces(request).await.map_err(failed)?.into_inner(), client))
        };
        let answer = self.host.wait_for(async move { tokio::time::timeout(TIMEOUT, call).await });
        let silent = || {
            Error::new(ErrorCode::Unavailable, format!("{} has not sent the requested values", self.address))
        };
        let (ReadPiecesResponse { values, applied_log_index }, client) =
            answer.and_then(Result::ok).ok_or_else(silent)??;
        self.client = Some(client);
        Ok(Copies { values, applied: LogIndex(applied_log_index) })
    }
}

impl Host {
    /// Blocks until the runtime has run a task. `None` if the runtime ends first.
    pub(crate) fn wait_for<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (done, result) = mpsc::channel();
        self.runtime().spawn(async move { drop(done.send(task.await)) });
        result.recv().ok()
    }
}

/// Answers the request of another member.
pub(crate) async fn serve(
    host: &Host,
    peer: &PeerIdentity,
    request: ReadPiecesRequest,
) -> Result<ReadPiecesResponse, Error> {
    let message = request.message.unwrap_or_default();
    let handle = host.recipient(peer, &message)?;
    let running = match handle.status() {
        ReplicaStatus::Running(running) if running.member.get() == message.to => running,
        _ => return Err(Error::new(ErrorCode::Unavailable, "the member does not run on this node")),
    };
    let (mut ids, mut located, mut bytes) = (Vec::new(), Vec::new(), 0);
    for WantedPiece { piece, file, offset } in request.pieces {
        let id = piece
            .as_ref()
            .and_then(piece_from_wire)
            .filter(|id| bytes < PIECES_BYTES_MAX && id.bytes as usize <= peers::MESSAGE_BYTES_MAX);
        let id = id.ok_or_else(|| {
            Error::new(
                ErrorCode::Invalid,
                format!("invalid piece, or more than {PIECES_BYTES_MAX} bytes of them"),
            )
        })?;
        bytes += 1 + u64::from(id.bytes);
        located
            .push(file_ids(&file)?.pop().and_then(|file| handle.dir().piece_at((file, offset), id.clone())));
        ids.push(id);
    }
    // The thread of the replica is needed only for the pieces that these files do not have.
    let mut values = blocking(move || {
        ReplicaDir::read_copies(&located.into_iter().map(Vec::from_iter).collect::<Vec<_>>())
    })
    .await?;
    let ids: Vec<_> =
        ids.into_iter().zip(&values).filter(|(_, value)| value.is_empty()).map(|(id, _)| id).collect();
    let (from, blocked) = (MemberId(message.from), LogIndex(request.blocked_log_index));
    if blocked != LogIndex(0) {
        running.send(Mail::Input(Input::PeerBlocked(from, blocked, ids.clone())));
    }
    let (copies, applied) =
        running.inspect(move |replica| (replica.copies(&ids), replica.machine().applied().log_index)).await?;
    let found = blocking(move || ReplicaDir::read_copies(&copies)).await?;
    values.iter_mut().filter(|value| value.is_empty()).zip(found).for_each(|(value, found)| *value = found);
    Ok(ReadPiecesResponse { values, applied_log_index: applied.get() })
}
