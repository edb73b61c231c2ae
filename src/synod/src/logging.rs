//! Logging to standard error, as text or JSON.

use std::io::IsTerminal as _;

use synod_node::{LogLine, LogOutput};
use tracing::Metadata;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

/// The modules that log and had another path in a release: the earlier path, and the current one.
const MOVED: [(&str, &str); 22] = [
    ("synod_cli::atomix", "synod::atomix"),
    ("synod_cli::bench", "synod_cli::bench"),
    ("synod_cli::dev", "synod_dev"),
    ("synod_cli::logging", "synod::logging"),
    ("synod_cli::node", "synod::node"),
    ("synod_cli::operator", "synod::operator"),
    ("synod_client::grants", "synod_client::connection::grants"),
    ("synod_controller::membership", "synod_controller::membership"),
    ("synod_node::accept", "synod_node::net::accept"),
    ("synod_node::driver", "synod_node::host::driver"),
    ("synod_node::host::load", "synod_node::host::start"),
    ("synod_node::host::restart", "synod_node::host::start"),
    ("synod_node::http", "synod_node::telemetry::http"),
    ("synod_node::log", "synod_node::disk::log"),
    ("synod_node::peers", "synod_node::net::peers"),
    ("synod_node::service::finish", "synod_node::service::abandoned_transactions"),
    ("synod_node::service::unary", "synod_node::service::calls"),
    ("synod_node::snapshot_receiver", "synod_node::disk::snapshot_receiver"),
    ("synod_node::snapshots", "synod_node::disk::snapshots"),
    ("synod_node::tls", "synod_node::net::tls"),
    ("synod_node::writer", "synod_node::disk::writer"),
    ("synod_operator::membership", "synod_controller::membership"),
];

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
        let (filter, problem) = match EnvFilter::try_new(with_audit(&with_moved_modules(configured))) {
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

/// Extends a filter so that its directives also apply to the modules that were once below their targets.
fn with_moved_modules(filter: &str) -> String {
    let mut added = Vec::new();
    for directive in filter.split(',') {
        let (target, rest) = directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()));
        for (earlier, current) in MOVED.into_iter().filter(|_| !target.is_empty()) {
            let below = target.strip_prefix(earlier).or_else(|| earlier.starts_with(target).then_some(""));
            // A module that is still below the target needs nothing, and must not override other directives.
            if let Some(below) = below.filter(|_| !current.starts_with(target)) {
                added.push((target.len(), format!("{current}{below}{rest},")));
            }
        }
    }
    // Of two directives with the same target, the later one applies.
    added.sort_by_key(|(specificity, _)| *specificity);
    added.into_iter().map(|(_, directive)| directive).collect::<String>() + filter
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    /// Whether a filter enables debug messages of the planner, of `synod dev` and of the task of a replica.
    fn enabled(filter: &str) -> [bool; 3] {
        let subscriber = tracing_subscriber::fmt().with_env_filter(with_moved_modules(filter)).finish();
        tracing::subscriber::with_default(subscriber, || {
            [
                tracing::enabled!(target: "synod_controller::membership::register", Level::DEBUG),
                tracing::enabled!(target: "synod_dev::group", Level::DEBUG),
                tracing::enabled!(target: "synod_node::host::driver", Level::DEBUG),
            ]
        })
    }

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

    #[test]
    fn filters_with_the_module_paths_of_a_release_still_apply() {
        assert_eq!(enabled("info"), [false, false, false]);
        assert_eq!(enabled("info,synod_operator=debug"), [true, false, false]);
        assert_eq!(enabled("synod_cli::dev::group"), [false, true, false]);
        assert_eq!(enabled("debug,synod_node::driver=warn"), [true, true, false]);
        assert_eq!(enabled("synod_cli::dev=debug,synod_cli=warn"), [false, true, false]);
        assert_eq!(enabled("synod_operator=debug,synod_controller::membership=info"), [false, false, false]);
    }
}
