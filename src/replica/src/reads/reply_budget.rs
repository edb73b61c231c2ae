//! The size of the replies that clients have not received yet. It bounds the memory that a client can use by asking for
//! large values without taking the replies.
//!
//! A read is evaluated only while its client has capacity; until then it waits. When all clients together have used up
//! the total, only those are served that take their replies. So clients that do not take them cannot stop the others.
//! The same applies to the clients of one user at half of the total, because a user can open any number of them.

use std::collections::BTreeMap;

use synod_proto::session::v1::reply;

use crate::event::ClientId;
use crate::reads::usage::{Usage, User};

/// The size of the unsent replies of a client that takes them. A driver can report sent replies in steps of half of it.
pub const SMALL_BYTES: usize = 128 << 10;

/// The size of a reply that counts toward the limits: the encoded response. Everything else is small.
pub fn payload_bytes(body: &reply::Body) -> usize {
    match body {
        reply::Body::Result(result) => result.len(),
        _ => 0,
    }
}

/// Unsent replies by client.
#[derive(Debug)]
pub(crate) struct Replies {
    unsent: BTreeMap<ClientId, (User, usize)>,
    /// What clients have beyond [`SMALL_BYTES`] each: sent replies can be reported late.
    excess: Usage,
    client_max: usize,
    total_max: usize,
}

impl Replies {
    pub(crate) fn new(client_max: usize, total_max: usize) -> Self {
        Self { unsent: BTreeMap::new(), excess: Usage::default(), client_max, total_max }
    }

    pub(crate) const fn set_total_max(&mut self, total_max: usize) {
        self.total_max = total_max;
    }

    /// Whether there is memory for the result of a write. Unlike a read, a write cannot wait for it.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        bytes <= SMALL_BYTES || self.excess.total() < self.total_max.saturating_mul(2)
    }

    /// Starts to count the replies to a client that sends a request.
    pub(crate) fn connect(&mut self, client: ClientId, user: User) {
        self.unsent.entry(client).or_insert((user, 0));
    }

    pub(crate) fn is_connected(&self, client: ClientId) -> bool {
        self.unsent.contains_key(&client)
    }

    /// Forgets a client: the driver has dropped its replies.
    pub(crate) fn disconnect(&mut self, client: ClientId) {
        self.unsent.remove(&client);
        self.excess.remove_client(client);
    }

    /// Counts a reply. The driver drops replies to clients that are gone.
    pub(crate) fn add(&mut self, client: ClientId, bytes: usize) {
        let Some((user, unsent)) = self.unsent.get_mut(&client) else { return };
        let added = excess(*unsent + bytes) - excess(*unsent);
        *unsent += bytes;
        if added > 0 {
            self.excess.add(client, *user, added);
        }
    }

    /// Records that replies of this size were sent.
    pub(crate) fn sent(&mut self, client: ClientId, bytes: usize) {
        let Some((_, unsent)) = self.unsent.get_mut(&client) else { return };
        let left = unsent.saturating_sub(bytes);
        self.excess.remove(client, excess(*unsent) - excess(left));
        *unsent = left;
    }

    /// Whether a read of this client can be evaluated now.
    pub(crate) fn has_capacity(&self, client: ClientId) -> bool {
        let (user, unsent) = self.of(client);
        let max = match self.excess.total().max(2 * self.excess.of_user(user)) {
            used if used < self.total_max => self.client_max,
            used if used < self.total_max.saturating_mul(2) => self.client_max.min(SMALL_BYTES),
            _ => 0,
        };
        unsent < max
    }

    /// Whether the results of a client's writes have used much more than its capacity, so that it must first take them.
    pub(crate) fn is_exceeded(&self, client: ClientId) -> bool {
        let (_, unsent) = self.of(client);
        unsent >= self.client_max.saturating_mul(2)
    }

    fn of(&self, client: ClientId) -> (User, usize) {
        self.unsent.get(&client).copied().unwrap_or_default()
    }
}

const fn excess(unsent: usize) -> usize {
    unsent.saturating_sub(SMALL_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_take_no_replies_do_not_stop_others() {
        let (client_max, total_max) = (4 * SMALL_BYTES, 16 * SMALL_BYTES);
        let mut replies = Replies::new(client_max, total_max);
        for client in 0..10 {
            replies.connect(client, None);
            while replies.has_capacity(client) {
                replies.add(client, SMALL_BYTES);
            }
        }
        assert!((total_max..2 * total_max).contains(&replies.excess.total()), "{}", replies.excess.total());
        replies.connect(10, None);
        for _ in 0..100 {
            assert!(replies.has_capacity(10), "this client takes its replies");
            replies.add(10, SMALL_BYTES);
            assert!(!replies.has_capacity(10));
            replies.sent(10, SMALL_BYTES);
        }
        for client in 11..1_000 {
            replies.connect(client, None);
            replies.add(client, SMALL_BYTES / 2);
        }
        assert!(replies.has_capacity(999), "replies that are not reported yet stop no other client");
        for client in 0..1_000 {
            replies.disconnect(client);
        }
        assert_eq!(replies.excess.total(), 0);
    }

    #[test]
    fn bug_many_clients_of_one_user_do_not_stop_another_user() {
        let mut replies = Replies::new(4 * SMALL_BYTES, 16 * SMALL_BYTES);
        for client in 0..100 {
            replies.connect(client, Some(1));
            while replies.has_capacity(client) {
                replies.add(client, 2 * SMALL_BYTES);
            }
        }
        replies.connect(100, Some(2));
        assert!(replies.has_capacity(100));
        assert!(!replies.has_capacity(99));
        (0..99).for_each(|client| replies.disconnect(client));
        assert!(replies.has_capacity(99));
    }

    #[test]
    fn reply_to_client_that_is_gone_does_not_count() {
        let mut replies = Replies::new(100, 1_000);
        replies.connect(1, None);
        replies.add(1, 100);
        assert!(!replies.has_capacity(1) && !replies.is_exceeded(1));
        replies.disconnect(1);
        replies.add(1, 100);
        replies.sent(1, 100);
        assert_eq!((replies.excess.total(), replies.unsent.len()), (0, 0));
    }
}
