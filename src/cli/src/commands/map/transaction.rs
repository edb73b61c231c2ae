//! `synod map transaction`.

use serde::Serialize;
use synod_client::map::Transaction;
use synod_client::{Map, Version};

use crate::commands::show::{Show, Shown};
use crate::exit::Failure;
use crate::input;
use crate::output::{Printing, Versioned};

const SYNTAX: &str = "\
Operations:
  put KEY VALUE       Create or replace an entry
  insert KEY VALUE    Create an entry that must not exist
  update KEY VALUE    Replace an entry that must exist
  remove KEY          Remove an entry that must exist
  get KEY             Print a value, or an empty line if the key does not exist
  check KEY VERSION   Require this version; 0: the key must not exist
  if-version VERSION  Add a condition to the previous put, update or remove
  ttl DURATION        Add a time to live to the previous put, insert or update

The value - reads standard input.

Examples:
  synod map transaction accounts put alice 90 put bob 110 check frozen 0";

#[derive(clap::Args)]
#[command(after_help = SYNTAX)]
pub(in crate::commands) struct Arguments {
    /// The operations with their arguments.
    #[arg(required = true, allow_negative_numbers = true)]
    operations: Vec<String>,
    #[command(flatten)]
    show: Show,
}

/// The result of an operation, for output.
#[derive(Serialize)]
struct Executed<'a> {
    key: &'a str,
    version: Option<u64>,
    previous: Option<Versioned>,
}

/// The verb and the key of an operation.
type Operation<'a> = (&'a str, &'a str);

impl Arguments {
    pub(super) async fn run(self, map: &Map, printing: Printing) -> Result<(), Failure> {
        let (transaction, operations) = parse(map.transaction(), &self.operations)
            .map_err(|problem| Failure::usage(problem).hint("see `synod map transaction --help`"))?;
        let (show, mut records, mut values) = (self.show, Vec::new(), Vec::new());
        for ((verb, key), result) in operations.into_iter().zip(transaction.commit().await?) {
            let previous = result.previous.as_ref();
            if verb == "get" {
                values.push(previous.map(|found| found.value.clone()).unwrap_or_default());
            }
            let previous = previous.map(|found| show.encoding.versioned(found));
            records.push(Executed { key, version: result.version.map(Version::get), previous });
        }
        let mut printer = printing.printer();
        if !show.prints_only_values(printing) {
            return printer.result(&records, "");
        }
        values.iter().try_for_each(|value| {
            let shown = Shown { prefix: "", value, record: &(), is_one_of_many: values.len() > 1 };
            printer.raw(&show.render(printing, shown)?)
        })
    }
}

fn parse(
    mut transaction: Transaction,
    words: &[String],
) -> Result<(Transaction, Vec<Operation<'_>>), String> {
    let (mut words, mut operations) = (words.iter().map(String::as_str), Vec::new());
    let version = |text: &str| text.parse().map(Version).map_err(|_| format!("invalid version {text:?}"));
    while let Some(verb) = words.next() {
        let mut next = || words.next().ok_or_else(|| format!("operation {verb:?} is incomplete"));
        let first = next()?;
        transaction = match verb {
            "put" | "set" => transaction.put(first, input::bytes_or_input(next()?.into())?),
            "insert" => transaction.insert(first, input::bytes_or_input(next()?.into())?),
            "update" => transaction.update(first, input::bytes_or_input(next()?.into())?),
            "remove" | "delete" => transaction.remove(first),
            "get" => transaction.get(first),
            "check" => match version(next()?)? {
                Version(0) => transaction.check_absent(first),
                version => transaction.check(first, version),
            },
            "if-version" => transaction.if_version(version(first)?),
            "ttl" => transaction.ttl(input::duration(first)?),
            _ => return Err(format!("unknown operation {verb:?}")),
        };
        if !matches!(verb, "if-version" | "ttl") {
            operations.push((verb, first));
        }
    }
    Ok((transaction, operations))
}
