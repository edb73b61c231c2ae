//! The commands of the binary `synod`.
//!
//! One binary contains the server (`node`), the Kubernetes operator (`operator`), local groups for development (`dev`),
//! a load generator (`bench`) and the client commands. This file only dispatches.

mod atomix;
mod backup;
mod help;
mod logging;
mod node;
#[cfg(feature = "operator")]
mod operator;

use std::process::ExitCode;
use std::sync::LazyLock;

use clap::{CommandFactory as _, FromArgMatches as _, Parser};
use synod_cli::{bench, commands, exit, kubectl};
use synod_node::LogOutput;

static VERSION: LazyLock<String> = LazyLock::new(|| [synod_cli::VERSION, env!("COMMIT_NOTE")].concat());

/// Coordination service for Kubernetes: replicated maps, sets, queues, counters, locks and elections.
#[derive(Parser)]
#[command(name = "synod", version = VERSION.as_str(), after_long_help = exit::HELP)]
struct Arguments {
    #[command(flatten)]
    logging: logging::Arguments,

    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    #[command(flatten)]
    Client(commands::Command),
    Bench(bench::Arguments),
    Dev(synod_dev::Arguments),
    Atomix(atomix::Arguments),
    /// Run a node, the server process that hosts replicas.
    Node(Box<node::Arguments>),
    /// Run the Kubernetes operator, which manages groups and primitives.
    #[cfg(feature = "operator")]
    Operator(operator::Arguments),
    /// Not in this build: run the Kubernetes operator.
    #[cfg(not(feature = "operator"))]
    Operator {
        #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
        _arguments: Vec<String>,
    },
}

/// Runs the command that the arguments of this process name.
pub fn run() -> ExitCode {
    if kubectl::is_called() {
        return kubectl::run();
    }
    let matches = synod_cli::parse(help::with_groups(program()), std::env::args_os().collect());
    let Arguments { logging, command } =
        Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    let (filter, output) = match command {
        // The commands report outages and lost locks themselves.
        Command::Client(_) | Command::Bench(_) => (
            "warn,synod_client=error,synod_client::worker=warn,synod_client::connection::credential_files=warn",
            None,
        ),
        Command::Atomix(_) | Command::Dev(_) | Command::Node(_) | Command::Operator { .. } => {
            ("info", LogOutput::to_standard_error().ok())
        }
    };
    logging.start(filter, output);
    let result = match command {
        Command::Client(command) => Ok(command.run(program)),
        Command::Atomix(arguments) => Ok(commands::run(arguments.run())),
        Command::Bench(arguments) => bench::run(arguments),
        Command::Dev(arguments) => synod_dev::run(arguments),
        Command::Node(arguments) => node::run(*arguments).map(|()| ExitCode::SUCCESS),
        #[cfg(feature = "operator")]
        Command::Operator(arguments) => operator::run(arguments).map(|()| ExitCode::SUCCESS),
        #[cfg(not(feature = "operator"))]
        Command::Operator { .. } => Err(anyhow::anyhow!(
            "this build has no operator: build again without --no-default-features, or use the Synod image"
        )),
    };
    output.inspect(|output| output.finish());
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// The definition of all commands.
pub fn program() -> clap::Command {
    synod_cli::with_shared_rules(Arguments::command())
}
