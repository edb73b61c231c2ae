//! The order of postponed reads: the application with the least work goes next, and its clients take turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::event::ClientId;

/// The hash of a name.
pub(crate) type Application = u64;

pub(crate) type Reader = (ClientId, Application);

/// The turns of one flush.
#[derive(Default)]
pub(crate) struct Turns {
    /// The work of each application so far, and its readers.
    readers: BTreeMap<Application, (u64, VecDeque<ClientId>)>,
    /// By work, and then in a circle that begins after `last`.
    order: BTreeSet<(u64, bool, Application)>,
    last: Application,
}

impl Turns {
    /// `readers` must be in order. The turns begin after `last`.
    pub(super) fn new(readers: impl Iterator<Item = Reader>, (last_client, last): Reader) -> Self {
        let mut turns = Self { last, ..Self::default() };
        for (client, application) in readers {
            turns.readers.entry(application).or_default().1.push_back(client);
        }
        for (application, (_, clients)) in &mut turns.readers {
            clients.rotate_left(clients.partition_point(|client| *client <= last_client));
            turns.order.insert((0, *application <= last, *application));
        }
        turns
    }

    /// The next reader. It gets no further turn unless it is [served](Self::served).
    pub(crate) fn next_reader(&mut self) -> Option<Reader> {
        loop {
            let (_, _, application) = *self.order.first()?;
            match self.readers.get_mut(&application).and_then(|(_, clients)| clients.pop_front()) {
                Some(client) => return Some((client, application)),
                None => self.order.pop_first(),
            };
        }
    }

    pub(crate) fn served(&mut self, (client, application): Reader, work: u64) {
        let Some((done, clients)) = self.readers.get_mut(&application) else { return };
        self.order.pop_first();
        *done += work.max(1);
        clients.push_back(client);
        self.order.insert((*done, application <= self.last, application));
    }
}
