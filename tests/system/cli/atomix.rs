//! `synod atomix` and `synod import atomix`, with clients of Atomix.

use synod_effort::by_effort;
use synod_harness::DEADLINE;
use synod_proto::atomix_v4::counter::v1::IncrementRequest;
use synod_proto::atomix_v4::counter::v1::counter_client::CounterClient;
use synod_proto::atomix_v4::map::v1::event::Event as Change;
use synod_proto::atomix_v4::map::v1::map_client::MapClient;
use synod_proto::atomix_v4::map::v1::{EventsRequest, PutRequest};
use synod_proto::atomix_v4::v1::PrimitiveId;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::synod::Synod;

/// A running `synod atomix`. Dropping it kills the process.
pub struct Gateway {
    address: String,
    _process: Child,
}

impl Gateway {
    pub async fn start(synod: &Synod, arguments: &[&str]) -> Self {
        let arguments = [&["atomix", "--listen=127.0.0.1:0"], arguments].concat();
        let mut process = synod.command(&arguments).spawn().unwrap();
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let address = async {
            while let Some(line) = lines.next_line().await.unwrap() {
                if let Some((_, address)) = line.split_once("address=") {
                    return address.split_whitespace().next().unwrap().to_owned();
                }
            }
            panic!("the gateway has ended");
        };
        let address = timeout(DEADLINE, address).await.expect("the gateway does not start");
        // Reads the other messages, so that the gateway can write them.
        tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
        Self { address, _process: process }
    }

    pub fn connect(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address)).unwrap().connect_lazy()
    }
}

pub fn id(name: &str) -> Option<PrimitiveId> {
    Some(PrimitiveId { name: name.to_owned() })
}

#[tokio::test]
async fn clients_of_atomix_miss_and_repeat_nothing_when_leaders_change() {
    let writes: i64 = by_effort(100, 300);
    let synod = Synod::start(3, 3).await;
    let gateway = Gateway::start(&synod, &[]).await;
    let (mut counter, mut map) = (CounterClient::new(gateway.connect()), MapClient::new(gateway.connect()));
    let request = EventsRequest { id: id("users"), key: String::new() };
    let mut events = map.events(request).await.unwrap().into_inner();
    assert_eq!(events.message().await.unwrap().unwrap().event.unwrap().event, None);
    let writing = async {
        for number in 1..=writes {
            let increment = IncrementRequest { id: id("hits"), delta: 1 };
            assert_eq!(counter.increment(increment).await.unwrap().into_inner().value, number);
            let (key, value) = (format!("user-{}", number % 10), number.to_string().into());
            map.put(PutRequest { id: id("users"), key, value, ..Default::default() }).await.unwrap();
        }
    };
    let killing = async {
        for node in ["node-0", "node-1", "node-2"].into_iter().take(by_effort(2, 3)) {
            synod.kill_node(node).await;
        }
    };
    let reading = async {
        let mut last = [0; 10];
        for _ in 0..writes {
            let event =
                timeout(DEADLINE, events.message()).await.expect("an event is missing").unwrap().unwrap();
            let value = match event.event.unwrap().event.unwrap() {
                Change::Inserted(inserted) => inserted.value,
                Change::Updated(updated) => updated.value,
                Change::Removed(_) => panic!("nothing was removed"),
            };
            let number: usize = str::from_utf8(&value.unwrap().value).unwrap().parse().unwrap();
            let before = std::mem::replace(&mut last[number % 10], number);
            assert!(before + 10 == number || (before == 0 && number <= 10), "{before} {number}");
        }
    };
    tokio::join!(writing, killing, reading);
}

#[tokio::test]
async fn import_copies_primitives_and_reports_differences() {
    let synod = Synod::start(2, 1).await;
    for arguments in [
        &["map", "put", "users", "alice", "1"][..],
        &["map", "put", "users", "bob", "2"],
        &["set", "add", "tags", "blue"],
        &["value", "set", "motd", "hello"],
        &["counter", "set", "hits", "-7"],
        &["indexed-map", "append", "jobs", "build", "make"],
        &["indexed-map", "append", "jobs", "a-test", "make test"],
    ] {
        synod.run(&[arguments, &["--application=old"]].concat()).await;
    }
    let gateway = Gateway::start(&synod, &["--application=old"]).await;
    let names = ["--map=users", "--set=tags", "--value=motd", "--counter=hits", "--indexed-map=jobs"];
    let import = [&["import", "atomix", "--from", &gateway.address], &names[..]].concat();
    for _ in 0..2 {
        let copied = synod.json(&import).await;
        let items: Vec<_> =
            copied.as_array().unwrap().iter().map(|copied| copied["items"].as_u64().unwrap()).collect();
        assert_eq!(items, [2, 1, 1, 1, 2]);
    }
    assert_eq!(synod.ok(&["map", "get", "users", "bob"]).await, "2\n");
    assert_eq!(synod.ok(&["counter", "get", "hits"]).await, "-7\n");
    synod.ok(&["map", "put", "users", "eve", "3"]).await;
    let output = synod.run(&import).await;
    assert_eq!(output.code, 4, "{output:?}");
    assert!(output.err.contains("1 exist only in the copy"), "{output:?}");
}

#[tokio::test]
async fn import_from_a_gateway_of_the_same_group_fails() {
    let synod = Synod::start(1, 1).await;
    let gateway = Gateway::start(&synod, &[]).await;
    let output = synod.run(&["import", "atomix", "--from", &gateway.address, "--map=users"]).await;
    assert_eq!(output.code, 2, "{output:?}");
    assert!(output.err.contains("use the address of an Atomix sidecar"), "{output:?}");
}
