//! The pause between two writes of one name, for stores that limit their rate.

use std::time::{Duration, Instant};

use crate::location::{Address, Location, Provider};

/// Google Cloud Storage throttles more than one write a second to a name.
const GOOGLE_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Pace {
    pause: Duration,
    /// The end of the last write.
    last: Option<Instant>,
}

impl Pace {
    pub(super) fn of(location: &Location) -> Self {
        let is_google =
            matches!(location.address(), Ok(Address::Cloud(it)) if it.provider == Provider::Google);
        Self { pause: if is_google { GOOGLE_PAUSE } else { Duration::ZERO }, last: None }
    }

    /// Writes when the pause has passed. A failed write counts, because the store might have executed it.
    pub(super) fn run<T>(&mut self, write: impl FnOnce() -> T) -> T {
        std::thread::sleep(self.remaining(Instant::now()));
        let result = write();
        self.last = Some(Instant::now());
        result
    }

    fn remaining(&self, now: Instant) -> Duration {
        self.last.map_or(Duration::ZERO, |last| self.pause.saturating_sub(now.duration_since(last)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::location::Credentials;

    #[test]
    fn only_google_waits_a_second_after_a_write() {
        for (url, expected) in [("gs://bucket", [700, 0]), ("s3://bucket", [0, 0]), ("/backups", [0, 0])] {
            let credentials = Credentials::Directory("unused".into());
            let mut pace = Pace::of(&Location { credentials, ..Location::new(url) });
            assert_eq!(pace.remaining(Instant::now()), Duration::ZERO);
            pace.run(|| ());
            let after = |ms| pace.remaining(pace.last.unwrap() + Duration::from_millis(ms)).as_millis();
            assert_eq!([300, 1_000].map(after), expected, "{url}");
        }
    }
}
