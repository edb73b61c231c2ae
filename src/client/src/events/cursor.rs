//! Positions from which an event stream can continue.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use synod_types::{ErrorCode, PartitionId, Position};

use crate::error::Error;

/// The position of an [`EventStream`](crate::EventStream) on each partition.
///
/// Save a cursor as text and parse it again to continue in another process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    positions: BTreeMap<PartitionId, Position>,
}

impl Cursor {
    /// The position on a partition, or `None` if the stream does not watch the partition.
    pub fn position(&self, partition: PartitionId) -> Option<Position> {
        self.positions.get(&partition).copied()
    }

    /// Checks that the cursor has a position on all `watched` partitions, and none beyond the `count` of the group. An empty
    /// cursor starts with the next change.
    pub(crate) fn check(&self, watched: &[PartitionId], count: usize) -> Result<(), Error> {
        let missing = watched.iter().find(|it| !self.positions.contains_key(it));
        let message = match (self.positions.last_key_value(), missing) {
            (Some((last, _)), _) if last.get() as usize >= count => {
                format!(
                    "the cursor has partition {last}, but the group has only {count}: use one of this group"
                )
            }
            (Some(_), Some(missing)) => {
                format!("the cursor has no position for partition {missing}: use one of the same watch")
            }
            _ => return Ok(()),
        };
        Err(Error::new(ErrorCode::Invalid, message))
    }

    pub(crate) fn set(&mut self, partition: PartitionId, position: Position) {
        self.positions.insert(partition, position);
    }
}

impl fmt::Display for Cursor {
    /// Formats the cursor as comma-separated `partition:position` pairs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (partition, position)) in self.positions.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{partition}:{position}")?;
        }
        Ok(())
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut cursor = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let pair = part.split_once(':').and_then(|(partition, position)| {
                Some((PartitionId(partition.parse().ok()?), Position(position.parse().ok()?)))
            });
            let (partition, position) = pair.ok_or_else(|| {
                let message = format!(
                    "invalid cursor at \"{part}\": use partition:position pairs, for example \"0:17,1:4\""
                );
                Error::new(ErrorCode::Invalid, message)
            })?;
            cursor.set(partition, position);
        }
        Ok(cursor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_round_trips_as_text_and_rejects_malformed_input() {
        let mut cursor = Cursor::default();
        assert_eq!(cursor.to_string().parse::<Cursor>().unwrap(), cursor);
        cursor.set(PartitionId(2), Position(9));
        cursor.set(PartitionId(0), Position(17));
        assert_eq!(cursor.to_string(), "0:17,2:9");
        assert_eq!("0:17,2:9".parse::<Cursor>().unwrap(), cursor);
        for bad in ["17", "a:1", "1:b", "1:2;3:4", "-1:2"] {
            assert_eq!(bad.parse::<Cursor>().unwrap_err().code(), ErrorCode::Invalid, "{bad}");
        }
    }
}
