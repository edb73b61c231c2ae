//! `synod top`.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use indicatif::HumanBytes;
use serde::Serialize;
use synod_client::{Group, PrimitiveKind};
use synod_proto::admin::v1::{Account, TopResponse};

use crate::exit::{Exit, Failure};
use crate::output::{Printing, Row};
use crate::progress;
use crate::stop::Stop;
use crate::target::{Owner, Target};

const INTERVAL: Duration = Duration::from_secs(2);

/// Moves the cursor to the top, and clears the terminal.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";

/// Show the busiest and the largest applications, primitives and clients.
///
/// Rates cover the last 5 to 10 seconds. On a terminal, the tables refresh until you press Ctrl-C. You see only the applications that
/// you can read. If your permission is for one application, name it with --application.
#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Number of the busiest rows of each table, and of the largest ones, 1 to 200.
    #[arg(long, value_name = "NUMBER", default_value = "5", value_parser = clap::value_parser!(u8).range(1..=200))]
    rows: u8,

    /// Print the tables once, also on a terminal.
    #[arg(long)]
    once: bool,

    // After the other options, which would otherwise be listed under the heading of these.
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    printing: Printing,
}

impl Arguments {
    pub(crate) async fn run(self) -> Result<Exit, Failure> {
        let is_live = !self.once && self.printing.is_text() && io::stdout().is_terminal();
        let show = async |group: Group| {
            let mut stop = Stop::new()?;
            loop {
                let nodes = stop.or(synod_client::internal::top(&group)).await?;
                if is_live {
                    self.printing.printer().raw(CLEAR)?;
                }
                match self.print(nodes) {
                    Ok(()) if !is_live => return Ok(Exit::SUCCESS),
                    Err(failure) if !is_live => return Err(failure),
                    printed => drop(printed.map_err(|failure| failure.report())),
                }
                tokio::select! {
                    () = tokio::time::sleep(INTERVAL) => {}
                    exit = stop.requested() => return Ok(exit),
                }
            }
        };
        self.target.with_group(&self.owner, None, show).await
    }

    fn print(&self, nodes: Vec<(String, synod_client::Result<TopResponse>)>) -> Result<(), Failure> {
        let mut parts = Vec::new();
        let mut missing = Vec::new();
        for (address, response) in nodes {
            match response {
                Ok(part) => parts.push(part),
                Err(error) => missing.push((address, error)),
            }
        }
        if parts.is_empty()
            && let Some((_, error)) = missing.pop()
        {
            return Err(error.into());
        }
        let sum = TopResponse::sum(parts, self.rows.into());
        let top = Top {
            applications: sum.applications.into_iter().map(Application::of).collect(),
            primitives: sum.primitives.into_iter().map(Primitive::of).collect(),
            clients: sum.clients.into_iter().map(Client::of).collect(),
            missing_nodes: missing.iter().map(|(address, _)| address.clone()).collect(),
        };
        let mut printer = self.printing.printer();
        printer.table(&top, &top.applications)?;
        if self.printing.is_text() {
            printer.raw(b"\n")?;
            printer.table(&top, &top.primitives)?;
            printer.raw(b"\n")?;
            printer.table(&top, &top.clients)?;
        }
        for (address, error) in missing {
            progress::notice(&format!("the numbers lack the node at {address}: {error}"));
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct Top {
    applications: Vec<Application>,
    primitives: Vec<Primitive>,
    clients: Vec<Client>,
    missing_nodes: Vec<String>,
}

/// What all rows have.
#[derive(Serialize)]
struct Load {
    application: String,
    requests_per_second: f64,
    request_bytes_per_second: f64,
    rejections_per_second: f64,
    mean_waiting_ms: Option<f64>,
}

impl Load {
    fn of(account: &Account) -> Self {
        Self {
            application: account.application.clone(),
            requests_per_second: account.requests_per_second,
            request_bytes_per_second: account.request_bytes_per_second,
            rejections_per_second: account.rejections_per_second,
            mean_waiting_ms: account.mean_waiting_seconds().map(|seconds| seconds * 1e3),
        }
    }

    /// The application, more names, the rates, and more numbers.
    fn cells(&self, names: &[&str], numbers: &[String]) -> Vec<String> {
        let application = if self.application.is_empty() { "(unknown)" } else { &self.application };
        let rates = [
            format!("{:.1}", self.requests_per_second),
            HumanBytes(self.request_bytes_per_second as u64).to_string(),
            format!("{:.1}", self.rejections_per_second),
            self.mean_waiting_ms.map(|ms| format!("{ms:.1} ms")).unwrap_or_default(),
        ];
        let names = [application].into_iter().chain(names.iter().copied()).map(str::to_owned);
        names.chain(rates).chain(numbers.iter().cloned()).collect()
    }
}

#[derive(Serialize)]
struct Application {
    #[serde(flatten)]
    load: Load,
    stored_bytes: u64,
    share_of_limit: Option<f64>,
}

impl Application {
    fn of(account: Account) -> Self {
        Self {
            load: Load::of(&account),
            stored_bytes: account.stored_bytes,
            share_of_limit: account.share_of_limit,
        }
    }
}

impl Row for Application {
    const HEADERS: &[&str] =
        &["APPLICATION", "REQUESTS/S", "BYTES/S", "REJECTED/S", "WAIT", "STORED", "OF LIMIT"];

    fn cells(&self) -> Vec<String> {
        let share = self.share_of_limit.map(|share| format!("{:.0}%", share * 100.0)).unwrap_or_default();
        self.load.cells(&[], &[HumanBytes(self.stored_bytes).to_string(), share])
    }
}

#[derive(Serialize)]
struct Primitive {
    #[serde(flatten)]
    load: Load,
    kind: &'static str,
    name: String,
    stored_bytes: u64,
}

impl Primitive {
    fn of(account: Account) -> Self {
        let kind = PrimitiveKind::from_number(account.kind).map_or("", PrimitiveKind::as_str);
        Self { load: Load::of(&account), kind, name: account.name, stored_bytes: account.stored_bytes }
    }
}

impl Row for Primitive {
    const HEADERS: &[&str] =
        &["APPLICATION", "KIND", "NAME", "REQUESTS/S", "BYTES/S", "REJECTED/S", "WAIT", "STORED"];

    fn cells(&self) -> Vec<String> {
        self.load.cells(&[self.kind, &self.name], &[HumanBytes(self.stored_bytes).to_string()])
    }
}

#[derive(Serialize)]
struct Client {
    #[serde(flatten)]
    load: Load,
    program: String,
    user: String,
    address: String,
}

impl Client {
    fn of(account: Account) -> Self {
        Self {
            load: Load::of(&account),
            program: account.program,
            user: account.user,
            address: account.address,
        }
    }
}

impl Row for Client {
    const HEADERS: &[&str] =
        &["APPLICATION", "CLIENT", "USER", "ADDRESS", "REQUESTS/S", "BYTES/S", "REJECTED/S", "WAIT"];

    fn cells(&self) -> Vec<String> {
        self.load.cells(&[&self.program, &self.user, &self.address], &[])
    }
}
