//! Logging to standard error, as text or JSON.

use std::io::IsTerminal as _;

use tracing_subscriber::EnvFilter;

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
    pub(crate) fn start(&self, default: &'static str) {
        let configured = self.log.as_deref().filter(|filter| !filter.is_empty()).unwrap_or(default);
        let (filter, problem) = match EnvFilter::try_new(configured) {
            Ok(filter) => (filter, None),
            Err(error) => (EnvFilter::new(default), Some(error)),
        };
        // Reporting a failed write to standard error would panic if standard error is closed.
        let builder = tracing_subscriber::fmt().log_internal_errors(false);
        let builder = builder.with_env_filter(filter).with_writer(std::io::stderr);
        match self.log_format {
            Format::Text => builder.with_ansi(std::io::stderr().is_terminal()).init(),
            Format::Json => builder.json().init(),
        }
        if let Some(error) = problem {
            tracing::warn!(filter = configured, default, %error, "invalid log filter, using the default");
        }
    }
}
