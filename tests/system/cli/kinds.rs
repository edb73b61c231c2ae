//! Every primitive type works through all layers: command line, client, node and state machine.

use serde_json::Value;
use synod_types::PrimitiveKind;

use super::synod::Synod;

/// A write, a read, and a word that the read must print. A new type does not compile without them.
pub(super) const fn example(kind: PrimitiveKind) -> (&'static str, &'static str, &'static str) {
    use PrimitiveKind as Kind;
    match kind {
        Kind::Counter => ("increment NAME --by 7", "get NAME", "7"),
        Kind::Value => ("set NAME blue", "get NAME", "blue"),
        Kind::Map | Kind::Keyspace => ("put NAME key blue", "get NAME key", "blue"),
        Kind::Set => ("add NAME blue", "list NAME", "blue"),
        Kind::MultiMap => ("add NAME key blue", "get NAME key", "blue"),
        Kind::Hash => ("set NAME key field=blue", "get NAME key field", "blue"),
        Kind::List => ("append NAME blue", "get NAME 0", "blue"),
        Kind::IndexedMap => ("append NAME key blue", "get NAME key", "blue"),
        Kind::Queue => ("push NAME blue", "pop NAME", "blue"),
        Kind::Stream => ("publish NAME colors blue", "get NAME 1", "blue"),
        Kind::Bloom => ("add NAME blue", "contains NAME blue", "true"),
        Kind::HyperLogLog => ("add NAME blue red green", "count NAME", "3"),
        Kind::CountMin => ("increment NAME blue --by 7", "count NAME blue", "7"),
        Kind::TopK => ("add NAME blue", "list NAME", "blue"),
        Kind::TDigest => ("add NAME 7", "quantile NAME 0.5", "7"),
        Kind::Objects => ("put NAME file", "get NAME file", "blue"),
        Kind::Lock | Kind::Semaphore | Kind::Election => {
            ("run NAME -- true", "run NAME -- echo blue", "blue")
        }
    }
}

#[tokio::test]
async fn every_type_can_be_created_written_read_and_listed() {
    let synod = Synod::start(2, 1).await;
    for kind in PrimitiveKind::ALL {
        let run = async |command: &str| {
            let command = format!("{kind} {}", command.replace("NAME", &format!("my-{kind}")));
            let output = synod.run_with_input(&command.split(' ').collect::<Vec<_>>(), b"blue").await;
            assert_eq!(output.code, 0, "{command}: {output:?}");
            output.out
        };
        let (write, read, expected) = example(kind);
        synod.ok(&["primitive", "create", kind.as_str(), &format!("my-{kind}")]).await;
        run(write).await;
        let printed = run(read).await;
        assert!(printed.split_whitespace().any(|word| word == expected), "{kind} {read}: {printed}");
        let listed = synod.json(&["primitive", "list", "--kind", kind.as_str()]).await;
        let names: Vec<_> = listed.as_array().unwrap().iter().map(|it| &it["name"]).collect();
        assert_eq!(names, [&Value::from(format!("my-{kind}"))]);
    }
}
