//! Turns mail into inputs of the replica.

use synod_proto::session::v1::Request;
use synod_replica::{ClientId, DamagedFile, Input};
use synod_types::{Clock as _, Error, ErrorCode, EtcdPermission, MemberId, Monotonic};
use tokio::sync::oneshot;

use super::Worker;
use super::mail::{Mail, Sender};
use crate::clock::SystemClock;
use crate::disk::log::Write;
use crate::net::peers::Address;
use crate::telemetry::accounts::stored_names;

/// Maximum number of reply addresses to keep for senders that are not known as members yet.
const UNKNOWN_SENDERS_MAX: usize = 16;

impl Worker {
    pub(super) fn process(&mut self, mail: Mail) {
        let now = SystemClock.now();
        match mail {
            Mail::Input(input @ Input::Damaged(DamagedFile::Log)) => {
                self.write(Write::AbandonSegments);
                self.replica.handle(now, input);
            }
            Mail::Input(input @ Input::Persisted(token)) => {
                self.slow.write_finished(token);
                let is_shared = self.writer.has_rounds();
                self.replica.handle(now, Input::Synced { took: self.context.metrics.last_sync(), is_shared });
                self.replica.handle(now, input);
            }
            Mail::Input(input) => self.replica.handle(now, input),
            Mail::Connect(client, outbox, origin, source, etcd) => {
                if etcd != EtcdPermission::Exempt {
                    self.replica.handle(now, Input::EtcdPermission(client, etcd));
                }
                self.audit.connected(client, &origin, source);
                self.clients.insert(client, (outbox, origin));
            }
            Mail::Message(message, Sender { address, fitness }) => {
                self.note_unknown_sender(message.from, address);
                if self.last_leader == Some(message.from) {
                    self.leader_heard_at = now;
                }
                self.replica.handle(now, Input::PeerFitness(message.from, fitness));
                self.replica.handle(now, Input::Message(message));
            }
            Mail::Requests(client, requests, bytes, arrived) => {
                self.receive(client, requests, bytes, arrived, now)
            }
            Mail::TraceIds(client, ids) => self.slow.identify(client, &ids),
            Mail::Callers(client, callers) => {
                if let Some((_, origin)) = self.clients.get_mut(&client) {
                    origin.callers = callers;
                }
            }
            Mail::Disconnect(client) => {
                self.clients.remove(&client);
                self.slow.disconnected(client);
                self.audit.disconnected(&self.context.name, client);
                self.replica.handle(now, Input::Disconnected(client));
            }
            Mail::PeerLost(address) => {
                for (member, member_address) in &self.addresses {
                    if *member_address == address {
                        self.replica.handle(now, Input::PeerLost(*member));
                    }
                }
            }
            // The receiver can be gone if it did not wait.
            Mail::Status(answer) => drop(answer.send(self.replica.status())),
            Mail::Backup(mail) => self.backups.process(mail, &mut self.replica),
            Mail::Admin(admin, answer) => self.administer(answer, |request| Input::Admin(request, admin)),
            Mail::Propose(body, answer) => self.administer(answer, |request| Input::Propose(request, body)),
            Mail::DiscardLost(answer) => self.administer(answer, Input::DiscardLost),
            Mail::Swap(swap, answer) => self.administer(answer, |request| Input::Swap(request, swap)),
            Mail::HandOver(to, answer)
                if self.replica.can_hand_over_to(to) && !self.backups.is_exporting() =>
            {
                self.process(Mail::Admin(synod_replica::Admin::Transfer(Some(to)), answer));
            }
            Mail::HandOver(_, answer) => {
                drop(answer.send(Err(Error::new(ErrorCode::Conflict, "a transfer would disturb clients"))));
            }
            Mail::Inspect(read) => read(&self.replica),
        }
    }

    fn receive(
        &mut self,
        client: ClientId,
        mut requests: Vec<Request>,
        bytes: usize,
        arrived: Monotonic,
        now: Monotonic,
    ) {
        // The core would keep reads and watches of a client that is gone.
        let Some((_, origin)) = self.clients.get(&client) else { return };
        self.context.metrics.requests(requests.len(), bytes);
        self.requests += requests.len();
        let name_of = |id| self.replica.name_of(id);
        if let Some(rejected) =
            self.audit.received(&self.context.name, (client, origin), &mut requests, name_of)
        {
            self.send_to_client(client, rejected);
        }
        for request in requests {
            self.slow.received(client, &request, arrived);
            self.accounts.received((client, origin), &request, arrived, |id| stored_names(&self.replica, id));
            self.replica.handle(now, Input::Request(client, request));
        }
    }

    /// Starts a request of an operator under a new number.
    fn administer(&mut self, answer: oneshot::Sender<Result<u64, Error>>, input: impl FnOnce(u64) -> Input) {
        self.last_admin += 1;
        self.admin.insert(self.last_admin, answer);
        self.replica.handle(SystemClock.now(), input(self.last_admin));
    }

    /// Keeps the address of a sender that is not a known member. It can be a leader that this lagging replica must
    /// answer in order to catch up.
    fn note_unknown_sender(&mut self, member: MemberId, address: Option<Address>) {
        if self.addresses.contains_key(&member) {
            return;
        }
        if self.unknown_senders.len() >= UNKNOWN_SENDERS_MAX {
            self.unknown_senders.clear();
        }
        if let Some(address) = address {
            self.unknown_senders.insert(member, address);
        }
    }
}
