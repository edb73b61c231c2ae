//! The log output of a server. Only one thread writes to it, so an output that blocks stops nothing else.
//!
//! While the output keeps up, an ordinary line is written before its caller continues, and an audit line before the reply that it
//! describes. So a crash loses neither. When the output stalls, callers stop waiting, and lines collect in a bounded queue. Lines
//! beyond the bound are dropped and counted, and the log reports their number when the output continues.

use std::cell::Cell;
use std::io::{self, Write};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use prometheus_client::metrics::counter::Counter;

use super::audit;

/// How long a caller waits for the output. After that, no caller waits until the output has caught up.
const PATIENCE: Duration = Duration::from_millis(100);

/// How long a process that ends waits for the output.
const EXIT_PATIENCE: Duration = Duration::from_secs(2);

/// The size of the queued lines from which on a line is dropped.
const ORDINARY_BYTES_MAX: usize = 1 << 20;
const AUDIT_BYTES_MAX: usize = 16 << 20;

/// What this process has dropped, or could not write.
pub(super) static DROPPED: LazyLock<Dropped> = LazyLock::new(Dropped::default);

static STANDARD_ERROR: OnceLock<Arc<LogOutput>> = OnceLock::new();

thread_local! {
    /// Whether this thread writes to the output. Its own lines are never dropped, and it cannot wait for them.
    static IS_WRITER: Cell<bool> = const { Cell::new(false) };
}

#[derive(Clone, Debug, Default)]
pub(super) struct Dropped {
    pub(super) ordinary: Counter,
    pub(super) audit: Counter,
}

/// Numbers of lines.
#[derive(Clone, Copy, Debug, Default)]
struct Lines {
    ordinary: u64,
    audit: u64,
}

impl Lines {
    fn one(is_audit: bool) -> Self {
        Self { ordinary: u64::from(!is_audit), audit: u64::from(is_audit) }
    }

    fn add(&mut self, other: Self) {
        self.ordinary += other.ordinary;
        self.audit += other.audit;
    }

    fn count_in(self, dropped: &Dropped) {
        dropped.ordinary.inc_by(self.ordinary);
        dropped.audit.inc_by(self.audit);
    }
}

#[derive(Debug, Default)]
struct Queue {
    text: Vec<u8>,
    lines: Lines,
    /// The lines that were dropped after those in `text`.
    dropped: Lines,
    /// All bytes that were queued, and all that have left the process.
    queued_bytes: u64,
    written_bytes: u64,
    is_stalled: bool,
}

/// A queue of lines, and the thread that writes them.
#[derive(Debug)]
pub struct LogOutput {
    queue: Mutex<Queue>,
    queued: Condvar,
    written: Condvar,
    dropped: Dropped,
}

impl LogOutput {
    /// Starts the thread that writes to standard error. Call it once.
    ///
    /// # Errors
    /// If the thread cannot start.
    pub fn to_standard_error() -> io::Result<&'static Self> {
        let output = Self::start(io::stderr(), DROPPED.clone())?;
        Ok(STANDARD_ERROR.get_or_init(|| output))
    }

    fn start(writer: impl Write + Send + 'static, dropped: Dropped) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self {
            queue: Mutex::default(),
            queued: Condvar::new(),
            written: Condvar::new(),
            dropped,
        });
        let shared = output.clone();
        std::thread::Builder::new().name("log".to_owned()).spawn(move || shared.write_queued(writer))?;
        Ok(output)
    }

    /// The writer for one line with this target. The line must arrive in one piece.
    pub fn line(&self, target: &str) -> LogLine<'_> {
        LogLine { output: self, is_audit: target.starts_with(audit::TARGET) }
    }

    /// Gives the queued lines a last chance, before the process ends.
    pub fn finish(&self) {
        self.queue.lock().is_stalled = false;
        self.wait(EXIT_PATIENCE);
    }

    fn push(&self, line: &[u8], is_audit: bool) {
        let mut queue = self.queue.lock();
        let max = if is_audit { AUDIT_BYTES_MAX } else { ORDINARY_BYTES_MAX };
        if queue.text.len() >= max && !IS_WRITER.get() {
            queue.dropped.add(Lines::one(is_audit));
            return Lines::one(is_audit).count_in(&self.dropped);
        }
        queue.text.extend_from_slice(line);
        queue.lines.add(Lines::one(is_audit));
        queue.queued_bytes += line.len() as u64;
        drop(queue);
        self.queued.notify_one();
        if !is_audit && !IS_WRITER.get() {
            self.wait(PATIENCE);
        }
    }

    /// Waits until the queued lines are written, unless the output stalls.
    fn wait(&self, patience: Duration) {
        let mut queue = self.queue.lock();
        let end = queue.queued_bytes;
        let is_pending = |queue: &mut Queue| queue.written_bytes < end && !queue.is_stalled;
        if self.written.wait_while_for(&mut queue, is_pending, patience).timed_out() {
            queue.is_stalled = queue.written_bytes < end;
        }
    }

    fn write_queued(&self, mut writer: impl Write) {
        IS_WRITER.set(true);
        loop {
            let mut queue = self.queue.lock();
            self.queued.wait_while(&mut queue, |queue| queue.text.is_empty());
            let text = std::mem::take(&mut queue.text);
            let lines = std::mem::take(&mut queue.lines);
            let dropped = std::mem::take(&mut queue.dropped);
            drop(queue);
            report(dropped);
            if write_lines(&mut writer, &text).is_err() {
                lines.count_in(&self.dropped);
            }
            let mut queue = self.queue.lock();
            queue.written_bytes += text.len() as u64;
            queue.is_stalled &= !queue.text.is_empty();
            self.written.notify_all();
        }
    }
}

/// A pipe keeps a small write whole, so the lines of processes that share it do not mix.
fn write_lines(writer: &mut impl Write, text: &[u8]) -> io::Result<()> {
    text.split_inclusive(|byte| *byte == b'\n').try_for_each(|line| writer.write_all(line))
}

fn report(Lines { ordinary, audit }: Lines) {
    if audit > 0 {
        tracing::error!(target: audit::TARGET, lines = audit, "audit lines were dropped, because the log output was blocked");
    }
    if ordinary > 0 {
        tracing::warn!(lines = ordinary, "log lines were dropped, because the log output was blocked");
    }
}

/// Waits until the audit lines of this process are written, unless the output stalls.
pub(crate) fn flush() {
    if let Some(output) = STANDARD_ERROR.get() {
        output.wait(PATIENCE);
    }
}

/// Receives one line.
#[derive(Debug)]
pub struct LogLine<'a> {
    output: &'a LogOutput,
    is_audit: bool,
}

impl Write for LogLine<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.output.push(line, self.is_audit);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};

    use super::*;

    #[test]
    fn bug_blocked_output_stops_no_caller_and_each_line_is_written_or_counted() {
        const LINES: u64 = 2_000;
        let (reader, writer) = io::pipe().unwrap();
        let dropped = Dropped::default();
        let output = LogOutput::start(writer, dropped.clone()).unwrap();
        let log = |target: &str, number: u64| {
            let line = format!("{target} {number} {}\n", "x".repeat(20_000));
            output.line(target).write_all(line.as_bytes()).unwrap();
        };
        (0..LINES).for_each(|number| log("other", number));
        assert!(dropped.ordinary.get() > LINES / 2);
        (0..100).for_each(|number| log(audit::TARGET, number));
        assert_eq!(dropped.audit.get(), 0, "ordinary lines leave room for audit lines");
        (100..LINES).for_each(|number| log(audit::TARGET, number));
        assert!(dropped.audit.get() > 0);
        assert!(output.queue.lock().text.len() < AUDIT_BYTES_MAX + 21_000);

        let mut lines = BufReader::new(reader).lines().map(Result::unwrap);
        for _ in dropped.ordinary.get()..LINES {
            assert!(lines.next().unwrap().starts_with("other "));
        }
        for number in 0..LINES - dropped.audit.get() {
            assert!(lines.next().unwrap().starts_with(&format!("{} {number} ", audit::TARGET)));
        }
        output.line("other").write_all(b"again\n").unwrap();
        assert_eq!(lines.next().unwrap(), "again");
    }

    #[test]
    fn line_for_a_closed_output_is_counted() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let dropped = Dropped::default();
        let output = LogOutput::start(writer, dropped.clone()).unwrap();
        output.line(audit::TARGET).write_all(b"access\n").unwrap();
        output.wait(synod_harness::DEADLINE);
        assert_eq!((dropped.audit.get(), dropped.ordinary.get()), (1, 0));
    }
}
