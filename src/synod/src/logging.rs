//! Logging to standard error, as text or JSON.

use std::io::IsTerminal as _;

use synod_node::{LogLine, LogOutput};
use tracing::Metadata;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

/// The logging options.
#[derive(clap::Args)]
#[group(skip)]
pub(crate) struct Arguments {
    /// Log level, also per module, for example info,synod_node=debug. Levels: error, warn, info, debug, trace [default:
    /// info for atomix, dev, node and operator, otherwise warn].
    #[arg(long, global = true, value_name = "FILTER", env = "SYNOD_LOG", help_heading = "Output options")]
    log: Option<String>,

    /// Log format.
    #[arg(
        long,
        global = true,
        value_name = "FORMAT",
        env = "SYNOD_LOG_FORMAT",
        default_value = "text",
        help_heading = "Output options"
    )]
    log_format: Format,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Format {
    Text,
    Json,
}

impl Arguments {
    /// Starts logging. Uses `default` if no filter is set, or if the filter is invalid, which is logged as a warning.
    /// Without an `output`, each thread writes its own lines.
    pub(crate) fn start(&self, default: &'static str, output: Option<&'static LogOutput>) {
        let configured = self.log.as_deref().filter(|filter| !filter.is_empty()).unwrap_or(default);
        let (filter, problem) = match EnvFilter::try_new(with_audit(configured)) {
            Ok(filter) => (filter, None),
            Err(error) => (EnvFilter::new(with_audit(default)), Some(error)),
        };
        // Reporting a failed write to standard error would panic if standard error is closed.
        let builder = tracing_subscriber::fmt().log_internal_errors(false);
        let writer =
            output.map_or_else(|| BoxMakeWriter::new(std::io::stderr), |it| BoxMakeWriter::new(Queued(it)));
        let builder = builder.with_env_filter(filter).with_writer(writer);
        match self.log_format {
            Format::Text => builder.with_ansi(std::io::stderr().is_terminal()).init(),
            Format::Json => builder.json().init(),
        }
        if let Some(error) = problem {
            tracing::warn!(filter = configured, default, %error, "invalid log filter, using the default");
        }
    }
}

struct Queued(&'static LogOutput);

impl MakeWriter<'_> for Queued {
    type Writer = LogLine<'static>;

    fn make_writer(&self) -> Self::Writer {
        self.0.line("")
    }

    fn make_writer_for(&self, metadata: &Metadata<'_>) -> Self::Writer {
        self.0.line(metadata.target())
    }
}

/// Only `--audit` selects what the audit log has, unless the filter names its target. Of two such directives, the later one applies.
fn with_audit(filter: &str) -> String {
    format!("synod::audit=info,{filter}")
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn bug_log_level_does_not_end_the_audit_log() {
        for (filter, expected) in
            [("warn", true), ("off", true), ("synod=error", true), ("info,synod::audit=off", false)]
        {
            let subscriber = tracing_subscriber::fmt().with_env_filter(with_audit(filter)).finish();
            let is_enabled = || tracing::enabled!(target: "synod::audit", Level::INFO);
            assert_eq!(tracing::subscriber::with_default(subscriber, is_enabled), expected, "{filter}");
        }
    }
}
