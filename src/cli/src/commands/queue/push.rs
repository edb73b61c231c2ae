//! `synod queue push`.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use synod_client::Queue;
use synod_client::queue::{Enqueued, Push};

use crate::exit::Failure;
use crate::input;
use crate::output::{Encoding, Printing};
use crate::progress::notice;

/// Add messages at the end.
#[derive(clap::Args)]
#[group(skip)]
pub(in crate::commands) struct Arguments {
    /// The messages; - reads one unchanged from standard input.
    #[arg(required = true, value_parser = input::data())]
    messages: Vec<Bytes>,
    /// Add the messages at the front.
    #[arg(long)]
    front: bool,
    /// Priority, 0 to 255. Higher ones are delivered first.
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    priority: u8,
    /// Time until the messages can be delivered [default: at once].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    delay: Option<Duration>,
    /// Time to live, for example 5m [default: as in the options].
    #[arg(long, value_name = "DURATION", value_parser = input::duration)]
    ttl: Option<Duration>,
    /// ID of the one message, up to 255 bytes. The message is not stored if its ID is in use [default: the queue assigns one].
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Time for which the ID is in use, even after its message has left the queue [default: 2m].
    #[arg(long, value_name = "DURATION", value_parser = input::duration, requires = "id")]
    duplicate_window: Option<Duration>,
    /// A header of the messages; can be repeated.
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// Print the ID of each message.
    #[arg(long)]
    print_id: bool,
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("use a name and a value, for example tenant=acme")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[derive(Serialize)]
struct Pushed {
    message_id: String,
    duplicate: bool,
}

impl Arguments {
    pub(super) async fn run(self, queue: &Queue, printing: Printing) -> Result<(), Failure> {
        let Self { messages, front, priority, delay, ttl, id, duplicate_window, headers, print_id } = self;
        if id.is_some() && messages.len() > 1 {
            return Err(Failure::usage("--id is for one message: push each message with its own command"));
        }
        let push = queue.push(messages).priority(priority);
        let push = delay.into_iter().fold(if front { push.front() } else { push }, Push::delay);
        let push = ttl.into_iter().fold(push, Push::ttl);
        let push = duplicate_window.into_iter().fold(push, Push::duplicate_window);
        let push = headers.into_iter().fold(push, |push, (name, value)| push.header(name, value));
        let results = match id {
            Some(id) => push.id(id).enqueue().await?,
            None if print_id => push.enqueue().await?,
            None => return Ok(push.await?),
        };
        for Enqueued { id, duplicate, .. } in results {
            if duplicate {
                notice(&format!("note: the ID {id:?} is in use, so the duplicate was not stored"));
            }
            if print_id {
                let text = Encoding::default().text(id.as_bytes());
                printing.printer().event(&Pushed { message_id: id, duplicate }, &text)?;
            }
        }
        Ok(())
    }
}
