//! A list is a vector.

use bytes::Bytes;
use synod_proto::list::v1::{
    ClearResponse, GetResponse, InsertResponse, RemoveResponse, SetResponse, TrimResponse, event,
};

use super::{
    Done, Event, Model, MoveRequest, OfType, Read, State, Verdict, Write, check_due, checked_by, require,
    same,
};
use crate::sim::kinds::{Profile, collection};

pub(in crate::sim) fn profile() -> Profile {
    checked_by::<List>().with_versions().with_options(OfType::List(collection(6)))
}

#[derive(Default)]
struct List {
    values: Vec<Bytes>,
    changed_at: u64,
    /// The earliest time at which the values can expire.
    deadline_ms: Option<u64>,
}

impl List {
    const fn len(&self) -> u64 {
        self.values.len() as u64
    }

    const fn version(&self) -> u64 {
        if self.values.is_empty() { 0 } else { self.changed_at }
    }

    /// Replaces up to `count` values, and returns them.
    fn splice(
        &mut self,
        (position, count): (u64, u64),
        new: Vec<Bytes>,
        expected: Option<u64>,
        done: &Done,
    ) -> Verdict<Vec<Bytes>> {
        require(expected.is_none_or(|version| version == self.version()), "outdated version accepted")?;
        require(position + count.min(1) <= self.len(), "position after the end accepted")?;
        if count > 0 || !new.is_empty() {
            self.changed_at = done.index;
        }
        let end = (position + count).min(self.len());
        let before = self.len();
        let removed = self.values.splice(position as usize..end as usize, new).collect();
        match (before, self.len()) {
            (0, 1..) => self.deadline_ms = self.deadline_ms.or(done.default_deadline()),
            (1.., 0) => self.deadline_ms = None,
            _ => {}
        }
        done.check_growth(before, self.len())?;
        Ok(removed)
    }

    /// Removes up to `count` values, and returns their number.
    fn remove(&mut self, position: u64, count: u64, done: &Done) -> Verdict<u64> {
        Ok(self.splice((position, count), Vec::new(), None, done)?.len() as u64)
    }
}

impl Model for List {
    fn apply(&mut self, command: Write, done: &Done) -> Verdict {
        match command {
            Write::ListInsert(insert) => {
                let position = insert.position.unwrap_or(self.len());
                self.splice((position, 0), insert.values, insert.expected_version, done)?;
                done.returns(InsertResponse { position, len: self.len(), version: self.version() })
            }
            Write::ListSet(set) => {
                let previous = self.splice((set.position, 1), vec![set.value], set.expected_version, done)?;
                done.returns(SetResponse { previous: previous.concat().into(), version: self.version() })
            }
            Write::ListRemove(remove) => {
                let range = (remove.position, remove.count.max(1));
                let values = self.splice(range, Vec::new(), remove.expected_version, done)?;
                done.returns(RemoveResponse { values, len: self.len(), version: self.version() })
            }
            Write::ListClear(_) => done.returns(ClearResponse { removed: self.remove(0, self.len(), done)? }),
            Write::ListTrim(trim) => {
                let end = trim.end.unwrap_or(u64::MAX).min(self.len());
                let removed =
                    self.remove(end, self.len() - end, done)? + self.remove(0, trim.start.min(end), done)?;
                done.returns(TrimResponse { removed })
            }
            Write::ListExpire(expire) => {
                self.deadline_ms = done.deadline(expire.ttl_ms);
                if expire.ttl_ms == Some(0) {
                    *self = Self::default();
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn version_of(&self, _: &str) -> Option<u64> {
        Some(self.version())
    }

    fn renew_version(&mut self, _: &str, version: u64) {
        self.changed_at = version;
    }

    fn move_out(
        &mut self,
        request: &MoveRequest,
        value: Option<&Bytes>,
        done: &Done,
    ) -> Verdict<Option<u64>> {
        let position = if request.from_back { self.len().saturating_sub(1) } else { 0 };
        same("moved value", value, self.values.get(position as usize))?;
        self.remove(position, self.len().min(1), done).map(|_| None)
    }

    fn move_in(&mut self, request: &MoveRequest, value: Bytes, _: Option<u64>, done: &Done) -> Verdict {
        let position = if request.to_front { 0 } else { self.len() };
        self.splice((position, 0), vec![value], None, done).map(drop)
    }

    fn observe(&mut self, event: &Event, now_ms: u64) -> Verdict {
        if let Event::List(change) = event
            && matches!(change.event, Some(event::Event::Cleared(_)))
            && !self.values.is_empty()
        {
            check_due(std::mem::take(self).deadline_ms, now_ms)?;
        }
        Ok(())
    }

    fn compare(&mut self, state: &State<'_>) -> Verdict {
        let expected = GetResponse { values: self.values.clone(), len: self.len(), version: self.version() };
        same("values", state.read(Read::ListGet(Default::default()))?, expected)
    }
}
