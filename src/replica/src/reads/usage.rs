//! Usage of a limited resource of a replica: in total, by client and by user.
//!
//! A user can open any number of clients, so a limit per client does not protect other users. One user can use a quarter of
//! each limit, as with sessions. Clients without a user have no such share: they can do everything, and cannot be told apart.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::event::ClientId;

/// The [ID of a caller](crate::Caller::id), or `None` if the client is not authenticated.
pub(crate) type User = Option<u64>;

/// The part of a limit that one user can use.
pub(crate) const fn user_share(limit: usize) -> usize {
    limit.div_ceil(4)
}

/// A number or size, in total, by client and by user.
#[derive(Debug, Default)]
pub(crate) struct Usage {
    total: usize,
    clients: BTreeMap<ClientId, (User, usize)>,
    users: BTreeMap<u64, usize>,
}

impl Usage {
    pub(crate) const fn total(&self) -> usize {
        self.total
    }

    pub(crate) fn of_client(&self, client: ClientId) -> usize {
        self.clients.get(&client).map_or(0, |(_, amount)| *amount)
    }

    /// The usage of all clients of a user, or 0 without a user.
    pub(crate) fn of_user(&self, user: User) -> usize {
        user.and_then(|user| self.users.get(&user)).copied().unwrap_or_default()
    }

    /// Whether a user would exceed its share of `limit` with this additional amount.
    pub(crate) fn exceeds_share(&self, user: User, amount: usize, limit: usize) -> bool {
        user.is_some() && self.of_user(user) + amount > user_share(limit)
    }

    /// Adds an amount. A client counts toward the same user until its usage is 0 again.
    pub(crate) fn add(&mut self, client: ClientId, user: User, amount: usize) {
        let (user, of_client) = self.clients.entry(client).or_insert((user, 0));
        self.total += amount;
        *of_client += amount;
        if let Some(user) = *user {
            *self.users.entry(user).or_default() += amount;
        }
    }

    pub(crate) fn remove(&mut self, client: ClientId, amount: usize) {
        let Some((user, of_client)) = self.clients.get_mut(&client) else { return };
        self.total -= amount;
        *of_client -= amount;
        if let Some(user) = *user
            && let Entry::Occupied(mut of_user) = self.users.entry(user)
        {
            *of_user.get_mut() -= amount;
            if *of_user.get() == 0 {
                of_user.remove();
            }
        }
        if *of_client == 0 {
            self.clients.remove(&client);
        }
    }

    /// Removes all usage of a client. Returns whether there was any.
    pub(crate) fn remove_client(&mut self, client: ClientId) -> bool {
        let amount = self.of_client(client);
        self.remove(client, amount);
        amount > 0
    }
}
